package quota

import "math"

// sample is the usage recorded during one interval of a [rateWindow].
type sample struct {
	value   float64
	startMs int64
	lastMs  int64 // when usage was last recorded
}

// rateWindow measures a rate over the latest samples, as Apache Kafka's classes Rate and SampledStat do. A new sample begins only when
// usage is recorded at least sizeMs after the start of the current sample. So if a client pauses, its last sample covers more than
// sizeMs.
type rateWindow struct {
	count   int   // quota.window.num
	sizeMs  int64 // quota.window.size.seconds
	samples []sample
	current int
}

func newWindow(count int, sizeMs int64) rateWindow {
	return rateWindow{count: max(count, 1), sizeMs: max(sizeMs, 1)}
}

// record adds v, which may be negative to take back what was recorded.
func (w *rateWindow) record(nowMs int64, v float64) {
	if len(w.samples) == 0 {
		// One more sample than count, because the oldest one may begin before the window.
		w.samples = append(make([]sample, 0, w.count+1), sample{startMs: nowMs, lastMs: nowMs})
	}
	s := &w.samples[w.current]
	if nowMs-s.startMs >= w.sizeMs {
		w.current = (w.current + 1) % (w.count + 1)
		if w.current >= len(w.samples) {
			w.samples = append(w.samples, sample{})
		}
		s = &w.samples[w.current]
		*s = sample{startMs: nowMs}
	}
	s.value += v
	s.lastMs = nowMs
}

// rate returns the usage per second, and the time in milliseconds over which it is averaged. That time is at least count-1 whole samples.
// Otherwise the first request after a pause would be divided by a very short time, and would look like a very high rate.
func (w *rateWindow) rate(nowMs int64) (perSecond float64, overMs int64) {
	total, oldest := 0.0, nowMs
	for i := range w.samples {
		s := &w.samples[i]
		if nowMs-s.lastMs >= int64(w.count)*w.sizeMs {
			*s = sample{startMs: nowMs, lastMs: nowMs}
		}
		total += s.value
		oldest = min(oldest, s.startMs)
	}
	overMs = nowMs - oldest
	if full := overMs / w.sizeMs; full < int64(w.count-1) {
		overMs += (int64(w.count-1) - full) * w.sizeMs
	}
	overMs = max(overMs, 1)
	return total / (float64(overMs) / 1000), overMs
}

// throttleMs returns how many milliseconds the client must pause for the rate to drop to the bound.
func (w *rateWindow) throttleMs(nowMs int64, bound float64) int64 {
	rate, over := w.rate(nowMs)
	if rate <= bound || bound <= 0 {
		return 0
	}
	return clampMs((rate - bound) / bound * float64(over))
}

// tokenBucket measures controller mutations, as in Apache Kafka (KIP-599). Tokens are added at the rate of the quota. The bucket holds at
// most the tokens of Options.ControllerWindows windows, and a client may spend them all at once. The client may even spend more tokens than
// there are. The balance is then negative, and the client is in debt.
type tokenBucket struct {
	tokens float64
	lastMs int64
	filled bool // the first refill has been done, which fills the bucket
}

func (b *tokenBucket) refill(nowMs int64, rate, burst float64) {
	if !b.filled {
		b.filled, b.tokens, b.lastMs = true, burst, nowMs
	}
	b.tokens = min(burst, b.tokens+rate*float64(nowMs-b.lastMs)/1000)
	b.lastMs = nowMs
}

// throttleMs returns how many milliseconds it takes until the debt is paid.
func (b *tokenBucket) throttleMs(rate float64) int64 {
	if b.tokens >= 0 || rate <= 0 {
		return 0
	}
	return clampMs(-b.tokens / rate * 1000)
}

// clampMs rounds ms, and limits it to the largest value of the int32 field throttle_time_ms.
func clampMs(ms float64) int64 {
	return int64(math.Round(min(ms, math.MaxInt32)))
}
