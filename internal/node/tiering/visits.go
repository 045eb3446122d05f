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

// consumerPace is what is known of a consumer. It moves along with the position.
type consumerPace struct {
	claimTimeout time.Duration // how long frames wait for it
	blocksAhead  int
}

type visit struct {
	at time.Time // of the last read at the position, or of the response that ended there
	consumerPace
}

// visitLog learns how long consumers take between two fetches, so that the cache keeps their frames for that long. A
// consumer is known by its offset. Any goroutine may use it.
type visitLog struct {
	mu sync.Mutex
	// When recent is full, it replaces older.
	recent, older map[position]visit
}

// note records a read at a position. It returns the pace of that consumer.
func (v *visitLog) note(p position) consumerPace {
	v.mu.Lock()
	defer v.mu.Unlock()
	last, isKnown := v.recent[p]
	if !isKnown {
		last, isKnown = v.older[p]
	}
	pace := consumerPace{claimTimeout: max(last.claimTimeout, claimTime), blocksAhead: max(last.blocksAhead, minBlocksAhead)}
	pause := time.Since(last.at)
	isBetweenFetches := isKnown && pause >= minVisitPause && pause < maxClaimTimeout
	if isBetweenFetches {
		pace.claimTimeout = min(max(2*pause, claimTime), maxClaimTimeout)
	}
	v.putLocked(p, pace)
	return pace
}

// expect records that a consumer has got the records before a position.
func (v *visitLog) expect(p position, pace consumerPace) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.putLocked(p, pace)
}

func (v *visitLog) putLocked(p position, pace consumerPace) {
	if v.recent == nil || len(v.recent) >= visitsPerMap {
		v.older, v.recent = v.recent, map[position]visit{}
	}
	v.recent[p] = visit{at: time.Now(), consumerPace: pace}
}
