package registry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// errMoved means that the subject has changed since the compatibility check, so the check has to be repeated.
var errMoved = errors.New("the subject has changed")

// register makes a schema the newest version of a subject and returns its id. For some schemas the compatibility check
// takes long, so it runs before Store.change, where it does not block other writes. If the subject has changed since the
// check began, the check is repeated.
func (s *Store) register(ctx context.Context, w workLimiter, subject string, given submittedSchema) (id int, err error) {
	for {
		var level Level
		var with []*Version
		s.View(func(s *State) {
			level, _ = s.Level(subject)
			with = s.versionsToCompare(subject)
		})
		problems, err := s.checkCompatibility(ctx, w, given, level, with)
		if err != nil {
			return 0, err
		}
		err = s.change(ctx, func(s *State) (records []record, err error) {
			if err := s.checkMode(subject, modeReadWrite); err != nil {
				return nil, err
			}
			if known := s.findVersionByDigest(subject, given.form, false); known != nil {
				id = known.Schema.ID
				return nil, nil
			}
			if now, _ := s.Level(subject); now != level || !slices.Equal(with, s.versionsToCompare(subject)) {
				return nil, errMoved
			}
			if len(problems) > 0 {
				return nil, errorf(codeIncompatible, "Schema being registered is incompatible with an earlier schema for subject \"%s\", details: [%s]", subject, strings.Join(problems, ", "))
			}
			id, records, err = s.planRegistration(subject, given)
			return records, err
		})
		if !errors.Is(err, errMoved) {
			return id, err
		}
	}
}

// checkCompatibility returns the reasons why the schema next is incompatible with the given versions at a compatibility level.
// The result is empty if it is compatible.
func (s *Store) checkCompatibility(ctx context.Context, w workLimiter, next submittedSchema, level Level, versions []*Version) (problems []string, err error) {
	if level == None {
		return nil, nil
	}
	for _, v := range versions {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		var imports []document.Import
		s.View(func(s *State) { imports, err = s.imports(v.Schema.Context, v.Schema.References) })
		if err != nil {
			return nil, err
		}
		if busy := w.do(func() { problems, err = level.compare(next, v, imports) }); busy != nil {
			return nil, busy
		}
		if err != nil || len(problems) > 0 {
			return problems, err
		}
	}
	return nil, nil
}

// compare returns the reasons why the schema next is incompatible with version v at this level.
func (l Level) compare(next submittedSchema, v *Version, imports []document.Import) (problems []string, err error) {
	if v.Schema.Type != next.kind {
		return []string{fmt.Sprintf("version %d has the type %.100s", v.Number, v.Schema.Type)}, nil
	}
	earlier, err := parse(document.Stored(), next.kind, v.Schema.Text, imports)
	if err != nil {
		return nil, errorf(codeInvalidSchema, "Version %d, with which the schema has to be compatible, cannot be read: %s", v.Number, err)
	}
	problems, err = l.incompatibilities(next.parsed, earlier)
	if errors.Is(err, document.ErrTooComplex) {
		return nil, errorf(codeInvalidSchema, "Version %d: %s", v.Number, err)
	}
	for i, p := range problems {
		problems[i] = fmt.Sprintf("version %d: %s", v.Number, p)
	}
	return problems, err
}
