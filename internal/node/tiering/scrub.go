package tiering

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A list of the store proves only that it has the names of objects. The scrub reads a sample of them in each check, and
// decides whether an object that keeps failing is lost.

const (
	// One sample has up to scrubSegments remote segments. It ends with the one that reaches scrubBytes.
	scrubSegments = 4
	scrubBytes    = maxObjectSize / 2
	// lastingFailures is the number of checks in which a read must fail, while the store serves another object.
	lastingFailures = 3
	// retriesPerCheck bounds the failed reads that one check repeats.
	retriesPerCheck = 64
)

var errUnreadable = fmt.Errorf("%w: the store keeps failing to serve it", errDamaged)

// failedRead is a read that has failed with an error that says nothing about the object, such as HTTP 500.
type failedRead struct {
	key   string
	place framePlace
	count int // of the checks in which it has failed again
}

// failedReads has one failed read of each object. Any goroutine may use it. Nil is empty, and stays so.
type failedReads struct {
	mu    sync.Mutex
	reads map[objectRef]failedRead
}

// add does nothing for an object that is known already. It forgets all others if there is no room.
func (f *failedReads) add(ref objectRef, read failedRead) {
	if f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, isKnown := f.reads[ref]; isKnown {
		return
	}
	if f.reads == nil || len(f.reads) >= maxDamagedFrames {
		f.reads = map[objectRef]failedRead{}
	}
	f.reads[ref] = read
}

// of returns the reads of a partition.
func (f *failedReads) of(id metadata.PartitionID) map[objectRef]failedRead {
	f.mu.Lock()
	defer f.mu.Unlock()
	found := map[objectRef]failedRead{}
	for ref, read := range f.reads {
		if ref.partition == id {
			found[ref] = read
		}
	}
	return found
}

// update replaces a read, or removes it if it is nil.
func (f *failedReads) update(ref objectRef, read *failedRead) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if read == nil {
		delete(f.reads, ref)
	} else {
		f.reads[ref] = *read
	}
}

// isLasting reports whether an object counts as lost.
func (f *failedReads) isLasting(ref objectRef) bool {
	if f == nil {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.reads[ref].count >= lastingFailures
}

// scrub reads a sample of a partition once in each CheckInterval, and in each check while the samples fail. It then
// repeats the failed reads. The comparison that follows treats what both have found as losses. It reports whether
// another check is needed soon.
func (m *Manager) scrub(ctx context.Context, p ledPartition) (isSuspect bool, err error) {
	if p.hasFailedSample || m.hasPassed(m.opts.Settings().CheckInterval, p.scrubbedAt) {
		p.scrubbedAt = m.opts.Now()
		if p.hasFailedSample, err = m.readSample(ctx, p.id); err != nil {
			return false, err
		}
	}
	isUndecided, err := m.repeatFailedReads(ctx, p.id)
	return p.hasFailedSample || isUndecided, err
}

// readSample reads and checks some remote segments from a random offset on. It reports whether it has found one that
// fails, and is not yet known to be lost.
func (m *Manager) readSample(ctx context.Context, id metadata.PartitionID) (hasFailed bool, _ error) {
	image := m.image.Load()
	remote := image.RemoteLog(id)
	s, err := m.partitionStore(image, id)
	if err != nil || len(remote.Objects) == 0 {
		return false, err
	}
	c := newCursor(&remote, remote.StartOffset+m.random()%(remote.EndOffset()-remote.StartOffset))
	first := c.from
	rate := func() float64 { return float64(m.opts.Settings().FetchRate) }
	var size int64
	for count := 0; count < scrubSegments && size < scrubBytes; {
		o := c.next()
		if o == nil && first > remote.StartOffset { // the sample goes on at the start, so a small partition is read whole
			before := metadata.RemoteLog{StartOffset: remote.StartOffset, Accepted: remote.Accepted,
				Objects: sliceObjects(remote.Objects, 0, first)}
			c, first = newCursor(&before, 0), remote.StartOffset
			continue
		}
		if o == nil {
			break
		}
		if err := m.fetchPace.Admit(ctx, o.ObjectSize, rate); err != nil {
			return false, err
		}
		if o.IsManifest() {
			if err = c.enter(ctx, s, o); err == nil {
				continue
			}
		} else {
			err = m.verifyObject(ctx, s, &remote, o)
		}
		count, size = count+1, size+max(o.ObjectSize, min(o.Size, maxPlainSize))
		hasFailed = hasFailed || (err != nil && !overlapsAny(o, remote.Lost))
	}
	return hasFailed, ctx.Err()
}

// repeatFailedReads counts a failure against its object only if the store serves the newest metadata snapshot right
// afterwards. It reports whether an object has failed, but not yet often enough.
func (m *Manager) repeatFailedReads(ctx context.Context, id metadata.PartitionID) (isUndecided bool, _ error) {
	reads := m.failed.of(id)
	// The order must not be that of a map, so that a seed of the simulation is one history.
	refs := slices.SortedFunc(maps.Keys(reads), func(a, b objectRef) int { return compareNames(a.name, b.name) })
	if len(refs) > retriesPerCheck {
		shuffle(refs, m.opts.Rand())
		refs = refs[:retriesPerCheck]
	}
	for _, ref := range refs {
		read := reads[ref]
		err := m.opts.Store.Read(ctx, read.key, read.place.pos, make([]byte, read.place.size))
		if err == nil || isLoss(err) {
			m.failed.update(ref, nil)
			continue
		}
		if read.count >= lastingFailures {
			continue
		}
		if !serves(ctx, m.opts.Store, m.image.Load().BucketOwnership().Newest.Key) {
			return true, err
		}
		read.count++
		m.failed.update(ref, &read)
		isUndecided = isUndecided || read.count < lastingFailures
	}
	return isUndecided, nil
}

// serves reports whether the store returns the first byte of an object. key may be empty.
func serves(ctx context.Context, store objectstore.Store, key string) bool {
	return key != "" && store.Read(ctx, key, 0, make([]byte, 1)) == nil
}
