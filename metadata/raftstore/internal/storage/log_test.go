package storage

import (
	"bytes"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/internal/testkit/fuzzcost"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

var (
	histories = flag.Uint64("storage.histories", 60, "number of random histories with crashes")
	firstSeed = flag.Uint64("storage.seed", 0, "the seed of the first history")
)

const (
	testDir      = "/store"
	firstSegment = testDir + "/00000000000000000001.log"
)

var discard = slog.New(slog.DiscardHandler)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(fsys log.FS, logger *slog.Logger) (*Log, error) {
	if err := fsys.MkdirAll(testDir, 0o700); err != nil {
		return nil, err
	}
	l, err := Open(fsys, testDir, 4096)
	if err != nil {
		return nil, err
	}
	return l, l.Recover(protocol.UUID{1}, logger)
}

func overwrite(t *testing.T, fsys log.FS, path string, pos int64, content []byte) {
	t.Helper()
	f, err := fsys.OpenFile(path, os.O_RDWR, 0)
	check(t, err)
	_, err = f.WriteAt(content, pos)
	check(t, err)
}

// content is what a log holds.
type content struct {
	entries []*raft.Log
	vote    uint64 // the term of the vote, and the name of its candidate
}

func contentOf(t *testing.T, l *Log) (c content) {
	t.Helper()
	s := l.state.Load()
	for index := max(s.First, 1); index <= s.Last; index++ {
		entry := &raft.Log{}
		check(t, l.GetLog(index, entry))
		c.entries = append(c.entries, entry)
	}
	c.vote, _ = l.GetUint64([]byte(voteTermKey))
	if candidate, _ := l.GetUint64([]byte(voteCandidateKey)); candidate != c.vote {
		t.Fatalf("the vote of term %d is for the candidate of term %d", c.vote, candidate)
	}
	return c
}

func (c content) hasPrefix(other content) bool {
	if c.vote != other.vote || len(other.entries) > len(c.entries) {
		return false
	}
	return len(other.entries) == 0 || reflect.DeepEqual(c.entries[:len(other.entries)], other.entries)
}

func (c content) equals(other content) bool { return c.hasPrefix(other) && other.hasPrefix(c) }

// isBetween reports whether an interrupted change from a to b may leave c. Only the end of a log changes step by step.
func (c content) isBetween(a, b content) bool {
	if c.equals(a) || c.equals(b) {
		return true
	}
	if len(a.entries) > len(b.entries) {
		a, b = b, a
	}
	return len(a.entries) > 0 && c.hasPrefix(a) && b.hasPrefix(c)
}

// changeAtRandom makes one change, and returns what the log must hold if it succeeds.
func changeAtRandom(l *Log, c content, random *rand.Rand) (content, error) {
	kind := random.IntN(8)
	if kind == 0 {
		c.vote++
		if err := l.SetUint64([]byte(voteTermKey), c.vote); err != nil {
			return c, err
		}
		return c, l.SetUint64([]byte(voteCandidateKey), c.vote)
	}
	next := 1 + random.Uint64N(50)
	if count := len(c.entries); count > 0 {
		i := random.IntN(count)
		first, chosen, last := c.entries[0].Index, c.entries[i].Index, c.entries[count-1].Index
		switch kind {
		case 1:
			c.entries = c.entries[i+1:]
			return c, l.DeleteRange(first, chosen)
		case 2:
			c.entries = c.entries[:i]
			return c, l.DeleteRange(chosen, last)
		}
		next = last + 1
	}
	var added []*raft.Log
	for i := range 1 + random.Uint64N(4) {
		// Sizes repeat, so that the remains of a torn write can line up with later entries.
		added = append(added, &raft.Log{Index: next + i, Term: random.Uint64(), Type: raft.LogType(random.IntN(6)),
			Data: bytes.Repeat([]byte{7}, 1+600*random.IntN(2)), Extensions: []byte{1}, AppendedAt: time.UnixMilli(random.Int64N(1 << 41))})
	}
	c.entries = slices.Concat(c.entries, added)
	return c, l.StoreLogs(added)
}

// Kills, power cuts and failed writes strike at any operation, also of a start. None looks like damage, and none loses a change
// that has returned, even if one copy of the state is damaged afterwards.
func TestCrashesLoseNothingAndAreNoDamage(t *testing.T) { runHistories(t, *histories) }

func runHistories(t *testing.T, count uint64) {
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { runHistory(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func runHistory(t *testing.T, random *rand.Rand) {
	disk := crashfs.New(crashfs.Order(random.IntN(2)))
	var before, after content
	for range 30 {
		left := random.IntN(1 + random.IntN(120))
		faulty := crashfs.WithFaults(disk, func(op crashfs.Op) error {
			if op.Changes {
				left--
			}
			switch {
			case left >= 0 || !op.Changes:
				return nil
			case random.IntN(3) == 0:
				return crashfs.Midway(syscall.EIO)
			}
			return syscall.EIO
		})
		l, err := start(faulty, discard)
		if err == nil {
			found := contentOf(t, l)
			if !found.isBetween(before, after) {
				t.Fatalf("a change from %d to %d entries has left %d, or other ones", len(before.entries), len(after.entries), len(found.entries))
			}
			after = found
		}
		for err == nil {
			before = after
			if random.IntN(4) == 0 {
				checkWithOneCopy(t, disk.Synced(), stateNames[random.IntN(2)], before)
			}
			after, err = changeAtRandom(l, before, random)
		}
		if left >= 0 || IsDamage(err) {
			t.Fatal(err)
		}
		if random.IntN(2) == 0 {
			disk = disk.AfterKill()
		} else {
			disk = disk.AfterPowerCut(random.Uint64())
		}
	}
}

func checkWithOneCopy(t *testing.T, disk *crashfs.Disk, damaged string, want content) {
	t.Helper()
	overwrite(t, disk, testDir+"/"+damaged, 30, []byte{0})
	l, err := start(disk, discard)
	check(t, err)
	if !contentOf(t, l).equals(want) {
		t.Fatalf("damage to %s has changed the log or the vote", damaged)
	}
}

// The same bad bytes in the last entry are a torn write before its append has returned, and damage afterwards.
func TestTornWriteIsDistinguishedFromDamageAfterAPowerCut(t *testing.T) {
	disk := crashfs.New(crashfs.PerDirectory)
	var unacknowledged *crashfs.Disk
	l, err := start(crashfs.WithFaults(disk, func(op crashfs.Op) error {
		if strings.Contains(op.Path, "meta.") {
			unacknowledged = disk.Synced()
		}
		return nil
	}), discard)
	check(t, err)
	check(t, l.StoreLog(&raft.Log{Index: 1, Term: 1}))
	check(t, l.StoreLog(&raft.Log{Index: 2, Term: 1, Data: make([]byte, 1000)}))

	overwrite(t, unacknowledged, firstSegment, 500, []byte{1})
	var logged strings.Builder
	l, err = start(unacknowledged.AfterKill(), slog.New(slog.NewTextHandler(&logged, nil)))
	check(t, err)
	if len(contentOf(t, l).entries) != 1 || !strings.Contains(logged.String(), "torn write") {
		t.Errorf("the torn write is not removed and logged: %q", logged.String())
	}

	for _, alsoDamaged := range []string{"", stateNames[0], stateNames[1]} {
		acknowledged := disk.Synced()
		overwrite(t, acknowledged, firstSegment, 500, []byte{1})
		if alsoDamaged != "" {
			overwrite(t, acknowledged, testDir+"/"+alsoDamaged, 30, []byte{0})
		}
		if _, err := start(acknowledged, discard); !IsDamage(err) {
			t.Errorf("with damage also in %q: %v", alsoDamaged, err)
		}
	}
}

// A power cut during Discard must not leave an empty log under the old name.
func TestInterruptedDiscardCanBeRepeated(t *testing.T) {
	for steps, isDone := 0, false; !isDone; steps++ {
		disk := crashfs.New(crashfs.PerDirectory)
		l, err := start(disk, discard)
		check(t, err)
		check(t, l.StoreLog(&raft.Log{Index: 1, Term: 1}))
		check(t, l.Close())
		left := steps
		isDone = nil == Discard(crashfs.WithFaults(disk, func(op crashfs.Op) error {
			left--
			if left < 0 && op.Changes {
				return syscall.EIO
			}
			return nil
		}), testDir)
		disk = disk.AfterPowerCut(uint64(steps))
		next, err := start(disk.AfterKill(), discard)
		if err == nil && (next.DirectoryID() == l.DirectoryID()) != (len(contentOf(t, next).entries) == 1) {
			t.Fatalf("after %d steps, the name does not go with the entries", steps)
		}
		undone := disk.AfterKill()
		_ = UndoDiscard(undone, testDir) // fails if there was nothing to undo yet
		next, err = start(undone, discard)
		check(t, err)
		if next.DirectoryID() != l.DirectoryID() || len(contentOf(t, next).entries) != 1 {
			t.Fatalf("after %d steps, the call cannot be undone", steps)
		}
		check(t, Discard(disk, testDir))
		next, err = start(disk, discard)
		check(t, err)
		if next.DirectoryID() == l.DirectoryID() || !next.Rejoins() {
			t.Fatalf("after %d steps and a second call, the store is not discarded", steps)
		}
	}
}

// An append costs two syncs, and the size of its file stays, so that the syncs do not wait for the file system's journal.
func TestAppendOverwritesZeros(t *testing.T) {
	disk := crashfs.New(crashfs.PerDirectory)
	syncs := 0
	l, err := start(crashfs.WithFaults(disk, func(op crashfs.Op) error {
		if op.Kind == crashfs.Sync {
			syncs++
		}
		return nil
	}), discard)
	check(t, err)
	for index := range uint64(10) {
		syncs = 0
		check(t, l.StoreLog(&raft.Log{Index: index + 1, Term: 1}))
		info, err := disk.Stat(firstSegment)
		check(t, err)
		if info.Size() != 4096 || (index > 0 && syncs != 2) {
			t.Fatalf("entry %d: %d syncs, and a file of %d bytes", index+1, syncs, info.Size())
		}
	}
}

func FuzzParseState(f *testing.F) {
	seed, err := encodeState(state{Last: 3, Stable: map[string][]byte{"k": {1}}}, 1)
	check(f, err)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, b []byte) {
		defer fuzzcost.Bound(t, len(b), 64)()
		_, _, _ = parseState(b)
	})
}
