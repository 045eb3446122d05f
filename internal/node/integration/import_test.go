package integration

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/metadata/kraftimport"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

func TestImportIsCheckedFirstAndNeverOutdated(t *testing.T) {
	dir := t.TempDir()
	apache := filepath.Join(dir, kraftimport.DirName)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	leaveApacheData := func() {
		must(os.RemoveAll(apache))
		must(os.CopyFS(apache, os.DirFS("../../../metadata/kraftimport/testdata/3.9.2")))
		must(os.WriteFile(filepath.Join(apache, "quorum-state"), []byte(`{"currentVoters":[{"voterId":1}],"data_version":0}`), 0o644))
	}
	start := func(more ...string) error {
		c, err := config.Load(config.Options{Overrides: append(settingsForApachesData(dir), more...)})
		must(err)
		s, err := node.Open(t.Context(), node.Options{Config: c, Import: true})
		if err == nil {
			must(s.Close(context.Background()))
		}
		return err
	}
	leaveApacheData()

	err := start("authorizer.class.name=")
	if isStored := raftstore.Exists(env.OS{}, filepath.Join(dir, raftstore.DirName)); err == nil || isStored {
		t.Fatalf("without an authorizer: stored %v, %v", isStored, err)
	}
	must(start())
	if state, _ := os.ReadFile(filepath.Join(apache, "quorum-state")); !strings.Contains(string(state), `"data_version":1000`) {
		t.Errorf("Apache Kafka can start again: %s", state)
	}
	// Apache Kafka runs all the same, and writes a checkpoint in a later epoch.
	leaveApacheData()
	checkpoints, _ := filepath.Glob(filepath.Join(apache, "*.checkpoint"))
	must(os.Link(checkpoints[0], filepath.Join(apache, "00000000000001000000-0000000099.checkpoint")))
	if err := start(); err == nil || !strings.Contains(err.Error(), "a controller of Apache Kafka has run") {
		t.Errorf("after Apache Kafka has run again: %v", err)
	}
}
