package fetch

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/replication"
)

// Any client can send a replica id. Only a client with ClusterAction may evict a consumer's session for it.
func TestReplicaIDAloneEvictsNoSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &Handlers{Context: &request.Context{UsesClusterSecret: true}, sessions: newSessionCache(1, mempool.Fixed(testSessionBytes))}
		h.Permissions[0] = []request.Permission{{Operation: acl.ClusterAction, Resource: acl.Cluster().Type}}
		partitions := []fetchPartition{{key: fetchKey{partition: 0}}, {key: fetchKey{partition: 1}}}
		consumer := h.sessions.create(partitions, auth.User("alice"), here, false, &replication.Feed{Follower: noFollower})
		time.Sleep(sessionEvictionAge)
		h.sessions.get(consumer.id, consumer.owner) // it is in use
		f := &fetch{h: h, r: &network.Request{Session: &network.Session{}}, replica: true, fetchBuffers: &fetchBuffers{partitions: partitions[:1]}}
		f.createSession(false)
		if kept := h.sessions.get(consumer.id, consumer.owner); kept == nil || f.session != nil {
			t.Error("a client without ClusterAction has evicted a larger session that is in use")
		}
	})
}
