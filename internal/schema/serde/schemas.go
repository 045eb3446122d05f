package serde

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/schema/avro"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

const (
	// maxKeptBytes limits the total text of the schemas that a Schemas caches.
	maxKeptBytes = 1 << 20
	entryBytes   = 1 << 10 // overhead counted for each cached schema
	// maxExpansion is how many times its counted bytes a cached schema may take when it is parsed.
	maxExpansion = 50
)

// ErrNoSchema means that a key or a value has no schema: it does not begin with an id, and no header names one.
var ErrNoSchema = errors.New("the data does not begin with the id of a schema")

// ErrLong means that a part for which [Part.MayBeLong] holds has no schema after all.
var ErrLong = errors.New("no schema fits these 8 bytes, so they count as an integer")

// Schemas gets schemas from a registry and caches some of them. It also caches that an id is unknown or forbidden, so in a
// server it should live for only one request.
type Schemas struct {
	registry *sr.Client
	style    avro.Style
	known    map[Name]cacheEntry
	size     int

	// These are about the ids of parts that may be longs, and that the registry does not have.
	misses, lowestMiss int
}

type cacheEntry struct {
	codec *Codec
	err   error
}

// NewSchemas returns a Schemas that reads through the given registry client, and so has that client's permissions.
func NewSchemas(registry *sr.Client) *Schemas {
	return &Schemas{registry: registry, known: map[Name]cacheEntry{}}
}

// NewReadableSchemas is NewSchemas for people: the JSON has Avro's logical types in the style [avro.Readable].
func NewReadableSchemas(registry *sr.Client) *Schemas {
	s := NewSchemas(registry)
	s.style = avro.Readable
	return s
}

// Decode returns a key or a value as JSON, and the codec of its schema; see [Codec.Decode] and [Schemas.Codec]. It returns
// ErrNoSchema for data without an id.
func (s *Schemas) Decode(ctx context.Context, part Part, maxBytes int) (json.RawMessage, *Codec, error) {
	c, err := s.CodecOf(ctx, part)
	if err != nil {
		return nil, nil, err
	}
	text, err := c.Decode(part, maxBytes)
	return text, c, err
}

// Codec returns the codec for an id. If the registry rejects the request, the error wraps a [sr.ResponseError]. It fails when ctx has
// ended, which bounds a loop over many records.
func (s *Schemas) Codec(ctx context.Context, id int) (*Codec, error) {
	return s.codec(ctx, Name{ID: id})
}

// CodecOf is like Codec, for the schema of a key or a value. It returns ErrNoSchema if there is none. After
// [NewReadableSchemas] it can also return ErrLong.
func (s *Schemas) CodecOf(ctx context.Context, part Part) (*Codec, error) {
	if !part.HasSchema() {
		return nil, ErrNoSchema
	}
	if s.style == avro.Readable && part.MayBeLong() {
		return s.codecOfLong(ctx, part.Schema)
	}
	return s.codec(ctx, part.Schema)
}

// codecOfLong spares a topic with random longs a request for each record. A registry counts its ids up, so after some unknown
// ids it is asked only for lower ones.
func (s *Schemas) codecOfLong(ctx context.Context, name Name) (*Codec, error) {
	const maxMisses = 16
	_, isCached := s.known[name]
	if !isCached && s.misses >= maxMisses && name.ID >= s.lowestMiss {
		return nil, ErrLong
	}
	codec, err := s.codec(ctx, name)
	if rejection, ok := errors.AsType[*sr.ResponseError](err); !ok || rejection.ErrorCode != sr.ErrSchemaNotFound.Code {
		return codec, err
	}
	if !isCached {
		s.misses++
		s.lowestMiss = min(cmp.Or(s.lowestMiss, name.ID), name.ID)
	}
	return nil, ErrLong
}

func (s *Schemas) fetch(ctx context.Context, name Name) (sr.Schema, error) {
	if name.GUID == "" {
		return s.registry.SchemaByID(ctx, name.ID)
	}
	found, err := s.registry.SchemaByGUID(ctx, name.GUID)
	return found.Schema, err
}

func (s *Schemas) codec(ctx context.Context, name Name) (*Codec, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if k, ok := s.known[name]; ok {
		return k.codec, k.err
	}
	schema, err := s.fetch(ctx, name)
	l := importLoader{registry: s.registry, seen: map[string]bool{}}
	if err == nil {
		err = l.add(ctx, schema.References)
	}
	var k cacheEntry
	k.err = err
	if err == nil {
		k.codec, k.err = newCodec(name.ID, schema, l.imports)
	}
	if k.err != nil {
		k = cacheEntry{err: fmt.Errorf("schema %s: %w", name, k.err)}
	} else {
		k.codec.style = s.style
	}
	if rejection, ok := errors.AsType[*sr.ResponseError](err); err != nil && (!ok || rejection.StatusCode >= http.StatusInternalServerError) {
		return nil, k.err // the next attempt may succeed
	}
	size := len(schema.Schema) + l.size
	if size > maxHeldBytes {
		size /= 20 // only its text is kept
	}
	size += entryBytes
	s.size += size
	if s.size > maxKeptBytes {
		clear(s.known)
		s.size = size
	}
	s.known[name] = k
	return k.codec, k.err
}

// InContextOf returns a copy of ctx that directs registry requests to the registry context that the subject names, such as
// .dev for :.dev:orders-value. If the subject names none, ctx is returned unchanged. Each registry context has its own ids
// and subjects, so one [Schemas] must be used with only one of them.
func InContextOf(ctx context.Context, subject string) context.Context {
	rest, ok := strings.CutPrefix(subject, ":.")
	if !ok {
		return ctx
	}
	label, _, _ := strings.Cut(rest, ":")
	if label == "" {
		// Name the default context explicitly. For "." the client would send no context, and one in the registry's URL would
		// apply.
		return sr.InContext(ctx, ":.:")
	}
	return sr.InContext(ctx, "."+label)
}

// importLoader collects the schemas that a schema refers to, directly or indirectly. Each import comes after its own
// dependencies.
type importLoader struct {
	registry *sr.Client
	seen     map[string]bool
	imports  []document.Import
	size     int
}

func (l *importLoader) add(ctx context.Context, references []sr.SchemaReference) error {
	for _, r := range references {
		if l.seen[r.Name] {
			continue
		}
		l.seen[r.Name] = true
		found, err := l.registry.SchemaByVersion(sr.WithParams(ctx, sr.ShowDeleted), r.Subject, r.Version)
		if err != nil {
			return err
		}
		l.size += len(found.Schema.Schema)
		if l.size > document.HighestMaxBytes || len(l.seen) > document.MaxImports {
			return errors.New("the schemas that it refers to are too many or too large")
		}
		if err := l.add(InContextOf(ctx, r.Subject), found.References); err != nil {
			return err
		}
		l.imports = append(l.imports, document.Import{Name: r.Name, Text: found.Schema.Schema})
	}
	return nil
}
