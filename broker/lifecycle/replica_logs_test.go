package lifecycle

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestLogThatHasLostItsTopicIDIsReportedWithTheListedOne(t *testing.T) {
	dir, tp, id := t.TempDir(), protocol.TopicPartition{Topic: "t"}, protocol.UUID{7}
	open := func() *log.Manager {
		m, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{dir}, NodeID: 1, NoBackground: true})
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	m := open()
	_, err := m.Create(tp, id, log.DefaultConfig(), "")
	if err := errors.Join(err, m.Close(t.Context()), os.Remove(filepath.Join(dir, "t-0", log.PartitionMetadataName))); err != nil {
		t.Fatal(err)
	}
	m = open()
	defer m.Close(t.Context())
	if got := describeLog(m.Get(tp)).TopicID; got != id {
		t.Errorf("the controller is told the id %v", got)
	}
}
