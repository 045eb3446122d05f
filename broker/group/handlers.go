package group

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// HandlerOptions are the dependencies of the handlers besides a [request.Context].
type HandlerOptions struct {
	// WaitForTopic creates an internal topic unless it exists, and lets the request wait for that. It can return without the topic.
	WaitForTopic func(r *network.Request, name string)
	// CreateTopics creates topics for a request that may do so, and returns the errors of those that it has not created. It can
	// return before the creation has ended.
	CreateTopics func(r *network.Request, c metadata.CreateTopics) map[string]error
	// FormerOffsets may be nil.
	FormerOffsets FormerOffsets
	// FetchedBy stores, for each key of the map, the offset up to which the open connections of a client have fetched. It leaves an
	// entry unchanged if that is not known. The client is a [reading.Client].Key. It may be nil.
	FetchedBy func(client uint64, next map[protocol.TopicPartition]int64)
	// BackFromCrash returns when this broker began to serve after an unclean shutdown, or the zero time after a clean one.
	BackFromCrash func() time.Time
}

// Handlers serves the APIs about groups: it authorizes, finds the topics that a request names, and
// passes the request to the coordinator.
type Handlers struct {
	*request.Context
	groups *Coordinator
	opts   HandlerOptions
	wg     sync.WaitGroup // creations of topics, and checks of commits, that are under way
	resets resetLimiter
	// checking is the weight of the commits whose fetches are being looked up; see maxCheckingWeight.
	checking atomic.Int64
}

// NewHandlers returns handlers for a coordinator.
func NewHandlers(c *request.Context, groups *Coordinator, opts HandlerOptions) *Handlers {
	return &Handlers{Context: c, groups: groups, opts: opts, resets: resetLimiter{seed: maphash.MakeSeed(), counts: map[uint64]resetCount{}}}
}

// Wait blocks until all tasks that requests have started have finished.
func (h *Handlers) Wait() { h.wg.Wait() }
