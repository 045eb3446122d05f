package apply

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"
	"golang.org/x/sync/errgroup"

	schemadoc "github.com/barnabas-broker/barnabas/internal/schema/document"
)

// parallelRequests is how many reads a plan or an export has at the registry. One after the other, each would cost a round trip. A broker
// serves 32 requests of a user at a time.
const parallelRequests = 16

// exportedSubject is what an export reads of a subject.
type exportedSubject struct {
	name      string
	level     sr.CompatibilityLevel // its own, or the registry's if a version is unchecked; 0 for none
	versions  []sr.SubjectSchema
	unchecked []bool // for each version
}

// readAllSchemas reads the subjects that isWanted selects.
func (c *Cluster) readAllSchemas(ctx context.Context, isWanted func(string) bool, s *State) error {
	names, err := c.Registry.Subjects(ctx)
	if err != nil {
		return Problem{Text: "cannot list subjects: " + err.Error()}
	}
	var subjects []*exportedSubject
	for _, name := range names {
		if isWanted(name) {
			subjects = append(subjects, &exportedSubject{name: name})
		}
	}
	if err := inParallel(ctx, subjects, c.listVersions); err != nil {
		return err
	}
	var versions []*sr.SubjectSchema
	for _, subject := range subjects {
		for i := range subject.versions {
			versions = append(versions, &subject.versions[i])
		}
	}
	if err := inParallel(ctx, versions, c.readVersion); err != nil {
		return err
	}
	err = inParallel(ctx, subjects, func(ctx context.Context, subject *exportedSubject) error {
		if err := c.findUnchecked(ctx, subject); err != nil {
			return Problem{Text: fmt.Sprintf("cannot compare the versions of subject %s: %v", subject.name, err)}
		}
		return nil
	})
	for _, subject := range subjects {
		s.Versions = append(s.Versions, subject.versions...)
		if subject.level != 0 {
			s.Levels[subject.name] = subject.level
		}
		for i, isUnchecked := range subject.unchecked {
			if isUnchecked {
				s.Unchecked[SubjectVersion{subject.name, subject.versions[i].Version}] = true
			}
		}
	}
	return err
}

func inParallel[T any](ctx context.Context, all []T, read func(context.Context, T) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelRequests)
	for _, one := range all {
		group.Go(func() error { return read(ctx, one) })
	}
	return group.Wait()
}

// listVersions reads the level of a subject, and the numbers of its versions.
func (c *Cluster) listVersions(ctx context.Context, subject *exportedSubject) error {
	numbers, err := c.Registry.SubjectVersions(ctx, subject.name)
	if err != nil {
		return Problem{Text: fmt.Sprintf("cannot read the schemas of subject %s: %v", subject.name, err)}
	}
	slices.Sort(numbers)
	for _, number := range numbers {
		subject.versions = append(subject.versions, sr.SubjectSchema{Subject: subject.name, Version: number})
	}
	subject.level, err = c.ownLevel(ctx, subject.name)
	return err
}

func (c *Cluster) readVersion(ctx context.Context, v *sr.SubjectSchema) error {
	found, err := c.Registry.SchemaByVersion(ctx, v.Subject, v.Version)
	if err != nil {
		return Problem{Text: fmt.Sprintf("cannot read the schemas of subject %s: %v", v.Subject, err)}
	}
	*v = found
	return nil
}

// findUnchecked notes the versions that the subject's present level would reject. They were registered under a weaker one.
func (c *Cluster) findUnchecked(ctx context.Context, subject *exportedSubject) error {
	if len(subject.versions) < 2 {
		return nil
	}
	level, err := c.effectiveLevel(ctx, subject.name)
	if err != nil || level == sr.CompatNone {
		return err
	}
	// A transitive level compares all pairs of versions, and a registry needs a request for each pair.
	isTransitive := strings.HasSuffix(level.String(), "_TRANSITIVE")
	if isTransitive {
		subject.unchecked = c.compareHere(ctx, subject, level)
	}
	if subject.unchecked == nil {
		subject.unchecked, err = c.compareInRegistry(ctx, subject, isTransitive)
	}
	if slices.Contains(subject.unchecked, true) {
		subject.level = level
	}
	return err
}

// compareHere returns nil if only the registry can resolve or read the schemas.
func (c *Cluster) compareHere(ctx context.Context, subject *exportedSubject, level sr.CompatibilityLevel) []bool {
	if c.CheckHistory == nil {
		return nil
	}
	f := &forecast{run: &run{Cluster: c}, existing: map[string]*presentSubject{}}
	var sources []schemadoc.Source
	for _, v := range subject.versions {
		source, err := f.source(ctx, subject.name, v.Schema)
		if err != nil || hasOwnMetadata(v.SchemaMetadata) { // a property can put versions into groups that are not compared
			return nil
		}
		sources = append(sources, source)
	}
	unchecked, _ := c.CheckHistory(level.String(), sources)
	return unchecked
}

func (c *Cluster) compareInRegistry(ctx context.Context, subject *exportedSubject, isTransitive bool) ([]bool, error) {
	unchecked := make([]bool, len(subject.versions))
	for i, v := range subject.versions {
		earlier := subject.versions[:i]
		if !isTransitive {
			earlier = earlier[max(0, i-1):]
		}
		for _, old := range earlier {
			resp, err := c.Registry.CheckCompatibility(ctx, subject.name, old.Version, v.Schema)
			if err != nil {
				return nil, err
			}
			if !resp.Is {
				unchecked[i] = true
				break
			}
		}
	}
	return unchecked, nil
}
