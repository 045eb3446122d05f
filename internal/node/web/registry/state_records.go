package registry

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
)

// record is a record to write. A nil value is a tombstone.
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
		SchemaType string      `json:"schemaType,omitempty"` // omitted for Avro
		Contract
		// MD5 is the GUID. Confluent's registry stores it if it has encrypted sensitive properties.
		MD5 []byte `json:"md5,omitempty"`
	}
	deleteValue struct {
		Subject string `json:"subject"`
		Version int    `json:"version"`
	}
)

// highestID is a subject name that clients cannot use. A DELETE_SUBJECT record of this subject stores, as its version,
// the highest id of its context whose last version was deleted permanently. Without it such an id would be assigned or
// imported again after compaction has removed the schema's record, and data written with the id would be read with
// another schema. Other registries take the record for the deletion of a subject that does not exist.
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

// apply applies one record of the topic to the state. If the record makes no sense, apply returns an error and leaves
// the state unchanged.
func (s *State) apply(key, value []byte, timeMs int64) error {
	var k struct {
		KeyType string  `json:"keytype"`
		Subject *string `json:"subject"`
		Version int     `json:"version"`
		Context string  `json:"context"`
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
	switch k.KeyType {
	case "SCHEMA":
		if value == nil {
			s.removeVersion(subject, k.Version)
			return nil
		}
		return s.applySchema(subject, k.Version, slices.Clone(key), value, timeMs)
	case "DELETE_SUBJECT":
		var v deleteValue
		if value == nil {
			return nil
		}
		if err := json.Unmarshal(value, &v); err != nil {
			return err
		}
		if context, name := splitContext(subject); name == highestID {
			s.ensureIDSpace(context).retireUpTo(v.Version)
			return nil
		}
		s.deleteUpTo(subject, v.Version)
	case "CONFIG":
		return s.applyConfig(subject, slices.Clone(key), value)
	case "CONTEXT":
		return s.applyContext(k.Context, slices.Clone(key), value)
	case "MODE":
		return s.applyMode(subject, slices.Clone(key), value)
	}
	return nil // NOOP, and records of newer registries
}

func (s *State) applySchema(subject string, number int, key, value []byte, timeMs int64) error {
	var v schemaValue
	var raw map[string]json.RawMessage
	if err := errors.Join(json.Unmarshal(value, &v), json.Unmarshal(value, &raw)); err != nil {
		return err
	}
	if isContext(subject) || number <= 0 || v.ID <= 0 {
		return errors.New("a schema has no subject, version or id")
	}
	if v.ID > math.MaxInt32 {
		return errors.New("an id has more than 31 bits")
	}
	context := contextOf(subject)
	sp := s.ensureIDSpace(context)
	schema := sp.schemas[v.ID]
	if schema == nil || schema.Text != v.Schema || schema.Type != cmp.Or(v.SchemaType, typeAvro) ||
		(v.MD5 == nil && !schema.Contract.equal(v.Contract)) ||
		!slices.Equal(qualifyReferences(context, schema.References), qualifyReferences(context, v.References)) {
		if schema != nil { // another registry has reassigned the id
			s.removeSchema(schema)
		}
		schema = &Schema{Context: context, ID: v.ID, Type: cmp.Or(v.SchemaType, typeAvro), Text: v.Schema, References: v.References,
			Contract: v.Contract, GUID: computeGUID(v.Schema, v.References, v.Contract), subjects: map[string]bool{}}
		if len(v.MD5) == len(schema.GUID) {
			schema.GUID = GUID(v.MD5)
		}
		s.guids[schema.GUID] = append(s.guids[schema.GUID], schema)
		schema.form = canonicalDigest(schema.Type, schema.Text, qualifyReferences(context, schema.References))
		schema.size = entryBytes + len(v.Schema) + len(raw["references"]) + len(raw["metadata"]) + len(raw["ruleSet"])
		sp.schemas[v.ID] = schema
		if schema.form != "" {
			i, _ := slices.BinarySearch(sp.ids[schema.form], v.ID)
			sp.ids[schema.form] = slices.Insert(sp.ids[schema.form], i, v.ID)
		}
	}
	sp.maxID = max(sp.maxID, v.ID)
	delete(raw, "schema") // the text is kept in Schema.Text
	size := entryBytes + nameBytes*len(schema.References)
	for _, field := range raw {
		size += len(field)
	}
	size += decodedBytes(raw["metadata"]) + decodedBytes(raw["ruleSet"]) // so that they count for the limit of the subject
	s.putVersion(&Version{Subject: subject, Number: number, Deleted: v.Deleted, Time: timeMs, Schema: schema, key: key, value: raw, size: size})
	return nil
}
