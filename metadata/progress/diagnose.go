package progress

import (
	"cmp"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// slowPercent is the share of its time that a node must lose to count as slow.
	slowPercent = 40
	// slowerBy is how many times less most of its peers must lose.
	slowerBy = 4
	// A broker that writes more than busierBy times as much as the median of its peers, plus idleRate bytes a second, is slow
	// because of its load. Its successor would be just as slow.
	busierBy = 2
	idleRate = 1 << 20
)

// Diagnose returns the fault of a node, or nil. peers are the other nodes of its kind that have reported recently.
//
// Each rule needs peers that do better. So a single node has no fault, and neither has any node while all are equally slow.
func (l Limits) Diagnose(self Node, peers []Node, now time.Time) *metadata.Fault {
	since := func(d time.Duration) int64 { return now.Add(-self.Silence - d).UnixMilli() }
	if !slices.ContainsFunc(peers, l.IsWorking) {
		return nil
	}
	if l.isStalled(self, peers) {
		return &metadata.Fault{Cause: metadata.CauseStalledDisk, Dir: self.StalledDir, SinceMs: since(self.Stall)}
	}
	if l.isStale(self, peers) {
		return &metadata.Fault{Cause: metadata.CauseStale, SinceMs: since(self.Behind)}
	}
	if self.FullDir != "" && slices.ContainsFunc(peers, func(peer Node) bool { return peer.FullDir == "" }) {
		return &metadata.Fault{Cause: metadata.CauseFullDisk, Dir: self.FullDir, SinceMs: since(0)}
	}
	if c := l.connectivityOf(self, peers); l.isToBlame(self, c, peers) {
		if len(c.unreached) > 0 {
			return &metadata.Fault{Cause: metadata.CauseIsolated, Peers: c.unreached, SinceMs: since(c.longest)}
		}
		return &metadata.Fault{Cause: metadata.CauseUnreachable, Peers: c.unreachedBy, SinceMs: since(c.longest)}
	}
	switch {
	case !isMuchSlower(self, peers):
		return nil
	case self.DiskDelay > self.Paused:
		return &metadata.Fault{Cause: metadata.CauseSlowDisk, Dir: self.SlowDir, SinceMs: since(0)}
	}
	return &metadata.Fault{Cause: metadata.CausePaused, SinceMs: since(0)}
}

// IsWorking reports whether a node's disks and metadata show no sign of a stall.
func (l Limits) IsWorking(n Node) bool { return n.Stall < l.Suspect() && n.Behind < l.Overdue }

// isStalled reports whether a write of a node is overdue. If the disks of all its peers are slow too, each has such a write at times,
// and only one that takes much longer counts.
func (l Limits) isStalled(n Node, peers []Node) bool {
	if slices.ContainsFunc(peers, func(peer Node) bool { return peer.DiskDelay < slowPercent/2 }) {
		return n.Stall >= l.Overdue
	}
	return n.Stall >= l.Window()
}

// isStale reports whether a broker's metadata stays behind. A stalled disk explains that at once, and a large change excuses it
// for a while.
func (l Limits) isStale(n Node, peers []Node) bool {
	switch {
	case l.isStalled(n, peers):
		return n.Behind >= l.Suspect()
	case n.IsApplying:
		return n.Behind >= 20*l.Overdue
	}
	return n.Behind >= 2*l.Overdue
}

// connectivity has the broken directions between one node and its peers.
type connectivity struct {
	unreached   []int32 // the peers that the node cannot reach
	unreachedBy []int32 // the peers that cannot reach the node
	longest     time.Duration
}

func (c connectivity) count() int { return len(c.unreached) + len(c.unreachedBy) }

// brokenFor returns how long one node has failed to reach another while both were running, or 0 if that is not overdue.
func (l Limits) brokenFor(from, to Node) time.Duration {
	d := min(from.FailingFor(to.ID), from.Steady, to.Steady)
	if d < l.Overdue {
		return 0
	}
	return d
}

func (l Limits) connectivityOf(n Node, others []Node) (c connectivity) {
	for _, other := range others {
		out, in := l.brokenFor(n, other), l.brokenFor(other, n)
		if out > 0 {
			c.unreached = append(c.unreached, other.ID)
		}
		if in > 0 {
			c.unreachedBy = append(c.unreachedBy, other.ID)
		}
		c.longest = max(c.longest, out, in)
	}
	slices.Sort(c.unreached)
	slices.Sort(c.unreachedBy)
	return c
}

// isToBlame reports whether the broken directions c of a node are its own fault. A broken direction has two ends, and the blame
// goes to the end that has more of them. Between equals it goes to the node that is not reached, because that one can still
// follow, and then to the higher id. No node is to blame if most of the others do not reach each other either.
func (l Limits) isToBlame(self Node, c connectivity, peers []Node) bool {
	if c.count() == 0 {
		return false
	}
	// A peer's other failures speak for this node also before they are old enough to count against that peer.
	steady := slices.Clone(peers)
	for i := range steady {
		steady[i].Steady = l.Overdue
	}
	connected := 0
	for i, peer := range peers {
		elsewhere := l.connectivityOf(steady[i], steady)
		if elsewhere.count() == 0 {
			connected++
		}
		withSelf := l.connectivityOf(peer, []Node{self})
		rank := cmp.Or(
			cmp.Compare(elsewhere.count()+withSelf.count(), c.count()),
			cmp.Compare(len(elsewhere.unreachedBy)+len(withSelf.unreachedBy), len(c.unreachedBy)),
			cmp.Compare(peer.ID, self.ID))
		if withSelf.count() > 0 && rank > 0 {
			return false
		}
	}
	return 2*connected > len(peers)
}

// LosesMuchTime reports whether a node counts as slow if its peers do much better.
func LosesMuchTime(p metadata.Progress) bool { return max(p.DiskDelay, p.Paused) >= slowPercent }

// isMuchSlower reports whether a node loses much more time than most of its peers, and not because it has more to write.
func isMuchSlower(self Node, peers []Node) bool {
	lost := func(n Node) int32 { return max(n.DiskDelay, n.Paused) }
	if !LosesMuchTime(self.Progress) {
		return false
	}
	faster := 0
	var rates []int64
	for _, peer := range peers {
		if slowerBy*lost(peer) <= lost(self) {
			faster++
		}
		rates = append(rates, peer.WriteRate)
	}
	slices.Sort(rates)
	isBusier := self.WriteRate > busierBy*rates[len(rates)/2]+idleRate
	return 2*faster > len(peers) && !isBusier
}
