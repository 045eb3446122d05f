package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// shape is a kind of record.
type shape struct {
	name   string
	weight int // a part has that many times fewer records, so that all shapes take about as long
	fields []field
}

// field has a type of Avro, or else is a record with fields.
type field struct {
	name, kind string
	words      int // at most, in a string
	fields     []field
	isList     bool
}

var (
	orders = shape{"orders", 1, []field{{name: "id", kind: "int"}, {name: "state", kind: "string", words: 1}, {name: "paid", kind: "boolean"},
		{name: "customer", fields: []field{{name: "id", kind: "int"}, {name: "city", kind: "string", words: 1}}},
		{name: "items", isList: true, fields: []field{{name: "sku", kind: "string", words: 1}, {name: "count", kind: "int"}, {name: "price", kind: "double"}}}}}
	texts = shape{"texts", 10, []field{{name: "id", kind: "int"}, {name: "body", kind: "string", words: 500},
		{name: "tags", kind: "string", words: 1, isList: true}}}
	wide = func() shape {
		s := shape{name: "wide", weight: 5}
		for i := range 60 {
			s.fields = append(s.fields, field{name: fmt.Sprint("column", i), kind: []string{"int", "string", "double", "boolean"}[i%4], words: 2})
		}
		return s
	}()
)

// words are as they stand in a string of JSON.
var words = strings.Fields(`order Oslo Bergen Köln paid new open parcel blue large 東京 return \"gift\" line\nbreak express invoice`)

func appendRecord(b []byte, fields []field, random *rand.Rand) []byte {
	for i, f := range fields {
		b = append(append(append(b, "{,"[min(i, 1)], '"'), f.name...), `":`...)
		if !f.isList {
			b = f.appendValue(b, random)
			continue
		}
		for n := range 1 + random.IntN(3) {
			b = f.appendValue(append(b, "[,"[min(n, 1)]), random)
		}
		b = append(b, ']')
	}
	return append(b, '}')
}

func (f field) appendValue(b []byte, random *rand.Rand) []byte {
	switch f.kind {
	case "int":
		return strconv.AppendInt(b, random.Int64N(1<<random.IntN(24)), 10)
	case "double":
		return strconv.AppendFloat(b, float64(random.IntN(100_000))/100, 'f', -1, 64)
	case "boolean":
		return strconv.AppendBool(b, random.IntN(2) == 0)
	case "string":
		for n := range 1 + random.IntN(f.words) {
			b = append(append(b, `" `[min(n, 1)]), words[random.IntN(len(words))]...)
		}
		return append(b, '"')
	}
	return appendRecord(b, f.fields, random)
}

type object = map[string]any

func toJSON(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}

func avroSchema(name string, fields []field) object {
	var all []object
	for _, f := range fields {
		var kind any = f.kind
		if f.fields != nil {
			kind = avroSchema("Of"+f.name, f.fields)
		}
		if f.isList {
			kind = object{"type": "array", "items": kind}
		}
		all = append(all, object{"name": f.name, "type": kind})
	}
	return object{"type": "record", "name": name, "fields": all}
}

func jsonSchema(fields []field) object {
	properties, required := object{}, []string{}
	for _, f := range fields {
		kind := object{"type": map[string]string{"int": "integer", "double": "number", "boolean": "boolean", "string": "string"}[f.kind]}
		if f.fields != nil {
			kind = jsonSchema(f.fields)
		}
		if f.isList {
			kind = object{"type": "array", "items": kind}
		}
		properties[f.name], required = kind, append(required, f.name)
	}
	return object{"type": "object", "properties": properties, "required": required, "additionalProperties": false}
}

func protobufMessage(name string, fields []field) string {
	text := "message " + name + " {\n"
	for i, f := range fields {
		kind := map[string]string{"int": "int32", "double": "double", "boolean": "bool", "string": "string"}[f.kind]
		if f.fields != nil {
			kind = "Of" + f.name
			text += protobufMessage(kind, f.fields)
		}
		if f.isList {
			kind = "repeated " + kind
		}
		text += fmt.Sprintf("%s %s = %d;\n", kind, f.name, i+1)
	}
	return text + "}\n"
}

// declaration has topics, subjects and principals. All principals read one topic too, and one subject has a tenth as many versions
// as there are subjects, under a transitive level.
func declaration(entries int, random *rand.Rand) string {
	var topics, acls, schemas, versions, fields []object
	for i := range entries {
		name := fmt.Sprintf("team.%d.%x", i, random.Uint32())
		topics = append(topics, object{"name": name, "partitions": 1, "config": object{"retention.ms": fmt.Sprint(1+random.IntN(9), "d")}})
		acls = append(acls, object{"principal": "User:" + name, "preset": "consumer", "topics": []string{name, "shared"}, "groups": []string{name}})
		schemas = append(schemas, object{"subject": name + "-value",
			"versions": []object{{"text": toJSON(avroSchema(fmt.Sprint("Order", i), orders.fields))}}})
	}
	for i := range max(1, entries/10) {
		fields = append(fields[max(0, len(fields)-9):], object{"name": fmt.Sprint("field", i), "type": "int", "default": 0})
		versions = append(versions, object{"text": toJSON(object{"type": "record", "name": "Old", "fields": fields})})
	}
	schemas = append(schemas, object{"subject": "old-value", "compatibility": "BACKWARD_TRANSITIVE", "versions": versions})
	return toJSON(object{"topics": topics, "acls": acls, "schemas": schemas})
}

// inputs are the files of a part.
type inputs struct {
	dir     string
	records [][]byte // the lines of the file "lines"
	entries int
}

func (in *inputs) path(name string) string { return filepath.Join(in.dir, name) }

func writeInputs(dir string, seed uint64, s shape, records, entries int) (*inputs, error) {
	in, random := &inputs{dir: dir, entries: entries}, rand.New(rand.NewPCG(seed, 0))
	var lines []byte
	for range records {
		record := appendRecord(nil, s.fields, random)
		in.records, lines = append(in.records, record), append(append(lines, record...), '\n')
	}
	for name, text := range map[string]string{
		"lines": string(lines), "avro": toJSON(avroSchema("Record", s.fields)), "json": toJSON(jsonSchema(s.fields)),
		"protobuf": "syntax = \"proto3\";\n" + protobufMessage("Record", s.fields), "all.yaml": declaration(entries, random), "nothing.yaml": "{}",
	} {
		if err := os.WriteFile(in.path(name), []byte(text), 0o600); err != nil {
			return nil, err
		}
	}
	return in, nil
}
