package segment

import "sync"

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
// of any log. The caller may hold the mu of its own log.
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
