package migrate

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/zkstore"
)

func TestTieredTopicBlocksThePlan(t *testing.T) {
	for value, wantReady := range map[string]bool{"TRUE": false, "false": true} {
		draft := metadata.NewDraft(metadata.EmptyImage())
		for _, r := range []metadata.Record{&metadata.TopicRecord{Name: "old", ID: protocol.UUID{1}},
			&metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: metadata.TopicResource, Name: "old"}, Name: config.RemoteTopicKey, Value: &value}} {
			if err := draft.Apply(r); err != nil {
				t.Fatal(err)
			}
		}
		image, _ := draft.Finish(1)
		text, isReady := describeMigrationPlan(t.Context(), &zkstore.Metadata{Image: image, Controller: -1, Move: new(zkstore.Move)}, nil)
		if isReady != wantReady || strings.Contains(text, "old.\n"+tieredSteps) == wantReady {
			t.Errorf("%s: ready %t: %s", value, isReady, text)
		}
	}
}

func TestTieredBrokerGetsTheSteps(t *testing.T) {
	file := filepath.Join(t.TempDir(), "server.properties")
	if err := os.WriteFile(file, []byte("zookeeper.connect=127.0.0.1:1\nremote.log.storage.system.enable=true\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Run(t.Context(), "plan", Options{ConfigFile: file}, io.Discard); err == nil || !strings.Contains(err.Error(), tieredSteps) {
		t.Error(err)
	}
}
