package log

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

func TestLeaderKnowsWhenLateRecordsHaveArrived(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	m := testManager(t, "/a", func(o *ManagerOptions) { o.FS, o.Now = twoDisks(), func() time.Time { return now } })
	l := testLog(t, m, configWith(func(c *Config) { c.RetentionAge = 24 * time.Hour }))
	noError(t, errorOf(l.BecomeLeader(0)))
	write := func(age time.Duration) (nowMs int64) {
		now = now.Add(time.Minute)
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Timestamp: now.Add(-age).UnixMilli()})
		noError(t, err)
		noError(t, errorOf(l.Append(batch, AppendOptions{})))
		return now.UnixMilli()
	}
	write(time.Second)
	if l.arrivals.Load() != nil {
		t.Error("a punctual record takes memory")
	}
	want := []int64{0, write(48 * time.Hour), write(time.Hour), write(48 * time.Hour), write(25 * time.Hour)}
	for offset, ms := range want {
		if got := l.ArrivalMs(int64(offset)); got != ms {
			t.Errorf("offset %d has arrived at %d, want %d", offset, got, ms)
		}
	}
	if got := l.LastExpiredRun(); got != (ExpiredRun{From: 3, To: 5, TimestampMs: now.Add(-25 * time.Hour).UnixMilli()}) {
		t.Errorf("the last expired run is %+v", got)
	}
}

// A backfill writes a record each second for a day.
func TestMergedArrivalsNeverOverstateAnAge(t *testing.T) {
	const seconds = 24 * 3600
	var l Log
	a := new(arrivals)
	l.arrivals.Store(a)
	for second := range int64(seconds) {
		a.addMarkLocked(arrivalMark{second, 1000 * second})
	}
	for offset := range int64(seconds) {
		age, got := seconds-offset, seconds-l.ArrivalMs(offset)/1000
		if got > age || got < age*3/4-5 || cap(a.marks) > maxArrivalMarks {
			t.Fatalf("a record of %d s seems %d s old, with room for %d marks", age, got, cap(a.marks))
		}
	}
}

func TestArrivalsOfTruncatedRecordsAreReplaced(t *testing.T) {
	var l Log
	a := new(arrivals)
	l.arrivals.Store(a)
	for _, m := range []arrivalMark{{0, 1000}, {10, 2000}, {20, 3000}, {5, 9000}} {
		a.addMarkLocked(m)
	}
	if before, after := l.ArrivalMs(4), l.ArrivalMs(25); before != 1000 || after != 9000 {
		t.Error(before, after)
	}
}
