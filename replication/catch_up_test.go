package replication

import (
	"testing"
	"time"
)

// pacedShare runs a pace over a link with a round-trip time and a rate in bytes per second. It returns the last step, and
// the rate as a share of what steps of 10 MiB without rests achieve.
func pacedShare(roundTrip time.Duration, rate float64) (step int32, share float64) {
	const limit = 10 << 20
	takes := func(bytes int32) time.Duration { return roundTrip + time.Duration(float64(bytes)/rate*1e9) }
	var p catchUpPacer
	var bytes float64
	var elapsed time.Duration
	for range 1000 {
		step = p.maxBytes(limit)
		bytes, elapsed = bytes+float64(step), elapsed+takes(step)
		if rest := p.noteStep(int64(step), takes(step)); rest > 0 {
			rest += time.Millisecond / 2 // timers are late
			p.noteRest(rest)
			elapsed += rest
		}
	}
	return step, bytes / elapsed.Seconds() / (limit / takes(limit).Seconds())
}

func TestPaceKeepsMuchOfTheRateOfAnyLink(t *testing.T) {
	for _, link := range []struct {
		roundTrip time.Duration
		rate      float64
		longest   int32
	}{
		{100 * time.Microsecond, 300e6, 1 << 20}, {200 * time.Microsecond, 1e9, 2 << 20}, {time.Millisecond, 1e9, 4 << 20},
		{30 * time.Millisecond, 100e6, 10 << 20}, {time.Millisecond, 5e6, 1 << 20},
	} {
		if step, share := pacedShare(link.roundTrip, link.rate); step > link.longest || share < 0.5 || share > 0.9 {
			t.Errorf("%+v: steps of %d bytes at %.2f of the full rate", link, step, share)
		}
	}
}

func TestPaceRespectsASmallResponseLimit(t *testing.T) {
	var p catchUpPacer
	if got := p.maxBytes(1000); got != 1000 {
		t.Fatalf("a step of %d bytes", got)
	}
}

func TestCatchUpIsGentleUnlessThatIsHarmful(t *testing.T) {
	f := newSteppedFollower(t)
	gently := true
	now := time.Now()
	offset, highWatermark := int64(0), int64(1000)
	f.opts.CatchUpGently, f.opts.Now = func() bool { return gently }, func() time.Time { return now }
	// step copies one record in a window of its own, in which producers write some, and checks the request after it.
	step := func(source Source, written int64, want int32) {
		t.Helper()
		now, highWatermark = now.Add(paceWindow), highWatermark+written
		f.gets(source, offset, highWatermark)
		offset++
		if r, _, err := f.NextFetch(catchUpSource); err != nil || r.MaxBytes != want {
			t.Fatalf("at offset %d the fetcher asks for %d bytes, not %d: %v", offset, r.MaxBytes, want, err)
		}
	}
	f.asks(mainSource, 0)
	step(mainSource, 0, smallestStep)
	step(catchUpSource, 0, smallestStep)
	step(catchUpSource, 1, f.opts.FetchMaxBytes) // it does not gain on the producers
	step(catchUpSource, 0, smallestStep)
	gently = false
	step(catchUpSource, 0, f.opts.FetchMaxBytes)
	gently = true
	step(catchUpSource, 0, smallestStep)
	for p := range f.fetchers.following {
		role := *p.Role()
		role.MinISR = 2
		p.role.Store(&role)
	}
	step(catchUpSource, 0, f.opts.FetchMaxBytes) // producers are rejected until this replica is in sync
}
