package replication

import (
	"maps"
	"testing"
)

func TestDelayIsTheSumOfTheWaitsOfRecords(t *testing.T) {
	l := testLeader(10, 10, 1, 1, 2, 3)
	var delays followerDelays
	for _, e := range []event{
		{kind: appended, now: at(5), logEnd: 12}, // the idle time before it does not count
		fetchAt(6, 2, 12, 12),
		{kind: appended, now: at(6), logEnd: 13},
		fetchAt(7, 2, 13, 13),
		fetchAt(9, 3, 13, 13), // two records have waited for 4 s, and one for 3 s
		isrDecidedAt(10, 1, 2),
		{kind: appended, now: at(11), logEnd: 14},
		tickAt(13), // a wait counts before it ends, but only in the ISR
	} {
		l.step(e)
		delays.collect(l)
	}
	if want := (map[int32]FollowerDelay{2: {Records: 4, Seconds: 5}, 3: {Records: 3, Seconds: 11}}); !maps.Equal(delays.byBroker, want) {
		t.Errorf("%v, want %v", delays.byBroker, want)
	}
}
