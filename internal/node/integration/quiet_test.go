package integration

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/base/loggers"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func TestHealthyStartAndStopLogNoWarning(t *testing.T) {
	keyFile, controller := filepath.Join(t.TempDir(), "key"), peers.HoldAddress(t)
	if _, err := keys.CreateFile(keyFile); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(config.Options{SecureListeners: true, Overrides: []string{"node.id=1", "log.dirs=" + t.TempDir(),
		"listeners=PLAINTEXT://127.0.0.1:0", "controller.quorum.voters=1@" + controller, "barnabas.cluster.secret=the secret of the cluster of a test",
		"remote.log.storage.system.enable=true", "barnabas.remote.storage.url=file://" + t.TempDir(), "barnabas.encryption.key.file=" + keyFile}})
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	levels := loggers.New(slog.LevelWarn)
	logger := levels.Logger(loggers.Root, slog.NewTextHandler(&out, nil))
	for range 2 { // the first start, and a later one
		n, err := node.Open(t.Context(), node.Options{Config: c, Logger: logger, Loggers: levels})
		if err != nil {
			t.Fatal(err)
		}
		if err := n.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if out.Len() > 0 {
		t.Error(out.String())
	}
}
