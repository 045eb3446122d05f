package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// CutFromControllers has all packets between the node and the controllers that are no brokers be lost, or ends that.
func (n *Node) CutFromControllers(cut bool) error {
	controllers := n.cluster.nodes[n.cluster.Brokers:]
	err := n.Block(cut, controllers...)
	for _, controller := range controllers {
		err = errors.Join(err, controller.Block(cut, n))
	}
	return err
}

// WaitUntilFenced waits until the controllers have ended the session of a broker, and another broker knows it.
func (c *Cluster) WaitUntilFenced(n *Node) error {
	witness := c.Other(n)
	return c.WaitFor(fmt.Sprintf("broker %d to be fenced", n.ID), func(context.Context) error {
		known, err := peers.BrokersAt(witness.addr)
		if err == nil && slices.Contains(known, n.ID) {
			err = fmt.Errorf("broker %d has the brokers %v", witness.ID, known)
		}
		return err
	})
}

// WaitForSuccessor waits until another node than old leads the metadata, and returns it.
func (c *Cluster) WaitForSuccessor(old *Node) (successor *Node, err error) {
	err = c.WaitFor(fmt.Sprint("a successor of controller ", old.ID), func(context.Context) (err error) {
		if successor, err = c.Controller(); err == nil && successor == old {
			err = errors.New("it still leads")
		}
		return err
	})
	return successor, err
}
