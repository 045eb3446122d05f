package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A start must be able to read each entry that was acknowledged.
func TestNoEntryIsTooLargeToBeRead(t *testing.T) {
	opts := testOptions(t, t.TempDir())
	s := open(t, opts)
	register(t, s)
	ctx := context.Background()
	token := func(id string, size int) error {
		return s.CreateDelegationToken(ctx, metadata.DelegationToken{ID: id, Owner: "User:a", Renewers: []string{strings.Repeat("r", size)}})
	}
	var rejected *protocol.Error
	if err := token("huge", maxCommandBytes+1); !errors.As(err, &rejected) || rejected.Code != protocol.ErrPolicyViolation {
		t.Errorf("a command of more than %d bytes: %v", maxCommandBytes, err)
	}
	if err := s.propose(s.Image(), []metadata.Record{&metadata.DelegationTokenRecord{
		DelegationToken: metadata.DelegationToken{ID: "huger", Renewers: []string{strings.Repeat("r", maxEntryBytes)}}}}); !errors.Is(err, errTooLarge) {
		t.Errorf("an entry of more than %d bytes: %v", maxEntryBytes, err)
	}
	// Commands that wait together, more than an entry may have.
	const commands = 10
	deciding, gate := make(chan struct{}), make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		s.run(ctx, false, func(*controller.Controller, *metadata.Image, int64) ([]metadata.Record, error) {
			close(deciding)
			<-gate
			return nil, nil
		})
	})
	<-deciding
	for i := range commands {
		wg.Go(func() {
			if err := token(fmt.Sprint(i), 7<<20); err != nil {
				t.Error(err)
			}
		})
	}
	testkit.Eventually(t, "all commands to be queued", func() bool { return len(s.requests) >= commands })
	close(gate)
	wg.Wait()
	for _, snapshot := range []bool{false, true} {
		if snapshot {
			if err := s.Raft().Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
		}
		s.Close()
		s = open(t, opts)
		for i := range commands {
			if s.Image().DelegationToken(fmt.Sprint(i)) == nil {
				t.Errorf("token %d is forgotten (snapshot: %t)", i, snapshot)
			}
		}
	}
}

// A command that is queued after the store has closed is rejected.
func TestCommandBehindTheLastIsRejected(t *testing.T) {
	s := open(t, testOptions(t, t.TempDir()))
	s.Close()
	s.closing = make(chan struct{}) // as it was when the command looked
	err := s.run(context.Background(), false, func(*controller.Controller, *metadata.Image, int64) ([]metadata.Record, error) { return nil, nil })
	if !errors.Is(err, metadata.ErrClosed) {
		t.Error(err)
	}
}

// One check of the leaders makes a bounded number of elections. The rest must not wait for the next interval.
func TestAllLeadersAreBalancedInOneInterval(t *testing.T) {
	opts := testOptions(t, t.TempDir())
	var passed atomic.Int64
	opts.Controller = controller.Options{MaxElectionsPerTick: 1, SessionTimeout: time.Hour, Now: func() time.Time { return time.Unix(1e9, passed.Load()) }}
	s := open(t, opts)
	register(t, s)
	second := metadata.BrokerRegistration{ID: 2, PreviousEpoch: -1}
	join := func() int64 {
		second.Incarnation, second.LogDirs = protocol.NewUUID(), []protocol.UUID{{2}}
		epoch, err := s.RegisterBroker(t.Context(), second)
		if err != nil {
			t.Fatal(err)
		}
		return epoch
	}
	join()
	const partitions = 3
	topic := metadata.NewTopic{Name: "t", Partitions: -1, ReplicationFactor: -1}
	for i := range int32(partitions) {
		topic.Assignments = append(topic.Assignments, metadata.ReplicaAssignment{Partition: i, Brokers: []int32{2, 1}})
	}
	if out, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{topic}}); err != nil || out[0].Err != nil {
		t.Fatal(out, err)
	}
	join() // which takes its earlier life out of the ISRs
	change := metadata.AlterPartition{Broker: 1, Epoch: s.Image().Broker(1).Epoch}
	for i, p := range s.Image().Topic("t").Partitions {
		change.Partitions = append(change.Partitions, metadata.ISRChange{TopicID: s.Image().Topic("t").ID, Partition: int32(i),
			LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, ISR: []metadata.ISRMember{{Broker: 1, Epoch: -1}, {Broker: 2, Epoch: -1}}})
	}
	if out, err := s.AlterPartition(t.Context(), change); err != nil || out[0].Err != nil {
		t.Fatal(out, err)
	}
	passed.Store(int64(s.opts.RebalanceInterval))
	testkit.Eventually(t, "the preferred replicas to lead", func() bool {
		return !slices.ContainsFunc(s.Image().Topic("t").Partitions, func(p *metadata.Partition) bool { return p.Leader != 2 })
	})
}

// While the controller waits for its log it reads no heartbeats, so the silence of a broker in that time proves nothing.
func TestSlowLogFencesNoBroker(t *testing.T) {
	opts := testOptions(t, t.TempDir())
	var passed atomic.Int64
	opts.Controller = controller.Options{SessionTimeout: 9 * time.Second, Now: func() time.Time { return time.Unix(1e9, passed.Load()) }}
	s := open(t, opts)
	register(t, s)
	epochs := map[int32]int64{}
	for id := int32(2); id <= 3; id++ {
		epoch, err := s.RegisterBroker(t.Context(),
			metadata.BrokerRegistration{ID: id, Incarnation: protocol.NewUUID(), LogDirs: []protocol.UUID{{byte(id)}}, PreviousEpoch: -1})
		if err != nil {
			t.Fatal(err)
		}
		epochs[id] = epoch
	}
	defer s.Subscribe(func(d *metadata.Delta, image *metadata.Image) {
		if d.Before.Version() > 0 && slices.Contains(d.Brokers, 2) {
			passed.Add(int64(10 * time.Second)) // which it took to write that broker 2 is fenced
		}
	})()
	passed.Store(int64(5 * time.Second))
	if _, err := s.Heartbeat(t.Context(), metadata.BrokerHeartbeat{ID: 3, Epoch: epochs[3], ImageVersion: s.Image().Version()}); err != nil {
		t.Fatal(err)
	}
	passed.Store(int64(10 * time.Second))
	testkit.Eventually(t, "broker 2 to be fenced", func() bool { return s.Image().Broker(2).Fenced })
	err := s.run(t.Context(), false, func(*controller.Controller, *metadata.Image, int64) ([]metadata.Record, error) { return nil, nil })
	if err != nil {
		t.Fatal(err)
	}
	if s.Image().Broker(3).Fenced {
		t.Error("broker 3 is fenced too")
	}
}
