package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/client/auditsearch"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// Node 1 is the broker, node 2 is the only voter, and node 3 is a controller without a vote.
func TestAuditSearchIncludesDedicatedControllers(t *testing.T) {
	t.Parallel()
	c := newLoginCluster(t, 3, "", "barnabas.cluster.secret=the secret of the cluster of a test")
	c.settings = slices.DeleteFunc(c.settings, func(s string) bool { return strings.HasPrefix(s, "controller.quorum.voters=") })
	start := func(id int, more ...string) {
		t.Helper()
		own := map[int][]string{
			1: {"process.roles=broker", "listeners=SASL_PLAINTEXT://" + c.addresses[0], "controller.quorum.voters=2@" + c.voter},
			2: {"process.roles=controller", "listeners=CONTROLLER://" + c.voter, "controller.quorum.voters=2@" + c.voter},
			3: {"process.roles=controller", "listeners=CONTROLLER://" + peers.HoldAddress(t), "controller.quorum.bootstrap.servers=" + c.voter,
				"controller.quorum.auto.join.enable=false"},
		}
		c.open(id, slices.Concat(own[id], []string{fmt.Sprint("node.id=", id), "log.dirs=" + c.dirs[id-1]}, c.settings, more))
	}
	for _, id := range []int{2, 1, 3} {
		start(id)
	}
	const search = "audit search --kind authentication"
	testkit.Eventually(t, "a complete search with the logins at the controllers", func() error {
		code, out, errs := c.runAs("admin", "", search)
		if code != 0 || !strings.Contains(out, " 2/unchained authentication succeeded") || !strings.Contains(out, " 3/unchained authentication succeeded") {
			return fmt.Errorf("exit code %d: %s", code, errs)
		}
		return nil
	})

	// The broker decides about the caller, also for the log of a controller.
	c.createUser("carl")
	c.want(0, "acl create --allow-principal User:carl --operation Describe --operation DescribeConfigs --cluster")
	carl := c.connect(1, "carl", "carl", adminapi.ClientOption())
	if _, err := adminapi.ScanAudit.Call(t.Context(), carl, adminapi.AuditScan{Controller: new(int32(2))}); !auditsearch.IsDenial(err) {
		t.Errorf("a user without Read on the audit log gets %v", err)
	}

	c.stop(3)
	c.want(4, search, "not searched: node 3: .*does not respond", "!not searched: node [12]")
	c.want(0, "audit search --kind access") // controllers serve no topics
	start(3, "barnabas.audit.log.file=off")
	c.await("not searched: node 3: it has no audit log", search)
	c.stop(3)
	start(3)
	c.await("not searched: node 3 from .* until .*: the node had no audit log", search)

	c.stop(3)
	c.dirs[2] = t.TempDir()
	start(3)
	c.await("not searched: node 3 until .*: it had other data directories", search)

	c.stop(3)
	c.want(0, "cluster remove 3 --execute --leave-audit-log --wait 1m")
	c.await("not searched: node 3 until .*: it has left the cluster", search)
	c.want(0, "audit search --kind access")
}
