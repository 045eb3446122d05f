package nodecmd

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// The session outlasts the test, so only the refused connections can fence the broker.
func TestDedicatedControllerFencesACrashedBrokerAtOnce(t *testing.T) {
	t.Parallel()
	voters := []string{peers.HoldAddress(t)}
	newNode := func(id int, roles string, more ...string) *watched {
		more = append(more, testSecret, "broker.session.timeout.ms=3600000")
		return newWatched(t, testkit.QuorumNode(id, roles, voters, more...)...)
	}
	controller, witness := newNode(1, "controller"), newNode(2, "broker")
	crashing := newNode(3, "broker", "controlled.shutdown.enable=false", "listeners=PLAINTEXT://"+peers.HoldAddress(t))
	startWatched(t, controller, witness, crashing)
	witness.command(0, "cluster status --brokers 2 --wait 2m")
	crashing.stop()
	testkit.Eventually(t, "the fencing", func() bool { return !controller.server.Store().Image().IsAlive(3) }, testkit.Within(time.Minute))
}
