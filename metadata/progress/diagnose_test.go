package progress

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

var (
	limits = LimitsOf(10 * time.Second) // a write is overdue after 5 s
	start  = time.Unix(1e9, 0)
)

// The nodes of the tables have been running for an hour. They get their ids from their positions, from 1 on.
var healthy = reporting(metadata.Progress{})

func reporting(p metadata.Progress) Node { return Node{Progress: p, Steady: time.Hour} }

func stalled(d time.Duration) Node {
	return reporting(metadata.Progress{Stall: d, StalledDir: "/data"})
}

func slowDisk(percent int32) Node {
	return reporting(metadata.Progress{DiskDelay: percent, SlowDir: "/slow"})
}

func paused(percent int32) Node { return reporting(metadata.Progress{Paused: percent}) }

func failing(d time.Duration, peers ...int32) Node {
	n := healthy
	for _, id := range peers {
		n.Unreachable = append(n.Unreachable, metadata.FailingPeer{ID: id, For: d})
	}
	return n
}

func notReaching(peers ...int32) Node { return failing(limits.Overdue, peers...) }

func behind(n Node, d time.Duration) Node {
	n.Behind = d
	return n
}

func writing(n Node, mebibytes int64) Node {
	n.WriteRate = mebibytes << 20
	return n
}

func steadyFor(n Node, d time.Duration) Node {
	n.Steady = d
	return n
}

// describe returns the cause of a fault, with its directory or its peers. It returns "" for nil.
func describe(f *metadata.Fault) string {
	if f == nil {
		return ""
	}
	return map[metadata.Cause]string{
		metadata.CauseStalledDisk: "stalled " + f.Dir,
		metadata.CauseUnreachable: fmt.Sprint("unreached by ", f.Peers),
		metadata.CauseIsolated:    fmt.Sprint("isolated from ", f.Peers),
		metadata.CauseSlowDisk:    "slow " + f.Dir,
		metadata.CausePaused:      "paused",
		metadata.CauseStale:       "stale",
	}[f.Cause]
}

// faults are descriptions by node id.
type faults map[int32]string

type diagnosis struct {
	name  string
	nodes []Node
	want  faults
}

// checkDiagnoses diagnoses each node of each cluster, so it also finds a node that is wrongly blamed.
func checkDiagnoses(t *testing.T, tests []diagnosis) {
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			for i := range tt.nodes {
				tt.nodes[i].ID = int32(i + 1)
			}
			got := faults{}
			for i, n := range tt.nodes {
				if fault := limits.Diagnose(n, slices.Concat(tt.nodes[:i], tt.nodes[i+1:]), start); fault != nil {
					got[n.ID] = describe(fault)
				}
			}
			if !maps.Equal(got, tt.want) {
				t.Errorf("the faults are %v, want %v", got, tt.want)
			}
		})
	}
}

func TestDiagnoseStalls(t *testing.T) {
	overdue, applying := stalled(limits.Overdue), reporting(metadata.Progress{IsApplying: true})
	checkDiagnoses(t, []diagnosis{
		{"all are healthy", []Node{healthy, healthy, healthy}, nil},
		{"a write is overdue", []Node{healthy, overdue, healthy}, faults{2: "stalled /data"}},
		{"a write is almost overdue", []Node{healthy, stalled(limits.Overdue - 1), healthy}, nil},
		{"two disks stall", []Node{overdue, overdue, healthy}, faults{1: "stalled /data", 2: "stalled /data"}},
		{"all disks stall", []Node{overdue, overdue, overdue}, nil},
		{"all disks stall, and the other reports are older", []Node{overdue, stalled(2 * time.Second), stalled(3 * time.Second)}, nil},
		{"all disks are slow, and one write is overdue", []Node{overdue, slowDisk(90), slowDisk(90)}, nil},
		{"all disks are slow, and one hangs", []Node{stalled(limits.Window()), slowDisk(90), slowDisk(90)}, faults{1: "stalled /data"}},
		{"the disk of a single node stalls", []Node{stalled(time.Hour)}, nil},
		{"a stall comes before other causes", []Node{behind(overdue, time.Minute), notReaching(1), notReaching(1)}, faults{1: "stalled /data"}},

		{"metadata stays behind", []Node{behind(healthy, 2*limits.Overdue), healthy, healthy}, faults{1: "stale"}},
		{"metadata is late", []Node{behind(healthy, 2*limits.Overdue-1), healthy, healthy}, nil},
		{"a large change takes a minute", []Node{behind(applying, time.Minute), healthy, healthy}, nil},
		{"a change never ends", []Node{behind(applying, 20*limits.Overdue), healthy, healthy}, faults{1: "stale"}},
		{"all are behind", []Node{behind(healthy, time.Minute), behind(healthy, time.Minute), behind(healthy, limits.Overdue)}, nil},
		{"a single node is behind", []Node{behind(healthy, time.Hour)}, nil},
	})
}

