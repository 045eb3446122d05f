//go:build peers

package zkstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime/pprof"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// No session expires while ZooKeeper is down. If the brokers gave up theirs, all partitions would change their leaders after the outage.
func TestRegistrationOutlastsALongOutage(t *testing.T) {
	t.Parallel()
	own, err := peers.CacheFor(t).StartZooKeeper(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(own.Close)
	const timeout = 2 * shortSession // the store must reconnect within this time, also on a busy machine
	s := open(t, zkstore.Options{Connect: own.Addr, NodeID: 1, SessionTimeout: timeout, ConnectTimeout: time.Minute})
	register(t, s)
	epoch := s.Image().Broker(1).Epoch

	own.Kill()
	time.Sleep(2*timeout + time.Second)
	if s.HasSession() {
		t.Error("the store is sure of its session without ZooKeeper")
	}
	if err := own.Start(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "a session", s.HasSession)
	if status, now := s.ZooKeeperStatus(), s.Image().Broker(1).Epoch; status.Expirations > 0 || now != epoch {
		t.Errorf("the broker had the epoch %d, and has %d: %+v", epoch, now, status)
	}
}

// An outage can last for hours, and clients repeat their commands all the time.
func TestCommandsLeaveNoGoroutinesDuringAnOutage(t *testing.T) {
	c, relays := newRelayedCluster(t, 1)
	s := c.stores[1]
	relays[1].isDown.Store(true)
	relays[1].cut()
	testkit.Eventually(t, "the loss", func() bool { return metadata.IsCutOff(s) })
	for range 10 {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		s.CreateACLs(ctx, []metadata.ACL{allowRead("orders", "bob")})
		cancel()
		ctx, cancel = context.WithTimeout(t.Context(), 10*time.Millisecond)
		s.DeleteTopics(ctx, []metadata.TopicRef{{Name: "orders"}})
		cancel()
	}
	err := testkit.Poll(t.Context(), "the end of the commands", func() error {
		var stacks bytes.Buffer
		pprof.Lookup("goroutine").WriteTo(&stacks, 2)
		for _, function := range []string{"withLock", "changeSecurity"} {
			if n := bytes.Count(stacks.Bytes(), []byte("(*Store)."+function+" in goroutine")); n > 1 {
				return fmt.Errorf("%s has left %d goroutines", function, n)
			}
		}
		return nil
	}, testkit.Within(10*time.Second)) // less than the session lasts
	if err != nil {
		t.Error(err)
	}
}

func always() bool { return true }
func never() bool  { return false }

func waitingClient(t *testing.T, hasLeft, isAtFencedBroker func() bool) context.Context {
	return metadata.WithWaitingClient(t.Context(), metadata.WaitingClient{HasLeft: hasLeft, IsAtFencedBroker: isAtFencedBroker})
}

// The other brokers have elected a successor. Only NOT_CONTROLLER makes a client look for it.
func TestFencedControllerSendsClientsAwayWhileItIsCutOff(t *testing.T) {
	t.Parallel()
	c, relays := newRelayedCluster(t, 1)
	s := c.stores[1]
	ctx, cancel := context.WithCancel(waitingClient(t, never, always))
	defer cancel()
	create := func(name string) error {
		return second(s.CreateTopics(ctx, metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: name, Partitions: 1, ReplicationFactor: 1}}}))
	}
	c.must(create("first")) // with a connection, the store knows better
	relays[1].isDown.Store(true)
	relays[1].cut()
	defer time.AfterFunc(30*time.Second, cancel).Stop()
	for _, name := range []string{"at-the-barrier", "behind-it"} {
		if err := create(name); !errors.Is(err, protocol.ErrNotController) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// isAtBarrier reports whether a goroutine with this pprof label waits at the barrier. The store passes the barrier in the background too,
// for example after each new topic, and a relay cannot tell these requests from that of a command.
func isAtBarrier(label string) bool {
	var stacks strings.Builder
	pprof.Lookup("goroutine").WriteTo(&stacks, 1)
	return slices.ContainsFunc(strings.Split(stacks.String(), "\n\n"), func(stack string) bool {
		return strings.Contains(stack, label) && strings.Contains(stack, "(*session).barrier")
	})
}

// Apache Kafka does not count the wait for ZooKeeper against the timeout of CreateTopics, and clients do not retry REQUEST_TIMED_OUT.
func TestCommandOutlastsItsTimeoutWhileItsClientWaits(t *testing.T) {
	t.Parallel()
	c, relays := newRelayedCluster(t, 1)
	s := c.stores[1]
	// create calls whileHeld when the timeout has passed, and ZooKeeper has not yet got the first request of the command.
	create := func(name string, hasLeft *atomic.Bool, whileHeld func(send func())) error {
		var isHeld atomic.Bool
		held := make(chan func(), 1)
		relays[1].setFilter(func(r zkRequest, send func()) bool {
			if r.op() != opMulti || isHeld.Load() || !isAtBarrier(t.Name()+name) {
				return true
			}
			isHeld.Store(true)
			held <- send
			return false
		})
		ctx, cancel := context.WithTimeout(waitingClient(t, hasLeft.Load, never), time.Second)
		defer cancel()
		done := make(chan error, 1)
		go pprof.Do(ctx, pprof.Labels("command", t.Name()+name), func(ctx context.Context) {
			done <- second(s.CreateTopics(ctx, metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: name, Partitions: 1, ReplicationFactor: 1}}}))
		})
		send := <-held
		<-ctx.Done()
		whileHeld(send)
		return <-done
	}
	var hasLeft atomic.Bool
	if err := create("late", &hasLeft, func(send func()) { send() }); err != nil || s.Image().Topic("late") == nil {
		t.Errorf("a client that waits gets %v", err)
	}
	// The client retries NOT_CONTROLLER at the successor.
	if err := create("expired", &hasLeft, func(func()) { s.SetWithdrawn(false) }); !errors.Is(err, protocol.ErrNotController) {
		t.Errorf("a command whose session has ended gets %v", err)
	}
	testkit.Eventually(t, "a new session", func() bool { return s.HasSession() && !metadata.IsCutOff(s) })
	c.createTopic("between", 1)
	if err := create("left", &hasLeft, func(func()) { hasLeft.Store(true) }); !errors.Is(err, protocol.ErrRequestTimedOut) {
		t.Errorf("a client that has left gets %v", err)
	}
	relays[1].cut()
	c.createTopic("last", 1)
	if s.Image().Topic("left") != nil || s.Image().Topic("expired") != nil {
		t.Error("a command that has failed has created its topic")
	}
}

