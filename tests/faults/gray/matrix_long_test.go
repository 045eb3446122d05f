//go:build long

package gray

import (
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

var (
	slowDisk = fault{name: "slow-disk", incident: "much more slowly", start: func(c *cluster.Cluster, n *cluster.Node) (func() error, error) {
		return c.SlowDisk(n.Disks[0]), nil
	}}
	pauses = fault{name: "pauses", incident: "is paused", start: func(_ *cluster.Cluster, n *cluster.Node) (func() error, error) {
		return n.PauseRepeatedly(), nil
	}}
	brokerPortIn = fault{name: "broker-port-in", incident: "has not been reached", needsBroker: true,
		start: drop((*cluster.Node).DropIncoming, cluster.BrokerListener)}
	forgottenConnections = fault{name: "forgotten-connections", start: func(_ *cluster.Cluster, n *cluster.Node) (func() error, error) {
		return n.ClearFirewall, n.ForgetConnections()
	}}
)

var matrixFaults = []fault{
	hangingDisk,
	slowDisk,
	{name: "one-of-two-disks", incident: hangingDisk.incident, disks: 2, stopsFollowers: true, needsBroker: true, start: freezeLastDisk},
	brokerPortIn,
	{name: "broker-port-out", incident: "has not reached", needsBroker: true, start: drop((*cluster.Node).DropOutgoing, cluster.BrokerListener)},
	controllerPortIn,
	{name: "controller-port-out", incident: "has not reached", incidentOfNonVoter: "is down",
		start: drop((*cluster.Node).DropOutgoing, cluster.ControllerListener)},
	forgottenConnections,
	pauses,
}

// role is a place in a cluster that a fault can hit.
type role struct {
	name              string
	options           cluster.Options
	node              func(*scene) *cluster.Node
	isBroker, isVoter bool
}

var roles = []role{
	{name: "combined-active", node: (*scene).activeController, isBroker: true, isVoter: true},
	{name: "combined-voter", node: (*scene).otherBroker, isBroker: true, isVoter: true},
	{name: "combined-broker", options: cluster.Options{Brokers: 4, Voters: 3}, node: (*scene).lastBroker, isBroker: true},
	{name: "dedicated-active", options: cluster.Options{Controllers: 3}, node: (*scene).activeController, isVoter: true},
	{name: "dedicated-voter", options: cluster.Options{Controllers: 3}, node: (*scene).standbyController, isVoter: true},
	{name: "dedicated-broker", options: cluster.Options{Controllers: 3}, node: (*scene).lastBroker, isBroker: true},
}

func (s *scene) lastBroker() *cluster.Node { return s.c.Nodes()[s.c.Brokers-1] }

func (s *scene) standbyController() *cluster.Node {
	controllers := s.c.ControllerNodes()
	return controllers[(slices.Index(controllers, s.activeController())+1)%len(controllers)]
}

// TestMatrix gives each role each fault that it can have.
func TestMatrix(t *testing.T) {
	var cells []testCase
	for _, r := range roles {
		for _, f := range matrixFaults {
			if (f.needsBroker && !r.isBroker) || (f.needsVoter && !r.isVoter) {
				continue
			}
			options := r.options
			options.Disks = f.disks
			cells = append(cells, testCase{name: r.name + "_" + f.name, options: options, run: func(s *scene) { s.runCell(r, f) }})
		}
	}
	runCases(t, *cellsFlag, append(cells, withdrawalCells()...))
}

func (s *scene) runCell(r role, f fault) {
	s.startWriter()
	producer := s.startAcksOne()
	sick := r.node(s)
	began, repair := s.inject(f, sick)
	s.expectWrites(began, 2*session)
	if !r.isVoter && f.incidentOfNonVoter != "" {
		f.incident = f.incidentOfNonVoter
	}
	if f.incident != "" {
		s.expectIncident(sick, f.incident)
	}
	// Writes can go on without a controller. A new topic shows that there is one.
	healthy := s.brokersBut(sick)
	s.must(healthy[0].CreateTopic("during-fault", healthy[:2]))
	s.expectRecovery(repair)
	producer.verify(f.stopsFollowers && r.isBroker)
}
