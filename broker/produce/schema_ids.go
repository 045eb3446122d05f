package produce

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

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

func (h *Handlers) schemaChecksOf(image *metadata.Image, topic string) (c schemaChecks) {
	if own := image.Config(metadata.TopicResource, topic); len(own) > 0 && topic != metadata.SchemasTopic {
		c.keys, c.values = h.Config().TopicSchemaValidation(own)
	}
	return c
}

// schemaID returns the schema id at the start of a key or value, in the format of Confluent's serializers: a zero byte
// followed by a four-byte id. For any other data it returns 0, which is not a valid id.
func schemaID(data []byte) int32 {
	if len(data) < 5 || data[0] != 0 {
		return 0
	}
	return max(0, int32(binary.BigEndian.Uint32(data[1:])))
}

// keysOrValues is the keys or the values of a batch.
type keysOrValues struct {
	name string // "key" or "value"
	of   func(*protocol.Record) []byte
	// unknown starts as the set of all schema ids in this part of the batch. removeKnownSchemaIDs then deletes the ids that the
	// registry knows, which leaves the unknown ones.
	unknown map[int32]bool
}

// checkSchemaIDs returns an error unless every checked key or value is null or has the id of a schema in the topic's
// subject. It collects all ids first and queries the registry afterwards. Reading a large compressed batch occupies one of
// a few decompression slots shared by the whole broker, and that slot must not be held while waiting for the registry.
func (p *produce) checkSchemaIDs(checks schemaChecks, partition *replication.Partition, topic string, records []byte) error {
	if err := protocol.CheckProduceShape(records, p.r.Version); err != nil {
		return err
	}
	l, _, err := partition.Leader(-1)
	if err != nil {
		return err
	}
	limits := l.Config()
	var parts []keysOrValues
	if checks.keys {
		parts = append(parts, keysOrValues{"key", func(r *protocol.Record) []byte { return r.Key }, map[int32]bool{}})
	}
	if checks.values {
		parts = append(parts, keysOrValues{"value", func(r *protocol.Record) []byte { return r.Value }, map[int32]bool{}})
	}
	err = forEachRecord(records, limits, func(r *protocol.Record) error {
		for _, part := range parts {
			if data := part.of(r); data != nil {
				if part.unknown[schemaID(data)] = true; len(part.unknown) > maxSchemaIDs {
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
		if len(part.unknown) > 0 && !part.unknown[0] {
			if err := p.removeKnownSchemaIDs(subject, part.unknown); err != nil {
				// Clients retry after this error without refreshing their metadata.
				return protocol.Errorf(protocol.ErrNotEnoughReplicas, "The schemas of the subject %s cannot be read now: %v", subject, err)
			}
		}
		if len(part.unknown) > 0 {
			return part.unknownSchemaError(subject, records, limits)
		}
	}
	return nil
}

// preserveProducerOrder preserves a producer's order after a retriable error: the log will reject the producer's later batches until
// this one has been resent.
func preserveProducerOrder(partition *replication.Partition, records []byte) {
	h, err := protocol.ParseRecordBatch(records)
	if err != nil || !h.HasProducerID() {
		return
	}
	if l, _, err := partition.Leader(-1); err == nil {
		l.NoteRefused(h.ProducerID, h.ProducerEpoch, h.BaseSequence)
	}
}

func (p *produce) removeKnownSchemaIDs(subject string, ids map[int32]bool) error {
	if p.schemaDeadline.IsZero() {
		p.schemaDeadline = time.Now().Add(schemaWait)
	}
	ctx, cancel := context.WithDeadline(p.r.Context(), p.schemaDeadline)
	defer cancel()
	return p.h.removeKnownSchemas(ctx, subject, ids)
}

// unknownSchemaError returns an error that lists the records with unknown schema ids. If any record has no id at all, the registry
// was not queried and the other ids are unchecked. The error then lists only the records without an id.
func (part *keysOrValues) unknownSchemaError(subject string, records []byte, limits *log.Config) error {
	refused := &protocol.InvalidRecordsError{}
	index := int32(-1)
	err := forEachRecord(records, limits, func(r *protocol.Record) error {
		index++
		data := part.of(r)
		if id := schemaID(data); data != nil && len(refused.Records) < maxNamedRecords {
			if id == 0 {
				refused.Records = append(refused.Records, protocol.RecordError{BatchIndex: index,
					Message: fmt.Sprintf("The %s does not begin with the id of a schema", part.name)})
			} else if part.unknown[id] && !part.unknown[0] {
				refused.Records = append(refused.Records, protocol.RecordError{BatchIndex: index,
					Message: fmt.Sprintf("The subject %s has no schema with the id %d", subject, id)})
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	refused.Err = protocol.Errorf(protocol.ErrInvalidRecord, "%s (confluent.%s.schema.validation)", refused.Records[0].Message, part.name)
	return refused
}

// forEachRecord calls fn for each record of a batch or message set. It returns an error for data that it cannot parse, so that
// no record reaches the log unchecked. It applies the topic's size limits before it decompresses.
func forEachRecord(records []byte, limits *log.Config, fn func(*protocol.Record) error) error {
	for len(records) > 0 {
		h, err := protocol.ParseBatch(records)
		if err != nil || h.Size() > len(records) || h.Magic >= 2 && protocol.CheckBatchCRC(records[:h.Size()]) != nil {
			return protocol.Errorf(protocol.ErrCorruptMessage, "A batch is damaged or incomplete")
		}
		if int64(h.Size()) > int64(limits.MaxMessageSize) {
			return protocol.ErrMessageTooLarge
		}
		if err := protocol.WalkRecordsUpTo(records[:h.Size()], &h, limits.MaxDecompressedRecordSize, fn); errors.Is(err, protocol.ErrDecompressedSize) {
			return protocol.ErrMessageTooLarge
		} else if err != nil {
			return protocol.Errorf(protocol.ErrInvalidRecord, "The schemas of the records cannot be checked: %v", err)
		}
		records = records[h.Size():]
	}
	return nil
}
