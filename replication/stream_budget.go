package replication

import "time"

const (
	// Usually each stream may spend a third of the time on compression. If CPU time is short, all streams of a broker together may
	// spend only a tenth.
	usualDivisor    = 3
	shortageDivisor = 10
	// maxCompressionBurst limits a compressionBudget in both directions. An idle stream cannot save up more time than this. And the
	// budget never falls below the negative of this value, even if the process was paused in the middle of a compression.
	maxCompressionBurst = 50 * time.Millisecond
	// behindAfter is the time after which a stream counts as behind, if it has had more records to send than fit into each frame.
	behindAfter = 100 * time.Millisecond
)

// compressionBudget is the time that a stream may still spend on compression. While the budget is negative, the stream sends
// uncompressed. The budget is in wall-clock time, so it includes waits for a CPU.
//
// If a stream is behind (see behindAfter), the reason may be that its follower is short of CPU time. So the budget then grows as slowly
// as if this broker were short of CPU time.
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
