//go:build peers

package zkstore_test

import (
	"bytes"
	"context"
	"fmt"
	"runtime/pprof"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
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
