package registry

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A context is a set of subjects with ids of its own. The subject orders-value of the context .dev is :.dev:orders-value,
// in the topic and in responses. In this package a context is that prefix, :.dev:, and the default context is "". Levels
// and modes of a whole context are stored under the prefix as if it were a subject.

const (
	contextMark = ":."  // starts a subject name that includes its context
	anyContext  = ":*:" // starts a subject prefix that matches in all contexts
	// globalContext has no subjects. Its level and its mode apply to contexts that do not set their own.
	globalContext = ":.__GLOBAL:"
)

// splitContext returns the context of a subject, and its name in the context. The name is "" for a context alone.
func splitContext(subject string) (context, name string) {
	rest, ok := strings.CutPrefix(subject, contextMark)
	if !ok {
		return "", subject
	}
	label, name, closed := strings.Cut(rest, ":")
	switch {
	case label == "":
		return "", name
	case !closed:
		return subject + ":", ""
	}
	return subject[:len(subject)-len(name)], name
}

func contextOf(subject string) string {
	context, _ := splitContext(subject)
	return context
}

// isContext reports whether a subject stands for a whole context.
func isContext(subject string) bool {
	_, name := splitContext(subject)
	return name == ""
}

// qualifySubject returns a subject with its context prefix, the form in which the State stores it. The argument context is used
// unless the subject names its own.
func qualifySubject(context, subject string) string {
	if strings.HasPrefix(subject, contextMark) {
		context, subject = splitContext(subject)
	}
	return context + subject
}

// contextLabel returns the name of a context as clients write it: .dev, or a dot for the default one.
func contextLabel(context string) string { return cmp.Or(strings.Trim(context, ":"), ".") }

// contextFromLabel is the reverse of contextLabel. It also accepts a name without the leading dot, or enclosed in colons.
func contextFromLabel(label string) (context string, ok bool) {
	label = strings.TrimPrefix(strings.TrimSuffix(strings.TrimPrefix(label, ":"), ":"), ".")
	return contextOf(contextMark + label + ":"), !strings.Contains(label, ":")
}

// idSpace holds the schema ids of one context. It stays when the context is deleted, so that no id is assigned again.
//
// Invariant: every id that was ever assigned is in schemas, or is at most maxRetired. maxRetired <= maxID.
type idSpace struct {
	schemas    map[int]*Schema
	ids        map[string][]int // by Schema.form, in order; several if equal schemas were imported with different ids
	maxID      int              // the highest id that was ever assigned
	maxRetired int              // the highest id whose last version was deleted permanently; see highestID
	versions   int              // the number of versions in the context, including soft-deleted ones
	key        []byte           // the key of the record that creates the context; nil if there is none
}

// retireUpTo records that any id up to and including the given one may have belonged to a schema that the State no longer
// knows.
func (sp *idSpace) retireUpTo(id int) {
	sp.maxRetired, sp.maxID = max(sp.maxRetired, id), max(sp.maxID, id)
}

// idSpaceOf returns the idSpace of a context for reading. If there is none, it returns an empty one and does not change the
// State.
func (s *State) idSpaceOf(context string) *idSpace {
	if sp := s.contexts[context]; sp != nil {
		return sp
	}
	return new(idSpace)
}

// ensureIDSpace returns the idSpace of a context for modification, and creates it if there is none.
func (s *State) ensureIDSpace(context string) *idSpace {
	if s.contexts[context] == nil {
		s.contexts[context] = &idSpace{schemas: map[int]*Schema{}, ids: map[string][]int{}}
	}
	return s.contexts[context]
}

// inheritIDs keeps a new State from reassigning ids that an earlier State of the same topic has used. If isLost is true,
// the topic has lost records, so any schema of the earlier State may be missing.
func (s *State) inheritIDs(earlier *State, isLost bool) {
	for context, old := range earlier.contexts {
		sp := s.ensureIDSpace(context)
		sp.maxID = max(sp.maxID, old.maxID)
		sp.retireUpTo(old.maxRetired)
		if isLost {
			sp.retireUpTo(old.maxID)
		}
	}
}

