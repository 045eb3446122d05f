//go:build long

package zkstore_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// The server of the broker is cut off from its leader, and responds to pings for another 10 s.
func TestLeaseEndsBeforeTheLeaderExpiresTheSession(t *testing.T) {
	var isCutOff atomic.Bool
	leader, observer := startSlowObserver(t, 0, &isCutOff)
	s := open(t, zkstore.Options{Connect: observer.Addr, NodeID: 1, SessionTimeout: 2 * shortSession, ConnectTimeout: time.Minute})
	register(t, s)
	other, _, err := zk.Connect([]string{leader.Addr}, 30*time.Second, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	for range 100 { // longer than the lease of the handshake
		time.Sleep(shortSession / 40)
		if !s.HasSession() {
			t.Fatal("a healthy session has no lease")
		}
	}
	isCutOff.Store(true)
	testkit.Eventually(t, "the end of the registration", func() bool {
		exists, _, err := other.Exists("/brokers/ids/1")
		return err == nil && !exists
	})
	if s.HasSession() {
		t.Error("the lease outlasts the session")
	}
}
