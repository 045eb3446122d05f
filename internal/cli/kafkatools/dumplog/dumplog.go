// Package dumplog prints the files of a partition as Apache Kafka's kafka-dump-log.sh does: segments, indexes and snapshots. It needs no
// cluster. Package kafkatools parses the tool's flags. The tests that compare its output with Apache's are in package cli.
package dumplog

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/recordjson"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Format is the format of the keys and values in a log.
type Format int

// The formats. All but Plain imply [Options.PrintData].
const (
	Plain           Format = iota // printed as they are
	Offsets                       // __consumer_offsets
	Transactions                  // __transaction_state
	ClusterMetadata               // __cluster_metadata of Apache Kafka
	ShareGroupState               // __share_group_state
)

// NoLimit, as [Options.MaxBytes], reads segments to their end, and reports invalid bytes there.
const NoLimit = 1<<31 - 1

// Options say what [Dump] prints.
type Options struct {
	EachRecord      bool  // print each record, not only each batch
	PrintData       bool  // print each record with its key and value
	SkipMetadata    bool  // leave out the metadata of each record
	VerifyIndexOnly bool  // compare indexes with their logs, without printing them
	IndexSizeOnly   bool  // check only that the size of an index is valid
	MaxBytes        int64 // read at most this many bytes of each segment
	Format          Format
}

// ReadError means that a file cannot be read.
type ReadError struct{ File, Reason string }

// Error implements error.
func (e *ReadError) Error() string { return "cannot read " + e.File + ": " + e.Reason }

// dumper is the state of one call of [Dump].
type dumper struct {
	Options
	decode recordDecoder // nil: keys and values are printed as they are

	out *bufio.Writer
	// mismatches holds the inconsistencies to print at the end, by kind: 0 for offset indexes, 1 for time indexes and 2 for
	// non-consecutive offsets.
	mismatches [3][]string
}

// Dump prints files to stdout, and then the inconsistencies in them to stderr. It stops at the first error, which is a
// [ReadError], says that an index has an invalid size, or comes from stdout.
func Dump(files []string, options Options, stdout, stderr io.Writer) error {
	o := dumper{Options: options, out: bufio.NewWriter(stdout)}
	defer o.out.Flush() //nolint:errcheck // matters only after another error
	switch o.Format {
	case Offsets:
		o.decode = decodeCoordinatorRecord(recordjson.Groups)
	case Transactions:
		o.decode = decodeCoordinatorRecord(recordjson.Transactions)
	case ClusterMetadata:
		o.decode = decodeMetadataRecord
	case ShareGroupState:
		o.decode = decodeCoordinatorRecord(recordjson.Shares)
	}
	o.PrintData = o.PrintData || o.Format != Plain
	for _, file := range files {
		fmt.Fprintln(o.out, "Dumping", file)
		if err := o.dump(file); err != nil {
			return err
		}
	}
	if err := o.out.Flush(); err != nil {
		return err
	}
	for _, line := range slices.Concat(o.mismatches[:]...) {
		fmt.Fprintln(stderr, line)
	}
	return nil
}

func (o *dumper) dump(file string) error {
	switch filepath.Ext(file) {
	case ".log", ".checkpoint":
		return o.dumpSegment(file)
	case ".index":
		return o.dumpIndex(file, 8)
	case ".timeindex":
		return o.dumpIndex(file, 12)
	case ".snapshot":
		return o.dumpProducerSnapshot(file)
	case ".txnindex":
		return o.dumpTxnIndex(file)
	}
	fmt.Fprintln(o.out, "Ignoring unknown file", file)
	return nil
}

// parseBaseOffset returns the base offset of a segment, parsed from the name of one of its files.
func parseBaseOffset(file string) (int64, error) {
	name, _, _ := strings.Cut(filepath.Base(file), ".")
	base, err := strconv.ParseInt(name, 10, 64)
	if err != nil {
		return 0, &ReadError{File: file, Reason: "its name does not begin with an offset"}
	}
	return base, nil
}

