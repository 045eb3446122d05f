package tiering

import (
	"container/list"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/log"
)

const (
	// claimTime is how long a frame is kept for a reader that is not known to be slow.
	claimTime = 5 * time.Second
	// failureTime is how long reads get the error of a failed download before the store is asked again.
	failureTime = 500 * time.Millisecond
	// roomWait is how long a reader waits if the cache has no room.
	roomWait = 50 * time.Millisecond
	// crowdedTime is how long nothing is read ahead after a reader has found no room.
	crowdedTime = time.Second
	// maxDownloads bounds the unfinished downloads of one principal. Each has a goroutine, and those of others queue
	// behind it.
	maxDownloads = 128

	entryOverhead = 512 // about the memory of an entry without its frame
	bufferSize    = blockSize + keys.Overhead
)

// cache holds frames of objects, and the downloads under way. No call waits for the store.
//
// An entry is claimed from the start of its download until its reader has used all of it, or has stayed away for too
// long. Only entries without a claim are evicted. If all room is claimed, new downloads wait. So a byte is downloaded
// about once, however slow the store is and however many partitions a consumer reads: it gets them in turn.
//
// Invariants: one principal claims at most its [limit.Share]. The size exceeds the limit only for
// a single frame that is larger, or for claims from before a resize.
//
// A claim here is a reservation of memory. It has nothing to do with the claim of a cluster to its store.
type cache struct {
	spawn   func(func()) // starts the goroutine of a download; called with mu held
	buffers sync.Pool    // of *[bufferSize]byte

	mu        sync.Mutex
	limit     int64 // bytes
	entries   map[frameID]*entry
	order     list.List        // of all entries, the least recently used first
	size      int64            // bytes of all entries, also of those that have yet to arrive
	claims    map[string]int64 // bytes by principal
	claimed   int64            // their sum
	running   map[string]int   // unfinished downloads by principal
	noRoom    *log.PendingError
	crowdedAt time.Time // when a reader has last found no room
}

// frameID names a frame by its position. For a window, pos is the offset, and the other fields are set too.
type frameID struct {
	object            objectRef
	pos               int64
	minTimestamp, end int64
}

// frame is the result of a download: a block with the key of its object, an index, or a window.
type frame struct {
	object  string
	batches []byte
	index   *segmentIndex
	window  *window
}

// entry is one frame in the cache. It goes through these states:
//
//	downloading --> arrived and claimed --> arrived --> removed
//	downloading --> failed --> removed
//
// A download is never evicted, and a failure has no claim. Users are counted apart from these states: a removed entry
// keeps its buffer until the last of them has released it.
type entry struct {
	id    frameID
	size  int64
	ready chan struct{}
	// earlierErr is the failure of the previous download. Reads get it until this one has ended, so that a fetch
	// that waits does not lose its error.
	earlierErr error

	// Constant once ready is closed.
	frame
	buffer *[bufferSize]byte
	err    error

	// Guarded by cache.mu.
	arrived      time.Time     // zero during the download
	used         time.Time     // its arrival, or the last request for it
	place        *list.Element // nil once it has left the cache
	users        int
	principal    string
	isClaimed    bool
	claimTimeout time.Duration // how long the claim lasts after used
	isAhead      bool          // no reader has waited for it
	wake         func()        // nil unless a reader waits
}

// download describes a frame to the cache.
type download struct {
	id           frameID
	size         int64
	principal    string
	wake         func()        // called when the frame has arrived; nil to read ahead
	claimTimeout time.Duration // after which the reader counts as gone
	run          func(buf []byte) (frame, error)
}

func newCache(limitBytes int64, spawn func(func())) *cache {
	return &cache{limit: limitBytes, spawn: spawn, entries: map[frameID]*entry{}, claims: map[string]int64{},
		running: map[string]int{}}
}

// resize sets the limit, removes the frames above it that no reader needs, and returns the size.
func (c *cache) resize(limitBytes int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = limitBytes
	if c.size > c.limit && c.order.Len() > 1 {
		c.makeRoomLocked(new(entry))
	}
	return c.size
}

// get returns a frame, which the caller must release. If it is not here, get begins its download and returns a
// [log.PendingError].
func (c *cache) get(d download) (*entry, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, isAhead := c.entries[d.id], d.wake == nil
	var earlierErr error
	// A failure is returned for failureTime. The failure of a read-ahead is never returned to a waiting reader.
	hasFailed := e != nil && e.err != nil
	isFirstWait := hasFailed && e.isAhead && !isAhead
	isFailureOld := hasFailed && time.Since(e.arrived) > failureTime
	if isFailureOld || isFirstWait {
		if !e.isAhead {
			earlierErr = e.err
		}
		c.removeLocked(e)
		e = nil
	}
	if e == nil {
		e = c.beginLocked(d, earlierErr)
	}
	if e == nil {
		if !isAhead {
			c.crowdedAt = time.Now()
		}
		return nil, c.noRoomLocked()
	}
	c.order.MoveToBack(e.place)
	e.used = time.Now()
	e.claimTimeout = max(e.claimTimeout, d.claimTimeout)
	if e.arrived.IsZero() && !isAhead {
		e.wake, e.isAhead = d.wake, false
	}
	switch {
	case e.arrived.IsZero() && e.earlierErr != nil:
		return nil, e.earlierErr
	case e.arrived.IsZero():
		return nil, &log.PendingError{Ready: e.ready}
	case e.err != nil:
		return nil, e.err
	}
	e.users++
	return e, nil
}

