package replication

import "time"

const (
	// A stream spends at most 1/usualDivisor of its time on compression. If CPU time is short, all streams of a broker together
	// spend at most 1/shortageDivisor.
	usualDivisor    = 3
	shortageDivisor = 10
	// maxCompressionBurst limits the unused time that a stream can save up. It also limits the time that a stream can owe, which
	// would be large after a pause of the process during a compression.
	maxCompressionBurst = 50 * time.Millisecond
	// behindAfter is how long every frame must have been too small for the waiting records before a stream counts as behind.
	behindAfter = 100 * time.Millisecond
)

// compressionBudget is the time that a stream may still spend on compression. While the budget is negative, the stream sends
// uncompressed. The budget is in wall-clock time, so it includes waits for a CPU. A stream that is behind gets the same small
// budget as under a shortage of CPU, because its follower may be short of CPU.
type compressionBudget struct {
	left         time.Duration
	earnedAt     time.Time
	backlogSince time.Time // start of the last frame that began without a backlog of records
}

// earn adds the stream's share of the time since the last frame to the budget. streams is the number of streams on which this
// broker sends.
func (b *compressionBudget) earn(now time.Time, hasBacklog, isShortOfCPU bool, streams int64) {
	if !hasBacklog {
		b.backlogSince = now
	}
	divisor := time.Duration(usualDivisor)
	if isShortOfCPU || now.Sub(b.backlogSince) >= behindAfter {
		divisor = shortageDivisor * time.Duration(streams)
	}
	b.left = min(b.left+max(0, now.Sub(b.earnedAt))/divisor, maxCompressionBurst)
	b.earnedAt = now
}

func (b *compressionBudget) spend(took time.Duration) {
	b.left = max(b.left-took, -maxCompressionBurst)
}
