package tiering

import (
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// maxClaimTimeout is twice the default of max.poll.interval.ms.
	maxClaimTimeout = 10 * time.Minute
	// minVisitPause distinguishes two fetches from the repeated reads of one.
	minVisitPause = time.Second
	// visitsPerMap bounds the memory of a visitLog at about 4 MB.
	visitsPerMap = 16 << 10
)

// position is where a consumer reads.
type position struct {
	partition metadata.PartitionID
	offset    int64
}

type visit struct {
	at           time.Time     // of the last read at the position, or of the response that ended there
	claimTimeout time.Duration // how long frames wait for this consumer; it moves along with the position
}

// visitLog learns how long consumers take between two fetches, so that the cache keeps their frames for that long. A
// consumer is known by its offset. Any goroutine may use it.
type visitLog struct {
	mu sync.Mutex
	// When recent is full, it replaces older.
	recent, older map[position]visit
}

// note records a read at a position. It returns how long a frame should wait for that consumer.
func (v *visitLog) note(p position) time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	last, isKnown := v.recent[p]
	if !isKnown {
		last, isKnown = v.older[p]
	}
	claimTimeout := max(last.claimTimeout, claimTime)
	pause := time.Since(last.at)
	isBetweenFetches := isKnown && pause >= minVisitPause && pause < maxClaimTimeout
	if isBetweenFetches {
		claimTimeout = min(max(2*pause, claimTime), maxClaimTimeout)
	}
	v.putLocked(p, claimTimeout)
	return claimTimeout
}

// expect records that a consumer has got the records before a position.
func (v *visitLog) expect(p position, claimTimeout time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.putLocked(p, claimTimeout)
}

func (v *visitLog) putLocked(p position, claimTimeout time.Duration) {
	if v.recent == nil || len(v.recent) >= visitsPerMap {
		v.older, v.recent = v.recent, map[position]visit{}
	}
	v.recent[p] = visit{time.Now(), claimTimeout}
}