func (o *dumper) dumpSegment(file string) error {
	if m := checkpointName().FindStringSubmatch(filepath.Base(file)); m != nil {
		end, _ := strconv.ParseInt(m[1], 10, 64)
		epoch, _ := strconv.Atoi(m[2])
		fmt.Fprintf(o.out, "Snapshot end offset: %d, epoch: %d\n", end, epoch)
	} else if base, err := parseBaseOffset(file); err != nil {
		return err
	} else {
		fmt.Fprintln(o.out, "Log starting offset:", base)
	}
	last, gaps := int64(-1), []string(nil)
	size, read, err := eachBatch(file, o.MaxBytes, func(position int64, batch []byte, h *protocol.RecordBatch) error {
		o.printBatch(position, batch, h)
		if !o.EachRecord && !o.PrintData {
			return nil
		}
		err := protocol.WalkRecords(batch, h, nil, func(r *protocol.Record) error {
			if last >= 0 && r.Offset != last+1 {
				gaps = append(gaps, fmt.Sprintf("  %d is followed by %d", last, r.Offset))
			}
			last = r.Offset
			o.printRecord(h, r)
			return nil
		})
		if err != nil {
			fmt.Fprintf(o.out, "| the records of this batch cannot be read: %v\n", err)
		}
		return nil
	})
	if err == nil && read < size && o.MaxBytes == NoLimit {
		fmt.Fprintf(o.out, "Found %d invalid bytes at the end of %s\n", size-read, filepath.Base(file))
	}
	o.noteInconsistencies(2, "Non-consecutive offsets in ", file, gaps)
	return err
}

// noteInconsistencies records the inconsistencies found in a file, so that they can be printed at the end.
func (o *dumper) noteInconsistencies(kind int, title, file string, lines []string) {
	if len(lines) == 0 {
		return
	}
	if full, err := filepath.Abs(file); err == nil {
		file = full
	}
	o.mismatches[kind] = append(append(o.mismatches[kind], title+file), lines...)
}

// eachBatch calls fn for each batch of a segment. It returns the size of the file and the position at which the last
// complete batch ends.
func eachBatch(file string, most int64, fn func(position int64, batch []byte, h *protocol.RecordBatch) error) (size, position int64, err error) {
	unreadable := func(err error) error { return &ReadError{File: file, Reason: err.Error()} }
	f, err := os.Open(file)
	if err != nil {
		return 0, 0, unreadable(err)
	}
	defer f.Close() //nolint:errcheck // read only
	info, err := f.Stat()
	if err != nil {
		return 0, 0, unreadable(err)
	}
	size = info.Size()
	r := bufio.NewReaderSize(f, 1<<20)
	var batch []byte
	for position < min(size, most) {
		head, err := r.Peek(protocol.BatchMagicPos + 1)
		if err != nil {
			break
		}
		_, _, length, err := protocol.PeekBatch(head)
		if err != nil || position+int64(length) > min(size, most) {
			break
		}
		batch = slices.Grow(batch[:0], length)[:length]
		if _, err := io.ReadFull(r, batch); err != nil {
			return size, position, unreadable(err)
		}
		h, err := protocol.ParseBatch(batch)
		if err != nil {
			break
		}
		if err := fn(position, batch, &h); err != nil {
			return size, position, err
		}
		position += int64(length)
	}
	return size, position, nil
}

func timestampType(h *protocol.RecordBatch) string {
	switch {
	case h.Magic == 0:
		return "NoTimestampType"
	case h.TimestampType() == protocol.LogAppendTime:
		return "LogAppendTime"
	}
	return "CreateTime"
}

func codecName(codec protocol.Codec) string {
	names := [...]string{"none", "gzip", "snappy", "lz4", "zstd"}
	if int(codec) < len(names) {
		return names[codec]
	}
	if codec == protocol.CodecSealed {
		return "encrypted"
	}
	return fmt.Sprintf("unknown(%d)", codec)
}

func (o *dumper) printBatch(position int64, batch []byte, h *protocol.RecordBatch) {
	if h.Magic >= 2 {
		horizon := "OptionalLong.empty"
		if ms, ok := h.DeleteHorizon(); ok {
			horizon = fmt.Sprintf("OptionalLong[%d]", ms)
		}
		fmt.Fprintf(o.out, "baseOffset: %d lastOffset: %d count: %d baseSequence: %d lastSequence: %d producerId: %d producerEpoch: %d partitionLeaderEpoch: %d "+
			"isTransactional: %t isControl: %t deleteHorizonMs: %s", h.BaseOffset, h.LastOffset(), h.RecordCount, h.BaseSequence, h.LastSequence(),
			h.ProducerID, h.ProducerEpoch, h.LeaderEpoch, h.IsTransactional(), h.IsControl(), horizon)
	} else {
		fmt.Fprintf(o.out, "offset: %d", h.LastOffset())
	}
	fmt.Fprintf(o.out, " position: %d %s: %d size: %d magic: %d compresscodec: %s crc: %d isvalid: %t\n",
		position, timestampType(h), h.MaxTimestamp, len(batch), h.Magic, codecName(h.Codec()), h.CRC, protocol.CheckCRC(batch) == nil)
}

