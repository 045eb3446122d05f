package producer

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// SnapshotSuffix ends the names of producer snapshot files.
const SnapshotSuffix = ".snapshot"

// ErrCorruptSnapshot says that a producer snapshot file cannot be read.
var ErrCorruptSnapshot = errors.New("producer snapshot is corrupt")

// SnapshotEntry is one producer in a snapshot file, which has exactly these fields, in this order and in big-endian.
type SnapshotEntry struct {
	ProducerID       int64
	ProducerEpoch    int16
	LastSequence     int32 // -1 if no data batch is known
	LastOffset       int64 // -1 if no data batch is known
	OffsetDelta      int32 // last offset minus first offset of the last batch
	Timestamp        int64
	CoordinatorEpoch int32
	TxnFirstOffset   int64 // -1 if no transaction is open
}

// SnapshotEntrySize is the size of a [SnapshotEntry] in the file.
const SnapshotEntrySize = 46

// Layout of a snapshot file: version (2 bytes), CRC-32C of the rest of the file (4), entry count (4), then the entries.
const (
	snapshotVersion     = 1
	snapshotCRCPos      = 2
	snapshotCountPos    = 6
	snapshotEntriesPos  = 10
	snapshotMaxFileSize = 1 << 30
)

var castagnoliTable = crc32.MakeTable(crc32.Castagnoli)

// SnapshotName is the file name of the snapshot at an offset.
func SnapshotName(offset int64) string {
	return fmt.Sprintf("%020d%s", offset, SnapshotSuffix)
}

// ParseSnapshotName returns the offset in a snapshot's file name.
func ParseSnapshotName(name string) (int64, bool) {
	digits, ok := strings.CutSuffix(name, SnapshotSuffix)
	if !ok || len(digits) != 20 {
		return 0, false
	}
	offset, err := strconv.ParseUint(digits, 10, 63)
	return int64(offset), err == nil
}

// ParseSnapshot reads the contents of a snapshot file. Its error is
// [ErrCorruptSnapshot], with what is wrong.
func ParseSnapshot(b []byte) ([]SnapshotEntry, error) {
	be := binary.BigEndian
	if len(b) < snapshotEntriesPos {
		return nil, fmt.Errorf("%w: only %d bytes", ErrCorruptSnapshot, len(b))
	}
	if v := int16(be.Uint16(b)); v != snapshotVersion {
		return nil, fmt.Errorf("%w: unknown version %d", ErrCorruptSnapshot, v)
	}
	stored, computed := be.Uint32(b[snapshotCRCPos:]), crc32.Checksum(b[snapshotCountPos:], castagnoliTable)
	if stored != computed {
		return nil, fmt.Errorf("%w: stored checksum %#08x, computed %#08x", ErrCorruptSnapshot, stored, computed)
	}
	count := int32(be.Uint32(b[snapshotCountPos:]))
	if count < 0 || int64(count)*SnapshotEntrySize != int64(len(b)-snapshotEntriesPos) {
		return nil, fmt.Errorf("%w: %d entries in %d bytes", ErrCorruptSnapshot, count, len(b))
	}
	entries := make([]SnapshotEntry, count)
	_, err := binary.Decode(b[snapshotEntriesPos:], be, entries)
	return entries, err
}

// AppendSnapshot appends the contents of a snapshot file to dst.
func AppendSnapshot(dst []byte, entries []SnapshotEntry) []byte {
	be := binary.BigEndian
	start := len(dst)
	dst = slices.Grow(dst, snapshotEntriesPos+len(entries)*SnapshotEntrySize)
	dst = be.AppendUint16(dst, snapshotVersion)
	dst = be.AppendUint32(dst, 0) // placeholder for the checksum, filled in below
	dst = be.AppendUint32(dst, uint32(len(entries)))
	dst, _ = binary.Append(dst, be, entries) // cannot fail: all fields have a fixed size
	be.PutUint32(dst[start+snapshotCRCPos:], crc32.Checksum(dst[start+snapshotCountPos:], castagnoliTable))
	return dst
}

// TakeSnapshot writes a snapshot at the current end offset, unless the last snapshot is already there. It does not sync
// the file. After an error, the next call tries again even if the end offset has not changed.
func (m *StateManager) TakeSnapshot() error {
	if m.endOffset <= m.lastSnapshotOffset {
		return nil
	}
	m.AddSnapshot(m.endOffset)
	if err := vfs.WriteFile(m.fs, m.snapshotPath(m.endOffset), AppendSnapshot(nil, m.snapshotEntries()), false); err != nil {
		return fmt.Errorf("write producer snapshot: %w", err)
	}
	m.lastSnapshotOffset = m.endOffset
	return nil
}

// RewriteSnapshot recreates a snapshot file that is missing or damaged. The caller has rebuilt the partition's state at the snapshot's
// offset, and passes it as the argument `past`. The file is written atomically and durably. The producers in m do not change.
func (m *StateManager) RewriteSnapshot(past *StateManager) error {
	m.AddSnapshot(past.endOffset)
	return vfs.ReplaceFile(m.fs, past.snapshotPath(past.endOffset), AppendSnapshot(nil, past.snapshotEntries()))
}

