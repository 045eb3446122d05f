package request

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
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

// Context gives request handlers access to the broker. The broker sets the fields before it accepts the first connection, and does not
// assign them again. The fields whose contents change, such as the atomic values, are safe for concurrent use.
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
	Creators sync.Map // maps a topic id to a [trafficapi.Creator]; see [Context.NoteCreator]
	// IsWithdrawn is true while the broker stays out of the cluster because its disk hangs. Package lifecycle sets it.
	IsWithdrawn atomic.Bool
	// FullTenants holds the tenants that have reached max.stored.bytes, or nil. Package tenants updates it.
	FullTenants atomic.Pointer[tenant.Full]
	// TenantGrowth counts the bytes that producers have written since package tenants last measured the stored bytes. It is nil if
	// max.stored.bytes is not set.
	TenantGrowth atomic.Pointer[tenant.Growth]

	Permissions       Permissions // the permissions that each API's handler may check
	Access            acl.Authorizer
	ACLs              *acl.StandardAuthorizer // the same authorizer as Access if that uses ACLs, otherwise nil
	UsesClusterSecret bool                    // the nodes recognize each other by a cluster secret; see decideByClusterSecret
	Audit             *audit.Log              // nil if there is no audit log
	LogLimiter        audit.LogLimiter        // rate-limits the log lines that clients can cause; see LimitedLogger
	// AcceptsClusterSecret is true if other brokers can prove the secret here. They may do so without UsesClusterSecret, during a rolling change.
	AcceptsClusterSecret bool
	// OnLogin is called after each successful login, at any listener for clients. It may be nil.
	OnLogin func(auth.Principal)
	// PermissionChanges is incremented when the ACLs change, or the groups to which principals belong; see [AccessView].
	PermissionChanges atomic.Int64
	// OnDenial is called each time the authorizer denies an action, in the goroutine of the request. It may be nil.
	OnDenial func(a acl.Action, d acl.Decision, isProducer bool)
}

// LimitedLogger returns a rate-limited logger, for lines that a client can cause again and again. Lines with the same client, message and
// detail count as repetitions; see [loggers.Limited]. client is empty if it is not known.
func (c *Context) LimitedLogger(client, detail string) *slog.Logger {
	return loggers.Limited(c.Logger, &c.LogLimiter, client, detail)
}

// Image returns the newest metadata.
func (c *Context) Image() *metadata.Image { return c.Metadata.Image() }

// IsStale reports whether the cluster goes on without this broker. That happens if the controller has fenced the broker because its
// metadata lags, or if the broker has withdrawn (see IsWithdrawn). Its image may then show it as the leader of partitions that it no
// longer leads.
func (c *Context) IsStale() bool { return c.IsWithdrawn.Load() || metadata.IsStale(c.Metadata) }

// RoutingImage is like Image, for responses that tell clients which broker to use, such as Metadata. The image of a stale broker may not
// yet show that the broker is fenced. RoutingImage then marks the broker as fenced, so that it does not send clients to itself.
func (c *Context) RoutingImage() *metadata.Image {
	if c.IsStale() {
		return c.Image().WithFenced(c.NodeID)
	}
	return c.Image()
}

// RoutingState returns the state of a partition, for responses that tell clients which broker to use.
//
// If this broker is cut off from the metadata, its image can name it as the leader although another replica has reported a new leader
// (see [replication.Confirmation]). RoutingState then returns a copy that names the new leader. Otherwise this broker would reject a
// client's requests, and then send the client back to itself.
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
