package fetch

import (
	"testing"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// The connection of a catch-up fetcher is idle once its replicas have caught up, and connections.max.idle.ms closes it. The
// leader must not conclude that the follower, which still fetches over another connection, has hung up.
func TestConnectionWithoutPartitionsIsNotAFollowers(t *testing.T) {
	h := &Handlers{Context: &request.Context{Metadata: metadatatest.FixedStore{}}, sessions: newSessionCache(1, mempool.Fixed(testSessionBytes))}
	client, r := new(request.Client), &network.Request{Session: &network.Session{}, Version: 17}
	session := h.sessions.create([]fetchPartition{{}}, r.Session.Principal, here, true, &replication.Feed{Follower: 2})
	client.Follower.Store(2 + 1)

	f := &fetch{h: h, c: client, r: r, replica: true, replicaID: 2, fetchBuffers: new(fetchBuffers)}
	f.req.SessionID, f.req.SessionEpoch = session.id, session.epoch
	f.req.Forgotten = []protocol.ForgottenTopic{{Partitions: []int32{0}}}
	if code := f.openSession(f.findSession(f.req.SessionID, f.req.SessionEpoch)); code != protocol.None || client.Follower.Load() != 0 {
		t.Errorf("error %v; the connection belongs to follower %d", code, client.Follower.Load()-1)
	}
}
