package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

const (
	registryTimeout = 5 * time.Second // how long a page waits for schemas
	// maxSchemas limits how many schemas one page requests. Arbitrary binary data can look as if it began with a schema id,
	// and that id may differ in every record.
	maxSchemas    = 50
	decodedInList = 64 << 10 // maximum size of the JSON of a key or value that is listed
)

var schemaNames = map[sr.SchemaType]string{sr.TypeAvro: "Avro", sr.TypeProtobuf: "Protobuf", sr.TypeJSON: "JSON Schema"}

// decoder turns the keys and values of one page into JSON, with the schemas that the person may read.
type decoder struct {
	visit   *pageRequest
	schemas *serde.Schemas // created on first use, when some data contains a schema id
	asked   map[serde.Name]bool
	waited  time.Duration // for schemas

	lastName serde.Name
	last     *serde.Codec
}

var errManySchemas = fmt.Errorf("the page needs more than %d schemas", maxSchemas)

// codecOf returns serde.ErrNoSchema if the record names no schema.
func (d *decoder) codecOf(part serde.Part) (*serde.Codec, error) {
	if !part.HasSchema() {
		return nil, serde.ErrNoSchema
	}
	if d.schemas == nil {
		d.schemas, d.asked = serde.NewReadableSchemas(d.visit.registry), map[serde.Name]bool{}
	}
	if !d.asked[part.Schema] {
		if len(d.asked) == maxSchemas {
			return nil, errManySchemas
		}
		d.asked[part.Schema] = true
	}
	if d.waited > registryTimeout {
		return nil, errors.New("the schema registry is too slow")
	}
	if part.Schema != d.lastName {
		began := time.Now()
		ctx, cancel := context.WithTimeout(d.visit.ctx, registryTimeout)
		defer cancel()
		codec, err := d.schemas.CodecOf(ctx, part)
		d.waited += time.Since(began)
		if errors.Is(err, serde.ErrLong) {
			delete(d.asked, part.Schema) // numeric keys must not use up the schemas of the values
		}
		if err != nil {
			return nil, err
		}
		d.lastName, d.last = part.Schema, codec
	}
	return d.last, nil
}

// decode returns a key or a value as JSON.
func (d *decoder) decode(part serde.Part, maxBytes int, with func(*serde.Codec, serde.Part, int) (json.RawMessage, error)) ([]byte, *serde.Codec, error) {
	codec, err := d.codecOf(part)
	if err != nil {
		return nil, nil, err
	}
	text, err := with(codec, part, maxBytes)
	return text, codec, err
}

// decodeForDisplay is like formatForDisplay, but for data that may have a schema. If the schema cannot be read or the data does not match
// it, content shows the raw bytes.
func (d *decoder) decodeForDisplay(part serde.Part, most int, pretty bool) displayedData {
	text, codec, err := d.decode(part, max(most, decodedInList), (*serde.Codec).DecodeBare)
	if err == nil {
		c := formatForDisplay(text, most, pretty)
		c.Size, c.Form, c.Schema = len(part.Data), schemaNames[codec.Type], part.Schema.String()
		return c
	}
	c := formatForDisplay(part.Data, most, pretty)
	if !errors.Is(err, serde.ErrNoSchema) {
		c.Undecoded = err.Error()
	}
	return c
}
