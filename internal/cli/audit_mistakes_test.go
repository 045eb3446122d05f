package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// An empty result says that nothing has happened, so a mistake in the command must not give one.
func TestAuditSearchWithAMistake(t *testing.T) {
	o := newOperator(t, []*brokertest.Broker{brokertest.Start(t)})
	path := filepath.Join(t.TempDir(), "audit.log")
	files := []string{path + ".0000000001", path}
	for i, name := range files {
		line := fmt.Sprintf(`{"seq":%d,"time":"2030-01-01T00:00:00Z","kind":"authorization","outcome":"denied","principal":"User:alice",`+
			`"peer":"0:0:0:0:0:0:0:1","api":"DeleteTopics","operation":"DescribeConfigs"}`+"\n", i+1)
		if err := os.WriteFile(name, []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, flags := range []string{"--api DeleteTopic", "--operation Reads", "--principal user:alice", "--peer localhost", "--peer 10.0.0.0/8",
		"--topic pay* --kind administration"} {
		o.expectRun("audit search "+path+" "+flags, 2, "", strings.Fields(flags)[0])
	}
	for _, args := range []string{path + " --peer ::1", path + " --operation describe_configs", path + " --api deletetopics", strings.Join(files, " ")} {
		if found := o.try("audit search " + args); found.code != 0 || strings.Count(found.stdout, "User:alice") != 2 {
			t.Errorf("%s: %+v", args, found)
		}
	}
}