// hasContext reports whether a context exists.
func (s *State) hasContext(context string) bool {
	sp := s.idSpaceOf(context)
	return context == "" || sp.key != nil || sp.versions > 0
}

// Records of a context, with their fields in Confluent's order.
type (
	contextKey struct {
		KeyType string `json:"keytype"`
		contextValue
		Magic int `json:"magic"`
	}
	contextValue struct {
		Tenant  string `json:"tenant"`
		Context string `json:"context"`
	}
)

// contextRecord returns the record that creates the context of a subject, if the topic lacks it.
func (s *State) contextRecord(subject string) []record {
	context := contextOf(subject)
	if context == "" || context == globalContext || s.idSpaceOf(context).key != nil {
		return nil
	}
	value := contextValue{"default", contextLabel(context)}
	return []record{{mustEncode(contextKey{KeyType: "CONTEXT", contextValue: value, Magic: 0}), mustEncode(value)}}
}

func (s *State) applyContext(label string, key, value []byte) error {
	context, ok := contextFromLabel(label)
	if !ok {
		return fmt.Errorf("%.100q is not the name of a context", label)
	}
	if value == nil {
		key = nil
	}
	s.ensureIDSpace(context).key = key
	return nil
}

// planDeleteContext returns the record that deletes a context without subjects.
func (s *State) planDeleteContext(context string) ([]record, error) {
	if err := s.checkWritable(context); err != nil {
		return nil, err
	}
	switch sp := s.idSpaceOf(context); {
	case context == "":
		return nil, errorf(codeNotPermitted, "The default context cannot be deleted")
	case sp.versions > 0:
		return nil, errorf(codeContextNotEmpty, "The context '%s' is not empty: its subjects must be deleted permanently", contextLabel(context))
	case sp.key == nil:
		return nil, nil
	default:
		return []record{{key: sp.key}}, nil
	}
}

// readableSchemas returns the distinct schemas that an id can refer to and that the caller may read. The caller may read a schema
// if it sees a subject that uses or has used it. The id is looked up in the subject's context. A consumer may not know the
// context of its records, so if the argument searches is true and the subject has never used the id, subjects of the same
// name in other contexts are searched too.
func (s *State) readableSchemas(id int, subject string, searches bool, sees func(subject string) bool) (found []*Schema) {
	own := s.idSpaceOf(contextOf(subject)).schemas[id]
	if own != nil && own.isVisibleToCaller(subject, sees) {
		found = append(found, own)
	}
	if !searches || (own != nil && own.subjects[subject]) {
		return found
	}
	for context, sp := range s.contexts {
		if other := sp.schemas[id]; other != nil && other.subjects[context+subject] && sees(context+subject) {
			found = append(found, other)
		}
	}
	slices.SortFunc(found, func(a, b *Schema) int { return strings.Compare(a.Context, b.Context) })
	return slices.CompactFunc(found, func(a, b *Schema) bool { return a.form != "" && a.form == b.form && a.Contract.equal(b.Contract) })
}

// versionOfSchema returns a version that has a schema and that the caller may see, or nil. It is a version of the subject with
// the name of the given one if there is any, and otherwise of the first subject in order.
func (s *State) versionOfSchema(schema *Schema, subject string, sees func(subject string) bool) (found *Version) {
	_, name := splitContext(subject)
	if v := s.versionWithID(schema.Context+name, schema.ID); v != nil && v.Schema == schema && sees(v.Subject) {
		return v
	}
	for other := range schema.subjects {
		if found != nil && found.Subject < other {
			continue
		}
		if v := s.versionWithID(other, schema.ID); v != nil && v.Schema == schema && sees(other) {
			found = v
		}
	}
	return found
}

// isVisibleToCaller reports whether the caller may see any subject that uses or has used the schema. It tries the subject given as the
// first argument before the others, because thousands of subjects can share a schema.
func (s *Schema) isVisibleToCaller(likely string, sees func(subject string) bool) bool {
	if s.subjects[likely] && sees(likely) {
		return true
	}
	for subject := range s.subjects {
		if sees(subject) {
			return true
		}
	}
	return false
}
