package registry

import (
	"cmp"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Reference names a schema that another one uses.
type Reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// qualifyReferences returns a copy of the references in which each subject is qualified with the given context; see qualifySubject. It
// returns nil if there are none.
func qualifyReferences(context string, references []Reference) (resolved []Reference) {
	for _, r := range references {
		resolved = append(resolved, Reference{r.Name, qualifySubject(context, r.Subject), r.Version})
	}
	return resolved
}

// versionKey identifies a version by subject and version number.
type versionKey struct {
	subject string
	number  int
}

// imports returns the schemas that the references refer to, directly or indirectly. Each schema comes after its own
// dependencies.
func (s *State) imports(context string, references []Reference) (list []document.Import, err error) {
	seen, size := map[string]Reference{}, 0
	var add func(references []Reference) error
	add = func(references []Reference) error {
		for _, r := range references {
			if known, ok := seen[r.Name]; ok {
				if known != r {
					return errorf(codeInvalidSchema, "Two schemas have the name %.200s in references: %.200s version %d and %.200s version %d", r.Name, known.Subject, known.Version, r.Subject, r.Version)
				}
				continue
			}
			seen[r.Name] = r
			v, err := s.Version(r.Subject, r.Version, true)
			if err != nil || r.Version < 1 {
				return errorf(codeInvalidSchema, "No schema reference found for subject \"%.200s\" and version %d", r.Subject, r.Version)
			}
			if size += len(v.Schema.Text); size > document.HighestMaxBytes || len(seen) > maxImports {
				return errorf(codeSchemaTooLarge, "The referenced schemas exceed the limit of %d bytes or %d schemas", document.HighestMaxBytes, maxImports)
			}
			if err := add(qualifyReferences(v.Schema.Context, v.Schema.References)); err != nil {
				return err
			}
			list = append(list, document.Import{Name: r.Name, Text: v.Schema.Text})
		}
		return nil
	}
	return list, add(qualifyReferences(context, references))
}

// maxImports limits how many other schemas one schema may depend on.
const maxImports = document.MaxImports

// referencedBy returns the versions whose schemas refer to a version, including deleted ones if deleted is true.
func (s *State) referencedBy(v *Version, deleted bool) (by []*Version) {
	for user := range s.users[versionKey{v.Subject, v.Number}] {
		if other, err := s.Version(user.subject, user.number, deleted); err == nil {
			by = append(by, other)
		}
	}
	slices.SortFunc(by, func(a, b *Version) int {
		return cmp.Or(strings.Compare(a.Subject, b.Subject), cmp.Compare(a.Number, b.Number))
	})
	return by
}

// isUsedBy reports whether version v is referenced, directly or indirectly, from a subject that the given predicate
// accepts.
func (s *State) isUsedBy(v *Version, is func(subject string) bool) bool {
	next, seen := []*Version{v}, map[*Schema]bool{v.Schema: true}
	for len(next) > 0 {
		by := s.referencedBy(next[0], true)
		next = next[1:]
		for _, user := range by {
			if is(user.Subject) {
				return true
			}
			if !seen[user.Schema] && len(seen) <= maxImports {
				seen[user.Schema] = true
				next = append(next, user)
			}
		}
	}
	return false
}

// referencedError refuses a deletion, and has the versions that prevent it.
type referencedError struct {
	answer *Error
	by     []*Version
}

func (e *referencedError) Error() string { return e.answer.Message }
func (e *referencedError) Unwrap() error { return e.answer }

// checkUnreferenced returns an error if another schema refers to one of the versions that are to be deleted. For a permanent
// deletion, references from soft-deleted schemas count too, because those schemas can still be read.
func (s *State) checkUnreferenced(versions []*Version, forGood bool) error {
	for _, v := range versions {
		if by := s.referencedBy(v, forGood); len(by) > 0 {
			return &referencedError{errorf(codeReferenced, "One or more references exist to the schema {magic=1,keytype=SCHEMA,subject=%s,version=%d}.", v.Subject, v.Number), by}
		}
	}
	return nil
}
