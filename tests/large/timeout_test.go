//go:build peers

package large

import (
	"bytes"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
)

// Commands ask for one group after another. With thousands of groups, or a distant cluster, all of them together take longer
// than the timeout, which must not fail the command.
func TestEachGroupHasTheWholeTimeout(t *testing.T) {
	t.Parallel()
	const delay = 100 * time.Millisecond
	groups := family{"readers-", 55} // their delays add up to more than the five seconds below
	b := brokertest.Start(t)
	b.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1})
	admin := kadm.NewClient(newClient(t, b.Address()))
	offsets := kadm.Offsets{}
	offsets.AddOffset("orders", 0, 0, -1)
	for _, group := range groups.names() {
		must(t, admin.CommitAllOffsets(t.Context(), group, offsets))
	}
	b.AddRule(brokertest.Rule{API: "OffsetFetch", Delay: delay})
	var commands sync.WaitGroup
	for _, l := range []commandLine{
		command("group describe --timeout 5s").with(groups.names()...),
		command("group offsets --timeout 5s").with(groups.names()...),
		command("kafka-consumer-groups.sh --timeout 5000 --describe --all-groups"),
		command("kafka-consumer-groups.sh --timeout 5000 --reset-offsets --all-groups --all-topics --to-latest --execute"),
	} {
		commands.Go(func() {
			var output bytes.Buffer
			s := cli.Streams{Stdin: strings.NewReader(""), Stdout: &output, Stderr: &output, Getenv: func(string) string { return "" }}
			exit := cli.Run(append(l.args(), "--bootstrap-server", b.Address()), s)
			l.checks = []check{all(groups)}
			if err := l.judge(result{output: output.Bytes(), exit: exit}); err != nil {
				t.Errorf("%s: %v", l.line, err)
			}
		})
	}
	commands.Wait()
}
