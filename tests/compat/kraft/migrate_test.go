//go:build peers

package kraft_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/nodecmd"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// checkMigrateCommands runs `barnabas migrate` against both brokers. The cluster is healthy, but node 1 is a controller too, and
// the topics need both of their replicas.
func (c *mixedCluster) checkMigrateCommands() {
	c.Helper()
	release := peers.Kind(*apache).Version()[:3]
	for _, tt := range []struct {
		args string
		file bool // add the server.properties of node 1
		exit int
		says []string
	}{
		{"check 2 --allow-unavailable", false, 0, []string{"Go: take broker 2 back"}},
		{"check 2", false, 4, []string{"No go: ", "min.insync.replicas"}},
		{"check controllers", false, 4, []string{"broker 1 runs Apache Kafka"}},
		{"plan", true, 4, []string{"1  Apache Kafka " + release, "2  Barnabas",
			"CONTROLLER:SASL_SSL", "Obstacles:\n  broker 1: is a controller too", "--import\n\nWhat will be different:"}},
	} {
		for _, id := range []int32{1, 2} {
			args := append(strings.Fields("migrate "+tt.args), "--timeout", "1m", "--bootstrap-server", c.Brokers[id].Addr)
			if tt.file {
				args = append(args, filepath.Join(c.Brokers[1].Options.Dir, "server.properties"))
			}
			// On a busy machine a broker may be late or out of sync for a moment, which the commands report.
			last := ""
			testkit.Eventually(c.T, fmt.Sprintf("migrate %s at broker %d to exit with %d and print %q", tt.args, id, tt.exit, tt.says), func() bool {
				var out strings.Builder
				streams := cli.Streams{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Getenv: os.Getenv}
				exit := cli.Run(args, streams, nodecmd.Commands(args, streams, "test")...)
				if out.String() != last {
					last = out.String()
					c.Logf("barnabas migrate %s: exit code %d\n%s", tt.args, exit, last)
				}
				return exit == tt.exit && !slices.ContainsFunc(tt.says, func(text string) bool { return !strings.Contains(last, text) })
			}, testkit.Within(cluster.WaitTimeout))
		}
	}
}
