package log

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// A time index may be damaged, or end with the zeros that Apache Kafka leaves after a crash. Retention and searches by
// timestamp then use the batches.
func TestTimeIndexIsCheckedAgainstTheBatches(t *testing.T) {
	hour := time.Hour.Milliseconds()
	for _, tt := range []struct {
		name   string
		damage func(b []byte) []byte
	}{
		{"sound", func(b []byte) []byte { return b }},
		{"zeros at the end", func(b []byte) []byte { return append(b, make([]byte, 12*1000+4)...) }},
		{"only zeros", func(b []byte) []byte { return make([]byte, 12*1000) }},
		{"empty", func(b []byte) []byte { return nil }},
		{"newest entries missing", func(b []byte) []byte { return b[:len(b)/24*12] }},
		{"older timestamps", func(b []byte) []byte {
			for i := 0; i < len(b); i += 12 {
				binary.BigEndian.PutUint64(b[i:], binary.BigEndian.Uint64(b[i:])-uint64(100*hour))
			}
			return b
		}},
		{"newer timestamps", func(b []byte) []byte {
			for i := 0; i < len(b); i += 12 {
				binary.BigEndian.PutUint64(b[i:], binary.BigEndian.Uint64(b[i:])+uint64(100*hour))
			}
			return b
		}},
		{"later offsets", func(b []byte) []byte {
			for i := 0; i < len(b); i += 12 {
				binary.BigEndian.PutUint32(b[i+8:], binary.BigEndian.Uint32(b[i+8:])+3)
			}
			return b
		}},
	} {
		for _, clean := range []bool{true, false} {
			t.Run(tt.name, func(t *testing.T) {
				dir, clock := t.TempDir(), newTestClock()
				open := func() *Manager { return testManager(t, dir, func(o *ManagerOptions) { o.Now = clock.Now }) }
				cfg := configWith(func(c *Config) { c.SegmentSize, c.IndexInterval, c.RetentionAge = 4000, 300, 24*time.Hour })
				m := open()
				l := testLog(t, m, cfg)
				start := clock.Now().UnixMilli() - 2*hour
				for i := range int64(60) {
					mustAppend(t, l, testBatch(t, 1, 150, start+i*1000))
				}
				if clean {
					if err := m.Close(t.Context()); err != nil {
						t.Fatal(err)
					}
				} else {
					if err := l.Flush(); err != nil {
						t.Fatal(err)
					}
					m.RunCheckpoint()
					kill(m)
				}
				indexes, _ := filepath.Glob(filepath.Join(dir, "t-0", "*"+segment.TimeIndexSuffix))
				if len(indexes) < 3 {
					t.Fatal(indexes)
				}
				for _, path := range indexes {
					b, err := os.ReadFile(path)
					if err != nil {
						t.Fatal(err)
					}
					if err := os.WriteFile(path, tt.damage(b), 0o644); err != nil {
						t.Fatal(err)
					}
				}
				m = open()
				l = m.Get(testPartition)
				l.SetConfig(cfg)
				producersOf(l).SetHighWatermark(60)
				for _, i := range []int64{0, 17, 30, 31, 59} {
					if found, err := offsetForTimestamp(l, start+i*1000, UpToLogEnd); err != nil || found.Offset != i {
						t.Errorf("clean %v: the record of second %d is found at %d: %v", clean, i, found.Offset, err)
					}
				}
				if found, err := offsetForTimestamp(l, TimestampMax, UpToLogEnd); err != nil || found.Offset != 59 {
					t.Errorf("clean %v: the newest record is found at %d: %v", clean, found.Offset, err)
				}
				if n, err := l.DeleteOldSegments(); n != 0 || err != nil {
					t.Errorf("clean %v: retention deleted %d segments that are two hours old: %v", clean, n, err)
				}
				mustAppend(t, l, testBatch(t, 1, 150, start+60*1000))
				clock.advance(23 * time.Hour)
				if n, err := l.DeleteOldSegments(); n < 3 || err != nil {
					t.Errorf("clean %v: retention deleted %d segments after a day: %v", clean, n, err)
				}
			})
		}
	}
}

// The offset index gets an entry every few batches, the time index only when the largest timestamp has grown. So the
// entries of the offset index fill their memory, and must be written, before those of the time index. After a kill, a
// start must not rely on a time index file that lacks entries.
func TestTheLargestTimestampOutlivesAKillThatTheTimeIndexDoesNot(t *testing.T) {
	for _, c := range []struct {
		name      string
		timestamp func(i int64) int64
		asked     int64
		want      int64
	}{
		{"first", func(i int64) int64 { return 5000 - i }, 5000, 0},
		{"middle", func(i int64) int64 {
			if i == 200 {
				return 9000
			}
			return 1000 + i
		}, 8000, 200},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			m := testManager(t, dir, nil)
			l := testLog(t, m, configWith(func(c *Config) { c.IndexInterval = 0 }))
			for i := range int64(400) {
				mustAppend(t, l, testBatch(t, 1, 10, c.timestamp(i)))
			}
			l.RaiseHighWatermark(400, l.LeaderEpoch())
			check := func(when string) {
				t.Helper()
				found, err := offsetForTimestamp(l, c.asked, UpToHighWatermark)
				if err != nil || found.Offset != c.want {
					t.Errorf("%s: offset %d for timestamp %d instead of %d, %v", when, found.Offset, c.asked, c.want, err)
				}
				newest, err := offsetForTimestamp(l, TimestampMax, UpToHighWatermark)
				if err != nil || newest.Offset != c.want {
					t.Errorf("%s: offset %d has the largest timestamp instead of %d, %v", when, newest.Offset, c.want, err)
				}
			}
			check("before")
			m.RunProgress()
			kill(m)
			m = testManager(t, dir, nil)
			l = m.Get(testPartition)
			l.RaiseHighWatermark(400, l.LeaderEpoch())
			check("after the kill")
		})
	}
}

func TestATimeIndexIsBuiltAnewWithAnUnsoundOffsetIndex(t *testing.T) {
	dir := t.TempDir()
	m := testManager(t, dir, nil)
	l := testLog(t, m, configWith(func(c *Config) { c.IndexInterval = 0 }))
	for i := range int64(50) {
		mustAppend(t, l, testBatch(t, 1, 10, 5000-i))
	}
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	m.RunCheckpoint()
	m.RunProgress()
	path := filesOf(l).Segments().Active().Path(l.Dir(), segment.IndexSuffix)
	kill(m)
	b, err := os.ReadFile(path)
	if err != nil || len(b) < index.OffsetEntrySize {
		t.Fatalf("%d bytes of index, %v", len(b), err)
	}
	b[len(b)-1]++ // no batch begins there
	if err := os.WriteFile(path, b, 0o644); err != nil {
		t.Fatal(err)
	}
	for start := range 2 {
		m = testManager(t, dir, nil)
		l = m.Get(testPartition)
		l.RaiseHighWatermark(50, l.LeaderEpoch())
		found, err := offsetForTimestamp(l, 5000, UpToHighWatermark)
		if err != nil || found.Offset != 0 {
			t.Errorf("start %d: offset %d for the largest timestamp, %v", start, found.Offset, err)
		}
		if e, count, err := index.LastEntry(OS{}, filesOf(l).Segments().Active().Path(l.Dir(), segment.TimeIndexSuffix),
			index.TimeEntrySize); err != nil || count != 1 || e.Key != 5000 {
			t.Errorf("start %d: %d entries in the time index, the last %v, %v", start, count, e, err)
		}
		m.RunProgress()
		kill(m)
	}
}
