package produce

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/internal/base/schemaid"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"golang.org/x/sync/semaphore"
)

// Options of the handlers.
type Options struct {
	// Logs is notified of rejected batches.
	Logs *log.Manager
	// Verify checks whether partitions are part of a producer's transaction. It calls done once, possibly asynchronously,
	// with the partitions that are not.
	Verify func(w txn.Write, partitions []protocol.TopicPartition, done func(code protocol.ErrorCode, missing []protocol.TopicPartition))
	// RemoveKnownSchemas deletes from the map ids every schema id that is registered under the subject in the schema
	// registry. It may block until ctx ends.
	RemoveKnownSchemas func(ctx context.Context, subject string, ids map[schemaid.Name]bool) error
}

// Handlers serves Produce.
type Handlers struct {
	*request.Context
	logs          *log.Manager
	verify        func(txn.Write, []protocol.TopicPartition, func(protocol.ErrorCode, []protocol.TopicPartition))
	detachedBytes *semaphore.Weighted // see maxDetachedBytes

	removeKnownSchemas func(context.Context, string, map[schemaid.Name]bool) error
}

// New returns handlers.
func New(c *request.Context, opts Options) *Handlers {
	return &Handlers{Context: c, logs: opts.Logs, verify: opts.Verify, removeKnownSchemas: opts.RemoveKnownSchemas,
		detachedBytes: semaphore.NewWeighted(maxDetachedBytes)}
}

// Connection is the state that Produce keeps for one connection. Only the goroutine that reads the connection uses it.
type Connection struct {
	h      *Handlers
	conn   *network.Conn
	run    *coalescedRequests // requests to append together, or nil
	target cachedPartition

	detached  []chan struct{} // one for each detached request, oldest first; closed after its append
	workBegan time.Time       // only in the Connection of a detached request
}

// Connect returns the state of a new connection.
func (h *Handlers) Connect(conn *network.Conn) Connection { return Connection{h: h, conn: conn} }