// A client gives up on a broker that is cut off, repeats its change at another broker, and later undoes the change. The first broker
// must not execute the old request when it is back. A client that still waits gets its change.
func TestAbandonedCommandIsDroppedAfterAnOutage(t *testing.T) {
	t.Parallel()
	c, relays := newRelayedCluster(t, 1)
	s := c.stores[1]
	c.createTopic("orders", 1)
	abandoned := waitingClient(t, always, never)
	grant := func(ctx context.Context, user string) error {
		return second(s.CreateACLs(ctx, []metadata.ACL{allowRead("orders", user)}))
	}
	alter := func(ctx context.Context, key string) error {
		return second(s.IncrementalAlterConfigs(ctx, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
			Resource: metadata.ConfigResource{Type: metadata.TopicResource, Name: "orders"},
			Changes:  []metadata.ConfigChange{{Name: key, Op: metadata.ConfigSet, Value: new("1000")}}}}}))
	}
	c.must(grant(abandoned, "alice")) // without an outage, a client need not wait for the response

	// Each command loses its connection at another request: at the barrier before its decision, or at its write.
	loseOnce := func(isLost func(zkRequest) bool) {
		var hasLost atomic.Bool
		relays[1].setFilter(func(r zkRequest, _ func()) bool {
			if r.op() != opMulti || !isLost(r) || hasLost.Swap(true) {
				return true
			}
			relays[1].cut()
			return false
		})
	}
	first := func(zkRequest) bool { return true }
	write := func(r zkRequest) bool { return r.has("User:") }
	for _, isLost := range []func(zkRequest) bool{first, write} {
		loseOnce(isLost)
		if err := grant(abandoned, "eve"); !errors.Is(err, protocol.ErrRequestTimedOut) {
			t.Errorf("the abandoned grant has returned %v", err)
		}
		c.must(second(s.DeleteACLs(t.Context(), allOf("none")))) // waits for the connection
	}
	loseOnce(first)
	if err := alter(abandoned, "retention.ms"); !errors.Is(err, protocol.ErrRequestTimedOut) {
		t.Errorf("the abandoned change has returned %v", err)
	}
	loseOnce(first)
	c.must(alter(t.Context(), "delete.retention.ms"))

	// ZooKeeper only stalls, and the connection survives.
	var hasStalled atomic.Bool
	relays[1].setFilter(func(r zkRequest, _ func()) bool {
		if r.op() == opMulti && !hasStalled.Swap(true) {
			time.Sleep(1200 * time.Millisecond)
		}
		return true
	})
	if err := grant(abandoned, "eve"); !errors.Is(err, protocol.ErrRequestTimedOut) {
		t.Errorf("the abandoned grant has returned %v after a stall", err)
	}
	loseOnce(write)
	c.must(grant(t.Context(), "bob"))

	m := s.Image()
	if got := []int{countACLs(m, "alice"), countACLs(m, "bob"), countACLs(m, "eve")}; !slices.Equal(got, []int{1, 1, 0}) {
		t.Errorf("alice, bob and eve have %v ACLs", got)
	}
	if config := m.Config(metadata.TopicResource, "orders"); len(config) != 1 || config["delete.retention.ms"] == "" {
		t.Errorf("the topic has the settings %v", config)
	}
}
