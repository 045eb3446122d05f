package audit

import (
	"encoding/json"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"
)

func (m *memory) events(t *testing.T) (events []Event) {
	t.Helper()
	for _, line := range m.lines {
		var e Event
		must(t, json.Unmarshal(line, &e))
		events = append(events, e)
	}
	return events
}

func TestBurstIsCountedForItsOwnUser(t *testing.T) {
	for _, isBounded := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m := &lockedMemory{}
			l := New(Options{Sinks: []Sink{m}, DeletesOldest: isBounded})
			fail := func(user string, times int) {
				for range times {
					l.RecordAsync(Event{Kind: Authentication, Outcome: Failed, Peer: "10.0.0.1", Mechanism: "PLAIN", Tried: user, Reason: "wrong",
						isTriedKnown: true})
				}
			}
			want := func(counts map[string]int64) {
				t.Helper()
				got := map[string]int64{}
				for _, e := range m.take().events(t) {
					got[e.Tried] += 1 + e.Repeated
				}
				if !maps.Equal(got, counts) {
					t.Errorf("got %v, want %v", got, counts)
				}
			}
			fail("batch", 12)
			fail("anna", 2)
			synctest.Sleep(12 * time.Second)
			want(map[string]int64{"batch": 12, "anna": 2})

			// The names beyond the limit have a count without a name, and a stop writes it.
			counts := map[string]int64{"": 3 * 2}
			for i := range maxVariants + 3 {
				fail(fmt.Sprint(i), 2)
				if i < maxVariants {
					counts[fmt.Sprint(i)] = 2
				}
			}
			must(t, l.Close())
			want(counts)
		})
	}
}
