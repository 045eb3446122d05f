package replication

import (
	"context"
	"time"
)

// Limits of a [catchUpPacer].
const (
	smallestStep = 256 << 10            // bytes
	shortestGoal = 2 * time.Millisecond // the lowest target for the duration of a step
	longestRest  = time.Second / 4      // the longest rest after one step, because a very long step has mostly waited and not worked
	paceWindow   = time.Second          // the period over which copying is compared with the producers' writes
)

// catchUpPacer spreads the work of a catch-up fetcher, so that clients of both brokers hardly notice it. It does no I/O.
//
// A step is one fetch and the appends of its records. A response of 10 MiB occupies a CPU and the network for many milliseconds, and
// the requests of clients wait behind it. So a paced fetcher takes short steps, and rests after each step for half of the time that it
// worked.
//
// The round trip to the leader does not count as work. The pacer estimates it as the duration of the fastest step so far. Steps grow
// until they take several round trips, because copying from a distant leader would otherwise be slow.
//
// Producers may write so fast that a paced replica would never catch up. So the fetcher runs at full speed while they write more than a
// third as much as it copies.
type catchUpPacer struct {
	step    int64         // bytes to ask for; 0 means smallestStep
	fastest time.Duration // duration of the fastest step so far
	restDue time.Duration // how long the fetcher has yet to rest; negative if the last rest took too long

	began           time.Time // start of the current paceWindow
	copied, written int64     // offsets that this fetcher has copied, and that the leader has committed, in this window
	isOutpaced      bool      // in the last window, producers were too fast
}

// maxBytes returns the size of the next step, which is at most limit.
func (p *catchUpPacer) maxBytes(limit int32) int32 {
	p.step = min(max(p.step, smallestStep), int64(limit))
	return int32(p.step)
}

// addProgress counts the progress of one partition in one response. copied is the number of offsets that the response has
// brought. written is the number of offsets by which the leader's high watermark has grown since the previous response.
func (p *catchUpPacer) addProgress(copied, written int64, now time.Time) {
	p.copied, p.written = p.copied+copied, p.written+written
	if now.Sub(p.began) >= paceWindow {
		p.isOutpaced = 3*p.written > p.copied
		p.began, p.copied, p.written = now, 0, 0
	}
}

// noteStep adjusts the step size after a step, and returns how long to rest now. The caller passes the actual length of that rest
// to noteRest.
func (p *catchUpPacer) noteStep(bytes int64, took time.Duration) (rest time.Duration) {
	if bytes == 0 {
		return 0 // the fetch only waited for records, which is not work
	}
	if p.fastest == 0 || took < p.fastest {
		p.fastest = took
	}
	switch goal := max(shortestGoal, 4*p.fastest); {
	case took > goal:
		p.step /= 2
	case took < goal/2 && 2*bytes > p.step:
		p.step *= 2
	}
	p.restDue += min((took-p.fastest)/2, longestRest)
	if p.restDue < time.Millisecond {
		return 0 // timers are not more exact than this
	}
	return p.restDue
}

func (p *catchUpPacer) noteRest(took time.Duration) {
	p.restDue = max(p.restDue-took, -time.Millisecond)
}

// isPaced reports whether the pacer limits the fetcher's next step. A catch-up fetcher runs at full speed if producers outpace
// it, or if it has recently copied a partition whose ISR is below min.insync.replicas. Such a partition rejects producers with
// acks=all until a replica has caught up.
func (f *fetcher) isPaced(now time.Time) bool {
	gently := f.manager.opts.CatchUpGently
	return f.source.CatchUp && !f.pace.isOutpaced && !now.Before(f.urgentUntil) && gently != nil && gently()
}

// rest pauses after a paced step, which began at the given time.
func (f *fetcher) rest(ctx context.Context, began time.Time) {
	now := f.manager.opts.Now()
	if rest := f.pace.noteStep(f.stepBytes, now.Sub(began)); rest > 0 {
		f.pause(ctx, now.Add(rest))
		f.pace.noteRest(f.manager.opts.Now().Sub(now))
	}
}

// noteCatchUpProgress is called after the records of a response were appended to a partition of a catch-up fetcher. copied and
// written are as for catchUpPacer.addProgress.
func (f *fetcher) noteCatchUpProgress(p *followedPartition, bytes, copied, written int64) {
	now := f.manager.opts.Now()
	f.stepBytes += bytes
	f.pace.addProgress(copied, written, now)
	if role := p.Role(); len(role.ISR) < role.MinISR {
		f.urgentUntil = now.Add(paceWindow)
	}
	// Start writing the records to the disk now. Otherwise the operating system would collect gigabytes and then write them at
	// once, which stalls everything on that disk.
	if l, err := p.Log(); err == nil && f.paced {
		l.StartWriteback(bytes)
	}
}
