package registry

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/broker/registry/document"
)

// Reference names a schema that another one uses.
type Reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// Schema is a text with its id. Versions with the same text share the id, in all subjects.
type Schema struct {
	ID         int
	Type       string // AVRO, JSON or PROTOBUF
	Text       string
	References []Reference
	Metadata   json.RawMessage // of Confluent's registry; nil for none
	RuleSet    json.RawMessage // the same

	form     string          // see formOf
	versions int             // that have it, also deleted ones; 0 after the last one was deleted permanently
	subjects map[string]bool // subjects that have it, or had it; an id can be read with rights to one of them
	size     int             // see State.size
	isGone   bool            // see State.gone
}

// Version is one version of a subject. It is immutable: a change replaces it by another Version.
type Version struct {
	Subject string
	Number  int
	Deleted bool // softly: requests that ask for deleted versions still get it
	Schema  *Schema

	key   []byte                     // of its record
	value map[string]json.RawMessage // of its record, including fields that this registry does not know
	size  int                        // see State.size; without the schema
}

// State is the content of the topic up to one offset.
//
// Invariant: the versions of a subject are in order, and every subject has at least one. The slices are replaced, never
// changed, so a reader may keep one.
type State struct {
	subjects map[string][]*Version
	schemas  map[int]*Schema
	ids      map[string][]int        // by Schema.form, in order; several if another registry has assigned them to equal schemas
	users    map[place]map[place]int // the versions whose schemas refer to a version, and how often
	configs  map[string]config       // by subject; "" is the global one
	modes    map[string]mode         // the same
	maxID    int                     // the highest id that was ever assigned

	// size is about how many bytes of memory all schemas, versions, levels and modes take, without the schemas in gone.
	size int
	// gone are the schemas whose last version was deleted permanently, the oldest first. Records may still need them, so
	// they can be read by id as long as they take no more than maxGone bytes, or until a restart after the topic was compacted.
	gone     []*Schema
	goneSize int
	maxGone  int
}

// place names a version.
type place struct {
	subject string
	number  int
}

type config struct {
	level Level
	key   []byte
	value map[string]json.RawMessage
}

type mode struct {
	name string
	key  []byte
}

func newState() *State {
	return &State{subjects: map[string][]*Version{}, schemas: map[int]*Schema{}, ids: map[string][]int{}, users: map[place]map[place]int{}, configs: map[string]config{}, modes: map[string]mode{}, maxGone: maxGoneBytes}
}

// record is a record to write. A nil value deletes what the key stands for.
type record struct{ key, value []byte }

// Keys, with their fields in Confluent's order. The order matters, because compaction compares the bytes of keys.
type (
	schemaKey struct {
		KeyType string `json:"keytype"`
		Subject string `json:"subject"`
		Version int    `json:"version"`
		Magic   int    `json:"magic"`
	}
	subjectKey struct {
		KeyType string  `json:"keytype"`
		Subject *string `json:"subject,omitempty"`
		Magic   int     `json:"magic"`
	}
	schemaValue struct {
		Subject string `json:"subject"`
		Version int    `json:"version"`
		ID      int    `json:"id"`
		Schema  string `json:"schema"`
		Deleted bool   `json:"deleted"`

		References []Reference `json:"references,omitempty"`
		SchemaType string      `json:"schemaType,omitempty"` // not for Avro
	}
	deleteValue struct {
		Subject string `json:"subject"`
		Version int    `json:"version"`
	}
)

// highestID is a subject name that clients cannot use. A DELETE_SUBJECT record of this subject stores, as its version,
// the highest id that was ever assigned. It is written when the schema with that id is deleted permanently. Without it
// the id would be assigned again after compaction has removed the schema's record, and data written with the id would be
// read with another schema. Other registries take the record for the deletion of a subject that does not exist.
const highestID = "__barnabas_highest_id"

