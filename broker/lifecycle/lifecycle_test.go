package lifecycle

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestEmptiedDiskIsLoggedWithWhatItCosts(t *testing.T) {
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 1, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(context.Background())
	for _, tt := range []struct {
		isr  []int32
		want string
	}{
		{[]int32{2}, "copied again"},
		{[]int32{1, 2}, "copied again"},
		{[]int32{1}, "stay offline"},
	} {
		topic, lost := protocol.NewUUID(), protocol.NewUUID()
		draft := metadata.NewDraft(metadata.EmptyImage())
		for _, r := range []metadata.Record{&metadata.TopicRecord{Name: "orders", ID: topic},
			&metadata.PartitionsRecord{TopicID: topic, Partitions: []*metadata.Partition{
				{Replicas: []int32{1, 2}, ISR: tt.isr, Leader: tt.isr[0], Directories: []protocol.UUID{lost, {}}}}},
			&metadata.BrokerRecord{Broker: metadata.Broker{ID: 1, LogDirs: []protocol.UUID{lost}}}} {
			if err := draft.Apply(r); err != nil {
				t.Fatal(err)
			}
		}
		image, _ := draft.Finish(1)
		var logged strings.Builder
		n := &Node{Context: &request.Context{NodeID: 1, Metadata: metadatatest.FixedStore{Served: image},
			Logger: slog.New(slog.NewTextHandler(&logged, nil))}, opts: Options{Logs: logs}}
		if absent := n.absentLogDirs(nil); len(absent) != 1 || !strings.Contains(logged.String(), tt.want) {
			t.Errorf("in sync %v: %v are absent, and the log has %s", tt.isr, absent, &logged)
		}
	}
}
