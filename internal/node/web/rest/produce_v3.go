package rest

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

// recordV3 is one record of a v3 produce request. The body of such a request is a stream of these JSON objects.
type recordV3 struct {
	Partition *int32        `json:"partition_id"`
	Headers   []headerV3    `json:"headers" max:"1000"` // a header is a few bytes in the request, but about eighty in memory
	Key       *keyOrValueV3 `json:"key"`
	Value     *keyOrValueV3 `json:"value"`
	Timestamp *time.Time    `json:"timestamp"`
}

type headerV3 struct {
	Name  string `json:"name" required:"true"`
	Value []byte `json:"value"` // in base 64
}

// keyOrValueV3 is a key or a value.
type keyOrValueV3 struct {
	Type     string          `json:"type"`
	Data     json.RawMessage `json:"data"`
	Strategy string          `json:"subject_name_strategy"`
	schemaChoice
}

// decode returns the bytes of a key or a value, and its description for the response. The argument subject is the topic's
// default subject.
func (d *keyOrValueV3) decode(s *schemaAccess, subject string) (b []byte, _ *keyOrValueInfoV3, err error) {
	if d == nil {
		return nil, nil, nil
	}
	f := embeddedFormat(strings.ToLower(d.Type))
	namesSchema := d.schemaChoice != (schemaChoice{}) || d.Strategy != ""
	switch {
	case f != "" && f != "string" && !f.isKnown():
		err = errors.New("the types are BINARY, JSON, STRING, AVRO, JSONSCHEMA and PROTOBUF")
	case f != "" && !f.hasSchemas() && namesSchema:
		err = errors.New("only the types AVRO, JSONSCHEMA and PROTOBUF have schemas")
	case isNull(d.Data):
	case f == "" || f.hasSchemas():
		return d.decodeWithSchema(s, subject, namesSchema)
	case f.isKnown():
		b, err = f.decode(d.Data)
	default:
		var text string
		if json.Unmarshal(d.Data, &text) != nil {
			err = errors.New("data of the type STRING must be a string")
		}
		b = []byte(text)
	}
	if err != nil {
		return nil, nil, errorf(http.StatusBadRequest, "%v", err)
	}
	return b, &keyOrValueInfoV3{Type: strings.ToUpper(cmp.Or(d.Type, "BINARY")), Size: len(b)}, nil
}

// decodeWithSchema implements decode for data that may have a schema. If the record names neither a type nor a schema, the
// subject's latest schema is used, or plain JSON if the subject does not exist.
func (d *keyOrValueV3) decodeWithSchema(s *schemaAccess, subject string, namesSchema bool) ([]byte, *keyOrValueInfoV3, error) {
	if d.Strategy != "" && d.Strategy != "TOPIC_NAME" {
		return nil, nil, errorf(http.StatusBadRequest, "subject_name_strategy must be TOPIC_NAME; name other subjects with the field subject")
	}
	choice := d.schemaChoice
	choice.Subject, choice.format = cmp.Or(choice.Subject, subject), embeddedFormat(strings.ToLower(d.Type))
	found := s.choose(choice)
	codec, err := found.codec, found.err
	if err != nil && clientError(err).Code == codeSchemaNotFound && d.Type == "" && !namesSchema {
		b, err := formatJSON.decode(d.Data)
		return b, &keyOrValueInfoV3{Type: "JSON", Size: len(b)}, err
	}
	if err != nil {
		return nil, nil, err
	}
	b, err := s.encode(codec, d.Data)
	size := &keyOrValueInfoV3{Size: len(b), Subject: choice.Subject, SchemaID: codec.ID, Version: found.version}
	for f, kind := range schemaTypes {
		if kind == codec.Type {
			size.Type = strings.ToUpper(string(f))
		}
	}
	return b, size, err
}

type keyOrValueInfoV3 struct {
	Type     string `json:"type"`
	Size     int    `json:"size"`
	Subject  string `json:"subject,omitempty"`
	SchemaID int    `json:"schema_id,omitempty"`
	Version  int    `json:"schema_version,omitempty"`
}

type produceResultV3 struct {
	Code      int               `json:"error_code"`
	Cluster   string            `json:"cluster_id"`
	Topic     string            `json:"topic_name"`
	Partition int32             `json:"partition_id"`
	Offset    int64             `json:"offset"`
	Timestamp time.Time         `json:"timestamp"`
	Key       *keyOrValueInfoV3 `json:"key,omitempty"`
	Value     *keyOrValueInfoV3 `json:"value,omitempty"`
}

// toKafkaRecord builds the Kafka record for out.Topic, and stores the descriptions of its key and value in out.
func (in *recordV3) toKafkaRecord(s *schemaAccess, out *produceResultV3) (*kgo.Record, error) {
	r := &kgo.Record{Topic: out.Topic, Partition: -1}
	var err error
	if r.Key, out.Key, err = in.Key.decode(s, r.Topic+"-key"); err == nil {
		r.Value, out.Value, err = in.Value.decode(s, r.Topic+"-value")
	}
	if err != nil {
		return nil, err
	}
	if in.Partition != nil {
		if r.Partition = *in.Partition; r.Partition < 0 {
			return nil, errorf(codePartitionNotFound, "Partition not found.")
		}
	}
	for _, h := range in.Headers {
		// Readers would take the id at the start of the data for a part of the data.
		if part := map[string]*keyOrValueInfoV3{serde.KeyHeader: out.Key, serde.ValueHeader: out.Value}[h.Name]; part != nil && part.SchemaID != 0 {
			return nil, errorf(http.StatusBadRequest,
				"The header %s cannot be used with a schema, whose id goes into the data: leave it out, or send the type BINARY", h.Name)
		}
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h.Name, Value: h.Value})
	}
	if in.Timestamp != nil {
		r.Timestamp = *in.Timestamp
	}
	return r, nil
}
