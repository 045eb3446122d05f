package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore/internal/storage"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// readTree returns the content of each file below dir, by its path.
func readTree(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	files := map[string][]byte{}
	check(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[path], err = os.ReadFile(path)
		}
		return err
	}))
	return files
}

// restoreTree undoes all changes of files since readTree.
func restoreTree(t *testing.T, dir string, files map[string][]byte) {
	t.Helper()
	present := readTree(t, dir)
	for path, content := range present {
		if !bytes.Equal(content, files[path]) {
			check(t, os.Remove(path))
		}
	}
	for path, content := range files {
		if !bytes.Equal(content, present[path]) {
			check(t, os.WriteFile(path, content, 0o644))
		}
	}
}

// flipBit changes one bit of a file in place.
func flipBit(t *testing.T, path string, pos int) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	check(t, err)
	defer f.Close()
	var b [1]byte
	_, err = f.ReadAt(b[:], int64(pos))
	check(t, err)
	b[0] ^= 1 << (pos % 8)
	_, err = f.WriteAt(b[:], int64(pos))
	check(t, err)
}

// damageText changes one bit of a text in the one file of a store that has it, and returns the path.
func damageText(t *testing.T, dir, text string) string {
	t.Helper()
	for path, content := range readTree(t, dir) {
		if pos := bytes.LastIndex(content, []byte(text)); pos >= 0 {
			flipBit(t, path, pos)
			return path
		}
	}
	t.Fatalf("no file has %q", text)
	return ""
}

// describe returns all that a started store knows.
func describe(s *Store) string {
	var records []string
	for r := range s.Image().Records() {
		records = append(records, string(metadata.AppendRecord(nil, r)))
	}
	slices.Sort(records)
	return fmt.Sprintf("%s %v term %d version %d %q", s.serverID(), s.servers(), s.raft.CurrentTerm(), s.Image().Version(), records)
}

// Each byte of each file is changed in turn, and each file is removed. The store does not open, or has the same image.
func TestEachDamagedByteIsDetectedOrHarmless(t *testing.T) {
	opts := testOptions(t, t.TempDir())
	opts.NoSync, opts.SegmentBytes = true, 512
	s := open(t, opts)
	register(t, s)
	create(t, s, "in-snapshot", 1)
	check(t, s.Raft().Snapshot().Error())
	create(t, s, "in-log", 2)
	_, err := s.IncrementalAlterConfigs(t.Context(), metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
		Resource: metadata.ConfigResource{Type: metadata.TopicResource, Name: "in-log"},
		Changes:  []metadata.ConfigChange{{Name: "retention.ms", Op: metadata.ConfigSet, Value: new("864000000")}},
	}}})
	check(t, err)
	files := readTree(t, opts.Dir) // as a kill leaves them
	check(t, s.Close())
	s = open(t, opts)
	want := describe(s)
	check(t, s.Close())

	rejected, harmless := 0, 0
	try := func(what, named string, damage func()) {
		restoreTree(t, opts.Dir, files)
		damage()
		damaged := readTree(t, opts.Dir)
		s, err := Open(t.Context(), opts)
		if err == nil {
			defer s.Close()
			harmless++
			if got := describe(s); got != want {
				t.Fatalf("%s: the store has\n%s\nand not\n%s", what, got, want)
			}
			return
		}
		rejected++
		if !strings.Contains(err.Error(), named) || !strings.Contains(err.Error(), "barnabas cluster recover") {
			t.Fatalf("%s: the error does not name the file and the repair: %v", what, err)
		}
		if !maps.EqualFunc(damaged, readTree(t, opts.Dir), bytes.Equal) {
			t.Fatalf("%s: the failed start has changed files", what)
		}
	}
	step := 1
	if testing.Short() {
		step = 23
	}
	for path, content := range files {
		for pos := 0; pos < len(content); pos += step {
			try(fmt.Sprintf("byte %d of %s", pos, path), path, func() { flipBit(t, path, pos) })
		}
		try("without "+path, opts.Dir, func() { check(t, os.Remove(path)) })
	}
	t.Logf("%d files: %d damages stop the start, and %d leave the same image", len(files), rejected, harmless)
}

