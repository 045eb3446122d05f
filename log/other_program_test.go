package log

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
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
			for _, pattern := range []string{progressName, journalPrefix + "*"} {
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
				if err := os.MkdirAll(filepath.Join(dir, "broken-0", segmentName(0, logSuffix)), 0o755); err != nil {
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
