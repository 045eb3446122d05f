package request

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/base/loggers"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/replication"
)

// Context gives request handlers access to the broker. The broker sets all fields before it accepts the first connection,
// and none changes afterwards.
type Context struct {
	NodeID   int32
	Ctx      context.Context // ends when the broker stops
	Logger   *slog.Logger
	Clock    *clock.Clock // the clock by which sessions, transactions and tokens expire; nil except in tests
	Metadata metadata.Store
	Config   func() *config.Config // returns the effective settings, including dynamic ones
	Replicas *replication.Manager
	Sockets  *network.Server // provides timers and the memory pool that requests share
	Memory   *mempool.Budget
	Quotas   *quota.Manager
	Clients  *activity.Table
	Readings reading.Table
	Metrics  Metrics
	Deleted  DeletedNames
	Creators sync.Map // of [trafficapi.Creator] by topic id; see [Context.NoteCreator]
	// IsWithdrawn is true while the broker stays out of the cluster because its disk hangs. Package lifecycle sets it.
	IsWithdrawn atomic.Bool
	// FullTenants are the tenants that have reached max.stored.bytes, or nil. Package tenants keeps it current.
	FullTenants atomic.Pointer[tenant.Full]
	// TenantGrowth counts what is written between two measurements of package tenants. It is nil without max.stored.bytes.
	TenantGrowth atomic.Pointer[tenant.Growth]

	Permissions Permissions // the permissions that each API's handler may check
	Access      acl.Authorizer
	ACLs        *acl.StandardAuthorizer // the same authorizer as Access if that uses ACLs, otherwise nil
	ByProof     bool                    // the nodes have a cluster secret; see decideByClusterSecret
	Audit       *audit.Log              // nil if there is none
	LogLimiter  audit.LogLimiter        // rate-limits the log lines that clients can cause; see LimitedLogger
	// PermissionChanges counts the changes of the ACLs and of the groups of principals, see [AccessView].
	PermissionChanges atomic.Int64
	// OnDenial is called each time the authorizer denies an action, in the goroutine of the request. It may be nil.
	OnDenial func(acl.Action, acl.Decision)
}

// LimitedLogger returns the logger for lines that a client can cause; see [loggers.Limited]. client is empty if it is not known.
func (c *Context) LimitedLogger(client, detail string) *slog.Logger {
	return loggers.Limited(c.Logger, &c.LogLimiter, client, detail)
}

// Image returns the newest metadata.
func (c *Context) Image() *metadata.Image { return c.Metadata.Image() }

// IsStale reports whether the controller has fenced this broker because its metadata stays behind, or the broker is
// withdrawn. In both cases its image may show leaderships that it has lost.
func (c *Context) IsStale() bool { return c.IsWithdrawn.Load() || metadata.IsStale(c.Metadata) }

// RoutingImage is Image for responses that send clients to brokers. A stale broker does not name itself in them, although its own
// metadata has not arrived at its fencing.
func (c *Context) RoutingImage() *metadata.Image {
	if c.IsStale() {
		return c.Image().WithFenced(c.NodeID)
	}
	return c.Image()
}

// RoutingState returns the state of a partition for such a response. A leader that is cut off from the metadata names the successor
// that a witness has reported. Otherwise it would reject the requests of clients, and send them back to itself.
func (c *Context) RoutingState(topic *metadata.Topic, partition int32) *metadata.Partition {
	state := topic.Partitions[partition]
	if state.Leader != c.NodeID || len(state.Replicas) == 1 {
		return state
	}
	replica := c.Replicas.Get(topic.Name, partition)
	if replica == nil || !replica.IsOf(topic.ID) {
		return state
	}
	successor := replica.Successor(state.LeaderEpoch)
	if successor == nil || !state.HasReplica(successor.LeaderID) {
		return state
	}
	next := *state
	next.Leader, next.LeaderEpoch = successor.LeaderID, successor.LeaderEpoch
	return &next
}

// GroupSettings returns the settings in force for a group.
func (c *Context) GroupSettings(id string) config.GroupSettings {
	return c.Config().GroupSettings(c.Image().Config(metadata.GroupResource, id))
}
