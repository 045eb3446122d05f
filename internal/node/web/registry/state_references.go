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
		resolved = append(resolved, Reference{Name: r.Name, Subject: qualifySubject(context, r.Subject), Version: r.Version})
	}
	return resolved
}

// versionKey identifies a version by subject and version number.
type versionKey struct {
	subject string
	number  int
}

// imports returns the schemas that the references refer to, directly or indirectly. Each schema comes after its own
// dependencies. If a name is used for several versions, the first in depth-first order counts, as in Confluent's clients.
func (s *State) imports(context string, references []Reference) (list []document.Import, err error) {
	seen, size := map[string]bool{}, 0
	var add func(references []Reference) error
	add = func(references []Reference) error {
		for _, r := range references {
			if seen[r.Name] {
				continue
			}
			seen[r.Name] = true
			v, err := s.Version(r.Subject, r.Version, true)
			if err != nil || r.Version < 1 {
				return referenceNotFound(r)
			}
			size += len(v.Schema.Text)
			if size > document.HighestMaxBytes || len(seen) > maxImports {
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

func referenceNotFound(r Reference) *Error {
	return errorf(codeInvalidSchema, "No schema reference found for subject \"%.200s\" and version %d", r.Subject, r.Version)
}

// checkReferencesExist returns an error unless each reference of a subject's schema names a version, which may be a deleted one
// if deleted is true.
func (s *State) checkReferencesExist(subject string, references []Reference, deleted bool) error {
	for _, r := range qualifyReferences(contextOf(subject), references) {
		if _, err := s.Version(r.Subject, r.Version, deleted); err != nil || r.Version < 1 {
			return referenceNotFound(r)
		}
	}
	return nil
}

// isReferenced reports whether any schema that can be read refers to a version.
func (s *State) isReferenced(v *Version) bool {
	key := versionKey{v.Subject, v.Number}
	return len(s.users[key]) > 0 || len(s.goneUsers[key]) > 0
}

// sortReferences returns the distinct references in their normal order.
func sortReferences(references []Reference) []Reference {
	return slices.Compact(slices.SortedFunc(slices.Values(references), func(a, b Reference) int {
		return cmp.Or(strings.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version), strings.Compare(a.Name, b.Name))
	}))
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

// referencedError rejects a deletion, and has the versions that prevent it.
type referencedError struct {
	response *Error
	by       []*Version
}

func (e *referencedError) Error() string { return e.response.Message }
func (e *referencedError) Unwrap() error { return e.response }

// checkUnreferenced returns an error if one of the versions that are to be deleted is referred to by a version that stays. For a
// permanent deletion, references from soft-deleted schemas count too, because those schemas can still be read.
func (s *State) checkUnreferenced(versions []*Version, forGood bool) error {
	goes := map[*Version]bool{}
	for _, v := range versions {
		goes[v] = true
	}
	for _, v := range versions {
		if by := slices.DeleteFunc(s.referencedBy(v, forGood), func(user *Version) bool { return goes[user] }); len(by) > 0 {
			return &referencedError{errorf(codeReferenced,
				"One or more references exist to the schema {magic=1,keytype=SCHEMA,subject=%s,version=%d}.", v.Subject, v.Number), by}
		}
	}
	return nil
}
