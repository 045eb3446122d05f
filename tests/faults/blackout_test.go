//go:build peers

package faults

import (
	"errors"
	"syscall"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// blackoutScenario cuts the power of all nodes at once, again and again.
func blackoutScenario(name string, cuts int, options cluster.Options) scenario {
	options.FileSystems = true
	return scenario{name: name, Options: options, only: []string{"blackout"}, length: length{count: cuts},
		ledgers: []string{"acks", "records", "offsets", "transactions"}, producers: 2}
}

// blackoutScenarios have 50 cuts between them. barnabas.durable keeps its default.
var blackoutScenarios = []scenario{
	blackoutScenario("one-ext4", 14, cluster.Options{Brokers: 1}),
	blackoutScenario("one-xfs", 14, cluster.Options{Brokers: 1, XFS: true, Disks: 2}),
	blackoutScenario("three-ext4", 7, cluster.Options{}),
	blackoutScenario("three-xfs", 7, cluster.Options{XFS: true}),
	blackoutScenario("zookeeper-one-xfs", 4, cluster.Options{Brokers: 1, ZooKeeper: true, XFS: true}),
	blackoutScenario("zookeeper-three-ext4", 4, cluster.Options{ZooKeeper: true}),
}

// blackOut cuts the power of all brokers at once. ZooKeeper keeps running.
func blackOut(r *run, _ *cluster.Node) (heal func() error, err error) {
	// No broker may outlive another, or it would replace the dead ones in the ISRs.
	for _, n := range r.c.Nodes() {
		err = errors.Join(err, n.Signal(syscall.SIGSTOP))
	}
	for _, n := range r.c.Nodes() {
		if r.c.Random.Intn(3) == 0 { // the kernel has written some files by itself, so that a log can be ahead of its journal
			err = errors.Join(err, r.disk(n).SyncSome(r.c.Random))
		}
		err = errors.Join(err, n.CutPower())
	}
	return func() error {
		for _, n := range r.c.Nodes() {
			if err := n.RepairDisks(); err != nil {
				return err
			}
		}
		return r.c.StartNodes(r.c.Nodes()...)
	}, err
}
