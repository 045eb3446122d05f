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

// Options holds the parts of the broker that the handlers need in addition to the [request.Context].
type Options struct {
	// Logs is notified of rejected batches, so that a producer's later batches do not overtake a batch that it will retry.
	Logs *log.Manager
	// Verify asks the transaction coordinator whether partitions are part of a producer's transaction. It calls done once, possibly from
	// another goroutine. missing lists the partitions that are not part of the transaction.
	Verify func(w txn.Write, partitions []protocol.TopicPartition, done func(code protocol.ErrorCode, missing []protocol.TopicPartition))
	// RemoveKnownSchemas deletes from the map ids every schema id that is registered under the subject in the schema
	// registry. It may block until ctx ends.
	RemoveKnownSchemas func(ctx context.Context, subject string, ids map[schemaid.Name]bool) error
}

// Handlers holds the state that the Produce requests of all connections share. It is safe for concurrent use.
type Handlers struct {
	*request.Context
	logs          *log.Manager
	verify        func(txn.Write, []protocol.TopicPartition, func(protocol.ErrorCode, []protocol.TopicPartition))
	detachedBytes *semaphore.Weighted // the memory of all detached requests; see maxDetachedBytes

	removeKnownSchemas func(context.Context, string, map[schemaid.Name]bool) error
}

// New returns the Produce handlers of a broker.
func New(c *request.Context, opts Options) *Handlers {
	return &Handlers{Context: c, logs: opts.Logs, verify: opts.Verify, removeKnownSchemas: opts.RemoveKnownSchemas,
		detachedBytes: semaphore.NewWeighted(maxDetachedBytes)}
}

// Connection is the state that Produce keeps for one connection. It is not safe for concurrent use: only the goroutine that reads the
// connection may use it. A detached request therefore gets a Connection of its own.
type Connection struct {
	h      *Handlers
	conn   *network.Conn
	run    *coalescedRequests // requests to append together, or nil
	target cachedPartition

	detached  []chan struct{} // one for each detached request, oldest first; closed after that request's append
	workBegan time.Time       // for the request-time quota; used only in the Connection of a detached request
}

// Connect returns the state of a new connection.
func (h *Handlers) Connect(conn *network.Conn) Connection { return Connection{h: h, conn: conn} }
