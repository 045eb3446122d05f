package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/recordio"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/replay"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

// protoFlags name the Protobuf type of the values.
type protoFlags struct{ file, message string }

func (p *protoFlags) addFlags(f *cmdline.FlagSet) {
	f.String(&p.file, "proto-file", 0, "FILE", "the values are Protobuf messages of this .proto file; needs no registry")
	f.String(&p.message, "message", 0, "NAME", "Protobuf message type of the values (default: the first in the schema)")
}

// read returns nil without --proto-file.
func (p *protoFlags) read() (*serde.ProtoFile, error) {
	if p.file == "" {
		return nil, nil
	}
	file, err := serde.ReadProtoFile(p.file, p.message)
	if err != nil {
		return nil, &session.Failure{What: "cannot use " + p.file, Cause: err}
	}
	return file, nil
}

// schemaEncoder encodes the JSON keys and values that `produce` reads, using their schemas.
type schemaEncoder struct {
	e                      *env
	url                    string
	keySchema, valueSchema string // the values of --key-schema and --value-schema
	proto                  protoFlags

	keys, values *serde.Codec // nil without these flags
	file         *serde.ProtoFile
	registry     func() (*sr.Client, error)
	schemas      *serde.Schemas // nil until a decoded line needs it

	unavailable map[serde.Name]bool // schemas that the target's registry lacks, or has failed to send
}

func (w *schemaEncoder) addFlags(f *cmdline.FlagSet) {
	f.String(&w.valueSchema, "value-schema", 0, "latest|SUBJECT[:VERSION]|ID", "encode JSON values with this schema; latest uses the subject TOPIC-value")
	f.String(&w.keySchema, "key-schema", 0, "latest|SUBJECT[:VERSION]|ID", "encode JSON keys with this schema; latest uses the subject TOPIC-key")
	w.proto.addFlags(f)
	addRegistryFlag(f, &w.url)
}

// fetchSchemas reads the schemas that the flags name.
func (w *schemaEncoder) fetchSchemas(e *env, topic string, isJSON bool) (err error) {
	w.e, w.registry = e, sync.OnceValues(func() (*sr.Client, error) { return e.registryClient(w.url) })
	usesRegistry := w.valueSchema != "" || w.keySchema != ""
	hasIdleMessage := w.proto.message != "" && w.valueSchema == "" && w.proto.file == ""
	switch {
	case w.valueSchema != "" && w.proto.file != "":
		return cmdline.Usagef("--value-schema and --proto-file exclude each other")
	case hasIdleMessage || (w.url != "" && !usesRegistry && !isJSON):
		return cmdline.Usagef("--message and --registry need a schema: --value-schema latest, for example")
	}
	if w.file, err = w.proto.read(); err != nil || !usesRegistry {
		return err
	}
	return e.withRegistry(w.url, func(ctx context.Context, registry *sr.Client) error {
		codecOf := func(name, subject string) (*serde.Codec, error) {
			switch name {
			case "":
				return nil, nil
			case "latest":
				name = subject
			}
			found, err := findSchema(ctx, registry, name)
			if err != nil {
				return nil, err
			}
			codec, err := serde.NewReadableSchemas(registry).Codec(serde.InContextOf(ctx, name), found.ID)
			return codec, session.WrapFailure(err, "cannot use the schema of %s", name)
		}
		var err1, err2 error
		w.keys, err1 = codecOf(w.keySchema, topic+"-key")
		w.values, err2 = codecOf(w.valueSchema, topic+"-value")
		return cmp.Or(err1, err2)
	})
}

// clone returns an encoder for one goroutine.
func (w *schemaEncoder) clone() recordio.Encoder {
	own := *w
	own.keys, own.values, own.unavailable = w.keys.Clone(), w.values.Clone(), map[serde.Name]bool{}
	return &own
}

// linePart is the key or the value of an input line.
type linePart struct {
	serde.Part
	name, header string
	text         []byte // keyJson or valueJson; nil if the line has none
	checksum     string
	isBase64     bool
	isConsumed   bool       // the line has an offset, so a person has not written it from scratch
	named        serde.Name // the schema that the fields of the line name

	// These come from the flags.
	codec   *serde.Codec
	file    *serde.ProtoFile
	message string
}

