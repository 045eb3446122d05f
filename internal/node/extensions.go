package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/schemaid"
	"github.com/barnabas-broker/barnabas/internal/node/health"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
)

// Extensions are the parts of a node that this package does not import, so that importers of brokertest need not compile them.
// Package extensions has them.
type Extensions interface {
	// OpenBucket is an [objectstore.BucketOpener].
	OpenBucket(o objectstore.Options, bucket, prefix string) (objectstore.Store, error)
	// NewHTTPListeners returns listeners that are not open yet.
	NewHTTPListeners(*Options) HTTPListeners
	// OpenAdminPort opens barnabas.admin.listener.
	OpenAdminPort(context.Context, *Options) (AdminPort, error)
	// Services builds further services.
	Services(Host) []Service
}

// Host is what [Extensions] use of a node whose broker is open and has not started.
type Host struct {
	Network       env.Network
	Broker        *broker.Broker
	Monitored     health.Monitored
	NamedLogger   func(name string) *slog.Logger
	InCharge      func() bool // reports whether this broker does the work that only one may do
	IsQuorumLost  func() bool
	Controller    func() int32          // returns the broker that takes requests for the controller
	EnableHistory func()                // starts to record the figures for the console's charts
	Security      func() *facts.Summary // describes the authorizer and all listeners
}

// HTTPListeners are those of barnabas.http.listeners, barnabas.console.listener and barnabas.metrics.listener, with the schema registry.
type HTTPListeners interface {
	// MaxFiles returns how many file descriptors the listeners need.
	MaxFiles() int
	// Open binds the listeners that are configured.
	Open(context.Context, Host) error
	// Registry returns a client of the schema registry. It may be called between Open and Serve.
	Registry(*request.Caller) (*sr.Client, error)
	// Serve begins to accept connections.
	Serve()
	// Servers returns the open listeners.
	Servers() []HTTPServer
	// RemoveKnownSchemas implements [broker.Options].RemoveKnownSchemas.
	RemoveKnownSchemas(ctx context.Context, subject string, unknown map[schemaid.Name]bool) error
	// CloseConsumers ends the consumers of the REST API while the broker still takes their last commits.
	CloseConsumers(context.Context)
	// Close closes what is open, also after Open has failed or without it.
	Close()
}

// AdminPort is an open administration port.
type AdminPort interface {
	Address() string
	SetBroker(health.Monitored)
	Close() error
}

// HTTPServer is one open HTTP listener.
type HTTPServer interface {
	Name() string
	Address() string
	Open() int // the number of connections
	Security() *security.Listener
	Facts() facts.Listener
}

func (n *Node) host() Host {
	return Host{Network: n.opts.Env.Network, Broker: n.broker, Monitored: brokerMonitorSource{n}, NamedLogger: n.namedLogger, InCharge: n.hasLowestLiveID,
		IsQuorumLost: n.watch.IsQuorumLost, Controller: n.controllerForRequests, EnableHistory: n.recorder.EnableHistory, Security: n.securitySummary}
}

// controllerForRequests returns the broker that takes requests for the controller. Each broker forwards them, except on ZooKeeper.
func (n *Node) controllerForRequests() int32 {
	if image := n.store.Image(); n.znodes() != nil && image.IsAlive(image.ControllerID()) {
		return image.ControllerID()
	}
	return n.NodeID()
}

// HTTPAddress returns the address of the listener HTTP, HTTPS, CONSOLE or METRICS, "" if it is not open.
func (n *Node) HTTPAddress(name string) string {
	for _, s := range n.http.Servers() {
		if s.Name() == name {
			return s.Address()
		}
	}
	return ""
}

func (o *Options) extensions() Extensions {
	if o.Extensions == nil {
		return noExtensions{}
	}
	return o.Extensions
}

var errNotBuiltIn = errors.New(`not built into this test broker; add import _ "github.com/barnabas-broker/barnabas/brokertest/full" to the test`)

func checkHTTPIsBuiltIn(opts Options) error {
	b := opts.Config.Broker()
	hasListeners := len(b.HTTPListeners) > 0 || b.Console != nil || b.Metrics != nil
	if hasListeners && opts.Extensions == nil {
		return fmt.Errorf("HTTP listeners are %w", errNotBuiltIn)
	}
	return nil
}

// noExtensions implements Extensions and HTTPListeners for a node without them.
type noExtensions struct{}

func (noExtensions) NewHTTPListeners(*Options) HTTPListeners      { return noExtensions{} }
func (noExtensions) Services(Host) []Service                      { return nil }
func (noExtensions) MaxFiles() int                                { return 0 }
func (noExtensions) Open(context.Context, Host) error             { return nil }
func (noExtensions) Registry(*request.Caller) (*sr.Client, error) { return nil, errNotBuiltIn }
func (noExtensions) Serve()                                       {}
func (noExtensions) Servers() []HTTPServer                        { return nil }
func (noExtensions) CloseConsumers(context.Context)               {}
func (noExtensions) Close()                                       {}

func (noExtensions) OpenBucket(objectstore.Options, string, string) (objectstore.Store, error) {
	return nil, fmt.Errorf("S3 is %w", errNotBuiltIn)
}

func (noExtensions) OpenAdminPort(context.Context, *Options) (AdminPort, error) {
	return nil, fmt.Errorf("the administration port is %w", errNotBuiltIn)
}

// RemoveKnownSchemas removes none: without a registry, no schema is registered.
func (noExtensions) RemoveKnownSchemas(context.Context, string, map[schemaid.Name]bool) error {
	return nil
}
