package nodecmd

import (
	"bytes"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
)

func TestHangupIsIgnoredUnderNohup(t *testing.T) {
	if !signal.Ignored(syscall.SIGHUP) && !slices.Contains(stopSignals(), os.Signal(syscall.SIGHUP)) {
		t.Error("a hangup does not stop the broker")
	}
	signal.Ignore(syscall.SIGHUP)
	defer signal.Reset(syscall.SIGHUP)
	if slices.Contains(stopSignals(), os.Signal(syscall.SIGHUP)) {
		t.Error("a hangup that is ignored stops the broker")
	}
}

func TestDefaultStartHasNoWarnings(t *testing.T) {
	for _, tt := range []struct {
		overrides []string
		want      string
	}{
		{nil, ""},
		{[]string{"listeners=PLAINTEXT://:9092"}, "insecure: listener PLAINTEXT"},
		{[]string{"offsets.topic.replication.factor=3"}, "offsets.topic.replication.factor"},
	} {
		c, err := config.Load(config.Options{Overrides: tt.overrides})
		if err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		node.LogConfiguration(c, slog.New(newLogHandler(&log, "kafka")))
		if strings.Count(log.String(), "\n") != len(tt.overrides) || !strings.Contains(log.String(), tt.want) {
			t.Errorf("%v logs\n%s", tt.overrides, log.String())
		}
	}
}
