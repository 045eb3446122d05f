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
		var checked comparison
		s.View(func(s *State) { checked = s.comparisonFor(subject, given.contract, s.Versions(subject, false)) })
		problems, err := s.checkCompatibility(ctx, w, given, checked)
		if err != nil {
			return 0, err
		}
		err = s.change(ctx, func(s *State) (records []record, err error) {
			if err := s.checkMode(subject, modeReadWrite); err != nil {
				return nil, err
			}
			if given.precondition != nil {
				if err := given.precondition(s); err != nil {
					return nil, err
				}
			}
			if known := s.findRegistered(subject, given); known != nil {
				id = known.Schema.ID
				return nil, nil
			}
			if !checked.equal(s.comparisonFor(subject, given.contract, s.Versions(subject, false))) {
				return nil, errMoved
			}
			if len(problems) > 0 {
				return nil, errorf(codeIncompatible, "Schema being registered is incompatible with an earlier schema for subject \"%s\", details: [%s]",
					subject, strings.Join(problems, ", "))
			}
			id, records, err = s.planRegistration(subject, given)
			return records, err
		})
		if !errors.Is(err, errMoved) {
			return id, err
		}
	}
}

// comparison is what a new version of a subject is checked against.
type comparison struct {
	level    Level
	versions []*Version // the newest first

	validateFields bool
	reserved       []string // the names that the new version reserves
	wasReserved    []string // the names that the version before it reserves
}

// comparisonFor returns what a schema with the given contract has to be checked against, if it is to follow the earlier
// versions, which are in order.
func (s *State) comparisonFor(subject string, given Contract, earlier []*Version) comparison {
	settings, contract := s.Settings(subject), s.completeContract(subject, given)
	c := comparison{level: settings.Level, validateFields: isTrue(settings.ValidateFields)}
	if c.validateFields {
		c.reserved = contract.reservedFields()
		if len(earlier) > 0 {
			c.wasReserved = earlier[len(earlier)-1].Schema.reservedFields()
		}
	}
	for _, v := range slices.Backward(earlier) {
		if c.level == None || (len(c.versions) > 0 && !c.level.isTransitive()) {
			break
		}
		if settings.Group == "" || v.Schema.property(settings.Group) == contract.property(settings.Group) {
			c.versions = append(c.versions, v)
		}
	}
	return c
}

func (c comparison) equal(other comparison) bool {
	return c.level == other.level && c.validateFields == other.validateFields && slices.Equal(c.versions, other.versions) &&
		slices.Equal(c.reserved, other.reserved) && slices.Equal(c.wasReserved, other.wasReserved)
}

// fieldProblems applies the setting validateFields: a schema may not have a field with a reserved name, and may not give up a
// reserved name. In JSON Schema, names that begin with $$ are always reserved. A Protobuf schema has to import the files
// whose types it uses.
func (c comparison) fieldProblems(next submittedSchema) (problems []string, err error) {
	const maxProblems = 10
	if !c.validateFields {
		return nil, nil
	}
	if p, ok := next.parsed.(protobufContent); ok {
		if err := p.CheckImports(); err != nil {
			return nil, errorf(codeInvalidSchema, "Invalid schema: %.1000s", err)
		}
	}
	isReserved := func(name string) bool { _, found := slices.BinarySearch(c.reserved, name); return found }
	for _, name := range c.wasReserved {
		if !isReserved(name) && len(problems) < maxProblems {
			problems = append(problems, fmt.Sprintf("the field %.100s is no longer reserved", name))
		}
	}
	for _, name := range next.parsed.FieldNames() {
		if next.kind == typeJSON && strings.HasPrefix(name, "$$") {
			return nil, errorf(codeInvalidSchema, "Invalid schema: the name of the field %.100s begins with $$", name)
		}
		if isReserved(name) && len(problems) < maxProblems {
			problems = append(problems, fmt.Sprintf("the field %.100s is reserved", name))
		}
	}
	return problems, nil
}

// checkCompatibility returns the reasons why the schema next fails a comparison. The result is empty if it is compatible.
func (s *Store) checkCompatibility(ctx context.Context, w workLimiter, next submittedSchema, c comparison) (problems []string, err error) {
	if problems, err := c.fieldProblems(next); err != nil || len(problems) > 0 {
		return problems, err
	}
	for _, v := range c.versions {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		var imports []document.Import
		s.View(func(s *State) { imports, err = s.imports(v.Schema.Context, v.Schema.References) })
		if err != nil {
			return nil, err
		}
		if busy := w.do(func() { problems, err = c.level.compare(next, v, imports) }); busy != nil {
			return nil, busy
		}
		if err != nil {
			return nil, err
		}
		if len(problems) > 0 { // Confluent's registry ends the list with these three, and tools look for them
			return append(problems, fmt.Sprintf("{oldSchemaVersion: %d}", v.Number), fmt.Sprintf("{oldSchema: '%.500s'}", v.Schema.Text),
				fmt.Sprintf("{validateFields: '%t', compatibility: '%s'}", c.validateFields, c.level)), nil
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
