package apply

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	schemadoc "github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/twmb/franz-go/pkg/sr"
)

// forecast is a registry as it will be after some changes of a plan. A registry compares a schema only with what it has
// now, so a schema that follows another change is checked against the forecast.
type forecast struct {
	*run
	levels   map[string]sr.CompatibilityLevel // that the plan has set
	added    map[string][]sr.Schema           // that the plan has registered
	existing map[string]*presentSubject       // read when first needed
	verdicts map[*Change]*verdict             // see askAhead
}

// verdict is the registry's response to a check of a schema against what it has now.
type verdict struct {
	sr.CheckCompatibilityResult
	err error
}

func (f *forecast) ask(ctx context.Context, c *Change) verdict {
	result, err := f.Registry.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), c.Name, -2, c.schema.Schema) // -2: as a registration does
	return verdict{result, err}
}

// askAhead gets the verdicts on the schemas without references in parallel. Whether the others need one depends on the changes before them.
func (f *forecast) askAhead(ctx context.Context, p *Plan) error {
	var changes []*Change
	f.verdicts = map[*Change]*verdict{}
	for i := range p.Changes {
		if c := &p.Changes[i]; c.step == registerSchema && len(c.schema.Schema.References) == 0 {
			changes, f.verdicts[c] = append(changes, c), &verdict{}
		}
	}
	return inParallel(ctx, changes, func(ctx context.Context, c *Change) error {
		v := f.verdicts[c]
		*v = f.ask(ctx, c)
		return v.failure(c)
	})
}

// failure returns an error if the response says nothing about the schema.
func (v *verdict) failure(c *Change) error {
	if status := ops.RegistryStatus(v.err); v.err == nil || status == http.StatusNotFound || status == http.StatusUnprocessableEntity {
		return nil
	}
	return Problem{c.at, fmt.Sprintf("cannot check the schema of subject %s: %v", c.Name, v.err)}
}

// presentSubject is what a registry has of a subject.
type presentSubject struct {
	versions []sr.SubjectSchema
	highest  int // the last number, with deleted versions
}

var (
	// errUnknown means that the forecast cannot be made.
	errUnknown = errors.New("the registry does not report it")
	// errNoVersion means that a schema refers to a version that neither the registry nor the plan has.
	errNoVersion = errors.New("will have no version")
)

// validateSchemas checks that the new schemas are valid and compatible.
func (r *run) validateSchemas(ctx context.Context, p *Plan) error {
	f := &forecast{run: r, levels: map[string]sr.CompatibilityLevel{}, added: map[string][]sr.Schema{}, existing: map[string]*presentSubject{}}
	if err := f.askAhead(ctx, p); err != nil {
		return err
	}
	for i := range p.Changes {
		switch c := &p.Changes[i]; c.step {
		case setLevel:
			f.levels[c.Name] = c.level.Level
		case registerSchema:
			err := f.validate(ctx, c)
			if errors.Is(err, errUnknown) {
				p.Notes = append(p.Notes, "the schema at "+c.at.String()+" follows another change, and is checked only when it is registered")
			} else if err != nil {
				return err
			}
			f.add(c.Name, c.schema.Schema)
		}
	}
	return nil
}

func (f *forecast) add(subject string, s sr.Schema) {
	added := f.added[subject]
	if n := len(added); n == 0 || added[n-1].Schema != s.Schema || !slices.Equal(added[n-1].References, s.References) {
		f.added[subject] = append(added, s)
	}
}

// validate notes why the registry would reject a schema. It asks the registry for all that the registry can know.
func (f *forecast) validate(ctx context.Context, c *Change) error {
	// The registry's check does not distinguish a missing reference from a new subject, or from an incompatible schema.
	if _, err := f.source(ctx, c.Name, c.schema.Schema); errors.Is(err, errNoVersion) {
		f.problems.Add(c.at, "the schema of subject %s is invalid: %v", c.Name, err)
		return nil
	}
	if slices.ContainsFunc(c.schema.Schema.References, func(ref sr.SchemaReference) bool { return len(f.added[ref.Subject]) > 0 }) {
		problems, err := f.compare(ctx, c)
		if err != nil && !errors.Is(err, errUnknown) {
			f.problems.Add(c.at, "the schema of subject %s is invalid: %v", c.Name, err)
			return nil
		}
		f.noteIncompatible(c, problems)
		return err
	}
	resp := f.verdicts[c]
	if resp == nil {
		resp = new(f.ask(ctx, c))
	}
	if err := resp.failure(c); err != nil {
		return err
	}
	isNew := ops.RegistryStatus(resp.err) == http.StatusNotFound
	switch {
	case ops.RegistryStatus(resp.err) == http.StatusUnprocessableEntity:
		f.problems.Add(c.at, "the schema of subject %s is invalid: %v", c.Name, resp.err)
	case len(resp.Messages) > 0 && strings.HasPrefix(resp.Messages[0], "Invalid schema"): // how Confluent's API reports it
		f.problems.Add(c.at, "the schema of subject %s is invalid: %s", c.Name, resp.Messages[0])
	case f.levels[c.Name] != 0 || len(f.added[c.Name]) > 0 || c.schema.Suspended != nil:
		problems, err := f.compare(ctx, c)
		if err != nil { // the registry has not called the schema invalid
			return fmt.Errorf("%w: %w", errUnknown, err)
		}
		f.noteIncompatible(c, problems)
	case !resp.Is && !isNew:
		f.noteIncompatible(c, []string{strings.Join(resp.Messages, "; ")})
	}
	return nil
}