func (o *dumper) printRecord(h *protocol.RecordBatch, r *protocol.Record) {
	length := func(b []byte) int {
		if b == nil {
			return -1
		}
		return len(b)
	}
	showsData := o.PrintData && !h.IsControl()
	if !o.SkipMetadata || (showsData && (r.Key != nil || r.Value != nil)) {
		o.out.WriteByte('|')
	}
	if !o.SkipMetadata {
		fmt.Fprintf(o.out, " offset: %d %s: %d keySize: %d valueSize: %d", r.Offset, timestampType(h), r.Timestamp, length(r.Key), length(r.Value))
		if h.Magic >= 2 {
			var keys []string
			for _, header := range r.AppendHeaders(nil) {
				keys = append(keys, string(header.Key))
			}
			fmt.Fprintf(o.out, " sequence: %d headerKeys: [%s]", r.Sequence, strings.Join(keys, ","))
		}
		if h.IsControl() {
			o.out.WriteString(describeControl(r))
		}
	}
	if showsData {
		key, value := r.Key, r.Value
		if o.decode != nil {
			key, value = o.decode(r)
		}
		if key != nil {
			o.out.WriteString(" key: " + decodeUTF8LikeJava(key))
		}
		if value != nil {
			o.out.WriteString(" payload: " + decodeUTF8LikeJava(value))
		}
	}
	o.out.WriteByte('\n')
}

// batchSummary holds the position, last offset and maximum timestamp of a batch, to check index entries against.
type batchSummary struct{ position, last, timestamp int64 }

// dumpIndex prints an offset index (8 bytes per entry) or a time index (12 bytes per entry) and compares it with its log.
func (o *dumper) dumpIndex(file string, entrySize int) error {
	base, err := parseBaseOffset(file)
	if err != nil {
		return err
	}
	content, err := os.ReadFile(file)
	if err != nil {
		return &ReadError{File: file, Reason: err.Error()}
	}
	isTime := entrySize == 12
	if len(content) == 0 && !isTime {
		fmt.Fprintln(o.out, file, "is empty.")
		return nil
	}
	if o.IndexSizeOnly {
		if len(content)%entrySize != 0 {
			return fmt.Errorf("%s has %d bytes, which is not a multiple of %d", file, len(content), entrySize)
		}
		fmt.Fprintln(o.out, file, "passed sanity check.")
		return nil
	}
	var batches []batchSummary
	log := strings.TrimSuffix(file, filepath.Ext(file)) + ".log"
	if _, _, err := eachBatch(log, 1<<62, func(position int64, _ []byte, h *protocol.RecordBatch) error {
		batches = append(batches, batchSummary{position: position, last: h.LastOffset(), timestamp: h.MaxTimestamp})
		return nil
	}); err != nil {
		return err
	}
	var wrong []string
	for i := 0; i+entrySize <= len(content); i += entrySize {
		entry := content[i:]
		if isTime {
			timestamp, offset := int64(binary.BigEndian.Uint64(entry)), base+int64(binary.BigEndian.Uint32(entry[8:]))
			if i > 0 && offset == base {
				break // preallocated space after the last entry
			}
			at := sort.Search(len(batches), func(i int) bool { return batches[i].last >= offset })
			if at < len(batches) && batches[at].timestamp != timestamp {
				wrong = append(wrong, fmt.Sprintf("  Index timestamp: %d, log timestamp: %d", timestamp, batches[at].timestamp))
			}
			if !o.VerifyIndexOnly {
				fmt.Fprintf(o.out, "timestamp: %d offset: %d\n", timestamp, offset)
			}
			continue
		}
		offset, position := base+int64(binary.BigEndian.Uint32(entry)), int64(binary.BigEndian.Uint32(entry[4:]))
		if i > 0 && offset == base {
			break
		}
		at := sort.Search(len(batches), func(i int) bool { return batches[i].position >= position })
		if at < len(batches) && batches[at].last != offset {
			wrong = append(wrong, fmt.Sprintf("  Index offset: %d, log offset: %d", offset, batches[at].last))
		}
		if !o.VerifyIndexOnly {
			fmt.Fprintf(o.out, "offset: %d position: %d\n", offset, position)
		}
	}
	if isTime {
		o.noteInconsistencies(1, "Found timestamp mismatch in :", file, wrong)
	} else {
		o.noteInconsistencies(0, "Mismatches in :", file, wrong)
	}
	return nil
}
