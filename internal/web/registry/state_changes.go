package registry

import (
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strings"
)

// findVersionByDigest returns the newest version of a subject whose schema has the given digest (see canonicalDigest), or nil.
func (s *State) findVersionByDigest(subject, form string, deleted bool) *Version {
	versions := s.Versions(subject, deleted)
	for _, v := range slices.Backward(versions) {
		if v.Schema.form == form {
			return v
		}
	}
	return nil
}

// versionsToCompare returns the versions that a new one has to be compatible with, the newest first.
func (s *State) versionsToCompare(subject string) []*Version {
	versions := slices.Clone(s.Versions(subject, false))
	slices.Reverse(versions)
	if level, _ := s.Level(subject); !level.isTransitive() && len(versions) > 1 {
		versions = versions[:1]
	}
	return versions
}

// Limits for the memory that schemas take on each broker. A client with Write on one topic can fill only that topic's
// subjects. But a prefixed ACL gives a client that right for any number of topic names. The second half of
// the memory is therefore reserved for subjects whose topic exists, and each of them may use only a little of it.
const (
	maxSubjectBytes  = 16 << 20
	maxTotalBytes    = 256 << 20
	reservedFrom     = maxTotalBytes / 2
	maxReservedBytes = 1 << 20          // limit per subject once the total exceeds reservedFrom
	maxShareBytes    = reservedFrom / 2 // see checkTopicMemoryShare
)

// checkTopicMemoryShare returns an error if the subjects that are governed by one topic's ACLs have reached maxShareBytes together. A
// topic can govern any number of subjects, through contexts or through a subject prefix that is mapped to it. Without this
// limit, a client with access to a single topic could fill all unreserved memory. Concurrent requests can overshoot the
// limit by the size of their schemas.
func (s *State) checkTopicMemoryShare(isOfTopic func(subject string) bool) error {
	if s.size < maxShareBytes {
		return nil
	}
	size, counted := 0, map[*Schema]bool{}
	for subject, versions := range s.subjects {
		if !isOfTopic(subject) {
			continue
		}
		for _, v := range versions {
			if size += v.size; !counted[v.Schema] {
				counted[v.Schema] = true
				size += v.Schema.size
			}
		}
	}
	for subject, c := range s.configs {
		if isOfTopic(subject) {
			size += c.size()
		}
	}
	for subject := range s.modes {
		if isOfTopic(subject) {
			size += entryBytes
		}
	}
	if size >= maxShareBytes {
		return errorf(codeSchemaTooLarge, "The subjects that share the ACLs of one topic have %d bytes or more; delete versions permanently to free space", maxShareBytes)
	}
	return nil
}

// checkMemoryLimits returns an error if adding size bytes would exceed the memory limits. If mayUseReservedMemory is true, the reserved memory
// may be used; see apiRequest.mayUseReservedMemory.
func (s *State) checkMemoryLimits(size int, hasTopic bool) error {
	switch {
	case s.size+size > maxTotalBytes:
		return errorf(codeSchemaTooLarge, "All schemas together would have more than %d bytes; delete versions permanently to free space", maxTotalBytes)
	case s.size+size > reservedFrom && !hasTopic:
		return errorf(codeSchemaTooLarge, "All schemas together would have more than %d bytes, and the remaining space is reserved for subjects of existing topics", reservedFrom)
	}
	return nil
}

// planRegistration returns the schema id for a new version of a subject, and the records to write. If the context already contains
// an equal schema that the subject may share, the new version reuses that schema's id and text.
func (s *State) planRegistration(subject string, given submittedSchema) (id int, records []record, err error) {
	sp := s.idSpaceOf(contextOf(subject))
	ids := sp.ids[given.form]
	if i := slices.IndexFunc(ids, func(id int) bool { return given.mayReuseSchema(sp.schemas[id], subject) }); i >= 0 {
		id = ids[i]
	} else if id = sp.maxID + 1; id > math.MaxInt32 {
		return 0, nil, errorf(codeStoreFailed, "All ids are taken")
	}
	if records, err = s.planAddVersion(subject, s.nextVersionNumber(subject), id, given); err != nil {
		return 0, nil, err
	}
	return id, records, nil
}

// mayReuseSchema reports whether a new version of a subject may take the id and text of an equal schema. Nothing may cross between
// subjects with different rights. So the caller must be able to read that schema already, because an old id would confirm a
// guess. And a Protobuf schema must have the same text, because equal ones can differ in their comments.
func (c *submittedSchema) mayReuseSchema(known *Schema, subject string) bool {
	if known.subjects[subject] {
		return true
	}
	if c.kind == typeProtobuf && strings.TrimSpace(c.text) != strings.TrimSpace(known.Text) {
		return false
	}
	for other := range known.subjects {
		if c.hides == nil || !c.hides(other) {
			return true
		}
	}
	return false
}