// SnapshotBelow returns the contents of a snapshot file with the producers whose last batch lies below offset, without
// their transactions.
func (m *StateManager) SnapshotBelow(offset int64) []byte {
	var entries []SnapshotEntry
	for _, e := range m.snapshotEntries() {
		if e.LastOffset >= 0 && e.LastOffset < offset {
			e.CoordinatorEpoch, e.TxnFirstOffset = -1, -1
			entries = append(entries, e)
		}
	}
	return AppendSnapshot(nil, entries)
}

// InstallSnapshot loads the producers of another replica into an empty state that ends at offset. It writes them to a
// snapshot file, atomically and durably.
func (m *StateManager) InstallSnapshot(offset int64, entries []SnapshotEntry, limit HistoryLimit) error {
	m.load(offset, entries, limit)
	m.AddSnapshot(offset)
	if err := vfs.ReplaceFile(m.fs, m.snapshotPath(offset), AppendSnapshot(nil, entries)); err != nil {
		return err
	}
	m.lastSnapshotOffset = offset
	return nil
}

// ReadSnapshot returns the entries of the snapshot file at offset. It does not change the state.
func (m *StateManager) ReadSnapshot(offset int64) ([]SnapshotEntry, error) {
	path := m.snapshotPath(offset)
	b, err := vfs.ReadFile(m.fs, path, snapshotMaxFileSize)
	if vfs.IsUnreadable(err) {
		return nil, fmt.Errorf("%w: %s", ErrCorruptSnapshot, err.Error())
	}
	if err != nil {
		return nil, fmt.Errorf("read producer snapshot: %w", err)
	}
	entries, err := ParseSnapshot(b)
	if err != nil {
		return nil, fmt.Errorf("read producer snapshot %s: %w", path, err)
	}
	return entries, nil
}

// AddSnapshot adds an offset to the list of snapshots. Callers do that before they write the file, because a failed write may leave a
// partial file, and only listed files are deleted later.
func (m *StateManager) AddSnapshot(offset int64) {
	if i, found := slices.BinarySearch(m.snapshots, offset); !found {
		m.snapshots = slices.Insert(m.snapshots, i, offset)
	}
}

