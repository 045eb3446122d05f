package produce

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/schemaid"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

const (
	// schemaWait is how long one request may wait for the schema registry. Its connection reads no further requests during
	// that time. Other connections are not affected.
	schemaWait = 3 * time.Second
	// maxSchemaIDs limits the number of distinct schema ids in one batch. Keys and values are counted separately.
	maxSchemaIDs = 1000
	// maxNamedRecords limits how many invalid records are listed in an error response.
	maxNamedRecords = 1000
)

// schemaChecks says whether a topic's record keys and values must start with a registered schema id. The fields reflect
// confluent.key.schema.validation and confluent.value.schema.validation.
type schemaChecks struct{ keys, values bool }

// schemaChecksOf returns the checks that a topic's own settings ask for. The topic of the schema registry is never checked.
func (h *Handlers) schemaChecksOf(image *metadata.Image, topic string) (c schemaChecks) {
	if own := image.Config(metadata.TopicResource, topic); len(own) > 0 && topic != metadata.SchemasTopic {
		c.keys, c.values = h.Config().TopicSchemaValidation(own)
	}
	return c
}

// maxHeaderBytes limits the total size of a record's headers on a topic with schema validation. The headers must be decoded to find a
// schema id in them, and a decoded header can take 24 times its encoded size.
const maxHeaderBytes = 256 << 10

// keysOrValues is the state of the check for either the keys or the values of a batch.
type keysOrValues struct {
	name   string // "key" or "value"
	header string // the key of the record header that can hold the schema id
	of     func(*protocol.Record) []byte
	// unknown starts as the set of all schema ids in this part of the batch. removeKnownSchemaIDs then deletes the ids that the
	// registry knows, which leaves the unknown ones.
	unknown map[schemaid.Name]bool
	headers []protocol.Header // reused for each record
}

// schemaID returns the schema id of a record's key or value, or the zero Name if it has none. An id in a header takes precedence over an
// id at the start of the data.
func (part *keysOrValues) schemaID(r *protocol.Record) (id schemaid.Name) {
	// If the headers are too large to search, the record counts as having no id, and is rejected. We cannot fall back to the id at the
	// start of the data, because a consumer would prefer an id in a header, which we have not checked.
	if int(r.SizeBytes)-len(r.Key)-len(r.Value) > maxHeaderBytes {
		return schemaid.Name{}
	}
	var header []byte
	part.headers = r.AppendHeaders(part.headers[:0])
	for _, h := range part.headers {
		if string(h.Key) == part.header {
			header = h.Value
		}
	}
	if header == nil {
		return schemaid.ParsePrefix(part.of(r))
	}
	id, _ = schemaid.ParseHeader(header)
	return id
}

