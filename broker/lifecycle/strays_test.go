package lifecycle

import (
	"context"
	"log/slog"
	"os"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The topic was deleted while the broker was down, and is created again while it is down once more.
func TestStrayLogDoesNotCountAsLostAfterKill(t *testing.T) {
	open := func(dir string) *log.Manager {
		logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{dir}, NodeID: 1, NoBackground: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { logs.Close(context.Background()) })
		return logs
	}
	dir, afterKill := t.TempDir(), t.TempDir()
	logs, tp := open(dir), protocol.TopicPartition{Topic: "orders"}
	l, err := logs.Create(tp, protocol.NewUUID(), log.DefaultConfig(), "")
	if err != nil {
		t.Fatal(err)
	}
	batch, _ := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Value: []byte("a record")})
	if _, err := l.AppendFetched(batch, 0, l.LeaderEpoch()); err != nil || !l.RaiseHighWatermark(1, l.LeaderEpoch()) {
		t.Fatal("the record is not committed:", err)
	}
	logs.RunWatermarkCheckpoint()

	n := &Node{Context: &request.Context{NodeID: 1, Logger: slog.New(slog.DiscardHandler)}, opts: Options{Logs: logs}}
	n.SetAsideStrays(metadata.EmptyImage())
	if err := os.CopyFS(afterKill, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	if err := open(afterKill).CheckAbsent(tp); err != nil {
		t.Error(err)
	}
}
