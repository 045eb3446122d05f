package node

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/localuser"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

// quorumLinks holds this node's connections to the other nodes. Node.cluster is nil if this node has no controller listener
// and follows no controller.
type quorumLinks struct {
	network   *interbroker.Network
	sockets   env.Network // what network runs on
	address   string      // the address at which other nodes reach this node
	voters    []raftstore.Voter
	votes     bool
	onlyVoter bool // the configuration names no other controller

	// These are nil if this node has no controller listener.
	facts func() facts.Listener // describes the listener
	tools *broker.ControllerTools

	auditScanner atomic.Pointer[audit.Scanner] // set on a dedicated controller when its audit log is open

	// These authenticate and authorize the nodes that connect to the listener. They are nil if the nodes use a cluster secret.
	security *security.Manager
	store    *deferredStore
	access   *controllerAccess
	door     *controllerDoor
}

// close closes the network, and stops the authentication and authorization of the controller listener.
func (c *quorumLinks) close() error {
	if c.security != nil {
		c.security.Close()
		c.access.close()
	}
	return c.network.Close()
}

// deferredStore stands in for the metadata store, which opens later than the controller listener that needs it. Until the store
// is set, the metadata appears empty, so users whose credentials are in the metadata cannot log in yet.
type deferredStore struct {
	atomic.Pointer[raftstore.Store]
}

// Image implements security.Store.
func (s *deferredStore) Image() *metadata.Image {
	if store := s.Load(); store != nil {
		return store.Image()
	}
	return metadata.EmptyImage()
}

// RemoveDelegationToken implements security.Store. It always fails, because removing expired tokens is the broker's job.
func (s *deferredStore) RemoveDelegationToken(context.Context, string) error {
	return protocol.ErrNotController
}

// openControllerListener opens the controller listener, if the configuration has one. Even a node that is the only voter opens it,
// because non-voting brokers may connect to it, and the configuration does not say whether there are such brokers.
func (n *Node) openControllerListener(ctx context.Context, c *config.Config, authorizer acl.Authorizer) (*quorumLinks, error) {
	b := c.Broker()
	own := controllerListener(b)
	if own == nil {
		if b.Metadata.NoController {
			return n.followControllers(c)
		}
		return nil, nil
	}
	listener := *own
	out := &quorumLinks{sockets: n.opts.Env.Network, votes: b.Metadata.AutoJoin, onlyVoter: true}
	for _, v := range b.Metadata.Controllers {
		address := net.JoinHostPort(v.Host, strconv.Itoa(v.Port))
		out.voters = append(out.voters, raftstore.Voter{NodeID: v.ID, Address: address})
		if isOwnVoter(v, nodeID(n.opts.Env.FS, b), listener) {
			out.address, out.votes = address, true
		} else {
			out.onlyVoter = false
		}
	}
	if out.address == "" {
		out.address = ownAddress(listener)
	}
	if len(out.voters) == 0 { // allowed without process.roles; this node is then the only voter
		out.voters, out.votes = []raftstore.Voter{{NodeID: nodeID(n.opts.Env.FS, b), Address: out.address}}, true
	}
	secret, err := interbroker.ClusterSecret(b)
	if err != nil {
		return nil, err
	}
	options := interbroker.NetworkOptions{Name: listener.Name, Logger: n.logger}
	var authenticator interbroker.Authenticator
	if b.Metadata.RequiresSecret() {
		options.Secret = secret
	} else {
		options.OptionalSecret = secret
		out.store, out.access = &deferredStore{}, newControllerAccess(authorizer)
		out.door = &controllerDoor{hasNoLogin: !c.RequiresLogin(listener), current: n.currentConfig, store: out.store}
		out.door.expectsOthers.Store(!out.onlyVoter)
		out.security = security.New(security.Options{NodeID: nodeID(n.opts.Env.FS, b), Config: c, Store: out.store, Logger: n.logger,
			APIVersionsMax: interbroker.MaxAPIVersionsVersion})
		l, err := out.security.Listen(ctx, listener)
		if err != nil {
			return nil, fmt.Errorf("controller listener %s: %w", listener.Name, err)
		}
		authenticator = l
	}
	dialer, err := interbroker.NewDialer(n.opts.Env.Network, c, listener.Name, listener.Protocol, secret)
	if err != nil {
		return nil, err
	}
	socket, err := env.Listen(ctx, n.opts.Env.Network, new(net.ListenConfig), net.JoinHostPort(listener.Host, strconv.Itoa(listener.Port)))
	if err != nil {
		return nil, fmt.Errorf("open controller listener %s: %w", listener.Name, err)
	}
	socket = localuser.Only(c.OnlyUser(), socket, n.logger, nil)
	if out.security != nil {
		out.security.Start()
	}
	out.facts = func() facts.Listener {
		if l, ok := authenticator.(*security.Listener); ok {
			f := l.Facts("controller", socket.Addr().String())
			f.RejectsOtherMachines = out.door.admit() != nil
			return f
		}
		return facts.Listener{Name: listener.Name, Kind: "controller", Address: socket.Addr().String(), Encryption: "TLS 1.3", Logins: []string{"cluster secret"}}
	}
	out.tools = n.newControllerTools(listener.Name, options.Secret != nil)
	options.Dialer, options.Authenticator, options.Tools = dialer, authenticator, out.tools
	if out.access != nil {
		options.Authorize, options.AuthorizeTool = out.access.authorize, out.access.authorizeTool
		options.AdmitOtherMachine = out.door.admit
	}
	out.network = interbroker.NewNetwork(socket, options)
	n.enter(PhaseListening)
	return out, nil
}

