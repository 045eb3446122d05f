package checkpoint

import (
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// LeaderEpochsName is the file in a log's directory that holds its leader epochs.
const LeaderEpochsName = "leader-epoch-checkpoint"

// EpochEntry says at which offset a leader epoch began.
type EpochEntry struct {
	Epoch       int32
	StartOffset int64
}

// EpochCache records the offset at which each leader epoch of a partition began. Both epochs and offsets are
// strictly increasing. A follower uses it to find where its log diverges from the leader's (KIP-101).
//
// Reading takes no lock. The methods that change the cache are called with the log's lock held. [EpochCache.Write]
// writes the file and does not need that lock. The file only needs to be current up to the recovery point,
// because recovery reads later epochs from the batch headers.
type EpochCache struct {
	entries  atomic.Pointer[[]EpochEntry] // never changed in place; nil if there are none
	flushMu  sync.Mutex                   // held while the file is written
	flushed  *[]EpochEntry                // what the file holds; guarded by flushMu
	blank    bool                         // the file had no bytes when it was opened
	verified bool                         // the file had a correct checksum when it was opened
	retired  bool                         // no more writes: the file's name may belong to another log now
}

// OpenEpochCache reads the file in dir; without one the cache is empty.
func OpenEpochCache(fsys vfs.FS, dir string) (*EpochCache, error) {
	path := filepath.Join(dir, LeaderEpochsName)
	b, err := readCheckpointFile(fsys, path)
	if err != nil {
		return nil, err
	}
	c := &EpochCache{}
	read, err := ParseEpochs(b)
	if err == nil {
		read, c.verified, err = splitEpochChecksum(read)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	for _, e := range read {
		c.AssignEntry(e)
	}
	c.flushed, c.blank = c.entries.Load(), len(b) == 0
	return c, nil
}

// NewEpochCacheForRebuild returns an empty cache that replaces a damaged file. The next flush overwrites that file, even if no epoch has
// been added to the cache by then.
func NewEpochCacheForRebuild() *EpochCache { return &EpochCache{flushed: new([]EpochEntry)} }

// WasBlank reports whether the file was missing or had no bytes when it was opened.
func (c *EpochCache) WasBlank() bool { return c.blank }

// WasVerified reports whether the file had a correct checksum when it was opened.
func (c *EpochCache) WasVerified() bool { return c.verified }

// The checksum of the epochs is stored in place of an offset; see withEpochChecksum. epochChecksumBase is added to it, so that it is higher
// than any real offset.
const epochChecksumBase = 9_000_000_000_000_000_000

// withEpochChecksum returns the entries to write to the file: the given ones, and an extra entry with their checksum. The extra
// entry repeats the newest epoch, and has the checksum in place of the offset. Apache Kafka ignores it, as it ignores any entry
// that repeats the newest epoch with a higher offset.
func withEpochChecksum(entries []EpochEntry) []EpochEntry {
	if len(entries) == 0 {
		return nil
	}
	checksum := int64(crc32.Checksum(AppendEpochs(nil, entries), castagnoliTable))
	return append(slices.Clip(entries), EpochEntry{Epoch: entries[len(entries)-1].Epoch, StartOffset: epochChecksumBase + checksum})
}

// splitEpochChecksum verifies the entries of a file, and returns them without the checksum entry. A file that Apache Kafka wrote
// has no such entry, so isVerified is false.
func splitEpochChecksum(entries []EpochEntry) (_ []EpochEntry, isVerified bool, err error) {
	last := len(entries) - 1
	if last < 1 || (entries[last].Epoch != entries[last-1].Epoch && entries[last].StartOffset < epochChecksumBase) {
		return entries, false, nil
	}
	if !slices.Equal(entries, withEpochChecksum(entries[:last])) {
		return nil, false, errCheckpointChecksum
	}
	return entries[:last], true, nil
}

// ParseEpochs reads the contents of a file of leader epochs. A checksum is returned as the last entry.
func ParseEpochs(b []byte) ([]EpochEntry, error) {
	var entries []EpochEntry
	err := parseCheckpoint(b, 2, func(fields [][]byte) error {
		epoch, err := parseInt(fields[0], 32)
		if err != nil || epoch < 0 {
			return fmt.Errorf("%q is not a leader epoch", fields[0])
		}
		offset, err := parseInt(fields[1], 64)
		if err != nil || offset < 0 {
			return fmt.Errorf("%q is not an offset", fields[1])
		}
		entries = append(entries, EpochEntry{Epoch: int32(epoch), StartOffset: offset})
		return nil
	})
	return entries, err
}

// AppendEpochs appends the contents of a file of leader epochs to dst. It adds no checksum.
func AppendEpochs(dst []byte, entries []EpochEntry) []byte {
	dst = fmt.Appendf(dst, "%d\n%d\n", checkpointVersion, len(entries))
	for _, e := range entries {
		dst = fmt.Appendf(dst, "%d %d\n", e.Epoch, e.StartOffset)
	}
	return dst
}

// Write writes the file in dir if it is not up to date. Unless sync is set, a power cut can leave an empty file until the
// caller has synced the whole file system.
func (c *EpochCache) Write(fsys vfs.FS, dir string, sync bool) error {
	c.flushMu.Lock()
	defer c.flushMu.Unlock()
	entries := c.entries.Load()
	if entries == c.flushed || c.retired {
		return nil
	}
	path, b := filepath.Join(dir, LeaderEpochsName), AppendEpochs(nil, withEpochChecksum(c.Entries()))
	var err error
	if sync {
		err = vfs.ReplaceFile(fsys, path, b)
	} else if err = vfs.WriteFile(fsys, path+".tmp", b, false); err == nil {
		err = fsys.Rename(path+".tmp", path)
	}
	if err != nil {
		return fmt.Errorf("write leader epochs: %w", err)
	}
	c.flushed = entries
	return nil
}

// DisableWrites prevents all further writes of the file, and waits for a write that is under way.
func (c *EpochCache) DisableWrites() {
	c.flushMu.Lock()
	defer c.flushMu.Unlock()
	c.retired = true
}

// Entries returns all entries, oldest first. They must not be changed.
func (c *EpochCache) Entries() []EpochEntry {
	if e := c.entries.Load(); e != nil {
		return *e
	}
	return nil
}

// SetEntries replaces all entries with those of another cache. It keeps the slice, which must not be changed afterwards.
func (c *EpochCache) SetEntries(entries []EpochEntry) {
	if len(entries) == 0 {
		c.entries.Store(nil)
		return
	}
	c.entries.Store(&entries)
}

// AssignEntry records that the batch at an offset belongs to an epoch. If the epoch already has a lower start offset,
// it keeps that one. It removes the entries that contradict the new one: later epochs, and epochs that begin at the
// offset or after it. It reports whether anything changed. Most calls repeat the newest epoch and cost only one atomic
// load.
//
// An epoch may be older than the newest entry. A follower assigns the epochs of all batches of a fetch before it writes
// them. If the write fails, it fetches the same batches and assigns their epochs again, starting with the oldest.
func (c *EpochCache) AssignEntry(e EpochEntry) bool {
	entries := c.Entries()
	if n := len(entries); n > 0 && entries[n-1].Epoch == e.Epoch && e.StartOffset >= entries[n-1].StartOffset {
		return false
	}
	keep := len(entries)
	for keep > 0 && (entries[keep-1].Epoch > e.Epoch || entries[keep-1].StartOffset >= e.StartOffset) {
		keep--
	}
	if keep > 0 && entries[keep-1].Epoch == e.Epoch {
		c.SetEntries(entries[:keep])
		return true
	}
	c.SetEntries(append(slices.Clone(entries[:keep]), e))
	return true
}

// AssignRecovered records the leader epoch of a batch that recovery has found in the log. If the cache has a different epoch for the
// batch's offset, the entries at and after that offset are out of date and are removed.
func (c *EpochCache) AssignRecovered(epoch int32, baseOffset int64) {
	if epoch < 0 || c.EpochForOffset(baseOffset) == epoch {
		return
	}
	c.TruncateFromEnd(baseOffset)
	if c.LatestEpoch() != epoch {
		c.AssignEntry(EpochEntry{Epoch: epoch, StartOffset: baseOffset})
	}
}

// ReplaceRange replaces the cached entries in the offset range [entries[0].StartOffset, endOffset) with the given entries.
func (c *EpochCache) ReplaceRange(entries []EpochEntry, endOffset int64) {
	if len(entries) == 0 {
		return
	}
	var all []EpochEntry
	for _, e := range c.Entries() {
		if e.StartOffset < entries[0].StartOffset && e.Epoch < entries[0].Epoch {
			all = append(all, e)
		}
	}
	for _, e := range entries {
		if e.StartOffset < endOffset {
			all = append(all, e)
		}
	}
	for _, e := range c.Entries() {
		if n := len(all); e.StartOffset >= endOffset && (n == 0 || e.Epoch > all[n-1].Epoch) {
			all = append(all, e)
		}
	}
	if !slices.Equal(all, c.Entries()) {
		c.SetEntries(all)
	}
}

// UnwrittenCount returns the number of newest entries that the file lacks.
func (c *EpochCache) UnwrittenCount() int {
	c.flushMu.Lock()
	defer c.flushMu.Unlock()
	entries, known := c.Entries(), 0
	if c.flushed != nil {
		for known < min(len(entries), len(*c.flushed)) && entries[known] == (*c.flushed)[known] {
			known++
		}
	}
	return len(entries) - known
}

// LatestEpoch is the newest epoch, or -1.
func (c *EpochCache) LatestEpoch() int32 {
	if entries := c.Entries(); len(entries) > 0 {
		return entries[len(entries)-1].Epoch
	}
	return -1
}

// EndOffsetFor returns where the requested epoch ends. foundEpoch is the largest known epoch that is not above the requested one. endOffset
// is the offset at which the next epoch begins, or logEndOffset if there is no next epoch.
//
// If the requested epoch is older than all known epochs, its records are gone. The results are then the requested epoch and the start
// offset of the oldest known epoch. If the requested epoch is -1, or newer than all known epochs, both results are -1.
func (c *EpochCache) EndOffsetFor(epoch int32, logEndOffset int64) (foundEpoch int32, endOffset int64) {
	entries := c.Entries()
	n := len(entries)
	if epoch == -1 || n == 0 || epoch > entries[n-1].Epoch {
		return -1, -1
	}
	if epoch == entries[n-1].Epoch {
		return epoch, logEndOffset
	}
	next, _ := slices.BinarySearchFunc(entries, epoch+1, func(e EpochEntry, epoch int32) int { return int(e.Epoch) - int(epoch) })
	if next == 0 {
		return epoch, entries[0].StartOffset
	}
	return entries[next-1].Epoch, entries[next].StartOffset
}

// EpochForOffset is the epoch in which the record at offset was written, or -1.
func (c *EpochCache) EpochForOffset(offset int64) int32 {
	for _, e := range slices.Backward(c.Entries()) { // most callers ask for the newest epoch
		if e.StartOffset <= offset {
			return e.Epoch
		}
	}
	return -1
}

// TruncateFromEnd removes the epochs that begin at or after endOffset.
func (c *EpochCache) TruncateFromEnd(endOffset int64) bool {
	entries := c.Entries()
	keep := len(entries)
	for keep > 0 && endOffset >= 0 && entries[keep-1].StartOffset >= endOffset {
		keep--
	}
	if keep == len(entries) {
		return false
	}
	c.SetEntries(slices.Clone(entries[:keep]))
	return true
}

// TruncateFromStart removes the epochs that ended before startOffset. The epoch that contains startOffset is changed to
// begin there.
func (c *EpochCache) TruncateFromStart(startOffset int64) bool {
	entries := c.Entries()
	below := 0
	for below < len(entries) && entries[below].StartOffset <= startOffset {
		below++
	}
	if below == 0 || (below == 1 && entries[0].StartOffset == startOffset) {
		return false
	}
	kept := slices.Clone(entries[below-1:])
	kept[0].StartOffset = startOffset
	c.SetEntries(kept)
	return true
}

// Clear removes all epochs.
func (c *EpochCache) Clear() { c.SetEntries(nil) }

// Reset is like Clear, but the next [EpochCache.Write] writes the file even if the cache has always been empty.
func (c *EpochCache) Reset() { c.entries.Store(new([]EpochEntry)) }
