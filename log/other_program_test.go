package log

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// After a kill another program can go on with the logs, as Apache Kafka does when an operator goes back to it. It leaves our own
// files alone. What they say of the logs is out of date then.
func TestOwnFilesOfBeforeAnotherProgramAreIgnored(t *testing.T) {
	for _, tt := range []struct{ clean, broken, checkpoint bool }{{}, {clean: true}, {broken: true}, {checkpoint: true}} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			clean := tt.clean
			dir := t.TempDir()
			open := func(boot string) (*Manager, *Log) {
				m := testManager(t, dir, func(o *ManagerOptions) { o.BootID = boot })
				return m, m.Get(testPartition)
			}
			appendIn := func(l *Log, epoch int32, count int) {
				for range count {
					if _, err := appendAsLeader(l, testBatch(t, 1, 100, 1), AppendOptions{LeaderEpoch: epoch, RequestVersion: 9}); err != nil {
						t.Fatal(err)
					}
				}
			}
			m, _ := open("boot-1")
			l := testLog(t, m, nil)
			for epoch := range int32(3) {
				appendIn(l, epoch, 10)
			}
			appendDurably(t, l)
			for range 5 {
				appendDurably(t, l) // to the journal
			}
			m.RunProgress()
			kill(m)
			own := map[string][]byte{}
			for _, pattern := range []string{datadir.ProgressName, JournalDirName + "/*"} {
				names, _ := filepath.Glob(filepath.Join(dir, pattern))
				for _, name := range names {
					b, err := os.ReadFile(name)
					if err != nil {
						t.Fatal(err)
					}
					own[name] = b
				}
			}
			if len(own) != 2 {
				t.Fatalf("own files: %v", own)
			}

			m, l = open("another program")
			if _, err := truncateTo(l, 15); err != nil {
				t.Fatal(err)
			}
			appendIn(l, 5, 18) // the journal has batches that would follow
			if tt.checkpoint {
				appendIn(l, 5, 5) // the segment is longer than the old note says
			}
			want, end := epochsOf(l), l.LogEndOffset()
			recoveryPoint := int64(0)
			if clean {
				recoveryPoint = end
				if err := m.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
			} else {
				kill(m)
			}
			noError(t, os.MkdirAll(filepath.Join(dir, JournalDirName), 0o755))
			for name, b := range own {
				if err := os.WriteFile(name, b, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if err := os.WriteFile(filepath.Join(dir, RecoveryPointCheckpointName), fmt.Appendf(nil, "0\n1\nt 0 %d\n", recoveryPoint), 0o644); err != nil {
				t.Fatal(err)
			}
			if clean {
				m, _ = open("boot-1")
				kill(m)
			}
			if tt.checkpoint { // a kill after the first checkpoint and before the first progress note
				m, _ = open("boot-1")
				m.RunCheckpoint()
				kill(m)
			}
			if tt.broken { // a log that cannot be loaded keeps the journal from being emptied
				if err := os.MkdirAll(filepath.Join(dir, "broken-0", segment.FileName(0, segment.LogSuffix)), 0o755); err != nil {
					t.Fatal(err)
				}
				m, _ = open("boot-1")
				m.RunProgress()
				m.RunCheckpoint()
				kill(m)
			}
			if _, l = open("boot-1"); epochsOf(l) != want || l.LogEndOffset() != end {
				t.Errorf("the log ends at %d, with leader epochs %s; it ended at %d, with %s", l.LogEndOffset(), epochsOf(l), end, want)
			}
			if strings.Contains(want, " 2@") {
				t.Error("nothing was truncated")
			}
		})
	}
}

// Apache Kafka does not notice a journal of version 1. After a power cut it can write other records at the journal's offsets, and be killed
// before it has written a checkpoint. The rest of the journal must not be appended to those records.
func TestJournalIsNotAppliedOverAnotherHistory(t *testing.T) {
	for _, tt := range []struct {
		name             string
		kept, appended   int    // what the power cut has left of 2 synced and 8 journaled records, and what the other program has added
		epochs           string // the file that the other program has written
		isJournalForeign bool
	}{
		{name: "no other program", kept: 4},
		{name: "it has only recovered the log", kept: 4, epochs: "0\n1\n0 0\n"},
		{name: "it has appended", kept: 2, appended: 3, isJournalForeign: true},
		{name: "it has begun to lead", kept: 2, epochs: "0\n2\n0 0\n1 2\n", isJournalForeign: true},
		{name: "it has written up to the journal's first offset", kept: 1, appended: 1, epochs: "0\n2\n0 0\n1 1\n", isJournalForeign: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			m := testManager(t, dir, nil)
			l := testLog(t, m, nil)
			var stored []byte
			var records []journal.Record
			for offset := range int64(10) {
				batch := testBatch(t, 1, 100, offset)
				mustAppend(t, l, batch)
				if offset < int64(tt.kept) {
					stored = append(stored, batch...)
				}
				if offset >= 2 {
					records = append(records, journal.Record{Key: diskOf(l).JournalKey(), Offset: offset, Batches: batch})
				}
			}
			kill(m)
			for i := range tt.appended {
				batch := testBatch(t, 1, 100, 1000)
				protocol.SetBatchOffset(batch, int64(tt.kept+i), 1)
				stored = append(stored, batch...)
			}
			noError(t, os.WriteFile(filepath.Join(l.Dir(), segment.FileName(0, segment.LogSuffix)), stored, 0o644),
				os.WriteFile(filepath.Join(dir, journal.Prefix+"0"), journalFileV1(records), 0o644))
			if tt.epochs != "" {
				noError(t, os.WriteFile(filepath.Join(l.Dir(), "leader-epoch-checkpoint"), []byte(tt.epochs), 0o644))
			}
			want := int64(10)
			if tt.isJournalForeign {
				want = int64(tt.kept + tt.appended)
			}
			wantRange(t, readAll(t, testManager(t, dir, func(o *ManagerOptions) { o.BootID = "boot-2" }).Get(testPartition), 1000), 0, want)
			if left, _ := filepath.Glob(filepath.Join(dir, "*journal*")); len(left) > 0 {
				t.Errorf("the start leaves %q", left)
			}
		})
	}
}

// journalFileV1 returns a file of version 1 of the journal.
func journalFileV1(records []journal.Record) []byte {
	table, salt := crc32.MakeTable(crc32.Castagnoli), binary.BigEndian.AppendUint64(nil, 7)
	b := slices.Concat([]byte("BNJOUR01"), binary.BigEndian.AppendUint64(nil, 1), salt)
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, table))
	for _, r := range records {
		record := append(journal.AppendRecordHeader(nil, r, int64(len(r.Batches))), r.Batches...)
		b = append(binary.BigEndian.AppendUint32(b, crc32.Checksum(slices.Concat(salt, record), table)), record...)
	}
	return b
}
