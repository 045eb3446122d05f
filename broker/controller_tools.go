package broker

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/admin"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/loggers"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// controllerAPIs are the rows of apiTable that a controller listener serves. Their handlers need only the metadata.
var controllerAPIs = []int16{
	protocol.KeyDescribeACLs, protocol.KeyCreateACLs, protocol.KeyDeleteACLs, protocol.KeyDescribeConfigs,
	protocol.KeyIncrementalAlterConfigs, protocol.KeyAlterPartitionReassignments, protocol.KeyListPartitionReassignments,
	protocol.KeyDescribeQuorum, protocol.KeyUpdateFeatures, protocol.KeyDescribeCluster, protocol.KeyUnregisterBroker,
	protocol.KeyRemoveRaftVoter, protocol.KeyUnregisterController,
}

// ControllerToolsOptions are the options of [NewControllerTools]. Config, Logger and Loggers are required.
type ControllerToolsOptions struct {
	NodeID   int32
	Listener string         // the name of the controller listener
	Config   *config.Config // the static configuration
	// BySecret is true if the listener lets in only peers that know the cluster secret. They have the permissions of a node.
	BySecret bool
	ReadOnly bool // leaves out the APIs that change the cluster
	Logger   *slog.Logger
	Loggers  *loggers.Registry
}

// ControllerTools serves tools on a controller listener (KIP-919), with the handlers and the permissions of a broker's APIs.
// It needs no broker. It implements interbroker.Tools; the listener authenticates the tools.
type ControllerTools struct {
	opts    ControllerToolsOptions
	table   []api
	listed  *protocol.APIVersionsResponse // the APIs of table, without features
	serving atomic.Pointer[handlers]      // nil before Serve
}

var errToolsNotServed = errors.New("the node is starting or stopping")

// NewControllerTools returns a ControllerTools that refuses connections until Serve is called.
func NewControllerTools(opts ControllerToolsOptions) *ControllerTools {
	t := &ControllerTools{opts: opts, listed: &protocol.APIVersionsResponse{FinalizedFeaturesEpoch: -1}}
	for _, a := range apiTable() {
		if !slices.Contains(controllerAPIs, a.Key) || (opts.ReadOnly && admin.IsAdministrative(a.Key)) {
			continue
		}
		if a.Key == protocol.KeyDescribeCluster {
			a.handle = func(h *handlers, r *network.Request) { h.admin.HandleDescribeControllers(r) }
		}
		t.table = append(t.table, a)
		t.listed.APIs = append(t.listed.APIs, protocol.APIVersionRange{Key: a.Key, Min: a.Min, Max: a.Max})
	}
	return t
}

// Serve serves requests until stop is called. It is called at most once. The authorizer has no ACLs yet, and gets those
// of the store. The audit log may be nil.
func (t *ControllerTools) Serve(store metadata.QuorumStore, authorizer acl.Authorizer, to *audit.Log) (stop func()) {
	var live atomic.Pointer[config.Config]
	live.Store(t.opts.Config)
	ctx, cancel := context.WithCancel(context.Background())
	h := &handlers{apis: newAPIIndex(t.table), Context: &request.Context{NodeID: t.opts.NodeID, Ctx: ctx, Logger: t.opts.Logger, Metadata: store,
		Config: live.Load, Quotas: newQuotaManager(t.opts.Config.Broker().Quota), Access: authorizer, UsesClusterSecret: t.opts.BySecret, Audit: to}}
	h.ACLs, _ = authorizer.(*acl.StandardAuthorizer)
	h.LogLimiter.Every, h.LogLimiter.Most = 10*time.Second, 1024
	for _, a := range t.table {
		h.Permissions[network.Slot(a.Key)] = a.needs
	}
	h.apiVersions.Store(t.listed)
	h.admin = admin.New(h.Context, admin.Options{Clustered: true, OnController: true, Loggers: t.opts.Loggers,
		Reports: func(*network.Request, []string) []config.Entry { return nil }})
	h.Sockets = network.New(network.Options{Handler: toolConnections{h},
		Settings: network.Settings{ConnectionsMaxIdle: -1}, Logger: h.Logger, Repeats: &h.LogLimiter})
	unsubscribe := store.Subscribe(func(d *metadata.Delta, image *metadata.Image) {
		if h.ACLs != nil {
			ApplyPermissions(h.ACLs, d.ACLsAdded, d.ACLsRemoved, d.Before, image)
		}
		if slices.ContainsFunc(d.Configs, d.ReconfiguresBrokers) {
			next, _ := t.opts.Config.WithDynamic(image.Config(metadata.BrokerResource, strconv.Itoa(int(h.NodeID))), image.Config(metadata.BrokerResource, ""))
			live.Store(next)
		}
	})
	h.Sockets.Serve()
	t.serving.Store(h)
	return func() {
		h.Sockets.Close()
		cancel()
		h.Sockets.Wait()
		unsubscribe()
	}
}

// Versions implements interbroker.Tools.
func (t *ControllerTools) Versions() *protocol.APIVersionsResponse {
	if h := t.serving.Load(); h != nil {
		return h.apiVersionsResponse(h.Image())
	}
	return t.listed
}

// Attach implements interbroker.Tools.
func (t *ControllerTools) Attach(p auth.Principal, address netip.Addr, certificate auth.CertificateID) (net.Conn, error) {
	h := t.serving.Load()
	if h == nil {
		return nil, errToolsNotServed
	}
	if t.opts.BySecret {
		p = request.NodePrincipal
	}
	return h.Sockets.Attach(network.Represented{Principal: p, Address: address, Listener: t.opts.Listener, Certificate: certificate})
}

// toolConnections is the [network.Handler] of ControllerTools.
type toolConnections struct{ h *handlers }

// Connect implements [network.Handler].
func (t toolConnections) Connect(*network.Conn) network.ConnHandler {
	return &toolClient{Client: request.Client{Context: t.h.Context}, h: t.h}
}

// ConnectionDelay implements [network.Handler].
func (toolConnections) ConnectionDelay(netip.Addr) time.Duration { return 0 }

// Authenticated implements [network.Handler]. The controller listener has recorded the login.
func (toolConnections) Authenticated(*network.Conn, *network.Authentication) error { return nil }

// toolClient is the [network.ConnHandler] of a tool. No quota applies to it.
type toolClient struct {
	request.Client
	h *handlers
}

// API implements [network.ConnHandler].
func (c *toolClient) API(key int16) *network.API {
	if a := c.h.apis.lookup(key); a != nil {
		return &a.API
	}
	return nil
}

// Handle implements [network.ConnHandler].
func (c *toolClient) Handle(r *network.Request) {
	if err := c.h.admin.AuditBegin(r); err != nil {
		r.HangUp(err)
		return
	}
	c.h.apis.lookup(r.Key).handle(c.h, r)
}

// BeforeReply implements [network.ConnHandler].
func (c *toolClient) BeforeReply(r *network.Request, resp kmsg.Response) { c.h.admin.AuditEnd(r, resp) }

// Flush implements [network.ConnHandler].
func (*toolClient) Flush() {}

// Close implements [network.ConnHandler].
func (*toolClient) Close() {}
