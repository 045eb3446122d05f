//go:build peers

package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/kerberostest"
	"github.com/barnabas-broker/barnabas/tests/faults/internal/ledger"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// run leads a cluster through all faults.
type run struct {
	*scenario
	c            *cluster.Cluster
	faults       []fault
	ledgers      []ledger.Ledger
	probes       *ledger.Probes       // one of them, or nil
	transactions *ledger.Transactions // the same
	reads        *ledger.Reads        // the same
	revocations  *ledger.Revocations  // the same
	kdc          *kerberostest.KDC    // nil unless the scenario is secure
	counts       map[string]int       // of faults, by name
	waits        []stepWait
	health       healthWatch

	replacedLeaders int // see outlastLeader
}

// all starts the load, has the faults happen, and checks what is left.
func (r *run) all() error {
	for _, l := range r.ledgers {
		if err := l.Start(); err != nil {
			return err
		}
	}
	began := time.Now()
	for n := 0; r.goesOn(n, time.Since(began)); n++ {
		if err := r.cycle(n); err != nil {
			return err
		}
	}
	if r.c.Store != nil {
		if err := r.endStoreFaults(); err != nil {
			return err
		}
	}
	if err := r.finish(); err != nil {
		return err
	}
	if r.victim == "leader" && r.replacedLeaders == 0 {
		return errors.New("no fault has replaced a leader")
	}
	return r.checkWaits()
}

func (r *run) goesOn(count int, passed time.Duration) bool {
	switch {
	case r.scenario.transactions > 0:
		return r.transactions.Count() < r.scenario.transactions
	case r.duration > 0:
		return passed < r.duration
	}
	return count < r.count
}

// cycle has one fault happen to a cluster that is whole, and waits until all is well again.
func (r *run) cycle(n int) error {
	if err := errors.Join(r.c.WaitForReplicas(), r.waitForProgress()); err != nil {
		return err
	}
	if r.Planned {
		r.pause(r.calm, r.calm) // an operator watches the cluster before the next step
	} else {
		r.pause(0, r.calm)
	}
	f, node, err := r.choose(n)
	if err != nil {
		return err
	}
	if r.probes != nil {
		r.probes.ResetGap()
	}
	if n == 0 && r.Planned {
		r.c.TakeWaits(0) // the measuring begins
	}
	if err := r.checkHealthy(); err != nil {
		return fmt.Errorf("between two faults: %w", err)
	}
	r.c.Logf("%s %d: %s, broker %d", time.Now().Format(time.TimeOnly), n+1, f.name, node.ID)
	if f.what != "" && r.counts[f.name] == 0 {
		r.c.Logf("   %s", f.what)
	}
	r.counts[f.name]++
	fencing := watchFencing(slices.Concat(r.c.Nodes(), r.c.ControllerNodes()))
	if !f.sparesBroker {
		r.health.harm(node.ID)
	}
	if r.revocations != nil {
		r.revocations.BeginFault()
	}
	began := time.Now()
	heal, err := f.start(r, node)
	if err == nil && heal != nil {
		err = errors.Join(r.last(f, node), heal())
	}
	if err != nil {
		return fmt.Errorf("%s of broker %d: %w", f.name, node.ID, err)
	}
	over := time.Now()
	if r.revocations != nil {
		r.revocations.EndFault()
	}
	r.health.harm(fencing.restarted()...)
	r.health.heal(over)
	if err := r.waitForProgress(); err != nil {
		return fmt.Errorf("after %s of broker %d: %w", f.name, node.ID, err)
	}
	r.c.Logf("   took %v, everything was served %v after", over.Sub(began).Round(time.Millisecond), time.Since(over).Round(time.Millisecond))
	for _, n := range r.c.Nodes() {
		if n.EndsWithin(0) {
			return fmt.Errorf("after %s: broker %d has ended by itself: %v; see %s", f.name, n.ID, n.Err(), n.LogPath)
		}
	}
	if err := errors.Join(fencing.check(f, over.Sub(began)), r.checkHealthy()); err != nil {
		return fmt.Errorf("after %s of broker %d: %w", f.name, node.ID, err)
	}
	for _, l := range r.ledgers {
		if err := l.Check(); err != nil {
			return fmt.Errorf("after %s of broker %d: %w", f.name, node.ID, err)
		}
	}
	return r.noteWaits(fmt.Sprintf("broker %d %s", node.ID, f.name))
}

