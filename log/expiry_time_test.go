package log

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

func TestRetentionGoesByTheExpiryTime(t *testing.T) {
	expiry, written := time.UnixMilli(0), time.Now().Add(-2*time.Hour)
	m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.Now, o.ExpiryTime = time.Now, func() time.Time { return expiry } })
	l := testLog(t, m, configWith(func(c *Config) { c.RetentionAge = time.Hour }))
	mustAppend(t, l, testBatch(t, 2, 100, written.UnixMilli()))
	for i, at := range []time.Time{expiry, written, time.Now()} {
		expiry = at
		m.RunRetention()
		if isDeleted := l.LocalStartOffset() > 0; isDeleted != (i == 2) {
			t.Fatalf("at %v the log starts at %d", at, l.LocalStartOffset())
		}
	}
}

// The delete horizon is stored, so it must not count from an expiry time that is held back.
func TestTombstonesGoByTheExpiryTime(t *testing.T) {
	dir, config, began := t.TempDir(), compactConfig(), time.UnixMilli(1<<40)
	config.MinDirtyRatio, config.DeleteRetention = 0, time.Minute
	l := newMemoryLog(dir, "t", config)
	var now, expiry time.Time
	c := newTestCleaner(t, CleanerOptions{Dirs: []string{dir}, Now: func() time.Time { return now }, ExpiryTime: func() time.Time { return expiry }}, l)
	l.write(t, protocol.BatchOptions{}, "a=-")
	later := began.Add(time.Hour)
	for i, times := range [][2]time.Time{{began, time.UnixMilli(0)}, {later, began}, {later, later}} {
		now, expiry = times[0], times[1]
		l.roll()
		l.write(t, protocol.BatchOptions{}, "z=1")
		cleanOnce(t, c)
		if isRemoved := l.records(t)[0].key != "a"; isRemoved != (i == 2) {
			t.Fatalf("after pass %d, the log has %v", i, l.records(t))
		}
	}
}
