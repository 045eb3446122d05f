package log

import (
	"bytes"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Records that have to go must not stay readable in the journal after the files of their segments are gone. Another log's records, which only
// the journal had, must stay durable.
func TestRemovedRecordsLeaveTheJournal(t *testing.T) {
	const delay = time.Minute
	for name, remove := range map[string]func(*Manager, *Log) error{
		"the topic is deleted": func(m *Manager, l *Log) error { return m.Delete(l.Partition()) },
		"the topic is purged": func(m *Manager, l *Log) error {
			err := m.Keep(l.Partition())
			m.DeleteKept(m.KeptLogs(), true)
			return err
		},
		"retention": func(m *Manager, l *Log) error {
			l.SetConfig(configWith(func(c *Config) { c.RetentionAge = time.Millisecond }))
			return errorOf(l.DeleteOldSegments())
		},
		"DeleteRecords": func(m *Manager, l *Log) error {
			noError(t, errorOf(l.DeleteRecordsTo(l.LogEndOffset())))
			return errorOf(l.DeleteOldSegments())
		},
	} {
		for _, fileSize := range []int64{0, 4096} { // in the current file, or also in one that is free again
			fsys, now := newFaultyFS(), time.Now()
			m, logs := openPartitions(t, fsys, 2, func(o *ManagerOptions) {
				o.NoBackground, o.journalFileSize, o.Now = true, fileSize, func() time.Time { return now }
			})
			secret := []byte("a card number")
			for range 10 {
				batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1}, protocol.Record{Timestamp: 1, Value: secret})
				noError(t, err)
				logs[0].WaitDurable(mustAppend(t, logs[0], batch).LastOffset+1, func(err error) { noError(t, err) })
			}
			producersOf(logs[0]).SetHighWatermark(10)
			copies := func() (count int) {
				for _, path := range journalFiles(t, fsys, "/d") {
					count += bytes.Count(contentOf(t, fsys, path), secret)
				}
				return count
			}
			if copies() == 0 {
				t.Fatalf("%s: the journal never had the records", name)
			}
			noError(t, remove(m, logs[0]))
			appendDurably(t, logs[1])
			now = now.Add(delay)
			m.RunDeletions()
			if count := copies(); count > 0 {
				t.Errorf("%s, files of %d bytes: the journal still has %d records", name, fileSize, count)
			}
			appendDurably(t, logs[1])
			wantRange(t, readAll(t, reopen(t, fsys.disk.Synced()).Get(logs[1].Partition()), 1000), 0, 2)
			kill(m)
		}
	}
}

// A power cut can keep any part of the zeros. If they hit only the record that voids earlier ones, those must not be valid again.
func TestPowerCutDuringAnEraseRestoresNoTruncatedRecords(t *testing.T) {
	for n, died := 1, true; died; n++ {
		fsys := newFaultyFS()
		m, logs := openPartitions(t, fsys, 1, func(o *ManagerOptions) { o.NoBackground, o.journalFileSize = true, 8192 })
		for range 3 {
			appendDurably(t, logs[0])
		}
		noError(t, errorOf(truncateTo(logs[0], 1)))
		fsys.dieAfter(n)
		journal := m.dirs[0].Journal
		journal.Erase(journal.Sequence.Load())
		died = fsys.revive()
		for seed := range uint64(300) {
			next := reopen(t, fsys.disk.AfterPowerCut(seed))
			if end := next.Get(logs[0].Partition()).LogEndOffset(); end != 1 {
				t.Fatalf("change %d, seed %d: the log was truncated to 1, and ends at %d", n, seed, end)
			}
		}
		kill(m)
	}
}
