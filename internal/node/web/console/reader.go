package console

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
	"github.com/barnabas-broker/barnabas/protocol"
)

// reader reads records of one partition.
type reader struct {
	*pageRequest
	topic   string
	slice   *offsetRange
	find    []byte       // substring to find in the key, the value or a header; empty matches any record
	key     []byte       // exact key to match; empty matches any record
	field   *fieldFilter // nil matches any record
	decoder *decoder
	limit   int
	last    bool // keep the last records, not the first
	budget  *int // bytes that the page may still read

	rows   []recordRow // the matching records, in no particular order
	found  int         // number of records stored in rows, including overwritten ones
	seen   int64
	next   int64 // the offset after the last record examined
	buffer protocol.RecordsBuffer
}

var errEnough = errors.New("enough records")

// run reads the records in the offset range [from, to).
func (r *reader) run(from, to int64) error {
	r.buffer.MaxDecompressedBytes = decompressedBytes
	r.next = from
	for from < to && *r.budget > 0 {
		batches, err := r.fetch(from)
		if err != nil {
			return err
		}
		if len(batches) == 0 {
			return nil
		}
		next, err := r.scanBatches(batches, from, to)
		if errors.Is(err, errEnough) {
			return nil
		}
		if err != nil {
			return err
		}
		if next <= from {
			return nil
		}
		from = next
	}
	return nil
}

func (r *reader) fetch(from int64) ([]byte, error) {
	req := kmsg.NewPtrFetchRequest()
	req.Version = 11
	req.ReplicaID = -1
	req.MaxWaitMillis = remoteWaitMs
	req.MaxBytes = fetchBytes
	req.SessionEpoch = -1
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = r.slice.partition
	p.FetchOffset = from
	p.PartitionMaxBytes = fetchBytes
	p.CurrentLeaderEpoch = -1
	p.LogStartOffset = -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: r.topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, err := sendRequest[*kmsg.FetchResponse](r.cluster, r.slice.leader, req)
	if interbroker.IsTooLarge(err) {
		return nil, fmt.Errorf("the record batch at offset %d is larger than %s, which is too much for this page; %s prints it",
			from, sizeText(MaxResponseBytes), commandLineWithArg("consume", r.topic, "-p", fmt.Sprint(r.slice.partition), "--offset", fmt.Sprint(from), "--exit"))
	}
	if err != nil {
		return nil, err
	}
	if resp.ErrorCode != 0 {
		return nil, protocol.ErrorCode(resp.ErrorCode)
	}
	if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
		return nil, nil
	}
	response := resp.Topics[0].Partitions[0]
	if len(response.RecordBatches) == 0 && response.ErrorCode == 0 && r.isRemote(from) {
		return nil, errors.New("the records are in the object store, which has not sent them yet: load the page again")
	}
	*r.budget -= len(response.RecordBatches)
	return response.RecordBatches, responseError(response.ErrorCode, nil, acl.Read, acl.Topic(r.topic))
}

// remoteWaitMs is how long a fetch waits for the object store. It asks for no minimum of bytes, so it waits for nothing else.
const remoteWaitMs = 3000

// isRemote reports whether the leader says that an offset is below its local part.
func (r *reader) isRemote(offset int64) bool {
	const earliestLocal = -4
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = 8
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: r.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
		{Partition: r.slice.partition, Timestamp: earliestLocal, CurrentLeaderEpoch: -1},
	}}}
	resp, err := sendRequest[*kmsg.ListOffsetsResponse](r.cluster, r.slice.leader, req)
	return err == nil && len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1 && offset < resp.Topics[0].Partitions[0].Offset
}

// scanBatches examines the records of the complete batches in b, and returns the offset after the last of these batches.
func (r *reader) scanBatches(b []byte, from, to int64) (next int64, err error) {
	next = from
	for len(b) > 0 {
		h, err := protocol.ParseBatch(b)
		if errors.Is(err, protocol.ErrBatchTruncated) || (err == nil && h.Size() > len(b)) {
			return next, nil
		}
		if err != nil {
			return next, err
		}
		if !h.IsControl() {
			if err := protocol.WalkRecords(b, &h, &r.buffer, func(record *protocol.Record) error { return r.examineRecord(record, from, to) }); err != nil {
				if errors.Is(err, errEnough) {
					return next, err
				}
				return next, fmt.Errorf("the records from offset %d on cannot be read: %w", h.BaseOffset, err)
			}
		}
		next = max(next, h.NextOffset())
		b = b[h.Size():]
	}
	return next, nil
}