// mustEncode encodes values whose encoding cannot fail: structs of texts and numbers. It does not escape < and >,
// because keys must have the same bytes as those of other registries.
func mustEncode(v any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic(err)
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

// errContext is the error of apply for a subject in a context. This registry ignores such subjects.
var errContext = errors.New("this registry has no contexts")

// apply applies one record of the topic to the state. If the record makes no sense, apply returns an error and leaves
// the state unchanged.
func (s *State) apply(key, value []byte) error {
	var k struct {
		KeyType string  `json:"keytype"`
		Subject *string `json:"subject"`
		Version int     `json:"version"`
	}
	if err := json.Unmarshal(key, &k); err != nil {
		return fmt.Errorf("the key is not JSON: %w", err)
	}
	if len(value) == 0 {
		value = nil // Karapace deletes with an empty value
	}
	subject := ""
	if k.Subject != nil {
		subject = *k.Subject
	}
	if strings.HasPrefix(subject, ":") {
		return errContext // ids are separate in each context: the same id can belong to another schema in the default context
	}
	switch k.KeyType {
	case "SCHEMA":
		if value == nil {
			s.removeVersion(subject, k.Version)
			return nil
		}
		return s.applySchema(subject, k.Version, slices.Clone(key), value)
	case "DELETE_SUBJECT":
		var v deleteValue
		if value == nil {
			return nil
		}
		if err := json.Unmarshal(value, &v); err != nil {
			return err
		}
		if subject == highestID {
			s.maxID = max(s.maxID, v.Version)
			return nil
		}
		s.deleteUpTo(subject, v.Version)
	case "CONFIG":
		return s.applyConfig(subject, slices.Clone(key), value)
	case "MODE":
		return s.applyMode(subject, slices.Clone(key), value)
	}
	return nil // NOOP, and records of newer registries
}

func (s *State) applySchema(subject string, number int, key, value []byte) error {
	var v schemaValue
	var raw map[string]json.RawMessage
	if err := errors.Join(json.Unmarshal(value, &v), json.Unmarshal(value, &raw)); err != nil {
		return err
	}
	if subject == "" || number <= 0 || v.ID <= 0 {
		return errors.New("a schema has no subject, version or id")
	}
	if v.ID > math.MaxInt32 {
		return errors.New("an id has more than 31 bits")
	}
	schema := s.schemas[v.ID]
	if schema == nil || schema.Text != v.Schema {
		if schema != nil { // another registry has given the id again
			s.forget(schema)
		}
		schema = &Schema{ID: v.ID, Type: cmp.Or(v.SchemaType, typeAvro), Text: v.Schema, References: v.References,
			Metadata: given(raw["metadata"]), RuleSet: given(raw["ruleSet"]), subjects: map[string]bool{}}
		if schema.Metadata == nil && schema.RuleSet == nil {
			schema.form = formOf(schema.Type, schema.Text, schema.References)
		}
		schema.size = entryBytes + len(v.Schema) + len(raw["references"]) + len(schema.Metadata) + len(schema.RuleSet)
		s.schemas[v.ID] = schema
		if schema.form != "" {
			ids := append(s.ids[schema.form], v.ID)
			slices.Sort(ids)
			s.ids[schema.form] = ids
		}
	}
	s.maxID = max(s.maxID, v.ID)
	delete(raw, "schema") // Schema.Text has it
	size := entryBytes + nameBytes*len(schema.References)
	for _, field := range raw {
		size += len(field)
	}
	s.putVersion(&Version{Subject: subject, Number: number, Deleted: v.Deleted, Schema: schema, key: key, value: raw, size: size})
	return nil
}

// given returns nil for null.
func given(value json.RawMessage) json.RawMessage {
	if string(value) == "null" {
		return nil
	}
	return value
}

// entryBytes is about how many bytes of memory a version, a schema, a level or a mode takes without its texts.
const entryBytes = 1 << 10

// nameBytes is the same for a name in a map.
const nameBytes = 64

func (s *State) putVersion(v *Version) {
	s.use(v)
	versions := s.subjects[v.Subject]
	i, found := find(versions, v.Number)
	switch {
	case found:
		next := slices.Clone(versions)
		next[i] = v
		s.subjects[v.Subject] = next
		s.drop(versions[i])
	case i == len(versions):
		s.subjects[v.Subject] = append(versions, v) // readers of the shorter slice do not see it
	default:
		s.subjects[v.Subject] = slices.Insert(slices.Clone(versions), i, v)
	}
}

// find returns the place of a version among those of its subject.
func find(versions []*Version, number int) (i int, found bool) {
	return slices.BinarySearchFunc(versions, number, func(v *Version, n int) int { return cmp.Compare(v.Number, n) })
}

func (s *State) removeVersion(subject string, number int) {
	var left []*Version
	for _, v := range s.subjects[subject] {
		if v.Number == number {
			s.drop(v)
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

// use counts a new version.
func (s *State) use(v *Version) {
	schema := v.Schema
	if schema.versions == 0 {
		if schema.isGone {
			schema.isGone = false
			s.goneSize -= schema.size
		}
		s.size += schema.size
	}
	schema.versions++
	s.size += v.size
	for _, r := range schema.References {
		to := place{r.Subject, r.Version}
		if s.users[to] == nil {
			s.users[to] = map[place]int{}
		}
		s.users[to][place{v.Subject, v.Number}]++
	}
	if !schema.subjects[v.Subject] {
		schema.subjects[v.Subject] = true
		schema.size += nameBytes + len(v.Subject)
		s.size += nameBytes + len(v.Subject)
	}
}

// maxGoneBytes limits how much memory the schemas take whose versions were all deleted permanently.
const maxGoneBytes = 16 << 20

// drop counts a version that is no longer in subjects.
func (s *State) drop(v *Version) {
	schema := v.Schema
	schema.versions--
	s.size -= v.size
	for _, r := range schema.References {
		to, by := place{r.Subject, r.Version}, place{v.Subject, v.Number}
		if s.users[to][by]--; s.users[to][by] == 0 {
			delete(s.users[to], by)
		}
		if len(s.users[to]) == 0 {
			delete(s.users, to)
		}
	}
	if schema.versions > 0 {
		return
	}
	s.size -= schema.size
	s.goneSize += schema.size
	schema.isGone = true
	s.gone = append(s.gone, schema)
	for s.goneSize > s.maxGone {
		oldest := s.gone[0]
		s.gone = s.gone[1:]
		if oldest.isGone { // else it has a version again
			oldest.isGone = false
			s.goneSize -= oldest.size
			s.forget(oldest)
		}
	}
}

// forget removes a schema from the tables of ids.
func (s *State) forget(schema *Schema) {
	if s.schemas[schema.ID] != schema {
		return // another registry has given the id again
	}
	delete(s.schemas, schema.ID)
	ids := slices.DeleteFunc(s.ids[schema.form], func(id int) bool { return id == schema.ID })
	if len(ids) == 0 {
		delete(s.ids, schema.form)
		return
	}
	s.ids[schema.form] = ids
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

func (s *State) applyConfig(subject string, key, value []byte) error {
	old, had := s.configs[subject]
	if value == nil {
		if had {
			delete(s.configs, subject)
			s.size -= old.size()
		}
		return nil
	}
	var raw map[string]json.RawMessage
	var v struct{ CompatibilityLevel string }
	if err := errors.Join(json.Unmarshal(value, &raw), json.Unmarshal(value, &v)); err != nil {
		return err
	}
	level, ok := parseLevel(v.CompatibilityLevel)
	if !ok && v.CompatibilityLevel != "" {
		return fmt.Errorf("there is no compatibility level %.100q", v.CompatibilityLevel)
	}
	next := config{level, key, raw}
	s.configs[subject] = next
	s.size += next.size()
	if had {
		s.size -= old.size()
	}
	return nil
}

// size returns about how many bytes of memory the config takes.
func (c *config) size() int {
	size := entryBytes + len(c.key)
	for _, field := range c.value {
		size += len(field)
	}
	return size
}

func (s *State) applyMode(subject string, key, value []byte) error {
	_, had := s.modes[subject]
	if value == nil {
		if had {
			delete(s.modes, subject)
			s.size -= entryBytes
		}
		return nil
	}
	var v struct{ Mode string }
	if err := json.Unmarshal(value, &v); err != nil {
		return err
	}
	s.modes[subject] = mode{v.Mode, key}
	if !had {
		s.size += entryBytes
	}
	return nil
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
	if i, found := find(all, number); found && (deleted || !all[i].Deleted) {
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

// Subjects returns the names of all subjects in order, including those with only deleted versions if deleted is true.
func (s *State) Subjects(deleted bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.subjects)), func(name string) bool { return len(s.Versions(name, deleted)) == 0 })
}

// GlobalLevel returns the level of subjects that have none of their own.
func (s *State) GlobalLevel() Level { return cmp.Or(s.configs[""].level, Backward) }

// Level returns the level that is in force for a subject, and whether it is the subject's own.
func (s *State) Level(subject string) (level Level, own bool) {
	if c := s.configs[subject]; c.level != "" {
		return c.level, true
	}
	return s.GlobalLevel(), false
}

// Modes that this registry can set. Others come from a topic of Confluent's registry; then nothing can be changed
// until one of these is set.
const (
	modeReadWrite        = "READWRITE"
	modeReadOnly         = "READONLY"
	modeReadOnlyOverride = "READONLY_OVERRIDE" // only global; it also holds for subjects with a mode of their own
)

// Mode returns the mode of a subject, or the global one if subject is "", and whether it is the subject's own. Changes
// are possible only in the mode READWRITE.
func (s *State) Mode(subject string) (mode string, own bool) {
	global := cmp.Or(s.modes[""].name, modeReadWrite)
	if m := s.modes[subject].name; m != "" && global != modeReadOnlyOverride {
		return m, true
	}
	return global, false
}

func (s *State) checkWritable(subject string) error {
	if mode, _ := s.Mode(subject); mode != modeReadWrite {
		return errorf(codeNotPermitted, "Subject %s is in %s mode", subject, mode)
	}
	return nil
}

// setMode returns the record that sets the mode of a subject, or the global mode if subject is "". An empty mode removes
// it. For hasTopic see checkRoom.
func (s *State) setMode(subject, name string, hasTopic bool) ([]record, error) {
	m, ok := s.modes[subject]
	if !ok {
		switch {
		case name == "" && subject == "":
			return nil, nil
		case name == "":
			return nil, noSubjectMode(subject)
		}
		if err := s.checkRoom(entryBytes, hasTopic); err != nil {
			return nil, err
		}
		m.key = mustEncode(keyOf("MODE", subject))
	}
	if name == "" {
		return []record{{key: m.key}}, nil
	}
	return []record{{m.key, mustEncode(struct {
		Mode string `json:"mode"`
	}{name})}}, nil
}

func noSubjectMode(subject string) *Error {
	return errorf(codeNoSubjectMode, "Subject '%s' does not have subject-level mode configured", subject)
}

// find returns the version of a subject that has a schema; the newest one if there are several.
func (s *State) find(subject, form string, deleted bool) *Version {
	versions := s.Versions(subject, deleted)
	for _, v := range slices.Backward(versions) {
		if v.Schema.form == form {
			return v
		}
	}
	return nil
}

// candidates returns the versions that a new one has to be compatible with, the newest first.
func (s *State) candidates(subject string) []*Version {
	versions := slices.Clone(s.Versions(subject, false))
	slices.Reverse(versions)
	if level, _ := s.Level(subject); !level.isTransitive() && len(versions) > 1 {
		versions = versions[:1]
	}
	return versions
}

// Limits for the memory that schemas take on each broker. A client that may write to one topic can fill only the
// subjects of that topic. A client may have the right for all topics with a prefix, and so for any number of names. The second
// half of the memory is therefore reserved for subjects whose topic exists, and for a little of each.
const (
	maxSubjectBytes  = 16 << 20
	maxTotalBytes    = 256 << 20
	reservedFrom     = maxTotalBytes / 2
	maxReservedBytes = 1 << 20 // of a subject, above reservedFrom
)

// checkRoom returns an error if size more bytes are too many. hasTopic reports whether the topic of the subject exists, or the
// subject belongs to none.
func (s *State) checkRoom(size int, hasTopic bool) error {
	switch {
	case s.size+size > maxTotalBytes:
		return errorf(codeSchemaTooLarge, "All schemas together would have more than %d bytes; versions can be deleted permanently", maxTotalBytes)
	case s.size+size > reservedFrom && !hasTopic:
		return errorf(codeSchemaTooLarge, "All schemas together would have more than %d bytes, and the rest is for topics that exist", reservedFrom)
	}
	return nil
}

// imports returns the schemas that references refer to, and those that these refer to, which come first.
func (s *State) imports(references []Reference) (list []document.Import, err error) {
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
			if size += len(v.Schema.Text); size > document.MaxTextBytes || len(seen) > maxImports {
				return errorf(codeSchemaTooLarge, "The schemas that the references refer to have more than %d bytes, or are more than %d", document.MaxTextBytes, maxImports)
			}
			if err := add(v.Schema.References); err != nil {
				return err
			}
			list = append(list, document.Import{Name: r.Name, Text: v.Schema.Text})
		}
		return nil
	}
	return list, add(references)
}

// maxImports limits how many other schemas one needs.
const maxImports = 200

// register returns the id of a new version of a subject, and the record to write. If an equal schema exists, the new
// version gets its id and its text.
func (s *State) register(subject string, given candidate) (id int, _ []record, err error) {
	for _, r := range given.references {
		if _, err := s.Version(r.Subject, r.Version, false); err != nil {
			return 0, nil, errorf(codeInvalidSchema, "No schema reference found for subject \"%.200s\" and version %d", r.Subject, r.Version)
		}
	}
	text := given.text
	own := entryBytes // of the version
	if len(given.references) > 0 {
		own += len(mustEncode(given.references)) + nameBytes*len(given.references)
	}
	number, size := 1, own+len(text)
	for _, v := range s.subjects[subject] {
		number, size = v.Number+1, size+v.size+len(v.Schema.Text)
	}
	most := maxSubjectBytes
	if s.size > reservedFrom {
		most = maxReservedBytes
	}
	if size > most {
		return 0, nil, errorf(codeSchemaTooLarge, "The schemas of subject '%s' would have more than %d bytes; versions can be deleted permanently", subject, most)
	}
	size = own
	if ids := s.ids[given.form]; len(ids) > 0 {
		id = ids[0]
		text = s.schemas[id].Text
	} else {
		if id = s.maxID + 1; id > math.MaxInt32 {
			return 0, nil, errorf(codeStoreFailed, "All ids are taken")
		}
		size += own + len(text)
	}
	if err := s.checkRoom(size, !given.lacksTopic); err != nil {
		return 0, nil, err
	}
	value := schemaValue{Subject: subject, Version: number, ID: id, Schema: text, References: given.references, SchemaType: given.kind}
	if given.kind == typeAvro {
		value.SchemaType = ""
	}
	return id, []record{{mustEncode(schemaKey{"SCHEMA", subject, number, 1}), mustEncode(value)}}, nil
}

// deleteSubject returns the numbers of the versions to delete, and the records that delete them.
func (s *State) deleteSubject(subject string, forGood bool) (numbers []int, records []record, err error) {
	all, alive := s.subjects[subject], s.Versions(subject, false)
	if err := s.checkWritable(subject); err != nil {
		return nil, nil, err
	}
	switch {
	case len(all) == 0:
		return nil, nil, subjectNotFound(subject)
	case !forGood && len(alive) == 0:
		return nil, nil, errorf(codeSubjectDeleted, "Subject '%s' was soft deleted. Set permanent=true to delete permanently", subject)
	case forGood && len(alive) > 0:
		return nil, nil, errorf(codeSubjectNotDeleted, "Subject '%s' was not deleted first before being permanently deleted", subject)
	}
	if forGood {
		alive = all
	}
	if err := s.checkUnused(alive, forGood); err != nil {
		return nil, nil, err
	}
	for _, v := range alive {
		numbers = append(numbers, v.Number)
	}
	if forGood {
		return numbers, s.removal(all), nil
	}
	records = []record{{mustEncode(subjectKey{"DELETE_SUBJECT", &subject, 0}), mustEncode(deleteValue{subject, all[len(all)-1].Number})}}
	if c, ok := s.configs[subject]; ok {
		records = append(records, record{key: c.key})
	}
	if m, ok := s.modes[subject]; ok {
		records = append(records, record{key: m.key})
	}
	return numbers, records, nil
}

// removal returns the records that delete versions permanently.
func (s *State) removal(versions []*Version) (records []record) {
	for _, v := range versions {
		records = append(records, record{key: v.key})
		if v.Schema.ID == s.maxID {
			name := highestID
			records = append(records, record{mustEncode(subjectKey{"DELETE_SUBJECT", &name, 0}), mustEncode(deleteValue{name, s.maxID})})
		}
	}
	return records
}

// deleteVersion returns the number of the version to delete, and the records that delete it.
func (s *State) deleteVersion(subject string, number int, forGood bool) (int, []record, error) {
	if err := s.checkWritable(subject); err != nil {
		return 0, nil, err
	}
	v, err := s.Version(subject, number, number != latest || forGood)
	if err != nil {
		return 0, nil, err
	}
	switch {
	case !forGood && v.Deleted:
		return 0, nil, errorf(codeVersionDeleted, "Subject '%s' Version %d was soft deleted. Set permanent=true to delete permanently", subject, v.Number)
	case forGood && !v.Deleted:
		return 0, nil, errorf(codeVersionNotDeleted, "Subject '%s' Version %d was not deleted first before being permanently deleted", subject, v.Number)
	}
	if err := s.checkUnused([]*Version{v}, forGood); err != nil {
		return 0, nil, err
	}
	if forGood {
		return v.Number, s.removal([]*Version{v}), nil
	}
	value := maps.Clone(v.value)
	value["deleted"], value["schema"] = json.RawMessage("true"), mustEncode(v.Schema.Text)
	return v.Number, []record{{v.key, mustEncode(value)}}, nil
}

// referencedBy returns the versions whose schemas refer to a version, including deleted ones if deleted is true.
func (s *State) referencedBy(v *Version, deleted bool) (by []*Version) {
	for user := range s.users[place{v.Subject, v.Number}] {
		if other, err := s.Version(user.subject, user.number, deleted); err == nil {
			by = append(by, other)
		}
	}
	slices.SortFunc(by, func(a, b *Version) int {
		return cmp.Or(strings.Compare(a.Subject, b.Subject), cmp.Compare(a.Number, b.Number))
	})
	return by
}

// isUsedBy reports whether a schema refers to a version, directly or through others, in a subject for which is reports
// true.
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

// checkUnused returns an error if another schema refers to one of the versions that are to be deleted. A deleted schema
// can still be read, and then needs what it refers to, unless that is deleted permanently.
func (s *State) checkUnused(versions []*Version, forGood bool) error {
	for _, v := range versions {
		if len(s.referencedBy(v, forGood)) > 0 {
			return errorf(codeReferenced, "One or more references exist to the schema {magic=1,keytype=SCHEMA,subject=%s,version=%d}.", v.Subject, v.Number)
		}
	}
	return nil
}

// setLevel returns the record that sets the level of a subject, or the global level if subject is "". For hasTopic see
// checkRoom.
func (s *State) setLevel(subject string, level Level, hasTopic bool) ([]record, error) {
	c, ok := s.configs[subject]
	if ok && c.level == level {
		return nil, nil
	}
	key, value := c.key, maps.Clone(c.value)
	if !ok {
		if err := s.checkRoom(entryBytes, hasTopic); err != nil {
			return nil, err
		}
		key, value = mustEncode(keyOf("CONFIG", subject)), map[string]json.RawMessage{}
	}
	value["compatibilityLevel"] = mustEncode(level)
	return []record{{key, mustEncode(value)}}, nil
}

// keyOf returns the key of a setting of a subject, or of the global one if subject is "".
func keyOf(keyType, subject string) subjectKey {
	if subject == "" {
		return subjectKey{keyType, nil, 0}
	}
	return subjectKey{keyType, &subject, 0}
}

// removeLevel returns the level that a subject has had, and the record that removes it.
func (s *State) removeLevel(subject string) (Level, []record, error) {
	c, ok := s.configs[subject]
	if !ok {
		if subject == "" {
			return s.GlobalLevel(), nil, nil
		}
		return "", nil, noSubjectLevel(subject)
	}
	return cmp.Or(c.level, s.GlobalLevel()), []record{{key: c.key}}, nil
}

func noSubjectLevel(subject string) *Error {
	return errorf(codeNoSubjectLevel, "Subject '%s' does not have subject-level compatibility configured", subject)
}
