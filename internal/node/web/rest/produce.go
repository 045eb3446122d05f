package rest

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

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
	records, highest, now := make([]kgo.Record, len(req.Records)), all, time.Now()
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
		out.Timestamp = now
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
	failures := produceAll(c.Context(), client, records)
	if first := failures[&records[0]]; first != nil && (first.Code == codeTopicNotFound || first.Code == codeForbidden) {
		return nil, errorf(first.Code, "%s", first.Message) // these errors apply to all records
	}
	return encodeProduceResponse(keys.codec, values.codec, records, failures), nil
}

// encodeProduceResponse has a result for each record. By reflection, they would take half as long as to parse the request.
func encodeProduceResponse(keys, values *serde.Codec, records []kgo.Record, failures map[*kgo.Record]*Error) encodedResponse {
	appendID := func(b []byte, codec *serde.Codec) []byte {
		if codec == nil {
			return append(b, "null"...)
		}
		return strconv.AppendInt(b, int64(codec.ID), 10)
	}
	b := appendID(append(make([]byte, 0, 72*(1+len(records))), `{"key_schema_id":`...), keys)
	b = appendID(append(b, `,"value_schema_id":`...), values)
	before := `,"offsets":[{"partition":`
	for i := range records {
		b = append(b, before...)
		before = `},{"partition":`
		if e := failures[&records[i]]; e != nil {
			b = strconv.AppendInt(append(b, `null,"offset":null,"error_code":`...), int64(e.Code), 10)
			b, _ = jsontext.AppendQuote(append(b, `,"error":`...), e.Message) // it replaces bytes that are not UTF-8
			continue
		}
		b = strconv.AppendInt(b, int64(records[i].Partition), 10)
		b = strconv.AppendInt(append(b, `,"offset":`...), records[i].Offset, 10)
		b = append(b, `,"error_code":null,"error":null`...)
	}
	return append(b, "}]}\n"...)
}

// produceAll returns the errors of the records that have failed. The others get their partitions and offsets.
func produceAll(ctx context.Context, client *kgo.Client, records []kgo.Record) map[*kgo.Record]*Error {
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
	return failures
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

func parsePartition(text string) (int32, error) {
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n < 0 {
		return 0, errorf(codePartitionNotFound, "Partition not found.")
	}
	return int32(n), nil
}
