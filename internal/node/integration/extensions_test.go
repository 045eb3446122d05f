package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
)

func TestSettingsOfMissingExtensionsAreRejected(t *testing.T) {
	for _, setting := range []string{"barnabas.http.listeners=HTTP://127.0.0.1:0", "barnabas.console.listener=HTTP://127.0.0.1:0",
		"barnabas.metrics.listener=HTTP://127.0.0.1:0", "barnabas.admin.listener=127.0.0.1:0", "barnabas.remote.storage.url=s3://bucket"} {
		c, err := config.Load(config.Options{Overrides: []string{"log.dirs=" + t.TempDir(), "listeners=PLAINTEXT://127.0.0.1:0", setting}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := node.Open(t.Context(), node.Options{Config: c}); !strings.Contains(fmt.Sprint(err), "brokertest/full") {
			t.Errorf("%s: %v", setting, err)
		}
		if d := node.Decide(t.Context(), node.Options{Config: c, Extensions: extensions.All{}}, node.ProbeNever); len(d.Rejections) > 0 {
			t.Errorf("%s with the extensions: %v", setting, d.Rejections)
		}
	}
}