// checkSchemaIDs checks the keys, the values or both, as checks says. Each of them must be null, or must have the id of a schema that is
// registered under the topic's subject, such as "orders-value". Otherwise checkSchemaIDs returns an error.
//
// It collects all ids first, and queries the registry afterwards. Reading a compressed batch takes memory that all requests of the broker
// share. If we held that memory during the query, a slow registry would delay other producers too.
func (p *produce) checkSchemaIDs(checks schemaChecks, partition *replication.Partition, topic string, records []byte) error {
	if err := protocol.CheckProduceShape(records, p.r.Version); err != nil {
		return err
	}
	l, _, err := partition.Leader(-1)
	if err != nil {
		return err
	}
	limits, codecs := l.Config(), request.Codecs(p.r, l)
	var parts []*keysOrValues
	if checks.keys {
		parts = append(parts, &keysOrValues{name: "key", header: schemaid.KeyHeader,
			of: func(r *protocol.Record) []byte { return r.Key }, unknown: map[schemaid.Name]bool{}, headers: nil})
	}
	if checks.values {
		parts = append(parts, &keysOrValues{name: "value", header: schemaid.ValueHeader,
			of: func(r *protocol.Record) []byte { return r.Value }, unknown: map[schemaid.Name]bool{}, headers: nil})
	}
	err = forEachRecord(codecs, records, limits, func(r *protocol.Record) error {
		for _, part := range parts {
			if part.of(r) != nil {
				part.unknown[part.schemaID(r)] = true
				if len(part.unknown) > maxSchemaIDs {
					return fmt.Errorf("they refer to more than %d schemas", maxSchemaIDs)
				}
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, part := range parts {
		subject := topic + "-" + part.name
		// If some record has no id at all, the batch is rejected anyway, so we do not query the registry.
		if len(part.unknown) > 0 && !part.unknown[schemaid.Name{}] {
			if err := p.removeKnownSchemaIDs(subject, part.unknown); err != nil {
				// We use NOT_ENOUGH_REPLICAS because clients retry after it without refreshing their metadata.
				return protocol.Errorf(protocol.ErrNotEnoughReplicas, "The schemas of the subject %s cannot be read now: %v", subject, err)
			}
		}
		if len(part.unknown) > 0 {
			return part.unknownSchemaError(codecs, subject, records, limits)
		}
	}
	return nil
}

// removeKnownSchemaIDs deletes from ids the schemas that are registered under the subject. All calls for one request together wait at
// most schemaWait for the registry.
func (p *produce) removeKnownSchemaIDs(subject string, ids map[schemaid.Name]bool) (err error) {
	if p.schemaDeadline.IsZero() {
		p.schemaDeadline = time.Now().Add(schemaWait)
	}
	p.r.Wait(network.ForService, p.schemaDeadline, func(ctx context.Context) { err = p.h.removeKnownSchemas(ctx, subject, ids) })
	return err
}

// unknownSchemaError returns an error that lists the records with unknown schema ids. If any record has no id at all, the registry
// was not queried and the other ids are unchecked. The error then lists only the records without an id.
func (part *keysOrValues) unknownSchemaError(codecs protocol.CodecUser, subject string, records []byte, limits *log.Config) error {
	rejected := &protocol.InvalidRecordsError{}
	index := int32(-1)
	err := forEachRecord(codecs, records, limits, func(r *protocol.Record) error {
		index++
		data := part.of(r)
		id := part.schemaID(r)
		if data != nil && len(rejected.Records) < maxNamedRecords {
			if id == (schemaid.Name{}) {
				rejected.Records = append(rejected.Records, protocol.RecordError{BatchIndex: index,
					Message: fmt.Sprintf("The %s does not begin with the id of a schema, and no header names one", part.name)})
			} else if part.unknown[id] && !part.unknown[schemaid.Name{}] {
				rejected.Records = append(rejected.Records, protocol.RecordError{BatchIndex: index,
					Message: fmt.Sprintf("The subject %s has no schema with the %s", subject, id)})
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	rejected.Err = protocol.Errorf(protocol.ErrInvalidRecord, "%s (confluent.%s.schema.validation)", rejected.Records[0].Message, part.name)
	return rejected
}

// forEachRecord calls fn for each record of a batch or message set. It returns an error for data that it cannot parse, so that
// no record reaches the log unchecked. It applies the topic's size limits before it decompresses.
func forEachRecord(codecs protocol.CodecUser, records []byte, limits *log.Config, fn func(*protocol.Record) error) error {
	for len(records) > 0 {
		h, err := protocol.ParseBatch(records)
		if err != nil || h.Size() > len(records) || (h.Magic >= 2 && protocol.CheckBatchCRC(records[:h.Size()]) != nil) {
			return protocol.Errorf(protocol.ErrCorruptMessage, "A batch is damaged or incomplete")
		}
		if int64(h.Size()) > int64(limits.MaxMessageSize) {
			return protocol.ErrMessageTooLarge
		}
		if err := codecs.WalkRecords(records[:h.Size()], &h, limits.MaxDecompressedRecordSize, fn); errors.Is(err, protocol.ErrDecompressedSize) {
			return protocol.ErrMessageTooLarge
		} else if err != nil {
			return protocol.Errorf(protocol.ErrInvalidRecord, "The schemas of the records cannot be checked: %v", err)
		}
		records = records[h.Size():]
	}
	return nil
}
