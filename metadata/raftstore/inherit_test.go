package raftstore

import (
	"context"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Each node has another copy of the metadata of an old cluster: the newest is taken, by all.
func TestClusterBeginsWithTheNewestInheritedMetadata(t *testing.T) {
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 3)
	for i, copied := range []Inherited{{Epoch: 4, End: 900}, {Epoch: 5, End: 100}, {Epoch: 5, End: 99}} {
		copied.Voters = []int32{1, 2, 3}
		opts[i].Inherited = func() (*Inherited, error) { return &copied, nil }
		opts[i].Initial = func() ([]metadata.Record, error) {
			return []metadata.Record{&metadata.TopicRecord{Name: []string{"stale", "newest", "behind"}[i], ID: protocol.NewUUID()}}, nil
		}
	}
	stores := openAll(t, network, opts)
	registerAll(t, stores)
	for _, s := range stores {
		if m := s.Image(); m.TopicCount() != 1 || m.Topic("newest") == nil {
			t.Errorf("node %d has %d topics, and not the one of the newest copy", s.opts.NodeID, m.TopicCount())
		}
		stopNode(s)
	}
	// From now on the copies do not matter.
	opts[1].Inherited = func() (*Inherited, error) { t.Error("asked again"); return nil, nil }
	for _, s := range openAll(t, network, opts) {
		testkit.Eventually(t, "the cluster to be the same", func() bool { return s.Image().Topic("newest") != nil })
	}
}

// One that had copied everything and one whose disk is new are a cluster, as long as most copies are here.
func TestFounderHasWhatWasCommitted(t *testing.T) {
	all := []int32{1, 2, 3}
	for _, test := range []struct {
		name    string
		known   []bootstrapCandidate
		founder int32 // 0 if rejected
	}{
		{"nothing inherited", []bootstrapCandidate{{3, nil}, {1, nil}, {2, nil}}, 1},
		{"equal copies", []bootstrapCandidate{{3, &Inherited{Epoch: 1, End: 5, Voters: all}}, {2, &Inherited{Epoch: 1, End: 5, Voters: all}}, {1, nil}}, 2},
		{"a higher epoch wins over a longer log", []bootstrapCandidate{{1, &Inherited{Epoch: 1, End: 50, Voters: all}},
			{2, &Inherited{Epoch: 2, End: 5, Voters: all}}, {3, &Inherited{Epoch: 1, End: 60, Voters: all}}}, 2},
		{"a longer log of the same epoch", []bootstrapCandidate{{1, &Inherited{Epoch: 2, End: 4, Voters: all}}, {2, &Inherited{Epoch: 2, End: 5, Voters: all}}}, 2},
		{"one of three copies", []bootstrapCandidate{{1, &Inherited{Epoch: 2, End: 4, Voters: all}}, {2, nil}, {3, nil}}, 0},
		{"copies of brokers that had no vote do not count", []bootstrapCandidate{{1, &Inherited{Epoch: 2, End: 4, Voters: all}},
			{4, &Inherited{Epoch: 2, End: 4, Voters: all}}, {5, &Inherited{Epoch: 2, End: 4, Voters: all}}}, 0},
		{"a single node grows", []bootstrapCandidate{{1, nil}, {2, &Inherited{Epoch: 2, End: 4, Voters: []int32{2}}}, {3, nil}}, 2},
		{"no voters are named", []bootstrapCandidate{{1, nil}, {2, &Inherited{Epoch: 2, End: 4, Voters: nil}}}, 2},
	} {
		founder, err := chooseFounder(test.known)
		if founder != test.founder || (err != nil) != (test.founder == 0) {
			t.Errorf("%s: node %d, %v", test.name, founder, err)
		}
	}
}

func TestTooFewCopiesAreRejected(t *testing.T) {
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 3)
	opts[2].Inherited = func() (*Inherited, error) { return &Inherited{Epoch: 1, End: 9, Voters: []int32{1, 2, 3}}, nil }
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	errs := make(chan error, len(opts))
	for _, o := range opts {
		node := network.node(o.Address)
		o.Network = node
		go func() {
			s, err := Open(ctx, o)
			if err == nil {
				s.Close()
			}
			node.Close()
			errs <- err
		}()
	}
	rejected := false // by the first node that has asked all others; the rest miss it then
	for range opts {
		err := <-errs
		if err == nil {
			t.Error("a node has a cluster")
		} else if strings.Contains(err.Error(), "only [3] of them are here") {
			rejected = true
		}
		cancel()
	}
	if !rejected {
		t.Error("no node has rejected the copy")
	}
}
