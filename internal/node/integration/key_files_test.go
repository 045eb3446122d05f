package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
)

func TestStrictProfileRejectsWeakKeyFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cluster, audit := filepath.Join(dir, "cluster.key"), filepath.Join(dir, "audit.key")
	orPanic(keys.CreateFile(cluster))
	orPanic(keys.CreateFile(audit))
	n := startTLSNode(t, "barnabas.encryption.key.file="+cluster, "barnabas.audit.key.file="+audit, "barnabas.audit.log.file="+filepath.Join(dir, "log"))
	client := orPanic(kgo.NewClient(kgo.SeedBrokers(n.addresses["SSL"]), kgo.DialTLSConfig(clientWith(n.own)), adminapi.ClientOption()))
	defer client.Close()

	// want checks a start with and without the profile, and the facts for the security report.
	want := func(text string) {
		t.Helper()
		rejections := func(more ...string) string {
			return fmt.Sprint(node.Decide(t.Context(), node.Options{Config: n.config(more...), Extensions: extensions.All{}}, node.ProbeNever).Rejections)
		}
		weaknesses := orPanic(adminapi.SecurityFacts.Call(t.Context(), client.SeedBrokers()[0], adminapi.None{})).Weaknesses
		for _, got := range []string{rejections(), fmt.Sprint(weaknesses)} {
			if !strings.Contains(got, text) {
				t.Errorf("%q is not in %s", text, got)
			}
		}
		if got := rejections("security.profile=default"); got != "[]" {
			t.Errorf("without the profile: %s", got)
		}
	}
	for _, path := range []string{cluster, audit} {
		os.Chmod(path, 0o644)
		want("every user of the machine can read or change the key in " + path)
		os.Chmod(path, 0o640)
		want("[]")
	}
	if err := os.WriteFile(audit, orPanic(os.ReadFile(cluster)), 0o600); err != nil {
		t.Fatal(err)
	}
	want("is also a key for encryption")
}
