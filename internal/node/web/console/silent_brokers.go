package console

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// A broker that is paused or switched off is fenced only after some seconds, and never while the quorum is lost. Until then each
// request to it waits. So a page first asks all brokers with a short timeout, and then sends nothing more to those that were silent.
// Otherwise one broker would use up the time of the page, and the responses of all others would be missing too.

// withShortTimeout returns a cluster for the first requests to all brokers. The caller must call end.
func (c *cluster) withShortTimeout() (bounded *cluster, end func()) {
	ctx, cancel := context.WithTimeout(c.ctx, 2*ops.BrokerTimeout)
	bounded = &cluster{ctx: ctx, options: c.options, who: c.who, conns: map[int32]*brokerConn{}}
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, l := range c.conns {
		bounded.conns[id] = &brokerConn{err: l.err}
	}
	return bounded, func() {
		bounded.close()
		cancel()
	}
}

// noteFailure marks a broker as offline for the rest of the page, unless the error is its response.
func (c *cluster) noteFailure(info *clusterInfo, id int32, err error) {
	i := slices.IndexFunc(info.Brokers, func(b ops.Broker) bool { return b.ID == id })
	if i < 0 || errors.As(err, new(*kerr.Error)) {
		return
	}
	info.Brokers[i].Live = false
	l := c.connTo(id)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil {
		_ = l.conn.Close()
	}
	l.conn, l.err = nil, err
}

// liveIDs returns the brokers that are not offline, sorted.
func (info *clusterInfo) liveIDs() []int32 { return ops.LiveIDs(info.Brokers) }

// findSilent notes the brokers that do not respond.
func (c *cluster) findSilent(info *clusterInfo) {
	bounded, end := c.withShortTimeout()
	defer end()
	for id, err := range ops.FindSilent(bounded.ctx, bounded.newOpsClient(), info.liveIDs()) {
		c.noteFailure(info, id, err)
	}
}
