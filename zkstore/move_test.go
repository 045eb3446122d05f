//go:build peers

package zkstore_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// movingCluster has the voter 1, and broker 2, whose vote waits for the test.
type movingCluster struct {
	*cluster
	relays    map[int32]*relay
	lastVote  chan error         // the result of CheckReady on broker 2
	committed chan *zkstore.Move // from each broker
	saved     atomic.Pointer[zkstore.Metadata]
}

type participant struct {
	c  *movingCluster
	id int32
}

func (p participant) CheckReady(ctx context.Context) error {
	if p.id == 1 {
		return nil
	}
	select {
	case err := <-p.c.lastVote:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p participant) SaveCopy(m *zkstore.Metadata) (*zkstore.SavedCopy, error) {
	p.c.saved.Store(m)
	return &zkstore.SavedCopy{}, nil
}

func (p participant) DiscardCopy() {
	if p.id == 1 {
		p.c.saved.Store(nil)
	}
}

func newMovingCluster(t *testing.T) *movingCluster {
	t.Parallel()
	c := &movingCluster{lastVote: make(chan error), committed: make(chan *zkstore.Move, 2)}
	c.cluster, c.relays = newRelayedCluster(t, 2, func(o *zkstore.Options) { o.MoveVoters = []int32{1} })
	fill(t, c.stores[1])
	for id, s := range c.stores {
		go func() {
			m, _ := s.AwaitMove(t.Context(), participant{c, id})
			c.committed <- m
		}()
	}
	return c
}

// leave begins a move, and returns the function that waits for its end.
func (c *movingCluster) leave(limit time.Duration) func() *zkstore.Move {
	options := zkstore.Options{Connect: c.connect}
	m, err := zkstore.ReadMetadata(c.Context(), options)
	if err != nil {
		c.Fatal(err)
	}
	result := make(chan *zkstore.Move, 1)
	go func() {
		move, err := zkstore.Leave(c.Context(), options, m, limit)
		if err != nil {
			move = &zkstore.Move{Reason: err.Error()}
		}
		result <- move
	}()
	return func() *zkstore.Move { return <-result }
}

func (c *movingCluster) awaitFirstVote() {
	testkit.Eventually(c.T, "the vote of broker 1", func() bool { return c.exists("/cluster/move/1") })
}

// checkAborted checks the reason, and that the cluster has a controller again.
func (c *movingCluster) checkAborted(m *zkstore.Move, reason string) {
	c.Helper()
	if m.State != zkstore.MoveIdle || !strings.Contains(m.Reason, reason) {
		c.Fatalf("the move has ended with %+v, and not for %q", m, reason)
	}
	s := c.stores[1]
	testkit.Eventually(c.T, "a write of the next controller", func() error {
		_, err := s.AllocateProducerIDs(c.Context(), 1, s.Image().Broker(1).Epoch)
		return err
	})
	testkit.Eventually(c.T, "the copy to be discarded", func() bool { return c.saved.Load() == nil })
}

// The commands here do not wait in AwaitController, like those that began just before the freeze.
func TestFrozenClusterWritesNothing(t *testing.T) {
	c := newMovingCluster(t)
	ctx, before := t.Context(), c.stores[1].Image()
	result := c.leave(time.Hour)
	c.awaitFirstVote()
	checkWritesFail := func() {
		for id, s := range c.stores {
			errs := map[string]error{"offset": s.SetConsumerOffsets(ctx, "old", []protocol.TopicPartition{{Topic: "orders"}}, []int64{1})[0]}
			_, errs["revocation"] = s.DeleteACLs(ctx, []acl.Filter{{ResourceType: acl.TransactionalIDResource, PatternType: acl.Literal,
				Operation: acl.AnyOperation, Permission: acl.AnyPermission}})
			errs["token"] = s.RemoveDelegationToken(ctx, "token")
			_, errs["producer ids"] = s.AllocateProducerIDs(ctx, id, before.Broker(id).Epoch)
			_, errs["setting"] = s.IncrementalAlterConfigs(ctx, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
				Resource: metadata.ConfigResource{Type: metadata.BrokerResource}, Changes: []metadata.ConfigChange{{Name: "log.retention.ms", Value: new("5")}}}}})
			for what, err := range errs {
				if !errors.Is(err, protocol.ErrRequestTimedOut) && !errors.Is(err, protocol.ErrNotController) {
					t.Errorf("broker %d, %s: %v", id, what, err)
				}
			}
		}
	}
	checkWritesFail()
	frozen, err := zkstore.ReadMove(ctx, zkstore.Options{Connect: c.connect})
	if err != nil {
		t.Fatal(err)
	}
	c.lastVote <- nil
	m := result()
	if m.State != zkstore.MoveCommitted {
		t.Fatal(m.Reason)
	}
	checkWritesFail()
	if late, err := zkstore.AbortMove(ctx, zkstore.Options{Connect: c.connect}, frozen, "late"); err != nil || late.State != zkstore.MoveCommitted {
		t.Errorf("an abort after the commit: %+v, %v", late, err)
	}
	for id, s := range c.stores {
		epoch := s.Image().Broker(id).Epoch
		if m.VoteOf(id).Broker.Epoch != epoch || m.FirstVersion() <= max(epoch, s.Image().Version()) || m.ControllerEpoch <= before.ControllerEpoch() {
			t.Errorf("broker %d with epoch %d cannot continue in %+v", id, epoch, m)
		}
	}
	saved := c.saved.Load().Image
	d := metadata.Diff(before, saved)
	differences := len(d.TopicsDeleted) + len(d.ACLsRemoved) + len(d.Quotas) + len(d.DelegationTokens)
	if differences > 0 || saved.NextProducerID() != before.NextProducerID() {
		t.Errorf("the copy differs: %+v", d)
	}
	_, err = zkstore.Open(ctx, zkstore.Options{Connect: c.connect, NodeID: 3})
	if _, ok := errors.AsType[*zkstore.MovedError](err); !ok {
		t.Errorf("a start after the commit: %v", err)
	}
}

