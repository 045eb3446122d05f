package registry

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

// Schema is the text of a schema together with its id. Within a context, versions with the same text share one id, even
// across subjects. A text has several ids if an import or another registry assigned them, or by [submittedSchema.mayReuseSchema].
type Schema struct {
	Context    string // a prefix such as ":.dev:", or "" for the default context
	ID         int
	Type       string // AVRO, JSON or PROTOBUF
	Text       string
	References []Reference
	GUID       GUID
	Contract

	form     string          // a digest that is the same for equal schemas, whatever their contracts; see canonicalDigest
	versions int             // number of versions that use it, including soft-deleted ones; 0 once all are permanently deleted
	subjects map[string]bool // subjects that use or have used it; permissions on any one of them allow reading it by id
	size     int             // approximate memory use in bytes
	isGone   bool            // no version uses it any more; see State.gone
}

// Version is one version of a subject. It is immutable: a change replaces it by another Version.
type Version struct {
	Subject string
	Number  int
	Deleted bool  // soft-deleted: still returned to requests that ask for deleted versions
	Time    int64 // the timestamp of its record, in milliseconds
	Schema  *Schema

	key   []byte                     // the key of the version's record in the topic
	value map[string]json.RawMessage // that record's value, including fields that this registry does not know
	size  int                        // approximate memory use in bytes, without the schema
}

// State is the content of the topic up to one offset.
//
// Invariant: the versions of a subject are in order, and every subject has at least one. The slices are replaced, never
// changed, so a reader may keep one.
type State struct {
	memory *mempool.Account // limits new schemas; all stored ones are loaded

	subjects map[string][]*Version
	contexts map[string]*idSpace
	guids    map[GUID][]*Schema                // all schemas that have an id
	users    map[versionKey]map[versionKey]int // for each version, the versions that refer to it, with reference counts
	configs  map[string]config                 // by subject, or by context
	modes    map[string]mode                   // by subject, or by context

	// size estimates the memory of all schemas, versions, configs and modes, in bytes. It excludes the schemas in State.gone.
	size int
	// gone holds the schemas whose last version was deleted permanently, oldest first. Consumers may still need them to
	// decode old records, so they stay readable by id. They are dropped when together they exceed maxGone bytes, or by a
	// restart after the topic was compacted.
	gone      []*Schema
	goneSize  int
	maxGone   int
	goneUsers map[versionKey]map[*Schema]bool // for each version, the schemas in gone that refer to it
}

func newState(memory *mempool.Account) *State {
	return &State{memory: memory,
		subjects: map[string][]*Version{}, contexts: map[string]*idSpace{}, guids: map[GUID][]*Schema{},
		users: map[versionKey]map[versionKey]int{}, configs: map[string]config{}, modes: map[string]mode{}, maxGone: maxGoneBytes,
		goneUsers: map[versionKey]map[*Schema]bool{}}
}

// entryBytes is the approximate memory of one version, schema, config or mode, not counting its strings.
const entryBytes = 960

// nameBytes is the approximate memory overhead of a name in a map.
const nameBytes = 64

func (s *State) putVersion(v *Version) {
	s.countVersion(v)
	versions := s.subjects[v.Subject]
	i, found := versionIndex(versions, v.Number)
	switch {
	case found:
		next := slices.Clone(versions)
		next[i] = v
		s.subjects[v.Subject] = next
		s.uncountVersion(versions[i])
	case i == len(versions):
		s.subjects[v.Subject] = append(versions, v) // safe: a reader that holds the old slice does not see the new element
	default:
		s.subjects[v.Subject] = slices.Insert(slices.Clone(versions), i, v)
	}
}

// versionIndex returns the index of a version among those of its subject.
func versionIndex(versions []*Version, number int) (i int, found bool) {
	return slices.BinarySearchFunc(versions, number, func(v *Version, n int) int { return cmp.Compare(v.Number, n) })
}

func (s *State) removeVersion(subject string, number int) {
	// Forget the permanently deleted schemas that refer to this version. Its number can be reused for a different schema,
	// which would change their meaning.
	for user := range s.goneUsers[versionKey{subject, number}] {
		s.removeSchema(user)
	}
	var left []*Version
	for _, v := range s.subjects[subject] {
		if v.Number == number {
			s.uncountVersion(v)
		} else {
			left = append(left, v)
		}
	}
	if len(left) == 0 {
		delete(s.subjects, subject)
		return
	}
	s.subjects[subject] = left
}

// countVersion updates the reference counts and sizes for a version that is being added.
func (s *State) countVersion(v *Version) {
	schema := v.Schema
	if schema.versions == 0 {
		if schema.isGone {
			s.unmarkGone(schema)
		}
		s.size += schema.size
	}
	schema.versions++
	s.ensureIDSpace(schema.Context).versions++
	s.size += v.size
	for _, r := range qualifyReferences(schema.Context, schema.References) {
		to := versionKey{r.Subject, r.Version}
		if s.users[to] == nil {
			s.users[to] = map[versionKey]int{}
		}
		s.users[to][versionKey{v.Subject, v.Number}]++
	}
	if !schema.subjects[v.Subject] {
		schema.subjects[v.Subject] = true
		schema.size += nameBytes + len(v.Subject)
		s.size += nameBytes + len(v.Subject)
	}
}

