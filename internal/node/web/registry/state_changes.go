package registry

import (
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strings"
)

// findVersion returns the newest of the versions that has the given schema and contract, or nil. It prefers a version with
// exactly this contract to one that differs in its versionProperty.
func findVersion(versions []*Version, given submittedSchema, contract Contract) (found *Version) {
	for _, v := range slices.Backward(versions) {
		if v.Schema.form != given.form && !given.resolves[v.Schema] {
			continue
		}
		if contract.equal(v.Schema.Contract) {
			return v
		}
		if found == nil && contract.describes(v) {
			found = v
		}
	}
	return found
}

// completeContract returns the contract that the next version of a subject would have, except for its versionProperty.
func (s *State) completeContract(subject string, given Contract) Contract {
	var previous Contract
	if v := s.latestVersion(subject); v != nil {
		previous = v.Schema.Contract
	}
	return given.complete(previous, s.Settings(subject))
}

// lookUp returns the version of a subject that has a schema, with the contract that was sent or else with the one that a
// registration would give it. It returns nil if there is none.
func (s *State) lookUp(subject string, given submittedSchema, deleted bool) *Version {
	versions := s.Versions(subject, deleted)
	if v := findVersion(versions, given, given.contract); v != nil {
		return v
	}
	return findVersion(versions, given, s.completeContract(subject, given.contract))
}

// findRegistered returns the version that makes a registration unnecessary, or nil. If the client asks for the version latest,
// only the latest version does. If it asks for a number, none does: that is a compare-and-set, which only one client may win.
func (s *State) findRegistered(subject string, given submittedSchema) *Version {
	versions := s.Versions(subject, false)
	switch {
	case given.number > 0 || len(versions) == 0:
		return nil
	case given.number == latest:
		versions = versions[len(versions)-1:]
	}
	if !s.Settings(subject).addsToContracts() { // otherwise new defaults make a new version of the same text
		if v := findVersion(versions, given, given.contract); v != nil {
			return v
		}
	}
	contract := s.completeContract(subject, given.contract)
	if given.number == latest && contract.property(versionProperty) == "" {
		return nil // the new version gets the property
	}
	return findVersion(versions, given, contract)
}

// Limits for the memory that schemas take on each broker. A client with Write on one topic can fill only that topic's
// subjects. But a prefixed ACL gives a client that permission for any number of topic names. The last part of
// the memory is therefore reserved for subjects whose topic exists, and each of them may use only a little of it.
const (
	maxSubjectBytes  = 16 << 20
	maxReservedBytes = 1 << 20 // limit per subject once the total exceeds reservedFrom
)

// maxBytes returns the present limit for all schemas. It leaves some of the free memory to groups and producers.
func (s *State) maxBytes() int { return int(s.memory.Limit() / 8 * 7) }

// reservedFrom returns the size from which only subjects of existing topics may grow.
func (s *State) reservedFrom() int { return int(s.memory.Limit() / 4 * 3) }

// maxShareBytes returns the limit of checkTopicMemoryShare.
func (s *State) maxShareBytes() int { return s.reservedFrom() / 3 }

