package storage

import (
	"bytes"
	"os"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// startLarge is like start, with a segment that has several pages of zeros behind its entries.
func startLarge(disk *crashfs.Disk) (*Log, error) {
	l, err := Open(disk, testDir, 1<<20)
	if err == nil {
		_, err = OpenSnapshots(l, hclog.NewNullLogger())
	}
	if err == nil {
		err = l.Recover(protocol.UUID{1}, discard)
	}
	return l, err
}

// A node goes on if it loses one copy of its state, or bytes without an entry. After any other loss it stops, and can then be discarded.
func TestUnreadableMissingAndEmptyFiles(t *testing.T) {
	original := crashfs.New(crashfs.PerDirectory)
	check(t, original.MkdirAll(testDir, 0o700))
	l, err := startLarge(original)
	check(t, err)
	for index := range uint64(6) {
		check(t, l.StoreLog(&raft.Log{Index: index + 1, Term: 1, Data: bytes.Repeat([]byte{7}, 3000)}))
	}
	snapshots, err := OpenSnapshots(l, hclog.NewNullLogger())
	check(t, err)
	check(t, beginSnapshot(t, snapshots, 7).Close())
	check(t, l.StoreLog(&raft.Log{Index: 7, Term: snapshots.current().Term, Data: []byte{7}}))
	want, id := contentOf(t, l), snapshots.current().ID
	state0, state1 := testDir+"/"+stateNames[0], testDir+"/"+stateNames[1]

	faults := map[string]func(d *crashfs.Disk, path string, pos int64) error{
		"bad sector":   func(d *crashfs.Disk, path string, pos int64) error { return d.MakeUnreadable(path, pos, 512) },
		"bad megabyte": func(d *crashfs.Disk, path string, pos int64) error { return d.MakeUnreadable(path, pos, 1<<20) },
		"missing":      func(d *crashfs.Disk, path string, _ int64) error { return d.Remove(path) },
		"empty": func(d *crashfs.Disk, path string, _ int64) error {
			_, err := d.OpenFile(path, os.O_RDWR|os.O_TRUNC, 0)
			return err
		},
	}
	for _, tt := range []struct {
		name     string
		paths    []string
		pos      int64
		isDamage bool
	}{
		{"first copy", []string{state0}, 0, false},
		{"second copy", []string{state1}, 0, false},
		{"both copies", []string{state0, state1}, 0, true},
		{"first entry", []string{firstSegment}, 0, true},
		{"middle entry", []string{firstSegment}, 8192, true},
		{"zeros behind the entries", []string{firstSegment}, 20480, false},
		{"description of the snapshot", []string{snapshots.path(id, snapshotMetaName)}, 0, true},
		{"content of the snapshot", []string{snapshots.path(id, snapshotContentName)}, 0, true},
	} {
		for name, fault := range faults {
			if tt.pos > 0 && (name == "missing" || name == "empty") {
				continue
			}
			t.Run(tt.name+"/"+name, func(t *testing.T) {
				disk := original.Synced()
				for _, path := range tt.paths {
					check(t, fault(disk, path, tt.pos))
				}
				l, err := startLarge(disk)
				if tt.isDamage {
					if !IsDamage(err) {
						t.Fatalf("the start returns %v", err)
					}
					if len(tt.paths) == 2 { // crashfs cannot move the other files to the directory of discarded ones
						files, _, err := openStateFiles(disk.AfterKill(), testDir)
						check(t, err)
						check(t, files.writeBoth(state{Rejoins: true}))
					}
					return
				}
				check(t, err)
				if !contentOf(t, l).equals(want) {
					t.Fatal("the log or the vote has changed")
				}
				// The start has repaired the fault, so the loss of either copy of the state does no harm now.
				for _, path := range []string{state0, state1} {
					next := disk.Synced()
					check(t, next.Remove(path))
					l, err := startLarge(next)
					check(t, err)
					check(t, l.StoreLog(&raft.Log{Index: 8, Term: 9, Data: make([]byte, 5000)}))
				}
			})
		}
	}
}
