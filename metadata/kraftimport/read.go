package kraftimport

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftlog"
	"github.com/barnabas-broker/barnabas/protocol"
)

// DirName is the name of the directory with Apache Kafka's metadata log.
const DirName = "__cluster_metadata-0"

// ErrCorrupt says that the directory does not hold what Apache Kafka writes.
var ErrCorrupt = kraftlog.ErrCorrupt

// ErrNewer reports that the directory was written by a newer Apache Kafka, in a format that this program does not support.
var ErrNewer = kraftlog.ErrNewer

// Metadata is the content of a metadata log.
type Metadata struct {
	// Records recreate the cluster's metadata when they are applied to an empty metadata.Image. They do not include the
	// cluster id, which is in meta.properties and not in the log.
	Records []metadata.Record
	// NextOffset is the offset after the last record read, Epoch the leader epoch of the last batch.
	NextOffset int64
	Epoch      int32
	// Voters are the nodes that replicated the log, in ascending order. It is nil if the directory does not list them.
	Voters []int32
}

// Read reads the metadata log in dir: the newest checkpoint, then the records after it. If the last batch is torn
// (incompletely written), Read stops before it. All other damage is [ErrCorrupt].
func Read(dir fs.FS) (*Metadata, error) {
	entries, err := fs.ReadDir(dir, ".")
	if err != nil {
		return nil, err
	}
	var checkpoint string
	var segments []segment
	end, epoch := int64(0), int32(0) // end offset and epoch of the newest checkpoint
	for _, e := range entries {
		name := e.Name()
		if base, ok := strings.CutSuffix(name, ".log"); ok {
			offset, err := strconv.ParseUint(base, 10, 63)
			if err != nil || len(base) != 20 {
				return nil, fmt.Errorf("%w: file %s", ErrCorrupt, name)
			}
			segments = append(segments, segment{int64(offset), name})
		}
		if offset, e, ok := parseCheckpointName(name); ok && offset >= end {
			checkpoint, end, epoch = name, offset, e
		}
	}
	if len(segments) == 0 && checkpoint == "" {
		return nil, fmt.Errorf("%w: neither a segment nor a checkpoint", ErrCorrupt)
	}
	r := &reader{model: newModel(), checkpointEpoch: epoch, lastEpoch: -1}
	if checkpoint != "" {
		if err := r.readFile(dir, checkpoint, -1, false); err != nil {
			return nil, err
		}
		if r.records.InTransaction() {
			return nil, fmt.Errorf("%w: %s ends within a transaction", ErrCorrupt, checkpoint)
		}
		r.next, r.epoch = end, epoch
	}
	slices.SortFunc(segments, func(a, b segment) int { return strings.Compare(a.name, b.name) })
	if err := r.readSegments(dir, segments); err != nil {
		return nil, err
	}
	if r.voters == nil {
		if r.voters, err = readStaticVoters(dir); err != nil {
			return nil, err
		}
	}
	slices.Sort(r.voters)
	return &Metadata{Records: r.model.records(), NextOffset: r.next, Epoch: r.epoch, Voters: r.voters}, nil
}

type segment struct {
	base int64
	name string
}

// parseCheckpointName reads the end offset and its epoch out of a name like 00000000000000000123-0000000004.checkpoint.
func parseCheckpointName(name string) (offset int64, epoch int32, ok bool) {
	base, ok := strings.CutSuffix(name, ".checkpoint")
	if !ok || len(base) != 31 || base[20] != '-' {
		return 0, 0, false
	}
	end, err := strconv.ParseUint(base[:20], 10, 63)
	e, epochErr := strconv.ParseUint(base[21:], 10, 31)
	return int64(end), int32(e), err == nil && epochErr == nil
}

// reader goes through files batch by batch.
type reader struct {
	model *clusterModel
	next  int64 // offset of the next record of the log
	epoch int32
	// checkpointEpoch is the epoch of the last record that the checkpoint covers, 0 if there is none.
	checkpointEpoch int32
	// isReplaced says that the log goes on after the checkpoint in an older epoch than the checkpoint's. The node had fetched the
	// checkpoint from the leader, and stopped before it removed its own log. Those records were never committed.
	isReplaced bool
	// nextBase is the offset at which the next batch of the segment must begin, and lastEpoch the epoch of the batch before, or -1.
	nextBase  int64
	lastEpoch int32
	// voters come from the last voters record. The slice is nil if the quorum is static.
	voters []int32
	buf    protocol.RecordsBuffer
	batch  []byte

	records kraftlog.Reader
}

func (r *reader) readSegments(dir fs.FS, segments []segment) error {
	for i, s := range segments {
		last := i == len(segments)-1
		if !last && segments[i+1].base <= r.next {
			continue // the checkpoint covers this whole segment
		}
		if s.base > r.next {
			return fmt.Errorf("%w: records from %d to %d are missing", ErrCorrupt, r.next, s.base)
		}
		r.nextBase = s.base
		if err := r.readFile(dir, s.name, r.next, last); err != nil || r.isReplaced {
			return err
		}
	}
	return nil
}

