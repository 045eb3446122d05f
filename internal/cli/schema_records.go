package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

// schemaDecoder converts the keys and values that consume prints to JSON, if they have a schema. Other binary data
// can look the same, so anything that cannot be decoded is left unchanged. The registry is located when the first record
// needs it.
type schemaDecoder struct {
	e        *env
	url      string // the registry URL from --registry, the profile or BARNABAS_REGISTRY; may be empty
	schemas  *serde.Schemas
	isAbsent bool // the cluster's registry cannot be used
	warned   bool
}

// decode returns the JSON form of a key or value and the name of its schema, or nil if the data is to be shown unchanged. It
// fails only if the user has named a registry and that registry cannot be used.
func (s *schemaDecoder) decode(r *kgo.Record, part serde.Part) (text json.RawMessage, name serde.Name, err error) {
	if !part.HasSchema() || s.isAbsent {
		return nil, name, nil
	}
	if s.schemas == nil {
		registry, err := s.e.registryClient(s.url)
		if err != nil && s.url != "" {
			return nil, name, err
		}
		if s.isAbsent = err != nil; s.isAbsent {
			if !errors.Is(err, errNoRegistry) {
				s.warn(r, errors.New("the cluster's registry cannot be found; --registry names it"))
			}
			return nil, name, nil
		}
		s.schemas = serde.NewSchemas(registry)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.e.Ctx), s.e.Timeout)
	defer cancel()
	text, _, err = s.schemas.Decode(ctx, part, serde.MaxBytes)
	if err == nil {
		return text, part.Schema, nil
	}
	rejection, isRejection := errors.AsType[*sr.ResponseError](err)
	isUnusable := isRejection && (rejection.StatusCode == http.StatusUnauthorized || rejection.StatusCode >= 500)
	if _, unreachable := errors.AsType[*url.Error](err); unreachable || isUnusable {
		if s.url != "" {
			return nil, name, session.WrapFailure(err, "cannot read schema %s", part.Schema)
		}
		s.isAbsent = true
	}
	s.warn(r, err)
	return nil, name, nil
}

func (s *schemaDecoder) warn(r *kgo.Record, err error) {
	if !s.warned {
		fmt.Fprintf(s.e.Stderr, "barnabas: warning: offset %d of %s-%d cannot be read with a schema, so such records are shown as they are: %s\n",
			r.Offset, r.Topic, r.Partition, session.EscapeControls(err.Error()))
	}
	s.warned = true
}

// wrapOutput wraps write, so that keys and values that have a schema are shown as JSON. With -o json the decoded form is printed
// in addition to the raw bytes, so that produce --json can still write the same record.
func (s *schemaDecoder) wrapOutput(write func([]byte, *kgo.Record) ([]byte, error), showsKeys bool) func([]byte, *kgo.Record) ([]byte, error) {
	return func(b []byte, r *kgo.Record) (_ []byte, err error) {
		var j records.JSON
		var key, value serde.Name
		if showsKeys {
			j.KeyJSON, key, err = s.decode(r, serde.KeyOf(r))
		}
		if err == nil {
			j.ValueJSON, value, err = s.decode(r, serde.ValueOf(r))
		}
		switch {
		case err != nil:
			return b, err
		case j.KeyJSON == nil && j.ValueJSON == nil:
			return write(b, r)
		case s.e.output == "json":
			all := records.NewJSON(r)
			all.KeyJSON = j.KeyJSON
			all.KeySchema, all.KeySchemaGUID = key.ID, key.GUID
			all.ValueJSON = j.ValueJSON
			all.ValueSchema, all.ValueSchemaGUID = value.ID, value.GUID
			line, err := json.Marshal(all)
			return append(append(b, line...), '\n'), err
		}
		shown := *r
		if j.KeyJSON != nil {
			shown.Key = j.KeyJSON
		}
		if j.ValueJSON != nil {
			shown.Value = j.ValueJSON
		}
		return write(b, &shown)
	}
}

// schemaEncoder encodes the JSON keys and values that `produce` reads, using their schemas. The zero value leaves records
// unchanged.
type schemaEncoder struct {
	url                    string
	keySchema, valueSchema string // the values of --key-schema and --value-schema
	message                string // name of the Protobuf message type of the values

	keys, values *serde.Codec // nil without a schema
}

func (w *schemaEncoder) addFlags(f *cmdline.FlagSet) {
	f.String(&w.valueSchema, "value-schema", 0, "latest|SUBJECT[:VERSION]|ID", "encode JSON values with this schema; latest uses the subject TOPIC-value")
	f.String(&w.keySchema, "key-schema", 0, "latest|SUBJECT[:VERSION]|ID", "encode JSON keys with this schema; latest uses the subject TOPIC-key")
	f.String(&w.message, "message", 0, "NAME", "Protobuf message type of the values (default: the first in the schema)")
	addRegistryFlag(f, &w.url)
}

// fetchSchemas fetches the schemas that the flags name from the registry.
func (w *schemaEncoder) fetchSchemas(e *env, topic string) error {
	if (w.valueSchema == "" && w.message != "") || (w.valueSchema == "" && w.keySchema == "" && w.url != "") {
		return cmdline.Usagef("--message and --registry need a schema: --value-schema latest, for example")
	}
	if w.valueSchema == "" && w.keySchema == "" {
		return nil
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
			codec, err := serde.NewSchemas(registry).Codec(serde.InContextOf(ctx, name), found.ID)
			return codec, session.WrapFailure(err, "cannot use the schema of %s", name)
		}
		var err1, err2 error
		w.keys, err1 = codecOf(w.keySchema, topic+"-key")
		w.values, err2 = codecOf(w.valueSchema, topic+"-value")
		return cmp.Or(err1, err2)
	})
}

// Encode replaces the JSON key and value of a record with their encodings under the schemas.
func (w *schemaEncoder) Encode(r *kgo.Record) (err error) {
	if w.keys != nil && r.Key != nil {
		if r.Key, err = w.keys.Encode(r.Key, ""); err != nil {
			return fmt.Errorf("the key does not fit the schema %d: %w", w.keys.ID, err)
		}
	}
	if w.values != nil && r.Value != nil {
		if r.Value, err = w.values.Encode(r.Value, w.message); err != nil {
			return fmt.Errorf("the value does not fit the schema %d: %w", w.values.ID, err)
		}
	}
	return nil
}

// TakeJSON copies the keyJson and valueJson fields of an input line into r, for the parts that have a schema.
func (w *schemaEncoder) TakeJSON(r *kgo.Record, j *records.JSON) error {
	if (w.keys == nil && j.KeyJSON != nil && j.Key == nil) || (w.values == nil && j.ValueJSON != nil && j.Value == nil) {
		return errors.New("keyJson needs --key-schema, and valueJson needs --value-schema")
	}
	if w.keys != nil && j.KeyJSON != nil {
		r.Key = j.KeyJSON
	}
	if w.values != nil && j.ValueJSON != nil {
		r.Value = j.ValueJSON
	}
	return nil
}
