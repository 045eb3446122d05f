package raftstore

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A node that stops rejects the commands of other nodes as if it were not the controller: nothing has happened, and the
// next controller decides on them.
func TestStoppingControllerSendsCommandsOfOthersOn(t *testing.T) {
	stores := openCluster(t)
	leader, _ := leaderOf(t, stores)
	leader.Close()
	number, allocate := allocateProducerIDsCommand.procedure()
	if _, err := allocate(t.Context(), leader, "", appendValue(nil, reflect.ValueOf(allocateIDs{1, 1}))); !errors.Is(err, protocol.ErrNotController) {
		t.Errorf("procedure %d returned %v", number, err)
	}
}

// A command that is committed, and waits until others serve it, has not failed because the node stops.
func TestCommandsAreDoneThoughTheirNodeStops(t *testing.T) {
	stores := openCluster(t)
	registerAll(t, stores)
	leader, others := leaderOf(t, stores)
	gate := make(chan struct{})
	defer close(gate)
	others[0].Subscribe(func(_ *metadata.Delta, m *metadata.Image) {
		if m.TopicCount() > 0 {
			<-gate
		}
	})
	const count = 100
	var wg sync.WaitGroup
	errs := make([]error, count)
	for i := range count {
		wg.Go(func() {
			_, errs[i] = leader.CreateTopics(t.Context(),
				metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: fmt.Sprint("t", i), Partitions: 1, ReplicationFactor: 1}}})
		})
	}
	testkit.Eventually(t, "all topics", func() bool { return leader.Image().TopicCount() == count })
	leader.Close()
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Error(err)
	}
}

// A call that is being served while the links close gets its reply. Without it the caller cannot know whether the call
// was executed.
func TestCallsGetRepliesBeforeTheLinksClose(t *testing.T) {
	network := &memoryNetwork{}
	began := make(chan struct{})
	var ends []*nodeConnections
	for _, address := range []string{"a:1", "b:1"} {
		node := network.node(address)
		l := newLinks(node)
		l.dialTimeout = time.Minute
		l.greeting, l.check = func() helloResponse { return helloResponse{} }, func(hello) error { return nil }
		l.serve = func(ctx context.Context, _ string, _ callFrame) replyFrame {
			close(began)
			<-ctx.Done()
			time.Sleep(10 * time.Millisecond)
			return replyFrame{Version: 7}
		}
		l.start()
		defer node.Close()
		defer l.close()
		ends = append(ends, l)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if reply, err := ends[0].call(ctx, "b:1", 1, nil); err != nil || reply.Version != 7 {
			t.Errorf("reply %+v, %v", reply, err)
		}
	})
	<-began
	ends[1].close()
}

// The deciding goroutine may propose something while the store closes, which waits for it.
func TestProposalsReturnAfterRaftHasStopped(t *testing.T) {
	s := open(t, testOptions(t, t.TempDir()))
	s.raft.Shutdown().Error()
	for range 30 {
		result := make(chan error, 1)
		go func() { result <- s.raft.Apply(nil, 0).Error() }()
		select {
		case <-result:
		case <-time.After(time.Minute):
			t.Fatal("a proposal never returns")
		}
	}
}

// Raft drops the entries that wait for the state machine when it stops, and never responds to their proposers. It picks at random
// between the next entry and the stop, so many entries wait before the command's.
func TestCloseEndsACommandThatRaftHasDropped(t *testing.T) {
	s := open(t, testOptions(t, t.TempDir()))
	s.machine.mu.Lock()
	for range 30 {
		last := s.raft.LastIndex()
		s.raft.Apply(binary.AppendUvarint(new(entry).appendHeader(nil), 0), 0)
		testkit.Eventually(t, "the entry to be committed", func() bool { return s.raft.CommitIndex() > last })
	}
	last := s.raft.LastIndex()
	proposal := s.raft.Barrier(0)
	s.wg.Go(func() { s.await(proposal) })
	testkit.Eventually(t, "the barrier to be committed", func() bool { return s.raft.CommitIndex() > last })
	var closed atomic.Bool
	go func() {
		s.Close()
		closed.Store(true)
	}()
	testkit.Eventually(t, "Raft to stop", func() bool { return s.raft.State() == raft.Shutdown })
	s.machine.mu.Unlock()
	testkit.Eventually(t, "the store to be closed", closed.Load)
}
