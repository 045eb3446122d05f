package cluster

import (
	"errors"
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
)

// ControllerNodes are the nodes that only keep the metadata.
func (c *Cluster) ControllerNodes() []*Node { return c.nodes[c.Brokers:] }

// StartAs stops nodes, starts them as another program, on the same directories, and waits until they listen.
func (c *Cluster) StartAs(kind peers.Kind, nodes ...*Node) (err error) {
	for _, n := range nodes {
		if n.Broker != nil {
			err = errors.Join(err, n.Broker.Close())
		}
		n.Kind, n.Broker = kind, nil
	}
	if err != nil {
		return err
	}
	return c.StartNodes(nodes...)
}

// describeQuorum completes the options of a node. A controller of ours converts what Apache Kafka has left. In a dynamic quorum
// (KIP-853) the configuration has only addresses, and the voters are given when the directories are formatted.
func (n *Node) describeQuorum(options *peers.BrokerOptions) {
	options.Import = n.isController() && n.cluster.ControllerKind.IsApache()
	if !n.cluster.DynamicQuorum {
		return
	}
	var addresses, voters []string
	for _, controller := range n.cluster.ControllerNodes() {
		addresses = append(addresses, controller.addr)
		voters = append(voters, fmt.Sprintf("%d@%s:%s", controller.ID, controller.addr, protocol.UUID{0: 1, 15: byte(controller.ID)}))
	}
	delete(options.Config, "controller.quorum.voters")
	options.Unset = append(options.Unset, "controller.quorum.voters")
	options.Config["controller.quorum.bootstrap.servers"] = strings.Join(addresses, ",")
	if n.isController() {
		options.Format = []string{"--initial-controllers", strings.Join(voters, ",")}
	}
}
