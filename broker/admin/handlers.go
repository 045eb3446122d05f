package admin

import (
	"context"
	"sync"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/base/loggers"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Options has what the handlers need in addition to a [request.Context].
type Options struct {
	Clustered bool // true unless this broker runs standalone
	// OnController is true on a controller listener, where the handlers have only the metadata and Loggers.
	OnController bool
	Logs         *log.Manager
	Loggers      *loggers.Registry
	Tokens       *security.Tokens
	// MoveReplica moves a replica of this broker to another data directory.
	MoveReplica func(partition protocol.TopicPartition, dir string) error
	// IsFenced reports whether the cluster is known to go on without this broker. Only a broker on ZooKeeper needs it.
	IsFenced func() bool
	// WaitLoaded blocks until the coordinator of an internal topic has loaded the partitions that this broker leads.
	WaitLoaded func(ctx context.Context, topic string) error
	// Reports returns the entries that DescribeConfigs adds to the settings of this broker if they are among the names.
	Reports func(r *network.Request, names []string) []config.Entry
}

// Handlers serves the APIs of this package.
type Handlers struct {
	*request.Context
	opts      Options
	creations internalTopicCreations
	pending   pendingTopics
	tokenRoom tokenLimits
	wg        sync.WaitGroup // counts the goroutines that create a topic, or wait to record a reset
}

// New returns handlers.
func New(c *request.Context, opts Options) *Handlers {
	h := &Handlers{Context: c, opts: opts, pending: pendingTopics{byName: map[string]*creation{}}}
	h.pending.weight.Max = maxPendingWeight
	return h
}

// Wait waits until the goroutines of the handlers have ended. The caller cancels the context of the broker first.
func (h *Handlers) Wait() { h.wg.Wait() }

// servingStore returns the store that serves now; see [metadata.Serving].
func (h *Handlers) servingStore() metadata.Store { return metadata.Serving(h.Metadata) }

// controllerID returns the broker that clients should use as the controller. In a cluster where every broker can serve
// controller requests, it returns this broker: the client has just reached it, whereas any other broker might be down.
func (h *Handlers) controllerID(image *metadata.Image) int32 {
	if _, onZooKeeper := h.servingStore().(metadata.ZooKeeperStore); h.opts.Clustered && !onZooKeeper {
		return h.NodeID
	}
	return image.ControllerID()
}
