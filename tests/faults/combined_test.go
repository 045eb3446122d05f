//go:build peers

package faults

import (
	"errors"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// freezeAll stops all brokers, as a pause of their common host does. They resume within about a second.
func freezeAll(r *run, _ *cluster.Node) (heal func() error, err error) {
	for _, n := range r.c.Nodes() {
		r.health.harm(n.ID)
		err = errors.Join(err, n.Signal(syscall.SIGSTOP))
	}
	return func() (err error) {
		for _, n := range r.c.Nodes() {
			err = errors.Join(err, n.Signal(syscall.SIGCONT))
			r.pause(0, 500*time.Millisecond)
		}
		return err
	}, err
}

// overlapFaults gives a second broker a fault while the cluster handles that of the first.
func overlapFaults(r *run, n *cluster.Node) (heal func() error, err error) {
	// A kill is only the second fault: the start that ends it may need the first broker.
	kinds := []fault{{name: "freeze", start: freeze}, {name: "hangDisk", start: hangDisk}, {name: "dropPort", start: dropPort},
		{name: "partNodes", start: firewall((*cluster.Node).DropNodes)}, {name: "kill", start: kill}}
	first, second, other := kinds[r.c.Random.Intn(len(kinds)-1)], kinds[r.c.Random.Intn(len(kinds))], r.c.Other(n)
	r.c.Logf("   %s, and then %s of broker %d", first.name, second.name, other.ID)
	for _, n := range r.c.Nodes() { // the quorum may be lost
		r.health.harm(n.ID)
	}
	healFirst, err := first.start(r, n)
	if err != nil {
		return nil, err
	}
	r.pause(0, 12*time.Second)
	healSecond, err := second.start(r, other)
	return func() error {
		err := healFirst()
		r.pause(0, 5*time.Second)
		return errors.Join(err, healSecond())
	}, err
}

// killDuringReassignment kills a broker while new replicas are filled.
func killDuringReassignment(r *run, n *cluster.Node) (heal func() error, err error) {
	if err := r.reassign(2); err != nil {
		return nil, err
	}
	moving, err := r.startReassignment(3)
	if err != nil {
		return nil, err
	}
	r.pause(0, 300*time.Millisecond)
	n.Kill()
	return func() error {
		if err := n.Start(); err != nil {
			return err
		}
		return r.waitForReassignment(moving)
	}, nil
}
