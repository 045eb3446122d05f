package rest

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

const (
	// Converting one key or value with a schema can take tens of megabytes and milliseconds. So only a few conversions run
	// at a time, and callers are served in rotation.
	maxConverting   = 4
	maxConvertingOf = 2  // of one caller
	maxWaiting      = 64 // per caller; higher than the number of requests that one caller can have in progress

	// maxConvertedBytes limits the total size of one request's keys and values after they are encoded with their schemas.
	// They can be larger than the request, because default values are filled in.
	maxConvertedBytes = 2 * maxBodyBytes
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
	ID      int    `json:"schema_id"`
	Version int    `json:"schema_version"` // 0 is the latest

	format embeddedFormat // "" for any
}

// schemaAccess gives one request access to the schema registry, with the rights of its caller, and caches the results.
type schemaAccess struct {
	c         *apiRequest
	registry  *sr.Client
	codecs    *serde.Schemas
	chosen    map[schemaChoice]chosenSchema
	converted int           // total bytes encoded so far; see maxConvertedBytes
	throttle  time.Duration // how long the next conversion must wait, because the caller is over its quota
}

type chosenSchema struct {
	codec *serde.Codec
	err   error
}

func (c *apiRequest) newSchemaAccess() (*schemaAccess, error) {
	registry, err := c.h.opts.Registry(c.who)
	if err != nil {
		return nil, err
	}
	return &schemaAccess{c: c, registry: registry, codecs: serde.NewSchemas(registry), chosen: map[schemaChoice]chosenSchema{}, throttle: c.who.UseTime(clientID, 0)}, nil
}

// codec returns the codec of a schema. choice.Subject must be set.
func (s *schemaAccess) codec(choice schemaChoice) (*serde.Codec, error) {
	found, ok := s.chosen[choice]
	if !ok {
		if len(s.chosen) == maxChoices {
			clear(s.chosen)
		}
		found.codec, found.err = s.resolveCodec(choice)
		found.err = s.clientError(found.err)
		s.chosen[choice] = found
	}
	return found.codec, found.err
}

func (s *schemaAccess) resolveCodec(choice schemaChoice) (codec *serde.Codec, err error) {
	ctx, id := s.c.Context(), choice.ID
	kind, hasType := schemaTypes[choice.format]
	switch {
	case strings.HasPrefix(choice.Subject, ":."): // consumers would look up the id in the default context
		return nil, errorf(codeUnprocessable, "A subject of this API cannot name a context")
	case id != 0:
	case choice.Text != "" && !hasType:
		return nil, errorf(codeUnprocessable, "A schema needs the type AVRO, JSONSCHEMA or PROTOBUF")
	case choice.Text != "":
		id, err = s.registry.RegisterSchema(ctx, choice.Subject, sr.Schema{Schema: choice.Text, Type: kind}, -1, -1)
	default:
		var version sr.SubjectSchema
		version, err = s.registry.SchemaByVersion(ctx, choice.Subject, cmp.Or(choice.Version, -1))
		id = version.ID
	}
	if err != nil {
		return nil, err
	}
	if codec, err = s.codecs.Codec(ctx, id); err == nil && hasType && codec.Type != kind {
		return nil, errorf(codeInvalidSchema, "The schema %d has the type %s, which is not that of the format %s", id, codec.Type, choice.format)
	}
	return codec, err
}

// clientError converts an error from the schema registry to an error with a code of this API.
func (s *schemaAccess) clientError(err error) error {
	refusal, isRefusal := errors.AsType[*sr.ResponseError](err)
	_, isOwn := errors.AsType[*Error](err)
	switch {
	case err == nil || isOwn:
		return err
	case s.c.Context().Err() != nil:
		return s.c.Context().Err()
	case !isRefusal:
		return errorf(codeInvalidSchema, "%.1000s", err)
	case refusal.StatusCode == http.StatusForbidden:
		return errorf(codeForbidden, "%s", refusal.Message)
	case refusal.StatusCode == http.StatusNotFound:
		return errorf(codeSchemaNotFound, "%s", refusal.Message)
	case refusal.StatusCode >= http.StatusInternalServerError:
		return errorf(codeKafkaRetriable, "%s", refusal.Message)
	}
	return errorf(codeInvalidSchema, "%s", refusal.Message)
}

// withConversionSlot waits for a conversion slot (see maxConverting) and then calls f. The time of f counts for the caller's
// request_percentage quota. A caller that is over it waits first, without a slot.
func (s *schemaAccess) withConversionSlot(f func() ([]byte, error)) ([]byte, error) {
	if s.throttle > 0 {
		select {
		case <-time.After(s.throttle):
		case <-s.c.Context().Done():
		}
	}
	release, err := s.c.h.convertingOf.acquire(s.c.Context(), s.c.who.Client())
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
	s.throttle = s.c.who.UseTime(clientID, time.Since(began))
	if err != nil {
		return nil, errorf(codeConversion, "%.1000s", err)
	}
	return converted, nil
}

// encode returns the bytes of a key or a value that is not null.
func (s *schemaAccess) encode(codec *serde.Codec, text json.RawMessage) ([]byte, error) {
	if s.converted > maxConvertedBytes {
		return nil, errorf(http.StatusRequestEntityTooLarge, "The records of the request have more than %d bytes when encoded with their schemas", maxConvertedBytes)
	}
	data, err := s.withConversionSlot(func() ([]byte, error) { return codec.Encode(text, "") })
	s.converted += len(data)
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
