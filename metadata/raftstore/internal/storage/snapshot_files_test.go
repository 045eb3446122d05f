package storage

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

func failOn(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func snapshotsIn(t *testing.T, fsys env.FS, dir string) *Snapshots {
	t.Helper()
	failOn(t, fsys.MkdirAll(dir, 0o700))
	l, err := Open(fsys, dir, 4096)
	failOn(t, err)
	t.Cleanup(func() { l.Close() })
	s, err := OpenSnapshots(l, hclog.NewNullLogger())
	failOn(t, err)
	failOn(t, l.Recover(protocol.UUID{1}, discard))
	return s
}

func contentAt(index uint64) []byte { return bytes.Repeat(fmt.Append(nil, "snapshot", index), 1000) }

func beginSnapshot(t *testing.T, store raft.SnapshotStore, index uint64) raft.SnapshotSink {
	t.Helper()
	_, transport := raft.NewInmemTransport("a:1")
	servers := []raft.Server{{ID: "1", Address: "a:1"}, {ID: "2", Address: "b:2", Suffrage: raft.Nonvoter}}
	sink, err := store.Create(1, index, 3, raft.Configuration{Servers: servers}, 2, transport)
	failOn(t, err)
	_, err = sink.Write(contentAt(index))
	failOn(t, err)
	return sink
}

// verifySnapshot reads the only snapshot of a store, and returns its index.
func verifySnapshot(t *testing.T, store raft.SnapshotStore) uint64 {
	t.Helper()
	listed, err := store.List()
	if err != nil || len(listed) != 1 {
		t.Fatalf("%d snapshots, %v", len(listed), err)
	}
	meta, reader, err := store.Open(listed[0].ID)
	failOn(t, err)
	defer reader.Close()
	got, err := io.ReadAll(reader)
	if err != nil || !bytes.Equal(got, contentAt(meta.Index)) {
		t.Fatalf("snapshot %s has other content: %d bytes, %v", meta.ID, len(got), err)
	}
	return meta.Index
}

// modesAndContents describes everything below dir, by relative path. It leaves out the access of other users, which only the library grants.
func modesAndContents(t *testing.T, dir string) map[string]string {
	found := map[string]string{}
	failOn(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		failOn(t, err)
		info, err := entry.Info()
		failOn(t, err)
		content, _ := os.ReadFile(filepath.Join(dir, path))
		found[path] = fmt.Sprintf("%v %s", info.Mode()&^0o007, content)
		return nil
	}))
	return found
}

func TestSnapshotFilesEqualThoseOfTheLibrary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the name of a snapshot has the time
		ours := snapshotsIn(t, env.OS{}, t.TempDir())
		base := t.TempDir()
		library, err := raft.NewFileSnapshotStore(base, 2, io.Discard)
		failOn(t, err)
		for _, store := range []raft.SnapshotStore{ours, library} {
			failOn(t, beginSnapshot(t, store, 7).Close())
			failOn(t, beginSnapshot(t, store, 8).Cancel())
		}
		theirDir := filepath.Join(base, snapshotsName)
		if got, want := modesAndContents(t, ours.path()), modesAndContents(t, theirDir); !maps.Equal(got, want) {
			t.Fatalf("got  %.400q\nwant %.400q", got, want)
		}

		// Each store reads what the other has written.
		failOn(t, os.Rename(theirDir, theirDir+".old"))
		failOn(t, os.Rename(ours.path(), theirDir))
		failOn(t, os.Rename(theirDir+".old", ours.path()))
		verifySnapshot(t, ours)
		verifySnapshot(t, library)
	})
}

func TestPowerCutLeavesTheOldSnapshotOrTheNewOne(t *testing.T) {
	disk := crashfs.New(crashfs.PerDirectory)
	var cuts []*crashfs.Disk
	store := snapshotsIn(t, crashfs.WithFaults(disk, func(crashfs.Op) error {
		cuts = append(cuts, disk.Synced())
		return nil
	}), "/raft")
	failOn(t, beginSnapshot(t, store, 7).Close())
	cuts = nil
	failOn(t, beginSnapshot(t, store, 8).Close())
	for _, cut := range cuts {
		verifySnapshot(t, snapshotsIn(t, cut, "/raft"))
	}
	if index := verifySnapshot(t, snapshotsIn(t, disk.Synced(), "/raft")); index != 8 {
		t.Errorf("the snapshot at %d is back after that at 8 was closed", index)
	}
}