// A session with ZooKeeper no longer proves that a broker leads its partitions.
func TestSessionProvesNothingAfterCommit(t *testing.T) {
	c := newMovingCluster(t)
	result := c.leave(time.Hour)
	c.lastVote <- nil
	if m := result(); m.State != zkstore.MoveCommitted {
		t.Fatal(m.Reason)
	}
	<-c.committed
	<-c.committed
	if _, err := c.stores[1].ReadLeaderEpochs(t.Context(), nil); err == nil {
		t.Error("the znodes still confirm leaderships")
	}
	if c.stores[1].HasSession() {
		t.Error("the broker still acknowledges records alone")
	}
	if !metadata.IsCutOff(c.stores[1]) {
		t.Error("the broker takes its ACLs for current")
	}
}

func TestMoveIsAborted(t *testing.T) {
	for reason, cause := range map[string]func(*movingCluster){
		"broker 2: not ready":      func(c *movingCluster) { c.lastVote <- errors.New("not ready") },
		"from [1 2] to [1]":        func(c *movingCluster) { c.stores[2].Close() },
		"broker 3 has begun a new": func(c *movingCluster) { open(c.T, zkstore.Options{Connect: c.connect, NodeID: 3}) },
		"has written to the znodes": func(c *movingCluster) {
			if err := c.other.Delete(c.path("/kafka-acl/TransactionalId/orders"), -1); err != nil {
				c.Fatal(err)
			}
			c.lastVote <- nil
		},
	} {
		t.Run(reason, func(t *testing.T) {
			c := newMovingCluster(t)
			result := c.leave(time.Hour)
			c.awaitFirstVote()
			cause(c)
			c.checkAborted(result(), reason)
		})
	}
}

func TestAbandonedFreezeEnds(t *testing.T) {
	c := newMovingCluster(t)
	c.checkAborted(c.leave(time.Millisecond)(), "2] are missing")
}

func TestDeletionOfTopicPreventsMove(t *testing.T) {
	c := newMovingCluster(t)
	c.freeze(2) // it does not acknowledge the deletion
	c.write("/admin/delete_topics/orders", "")
	m := c.leave(time.Hour)()
	if m.State != zkstore.MoveIdle || !strings.Contains(m.Reason, "orders is being deleted") {
		t.Errorf("%+v", m)
	}
}

// The voter cannot know from the lost connection whether its commit was executed. It must keep its copy exactly if it was.
func TestLostResponseToCommit(t *testing.T) {
	for _, isExecuted := range []bool{false, true} {
		t.Run(fmt.Sprint("executed ", isExecuted), func(t *testing.T) {
			c := newMovingCluster(t)
			commits := make(chan []byte, 1)
			c.relays[1].setFilter(func(r zkRequest, _ func()) bool {
				if !r.has(`{"state":"committed"`) {
					return true
				}
				text := string(r)
				commits <- []byte(text[strings.Index(text, `{"state"`) : strings.LastIndex(text, "]}")+2])
				return false
			})
			result := c.leave(time.Hour)
			c.lastVote <- nil
			data := <-commits
			if !isExecuted {
				c.relays[1].cut()
				c.checkAborted(result(), "connection to ZooKeeper was lost")
				return
			}
			c.relays[1].isDown.Store(true)
			c.relays[1].cut()
			if _, err := c.other.Set(c.path("/cluster/move"), data, -1); err != nil {
				t.Fatal(err)
			}
			c.relays[1].isDown.Store(false)
			for _, m := range []*zkstore.Move{result(), <-c.committed, <-c.committed} {
				if m.State != zkstore.MoveCommitted || c.saved.Load() == nil {
					t.Errorf("%+v, with the copy %v", m, c.saved.Load())
				}
			}
		})
	}
}