// readFile reads the records of a file, starting at the offset given by from. If from is -1, the file is a checkpoint and
// all its records are read. If last is true, a torn batch at the end of the file is tolerated.
func (r *reader) readFile(dir fs.FS, name string, from int64, last bool) error {
	f, err := dir.Open(name)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // read only
	info, err := f.Stat()
	if err != nil {
		return err
	}
	src, left := bufio.NewReaderSize(f, 64<<10), info.Size()
	for left > 0 {
		batch, h, err := r.readBatch(src, left)
		if last && errors.Is(err, errInvalidBatch) {
			content, readErr := fs.ReadFile(dir, name)
			if readErr != nil || isTornTail(content[min(int64(len(content)), info.Size()-left):]) {
				return readErr
			}
		}
		if err == nil && from >= 0 {
			err = r.checkOrder(&h)
		}
		if err == nil {
			err = r.applyBatch(batch, &h, from)
		}
		if err != nil {
			return fmt.Errorf("%s, %d bytes before its end: %w", name, left, err)
		}
		left -= int64(len(batch))
	}
	return nil
}

// errInvalidBatch means that a batch is cut short or does not match its checksum.
var errInvalidBatch = fmt.Errorf("%w: a batch is incomplete or damaged", ErrCorrupt)

// isTornTail reports whether an interrupted write explains the rest of a file, which begins with an invalid batch. It does if the
// rest is the beginning of one batch, followed only by zeros. A damaged batch may be committed, and so may those after it.
func isTornTail(rest []byte) bool {
	written := len(bytes.TrimRight(rest, "\x00"))
	if written < protocol.BatchOverhead {
		return true
	}
	size := int64(binary.BigEndian.Uint32(rest[8:])) + batchLengthEnd
	if size <= int64(len(rest)) {
		// A whole batch ends with some zeros too, so only the zeros of an unwritten sector count.
		const sectorSize = 512
		if size-int64(written) < sectorSize {
			return false
		}
	}
	// If a shorter batch has the right checksum, the length is damaged.
	const checksumPos, checkedPos = 17, 21
	checksum, table := uint32(0), crc32.MakeTable(crc32.Castagnoli)
	for i := checkedPos; i < len(rest); i++ {
		checksum = crc32.Update(checksum, table, rest[i:i+1])
		if checksum == binary.BigEndian.Uint32(rest[checksumPos:]) {
			return false
		}
	}
	return true
}

// checkOrder verifies the offset and the epoch of a batch of the log, which its checksum does not cover. The log has no gaps,
// and each leader begins its epoch with a control batch.
func (r *reader) checkOrder(h *protocol.RecordBatch) error {
	beginsEpoch := h.LeaderEpoch > r.lastEpoch && (h.IsControl() || r.lastEpoch < 0)
	if h.BaseOffset != r.nextBase || (h.LeaderEpoch != r.lastEpoch && !beginsEpoch) {
		return fmt.Errorf("%w: offset %d of epoch %d follows offset %d of epoch %d", ErrCorrupt, h.BaseOffset, h.LeaderEpoch, r.nextBase-1, r.lastEpoch)
	}
	r.nextBase, r.lastEpoch = h.NextOffset(), h.LeaderEpoch
	return nil
}

const batchLengthEnd = 12 // base offset and length field

func (r *reader) readBatch(src *bufio.Reader, left int64) ([]byte, protocol.RecordBatch, error) {
	var h protocol.RecordBatch
	head, err := src.Peek(batchLengthEnd)
	if err != nil {
		return nil, h, errInvalidBatch
	}
	size := int64(binary.BigEndian.Uint32(head[8:])) + batchLengthEnd
	if size > left || size < protocol.BatchOverhead {
		return nil, h, errInvalidBatch
	}
	// size was checked against the remaining length of the file, so a corrupt value cannot cause a larger allocation.
	r.batch = slices.Grow(r.batch[:0], int(size))[:size]
	if _, err := io.ReadFull(src, r.batch); err != nil {
		return nil, h, err
	}
	h, err = protocol.ParseRecordBatch(r.batch)
	if err != nil || protocol.BatchCRC(r.batch) != h.CRC {
		return nil, h, errInvalidBatch
	}
	return r.batch, h, nil
}

func (r *reader) applyBatch(batch []byte, h *protocol.RecordBatch, from int64) error {
	if from >= 0 && h.LeaderEpoch < r.checkpointEpoch && h.BaseOffset+int64(h.LastOffsetDelta) >= from {
		r.isReplaced = true
	}
	if r.isReplaced {
		return nil // the rest of the segment is still verified, because a damaged epoch looks the same
	}
	r.epoch = max(r.epoch, h.LeaderEpoch)
	err := protocol.WalkRecords(batch, h, &r.buf, func(record *protocol.Record) error {
		if from >= 0 && record.Offset < from {
			return nil
		}
		if h.IsControl() {
			return r.applyVotersRecord(record)
		}
		return r.records.Read(record.Value, r.model.apply)
	})
	if err != nil {
		return err
	}
	if from >= 0 {
		r.next = max(r.next, h.BaseOffset+int64(h.LastOffsetDelta)+1)
	}
	return nil
}