func (f *forecast) noteIncompatible(c *Change, reasons []string) {
	if len(reasons) > 0 {
		f.problems.Add(c.at, "the schema is not compatible with subject %s: %s", c.Name, strings.Join(reasons, "; "))
	}
}

// compare returns why a schema is not compatible with the versions that its subject will have. The error is errUnknown, or
// says that the schema is invalid.
func (f *forecast) compare(ctx context.Context, c *Change) ([]string, error) {
	versions, err := f.versions(ctx, c.Name)
	if err != nil {
		return nil, err
	}
	level := sr.CompatNone
	if len(versions) > 0 && c.schema.Suspended == nil {
		if level, err = f.level(ctx, c.Name); err != nil {
			return nil, err
		}
	}
	if level == sr.CompatNone {
		versions = nil
	} else if !strings.HasSuffix(level.String(), "_TRANSITIVE") {
		versions = versions[len(versions)-1:]
	}
	next, err := f.source(ctx, c.Name, c.schema.Schema)
	if err != nil {
		return nil, err
	}
	earlier := make([]schemadoc.Source, len(versions))
	for i, v := range versions {
		if earlier[i], err = f.source(ctx, c.Name, v.Schema); err != nil {
			return nil, err
		}
	}
	return f.CheckSchema(level.String(), next, earlier)
}

func (f *forecast) level(ctx context.Context, subject string) (sr.CompatibilityLevel, error) {
	if level := f.levels[subject]; level != 0 {
		return level, nil
	}
	level, err := f.effectiveLevel(ctx, subject)
	if err != nil {
		return 0, errUnknown
	}
	return level, nil
}

// versions returns the versions that a subject will have, in ascending order.
func (f *forecast) versions(ctx context.Context, subject string) ([]sr.SubjectSchema, error) {
	present := f.existing[subject]
	if present == nil {
		versions, err := f.Registry.Schemas(ctx, subject)
		if err != nil && ops.RegistryStatus(err) != http.StatusNotFound {
			return nil, errUnknown
		}
		numbers, err := f.Registry.SubjectVersions(sr.WithParams(ctx, sr.ShowDeleted), subject)
		if err != nil && ops.RegistryStatus(err) != http.StatusNotFound {
			return nil, errUnknown
		}
		present = &presentSubject{versions, slices.Max(append(numbers, 0))}
		f.existing[subject] = present
	}
	versions := slices.Clone(present.versions)
	for i, s := range f.added[subject] {
		versions = append(versions, sr.SubjectSchema{Subject: subject, Version: present.highest + 1 + i, Schema: s})
	}
	return versions, nil
}

// source returns a schema of a subject with the texts of its references.
func (f *forecast) source(ctx context.Context, subject string, s sr.Schema) (schemadoc.Source, error) {
	source, seen := schemadoc.Source{Type: s.Type.String(), Text: s.Schema}, map[string]bool{}
	var add func(from string, references []sr.SchemaReference) error
	add = func(from string, references []sr.SchemaReference) error {
		for _, ref := range references {
			if seen[ref.Name] {
				continue
			}
			seen[ref.Name] = true
			// A subject that begins with a colon is in a context, in which the registry looks for its references.
			if strings.HasPrefix(from, ":") || len(seen) > schemadoc.MaxImports {
				return errUnknown
			}
			versions, err := f.versions(ctx, ref.Subject)
			if err != nil {
				return err
			}
			i := slices.IndexFunc(versions, func(v sr.SubjectSchema) bool { return v.Version == ref.Version })
			if i < 0 {
				return fmt.Errorf("subject %s %w %d", ref.Subject, errNoVersion, ref.Version)
			}
			if err := add(ref.Subject, versions[i].References); err != nil {
				return err
			}
			source.Imports = append(source.Imports, schemadoc.Import{Name: ref.Name, Text: versions[i].Schema.Schema})
		}
		return nil
	}
	err := add(subject, s.References)
	return source, err
}