func TestDiagnoseConnections(t *testing.T) {
	checkDiagnoses(t, []diagnosis{
		{"no peer reaches a node", []Node{healthy, notReaching(1), notReaching(1)}, faults{1: "unreached by [2 3]"}},
		{"a node reaches no peer", []Node{notReaching(2, 3), healthy, healthy}, faults{1: "isolated from [2 3]"}},
		{"both directions", []Node{notReaching(2, 3), notReaching(1), notReaching(1)}, faults{1: "isolated from [2 3]"}},
		{"one direction of a pair", []Node{healthy, healthy, notReaching(1)}, faults{1: "unreached by [3]"}},
		{"both directions of a pair", []Node{notReaching(2), notReaching(1), healthy}, faults{2: "isolated from [1]"}},
		{"both directions of two nodes", []Node{notReaching(2), notReaching(1)}, faults{2: "isolated from [1]"}},
		{"one of five", []Node{notReaching(3), notReaching(3), healthy, notReaching(3), healthy}, faults{3: "unreached by [1 2 4]"}},
		{"no node reaches another", []Node{notReaching(2, 3), notReaching(1, 3), notReaching(1, 2)}, nil},
		{"failures that are not overdue", []Node{healthy, failing(limits.Overdue-1, 1), failing(3*time.Second, 1)}, nil},
		{"a dead peer sends no report", []Node{failing(time.Hour, 3), failing(time.Hour, 3)}, nil},
		{"a peer has just resumed", []Node{failing(time.Minute, 3), failing(time.Minute, 3), steadyFor(healthy, time.Second)}, nil},
		{"a node has just resumed with old probes", []Node{steadyFor(failing(time.Minute, 2, 3), time.Second), healthy, healthy}, nil},
	})
}

// The failures towards a peer count only once it is steady, so those of an isolated node do not all count at the same time.
func TestPeerOfIsolatedNodeIsNotBlamed(t *testing.T) {
	isolated, self, started := failing(time.Minute, 2, 3), healthy, steadyFor(healthy, time.Second)
	isolated.ID, self.ID, started.ID = 1, 2, 3
	if fault := limits.Diagnose(self, []Node{isolated, started}, start); fault != nil {
		t.Errorf("%+v", fault)
	}
}

func TestDiagnoseSlowness(t *testing.T) {
	checkDiagnoses(t, []diagnosis{
		{"a slow disk", []Node{slowDisk(40), slowDisk(10), healthy}, faults{1: "slow /slow"}},
		{"pauses", []Node{healthy, healthy, paused(80)}, faults{3: "paused"}},
		{"pauses also make writes slow", []Node{reporting(metadata.Progress{DiskDelay: 80, Paused: 80}), healthy, healthy}, faults{1: "paused"}},
		{"a little slow", []Node{slowDisk(39), healthy, healthy}, nil},
		{"not much slower than a peer", []Node{slowDisk(80), slowDisk(21), healthy}, nil},
		{"all disks are equally slow", []Node{slowDisk(90), slowDisk(90), slowDisk(90)}, nil},
		{"all are slow in different ways", []Node{slowDisk(90), paused(60), paused(50)}, nil},
		{"most are slow", []Node{slowDisk(90), slowDisk(90), healthy}, nil},
		{"a single node is slow", []Node{slowDisk(100)}, nil},
		{"load alone", []Node{writing(slowDisk(90), 100), writing(healthy, 10), writing(healthy, 10)}, nil},
		{"the same load as the peers", []Node{writing(slowDisk(90), 100), writing(healthy, 90), writing(healthy, 90)}, faults{1: "slow /slow"}},
		{"little load beside idle peers", []Node{writing(slowDisk(90), 1), healthy, healthy}, faults{1: "slow /slow"}},
	})
}

func TestStallOfThreeSecondsIsNoFaultWithAnySession(t *testing.T) {
	const stall = 3 * time.Second
	for _, session := range []time.Duration{0, time.Second, 6 * time.Second, 9 * time.Second, time.Minute} {
		l := LimitsOf(session)
		share := int32(100 * stall / l.Window())
		self := behind(failing(stall, 2), stall)
		self.ID, self.Stall, self.DiskDelay, self.Paused = 1, stall, share, share
		peer := failing(stall, 1)
		peer.ID = 2
		if fault := l.Diagnose(self, []Node{peer}, start); fault != nil {
			t.Errorf("with a session of %v: %+v", session, fault)
		}
	}
}

func TestFaultBeginsBeforeItsReport(t *testing.T) {
	self := stalled(12 * time.Second)
	self.Silence = 2 * time.Second
	if got, want := limits.Diagnose(self, []Node{healthy}, start).Describe(start), "has not finished a write to /data for 14 s"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestFullDiskIsAFaultWhileAPeerHasRoom(t *testing.T) {
	full := reporting(metadata.Progress{FullDir: "/data"})
	if fault := limits.Diagnose(full, []Node{full, healthy}, start); fault == nil || fault.Cause != metadata.CauseFullDisk || fault.Dir != "/data" {
		t.Errorf("beside a peer with room: %+v", fault)
	}
	if fault := limits.Diagnose(full, []Node{full, full}, start); fault != nil {
		t.Errorf("while all are full: %+v", fault)
	}
}
