package log

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// The suffixes of a segment's files.
const (
	logSuffix       = ".log"
	indexSuffix     = ".index"
	timeIndexSuffix = ".timeindex"
	txnIndexSuffix  = ".txnindex"
	deletedSuffix   = ".deleted"
	// replacedSuffix marks the old files after compaction or a repair. With deletedSuffix alone, a start would take a later loss of the
	// new segment for the work of retention. Apache Kafka and earlier versions remove these files too.
	replacedSuffix = ".replaced" + deletedSuffix
	cleanedSuffix  = ".cleaned"
	swapSuffix     = ".swap"
)

const (
	noTimestamp      = -1
	timestampUnknown = -2 // must be looked up in a file first
)

// segment is one .log file with consecutive batches, and its indexes. While a segment is not in use, only this struct is in
// memory. The open file and the index entries are in an [openSegment].
type segment struct {
	baseOffset int64

	// size is the number of bytes of whole batches in the file. The file may be longer after a failed write. The size is
	// stored after the write, so a reader can always read as many bytes as it sees here.
	size atomic.Int64

	// gone is set, with openMu held, before the files of a removed segment are renamed. From then on, their names may
	// belong to another segment.
	gone atomic.Bool

	open     atomic.Pointer[openSegment]
	txnIndex atomic.Pointer[index.Txn] // nil if the segment has no aborted transactions
	written  recentWrites              // see trust.go

	// sideBytes is the total size of the segment's indexes and producer snapshot. It was measured when the .log file had
	// logBytesWhenMeasured bytes. See Log.sideFileBytes.
	sideBytes, logBytesWhenMeasured atomic.Int64

	syncMu     sync.Mutex  // held while the file is synced; no other lock is taken under it
	syncFailed atomic.Bool // a sync failed, so batches may be missing on disk even if later syncs succeed

	// The fields below are guarded by the log's lock, except for maxTimestamp of inactive segments, which does not
	// change once it is known.

	maxTimestamp       atomic.Int64 // largest timestamp in the segment, or timestampUnknown
	maxTimestampOffset int64        // last offset of the batch with maxTimestamp
	firstTimestamp     int64        // max timestamp of the first batch; segment.ms counts from it
	created            int64        // creation time in ms; segment.ms counts from it if the first batch has no timestamp
	timeDirty          bool         // maxTimestamp may lack its entry in the time index
	// hasUnreadableEnd says that no append to the file can succeed, see Log.checkEndReadableLocked.
	hasUnreadableEnd bool
	// inNewDir is set for the first segment of a newly created directory. No earlier segment can have left index files there, so
	// openIndexesLocked need not remove any. It clears the flag at its first call.
	inNewDir        bool
	bytesSinceIndex int64 // bytes appended since the last offset index entry
	jitter          int64 // random milliseconds that are subtracted from segment.ms
}

func newSegment(baseOffset, nowMs int64) *segment {
	s := &segment{baseOffset: baseOffset, created: nowMs, maxTimestampOffset: baseOffset, firstTimestamp: timestampUnknown}
	s.maxTimestamp.Store(timestampUnknown)
	return s
}

var errEarlierSync = errors.New("an earlier sync of the segment has failed")

