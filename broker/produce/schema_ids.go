package produce

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

const (
	// schemaWait is how long one request may wait for the schema registry. Its connection reads no further request in that
	// time; other connections do not wait.
	schemaWait = 3 * time.Second
	// maxSchemaIDs bounds the different ids in the keys, and in the values, of one batch.
	maxSchemaIDs = 1000
	// maxNamedRecords bounds the records that a refusal names.
	maxNamedRecords = 1000
)

// schemaChecks says which parts of a topic's records must name a schema: confluent.key.schema.validation and
// confluent.value.schema.validation.
type schemaChecks struct{ keys, values bool }

func (h *Handlers) schemaChecksOf(image *metadata.Image, topic string) (c schemaChecks) {
	if own := image.Config(metadata.TopicResource, topic); len(own) > 0 && topic != metadata.SchemasTopic {
		c.keys, c.values = h.Config().TopicSchemaValidation(own)
	}
	return c
}

// schemaID returns the id in a key or a value as Confluent's serializers write it: a byte 0, then four bytes. It returns 0,
// which no schema has, for other data.
func schemaID(data []byte) int32 {
	if len(data) < 5 || data[0] != 0 {
		return 0
	}
	return max(0, int32(binary.BigEndian.Uint32(data[1:])))
}

// checkedPart is the keys or the values of a batch.
type checkedPart struct {
	name    string // key or value
	of      func(*protocol.Record) []byte
	unknown map[int32]bool // first all ids that the batch has
}

// checkSchemaIDs refuses records unless each key or value that is checked and not null names a schema of the topic's
// subject. It reads the records before it asks the registry, because a walk may hold one of the few turns to decompress.
func (p *produce) checkSchemaIDs(checks schemaChecks, topic string, records []byte) error {
	if err := protocol.CheckProduceShape(records, p.r.Version); err != nil {
		return err
	}
	var parts []checkedPart
	if checks.keys {
		parts = append(parts, checkedPart{"key", func(r *protocol.Record) []byte { return r.Key }, map[int32]bool{}})
	}
	if checks.values {
		parts = append(parts, checkedPart{"value", func(r *protocol.Record) []byte { return r.Value }, map[int32]bool{}})
	}
	err := walkAll(records, func(r *protocol.Record) error {
		for _, part := range parts {
			if data := part.of(r); data != nil {
				if part.unknown[schemaID(data)] = true; len(part.unknown) > maxSchemaIDs {
					return fmt.Errorf("they name more than %d schemas", maxSchemaIDs)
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
			if err := p.removeKnown(subject, part.unknown); err != nil {
				// Clients retry after this error, without a metadata request.
				return protocol.Errorf(protocol.ErrNotEnoughReplicas, "The schemas of the subject %s cannot be read now: %v", subject, err)
			}
		}
		if len(part.unknown) > 0 {
			return part.refusal(subject, records)
		}
	}
	return nil
}

// keepPlace keeps a producer's later batches from being appended before one that the producer will send again.
func keepPlace(partition *replication.Partition, records []byte) {
	h, err := protocol.ParseRecordBatch(records)
	if err != nil || !h.HasProducerID() {
		return
	}
	if l, _, err := partition.Leader(-1); err == nil {
		l.NoteRefused(h.ProducerID, h.ProducerEpoch, h.BaseSequence)
	}
}

func (p *produce) removeKnown(subject string, ids map[int32]bool) error {
	if p.schemaDeadline.IsZero() {
		p.schemaDeadline = time.Now().Add(schemaWait)
	}
	ctx, cancel := context.WithDeadline(p.r.Context(), p.schemaDeadline)
	defer cancel()
	return p.h.removeKnownSchemas(ctx, subject, ids)
}

// refusal returns the error that names the records with unknown ids. If some have no id, the registry has not been asked,
// and it names only those.
func (part *checkedPart) refusal(subject string, records []byte) error {
	refused := &protocol.InvalidRecordsError{}
	index := int32(-1)
	err := walkAll(records, func(r *protocol.Record) error {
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

// walkAll calls fn for the records of a batch or of a message set. What it cannot read is refused, so that no record
// reaches the log unchecked.
func walkAll(records []byte, fn func(*protocol.Record) error) error {
	for len(records) > 0 {
		h, err := protocol.ParseBatch(records)
		if err != nil || h.Size() > len(records) || h.Magic >= 2 && protocol.CheckBatchCRC(records[:h.Size()]) != nil {
			return protocol.Errorf(protocol.ErrCorruptMessage, "A batch is damaged or incomplete")
		}
		if err := protocol.WalkRecords(records[:h.Size()], &h, nil, fn); errors.Is(err, protocol.ErrDecompressedSize) {
			return protocol.ErrMessageTooLarge
		} else if err != nil {
			return protocol.Errorf(protocol.ErrInvalidRecord, "The schemas of the records cannot be checked: %v", err)
		}
		records = records[h.Size():]
	}
	return nil
}
