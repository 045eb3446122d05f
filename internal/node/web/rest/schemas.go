package rest

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

const (
	// Converting one key or value with a schema can take tens of megabytes and milliseconds. So only a few conversions run
	// at a time, and callers are served in rotation.
	maxConverting   = 4
	maxConvertingOf = 2  // of one caller
	maxWaiting      = 64 // per caller; higher than the number of requests that one caller can have in progress

	// maxChoices limits the number of schemas that one request caches.
	maxChoices = 4
)

// schemaTypes has the formats with schemas.
var schemaTypes = map[embeddedFormat]sr.SchemaType{formatAvro: sr.TypeAvro, formatJSONSchema: sr.TypeJSON, formatProtobuf: sr.TypeProtobuf}

// schemaChoice is how a request names the schema of keys or of values: by its text, which is then registered, by its id, or
// as a version of the subject.
type schemaChoice struct {
	Subject string `json:"subject"`
	Text    string `json:"schema"`
	ID      int32  `json:"schema_id"`
	Version int32  `json:"schema_version"` // 0 is the latest

	format embeddedFormat // "" for any
}

// schemaAccess gives one request access to the schema registry, with the permissions of its caller, and caches the results.
type schemaAccess struct {
	c        *apiRequest
	registry *sr.Client
	codecs   *serde.Schemas
	chosen   map[schemaChoice]chosenSchema
	room     int64         // how many more bytes may be encoded; see allow
	throttle time.Duration // how long the next conversion must wait, because the caller is over its quota
}

type chosenSchema struct {
	codec   *serde.Codec
	version int // in the subject; 0 if the request has registered the schema
	err     error
}

func (c *apiRequest) newSchemaAccess() (*schemaAccess, error) {
	registry, err := c.h.opts.Registry(c.who)
	if err != nil {
		return nil, err
	}
	return &schemaAccess{c: c, registry: registry, codecs: serde.NewSchemas(registry),
		chosen: map[schemaChoice]chosenSchema{}, throttle: c.who.ChargeRequestTime(clientID, 0)}, nil
}

// allow sets the limit for the encoded keys and values of a request, or of one record in a stream, from the limit for their
// JSON. They can be larger than that, because default values are filled in.
func (s *schemaAccess) allow(bodyLimit int64) { s.room = 2 * bodyLimit }

// choose returns the schema that a request names. choice.Subject must be set.
func (s *schemaAccess) choose(choice schemaChoice) chosenSchema {
	found, ok := s.chosen[choice]
	if !ok {
		if len(s.chosen) == maxChoices {
			clear(s.chosen)
		}
		found.codec, found.version, found.err = s.resolve(choice)
		found.err = s.clientError(found.err)
		s.chosen[choice] = found
	}
	return found
}

func (s *schemaAccess) resolve(choice schemaChoice) (codec *serde.Codec, version int, err error) {
	ctx, id := s.c.Context(), int(choice.ID)
	kind, hasType := schemaTypes[choice.format]
	switch {
	case strings.HasPrefix(choice.Subject, ":."): // consumers would look up the id in the default context
		err = errorf(codeUnprocessable, "A subject of this API cannot name a context")
	case id != 0 && (choice.Text != "" || choice.Version != 0), choice.Text != "" && choice.Version != 0:
		err = errorf(codeUnprocessable, "A schema is named by its text, by its id or by its version, but not by two of them")
	case id != 0:
		version, err = s.versionInSubject(id, choice.Subject)
	case choice.Text != "" && !hasType:
		err = errorf(codeUnprocessable, "A schema needs the type AVRO, JSONSCHEMA or PROTOBUF")
	case choice.Text != "":
		id, err = ops.RegisterSchema(ctx, s.registry, choice.Subject, sr.Schema{Schema: choice.Text, Type: kind})
	default:
		var found sr.SubjectSchema
		found, err = s.registry.SchemaByVersion(ctx, choice.Subject, int(cmp.Or(choice.Version, -1)))
		id, version = found.ID, found.Version
	}
	if err != nil {
		return nil, 0, err
	}
	if codec, err = s.codecs.Codec(ctx, id); err == nil && hasType && codec.Type != kind {
		return nil, 0, errorf(codeInvalidSchema, "The schema %d has the type %s, which is not that of the format %s", id, codec.Type, choice.format)
	}
	return codec, version, err
}

