//go:build peers

package zkstore_test

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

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
func TestRunningBrokerRefusesZooKeeperThatLostItsData(t *testing.T) {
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
			waitFor(t, s, "the end of a try for a new session", func(*metadata.Image) bool {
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
	reading, synced := make(chan struct{}), make(chan struct{})
	noteReading, noteSynced := sync.OnceFunc(func() { close(reading) }), sync.OnceFunc(func() { close(synced) })
	relays[2].setFilter(func(r zkRequest, _ func()) bool {
		if r.has("/acl_changes_") {
			noteReading()
		}
		if r.op() == opSync && r.has("/kafka-acl") {
			noteSynced()
		}
		return !r.has("/acl_changes_") && !r.has("/kafka-acl/Topic/")
	})
	c.grant(1, allowRead("orders", "bob"))
	<-reading
	go func() {
		<-synced
		time.Sleep(200 * time.Millisecond) // for the answer; if it comes later, the test proves less and still passes
		relays[2].filter.Store(nil)
		s.EndSession()
	}()
	results, err := s.DeleteACLs(t.Context(), allOf("bob"))
	if errors.Is(err, protocol.ErrRequestTimedOut) {
		return
	}
	c.must(err)
	if results[0].Err == nil && c.exists("/kafka-acl/Topic/orders") {
		t.Error("the revocation succeeded, and ZooKeeper still has the ACL")
	}
}
