//go:build peers

package gray

import "github.com/barnabas-broker/barnabas/tests/internal/cluster"

// fault is something that half breaks one node.
type fault struct {
	name  string
	start func(*cluster.Cluster, *cluster.Node) (repair func() error, err error)
	// incident has words of the incident that names the node. It is empty for a fault that the nodes get over by themselves.
	incident string
	// incidentOfNonVoter, if not empty, replaces it for a plain broker, which reports only by its heartbeats.
	incidentOfNonVoter string
	// stopsFollowers is true if no follower may be able to copy from the node. Records of acks=1 may then be only saved.
	stopsFollowers bool

	disks       int  // of each node; 1 by default
	needsBroker bool // a dedicated controller cannot have it
	needsVoter  bool // a plain broker cannot have it
}

var (
	hangingDisk = fault{name: "hanging-disk", incident: "has not finished a write", stopsFollowers: true, start: freezeLastDisk}

	controllerPortIn = fault{name: "controller-port-in", incident: "has not been reached", needsVoter: true,
		start: drop((*cluster.Node).DropIncoming, cluster.ControllerListener)}
)

// freezeLastDisk freezes the node's only disk, or the one without the metadata.
func freezeLastDisk(_ *cluster.Cluster, n *cluster.Node) (func() error, error) {
	d := n.Disks[len(n.Disks)-1]
	return d.Thaw, d.Freeze()
}

func drop(direction func(*cluster.Node, cluster.Listener) error, l cluster.Listener) func(*cluster.Cluster, *cluster.Node) (func() error, error) {
	return func(_ *cluster.Cluster, n *cluster.Node) (func() error, error) {
		return n.ClearFirewall, direction(n, l)
	}
}
