package roundtrips

import (
	"sync/atomic"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestBrokerClientKeepsConnectionsAndRepeatsOnlyReads(t *testing.T) {
	atEachDistance(t, func(c *cluster) {
		topic, peers := c.createTopic("far", [][]int32{{2}}), c.nodes[1].Broker().Parts().Peers
		read := func() {
			if _, err := adminapi.TenantBytes.Call(c.t.Context(), peers.Broker(2), adminapi.None{}); err != nil {
				c.t.Fatal(err)
			}
		}
		write := func() error {
			_, err := peers.Broker(2).Request(c.t.Context(), c.recordFor(topic.Name, 0))
			return err
		}
		var conn atomic.Pointer[network.Conn]
		c.onRequest.Store(new(func(r *network.Request) {
			if req, ok := r.Msg.(*protocol.AdminRequest); ok && req.Method == adminapi.TenantBytes.Name {
				conn.Store(r.Conn)
			}
		}))
		closeIdle := func() {
			conn.Load().Abort()
			c.settle()
		}
		read()
		c.expect("second request", c.count(read), 1)
		closeIdle()
		read()
		closeIdle()
		if write() == nil {
			c.t.Error("a write was repeated")
		}
		if err := write(); err != nil {
			c.t.Errorf("the caller's own retry: %v", err)
		}
	})
}