func (m *StateManager) snapshotEntries() []SnapshotEntry {
	if m.table == nil {
		return nil
	}
	entries := make([]SnapshotEntry, 0, len(m.table.producers))
	for id, p := range m.table.producers {
		e := SnapshotEntry{
			ProducerID: id, ProducerEpoch: p.epoch, LastSequence: -1, LastOffset: -1,
			Timestamp: p.lastTimestamp, CoordinatorEpoch: p.coordinatorEpoch, TxnFirstOffset: p.txnFirstOffset,
		}
		if b, ok := p.lastBatch(); ok {
			e.LastSequence, e.LastOffset, e.OffsetDelta = b.lastSequence, b.lastOffset, b.offsetDelta
		}
		entries = append(entries, e)
	}
	slices.SortFunc(entries, func(a, b SnapshotEntry) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	return entries
}

func (m *StateManager) snapshotPath(offset int64) string {
	return filepath.Join(m.dir, SnapshotName(offset))
}

// SetSnapshots gives the manager the offsets of the snapshot files in its directory, for
// callers that have listed it anyway.
func (m *StateManager) SetSnapshots(offsets []int64) {
	m.snapshots = slices.Sorted(slices.Values(offsets))
}

// ListSnapshots looks for snapshot files in the directory.
func (m *StateManager) ListSnapshots() error {
	files, err := m.fs.ReadDir(m.dir)
	if err != nil {
		return fmt.Errorf("list producer snapshots: %w", err)
	}
	m.snapshots = nil
	for _, f := range files {
		if offset, ok := ParseSnapshotName(f.Name()); ok && f.Type().IsRegular() {
			m.snapshots = append(m.snapshots, offset)
		}
	}
	slices.Sort(m.snapshots)
	return nil
}

// Snapshots returns the offsets of the snapshot files, ascending.
func (m *StateManager) Snapshots() []int64 { return slices.Clone(m.snapshots) }

// LatestSnapshot is the highest offset of a snapshot file.
func (m *StateManager) LatestSnapshot() (int64, bool) {
	if n := len(m.snapshots); n > 0 {
		return m.snapshots[n-1], true
	}
	return 0, false
}

// TruncateAndReload resets the state for a log that spans logStartOffset to logEndOffset. It deletes the snapshots outside that range. Then
// it loads the newest readable snapshot, unless the state already ends at logEndOffset. The caller must replay the log from EndOffset.
//
// Snapshots at or above the offset `below` are not loaded. Recovery uses that to replay more of the log, if it must rebuild transaction
// indexes. Other callers pass math.MaxInt64.
//
// Unlike Apache Kafka, it keeps a snapshot whose offset is exactly logStartOffset. That snapshot may be the only file that still knows
// the producers of the deleted segments.
func (m *StateManager) TruncateAndReload(logStartOffset, logEndOffset, below int64, limit HistoryLimit) error {
	err := m.RemoveSnapshots(func(offset int64) bool { return offset > logEndOffset || offset < logStartOffset })
	if err != nil {
		return err
	}
	if logEndOffset == m.endOffset {
		m.OnLogStart(logStartOffset)
		return nil
	}
	m.table = nil
	err = m.loadNewestSnapshot(logStartOffset, below, limit)
	if newest, ok := m.LatestSnapshot(); ok {
		m.lastSnapshotOffset = newest
	}
	return err
}

func (m *StateManager) loadNewestSnapshot(logStartOffset, below int64, limit HistoryLimit) error {
	for {
		i, _ := slices.BinarySearch(m.snapshots, below)
		if i == 0 {
			m.lastSnapshotOffset, m.endOffset = logStartOffset, logStartOffset
			return nil
		}
		offset := m.snapshots[i-1]
		entries, err := m.ReadSnapshot(offset)
		if err == nil {
			m.load(offset, entries, limit)
			m.lastSnapshotOffset, m.endOffset = offset, offset
			return nil
		}
		if !errors.Is(err, ErrCorruptSnapshot) && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		m.logger.Warn("producer snapshot cannot be read, the one before it will be used", "partition", m.partition, "offset", offset, "err", err)
		if err := m.RemoveSnapshot(offset); err != nil {
			return err
		}
	}
}

// load adds the producers of the snapshot at offset to the state. A snapshot can hold very many producers that have expired since it was
// written. So load drops the producers with old timestamps, except for about limit.Keep of the latest; see [HistoryLimit].
func (m *StateManager) load(offset int64, entries []SnapshotEntry, limit HistoryLimit) {
	for i := range entries {
		e := &entries[i]
		// If a snapshot lists a producer twice, keep the first entry. Without this check, a second entry without a transaction could
		// replace a first entry with one. The producer could then expire, but its transaction would stay in the list ongoing forever.
		if m.HasProducer(e.ProducerID) {
			continue
		}
		p := newProducer()
		p.epoch, p.coordinatorEpoch, p.lastTimestamp = e.ProducerEpoch, e.CoordinatorEpoch, e.Timestamp
		if e.TxnFirstOffset >= 0 {
			p.txnFirstOffset = e.TxnFirstOffset
		}
		if e.LastOffset >= 0 {
			p.addBatch(batchMetadata{lastOffset: e.LastOffset, timestamp: e.Timestamp, lastSequence: e.LastSequence, offsetDelta: e.OffsetDelta})
		}
		if m.table == nil {
			m.table = &producerTable{producers: make(map[int64]*producer, len(entries))}
		}
		m.table.producers[e.ProducerID] = &p
		m.config.added.Add(1)
		if p.txnFirstOffset >= 0 {
			m.table.ongoing = append(m.table.ongoing, openTxn{producerID: e.ProducerID, firstOffset: p.txnFirstOffset, lastOffset: -1})
		}
		m.PassHistory(offset, limit)
	}
	if m.table != nil {
		slices.SortFunc(m.table.ongoing, func(a, b openTxn) int { return cmp.Compare(a.firstOffset, b.firstOffset) })
	}
}

// TruncateFullyAndStartAt forgets everything and deletes all snapshots.
func (m *StateManager) TruncateFullyAndStartAt(offset int64) error {
	m.table = nil
	m.lastSnapshotOffset, m.endOffset = 0, offset
	return m.RemoveSnapshots(func(int64) bool { return true })
}

// RemoveSnapshotsAfter deletes the snapshots above offset.
func (m *StateManager) RemoveSnapshotsAfter(offset int64) error {
	return m.RemoveSnapshots(func(o int64) bool { return o > offset })
}

// RemoveSnapshot deletes the snapshot at offset, if there is one.
func (m *StateManager) RemoveSnapshot(offset int64) error {
	return m.RemoveSnapshots(func(o int64) bool { return o == offset })
}

// ForgetSnapshot removes the snapshot at offset from the list and returns its path. The caller deletes the file later,
// together with the files of its segment.
func (m *StateManager) ForgetSnapshot(offset int64) (path string, ok bool) {
	i, ok := slices.BinarySearch(m.snapshots, offset)
	if !ok {
		return "", false
	}
	m.snapshots = slices.Delete(m.snapshots, i, i+1)
	return m.snapshotPath(offset), true
}

// RemoveSnapshots deletes the snapshots for which remove returns true and takes them off the list. If an error concerns
// only that one file, it is logged and ignored: the next startup finds the file and checks it again.
func (m *StateManager) RemoveSnapshots(remove func(offset int64) bool) error {
	var errs []error
	m.snapshots = slices.DeleteFunc(m.snapshots, func(offset int64) bool {
		if !remove(offset) {
			return false
		}
		err := m.fs.Remove(m.snapshotPath(offset))
		switch {
		case err == nil, errors.Is(err, os.ErrNotExist):
		case vfs.IsSingleFileError(err):
			m.logger.Warn("a producer snapshot cannot be deleted", "partition", m.partition, "offset", offset, "err", err)
		default:
			errs = append(errs, fmt.Errorf("delete producer snapshot: %w", err))
			return false
		}
		return true
	})
	return errors.Join(errs...)
}
