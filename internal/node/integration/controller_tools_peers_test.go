//go:build peers

package integration

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// Three controllers run without a broker.
func TestApacheToolsUseControllers(t *testing.T) {
	cache := peers.CacheFor(t)
	libs, err := cache.Jars(peers.Apache44.Version())
	if err != nil {
		t.Fatal(err)
	}
	classPath, err := cache.ToolClassPath(libs)
	if err != nil {
		t.Fatal(err)
	}
	java := func(args ...string) string {
		t.Helper()
		var stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), "java", append([]string{"-XX:TieredStopAtLevel=1", "-cp", classPath}, args...)...)
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%v: %v\n%s%s", args, err, out, &stderr)
		}
		return string(out)
	}
	c := newControllers(t, 3, "controller.quorum.election.timeout.ms=3000") // Java takes the processors of a small machine
	nodes, _ := c.startAll(t)
	c.admitTool(t, nodes[0], "helper")
	all, helper := strings.Join(c.addresses, ","), clientFile(t, "helper")

	want := ""
	results := []string{"controllers 3", "voters 3", "feature 1", "node 2", "setting 3600000", "logger DEBUG", "acls 1 1", "reassignments 0",
		"cancel UnknownTopicOrPartitionException", "unregister BrokerIdNotRegisteredException"}
	for _, result := range results {
		want += "alice " + strings.Fields(result)[0] + " ClusterAuthorizationException\n"
	}
	for _, result := range results {
		want += "helper " + result + "\n"
	}
	if got := java("testdata/ControllerAdmin.java", all, clientFile(t, "alice"), helper); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	for want, tool := range map[string][]string{
		"CurrentVoters":            {"org.apache.kafka.tools.MetadataQuorumCommand", "describe", "--status"},
		"log.retention.ms=3600000": {"org.apache.kafka.tools.ConfigCommand", "--describe", "--broker-defaults"},
	} {
		if got := java(append([]string{tool[0], "--bootstrap-controller", all, "--command-config", helper}, tool[1:]...)...); !strings.Contains(got, want) {
			t.Errorf("%s prints no %s:\n%s", tool[0], want, got)
		}
	}
}
