package nodecmd

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// consolePage returns a page of the node's console.
func (n *watched) consolePage(path string) string {
	n.t.Helper()
	resp, err := http.Get("http://" + n.server.HTTPAddress("CONSOLE") + path)
	if err != nil {
		n.t.Fatal(err)
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		n.t.Fatalf("%s: %s, %v\n%s", path, resp.Status, err, page)
	}
	return string(page)
}

// The controller is left alone. Its metadata still has three live brokers, and itself as the controller.
func TestEveryToolSaysFirstThatTheQuorumIsLost(t *testing.T) {
	t.Parallel()
	nodes := newWatchedCluster(t)
	for _, n := range nodes {
		n.options = append(n.options, "barnabas.console.listener=HTTP://127.0.0.1:0")
	}
	startWatched(t, nodes...)
	nodes[0].command(0, "cluster status --brokers 3 --wait 2m")
	nodes[0].command(0, "topic create orders -p 6 -r 3")
	nodes[0].command(0, "cluster status --wait 2m", "healthy")
	left := nodes[nodes[0].server.Store().Image().ControllerID()-1]
	for _, n := range nodes {
		if n != left {
			n.stop()
		}
	}
	const lost = "The metadata quorum is lost"
	testkit.Eventually(t, "the loss of the quorum", left.watch.IsQuorumLost, testkit.Within(2*time.Minute))

	for _, command := range []string{"cluster status", "top -n 1"} {
		out := left.command(0, command, "may be old")
		if lines := strings.Split(out, "\n"); !strings.Contains(lines[1], lost) || strings.Count(out, "\n  Broker ") < 2 {
			t.Errorf("%s:\n%s", command, out)
		}
	}
	left.command(4, "cluster status --wait 1ms")
	for _, path := range []string{"/", "/brokers", "/topics", "/topics/orders"} {
		page := left.consolePage(path)
		if !strings.Contains(page, lost) || strings.Count(page, ">serves<") > 1 || strings.Contains(page, ">in sync<") || strings.Contains(page, `\n`) {
			t.Errorf("%s:\n%s", path, page)
		}
	}
	if degraded := left.server.Problems(); len(degraded) == 0 || !strings.HasPrefix(degraded[0], lost) {
		t.Errorf("/readyz has %q", degraded)
	}
	var metrics prom.Samples
	left.server.Broker().WriteMetrics(metrics.Writer(), false)
	if !strings.Contains(string(metrics.Bytes()), "activecontrollercount 0\n") {
		t.Error("the node counts itself as the active controller")
	}
}
