package apply

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

var schemaTypes = map[string]sr.SchemaType{"avro": sr.TypeAvro, "json": sr.TypeJSON, "protobuf": sr.TypeProtobuf}

func (r *reader) addSubject(s subjectEntry) {
	if !r.isFirst(s.At, "subject "+s.Subject) {
		return
	}
	level := Level{At: s.At, Subject: s.Subject}
	if s.Compatibility != "" {
		_ = level.Level.UnmarshalText([]byte(s.Compatibility)) // the decoder has checked it
		r.Levels = append(r.Levels, level)
	}
	earlier := map[string]bool{}
	for _, v := range s.Versions {
		if (v.File == "") == (v.Text == "") {
			r.problems.Add(v.At, "a version needs either file or text")
			continue
		}
		if r.schemaBytes > maxSchemaBytes {
			r.problems.Add(v.At, "the files of the schemas have more than %d MiB together", maxSchemaBytes>>20)
			return
		}
		if v.File != "" {
			data, err := r.folders.readText(resolvePath(v.At, v.File), schemaExtensions)
			r.schemaBytes += len(data)
			v.Text = string(data)
			if err != nil {
				r.problems.Add(v.At, "cannot read %s: %v", v.File, withoutPath(err))
			}
		}
		if err := ops.CheckSchemaText("the schema", v.Text); err != nil {
			r.problems.Add(v.At, "%v", err)
		}
		if strings.HasSuffix(v.File, ".proto") {
			v.Type = cmp.Or(v.Type, "protobuf")
		}
		schema := sr.Schema{Schema: v.Text, Type: schemaTypes[strings.ToLower(cmp.Or(v.Type, "avro"))]}
		for _, ref := range v.References {
			schema.References = append(schema.References, sr.SchemaReference{Name: ref.Name, Subject: ref.Subject, Version: int(ref.Version)})
		}
		declared := Schema{At: v.At, Subject: s.Subject, Schema: schema, File: resolvePath(v.At, v.File)}
		identity := fmt.Sprint(schema.Type, schema.References, schema.Schema)
		declared.isRepeated = earlier[identity]
		earlier[identity] = true
		if v.Unchecked {
			declared.Suspended = &level
		}
		if v.Unchecked && s.Compatibility == "" {
			r.problems.Add(v.At, "an unchecked version needs the compatibility of its subject, which is set again after it")
		}
		r.Schemas = append(r.Schemas, declared)
	}
}

// inOrderOfReferences moves each schema behind those that it refers to, and otherwise keeps the order. Version N of a subject
// is one of its first N declared versions, or is registered already.
func inOrderOfReferences(schemas []Schema) (ordered []Schema) {
	versions := map[string][]Schema{}
	for _, s := range schemas {
		versions[s.Subject] = append(versions[s.Subject], s)
	}
	taken, isWaiting := map[string]int{}, map[string]bool{}
	var take func(subject string, count int)
	take = func(subject string, count int) {
		if isWaiting[subject] { // the reference is to an earlier version, or is part of a cycle, which no registry accepts
			return
		}
		isWaiting[subject] = true
		for ; taken[subject] < min(count, len(versions[subject])); taken[subject]++ {
			s := versions[subject][taken[subject]]
			for _, ref := range s.Schema.References {
				take(ref.Subject, ref.Version)
			}
			ordered = append(ordered, s)
		}
		isWaiting[subject] = false
	}
	for _, s := range schemas {
		take(s.Subject, len(versions[s.Subject]))
	}
	return ordered
}