// choose returns the next fault and the broker that it happens to.
func (r *run) choose(n int) (f fault, node *cluster.Node, err error) {
	f, node = r.faults[r.c.Random.Intn(len(r.faults))], r.c.Nodes()[r.c.Random.Intn(r.Brokers)]
	if r.each {
		f = r.faults[n]
	}
	switch r.victim {
	case "turn":
		node = r.c.Nodes()[n%r.Brokers]
	case "leader":
		node = r.busiestLeader()
	case "controller":
		node, err = r.c.Controller()
	}
	return f, node, err
}

// last lets a fault last: for a random time, or until the other brokers serve everything.
func (r *run) last(f fault, n *cluster.Node) error {
	switch {
	case r.victim == "leader":
		r.outlastLeader(n)
		return nil
	case f.served && r.Brokers < 3: // there are no others
		r.pause(f.least, f.least)
		return nil
	case !f.served || r.probes == nil || r.c.Random.Intn(2) == 0:
		r.pause(f.least, f.most)
		return nil
	}
	return r.waitForService(time.Now().Add(time.Second)) // clients may still read what the broker has sent
}

// waitForService waits until all partitions have been served after a moment.
func (r *run) waitForService(since time.Time) error {
	if r.probes == nil {
		return r.waitForProgress()
	}
	return r.waitForAll("all partitions to be served", func() string { return r.probes.Silent(since) })
}

// pause waits for a random time.
func (r *run) pause(least, most time.Duration) {
	time.Sleep(least + time.Duration(r.c.Random.Int63n(int64(most-least)+1)))
}

// waitForProgress waits until every part of the load has been served once more.
func (r *run) waitForProgress() error {
	since := time.Now()
	return r.waitForAll("everything to be served", func() (silent string) {
		for _, l := range r.ledgers {
			silent += l.Silent(since)
		}
		return silent
	})
}

func (r *run) waitForAll(what string, silent func() string) error {
	return r.c.WaitFor(what, func(context.Context) error {
		if silent := silent(); silent != "" {
			return fmt.Errorf("not served: %s", silent)
		}
		return nil
	})
}

// finish ends the load, compares the replicas, and reads everything again after a clean restart.
func (r *run) finish() error {
	r.c.Logf("%s the faults are over: what was promised is checked, the replicas are compared, and everything is read again", time.Now().Format(time.TimeOnly))
	topics := map[string]int{}
	for _, l := range r.ledgers {
		if err := l.Finish(); err != nil {
			return err
		}
		maps.Copy(topics, l.Topics())
	}
	if err := errors.Join(r.c.WaitForTransactions(), r.c.WaitForReplicas()); err != nil {
		return err
	}
	if err := r.checkHealthy(); err != nil {
		return fmt.Errorf("after the last fault: %w", err)
	}
	if r.Encrypted {
		if err := r.leaveTraces(topics); err != nil {
			return err
		}
	}
	if err := r.c.StopNodes(r.c.Nodes()...); err != nil {
		return err
	}
	if r.Encrypted {
		if err := r.c.SearchMarker(); err != nil {
			return err
		}
	}
	if err := r.c.CompareReplicas(topics); err != nil {
		return err
	}
	if err := r.c.StartNodes(r.c.Nodes()...); err != nil {
		return err
	}
	for _, l := range r.ledgers {
		if err := l.ReadAgain(); err != nil {
			return err
		}
	}
	if r.c.Store != nil {
		return r.c.WaitForObjects()
	}
	return r.c.Err()
}

func (r *run) report() {
	total, kinds := 0, ""
	for _, name := range slices.Sorted(maps.Keys(r.counts)) {
		kinds += fmt.Sprintf("%s %d, ", name, r.counts[name])
		total += r.counts[name]
	}
	r.c.Logf("%sin all %d faults of %d kinds", kinds, total, len(r.counts))
	for _, l := range r.ledgers {
		r.c.Logf("%v", l)
	}
	if r.HasDistance() {
		r.c.Logf("%d MB between the nodes at %v with %g %% lost; %d fencings of brokers with a fault",
			r.c.Carried()/1e6, r.RoundTrip, 100*r.Loss, r.health.explained)
	}
	if r.c.Store != nil {
		r.c.Logf("%v", r.c.Store)
	}
}
