// Package extensions wires the parts of a node that take long to compile, and that most tests of applications never run: S3, mirrors, and
// the HTTP listeners with the schema registry, the REST API, the console and the metrics. The program passes [All] to its node. Package
// brokertest does not import this package; a test that needs these parts imports brokertest/full.
package extensions

import (
	"context"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/mirror"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore/s3store"
	"github.com/barnabas-broker/barnabas/internal/node/positions"
	"github.com/barnabas-broker/barnabas/internal/node/web/monitor"
)

// All implements [node.Extensions].
type All struct{}

// OpenBucket implements [node.Extensions].
func (All) OpenBucket(o objectstore.Options, bucket, prefix string) (objectstore.Store, error) {
	return s3store.Open(o, bucket, prefix)
}

// NewHTTPListeners implements [node.Extensions].
func (All) NewHTTPListeners(opts *node.Options) node.HTTPListeners { return &httpListeners{opts: opts} }

// OpenAdminPort implements [node.Extensions].
func (All) OpenAdminPort(ctx context.Context, opts *node.Options) (node.AdminPort, error) {
	c := opts.Config.Broker()
	port, err := monitor.Listen(ctx, monitor.Options{Address: c.AdminListener, Version: opts.Version, Logger: opts.Logger, NoDebug: !c.AdminDebug,
		ProbesOnly: c.AdminProbesOnly, Hosts: c.HTTPHosts, OnlyUser: opts.Config.OnlyUser()})
	if err != nil {
		return nil, err
	}
	return port, nil
}

// Services implements [node.Extensions].
func (All) Services(host node.Host) []node.Service {
	b, parts := host.Broker, host.Broker.Parts()
	mirrors := &mirror.Service{Options: mirror.Options{
		NodeID:      b.NodeID,
		Metadata:    b.Metadata,
		Config:      b.Config,
		Clock:       b.Clock,
		Network:     host.Network,
		Replicas:    b.Replicas,
		Groups:      parts.Groups,
		Positions:   positions.Coordinators{Groups: parts.Groups, Shares: parts.Shares.Coordinator(), Image: b.Metadata.Image, Logger: b.Logger},
		Peers:       parts.Peers,
		EnsureTopic: parts.EnsureTopic,
		Security:    host.Security,
		CheckNames:  parts.Security.CheckNames,
		Audit:       func() *audit.Log { return b.Audit },
		FullTenants: b.FullTenants.Load,
		InCharge:    host.InCharge,
		Logger:      host.NamedLogger("mirror"),
	}}
	return []node.Service{mirrors}
}
