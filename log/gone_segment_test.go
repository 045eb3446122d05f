package log

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// TestReadersWaitForTheSegmentThatReplacesAGoneOne stops compaction between notifying
// readers that a segment is gone and publishing the one in its place.
func TestReadersWaitForTheSegmentThatReplacesAGoneOne(t *testing.T) {
	for name, read := range map[string]func(*Log) error{
		"read": func(l *Log) error {
			data, err := l.ReadLocal(0, 1000, UpToLogEnd, true)
			data.Region.Release()
			return err
		},
		"search": func(l *Log) error {
			_, err := offsetForTimestamp(l, 1, UpToLogEnd)
			return err
		},
		"flush": func(l *Log) error { return l.Flush() },
	} {
		t.Run(name, func(t *testing.T) {
			m := testManager(t, t.TempDir(), nil)
			l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize = 300 }))
			for range 6 {
				mustAppend(t, l, testBatch(t, 1, 100, 1000))
			}
			filesOf(l).Mu.Lock()
			segments := filesOf(l).Segments()
			if len(segments) < 2 {
				t.Fatal("one segment only")
			}
			old := segments[0]
			if err := filesOf(l).CloseSegmentLocked(old); err != nil {
				t.Fatal(err)
			}
			filesOf(l).MarkSegmentGone(old)
			done := make(chan error, 1)
			go func() { done <- read(l) }()
			select {
			case err := <-done:
				if err != nil {
					t.Errorf("while the segment is being replaced: %v", err)
				}
				done <- err
			case <-time.After(20 * time.Millisecond):
			}
			replacement := segment.New(old.BaseOffset, 0)
			replacement.Size.Store(old.Size.Load())
			filesOf(l).SetSegmentsLocked(append(segment.List{replacement}, segments[1:]...))
			filesOf(l).Mu.Unlock()
			if err := <-done; err != nil {
				t.Error(err)
			}
			if err := l.Err(); err != nil {
				t.Errorf("the log is offline: %v", err)
			}
		})
	}
}

// staleLog is a log of which the cleaner has just taken the list of segments when they are
// replaced or deleted.
type staleLog struct {
	cleaner.Log
	stale []cleaner.Segment
}

func (l *staleLog) CleanableSegments() []cleaner.Segment {
	if stale := l.stale; stale != nil {
		return stale
	}
	return l.Log.CleanableSegments()
}

func (l *staleLog) LocalStartOffset() int64 {
	if stale := l.stale; stale != nil {
		return stale[0].BaseOffset()
	}
	return l.Log.LocalStartOffset()
}

func TestLogWithConcurrentlyDeletedSegmentsIsCompactedLater(t *testing.T) {
	m := testManager(t, t.TempDir(), nil)
	cfg := configWith(func(c *Config) {
		c.SegmentSize, c.Compact, c.Delete = 300, true, false
		c.MinDirtyRatio, c.MinCompactLag, c.MaxCompactLag = 0, time.Second, time.Hour
	})
	l := testLog(t, m, cfg)
	view := &staleLog{Log: replica.Cleanable(l)}
	for range 8 {
		mustAppend(t, l, testBatch(t, 1, 100, 1000))
	}
	c, err := cleaner.New(CleanerOptions{Dirs: []string{l.DataDir()}, Logs: func(yield func(cleaner.Log) bool) { yield(view) }})
	if err != nil {
		t.Fatal(err)
	}
	view.stale = view.CleanableSegments()
	if _, err := l.DeleteRecordsTo(4); err != nil {
		t.Fatal(err)
	}
	if n, err := l.DeleteOldSegments(); n == 0 || err != nil {
		t.Fatalf("%d segments deleted, %v", n, err)
	}
	c.CleanOnce(t.Context())
	view.stale = nil
	if cleaned, err := c.CleanOnce(t.Context()); !cleaned || err != nil || c.Status().UncleanableCount != 0 {
		t.Errorf("compacted: %v, %v; %d logs taken for uncleanable", cleaned, err, c.Status().UncleanableCount)
	}
}
