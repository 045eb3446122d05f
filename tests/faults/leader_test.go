//go:build peers

package faults

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// busiestLeader returns the broker that leads most in the ledger of reads. It prefers one with both partitions and groups.
func (r *run) busiestLeader() *cluster.Node {
	weight := func(n *cluster.Node) int {
		partitions, groups := r.reads.LedBy(n)
		return 3*partitions*groups + partitions + groups
	}
	return slices.MaxFunc(r.c.Nodes(), func(a, b *cluster.Node) int { return cmp.Compare(weight(a), weight(b)) })
}

// outlastLeader lets a fault last until the successors of a broker have taken writes for a while. Not every fault replaces it.
func (r *run) outlastLeader(n *cluster.Node) {
	began := time.Now()
	err := testkit.Poll(r.c.Context(), "successors", func() bool {
		partitions, groups := r.reads.LedBy(n)
		return partitions+groups == 0
	}, testkit.Within(2*cluster.SessionTimeout), testkit.Every(50*time.Millisecond))
	if err != nil {
		r.c.Logf("   broker %d was not replaced", n.ID)
		return
	}
	r.c.Logf("   broker %d was replaced after %v", n.ID, time.Since(began).Round(time.Millisecond))
	r.replacedLeaders++
	r.pause(2*time.Second, 4*time.Second)
}

// withoutZooKeeper adds to a fault that the broker does not reach ZooKeeper, if the cluster has one.
func withoutZooKeeper(start func(*run, *cluster.Node) (func() error, error)) func(*run, *cluster.Node) (func() error, error) {
	return func(r *run, n *cluster.Node) (func() error, error) {
		heal, err := start(r, n)
		if err != nil || !r.c.ZooKeeper {
			return heal, err
		}
		connect := n.CutFromZooKeeper()
		return func() error {
			connect()
			return heal()
		}, nil
	}
}

// rejectBothWays makes a broker and the other brokers look dead to each other.
func rejectBothWays(r *run, n *cluster.Node) (heal func() error, err error) {
	err = n.RejectNodes()
	for _, other := range r.c.Nodes() {
		if other != n {
			err = errors.Join(err, other.RejectNode(n))
		}
	}
	return func() (err error) {
		for _, n := range r.c.Nodes() {
			err = errors.Join(err, n.ClearFirewall())
		}
		return err
	}, err
}
