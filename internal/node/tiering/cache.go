package tiering

import (
	"container/list"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// claimTime is how long a frame is kept for the reader that has asked for it, from its arrival.
	claimTime = 5 * time.Second
	// failureTime is how long a failed download is the answer, before the store is asked again.
	failureTime = 500 * time.Millisecond
	// roomWait is how long a reader waits if the cache has no room.
	roomWait = 50 * time.Millisecond
	// maxDownloads bounds the unfinished downloads of one principal. Each has a goroutine, and those of others queue behind it.
	maxDownloads = 128

	entryOverhead = 512 // about the memory of an entry without its frame
	bufferSize    = blockSize + keys.Overhead
)

// cache holds frames of objects, and the downloads under way. No call waits for the store.
//
// A download goes on when its reader has left, and its frame is claimed until it is read. So each download moves a consumer on,
// however slow the store is and however many consumers there are. One principal can claim half of the room that the others leave.
// The size exceeds the limit only for a single frame that is larger.
type cache struct {
	limit   int64
	spawn   func(func())
	buffers sync.Pool // of *[bufferSize]byte

	mu      sync.Mutex
	entries map[frameID]*entry
	order   list.List // of all entries, the least recently used first
	size    int64
	claims  map[string]int64 // bytes by principal
	claimed int64            // their sum
	running map[string]int   // unfinished downloads by principal
	noRoom  *log.PendingError
}

type frameID struct {
	object metadata.ObjectID
	pos    int64
}

// frame is the result of a download.
type frame struct {
	object  string
	batches []byte
	index   *objectIndex
}

type entry struct {
	id    frameID
	size  int64
	ready chan struct{}

	// Constant once ready is closed.
	frame
	buffer *[bufferSize]byte
	err    error

	// Guarded by cache.mu.
	arrived time.Time     // zero during the download
	place   *list.Element // nil once it has left the cache
	users   int
	reader  string
	// An entry that was read ahead is claimed too, but gives way to a frame for which a reader waits.
	isClaimed, isAhead bool
	wake               func() // nil unless a reader waits
}

// download describes a frame to the cache.
type download struct {
	id     frameID
	size   int64
	reader string
	wake   func() // called when the frame has arrived; nil to read ahead
	run    func(buf []byte) (frame, error)
}

func newCache(limit int64, spawn func(func())) *cache {
	return &cache{limit: limit, spawn: spawn, entries: map[frameID]*entry{}, claims: map[string]int64{}, running: map[string]int{}}
}

// get returns a frame, which the caller must release. If it is not here, get begins its download and returns a
// [log.PendingError].
func (c *cache) get(d download) (*entry, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, isAhead := c.entries[d.id], d.wake == nil
	if e != nil && e.err != nil && (time.Since(e.arrived) > failureTime || e.isAhead && !isAhead) {
		c.removeLocked(e)
		e = nil
	}
	if e == nil {
		if e = c.beginLocked(d); e == nil {
			return nil, c.noRoomLocked()
		}
	}
	c.order.MoveToBack(e.place)
	switch {
	case e.arrived.IsZero():
		if !isAhead {
			e.wake, e.isAhead = d.wake, false
		}
		return nil, &log.PendingError{Ready: e.ready}
	case e.err != nil:
		return nil, e.err
	case !isAhead:
		c.endClaimLocked(e)
	}
	e.users++
	return e, nil
}

func (c *cache) release(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.users--
	c.recycleLocked(e)
}

// beginLocked returns nil if there is no room.
func (c *cache) beginLocked(d download) *entry {
	e := &entry{id: d.id, size: d.size + entryOverhead, reader: d.reader, isClaimed: true, isAhead: d.wake == nil}
	isPooled := d.size > blockSize/2 && d.size <= int64(bufferSize)
	if isPooled {
		e.size = int64(bufferSize)
	}
	if n := c.running[e.reader]; n >= maxDownloads || e.isAhead && n >= maxDownloads/2 || !c.makeRoomLocked(e) {
		return nil
	}
	c.running[e.reader]++
	e.ready, e.place, c.entries[e.id] = make(chan struct{}), c.order.PushBack(e), e
	c.size += e.size
	c.claimed += e.size
	c.claims[e.reader] += e.size
	c.spawn(func() {
		var buf []byte
		if !isPooled {
			buf = make([]byte, d.size)
		} else if e.buffer, _ = c.buffers.Get().(*[bufferSize]byte); e.buffer == nil {
			e.buffer = new([bufferSize]byte)
		}
		if isPooled {
			buf = e.buffer[:d.size]
		}
		f, err := d.run(buf)
		if wake := c.finish(e, f, err); wake != nil {
			wake()
		}
	})
	return e
}

func (c *cache) finish(e *entry, f frame, err error) (wake func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.frame, e.err, e.arrived = f, err, time.Now()
	if err != nil {
		c.endClaimLocked(e)
	}
	if c.running[e.reader]--; c.running[e.reader] == 0 {
		delete(c.running, e.reader)
	}
	close(e.ready)
	wake, e.wake = e.wake, nil
	return wake
}

// makeRoomLocked ends old claims and removes frames until the new entry fits, and reports whether it does.
func (c *cache) makeRoomLocked(next *entry) bool {
	share := int64(2)
	if next.isAhead {
		share = 3
	}
	mayClaim := func() bool {
		own := c.claims[next.reader]
		return own == 0 || own+next.size <= (c.limit-(c.claimed-own))/share
	}
	fits := func() bool { return c.size+next.size <= c.limit || c.size == 0 && !next.isAhead }
	now := time.Now()
	for at := c.order.Front(); at != nil && !(mayClaim() && fits()); {
		e := at.Value.(*entry)
		if at = at.Next(); e.arrived.IsZero() {
			continue
		}
		if now.Sub(e.arrived) > claimTime || e.isAhead && !next.isAhead {
			c.endClaimLocked(e)
		}
		if !e.isClaimed && !fits() {
			c.removeLocked(e)
		}
	}
	return mayClaim() && fits()
}

func (c *cache) endClaimLocked(e *entry) {
	if !e.isClaimed {
		return
	}
	e.isClaimed = false
	c.claimed -= e.size
	if c.claims[e.reader] -= e.size; c.claims[e.reader] == 0 {
		delete(c.claims, e.reader)
	}
}

func (c *cache) removeLocked(e *entry) {
	delete(c.entries, e.id)
	c.order.Remove(e.place)
	c.size -= e.size
	e.place = nil
	c.recycleLocked(e)
}

// recycleLocked frees the buffer of a frame that has left the cache and has no user. A user holds no room in the cache, because it may
// be a response that its client does not take.
func (c *cache) recycleLocked(e *entry) {
	if e.buffer != nil && e.place == nil && e.users == 0 {
		c.buffers.Put(e.buffer)
	}
}

// noRoomLocked returns an error that is ready after at most roomWait.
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
