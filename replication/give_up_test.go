package replication

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/log"
)

// With default settings too: after that sync, a power cut of the last replica loses no committed record.
func TestLeaderSyncsWhenISRFallsBelowMinimum(t *testing.T) {
	m := testManager(t, 1)
	settings := func(string) TopicSettings { return TopicSettings{Log: log.DefaultConfig(), MinInSyncReplicas: 2} }
	m.Apply([]Command{command(1, 1, 0, 0, 1, 2, 3)}, settings)
	p := m.Get(testTopic.Topic, 0)
	appendTo(t, p, "a record")
	l, err := p.Log()
	if err != nil {
		t.Fatal(err)
	}
	m.Apply([]Command{command(1, 1, 0, 1, 1, 2)}, settings)
	if l.DurableOffset() != 0 {
		t.Error("the log was synced with enough replicas in sync")
	}
	m.Apply([]Command{command(1, 1, 0, 2, 1)}, settings)
	if l.DurableOffset() != 1 {
		t.Error("the log of the last replica in sync was not synced")
	}
}

// savingFS fails to complete a saved tail while isBroken is set.
type savingFS struct {
	log.OS
	isBroken bool
}

func (f *savingFS) Rename(from, to string) error {
	if f.isBroken && strings.HasSuffix(to, "-stray") {
		return syscall.ENOSPC
	}
	return f.OS.Rename(from, to)
}

func TestFollowerSavesCommittedRecordsBeforeItGivesThemUp(t *testing.T) {
	const records, kept = 20, 5
	dir, fsys := t.TempDir(), &savingFS{isBroken: true}
	options := log.ManagerOptions{Dirs: []string{dir}, NodeID: 1, NoBackground: true, FS: fsys}
	logs, err := log.OpenManager(context.Background(), options)
	if err != nil {
		t.Fatal(err)
	}
	m := NewManager(Options{BrokerID: 1, Logs: logs, NoBackground: true})
	config := log.DefaultConfig()
	config.SegmentSize, config.Cipher = 2<<20, keys.NewCipher("records", keys.New())
	settings := func(string) TopicSettings { return TopicSettings{Log: config, MinInSyncReplicas: 1} }
	m.Apply([]Command{command(1, 1, 0, 0, 1)}, settings)
	p := m.Get(testTopic.Topic, 0)
	for range records {
		appendTo(t, p, strings.Repeat("in clear ", 20_000))
	}
	l, _ := p.Log()
	var stored []byte
	segments, _ := filepath.Glob(filepath.Join(l.Dir(), "*.log"))
	for _, segment := range segments {
		b, _ := os.ReadFile(segment)
		stored = append(stored, b...)
	}
	m.Apply([]Command{command(2, 1, 1, 1, 2)}, settings)

	if err := p.truncateDiverging(1, 0, kept); err == nil || l.LogEndOffset() != records || l.Err() != nil {
		t.Fatalf("without a copy: %v; the log ends at %d, %v", err, l.LogEndOffset(), l.Err())
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*.saved*")); len(left) > 0 {
		t.Errorf("a failed attempt has left %v", left)
	}
	fsys.isBroken = false
	if err := p.truncateDiverging(1, 0, kept); err != nil || l.LogEndOffset() != kept {
		t.Fatalf("%v; the log ends at %d", err, l.LogEndOffset())
	}
	m.Close()
	if err := logs.Close(context.Background()); err != nil {
		t.Fatal(err)
	}

	if logs, err = log.OpenManager(context.Background(), options); err != nil {
		t.Fatal(err)
	}
	defer logs.Close(context.Background())
	paths := logs.SavedTails()
	if len(paths) != 1 {
		t.Fatalf("after a restart, the saved tails are %v", paths)
	}
	saved, err := os.ReadFile(filepath.Join(paths[0], "00000000000000000005.log"))
	if want := stored[len(stored)/records*kept:]; err != nil || !bytes.Equal(saved, want) {
		t.Errorf("%d bytes are saved, want the last %d of the log; %v", len(saved), len(want), err)
	}
	if bytes.Contains(saved, []byte("in clear")) {
		t.Error("the records of an encrypted topic are saved in clear")
	}
	if err := os.RemoveAll(paths[0]); err != nil || len(logs.SavedTails()) != 0 {
		t.Errorf("a deleted copy is still listed: %v", err)
	}
}
