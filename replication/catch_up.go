package replication

import (
	"context"
	"time"
)

// Limits of a [catchUpPacer].
const (
	smallestStep = 256 << 10            // bytes
	shortestGoal = 2 * time.Millisecond // for the duration of a step
	longestRest  = time.Second / 4      // a step that took longer than this was stalled rather than busy
	paceWindow   = time.Second          // over which the gain on the leader is measured
)

// catchUpPacer spreads the work of a catch-up fetcher, so that clients of both brokers hardly notice it. It does no I/O.
//
// A step is one fetch and the appends of its records. A response of 10 MiB occupies a CPU and the network for many
// milliseconds, and the requests of clients wait behind it. So a paced fetcher takes short steps, and rests after each for
// half of the time that it worked. The fastest step so far stands for the round-trip time, which is not work. Steps grow
// until they take several round trips, so that a distant leader is not copied slowly.
//
// Producers may write so fast that a paced replica would never catch up. While they write more than a third of what the
// fetcher copies, it runs at full speed.
type catchUpPacer struct {
	step    int64         // bytes to ask for; 0 means smallestStep
	fastest time.Duration // of all steps
	restDue time.Duration // rest that is due; negative after a timer that fired late

	began           time.Time // of the window
	copied, written int64     // offsets in this window: copied here, and committed at the leader
	isOutpaced      bool      // in the last window, producers were too fast
}

// maxBytes returns the size of the next step, which is at most limit.
func (p *catchUpPacer) maxBytes(limit int32) int32 {
	p.step = min(max(p.step, smallestStep), int64(limit))
	return int32(p.step)
}

// addProgress adds the offsets that a response has brought for a partition, and those by which the leader's high watermark has
// grown since the response before.
func (p *catchUpPacer) addProgress(copied, written int64, now time.Time) {
	p.copied, p.written = p.copied+copied, p.written+written
	if now.Sub(p.began) >= paceWindow {
		p.isOutpaced = 3*p.written > p.copied
		p.began, p.copied, p.written = now, 0, 0
	}
}

// noteStep notes a step, and returns how long to rest now. The caller reports the real length of that rest to rested.
func (p *catchUpPacer) noteStep(bytes int64, took time.Duration) (rest time.Duration) {
	if bytes == 0 {
		return 0 // the fetch waited for records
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

// isPaced reports whether the fetcher's next step follows its pace. It does not while the fetcher copies a partition that
// rejects producers with acks=all for lack of in-sync replicas.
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
	// The operating system would collect gigabytes and then write them at once, which stalls everything on that disk.
	if l, err := p.Log(); err == nil && f.paced {
		l.StartWriteback(bytes)
	}
}
