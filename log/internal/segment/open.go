package segment

import (
	"errors"
	"fmt"
	"math"
	"os"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// Handle is a segment in use: its open file and, if something has been appended
// since it was opened, its indexes.
type Handle struct {
	set     *Set
	Segment *Segment
	File    *OpenFile
	Path    string      // path of the .log file when it was opened, for messages
	used    atomic.Bool // used since the segment cache last cleared this flag
	doubted atomic.Bool // a reader has asked for new indexes, see doubtIndexes

	// Indexes is set only for the active segment, once something has been appended. It is nil if the index files are
	// complete.
	Indexes atomic.Pointer[Indexes]

	Cache index.Cache // caches parts of the offset index file; used while Indexes is nil

	// limits caches the file positions of the high watermark and the last stable offset, from the last time that each was
	// looked up in this segment.
	limits [2]offsetPosition
	ends   recentEnds

	checked atomic.Pointer[recentChecks] // nil until a read has verified batches
}

// recentEnds remembers the log end offset and the segment's size after each of the last appends. A reader that keeps up with the
// log asks for exactly such an offset, so its file position is found without the index and without a scan. Only appends add
// entries. Readers need no lock.
type recentEnds struct {
	next int // the oldest element; guarded by the log's lock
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

// Indexes holds the offset index and the time index of the active segment, whose newest entries may be only in memory.
type Indexes struct {
	// The time index file is always written before the offset index file, so it covers at least the same batches. Recovery relies on that:
	// if the offset index covers a batch, the time index already accounts for that batch's timestamp.
	Offsets, Times *index.Sparse
	LastTime       index.Entry // the newest time entry; key NoTimestamp if there is none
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
func (o *Handle) lookupOffset(offset int64) (index.Entry, int, error) {
	return o.lookup(offset-o.Segment.BaseOffset, false)
}

// LookupPosition finds the last offset index entry whose position is not above pos.
func (o *Handle) LookupPosition(pos int64) (index.Entry, int, error) {
	return o.lookup(pos, true)
}

// LookupTime finds the last time index entry whose timestamp is not above timestamp.
func (o *Handle) LookupTime(timestamp int64) (index.Entry, int, error) {
	if x := o.Indexes.Load(); x != nil {
		return o.ignoreUnreadableIndex(x.Times.Lookup(timestamp, false))
	}
	var once index.Cache
	path := func() string { return o.Segment.Path(o.set.Dir(), TimeIndexSuffix) }
	e, slot, err := once.Lookup(o.set.FS, path, index.TimeEntrySize, timestamp, false)
	if o.Segment.Gone.Load() {
		return e, slot, ErrGone
	}
	if slot < 0 && err == nil && o.Segment.MaxTimestamp.Load() >= 0 {
		// A complete time index has at least the entry for the segment's largest timestamp.
		if _, last, err := once.Lookup(o.set.FS, path, index.TimeEntrySize, math.MaxInt64-1, false); last < 0 && err == nil {
			o.doubtIndexes("the time index is empty or missing")
		}
	}
	return o.ignoreUnreadableIndex(e, slot, err)
}

func (o *Handle) lookup(target int64, byValue bool) (index.Entry, int, error) {
	if x := o.Indexes.Load(); x != nil {
		return o.ignoreUnreadableIndex(x.Offsets.Lookup(target, byValue))
	}
	path := func() string { return o.Segment.Path(o.set.Dir(), IndexSuffix) }
	e, slot, err := o.Cache.Lookup(o.set.FS, path, index.OffsetEntrySize, target, byValue)
	if o.Segment.Gone.Load() {
		return e, slot, ErrGone // the file just read may belong to another segment
	}
	return o.ignoreUnreadableIndex(e, slot, err)
}

// SeekScannerToOffset positions the scanner at or before the batch that contains offset. It uses the position from the offset index
// or, if the index is wrong, the start of the segment: a damaged index must not make a reader miss a batch.
func (o *Handle) SeekScannerToOffset(scan *Scanner, offset, end int64) error {
	e, _, err := o.lookupOffset(offset)
	if err != nil {
		return err
	}
	scan.Reset(o.File.Raw, o.Path, int64(e.Value), end)
	if e.Value == 0 {
		return nil
	}
	// Check the index entry: it must point to a valid batch that does not begin after offset. If so, step back, so that the
	// caller's scan begins with that batch.
	ok, err := scan.Scan()
	if ok && scan.Header.BaseOffset <= offset {
		scan.Next = scan.Header.Pos
		return nil
	}
	if err != nil && !IsCorruptBatch(err) {
		return err
	}
	if !errors.Is(err, ErrUnreadable) {
		o.doubtIndexes("an entry points to no batch")
	}
	scan.Reset(o.File.Raw, o.Path, 0, end)
	return nil
}

// ErrGone says that a segment was deleted or replaced. Readers retry with the new segment list.
var ErrGone = fmt.Errorf("the segment is gone: %w", os.ErrNotExist)

// doubtIndexes asks for new indexes, once for each time that the segment is opened. It may be called with or without the log's lock.
func (o *Handle) doubtIndexes(cause string) {
	if o.doubted.Swap(true) {
		return
	}
	if o.set.listener.OnIndexesDoubted(o.Segment) {
		o.set.Logger.Info("an index is of no use, and will be rebuilt from the batches", "partition", o.set.Partition,
			"baseOffset", o.Segment.BaseOffset, "cause", cause)
	} else {
		o.doubted.Store(false)
	}
}

// ignoreUnreadableIndex takes the result of a lookup. If the index is unreadable, it returns the result of an index without entries.
func (o *Handle) ignoreUnreadableIndex(e index.Entry, slot int, err error) (index.Entry, int, error) {
	if !vfs.IsUnreadable(err) {
		return e, slot, err
	}
	o.doubtIndexes(err.Error())
	return index.Entry{}, -1, nil
}

// Acquire opens the segment if necessary and returns it with a reference to its file, which the caller must release. If
// create is set, a missing file is created: the active segment may have none before the first append.
func (set *Set) Acquire(s *Segment, create bool) (*Handle, error) {
	for {
		if o := s.Open.Load(); o != nil {
			if o.File.TryAcquire() {
				if !o.used.Load() {
					o.used.Store(true)
				}
				return o, nil
			}
			// Another goroutine has just closed the file. Forget it, and try to open the segment again.
			s.Open.CompareAndSwap(o, nil)
		}
		o, err := set.openFile(s, create)
		if vfs.IsNotExist(err) && !create && s.Size.Load() > 0 && set.Running.Load() {
			return set.replaceRemovedSegment(s, err)
		}
		if err != nil {
			return nil, err
		}
		if o != nil {
			set.cache.add(o)
			return o, nil
		}
	}
}

// openFile opens the segment's file. It returns nil if another goroutine has opened it since the caller checked.
func (set *Set) openFile(s *Segment, create bool) (*Handle, error) {
	set.OpenMu.Lock()
	defer set.OpenMu.Unlock()
	if s.Open.Load() != nil {
		return nil, nil
	}
	if err := set.Err(); err != nil && !set.Finishing.Load() {
		return nil, err
	}
	if s.Gone.Load() {
		return nil, ErrGone
	}
	flag := os.O_RDWR
	if create {
		flag |= os.O_CREATE
	}
	path := s.Path(set.Dir(), LogSuffix)
	f, err := set.FS.OpenFile(path, flag, 0o644)
	if err != nil {
		return nil, err
	}
	o := &Handle{set: set, Segment: s, File: newOpenFile(f, &set.endCopies), Path: path}
	o.used.Store(true)
	o.File.refs.Add(1) // one for the segment, one for the caller
	s.Open.Store(o)
	return o, nil
}

// replaceRemovedSegment is [Set.Acquire] for a segment whose file was removed while it was closed. It puts an empty file in its
// place, and lists its offsets as damaged. The log would otherwise go offline, and get no repair. cause is the error of opening the file.
func (set *Set) replaceRemovedSegment(s *Segment, cause error) (*Handle, error) {
	_, end, _, err := set.boundsOf(s)
	if err != nil {
		return nil, cause
	}
	o, err := set.Acquire(s, true)
	if err != nil {
		return nil, err
	}
	set.NameChanges.Add(1)
	// The damage is known even if it cannot be stored.
	_ = set.AddDamage(Damage{From: s.BaseOffset, To: end, File: o.Path, Cause: ErrMissingBatches.Error(), IsMissing: true})
	return o, nil
}

// CloseSegmentLocked writes the index entries that are only in memory, and releases the segment's file and indexes. If a [Region]
// still refers to the file, the file stays open until that region is released.
func (set *Set) CloseSegmentLocked(s *Segment) error {
	o := s.Open.Load()
	if o == nil {
		return nil
	}
	err := o.WriteIndexes()
	set.OpenMu.Lock()
	detached := s.Open.CompareAndSwap(o, nil)
	set.OpenMu.Unlock()
	if detached {
		set.cache.remove(o)
		err = errors.Join(err, o.File.releaseChecked())
	}
	return err
}

// MarkSegmentGone notifies readers that the segment's files are about to be renamed.
func (set *Set) MarkSegmentGone(s *Segment) {
	set.OpenMu.Lock()
	defer set.OpenMu.Unlock()
	s.Gone.Store(true)
}

// WriteIndexes writes the index entries that are only in memory to their files. The caller must hold the log's lock.
func (o *Handle) WriteIndexes() error {
	x := o.Indexes.Load()
	if x == nil {
		return nil
	}
	return errors.Join(x.Times.Write(), x.Offsets.Write())
}

const (
	maxOpenSegments = 8192
	// memoryPerOpenSegment is how much of the node's memory limit allows one open segment. With it, the kernel's share is below 3%.
	memoryPerOpenSegment = 112 << 10
	// AssumedOpenFileLimit stands for the limit on systems that do not report one.
	AssumedOpenFileLimit = 1024
)

// OpenLimit returns how many segments a node may keep open. Half of its descriptors are left for connections.
//
// For an open segment, the kernel keeps about 3 KB: the file, and the inodes and names of the file and its directory. That counts
// against the limit of a container, and cannot be reclaimed. So a small node keeps fewer segments open. Otherwise they would fill the
// tenth of the container that the node's own limit leaves free, and the kernel would kill the process.
func OpenLimit(descriptors uint64, memoryLimitBytes int64) int {
	return int(max(1, min(descriptors/2, uint64(memoryLimitBytes/memoryPerOpenSegment), maxOpenSegments)))
}

// segmentCache limits the number of open segments in all logs of a manager. It chooses the segment to close with the clock
// algorithm. Each use marks a segment. When too many are open, a cursor (the hand) moves around the open segments and clears
// their marks. It closes the first segment that has no mark. A segment whose log is locked at that moment, for example by an
// append, is skipped, so the limit can be exceeded by the number of such segments.
type segmentCache struct {
	max int

	mu   sync.Mutex
	open []*Handle // in no order
	at   map[*Handle]int
	hand int
}

// add registers a segment that has just been opened. It may close another segment, so the caller must not hold the OpenMu
// of any log. The caller may hold the Mu of its own log.
func (c *segmentCache) add(o *Handle) {
	c.mu.Lock()
	c.at[o] = len(c.open)
	c.open = append(c.open, o)
	c.mu.Unlock()
	for tries := 0; tries < 2*c.max; {
		victim, n := c.pickToEvict(o)
		if victim == nil {
			return
		}
		if victim.set.TryEvictSegment(victim) {
			return
		}
		tries += n
	}
}

// remove unregisters a segment. It does nothing if the segment has already been removed.
func (c *segmentCache) remove(o *Handle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i, ok := c.at[o]
	if !ok {
		return
	}
	last := len(c.open) - 1
	c.open[i] = c.open[last]
	c.at[c.open[i]] = i
	c.open[last] = nil
	c.open = c.open[:last]
	delete(c.at, o)
}

// pickToEvict returns a segment to close if too many are open, and otherwise nil. It never returns its argument, the segment that has just
// been opened. n is the number of segments examined.
func (c *segmentCache) pickToEvict(but *Handle) (o *Handle, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.open) <= c.max {
		return nil, 0
	}
	for n = 1; n <= 2*len(c.open); n++ {
		c.hand++
		if c.hand >= len(c.open) {
			c.hand = 0
		}
		if o := c.open[c.hand]; o != but && !o.used.Swap(false) {
			return o, n
		}
	}
	return nil, n
}

// idleSegments returns the open segments that have not been used since the last call, or since
// the clock hand passed.
func (c *segmentCache) idleSegments() []*Handle {
	c.mu.Lock()
	defer c.mu.Unlock()
	var idle []*Handle
	for _, o := range c.open {
		if !o.used.Swap(false) {
			idle = append(idle, o)
		}
	}
	return idle
}

// TryEvictSegment closes a segment for the cache and reports whether it did. It must not wait for the log's lock: its caller has
// just opened another segment and may hold the lock of that segment's log.
func (set *Set) TryEvictSegment(o *Handle) bool {
	if !set.Mu.TryLock() {
		return false
	}
	defer set.Mu.Unlock()
	if o.Segment.Open.Load() != o {
		set.cache.remove(o)
		return false
	}
	if err := set.CloseSegmentLocked(o.Segment); err != nil {
		_ = set.Fail("close a segment", err)
	}
	return true
}

// CloseIdle closes the segments that have not been used since its last call.
func (shared *Shared) CloseIdle() {
	for _, o := range shared.cache.idleSegments() {
		o.set.TryEvictSegment(o)
	}
}
