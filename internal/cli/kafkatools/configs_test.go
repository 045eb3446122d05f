package kafkatools

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
)

// Passwords are set by such files. They must be what Kafka's tool would read.
func TestAddConfigFileIsPropertiesFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "settings")
	text := "# a comment\nretention.ms = 1000\nssl.key.password=a\\\\b\ncleanup.policy: compact,\\\n  delete\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	lines, err := readKeyValueSettings(file)
	if want := []string{"retention.ms=1000", `ssl.key.password=a\b`, "cleanup.policy=compact,delete"}; err != nil || !slices.Equal(lines, want) {
		t.Errorf("%q, error %v", lines, err)
	}
}

func TestSettingsComeFromOnePlace(t *testing.T) {
	e := &env{Env: &session.Env{Getenv: func(string) string { return "" }}}
	err := runKafkaConfigs(e, strings.Fields("--bootstrap-server 127.0.0.1:1 --alter --topic t --add-config retention.ms=5 --add-config-file /nowhere"))
	if usage, ok := err.(*cmdline.UsageError); !ok || !strings.HasPrefix(usage.Message, "Only one of") {
		t.Errorf("%v", err)
	}
}
