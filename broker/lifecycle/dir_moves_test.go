package lifecycle

import (
	"bytes"
	"io/fs"
	"log/slog"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// slowReadFS calls a function before the next read of a segment.
type slowReadFS struct {
	log.OS
	before *func()
}

type slowReadFile struct {
	log.File
	before *func()
}

func (s slowReadFS) OpenFile(name string, flag int, perm fs.FileMode) (log.File, error) {
	f, err := s.OS.OpenFile(name, flag, perm)
	if err == nil && strings.HasSuffix(name, ".log") {
		f = slowReadFile{f, s.before}
	}
	return f, err
}

func (f slowReadFile) ReadAt(b []byte, pos int64) (int, error) {
	if before := *f.before; before != nil {
		*f.before = nil
		before()
	}
	return f.File.ReadAt(b, pos)
}

// A follower can truncate its log and append the new leader's records while a step of a move waits for the disk. The
// future log must not continue its old records with those.
func TestMoveKeepsNoRecordsThatAreTruncatedDuringAStep(t *testing.T) {
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var beforeRead func()
	dirs, tp := []string{t.TempDir(), t.TempDir()}, protocol.TopicPartition{Topic: "t"}
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{
		Dirs: dirs, NodeID: 1, NoBackground: true, FS: slowReadFS{before: &beforeRead}, Logger: slog.New(slog.DiscardHandler),
	})
	must(nil, err)
	defer logs.Close(t.Context())
	current, err := logs.Create(tp, protocol.UUID{1}, nil, dirs[0])
	must(nil, err)
	future, err := logs.CreateFuture(tp, dirs[1])
	must(nil, err)
	follow := func(epoch int32, value string) {
		b, err := protocol.AppendBatch(nil, protocol.BatchOptions{BaseOffset: current.LogEndOffset(), LeaderEpoch: epoch},
			protocol.Record{Value: []byte(value), Timestamp: 1})
		must(nil, err)
		must(current.AppendAsFollower(b, current.LeaderEpoch()))
	}
	follow(1, "both")
	follow(1, "lost")
	must(copyNextBatches(current, future, nil))
	follow(1, "lost"+strings.Repeat(".", 64<<10)) // a small batch would be read from memory
	beforeRead = func() {
		must(current.TruncateTo(1, current.LeaderEpoch()))
		follow(2, "kept")
		follow(2, "kept")
	}
	for range 3 {
		must(copyNextBatches(current, future, nil))
	}
	must(logs.SwapFuture(tp, func(*log.Log) {}))
	var all []byte
	must(nil, future.EachBatch(0, func(batch []byte) error { all = append(all, batch...); return nil }))
	if lost, kept := bytes.Count(all, []byte("lost")), bytes.Count(all, []byte("kept")); lost != 0 || kept != 2 {
		t.Errorf("the moved log has %d truncated records, and %d of the 2 that replaced them", lost, kept)
	}
}
