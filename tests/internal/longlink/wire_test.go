package longlink

import (
	"testing"
	"time"
)

func TestWireDelaysQueuesAndLoses(t *testing.T) {
	const ms, lost = time.Millisecond, -1
	w := wire{Options: Options{RoundTrip: 80 * ms, BytesPerSecond: 10_000, Loss: 0.1}}
	start := time.Unix(1, 0)
	for _, tt := range []struct {
		name     string
		at       time.Duration
		size     int
		chance   float64
		wantedAt time.Duration
	}{
		{"a packet takes the time of its bytes, and half a round trip", 0, 600, 0.5, 100 * ms},
		{"the next one waits for it", 0, 600, 0.5, 160 * ms},
		{"a full queue drops", 0, 600, 0.5, lost},
		{"a dropped packet takes no time", 20 * ms, 100, 0.5, 170 * ms},
		{"an idle link saves nothing up", 1000 * ms, 100, 0.1, 1050 * ms},
		{"a packet is lost by chance", 1000 * ms, 100, 0.09, lost},
		{"that one has taken its time", 1000 * ms, 100, 0.5, 1070 * ms},
	} {
		got := time.Duration(lost)
		if due, arrives := w.send(start.Add(tt.at), tt.size, tt.chance); arrives {
			got = due.Sub(start)
		}
		if got != tt.wantedAt {
			t.Errorf("%s: it arrives at %v, want %v", tt.name, got, tt.wantedAt)
		}
	}
}