// isTextAdded reports whether the JSON stands beside data that consume has not decoded. consume writes decoded data in base64,
// with a checksum of two parts, and with the id of its schema unless that is in a file.
func (p *linePart) isTextAdded() bool {
	switch {
	case p.checksum != "":
		return !strings.Contains(p.checksum, "-")
	case !p.isConsumed:
		return p.Data != nil && !p.isBase64
	}
	return !p.isBase64 || (p.named == serde.Name{} && p.file == nil)
}

// Encode implements [recordio.Encoder].
func (w *schemaEncoder) Encode(r *kgo.Record, j *records.JSON, line []byte) (err error) {
	r.Key, err = w.encodePart(r, line, linePart{Part: serde.KeyOf(r), name: "key", header: serde.KeyHeader, text: j.KeyJSON,
		checksum: j.KeyChecksum, isBase64: j.KeyEncoding != "", isConsumed: j.Offset != nil,
		named: serde.Name{ID: j.KeySchema, GUID: j.KeySchemaGUID}, codec: w.keys})
	if err != nil {
		return err
	}
	isUndecoded := j.Offset != nil && j.ValueJSON == nil
	if isUndecoded && w.values == nil && (w.file == nil || !json.Valid(r.Value)) {
		return nil // consume has not decoded it, so --proto-file does not apply
	}
	r.Value, err = w.encodePart(r, line, linePart{Part: serde.ValueOf(r), name: "value", header: serde.ValueHeader, text: j.ValueJSON,
		checksum: j.ValueChecksum, isBase64: j.ValueEncoding != "", isConsumed: j.Offset != nil,
		named: serde.Name{ID: j.ValueSchema, GUID: j.ValueSchemaGUID}, codec: w.values, file: w.file, message: w.proto.message})
	return err
}

// encodePart returns the bytes to write. If a line has both bytes and JSON, only the JSON may have been edited, or the bytes
// replaced by null. [records.LineParser] has checked the bytes.
func (w *schemaEncoder) encodePart(r *kgo.Record, line []byte, p linePart) ([]byte, error) {
	switch {
	case p.text == nil && (p.Data == nil || (p.codec == nil && p.file == nil)):
		return p.Data, nil
	case p.text == nil:
		return w.encodeNew(r, p, p.Data)
	case p.Data == nil && !hasField(line, p.name):
		return w.encodeNew(r, p, p.text)
	case p.isTextAdded():
		// jq creates the field that it assigns to. Such JSON has only the edited field, so a schema would give all other fields
		// their defaults.
		return nil, fmt.Errorf("%sJson has been added to a %[1]s that was not decoded: edit the field %[1]s, "+
			"or remove that field if %[1]sJson is to replace all of it", p.name)
	case p.Data == nil && p.checksum == "":
		return w.encodeNew(r, p, p.text)
	}
	isTextEdited := records.IsEdited(p.checksum, p.text)
	hasOtherSchema := p.codec != nil || (p.named != serde.Name{} && p.named != p.Schema)
	switch {
	case p.Data == nil && isTextEdited:
		return nil, fmt.Errorf("%s has been edited, and %[1]sJson says something else: remove one of them", p.name)
	case p.Data == nil:
		return nil, nil
	case hasOtherSchema && p.codec == nil && p.checksum != "":
		return nil, fmt.Errorf("the line names the schema %s, but its %s does not: use --%[2]s-schema if that is intended", p.named, p.name)
	case isTextEdited:
		if err := w.rejectAccidents(p); err != nil {
			return nil, err
		}
	}
	switch {
	case hasOtherSchema && (p.codec == nil || p.codec.ID != p.Schema.ID || p.message != ""):
		return w.encodeNew(r, p, p.text)
	case isTextEdited:
		return w.edit(p)
	case !w.hasOtherMeaning(p):
		return p.Data, nil
	case p.codec != nil:
		return w.encodeNew(r, p, p.text)
	}
	return nil, fmt.Errorf("in this registry, the schema %s does not decode the %s to its %[2]sJson, as if the line came from another "+
		"registry: use --%[2]s-schema to encode %[2]sJson anew", p.Schema, p.name)
}