// sync calls the function sync for f, the segment's .log file. Linux reports a write error to only one sync. Other syncs succeed, although the batches
// are not on the disk. So the syncs of a segment run one at a time, and after a failure all later syncs fail too. Otherwise a
// concurrent or later sync could declare lost batches durable.
func (s *segment) sync(f File, sync func(File) error) error {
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

// canHoldOffset reports whether an offset can be stored as a 32-bit distance from the base offset.
func (s *segment) canHoldOffset(offset int64) bool {
	return offset >= s.baseOffset && offset-s.baseOffset <= 1<<31-1
}

// segmentName is Kafka's name of a segment's file: the base offset in 20 digits.
func segmentName(baseOffset int64, suffix string) string {
	return fmt.Sprintf("%020d%s", baseOffset, suffix)
}

func (s *segment) path(dir, suffix string) string {
	return filepath.Join(dir, segmentName(s.baseOffset, suffix))
}

// parseSegmentName reads the base offset before the first dot of a segment file's name.
func parseSegmentName(name string) (baseOffset int64, suffix string, ok bool) {
	for i := range len(name) {
		switch c := name[i]; {
		case c == '.':
			return baseOffset, name[i:], i > 0
		case c < '0' || c > '9' || i >= 20:
			return 0, "", false
		case baseOffset > (1<<63-1-int64(c-'0'))/10:
			return 0, "", false
		default:
			baseOffset = baseOffset*10 + int64(c-'0')
		}
	}
	return 0, "", false
}

// segmentList holds the segments of a log, oldest first. It is never empty, and its last element is the active segment. A list is
// never changed in place, so readers can use it without a lock.
type segmentList []*segment

func (l segmentList) active() *segment { return l[len(l)-1] }

// hasBase reports whether a segment begins at offset.
func (l segmentList) hasBase(offset int64) bool {
	i := l.floor(offset)
	return i >= 0 && l[i].baseOffset == offset
}

// floor returns the index of the segment that would hold offset, or -1 if all segments begin after offset.
func (l segmentList) floor(offset int64) int {
	low, high := 0, len(l)
	for low < high {
		mid := int(uint(low+high) / 2)
		if l[mid].baseOffset > offset {
			high = mid
		} else {
			low = mid + 1
		}
	}
	return low - 1
}

func (l segmentList) size() int64 {
	var n int64
	for _, s := range l {
		n += s.size.Load()
	}
	return n
}

// openSegment is a segment in use: its open file and, if something has been appended
// since it was opened, its indexes.
type openSegment struct {
	log     *Log
	segment *segment
	file    *openFile
	path    string      // path of the .log file when it was opened, for messages
	used    atomic.Bool // used since the segment cache last cleared this flag
	doubted atomic.Bool // a reader has asked for new indexes, see index_rebuild.go

	// indexes is set only for the active segment, once something has been appended. It is nil if the index files are
	// complete.
	indexes atomic.Pointer[activeIndexes]

	cache index.Cache // caches parts of the offset index file; used while the field indexes is nil

	// limits caches the file positions of the high watermark and the last stable offset, from the last time that each was
	// looked up in this segment.
	limits [2]offsetPosition
	tail   recentEnds

	checked atomic.Pointer[recentChecks] // nil until a read has verified batches
}

// recentEnds remembers the log end offset and the segment's size after each of the last appends. A reader that keeps up with the
// log asks for exactly such an offset, so its file position is found without the index and without a scan. Only appends add
// entries. Readers need no lock.
type recentEnds struct {
	next int // the oldest element; guarded by Log.mu
	ends [8]offsetPosition
}

func (r *recentEnds) add(offset, pos int64) {
	r.ends[r.next].store(offset, pos)
	r.next = (r.next + 1) % len(r.ends)
}

// positionOf returns where the first batch at or above offset begins, if a recent append has ended at that offset.
func (r *recentEnds) positionOf(offset int64) (pos int64, ok bool) {
	for i := range r.ends {
		if r.ends[i].offset.Load() == offset {
			return r.ends[i].load(offset)
		}
	}
	return 0, false
}

// activeIndexes holds the offset index and the time index of the active segment, whose newest entries may be only in memory.
type activeIndexes struct {
	// The time index file is always written before the offset index file, so it covers at least the same batches. Recovery relies on that:
	// if the offset index covers a batch, the time index already accounts for that batch's timestamp.
	offsets, times *index.Sparse
	lastTime       index.Entry // the newest time entry; key noTimestamp if there is none
}

// offsetPosition caches the file position at which an offset begins. Any goroutine may load and store the pair without a lock,
// because version works as a sequence lock: it is odd during a store, and changes with each store. A load that overlaps a store
// reports a cache miss. A store that overlaps another store is skipped.
type offsetPosition struct {
	version     atomic.Uint32
	offset, pos atomic.Int64
}

func (p *offsetPosition) load(offset int64) (pos int64, ok bool) {
	v := p.version.Load()
	if v == 0 || v&1 != 0 || p.offset.Load() != offset {
		return 0, false
	}
	pos = p.pos.Load()
	return pos, p.version.Load() == v
}

func (p *offsetPosition) store(offset, pos int64) {
	v := p.version.Load()
	if v&1 != 0 || !p.version.CompareAndSwap(v, v+1) {
		return
	}
	p.offset.Store(offset)
	p.pos.Store(pos)
	p.version.Store(v + 2)
}

// lookupOffset finds the last offset index entry whose offset is not above offset.
func (o *openSegment) lookupOffset(offset int64) (index.Entry, int, error) {
	return o.lookup(offset-o.segment.baseOffset, false)
}

// lookupPosition finds the last offset index entry whose position is not above pos.
func (o *openSegment) lookupPosition(pos int64) (index.Entry, int, error) {
	return o.lookup(pos, true)
}

func (o *openSegment) lookup(target int64, byValue bool) (index.Entry, int, error) {
	if x := o.indexes.Load(); x != nil {
		return o.ignoreUnreadableIndex(x.offsets.Lookup(target, byValue))
	}
	path := func() string { return o.segment.path(o.log.Dir(), indexSuffix) }
	e, slot, err := o.cache.Lookup(o.log.fs(), path, index.OffsetEntrySize, target, byValue)
	if o.segment.gone.Load() {
		return e, slot, errSegmentGone // the file just read may belong to another segment
	}
	return o.ignoreUnreadableIndex(e, slot, err)
}

// seekScannerToOffset positions the scanner at or before the batch that contains offset. It uses the position from the offset index
// or, if the index is wrong, the start of the segment: a damaged index must not make a reader miss a batch.
func (o *openSegment) seekScannerToOffset(scan *batchScanner, offset, end int64) error {
	e, _, err := o.lookupOffset(offset)
	if err != nil {
		return err
	}
	scan.reset(o.file.f, o.path, int64(e.Value), end)
	if e.Value == 0 {
		return nil
	}
	// Check the index entry: it must point to a valid batch that does not begin after offset. If so, step back, so that the
	// caller's scan begins with that batch.
	ok, err := scan.scan()
	if ok && scan.header.baseOffset <= offset {
		scan.next = scan.header.pos
		return nil
	}
	if err != nil && !isCorruptBatch(err) {
		return err
	}
	if !errors.Is(err, errUnreadable) {
		o.doubtIndexes("an entry points to no batch")
	}
	scan.reset(o.file.f, o.path, 0, end)
	return nil
}

// errSegmentGone says that a segment was deleted or replaced. Readers retry with the new segment list.
var errSegmentGone = fmt.Errorf("the segment is gone: %w", os.ErrNotExist)

// lookupTime finds the last time index entry whose timestamp is not above timestamp.
func (o *openSegment) lookupTime(timestamp int64) (index.Entry, int, error) {
	if x := o.indexes.Load(); x != nil {
		return o.ignoreUnreadableIndex(x.times.Lookup(timestamp, false))
	}
	var once index.Cache
	path := func() string { return o.segment.path(o.log.Dir(), timeIndexSuffix) }
	e, slot, err := once.Lookup(o.log.fs(), path, index.TimeEntrySize, timestamp, false)
	if o.segment.gone.Load() {
		return e, slot, errSegmentGone
	}
	if slot < 0 && err == nil && o.segment.maxTimestamp.Load() >= 0 {
		// A complete time index has at least the entry for the segment's largest timestamp.
		if _, last, err := once.Lookup(o.log.fs(), path, index.TimeEntrySize, math.MaxInt64-1, false); last < 0 && err == nil {
			o.doubtIndexes("the time index is empty or missing")
		}
	}
	return o.ignoreUnreadableIndex(e, slot, err)
}

// acquireSegment opens the segment if necessary and returns it with a reference to its file, which the caller must release. If
// create is set, a missing file is created: the active segment may have none before the first append.
func (l *Log) acquireSegment(s *segment, create bool) (*openSegment, error) {
	for {
		if o := s.open.Load(); o != nil {
			if o.file.tryAcquire() {
				if !o.used.Load() {
					o.used.Store(true)
				}
				return o, nil
			}
			// Another goroutine has just closed the file. Forget it, and try to open the segment again.
			s.open.CompareAndSwap(o, nil)
		}
		o, err := l.openSegment(s, create)
		if isNotExist(err) && !create && s.size.Load() > 0 && l.manager.running.Load() {
			return l.replaceRemovedSegment(s, err)
		}
		if err != nil {
			return nil, err
		}
		if o != nil {
			l.manager.cache.add(o)
			return o, nil
		}
	}
}

// openSegment opens the segment's file. It returns nil if another goroutine has opened it since the caller checked.
func (l *Log) openSegment(s *segment, create bool) (*openSegment, error) {
	l.openMu.Lock()
	defer l.openMu.Unlock()
	if s.open.Load() != nil {
		return nil, nil
	}
	if err := l.Err(); err != nil && !l.finishing.Load() {
		return nil, err
	}
	if s.gone.Load() {
		return nil, errSegmentGone
	}
	flag := os.O_RDWR
	if create {
		flag |= os.O_CREATE
	}
	path := s.path(l.Dir(), logSuffix)
	f, err := l.fs().OpenFile(path, flag, 0o644)
	if err != nil {
		return nil, err
	}
	o := &openSegment{log: l, segment: s, file: newOpenFile(f, &l.manager.tailCopies), path: path}
	o.used.Store(true)
	o.file.refs.Add(1) // one for the segment, one for the caller
	s.open.Store(o)
	return o, nil
}

// closeSegmentLocked writes the index entries that are only in memory, and releases the segment's file and indexes. If a [Region]
// still refers to the file, the file stays open until that region is released.
func (l *Log) closeSegmentLocked(s *segment) error {
	o := s.open.Load()
	if o == nil {
		return nil
	}
	err := o.writeIndexes()
	l.openMu.Lock()
	detached := s.open.CompareAndSwap(o, nil)
	l.openMu.Unlock()
	if detached {
		l.manager.cache.remove(o)
		err = errors.Join(err, o.file.releaseChecked())
	}
	return err
}

// markSegmentGone notifies readers that the segment's files are about to be renamed.
func (l *Log) markSegmentGone(s *segment) {
	l.openMu.Lock()
	defer l.openMu.Unlock()
	s.gone.Store(true)
}

// writeIndexes writes the index entries that are only in memory to their files. The caller must hold the log's lock.
func (o *openSegment) writeIndexes() error {
	x := o.indexes.Load()
	if x == nil {
		return nil
	}
	return errors.Join(x.times.Write(), x.offsets.Write())
}
