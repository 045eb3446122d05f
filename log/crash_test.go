package log

import (
	"context"
	"errors"
	"flag"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

var crashSeed = flag.Uint64("crash.seed", 0, "run only this history of the crash tests")

func TestAnIOErrorTakesItsDirectoryOffline(t *testing.T) {
	fsys := newFaultyFS()
	var failed []string
	m, err := OpenManager(context.Background(), ManagerOptions{
		Dirs: []string{"/good", "/bad"}, FS: fsys, NoBackground: true,
		OnDirFailure: func(dir string, err error, _ int) { failed = append(failed, dir) },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer kill(m)
	good, err := m.Create(protocol.TopicPartition{Topic: "a"}, protocol.UUID{1}, nil, "/good")
	if err != nil {
		t.Fatal(err)
	}
	bad, err := m.Create(protocol.TopicPartition{Topic: "b"}, protocol.UUID{2}, nil, "/bad")
	if err != nil {
		t.Fatal(err)
	}
	mustAppend(t, good, testBatch(t, 1, 10, 1))
	mustAppend(t, bad, testBatch(t, 1, 10, 1))
	fsys.mu.Lock()
	fsys.failAt, fsys.failIn = fsys.changes, "/bad"
	fsys.mu.Unlock()
	_, err = appendAsLeader(bad, testBatch(t, 1, 10, 1), AppendOptions{RequestVersion: 9})
	var storage *StorageError
	if !errors.As(err, &storage) || storage.Dir != "/bad" || !errors.Is(err, protocol.ErrKafkaStorageError) {
		t.Fatalf("append to a failing disk: %v", err)
	}
	if _, err := bad.ReadLocal(0, 100, UpToLogEnd, true); !errors.Is(err, protocol.ErrKafkaStorageError) {
		t.Errorf("read from an offline directory: %v", err)
	}
	if bad.LogEndOffset() != 1 {
		t.Errorf("the failed append moved the log end to %d", bad.LogEndOffset())
	}
	if len(failed) != 1 || failed[0] != "/bad" {
		t.Errorf("reported failures: %v", failed)
	}
	for _, d := range m.Dirs() {
		if (d.Err != nil) != (d.Path == "/bad") {
			t.Errorf("directory %s: %v", d.Path, d.Err)
		}
	}
	mustAppend(t, good, testBatch(t, 1, 10, 1))
	if l, err := m.Create(protocol.TopicPartition{Topic: "c"}, protocol.UUID{3}, nil, ""); err != nil || l.DataDir() != "/good" {
		t.Errorf("create after a failure: %v", err)
	}
	m.RunCheckpoint()
	if err := m.Close(context.Background()); err != nil {
		t.Errorf("close with an offline directory: %v", err)
	}
	fsys.failAt = 0
	m, err = OpenManager(context.Background(), ManagerOptions{Dirs: []string{"/good", "/bad"}, FS: fsys, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	defer kill(m)
	wantRange(t, readAll(t, m.Get(protocol.TopicPartition{Topic: "a"}), 1000), 0, 2)
	wantRange(t, readAll(t, m.Get(protocol.TopicPartition{Topic: "b"}), 1000), 0, 1)
}
