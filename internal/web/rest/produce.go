package rest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

// produceResult is the result of producing one record.
type produceResult struct {
	Partition *int32  `json:"partition"`
	Offset    *int64  `json:"offset"`
	Code      *int    `json:"error_code"`
	Error     *string `json:"error"`
}

// produce writes records to a topic, or to one partition of it. If some of them fail, the others are written all the same.
func (c *apiRequest) produce() (any, error) {
	format, err := formatFromContentType(c.Header.Get("Content-Type"))
	if err != nil {
		return nil, err
	}
	all := int32(-1)
	if text := c.PathValue("partition"); text != "" {
		if all, err = parsePartition(text); err != nil {
			return nil, err
		}
	}
	body := bodies.Get().(*bytes.Buffer)
	defer releaseBody(body) // safe: by then the Kafka client has called every record's promise and no longer uses the body
	req, err := c.readProduceRequest(body)
	if err != nil {
		return nil, err
	}
	if len(req.records) == 0 {
		return nil, errorf(codeUnprocessable, "There are no records")
	}
	keys, values, err := c.keyAndValueConverters(&req, format)
	if err != nil {
		return nil, err
	}
	records, highest := make([]kgo.Record, len(req.records)), all
	for i, r := range req.records {
		out := &records[i]
		out.Topic, out.Partition = c.PathValue("topic"), all
		if out.Key, err = keys.toBytes(r.key); err == nil {
			out.Value, err = values.toBytes(r.value)
		}
		if err != nil {
			e := clientError(err)
			return nil, errorf(e.Code, "Record %d: %s", i+1, e.Message)
		}
		if r.partition != nil && all < 0 {
			if out.Partition = *r.partition; out.Partition < 0 {
				return nil, errorf(codeUnprocessable, "Record %d: the partition must not be negative", i+1)
			}
			highest = max(highest, out.Partition)
		}
		if r.timestamp != nil {
			out.Timestamp = time.UnixMilli(*r.timestamp)
		}
	}
	client, done, err := c.acquireKafkaClient()
	if err != nil {
		return nil, err
	}
	defer done()
	// The Kafka client remembers every topic that it has produced to, and keeps requesting metadata for all of them. So
	// check that the topic exists before passing it to the client.
	if highest >= 0 || !c.awaitTopic() {
		t, err := c.topicDetail(client)
		if err != nil {
			return nil, err
		}
		if int(highest) >= len(t.Partitions) {
			return nil, errorf(codePartitionNotFound, "Partition not found.")
		}
	}
	results := make([]produceResult, len(records))
	var waiting sync.WaitGroup
	waiting.Add(len(records))
	for i := range records {
		client.Produce(c.Context(), &records[i], func(r *kgo.Record, err error) {
			defer waiting.Done()
			if err != nil {
				e := clientError(err)
				results[i] = produceResult{Code: &e.Code, Error: &e.Message}
				return
			}
			results[i] = produceResult{Partition: &r.Partition, Offset: &r.Offset}
		})
	}
	waiting.Wait()
	if first := results[0]; first.Code != nil && (*first.Code == codeTopicNotFound || *first.Code == codeForbidden) {
		return nil, errorf(*first.Code, "%s", *first.Error) // these errors apply to all records
	}
	return struct {
		KeySchema   *int            `json:"key_schema_id"`
		ValueSchema *int            `json:"value_schema_id"`
		Offsets     []produceResult `json:"offsets"`
	}{keys.schemaID(), values.schemaID(), results}, nil
}

// newTopicWait is how long this broker may take to learn of a topic that was just created through another broker.
const newTopicWait = 500 * time.Millisecond

// awaitTopic waits up to newTopicWait for the topic in the URL to appear in this broker's metadata, and reports whether it
// did. It reports false at once if the caller may not describe the topic or has disconnected.
func (c *apiRequest) awaitTopic() bool {
	name := c.PathValue("topic")
	if !c.who.MayQuietly(acl.Describe, acl.Topic(name)) {
		return false
	}
	for began := time.Now(); c.who.Context.Image().Topic(name) == nil; {
		if time.Since(began) > newTopicWait {
			return false
		}
		select {
		case <-time.After(newTopicWait / 20):
		case <-c.Context().Done():
			return false
		}
	}
	return true
}