// versionInSubject returns the version that a schema has in a subject. A schema of another subject is rejected, because it has not
// passed this subject's check of compatibility. As in Confluent's API, a soft-deleted version counts.
func (s *schemaAccess) versionInSubject(id int, subject string) (int, error) {
	ctx := sr.WithParams(s.c.Context(), sr.ShowDeleted)
	versions, err := s.registry.SchemaVersionsByID(ctx, id)
	if err != nil {
		return 0, err
	}
	for _, v := range slices.Backward(versions) {
		if v.Subject == subject {
			return v.Version, nil
		}
	}
	// A look-up by the text costs more. It follows an alias, and finds a version that another broker has just registered.
	schema, err := s.registry.SchemaByID(s.c.Context(), id)
	if err != nil {
		return 0, err
	}
	found, err := s.registry.LookupSchema(ctx, subject, schema)
	if ops.RegistryStatus(err) == http.StatusNotFound || (err == nil && found.ID != id) {
		return 0, errorf(codeSchemaNotFound, "The schema %d is not a version of the subject %.300s", id, subject)
	}
	return found.Version, err
}

// clientError converts an error from the schema registry to an error with a code of this API.
func (s *schemaAccess) clientError(err error) error {
	rejection, isDenial := errors.AsType[*sr.ResponseError](err)
	_, isOwn := errors.AsType[*Error](err)
	switch {
	case err == nil || isOwn:
		return err
	case s.c.Context().Err() != nil:
		return s.c.Context().Err()
	case !isDenial:
		return errorf(codeInvalidSchema, "%.1000s", err)
	case rejection.StatusCode == http.StatusForbidden:
		return errorf(codeForbidden, "%s", rejection.Message)
	case rejection.StatusCode == http.StatusNotFound:
		return errorf(codeSchemaNotFound, "%s", rejection.Message)
	case rejection.StatusCode >= http.StatusInternalServerError:
		return errorf(codeKafkaRetriable, "%s", rejection.Message)
	}
	return errorf(codeInvalidSchema, "%s", rejection.Message)
}

// withConversionSlot waits for a conversion slot (see maxConverting) and then calls f. The time of f counts for the caller's
// request_percentage quota. A caller that is over it waits first, without a slot.
func (s *schemaAccess) withConversionSlot(f func() ([]byte, error)) ([]byte, error) {
	_ = pace.Sleep(s.c.Context(), s.throttle) // the context is checked below
	release, err := s.c.h.convertingOf.Acquire(s.c.Context(), s.c.who.Client(), maxConvertingOf)
	if err != nil {
		return nil, err
	}
	defer release()
	turns := s.c.h.converting
	if !turns.Acquire(s.c.who.Client()) {
		return nil, errorf(http.StatusServiceUnavailable, "Too many pending record conversions of this user")
	}
	defer turns.Release()
	if err := s.c.Context().Err(); err != nil {
		return nil, err
	}
	began := time.Now()
	converted, err := f()
	s.throttle = s.c.who.ChargeRequestTime(clientID, time.Since(began))
	if err != nil {
		return nil, errorf(codeConversion, "%.1000s", err)
	}
	return converted, nil
}

// encode returns the bytes of a key or a value that is not null.
func (s *schemaAccess) encode(codec *serde.Codec, text json.RawMessage) ([]byte, error) {
	if s.room < 0 {
		return nil, errorf(http.StatusRequestEntityTooLarge, "The records are too large when they are encoded with their schemas")
	}
	data, err := s.withConversionSlot(func() ([]byte, error) { return codec.Encode(text, "") })
	s.room -= int64(len(data))
	return data, err
}

// decode is the reverse of encode, for a format with schemas. It uses the schema that the record names, even if that
// schema's type differs from the consumer's format.
func (s *schemaAccess) decode(part serde.Part) (json.RawMessage, error) {
	if !part.HasSchema() {
		return nil, errorf(codeConversion, "%v", serde.ErrNoSchema)
	}
	codec, err := s.codecs.CodecOf(s.c.Context(), part)
	if err != nil {
		return nil, s.clientError(err)
	}
	return s.withConversionSlot(func() ([]byte, error) { return codec.Decode(part, serde.MaxBytes) })
}