// release ends a use of a frame. isDrained says that the reader will not come back for it.
func (c *cache) release(e *entry, isDrained bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// A reader could keep all others out with a frame above its share, by taking nothing of it again and again.
	if isDrained || e.size > c.limit/2 {
		c.endClaimLocked(e)
	}
	e.users--
	c.recycleLocked(e)
}

// beginLocked adds a claimed entry and starts its download. It returns nil if there is no room.
func (c *cache) beginLocked(d download, earlierErr error) *entry {
	e := &entry{id: d.id, size: d.size + entryOverhead, earlierErr: earlierErr, principal: d.principal,
		isClaimed: true, isAhead: d.wake == nil}
	// A frame of about a block gets a buffer from the pool, and counts with all of that.
	isPooled := d.size > blockSize/2 && d.size <= int64(bufferSize)
	if isPooled {
		e.size = int64(bufferSize)
	}
	running := c.running[e.principal]
	isCrowded := running >= maxDownloads/2 || time.Since(c.crowdedAt) < crowdedTime
	mustWait := running >= maxDownloads || (e.isAhead && isCrowded)
	if mustWait || !c.makeRoomLocked(e) {
		return nil
	}
	e.ready = make(chan struct{})
	e.place = c.order.PushBack(e)
	c.entries[e.id] = e
	c.running[e.principal]++
	c.size += e.size
	c.claimed += e.size
	c.claims[e.principal] += e.size
	c.spawn(func() {
		f, err := d.run(c.allocate(e, d.size, isPooled))
		if wake := c.finish(e, f, err); wake != nil {
			wake()
		}
	})
	return e
}

// allocate returns the buffer for the download of e.
// It needs no lock, because only the goroutine of the download touches the buffer until finish.
func (c *cache) allocate(e *entry, size int64, isPooled bool) []byte {
	if !isPooled {
		return make([]byte, size)
	}
	e.buffer, _ = c.buffers.Get().(*[bufferSize]byte)
	if e.buffer == nil {
		e.buffer = new([bufferSize]byte)
	}
	return e.buffer[:size]
}

// finish publishes the result of a download. It returns the function that wakes the reader, or nil. The caller calls
// that without the lock, because the reader comes back to the cache.
func (c *cache) finish(e *entry, f frame, err error) (wake func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.frame, e.err = f, err
	e.arrived = time.Now()
	e.used = e.arrived
	if err != nil {
		c.endClaimLocked(e)
	}
	c.running[e.principal]--
	if c.running[e.principal] == 0 {
		delete(c.running, e.principal)
	}
	close(e.ready)
	wake, e.wake = e.wake, nil
	return wake
}

// makeRoomLocked ends old claims and removes frames until the new entry fits, and reports whether it does.
func (c *cache) makeRoomLocked(next *entry) bool {
	// Reading ahead has the lower priority, so it leaves room for the frames that readers wait for. A principal without a claim
	// may always make one.
	priority := limit.CannotWait
	if next.isAhead {
		priority = limit.CanWait
	}
	mayClaim := func() bool {
		own := c.claims[next.principal]
		return own == 0 || own+next.size <= limit.Share(c.limit, c.claimed-own, priority)
	}
	fits := func() bool { return c.size+next.size <= c.limit || (c.size == 0 && !next.isAhead) }
	now := time.Now()
	// Slow readers get a quarter of the cache, so that they do not slow down the others. The longest wait comes first.
	roomForSlow := c.limit / 4
	for at := c.order.Front(); at != nil && !(mayClaim() && fits()); {
		e := at.Value.(*entry)
		at = at.Next()
		if e.arrived.IsZero() {
			continue
		}
		if offline := now.Sub(e.used); e.isClaimed && offline > claimTime {
			if offline > e.claimTimeout || e.size > roomForSlow {
				c.endClaimLocked(e)
			} else {
				roomForSlow -= e.size
			}
		}
		if !e.isClaimed && !fits() {
			c.removeLocked(e)
		}
	}
	return mayClaim() && fits()
}

// endClaimLocked lets an entry be evicted. The frame stays until its room is needed, so another reader may still find
// it.
func (c *cache) endClaimLocked(e *entry) {
	if !e.isClaimed {
		return
	}
	e.isClaimed = false
	c.claimed -= e.size
	c.claims[e.principal] -= e.size
	if c.claims[e.principal] == 0 {
		delete(c.claims, e.principal)
	}
}

func (c *cache) removeLocked(e *entry) {
	delete(c.entries, e.id)
	c.order.Remove(e.place)
	c.size -= e.size
	e.place = nil
	c.recycleLocked(e)
}

// recycleLocked frees the buffer of a frame that has left the cache and has no user. A user holds no room in the cache,
// because it may be a response that its client does not take.
func (c *cache) recycleLocked(e *entry) {
	isUnreachable := e.place == nil && e.users == 0
	if isUnreachable && e.buffer != nil {
		c.buffers.Put(e.buffer)
	}
}

// noRoomLocked returns an error that is ready after at most roomWait.
// All readers that find no room share it, and so share one timer.
func (c *cache) noRoomLocked() error {
	if c.noRoom == nil {
		ready := make(chan struct{})
		c.noRoom = &log.PendingError{Ready: ready}
		time.AfterFunc(roomWait, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.noRoom = nil
			close(ready)
		})
	}
	return c.noRoom
}
