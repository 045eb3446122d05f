package rest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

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
	limiter := c.newRecordLimiter(c.Body)
	defer limiter.release()
	if _, err := body.ReadFrom(limiter); err != nil {
		return nil, bodyError(err)
	}
	var req produceRequest
	if err := c.newRequestReader().decode(body.Bytes(), &req); err != nil {
		return nil, err
	}
	if len(req.Records) == 0 {
		return nil, errorf(codeUnprocessable, "There are no records")
	}
	keys, values, err := c.keyAndValueConverters(&req, format, limiter.limit)
	if err != nil {
		return nil, err
	}
	records, highest := make([]kgo.Record, len(req.Records)), all
	for i, r := range req.Records {
		out := &records[i]
		out.Topic, out.Partition = c.PathValue("topic"), all
		if out.Key, err = keys.toBytes(r.key); err == nil {
			out.Value, err = values.toBytes(r.value)
		}
		if err != nil {
			e := clientError(err)
			return nil, errorf(e.Code, "Record %d: %s", i+1, e.Message)
		}
		if r.partition != nil {
			if all >= 0 && *r.partition != all {
				return nil, errorf(codeUnprocessable, "Record %d: its partition differs from that in the path", i+1)
			}
			if out.Partition = *r.partition; out.Partition < 0 {
				return nil, errorf(codeUnprocessable, "Record %d: the partition must not be negative", i+1)
			}
			highest = max(highest, out.Partition)
		}
		if r.timestamp != nil {
			out.Timestamp = time.UnixMilli(*r.timestamp)
		}
	}
	topic, err := c.topicForRecords(highest)
	if err != nil {
		return nil, err
	}
	client, done, err := c.acquireKafkaClient(topic)
	if err != nil {
		return nil, err
	}
	defer done()
	results := produceAll(c.Context(), client, records)
	if first := results[0]; first.Code != nil && (*first.Code == codeTopicNotFound || *first.Code == codeForbidden) {
		return nil, errorf(*first.Code, "%s", *first.Error) // these errors apply to all records
	}
	return struct {
		KeySchema   *int            `json:"key_schema_id"`
		ValueSchema *int            `json:"value_schema_id"`
		Offsets     []produceResult `json:"offsets"`
	}{keys.schemaID(), values.schemaID(), results}, nil
}

// produceAll returns the results in the order of the records.
func produceAll(ctx context.Context, client *kgo.Client, records []kgo.Record) []produceResult {
	pointers := make([]*kgo.Record, len(records))
	for i := range records {
		pointers[i] = &records[i]
	}
	// Unlike Produce, ProduceSync sends the batches at once when it has added the last record. No request waits for the linger timer.
	failures := map[*kgo.Record]*Error{}
	for _, result := range client.ProduceSync(ctx, pointers...) {
		if result.Err != nil {
			failures[result.Record] = produceError(result.Err)
		}
	}
	results := make([]produceResult, len(records))
	for i, r := range pointers {
		results[i] = produceResult{Partition: &r.Partition, Offset: &r.Offset}
		if e := failures[r]; e != nil {
			results[i] = produceResult{Code: &e.Code, Error: &e.Message}
		}
	}
	return results
}

// produceError is clientError for a record that the Kafka client has failed.
func produceError(err error) *Error {
	switch {
	case errors.Is(err, kerr.ClusterAuthorizationFailed): // a user that may write to no topic gets no producer id
		return errorf(codeForbidden, "Not authorized to write: Write on the topic is needed.")
	case errors.Is(err, kerr.InvalidRecord):
		return errorf(codeKafka, "The record was not written, because the broker has rejected it or another one of its batch. "+
			"A compacted topic needs keys, and a topic that validates schemas needs those of its subjects.")
	}
	return clientError(err)
}

// keyOrValueConverter converts either the keys or the values of a v2 request from JSON to bytes.
type keyOrValueConverter struct {
	format  embeddedFormat
	schemas *schemaAccess // nil for a format without schemas
	codec   *serde.Codec  // nil if the request names no schema
	missing error         // the error for a non-null key or value if the request names no schema
}

// keyAndValueConverters returns the converters for the keys and the values of a request. If the request contains the text of a schema,
// keyAndValueConverters registers that schema. bodyLimit is the limit that the request has kept to.
func (c *apiRequest) keyAndValueConverters(req *produceRequest, f embeddedFormat, bodyLimit int64) (keys, values keyOrValueConverter, err error) {
	key, value := schemaChoice{Text: req.KeySchema, ID: req.KeySchemaID}, schemaChoice{Text: req.ValueSchema, ID: req.ValueSchemaID}
	if !f.hasSchemas() {
		if key != (schemaChoice{}) || value != (schemaChoice{}) {
			err = errorf(codeUnprocessable, "The format %s has no key_schema, key_schema_id, value_schema or value_schema_id: name another in Content-Type", f)
		}
		return keyOrValueConverter{format: f}, keyOrValueConverter{format: f}, err
	}
	s, err := c.newSchemaAccess()
	if err != nil {
		return keys, values, err
	}
	s.allow(bodyLimit)
	of := func(name string, choice schemaChoice, code int) keyOrValueConverter {
		p := keyOrValueConverter{format: f, schemas: s, missing: errorf(code, "The request has neither %[1]s_schema nor %[1]s_schema_id", name)}
		if err == nil && choice != (schemaChoice{}) {
			choice.Subject = c.PathValue("topic") + "-" + name
			if choice.Text != "" {
				choice.format = f // as in Confluent's API, the schema of an id may have any type
			}
			found := s.choose(choice)
			p.codec, err = found.codec, found.err
		}
		return p
	}
	keys = of("key", key, codeNoKeySchema)
	values = of("value", value, codeNoValueSchema)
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