// Two of three voters have the last entry. It is damaged on one, and the other is down. If the damaged voter took the entry
// for a torn write, it would elect the third, which never got it.
func TestVoterThatLostACommittedEntryElectsNoLeaderWithoutIt(t *testing.T) {
	network := &memoryNetwork{}
	stores := openAll(t, network, clusterOptions(t, network, 3))
	for _, s := range stores {
		testkit.Eventually(t, "three voters", func() bool { return len(s.Quorum().Voters) == 3 })
	}
	healthy, others := leaderOf(t, stores)
	damaged, behind := others[0], others[1]
	register(t, healthy)
	stopNode(behind)
	create(t, healthy, "committed", 1)
	stopNode(damaged)
	stopNode(healthy)
	path := damageText(t, damaged.opts.Dir, "committed")

	_, err := openNode(t, network, damaged.opts)
	if !IsDamage(err) || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), "--rejoin --execute") {
		t.Fatalf("the start of the damaged voter: %v", err)
	}
	check(t, Discard(damaged.opts.Dir))
	check(t, Discard(damaged.opts.Dir))

	// The repaired node and the voter that is behind run without the healthy one.
	started := make(chan *Store, 2)
	var logged logBuffer
	for _, opts := range []Options{damaged.opts, behind.opts} {
		opts.Logger = slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelDebug}))
		go func() {
			s, err := openNode(t, network, opts)
			if err != nil {
				t.Error(err)
			}
			started <- s
		}()
	}
	testkit.Eventually(t, "the repaired node to be asked for the old voter's vote", func() bool {
		return logged.has("The connection is meant for node") || len(started) > 0
	})
	if len(started) > 0 {
		t.Error("a leader was elected without the voter that has the committed entry")
	}
	healthy, err = openNode(t, network, healthy.opts)
	check(t, err)
	for _, s := range []*Store{healthy, <-started, <-started} {
		if s != nil {
			testkit.Eventually(t, "the node to have the entry and a vote", func() bool { return s.Image().Topic("committed") != nil && s.isMember() })
		}
	}
	testkit.Eventually(t, "the discarded files to be removed", func() bool {
		left, _ := filepath.Glob(filepath.Join(damaged.opts.Dir, storage.DiscardedPrefix+"*"))
		return len(left) == 0
	})
}

// A leader reads old entries or its snapshot for a new node. It must not pass damage on.
func TestDamageUnderARunningLeaderStopsIt(t *testing.T) {
	for _, place := range []string{"log", "snapshot"} {
		t.Run(place, func(t *testing.T) {
			network := &memoryNetwork{}
			opts := clusterOptions(t, network, 2)
			opts[0].Voters = opts[0].Voters[:1]
			opts[0].NoSync, opts[0].SegmentBytes = true, 512
			leader, err := openNode(t, network, opts[0])
			check(t, err)
			register(t, leader)
			create(t, leader, "damaged", 1)
			if place == "snapshot" {
				for i := range aloneTrailingLogs + 10 {
					create(t, leader, fmt.Sprint("later-", i), 1)
				}
				check(t, leader.Raft().Snapshot().Error())
			}
			path := damageText(t, opts[0].Dir, "damaged")

			ctx, cancel := context.WithCancel(t.Context())
			failure := make(chan error, 1)
			go func() {
				failure <- <-leader.Failed()
				cancel()
			}()
			joining := network.node(opts[1].Address)
			defer joining.Close()
			opts[1].Network = joining
			if _, err := Open(ctx, opts[1]); !errors.Is(err, context.Canceled) {
				t.Fatalf("the start of the new node: %v", err)
			}
			if err := <-failure; !IsDamage(err) || !strings.Contains(err.Error(), path) {
				t.Error(err)
			}
		})
	}
}

// A single node has no cluster to rejoin. It must not found an empty one, and the advice of its error brings it back.
func TestMistakenDiscardCanBeUndone(t *testing.T) {
	opts := testOptions(t, t.TempDir())
	s := open(t, opts)
	register(t, s)
	create(t, s, "in-snapshot", 1)
	check(t, s.Raft().Snapshot().Error())
	create(t, s, "in-log", 1)
	check(t, s.Close())
	check(t, Discard(opts.Dir))
	check(t, Discard(opts.Dir))

	if _, err := Open(t.Context(), opts); err == nil || !strings.Contains(err.Error(), "--undo-rejoin") {
		t.Fatalf("the start without metadata: %v", err)
	}

	// The operator moves only the segment back by hand. A start must not take it for a torn write.
	saved, err := filepath.Glob(filepath.Join(opts.Dir, storage.DiscardedPrefix+"*", "*.log"))
	check(t, err)
	check(t, os.Rename(saved[0], filepath.Join(opts.Dir, filepath.Base(saved[0]))))
	network := &memoryNetwork{}
	inCluster := clusterOptions(t, network, 3)[0]
	inCluster.Dir = opts.Dir
	if _, err := openNode(t, network, inCluster); !errors.Is(err, storage.ErrPartlyDiscarded) {
		t.Fatalf("the start with a part of the metadata: %v", err)
	}

	check(t, UndoDiscard(opts.Dir))
	if UndoDiscard(opts.Dir) == nil {
		t.Error("the second call has found something to undo")
	}
	if count := open(t, opts).Image().TopicCount(); count != 2 {
		t.Errorf("%d topics are back", count)
	}
}