// checkTopicMemoryShare returns an error if the subjects that are governed by one topic's ACLs have reached maxShareBytes together. A
// topic can govern any number of subjects, through contexts or through a subject prefix that is mapped to it. Without this
// limit, a client with access to a single topic could fill all unreserved memory. Concurrent requests can overshoot the
// limit by the size of their schemas.
func (s *State) checkTopicMemoryShare(isOfTopic func(subject string) bool) error {
	if s.size < s.maxShareBytes() {
		return nil
	}
	size, counted := 0, map[*Schema]bool{}
	for subject, versions := range s.subjects {
		if !isOfTopic(subject) {
			continue
		}
		for _, v := range versions {
			size += v.size
			if !counted[v.Schema] {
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
	if size >= s.maxShareBytes() {
		return errorf(codeSchemaTooLarge,
			"The subjects that share the ACLs of one topic have %d bytes or more; delete versions permanently to free space", s.maxShareBytes())
	}
	return nil
}

// checkMemoryLimits returns an error if adding size bytes would exceed the memory limits. If mayUseReservedMemory is true, the reserved memory
// may be used; see apiRequest.mayUseReservedMemory.
func (s *State) checkMemoryLimits(size int, hasTopic bool) error {
	switch {
	case s.size+size > s.maxBytes():
		return errorf(codeSchemaTooLarge, "All schemas together would have more than %d bytes; give the brokers more memory", s.maxBytes())
	case s.size+size > s.reservedFrom() && !hasTopic:
		return errorf(codeSchemaTooLarge,
			"All schemas together would have more than %d bytes, and the remaining space is reserved for subjects of existing topics; "+
				"give the brokers more memory", s.reservedFrom())
	}
	return nil
}

// planRegistration returns the schema id for a new version of a subject, and the records to write. If the context already contains
// an equal schema that the subject may share, the new version reuses that schema's id and text.
func (s *State) planRegistration(subject string, given submittedSchema) (id int, records []record, err error) {
	number := s.nextVersionNumber(subject)
	if given.number > 0 && given.number != number {
		return 0, nil, errorf(codeInvalidSchema, "Version is not one more than previous version: the next one is %d", number)
	}
	given.contract = s.completeContract(subject, given.contract)
	if given.number != 0 || given.contract.property(versionProperty) != "" {
		given.contract = given.contract.withVersion(number)
	}
	if err := s.checkReferencesExist(subject, given.references, false); err != nil {
		return 0, nil, err
	}
	sp := s.idSpaceOf(contextOf(subject))
	ids := sp.ids[given.form]
	if i := slices.IndexFunc(ids, func(id int) bool { return given.mayReuseSchema(sp.schemas[id], subject) }); i >= 0 {
		id = ids[i]
	} else if id = sp.maxID + 1; id > math.MaxInt32 {
		return 0, nil, errorf(codeStoreFailed, "All ids are taken")
	}
	if records, err = s.planAddVersion(subject, number, id, given); err != nil {
		return 0, nil, err
	}
	// The new version takes the place of a deleted one with the same schema, unless a reference needs that one.
	for _, v := range s.subjects[subject] {
		if v.Deleted && v.Schema.ID == id && !s.isReferenced(v) {
			records = append(records, record{key: v.key})
		}
	}
	return id, records, nil
}

// mayReuseSchema reports whether a new version of a subject may take the id and text of an equal schema. Nothing may cross between
// subjects with different permissions. So the caller must be able to read that schema already, because an old id would confirm a
// guess. And a Protobuf schema must have the same text, because equal ones can differ in their comments.
func (c *submittedSchema) mayReuseSchema(known *Schema, subject string) bool {
	if !c.contract.equal(known.Contract) {
		return false
	}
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
// version number too, if it has chosen one. It returns no records if the subject has the version already. Compatibility is not
// checked. It rejects a change to the schema of an id, or of a version that is not deleted or is referred to.
func (s *State) planImportVersion(subject string, given submittedSchema) ([]record, error) {
	if err := s.checkMode(subject, modeImport); err != nil {
		return nil, err
	}
	if err := s.checkReferencesExist(subject, given.references, true); err != nil {
		return nil, err
	}
	sp := s.idSpaceOf(contextOf(subject))
	switch known := sp.schemas[given.id]; {
	case known != nil && (known.form != given.form || !known.Contract.equal(given.contract)):
		return nil, errorf(codeNotPermitted, "The id %d belongs to another schema", given.id)
	case known == nil && given.id <= sp.maxRetired:
		return nil, errorf(codeNotPermitted, "The id %d may have belonged to a schema that was deleted permanently; import into another context", given.id)
	}
	if given.number <= 0 {
		if slices.ContainsFunc(s.Versions(subject, false), func(v *Version) bool { return v.Schema.ID == given.id }) {
			return nil, nil
		}
		return s.planAddVersion(subject, s.nextVersionNumber(subject), given.id, given)
	}
	switch v, err := s.Version(subject, given.number, true); {
	case err == nil && v.Schema.ID != given.id && v.Deleted && !s.isReferenced(v) && !given.refersTo(v):
		records, err := s.planAddVersion(subject, given.number, given.id, given)
		if err != nil {
			return nil, err
		}
		return append(s.deletionRecords([]*Version{v}), records...), nil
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
	own := entryBytes // the size of the version itself
	if given.contract != (Contract{}) {
		encoded := mustEncode(given.contract)
		if len(encoded) > maxContractBytes {
			return nil, errorf(codeSchemaTooLarge, "The metadata and the rules have more than %d bytes", maxContractBytes)
		}
		own += decodedBytes(encoded)
	}
	if len(given.references) > 0 {
		own += len(mustEncode(given.references)) + nameBytes*len(given.references)
	}
	key, size := mustEncode(schemaKey{KeyType: "SCHEMA", Subject: subject, Version: number, Magic: 1}), own+len(given.text)
	for _, v := range s.subjects[subject] {
		size += v.size + len(v.Schema.Text)
		if v.Number == number {
			key = v.key // restoring a deleted version: reuse its key, which another registry may have encoded differently
		}
	}
	most := maxSubjectBytes
	if s.size > s.reservedFrom() {
		most = maxReservedBytes
	}
	if size > most {
		return nil, errorf(codeSchemaTooLarge, "The schemas of subject '%s' would have more than %d bytes; delete versions permanently to free space", subject, most)
	}
	value := schemaValue{Subject: subject, Version: number, ID: id, Schema: given.text,
		References: given.references, SchemaType: given.kind, Contract: given.contract}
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
		return numbers, s.deletionRecordsWithSettings(all), nil
	}
	return numbers, []record{{mustEncode(subjectKey{KeyType: "DELETE_SUBJECT", Subject: &subject, Magic: 0}),
		mustEncode(deleteValue{subject, all[len(all)-1].Number})}}, nil
}

// deletionRecordsWithSettings is like deletionRecords, but also removes the subject's config and mode if it has no other version.
func (s *State) deletionRecordsWithSettings(versions []*Version) []record {
	subject, records := versions[0].Subject, s.deletionRecords(versions)
	if len(versions) < len(s.subjects[subject]) {
		return records
	}
	if c, ok := s.configs[subject]; ok {
		records = append(records, record{key: c.key})
	}
	return append(records, s.modeRemovals(subject, false)...)
}

// deletionRecords returns the records that delete versions of one subject permanently.
func (s *State) deletionRecords(versions []*Version) (records []record) {
	removed, retired := map[*Schema]int{}, 0
	for _, v := range slices.Backward(versions) { // a version may refer to an earlier one
		records = append(records, record{key: v.key})
		removed[v.Schema]++
		if removed[v.Schema] == v.Schema.versions {
			retired = max(retired, v.Schema.ID)
		}
	}
	if retired == 0 {
		return records
	}
	context := versions[0].Schema.Context
	name := context + highestID
	return append(records, record{mustEncode(subjectKey{KeyType: "DELETE_SUBJECT", Subject: &name, Magic: 0}),
		mustEncode(deleteValue{name, max(retired, s.idSpaceOf(context).maxRetired)})})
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
		return v.Number, s.deletionRecordsWithSettings([]*Version{v}), nil
	}
	value := maps.Clone(v.value)
	value["deleted"], value["schema"] = json.RawMessage("true"), mustEncode(v.Schema.Text)
	return v.Number, []record{{v.key, mustEncode(value)}}, nil
}
