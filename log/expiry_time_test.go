package log

import (
	"testing"
	"time"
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