// keyOrValueConverter converts either the keys or the values of a v2 request from JSON to bytes.
type keyOrValueConverter struct {
	format  embeddedFormat
	schemas *schemaAccess // nil for a format without schemas
	codec   *serde.Codec  // nil if the request names no schema
	missing error         // the error for a non-null key or value if the request names no schema
}

// keyAndValueConverters returns the converters for the keys and the values of a request. If the request contains the text of a schema,
// keyAndValueConverters registers that schema.
func (c *apiRequest) keyAndValueConverters(req *produceRequest, f embeddedFormat) (keys, values keyOrValueConverter, err error) {
	if !f.hasSchemas() {
		return keyOrValueConverter{format: f}, keyOrValueConverter{format: f}, nil
	}
	s, err := c.newSchemaAccess()
	of := func(name string, choice schemaChoice, code int) keyOrValueConverter {
		p := keyOrValueConverter{format: f, schemas: s, missing: errorf(code, "The request has neither %[1]s_schema nor %[1]s_schema_id", name)}
		if err == nil && choice != (schemaChoice{}) {
			choice.Subject, choice.format = c.PathValue("topic")+"-"+name, f
			p.codec, err = s.codec(choice)
		}
		return p
	}
	keys = of("key", req.keySchema, codeNoKeySchema)
	values = of("value", req.valueSchema, codeNoValueSchema)
	return keys, values, err
}

func (p *keyOrValueConverter) toBytes(text json.RawMessage) ([]byte, error) {
	switch {
	case isNull(text):
		return nil, nil
	case p.codec != nil:
		return p.schemas.encode(p.codec, text)
	case p.schemas != nil:
		return nil, p.missing
	}
	b, err := p.format.decode(text)
	if err != nil {
		return nil, errorf(codeUnprocessable, "%v", err)
	}
	return b, nil
}

func (p *keyOrValueConverter) schemaID() *int {
	if p.codec == nil {
		return nil
	}
	return &p.codec.ID
}

func parsePartition(text string) (int32, error) {
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n < 0 {
		return 0, errorf(codePartitionNotFound, "Partition not found.")
	}
	return int32(n), nil
}

// recordV3 is one record of a v3 produce request. The body of such a request is a stream of these JSON objects.
type recordV3 struct {
	Partition *int32        `json:"partition_id"`
	Headers   headersV3     `json:"headers"`
	Key       *keyOrValueV3 `json:"key"`
	Value     *keyOrValueV3 `json:"value"`
	Timestamp *time.Time    `json:"timestamp"`
}

// maxHeaders bounds the headers of a record. An empty header is three bytes in the request, but about eighty in memory.
const maxHeaders = 1000

type headersV3 []headerV3

// UnmarshalJSON implements [json.Unmarshaler]. It counts the headers before it decodes them.
func (h *headersV3) UnmarshalJSON(b []byte) error {
	var counted []struct{}
	if json.Unmarshal(b, &counted); len(counted) > maxHeaders {
		return fmt.Errorf("it has more than %d headers", maxHeaders)
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields() // as in the rest of the record
	return d.Decode((*[]headerV3)(h))
}

type headerV3 struct {
	Name  string `json:"name"`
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
	case isNull(d.Data):
	case f == "" || f.hasSchemas():
		return d.decodeWithSchema(s, subject, namesSchema)
	case namesSchema:
		err = errors.New("only the types AVRO, JSONSCHEMA and PROTOBUF have schemas")
	case f.isKnown():
		b, err = f.decode(d.Data)
	case f == "string":
		var text string
		if json.Unmarshal(d.Data, &text) != nil {
			err = errors.New("data of the type STRING must be a string")
		}
		b = []byte(text)
	default:
		err = errors.New("the types are BINARY, JSON, STRING, AVRO, JSONSCHEMA and PROTOBUF")
	}
	if err != nil {
		return nil, nil, errorf(http.StatusBadRequest, "%v", err)
	}
	return b, &keyOrValueInfoV3{Type: d.Type, Size: len(b)}, nil
}