// onStoreOpened is called once the metadata store is open. From then on, the controller listener uses the store's credentials and
// ACLs.
func (c *quorumLinks) onStoreOpened(store *raftstore.Store) {
	if c.security != nil {
		c.store.Store(store)
		c.access.followACLs(store, func() {
			c.network.Recheck()
			store.Recheck()
		})
	}
}

// auditControllerListener starts writing the listener's logins and denials to the broker's audit log. A node that is
// only a controller has no broker, and writes them to its own file. Tools are served once the log is open.
func (n *Node) auditControllerListener(b *config.Broker, authorizer acl.Authorizer) {
	switch c := b.Audit; {
	case n.cluster == nil:
	case n.broker != nil:
		n.stopAudit = n.cluster.network.Audit(n.broker.Audit)
		if writesAuditLog(b) {
			n.stopTools = n.serveTools(authorizer, n.broker.Audit)
		}
	case n.defaultAudit != nil:
		n.earlyAudit.RecordStart(audit.EarlierRuns{AreNone: n.isNew})
		n.recordStartChanges(n.earlyAudit)
		n.stopAudit = n.cluster.network.Audit(n.earlyAudit)
		n.cluster.auditScanner.Store(audit.NewScanner(n.earlyAudit, "", n.defaultAudit))
	case c.LogFile != "":
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		n.stopAudit = func() {
			cancel()
			running.Wait()
		}
		running.Go(func() { n.auditToFile(ctx, c, authorizer) })
	default:
		if err := audit.NoteUnauditedRun(n.auditDirs()); err != nil {
			n.logger.Warn("cannot note that this run has no audit log", "err", err)
		}
	}
}

// auditToFile writes the events of the controller listener until ctx ends. A chain continues only when the controllers have
// a leader, and the start does not wait for that. Errors are not fatal, because the cluster needs its controller.
func (n *Node) auditToFile(ctx context.Context, c config.Audit, authorizer acl.Authorizer) {
	for {
		file, err := audit.Open(ctx, c, n.NodeID(), n.auditDirs(), n.store, n.logger)
		if err != nil {
			n.logger.Error("cannot open barnabas.audit.log.file", "err", err)
		}
		if file != nil {
			to := audit.New(audit.Options{DeletesOldest: c.MaxBytes > 0, Sinks: []audit.Sink{file}, FailClosed: c.FailClosed, Node: n.NodeID(), Logger: n.logger,
				NameKey: audit.OpenNameKey(c.LogFile, n.logger)})
			to.RecordStart(audit.EarlierRuns{AreNone: n.isNew})
			n.recordStartChanges(to)
			stop := n.cluster.network.Audit(to)
			n.cluster.auditScanner.Store(audit.NewScanner(to, c.LogFile, nil))
			stopTools := n.serveTools(authorizer, to)
			<-ctx.Done()
			stopTools()
			stop()
			_ = to.Close()
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(10 * time.Second):
		}
	}
}