// planImportVersion returns the records that add a version with the schema id that the client has chosen. It uses the client's
// version number too, unless that is 0. It returns no records if the subject has the version already. Compatibility is not
// checked. It refuses to change the schema of an existing id or version.
func (s *State) planImportVersion(subject string, given submittedSchema) ([]record, error) {
	if err := s.checkMode(subject, modeImport); err != nil {
		return nil, err
	}
	sp := s.idSpaceOf(contextOf(subject))
	switch known := sp.schemas[given.id]; {
	case known != nil && known.form != given.form:
		return nil, errorf(codeIDTaken, "The id %d belongs to another schema", given.id)
	case known == nil && given.id <= sp.maxRetired:
		return nil, errorf(codeIDTaken, "The id %d may have belonged to a schema that was deleted permanently; import into another context", given.id)
	}
	if given.number == 0 {
		if slices.ContainsFunc(s.Versions(subject, false), func(v *Version) bool { return v.Schema.ID == given.id }) {
			return nil, nil
		}
		return s.planAddVersion(subject, s.nextVersionNumber(subject), given.id, given)
	}
	switch v, err := s.Version(subject, given.number, true); {
	case err == nil && v.Schema.ID != given.id:
		return nil, errorf(codeNotPermitted, "Version %d of subject '%s' has another id", given.number, subject)
	case err == nil && !v.Deleted:
		return nil, nil
	}
	return s.planAddVersion(subject, given.number, given.id, given)
}

// nextVersionNumber returns the number after that of the last version of a subject.
func (s *State) nextVersionNumber(subject string) int {
	if versions := s.subjects[subject]; len(versions) > 0 {
		return versions[len(versions)-1].Number + 1
	}
	return 1
}

// planAddVersion returns the records that add a version. The id must be unused, or belong to a schema equal to the given one.
func (s *State) planAddVersion(subject string, number, id int, given submittedSchema) ([]record, error) {
	if number > math.MaxInt32 {
		return nil, errorf(codeInvalidVersion, "Subject '%s' has reached the highest possible version", subject)
	}
	context := contextOf(subject)
	for _, r := range qualifyReferences(context, given.references) {
		if _, err := s.Version(r.Subject, r.Version, false); err != nil {
			return nil, errorf(codeInvalidSchema, "No schema reference found for subject \"%.200s\" and version %d", r.Subject, r.Version)
		}
	}
	own := entryBytes // the size of the version itself
	if len(given.references) > 0 {
		own += len(mustEncode(given.references)) + nameBytes*len(given.references)
	}
	key, size := mustEncode(schemaKey{"SCHEMA", subject, number, 1}), own+len(given.text)
	for _, v := range s.subjects[subject] {
		if size += v.size + len(v.Schema.Text); v.Number == number {
			key = v.key // restoring a deleted version: reuse its key, which another registry may have encoded differently
		}
	}
	most := maxSubjectBytes
	if s.size > reservedFrom {
		most = maxReservedBytes
	}
	if size > most {
		return nil, errorf(codeSchemaTooLarge, "The schemas of subject '%s' would have more than %d bytes; delete versions permanently to free space", subject, most)
	}
	value := schemaValue{Subject: subject, Version: number, ID: id, Schema: given.text, References: given.references, SchemaType: given.kind}
	size = own
	if known := s.idSpaceOf(context).schemas[id]; known != nil {
		value.Schema, value.References = known.Text, known.References
	} else {
		size += own + len(given.text)
	}
	if err := s.checkMemoryLimits(size, !given.lacksTopic); err != nil {
		return nil, err
	}
	if given.kind == typeAvro {
		value.SchemaType = ""
	}
	return append(s.contextRecord(subject), record{key, mustEncode(value)}), nil
}

// planDeleteSubject returns the numbers of the versions to delete, and the records that delete them.
func (s *State) planDeleteSubject(subject string, forGood bool) (numbers []int, records []record, err error) {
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
	if err := s.checkUnreferenced(alive, forGood); err != nil {
		return nil, nil, err
	}
	for _, v := range alive {
		numbers = append(numbers, v.Number)
	}
	if forGood {
		return numbers, s.deletionRecords(all), nil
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

// deletionRecords returns the records that delete versions of one subject permanently.
func (s *State) deletionRecords(versions []*Version) (records []record) {
	removed, retired := map[*Schema]int{}, 0
	for _, v := range versions {
		records = append(records, record{key: v.key})
		if removed[v.Schema]++; removed[v.Schema] == v.Schema.versions {
			retired = max(retired, v.Schema.ID)
		}
	}
	if retired == 0 {
		return records
	}
	context := versions[0].Schema.Context
	name := context + highestID
	return append(records, record{mustEncode(subjectKey{"DELETE_SUBJECT", &name, 0}), mustEncode(deleteValue{name, max(retired, s.idSpaceOf(context).maxRetired)})})
}

// planDeleteVersion returns the number of the version to delete, and the records that delete it.
func (s *State) planDeleteVersion(subject string, number int, forGood bool) (int, []record, error) {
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
	if err := s.checkUnreferenced([]*Version{v}, forGood); err != nil {
		return 0, nil, err
	}
	if forGood {
		return v.Number, s.deletionRecords([]*Version{v}), nil
	}
	value := maps.Clone(v.value)
	value["deleted"], value["schema"] = json.RawMessage("true"), mustEncode(v.Schema.Text)
	return v.Number, []record{{v.key, mustEncode(value)}}, nil
}