// decodeWithSchema implements decode for data that may have a schema. If the record names neither a type nor a schema, the
// subject's latest schema is used, or plain JSON if the subject does not exist.
func (d *keyOrValueV3) decodeWithSchema(s *schemaAccess, subject string, namesSchema bool) ([]byte, *keyOrValueInfoV3, error) {
	if d.Strategy != "" && d.Strategy != "TOPIC_NAME" {
		return nil, nil, errorf(http.StatusBadRequest, "subject_name_strategy must be TOPIC_NAME; name other subjects with the field subject")
	}
	choice := d.schemaChoice
	choice.Subject, choice.format = cmp.Or(choice.Subject, subject), embeddedFormat(strings.ToLower(d.Type))
	codec, err := s.codec(choice)
	if err != nil && clientError(err).Code == codeSchemaNotFound && d.Type == "" && !namesSchema {
		b, err := formatJSON.decode(d.Data)
		return b, &keyOrValueInfoV3{Type: "JSON", Size: len(b)}, err
	}
	if err != nil {
		return nil, nil, err
	}
	b, err := s.encode(codec, d.Data)
	size := &keyOrValueInfoV3{Size: len(b), SchemaID: codec.ID}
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
	SchemaID int    `json:"schema_id,omitempty"`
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

// maxPendingV3 is how many records of a stream may be on their way to the brokers.
const maxPendingV3 = 1000

// produceV3 writes the records of a stream of JSON objects, and answers with a stream of results in the same order. Each record fails on its own.
func (c *apiRequest) produceV3() (any, error) {
	cluster, err := c.checkPathClusterID()
	if err != nil {
		return nil, err
	}
	client, done, err := c.acquireKafkaClient()
	if err != nil {
		return nil, err
	}
	defer done()
	topic, err := c.topicDetail(client)
	if err != nil {
		return nil, err
	}
	schemas, err := c.newSchemaAccess()
	if err != nil {
		return nil, err
	}
	c.w.Header().Set("Content-Type", "application/json")
	http.NewResponseController(c.w).EnableFullDuplex() // results go out while records come in
	results := make(chan chan any, maxPendingV3)
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		e := json.NewEncoder(c.w)
		for r := range results {
			e.Encode(<-r)
			if len(results) == 0 {
				http.NewResponseController(c.w).Flush()
			}
		}
	}()
	stream := json.NewDecoder(http.MaxBytesReader(c.w, c.Body, maxBodyBytes))
	stream.DisallowUnknownFields() // otherwise a misplaced field would be ignored and null would be written
	for n := 1; ; n++ {
		var in recordV3
		err := stream.Decode(&in)
		if errors.Is(err, io.EOF) && n > 1 {
			break
		}
		result := make(chan any, 1)
		results <- result
		if err != nil {
			result <- errorf(http.StatusBadRequest, "Record %d: %v", n, err)
			break
		}
		out := produceResultV3{Code: http.StatusOK, Cluster: cluster, Topic: topic.Topic}
		r, err := in.toKafkaRecord(schemas, len(topic.Partitions), &out)
		if err != nil {
			result <- clientError(err)
			continue
		}
		client.Produce(c.Context(), r, func(r *kgo.Record, err error) {
			if err != nil {
				result <- clientError(err)
				return
			}
			out.Partition, out.Offset, out.Timestamp = r.Partition, r.Offset, r.Timestamp.UTC()
			result <- out
		})
	}
	close(results)
	<-sent
	return answered, nil
}

// toKafkaRecord builds the Kafka record for out.Topic, and stores the descriptions of its key and value in out.
func (in *recordV3) toKafkaRecord(s *schemaAccess, partitions int, out *produceResultV3) (*kgo.Record, error) {
	r := &kgo.Record{Topic: out.Topic, Partition: -1}
	var err error
	if r.Key, out.Key, err = in.Key.decode(s, r.Topic+"-key"); err == nil {
		r.Value, out.Value, err = in.Value.decode(s, r.Topic+"-value")
	}
	if err != nil {
		return nil, err
	}
	if in.Partition != nil {
		if r.Partition = *in.Partition; r.Partition < 0 || int(r.Partition) >= partitions {
			return nil, errorf(codePartitionNotFound, "Partition not found.")
		}
	}
	for _, h := range in.Headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h.Name, Value: h.Value})
	}
	if in.Timestamp != nil {
		r.Timestamp = *in.Timestamp
	}
	return r, nil
}