func (r *reader) examineRecord(record *protocol.Record, from, to int64) error {
	*r.budget -= int(record.SizeBytes)
	if record.Offset >= to || *r.budget <= 0 {
		return errEnough
	}
	if record.Offset < from {
		return nil
	}
	r.seen++
	r.slice.oldestMs = min(r.slice.oldestMs, record.Timestamp)
	r.next = record.Offset + 1
	if !r.matches(record) {
		return nil
	}
	switch {
	case len(r.rows) < r.limit:
		r.rows = append(r.rows, r.decoder.rowOf(r.slice.partition, record))
	case !r.last:
		return errEnough
	default: // overwrite the oldest row
		r.rows[r.found%r.limit] = r.decoder.rowOf(r.slice.partition, record)
	}
	r.found++
	return nil
}

// headersUnlessLarge returns the headers of a record, or nil if they exceed headerBytes. A decoded header takes far more memory than
// its encoded form.
func headersUnlessLarge(r *protocol.Record) []protocol.Header {
	if hasLargeHeaders(r) {
		return nil
	}
	return r.AppendHeaders(nil)
}

func hasLargeHeaders(r *protocol.Record) bool {
	return int(r.SizeBytes)-len(r.Key)-len(r.Value) > headerBytes
}

// partsOf returns the key and the value of a record, with the schemas that they or its headers name.
func partsOf(r *protocol.Record) (key, value serde.Part) {
	var keyHeader, valueHeader []byte
	for _, h := range headersUnlessLarge(r) {
		switch string(h.Key) {
		case serde.KeyHeader:
			keyHeader = h.Value
		case serde.ValueHeader:
			valueHeader = h.Value
		}
	}
	return serde.NewPart(r.Key, keyHeader), serde.NewPart(r.Value, valueHeader)
}

func (r *reader) matches(record *protocol.Record) bool {
	if len(r.key) == 0 && len(r.find) == 0 && r.field == nil {
		return true
	}
	key, value := partsOf(record)
	if len(r.key) > 0 && !r.decoder.matchesRawOrDecoded(key, func(b []byte) bool { return bytes.Equal(b, r.key) }) {
		return false
	}
	if r.field != nil && !r.field.matchesValue(r.decoder, value) {
		return false
	}
	has := func(b []byte) bool { return bytes.Contains(b, r.find) }
	if len(r.find) == 0 || r.decoder.matchesRawOrDecoded(key, has) || r.decoder.matchesRawOrDecoded(value, has) {
		return true
	}
	for _, h := range headersUnlessLarge(record) {
		if has(h.Key) || has(h.Value) {
			return true
		}
	}
	return false
}

// headersShown is the maximum number of headers that a page shows for one record.
const headersShown = 100

// rowOf returns a record in the form for a list, without its headers.
func (d *decoder) rowOf(partition int32, record *protocol.Record) recordRow {
	key, value := partsOf(record)
	return recordRow{Partition: partition, Offset: record.Offset, Time: time.UnixMilli(record.Timestamp), Size: int(record.SizeBytes),
		Key: d.decodeForDisplay(key, shownInList, false), Value: d.decodeForDisplay(value, shownInList, false)}
}

// detailRow returns a record in the form for its detail page.
func (d *decoder) detailRow(partition int32, record *protocol.Record) recordRow {
	row := d.rowOf(partition, record)
	key, value := partsOf(record)
	row.Key, row.Value = d.decodeForDisplay(key, shownOfKey, true), d.decodeForDisplay(value, shownOfValue, true)
	headers := headersUnlessLarge(record)
	row.HeadersLeftOut, row.HeadersTooLarge = max(0, len(headers)-headersShown), hasLargeHeaders(record)
	for _, h := range headers[:min(len(headers), headersShown)] {
		row.Headers = append(row.Headers,
			headerRow{escapeUnprintable(string(trimPartialRune(h.Key[:min(len(h.Key), shownOfEach)]))), formatForDisplay(h.Value, shownOfEach, false)})
	}
	return row
}
