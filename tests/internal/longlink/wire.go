package longlink

import "time"

// minQueueTime is the least time for which packets may wait for a link that has a rate.
const minQueueTime = 100 * time.Millisecond

// wire decides when the packets of one direction arrive. It is a router with a queue of one round trip, and a cable behind it.
type wire struct {
	Options
	freeAt time.Time // when the last packet of the queue will have left the router
}

// send returns when a packet of size bytes arrives. A packet is lost if the queue is full, or if chance, a random number from 0 to
// below 1, is below Options.Loss. A later packet never arrives before an earlier one.
func (w *wire) send(now time.Time, size int, chance float64) (due time.Time, arrives bool) {
	if w.freeAt.Before(now) {
		w.freeAt = now
	}
	if w.freeAt.Sub(now) > max(w.RoundTrip, minQueueTime) {
		return time.Time{}, false
	}
	if w.BytesPerSecond > 0 {
		w.freeAt = w.freeAt.Add(time.Duration(size) * time.Second / time.Duration(w.BytesPerSecond))
	}
	return w.freeAt.Add(w.RoundTrip / 2), chance >= w.Loss
}
