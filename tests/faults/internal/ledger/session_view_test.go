package ledger

import (
	"testing"
	"time"
)

func TestAgeOfSession(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(int64(second), 0) }
	connected := func(second int, disconnects int64) sessionView {
		return sessionView{connects: 2, disconnects: disconnects, connectedAfter: at(second - 1), connectedBy: at(second)}
	}
	lasting, healed := faultTimes{began: at(20)}, faultTimes{began: at(20), ended: at(50)}
	for _, tt := range []struct {
		name    string
		session sessionView
		fault   faultTimes
		want    time.Duration // at second 60
	}{
		{"before the first fault", connected(10, 1), faultTimes{}, 50 * time.Second},
		{"disconnected", connected(30, 2), healed, 0},
		{"an old connection during a fault", connected(10, 1), lasting, 0},
		{"an old connection after a fault", connected(10, 1), healed, 10 * time.Second},
		{"a connection that may be older than the fault", connected(20, 1), lasting, 0},
		{"a new connection during a fault", connected(30, 1), lasting, 30 * time.Second},
		{"a new connection after a fault", connected(57, 1), healed, 3 * time.Second},
		{"a connection that was seen later", connected(61, 1), healed, 0},
	} {
		if got := tt.session.ageAt(at(60), tt.fault); got != tt.want {
			t.Errorf("%s: %v, want %v", tt.name, got, tt.want)
		}
	}
}
