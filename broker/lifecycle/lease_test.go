package lifecycle

import (
	"testing"
	"time"
)

func TestHeartbeatExtendsOnlyALeaseThatRuns(t *testing.T) {
	const duration = 5 * time.Second
	var l lease
	began := time.Now()
	at := func(seconds int) time.Time { return began.Add(time.Duration(seconds) * time.Second) }
	expect := func(seconds int, runs, mayRestart bool) {
		t.Helper()
		if l.isYoungerThan(duration, at(seconds)) != runs || l.mayRestart(at(seconds), duration) != mayRestart {
			t.Errorf("at %d s, want runs=%v and mayRestart=%v", seconds, runs, mayRestart)
		}
	}
	l.noteHeartbeat(at(0), at(0), true, duration)
	expect(0, false, false)
	l.noteHeartbeat(at(1), at(1), false, duration)
	l.noteHeartbeat(at(3), at(5), false, duration)
	expect(7, true, false)
	expect(8, false, false) // it counts from the sending
	l.noteHeartbeat(at(20), at(20), false, duration)
	expect(20, false, true)
	l.restart()
	expect(21, true, false)
	l.noteHeartbeat(at(22), at(22), true, duration)
	expect(22, false, false)
}
