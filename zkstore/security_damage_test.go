//go:build peers

package zkstore_test

import (
	"context"
	"errors"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// A request cannot delete these users, so they must not be able to log in.
func TestUserThatCannotBeDeletedCannotLogIn(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.write("/config/users/bob", `{"version":1,"config":{"producer_byte_rate":"1MB",`+
		`"SCRAM-SHA-256":"salt=YQ==,stored_key=YQ==,server_key=YQ==,iterations=4096"}}`)
	c.write("/config/users/eve@example", userData) // the znode of this user is eve%40example
	s := c.start(2)
	for _, user := range []string{"bob", "eve@example"} {
		if s.Image().ScramCredential(user, metadata.ScramSHA256) != nil {
			t.Errorf("%s can log in", user)
		}
	}
	if got := s.ZooKeeperStatus().Unreadable; !slices.Equal(got, []string{"/config/users/bob", "/config/users/eve@example"}) {
		t.Errorf("the unreadable znodes are %q", got)
	}
}

// An empty ZooKeeper has no Deny, and with allow.everyone.if.no.acl.found it would open every resource.
func TestRunningBrokerRejectsZooKeeperThatLostItsData(t *testing.T) {
	t.Parallel()
	for name, isIDBack := range map[string]bool{"empty": false, "a restarted broker has written the cluster id": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 1, func(o *zkstore.Options) { o.ClusterID = "Kes3rO85TQyo0YHjRH51hw" })
			s := c.stores[1]
			c.grant(1, allowRead("orders", "bob"))
			id, _, err := c.other.Get(c.path("/cluster/id"))
			c.must(err)
			before := s.ZooKeeperStatus().Connects
			s.EndSessionAnd(func() {
				c.must(c.other.Delete(c.path("/kafka-acl/Topic/orders"), -1))
				c.must(c.other.Delete(c.path("/cluster/id"), -1))
				if isIDBack {
					c.write("/cluster/id", string(id))
				}
			})
			waitForImage(t, s, "the end of a try for a new session", func(*metadata.Image) bool {
				status := s.ZooKeeperStatus()
				return status.IsConnected || status.Connects > before+1
			})
			if n := countACLs(s.Image(), "bob"); n != 1 || !metadata.IsCutOff(s) {
				t.Errorf("the store has %d ACLs, and the status %+v", n, s.ZooKeeperStatus())
			}
		})
	}
}

// A revocation that cannot learn of the newest grants must not report that it found nothing.
func TestRevocationFailsWithoutNotifications(t *testing.T) {
	t.Parallel()
	c, relays := newRelayedCluster(t, 2, func(o *zkstore.Options) { o.SessionTimeout = 40 * time.Second })
	s := c.stores[2]
	// The session ends while broker 2 reads the notification of a grant, and the revocation waits for that read.
	reading := make(chan struct{})
	noteReading := sync.OnceFunc(func() { close(reading) })
	relays[2].setFilter(func(r zkRequest, _ func()) bool {
		if r.has("/acl_changes_") {
			noteReading()
		}
		return !r.has("/acl_changes_") && !r.has("/kafka-acl/Topic/")
	})
	c.grant(1, allowRead("orders", "bob"))
	<-reading
	done := make(chan error, 1)
	go pprof.Do(t.Context(), pprof.Labels("test", t.Name()), func(ctx context.Context) {
		results, err := s.DeleteACLs(ctx, allOf("bob"))
		if err == nil {
			err = results[0].Err
		}
		done <- err
	})
	// If the session ended any earlier, the revocation's sync would fail, and it would retry for that reason alone.
	testkit.Eventually(t, "the revocation to block behind the read", func() bool { return isInFunction(t, ".applyChanges") })
	if countACLs(s.Image(), "bob") != 0 {
		t.Fatal("broker 2 has the grant already, so its image is not stale")
	}
	s.EndSessionAnd(func() {
		// A new session would load the grant, and so hide a decision on the stale image.
		testkit.Eventually(t, "the revocation to return or to pause before a retry", func() bool {
			return len(done) > 0 || isInFunction(t, "time.Sleep")
		})
		relays[2].filter.Store(nil)
	})
	err := <-done
	if errors.Is(err, protocol.ErrRequestTimedOut) { // the client knows that it must retry
		return
	}
	c.must(err)
	if c.exists("/kafka-acl/Topic/orders") {
		t.Error("the revocation succeeded, and ZooKeeper still has the ACL")
	}
}

// isInFunction reports whether a goroutine with the test's name as a profiler label has the function on its stack.
// Goroutines inherit labels, so this finds those of one call among those of parallel tests.
func isInFunction(t *testing.T, function string) bool {
	t.Helper()
	var profile strings.Builder
	if err := pprof.Lookup("goroutine").WriteTo(&profile, 1); err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(strings.Split(profile.String(), "\n\n"), func(stack string) bool {
		return strings.Contains(stack, strconv.Quote(t.Name())) && strings.Contains(stack, function)
	})
}
