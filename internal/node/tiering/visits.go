package tiering

import (
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// maxPatience is twice the default of max.poll.interval.ms.
	maxPatience = 10 * time.Minute
	// minVisitPause tells two fetches from the repeated reads of one.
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
	at       time.Time     // of the last read at the position, or of the response that ended there
	patience time.Duration // how long frames wait for this consumer; it moves along with the position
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
	patience := max(last.patience, claimTime)
	pause := time.Since(last.at)
	isBetweenFetches := isKnown && pause >= minVisitPause && pause < maxPatience
	if isBetweenFetches {
		patience = min(max(2*pause, claimTime), maxPatience)
	}
	v.putLocked(p, patience)
	return patience
}

// expect records that a consumer has got the records before a position.
func (v *visitLog) expect(p position, patience time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.putLocked(p, patience)
}

func (v *visitLog) putLocked(p position, patience time.Duration) {
	if v.recent == nil || len(v.recent) >= visitsPerMap {
		v.older, v.recent = v.recent, map[position]visit{}
	}
	v.recent[p] = visit{time.Now(), patience}
}