// maxGoneBytes limits the memory of schemas whose versions have all been permanently deleted.
const maxGoneBytes = 16 << 20

// uncountVersion undoes State.countVersion for a version that has been removed.
func (s *State) uncountVersion(v *Version) {
	schema := v.Schema
	schema.versions--
	s.ensureIDSpace(schema.Context).versions--
	s.size -= v.size
	for _, r := range qualifyReferences(schema.Context, schema.References) {
		to, by := versionKey{r.Subject, r.Version}, versionKey{v.Subject, v.Number}
		s.users[to][by]--
		if s.users[to][by] == 0 {
			delete(s.users[to], by)
		}
		if len(s.users[to]) == 0 {
			delete(s.users, to)
		}
	}
	if schema.versions > 0 {
		return
	}
	s.ensureIDSpace(schema.Context).retireUpTo(schema.ID)
	s.size -= schema.size
	s.markGone(schema)
	for s.goneSize > s.maxGone {
		oldest := s.gone[0]
		s.gone = s.gone[1:]
		if oldest.isGone { // otherwise a new version uses the schema again
			s.unmarkGone(oldest)
			s.removeSchema(oldest)
		}
	}
}

func (s *State) markGone(schema *Schema) {
	schema.isGone = true
	s.goneSize += schema.size
	s.gone = append(s.gone, schema)
	for _, r := range qualifyReferences(schema.Context, schema.References) {
		to := versionKey{r.Subject, r.Version}
		if s.goneUsers[to] == nil {
			s.goneUsers[to] = map[*Schema]bool{}
		}
		s.goneUsers[to][schema] = true
	}
}

// unmarkGone undoes markGone, except that it leaves the schema in the slice s.gone.
func (s *State) unmarkGone(schema *Schema) {
	schema.isGone = false
	s.goneSize -= schema.size
	for _, r := range qualifyReferences(schema.Context, schema.References) {
		to := versionKey{r.Subject, r.Version}
		delete(s.goneUsers[to], schema)
		if len(s.goneUsers[to]) == 0 {
			delete(s.goneUsers, to)
		}
	}
}

// removeSchema removes a schema from the tables of ids.
func (s *State) removeSchema(schema *Schema) {
	sp := s.ensureIDSpace(schema.Context)
	if sp.schemas[schema.ID] != schema {
		return // it is forgotten already, or another registry has reassigned the id
	}
	delete(sp.schemas, schema.ID)
	s.guids[schema.GUID] = slices.DeleteFunc(s.guids[schema.GUID], func(other *Schema) bool { return other == schema })
	if len(s.guids[schema.GUID]) == 0 {
		delete(s.guids, schema.GUID)
	}
	ids := slices.DeleteFunc(sp.ids[schema.form], func(id int) bool { return id == schema.ID })
	if len(ids) == 0 {
		delete(sp.ids, schema.form)
		return
	}
	sp.ids[schema.form] = ids
}

func (s *State) deleteUpTo(subject string, number int) {
	if s.subjects[subject] == nil {
		return
	}
	next := slices.Clone(s.subjects[subject])
	for i, v := range next {
		if v.Number <= number && !v.Deleted {
			deleted := *v
			deleted.Deleted = true
			next[i] = &deleted
		}
	}
	s.subjects[subject] = next
}

// Versions returns the versions of a subject, including deleted ones if deleted is true.
func (s *State) Versions(subject string, deleted bool) []*Version {
	versions := s.subjects[subject]
	if deleted || !slices.ContainsFunc(versions, func(v *Version) bool { return v.Deleted }) {
		return versions
	}
	return slices.DeleteFunc(slices.Clone(versions), func(v *Version) bool { return v.Deleted })
}

// latest is the number that stands for the latest version.
const latest = -1

// Version returns a version of a subject.
func (s *State) Version(subject string, number int, deleted bool) (*Version, error) {
	all := s.subjects[subject]
	if i, found := versionIndex(all, number); found && (deleted || !all[i].Deleted) {
		return all[i], nil
	}
	versions := s.Versions(subject, deleted)
	if len(versions) == 0 {
		return nil, subjectNotFound(subject)
	}
	if number == latest {
		return versions[len(versions)-1], nil
	}
	return nil, versionNotFound(number)
}

// latestVersion returns the newest version of a subject that is not deleted, or nil.
func (s *State) latestVersion(subject string) *Version {
	for _, v := range slices.Backward(s.subjects[subject]) {
		if !v.Deleted {
			return v
		}
	}
	return nil
}

// versionWithID returns the newest version of a subject that has an id, or nil. It prefers one that is not deleted.
func (s *State) versionWithID(subject string, id int) (found *Version) {
	for _, v := range s.subjects[subject] {
		if v.Schema.ID == id && (found == nil || found.Deleted || !v.Deleted) {
			found = v
		}
	}
	return found
}

// Subjects returns the names of all subjects in order, including those with only deleted versions if deleted is true.
func (s *State) Subjects(deleted bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.subjects)), func(name string) bool { return len(s.Versions(name, deleted)) == 0 })
}
