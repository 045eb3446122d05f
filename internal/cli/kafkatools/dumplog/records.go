package dumplog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"regexp"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/internal/cli/recordjson"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// recordDecoder returns the printable key and value of a record from one of the brokers' internal logs. A nil result is not
// printed.
type recordDecoder func(*protocol.Record) (key, value []byte)

// decodeCoordinatorRecord returns the decoder of a coordinator's log. Keys begin with the type of the
// record, values with a version.
func decodeCoordinatorRecord(family recordjson.Family) recordDecoder {
	return func(r *protocol.Record) (key, value []byte) {
		if len(r.Key) < 2 {
			return fmt.Appendf(nil, "Error at offset %d, skipping. The record has no type.", r.Offset), nil
		}
		kind := int16(binary.BigEndian.Uint16(r.Key))
		key, err := recordjson.Append(fmt.Appendf(nil, `{"type":"%d","data":`, kind), family, kind, true, 0, r.Key[2:])
		if errors.Is(err, recordjson.ErrUnknown) {
			return fmt.Appendf(nil, "Unknown record type %d at offset %d, skipping.", kind, r.Offset), nil
		}
		value = []byte("<DELETE>")
		if err == nil && r.Value != nil {
			if len(r.Value) < 2 {
				err = errors.New("the value has no version")
			} else {
				version := int16(binary.BigEndian.Uint16(r.Value))
				value, err = recordjson.Append(fmt.Appendf(nil, `{"version":"%d","data":`, version), family, kind, false, version, r.Value[2:])
				value = append(value, '}')
			}
		}
		if err != nil {
			return fmt.Appendf(nil, "Error at offset %d, skipping. %v", r.Offset, err), nil
		}
		return append(key, '}'), value
	}
}

// decodeMetadataRecord decodes a record of Apache Kafka's metadata log. The value begins with the frame version, the record
// type and the record version.
func decodeMetadataRecord(r *protocol.Record) (key, value []byte) {
	in := protocol.NewReader(r.Value)
	in.Uvarint()
	kind, version := int16(in.Uvarint()), int16(in.Uvarint())
	err := in.Err()
	if err == nil {
		value = fmt.Appendf(nil, `{"type":"%s","version":%d,"data":`, recordjson.MetadataName(kind), version)
		value, err = recordjson.Append(value, recordjson.Metadata, kind, false, version, r.Value[in.Pos():])
	}
	if err != nil {
		return nil, fmt.Appendf(nil, "Error at %d, skipping. %v", r.Offset, err)
	}
	return nil, append(value, '}')
}

// quorumRecords maps the control record types of a metadata log to the names that kafka-dump-log prints.
var quorumRecords = map[int16]string{2: "LeaderChange:", 3: "SnapshotHeader", 4: "SnapshotFooter", 5: "KRaftVersion", 6: "KRaftVoters"}

// describeControl describes the content of a control record.
func describeControl(r *protocol.Record) string {
	kind, err := protocol.ParseControlType(r.Key)
	if err != nil {
		return ""
	}
	if marker, err := protocol.ParseEndTxnMarker(r.Key, r.Value); err == nil {
		return fmt.Sprintf(" endTxnMarker: %s coordinatorEpoch: %d", kind, marker.CoordinatorEpoch)
	}
	if name := quorumRecords[int16(kind)]; name != "" && len(r.Value) >= 2 {
		if text, err := recordjson.Append(nil, recordjson.Control, int16(kind), false, int16(binary.BigEndian.Uint16(r.Value)), r.Value); err == nil {
			return " " + name + " " + string(text)
		}
	}
	return fmt.Sprintf(" controlType: %s(%d)", kind, kind)
}

// checkpointName matches the file name of a metadata snapshot, and captures its end offset and epoch.
var checkpointName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(\d{20})-(\d{10})\.checkpoint$`)
})

// dumpProducerSnapshot prints a producer state snapshot.
func (o *dumper) dumpProducerSnapshot(file string) error {
	content, err := os.ReadFile(file)
	if err != nil {
		return &ReadError{File: file, Reason: err.Error()}
	}
	producers, err := log.ParseProducerSnapshot(content)
	if err != nil {
		return &ReadError{File: file, Reason: err.Error()}
	}
	for _, p := range producers {
		transaction := "OptionalLong.empty"
		if p.TxnFirstOffset >= 0 {
			transaction = fmt.Sprintf("OptionalLong[%d]", p.TxnFirstOffset)
		}
		fmt.Fprintf(o.out, "producerId: %d producerEpoch: %d coordinatorEpoch: %d currentTxnFirstOffset: %s lastTimestamp: %d",
			p.ProducerID, p.ProducerEpoch, p.CoordinatorEpoch, transaction, p.Timestamp)
		if p.LastOffset >= 0 {
			first := (p.LastSequence - p.OffsetDelta) & math.MaxInt32 // sequence numbers wrap around to 0
			fmt.Fprintf(o.out, " firstSequence: %d lastSequence: %d lastOffset: %d offsetDelta: %d timestamp: %d",
				first, p.LastSequence, p.LastOffset, p.OffsetDelta, p.Timestamp)
		}
		fmt.Fprintln(o.out)
	}
	return nil
}

// dumpTxnIndex prints an index of aborted transactions.
func (o *dumper) dumpTxnIndex(file string) error {
	content, err := os.ReadFile(file)
	if err != nil {
		return &ReadError{File: file, Reason: err.Error()}
	}
	aborted, err := log.ParseTxnIndex(content)
	for _, t := range aborted {
		fmt.Fprintf(o.out, "version: 0 producerId: %d firstOffset: %d lastOffset: %d lastStableOffset: %d\n",
			t.ProducerID, t.FirstOffset, t.LastOffset, t.LastStableOffset)
	}
	if err != nil {
		return &ReadError{File: file, Reason: err.Error()}
	}
	return nil
}

// decodeUTF8LikeJava decodes bytes as Java does: each invalid or truncated UTF-8 sequence becomes a single U+FFFD.
func decodeUTF8LikeJava(b []byte) string {
	var s strings.Builder
	for len(b) > 0 {
		c, size := utf8.DecodeRune(b)
		for c == utf8.RuneError && size < len(b) && !utf8.FullRune(b[:size+1]) {
			size++
		}
		s.WriteRune(c)
		b = b[size:]
	}
	return s.String()
}