// followControllers connects a node that is not a controller to the controllers. Such a node has no controller listener, so
// it only makes outgoing connections.
func (n *Node) followControllers(c *config.Config) (*quorumLinks, error) {
	m := &c.Broker().Metadata
	secret, err := interbroker.ClusterSecret(c.Broker())
	if err != nil {
		return nil, err
	}
	dialer, err := interbroker.NewDialer(n.opts.Env.Network, c, m.ControllerListener, m.ControllerProtocol, secret)
	if err != nil {
		return nil, err
	}
	if n.apache != nil { // the controllers were replaced while this broker runs; its tickets and its failing logins stay
		dialer = n.apache.dialer
	}
	out := &quorumLinks{sockets: n.opts.Env.Network, network: interbroker.NewNetwork(nil, interbroker.NetworkOptions{Dialer: dialer, Logger: n.logger})}
	for _, v := range m.Controllers {
		out.voters = append(out.voters, raftstore.Voter{NodeID: v.ID, Address: net.JoinHostPort(v.Host, strconv.Itoa(v.Port))})
	}
	return out, nil
}

// controllerListener returns the controller listener to which other nodes connect, or nil if the node has none.
func controllerListener(b *config.Broker) *config.Listener {
	i := slices.IndexFunc(b.Listeners, func(l config.Listener) bool { return l.Controller && l.Name == b.Metadata.ControllerListener })
	if i < 0 {
		i = slices.IndexFunc(b.Listeners, func(l config.Listener) bool { return l.Controller })
	}
	if i < 0 {
		return nil
	}
	return &b.Listeners[i]
}

// isOwnVoter reports whether a configured controller is the node with the given id and controller listener.
func isOwnVoter(v config.Voter, id int32, l config.Listener) bool {
	if v.ID < 0 {
		return isOwnAddress(l, v)
	}
	return v.ID == id
}

// isOwnAddress reports whether an entry of controller.quorum.bootstrap.servers refers to this node. Such entries have no
// node id, so it compares host and port.
func isOwnAddress(l config.Listener, v config.Voter) bool {
	if v.Port != l.Port && v.Port != l.AdvertisedPort {
		return false
	}
	host, _ := os.Hostname()
	return slices.Contains([]string{"localhost", "127.0.0.1", "::1", host, l.Host, l.AdvertisedHost}, v.Host)
}

func ownAddress(l config.Listener) string {
	host, port := l.AdvertisedHost, l.AdvertisedPort
	port = cmp.Or(port, l.Port)
	host = cmp.Or(host, l.Host)
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host, _ = os.Hostname()
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// configure makes the metadata store use the cluster's network.
func (c *quorumLinks) configure(o *raftstore.Options) {
	o.Network = c.network
	o.Address = c.address
	o.Voters = c.voters
	o.Votes = c.votes
	o.OnRemoval = c.network.AuditRemoval
	o.ScanAudit = func(ctx context.Context, request []byte) ([]byte, error) {
		return c.auditScanner.Load().ScanForBroker(ctx, request)
	}
	if c.door != nil {
		o.OnMembers = func(isAlone bool) { c.door.hasOtherMembers.Store(!isAlone) }
	}
	o.Resolve = func(ctx context.Context, address string) []string {
		return interbroker.Resolve(ctx, c.sockets, address)
	}
	o.IsRefused = func(ctx context.Context, address string) bool { return interbroker.IsRefused(ctx, c.sockets, address) }
}
