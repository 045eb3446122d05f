//go:build peers

package faults

import (
	"context"
	"fmt"

	"github.com/barnabas-broker/barnabas/internal/testkit/faultystore"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// loseStore gives every request to the object store one fault, and empties a broker's disks. The broker must get in sync, and
// producers must be served, before the store is back.
func loseStore(f faultystore.Fault) func(*run, *cluster.Node) (func() error, error) {
	return func(r *run, n *cluster.Node) (func() error, error) {
		r.c.Store.Hold(faultystore.Chances{f: 1})
		n.Kill()
		if err := n.EmptyDisks(); err != nil {
			return nil, err
		}
		return func() error {
			defer r.c.Store.StartFaults()
			if err := r.c.WaitForReplicas(); err != nil {
				return err
			}
			return r.waitForProgress()
		}, n.Start()
	}
}

// endStoreFaults waits until each kind of fault of the object store has happened, and then lets the store work.
func (r *run) endStoreFaults() error {
	defer r.c.Store.Hold(nil)
	return r.c.WaitFor("all faults of the object store", func(context.Context) error {
		if missing := r.c.Store.MissingFaults(); len(missing) > 0 {
			return fmt.Errorf("%q have not happened", missing)
		}
		return nil
	})
}
