package segment

import (
	"errors"
	"fmt"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// The suffixes of a segment's files.
const (
	LogSuffix       = ".log"
	IndexSuffix     = ".index"
	TimeIndexSuffix = ".timeindex"
	TxnIndexSuffix  = ".txnindex"
	DeletedSuffix   = ".deleted"
	// ReplacedSuffix marks the old files after compaction or a repair. With DeletedSuffix alone, a start would take a later loss of the
	// new segment for the work of retention. Apache Kafka and earlier versions remove these files too.
	ReplacedSuffix = ".replaced" + DeletedSuffix
	CleanedSuffix  = ".cleaned"
	SwapSuffix     = ".swap"
)

// Suffixes lists those of a segment's four files, beginning with that of its batches.
var Suffixes = []string{LogSuffix, IndexSuffix, TimeIndexSuffix, TxnIndexSuffix}

const (
	NoTimestamp      = -1
	TimestampUnknown = -2 // must be looked up in a file first
)

// Segment is one .log file with consecutive batches, and its indexes. While a segment is not in use, only this struct is in
// memory. The open file and the index entries are in a [Handle].
type Segment struct {
	BaseOffset int64

	// Size is the number of bytes of whole batches in the file. The file may be longer after a failed write. The size is
	// stored after the write, so a reader can always read as many bytes as it sees here.
	Size atomic.Int64

	// Gone is set, with OpenMu held, before the files of a removed segment are renamed. From then on, their names may
	// belong to another segment.
	Gone atomic.Bool

	Open     atomic.Pointer[Handle]
	TxnIndex atomic.Pointer[index.Txn] // nil if the segment has no aborted transactions
	Written  recentWrites              // see TrustPeriod

	// sideBytes is the total size of the segment's indexes and producer snapshot. It was measured when the .log file had
	// logBytesWhenMeasured bytes. See Set.sideFileBytes.
	sideBytes, logBytesWhenMeasured atomic.Int64

	syncMu     sync.Mutex  // held while the file is synced; no other lock is taken under it
	syncFailed atomic.Bool // a sync failed, so batches may be missing on disk even if later syncs succeed

	// The fields below are guarded by the log's lock, except for MaxTimestamp of inactive segments, which does not
	// change once it is known.

	MaxTimestamp       atomic.Int64 // largest timestamp in the segment, or TimestampUnknown
	MaxTimestampOffset int64        // last offset of the batch with MaxTimestamp
	FirstTimestamp     int64        // max timestamp of the first batch; segment.ms counts from it
	Created            int64        // creation time in ms; segment.ms counts from it if the first batch has no timestamp
	TimeDirty          bool         // MaxTimestamp may lack its entry in the time index
	// HasUnreadableEnd says that no append to the file can succeed, see Set.CheckEndReadableLocked.
	HasUnreadableEnd bool
	// InNewDir is set for the first segment of a newly created directory. No earlier segment can have left index files there, so
	// openIndexesLocked need not remove any. It clears the flag at its first call.
	InNewDir        bool
	bytesSinceIndex int64 // bytes appended since the last offset index entry
	Jitter          int64 // random milliseconds that are subtracted from segment.ms
}

// New returns a segment whose size is 0 and whose timestamps are unknown. It touches no file.
func New(baseOffset, nowMs int64) *Segment {
	s := &Segment{BaseOffset: baseOffset, Created: nowMs, MaxTimestampOffset: baseOffset, FirstTimestamp: TimestampUnknown}
	s.MaxTimestamp.Store(TimestampUnknown)
	return s
}

var errEarlierSync = errors.New("an earlier sync of the segment has failed")

// Sync calls the function sync for f, the segment's .log file. Linux reports a write error to only one sync. Other syncs succeed, although the batches
// are not on the disk. So the syncs of a segment run one at a time, and after a failure all later syncs fail too. Otherwise a
// concurrent or later sync could declare lost batches durable.
func (s *Segment) Sync(f vfs.File, sync func(vfs.File) error) error {
	s.syncMu.Lock()
	defer s.syncMu.Unlock()
	if s.syncFailed.Load() {
		return &vfs.SyncError{Err: errEarlierSync}
	}
	err := sync(f)
	if err != nil {
		s.syncFailed.Store(true)
	}
	return err
}

// CanHoldOffset reports whether an offset can be stored as a 32-bit distance from the base offset.
func (s *Segment) CanHoldOffset(offset int64) bool {
	return offset >= s.BaseOffset && offset-s.BaseOffset <= 1<<31-1
}

// FileName is Kafka's name of a segment's file: the base offset in 20 digits.
func FileName(baseOffset int64, suffix string) string {
	return fmt.Sprintf("%020d%s", baseOffset, suffix)
}

// Path returns the path of one of the segment's files in the log's directory dir.
func (s *Segment) Path(dir, suffix string) string {
	return filepath.Join(dir, FileName(s.BaseOffset, suffix))
}

// ParseFileName reads the base offset before the first dot of a segment file's name.
func ParseFileName(name string) (baseOffset int64, suffix string, ok bool) {
	digits, _, hasDot := strings.Cut(name, ".")
	base, err := strconv.ParseUint(digits, 10, 63)
	if !hasDot || len(digits) > 20 || err != nil {
		return 0, "", false
	}
	return int64(base), name[len(digits):], true
}

// IsSegmentName reports whether a file name is that of a segment's batches: 20 digits and ".log".
func IsSegmentName(name string) bool {
	base, _, ok := ParseFileName(name)
	return ok && name == FileName(base, LogSuffix)
}

// List holds the segments of a log, oldest first. It is never empty, and its last element is the active segment. A list is
// never changed in place, so readers can use it without a lock.
type List []*Segment

// Active returns the segment that is appended to.
func (l List) Active() *Segment { return l[len(l)-1] }

// HasBase reports whether a segment begins at offset.
func (l List) HasBase(offset int64) bool {
	i := l.Floor(offset)
	return i >= 0 && l[i].BaseOffset == offset
}

// Floor returns the index of the segment that would hold offset, or -1 if all segments begin after offset.
func (l List) Floor(offset int64) int {
	return sort.Search(len(l), func(i int) bool { return l[i].BaseOffset > offset }) - 1
}

// From returns the segment that would hold offset, and all later ones.
func (l List) From(offset int64) List { return l[max(0, l.Floor(offset)):] }

// Size returns the bytes of the batches in all segments.
func (l List) Size() int64 {
	var n int64
	for _, s := range l {
		n += s.Size.Load()
	}
	return n
}