// hasOtherMeaning reports whether the target's consumers would read the bytes of an unedited part as something other than its JSON.
// That happens if the line comes from another cluster, whose registry has given the same id to a different schema.
//
// If the target's registry does not have the id, or there is no registry, the bytes cannot be misread, or are not for this registry.
// They are then written as they are.
func (w *schemaEncoder) hasOtherMeaning(p linePart) bool {
	if p.file != nil || !p.HasSchema() || w.unavailable[p.Schema] {
		return false
	}
	converter, err := w.converterOf(p)
	if err != nil {
		w.unavailable[p.Schema] = true // otherwise each line would wait for a registry that does not respond
		return false
	}
	return !replay.Matches(converter, p.Part, p.text)
}

func hasField(line []byte, name string) bool {
	var fields map[string]json.RawMessage
	return json.Unmarshal(line, &fields) == nil && fields[name] != nil
}

// converterOf returns the converter for the bytes of a part.
func (w *schemaEncoder) converterOf(p linePart) (replay.Converter, error) {
	switch {
	case p.codec != nil && p.codec.ID == p.Schema.ID:
		return p.codec, nil
	case p.file != nil:
		return p.file, nil
	}
	return w.codecOf(p.name, p.Schema)
}

// rejectAccidents compares the JSON of a part with its bytes. That is impossible if only another registry has their schema.
func (w *schemaEncoder) rejectAccidents(p linePart) error {
	if converter, err := w.converterOf(p); err == nil {
		if exact, rounded := replay.FindRounded(converter, p.Part, p.text); exact != "" {
			return fmt.Errorf("%sJson has %.50s in place of %.50s, as if a tool such as jq 1.6 had rounded it: "+
				"use another tool, or remove the field %[1]s if the change is intended", p.name, rounded, exact)
		}
		if p.checksum != "" && replay.ChangesBinaryField(converter, p.Part, p.text) {
			return fmt.Errorf("the edit changes binary data within %sJson: edit the line by field, or remove %[1]sChecksum if that is intended", p.name)
		}
	}
	return nil
}

// edit encodes the JSON of a part as its bytes are encoded.
func (w *schemaEncoder) edit(p linePart) (data []byte, err error) {
	converter, err := w.converterOf(p)
	if err != nil {
		return nil, err
	}
	if data, err = replay.Edit(converter, p.Part, p.text); err != nil {
		return nil, fmt.Errorf("%sJson does not fit its schema: %w", p.name, err)
	}
	return data, nil
}

// encodeNew encodes JSON with the schema of the flags, or else of the line. It removes a header that names the old schema.
func (w *schemaEncoder) encodeNew(r *kgo.Record, p linePart, text []byte) (data []byte, err error) {
	r.Headers = slices.DeleteFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == p.header })
	if p.file != nil {
		return p.file.Replace(serde.Part{}, text)
	}
	if p.codec == nil {
		if p.codec, err = w.codecOf(p.name, serde.Name{ID: p.named.ID}); err != nil {
			return nil, err
		}
		if p.codec.Type == sr.TypeProtobuf {
			return nil, fmt.Errorf("%sJson needs --%[1]s-schema, because the line does not say which message it is", p.name)
		}
	}
	if data, err = p.codec.Encode(text, p.message); err != nil {
		return nil, fmt.Errorf("the %s does not fit the schema %d: %w", p.name, p.codec.ID, err)
	}
	return data, nil
}

func (w *schemaEncoder) codecOf(field string, name serde.Name) (*serde.Codec, error) {
	if name == (serde.Name{}) {
		return nil, fmt.Errorf("%sJson needs --%[1]s-schema%s", field, textIf(field == "value", " or --proto-file"))
	}
	if w.schemas == nil {
		registry, err := w.registry()
		if err != nil {
			return nil, err
		}
		w.schemas = serde.NewReadableSchemas(registry)
	}
	ctx, cancel := context.WithTimeout(w.e.Ctx, w.e.Timeout)
	defer cancel()
	return w.schemas.CodecOf(ctx, serde.Part{Schema: name})
}
