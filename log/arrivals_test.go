package log

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/replica"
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
	if !privateField(l, "arrivals.v").IsNil() {
		t.Error("a punctual record takes memory")
	}
	want := []int64{0, write(48 * time.Hour), write(time.Hour), write(48 * time.Hour), write(25 * time.Hour)}
	for offset, ms := range want {
		if got := l.ArrivalMs(int64(offset)); got != ms {
			t.Errorf("offset %d has arrived at %d, want %d", offset, got, ms)
		}
	}
	if got := l.LastExpiredRun(); got != (replica.ExpiredRun{From: 3, To: 5, TimestampMs: now.Add(-25 * time.Hour).UnixMilli()}) {
		t.Errorf("the last expired run is %+v", got)
	}
}
