package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/config/protection"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftstore"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

// apacheControllers are the controllers of a cluster of Apache Kafka in KRaft mode, which this broker joins.
type apacheControllers struct {
	dialer    *interbroker.Dialer
	addresses []string
	nodeID    int32             // of this broker
	store     *kraftstore.Store // nil until openApacheStore has opened the store
}

// findOutTimeout limits the time for asking one controller whether it is Apache's or ours.
const findOutTimeout = 5 * time.Second

// detectApacheControllers finds out whether the configured controllers run Apache Kafka or Barnabas. The same server.properties is valid
// for both kinds of cluster, so it has to ask the controllers, for as long as mode says. It returns nil if they
// are Barnabas nodes. It also returns nil, without asking, if the configuration rules out Apache's controllers.
//
// The controllers may be in the middle of their replacement, which can still be undone. So detectApacheControllers does not count a
// Barnabas that waits for the others. The result moved is true if this broker last ran under Apache Kafka's controllers, as
// the metadata directory shows, and Barnabas has replaced them since.
func detectApacheControllers(ctx context.Context, opts Options, metadataDir string, mode ProbeMode) (_ *apacheControllers, moved bool, _ error) {
	c, logger := opts.Config, opts.Logger
	m := &c.Broker().Metadata
	if !m.NoController || m.Secret != "" || len(m.Controllers) == 0 { // only Barnabas has a cluster secret
		return nil, false, nil
	}
	dialer, err := interbroker.NewDialer(opts.Env.Network, c, m.ControllerListener, m.ControllerProtocol, nil)
	if err != nil {
		return nil, false, err
	}
	if mode == ProbeNever {
		return nil, false, fmt.Errorf("%w: none was asked", errNoControllerResponds)
	}
	found := &apacheControllers{dialer: dialer, nodeID: nodeID(opts.Env.FS, c.Broker())}
	seen, ranUnderApache := readFollowedPosition(opts.Env.FS, metadataDir)
	for _, v := range m.Controllers {
		found.addresses = append(found.addresses, net.JoinHostPort(v.Host, strconv.Itoa(v.Port)))
	}
	for warned := time.Now(); ; {
		var failures []error
		for _, address := range found.addresses {
			kind, peer, err := found.probeController(ctx, address)
			switch {
			case kind == interbroker.ApacheController:
				logger.Info("the controllers are Apache Kafka's: this broker joins their cluster", "controller", address)
				return found, false, nil
			case kind != interbroker.BarnabasController:
			case peer.Importing:
				err = errForming
			case !ranUnderApache && (err == nil || isRejection(err)): // the metadata store reports a rejection later
				logger.Info("the controllers are Barnabas nodes", "controller", address)
				return nil, false, nil
			case err == nil:
				if err = seen.check(peer); err == nil {
					logger.Info(movedBeforeStart, "controller", address)
					return nil, true, nil
				}
			}
			failures = append(failures, fmt.Errorf("%s: %w", address, err))
		}
		unacknowledged := fmt.Errorf("%w: %w", errNoControllerResponds, errors.Join(failures...))
		if mode == ProbeOnce {
			return nil, false, unacknowledged
		}
		if time.Since(warned) > 5*time.Second {
			logger.Warn("waiting for a controller to respond", "err", errors.Join(failures...))
			warned = time.Now()
		}
		select {
		case <-ctx.Done():
			return nil, false, unacknowledged
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// errNoControllerResponds means that detectApacheControllers has ended without a result.
var errNoControllerResponds = errors.New("no controller responds")

func controllerIDConflictError(id int32) error {
	return fmt.Errorf("node.id=%d is the id of a controller: a broker needs another one", id)
}

// isRejection reports whether another node has responded with an error, as opposed to not at all.
func isRejection(err error) bool {
	var withMessage *protocol.Error
	return errors.As(err, &withMessage) || errors.Is(err, protocol.ErrClusterAuthorizationFailed)
}

// movedBeforeStart is the log line of a broker that finds at its start that the metadata has moved.
const movedBeforeStart = "the Apache Kafka controllers were replaced by Barnabas: this broker joins the new ones, and will not go back"

// errMoved means that Barnabas replaced the controllers before one of Apache Kafka's had sent the metadata.
var errMoved = errors.New("the controllers were replaced")

// probeController finds out which program is at the address of a controller. If it is a Barnabas, ask also asks it about its cluster,
// and returns the kind even if that fails.
func (a *apacheControllers) probeController(ctx context.Context, address string) (interbroker.ControllerKind, raftstore.Peer, error) {
	ctx, cancel := context.WithTimeout(ctx, findOutTimeout)
	defer cancel()
	kind, err := a.dialer.DetectControllerKind(ctx, address)
	if kind != interbroker.BarnabasController {
		return kind, raftstore.Peer{}, err
	}
	network := interbroker.NewNetwork(nil, interbroker.NetworkOptions{Dialer: a.dialer})
	defer func() { _ = network.Close() }()
	peer, err := raftstore.Ask(ctx, network, address, a.nodeID)
	return kind, peer, err
}

// dial implements kraftstore.Options.Dial.
func (a *apacheControllers) dial(ctx context.Context, address string) (kraftstore.Conn, error) {
	conn, err := a.dialer.Connect(ctx, address)
	if err != nil {
		return nil, err // a nil *interbroker.Conn would be a non-nil kraftstore.Conn
	}
	return conn, nil
}

// awaitClusterID asks the controllers for the id of their cluster until one returns it, or ctx ends. A controller that has
// just started responds with UNSUPPORTED_VERSION until the quorum has a leader and it has read the metadata.
func (a *apacheControllers) awaitClusterID(ctx context.Context, logger *slog.Logger) (string, error) {
	for warned := time.Now(); ; {
		id, err := a.clusterID(ctx)
		if err == nil || errors.Is(err, protocol.ErrClusterAuthorizationFailed) {
			return id, err
		}
		if time.Since(warned) > 5*time.Second {
			logger.Warn("waiting for a controller to report the cluster id", "err", err)
			warned = time.Now()
		}
		select {
		case <-ctx.Done():
			return "", err
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// clusterID asks each controller once for the id of the cluster.
func (a *apacheControllers) clusterID(ctx context.Context) (string, error) {
	const ofControllers = 2 // endpoint type
	var failures []error
	for _, address := range a.addresses {
		ctx, cancel := context.WithTimeout(ctx, findOutTimeout)
		defer cancel()
		conn, err := a.dial(ctx, address)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		defer func() { _ = conn.Close() }()
		r := kmsg.NewPtrDescribeClusterRequest()
		r.Version, r.EndpointType = 1, ofControllers
		response, err := conn.Request(ctx, r)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		described := response.(*kmsg.DescribeClusterResponse)
		if described.ErrorCode == 0 && described.ClusterID != "" {
			return described.ClusterID, nil
		}
		failures = append(failures, fmt.Errorf("%s: %w", address, protocol.ErrorCode(described.ErrorCode)))
	}
	return "", fmt.Errorf("ask the controllers for the id of the cluster: %w", errors.Join(failures...))
}

// openApacheStore opens the store that follows Apache Kafka's controllers. The argument embedded describes the store that takes over
// when they are replaced. If that happens before one of them has sent the metadata, openApacheStore returns errMoved.
func (n *Node) openApacheStore(ctx context.Context, c *config.Config, embedded raftstore.Options, logger *slog.Logger) error {
	// The controller that has responded may be the last one of Apache Kafka, which will never be active again.
	dir := filepath.Dir(embedded.Dir)
	seen, _, damage := loadFollowedPosition(n.opts.Env.FS, dir)
	seen.clusterID = n.logs.ClusterID()
	opening, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		if damage != nil { // without the position, controllers that lack changes would pass the check
			logger.Warn("the position in the metadata log is lost, so only Apache Kafka's controllers can start this broker", "err", damage)
			return
		}
		if _, err := n.apache.awaitMove(opening, func() followedPosition { return seen }, logger); err == nil {
			cancel(errMoved)
		}
	})
	opened, err := n.followApache(opening, c, embedded.Controller.Schema, logger)
	cancel(nil)
	watching.Wait()
	switch {
	case err != nil && errors.Is(context.Cause(opening), errMoved):
		logger.Info(movedBeforeStart)
		return errMoved
	case err != nil:
		return err
	}
	moving := &migratingStore{controllers: n.apache, apache: opened, dir: dir, config: c, options: embedded, logger: logger}
	moving.start(n)
	n.apache.store, n.store = opened, moving
	return nil
}

// followApache returns a store with the metadata of Apache Kafka's controllers.
func (n *Node) followApache(ctx context.Context, c *config.Config, schema metadata.ConfigSchema, logger *slog.Logger) (*kraftstore.Store, error) {
	m := &c.Broker().Metadata
	id := n.logs.ClusterID()
	if id == "" {
		var err error
		if id, err = n.apache.awaitClusterID(ctx, logger); err != nil {
			return nil, err
		}
	}
	opened, err := kraftstore.Open(ctx, kraftstore.Options{
		Dial: n.apache.dial, Controllers: n.apache.addresses, Listener: m.ControllerListener,
		NodeID: n.logs.NodeID(), ClusterID: id, DirectoryID: n.directoryID(), StoppedEpoch: n.logs.StoppedEpochOfAllDirs(),
		HasDirectory: func(id protocol.UUID) bool {
			return slices.ContainsFunc(n.logs.Dirs(), func(d log.DirStatus) bool { return d.ID == id && d.Err == nil })
		},
		CordonedDirs: func() (ids []protocol.UUID) {
			for _, d := range n.logs.Dirs() {
				if d.IsCordoned && d.Err == nil {
					ids = append(ids, d.ID)
				}
			}
			return ids
		},
		Features: append(broker.SupportedFeatures(), followsMove, metadata.StaticMinISRRange(c.StaticMinInsyncReplicas()), protection.Feature(c)),
		Schema:   schema, Logger: logger,
	})
	if err != nil {
		return nil, fmt.Errorf("follow the metadata of the controllers at %s: %w", strings.Join(n.apache.addresses, ", "), err)
	}
	// Decide has checked the id against the configured voters. Check the actual ones too:
	// controller.quorum.bootstrap.servers has no ids, and the controllers do
	// not check for this conflict themselves.
	if slices.ContainsFunc(opened.LocalQuorum().Voters, func(v metadata.QuorumReplica) bool { return v.NodeID == n.logs.NodeID() }) {
		return nil, errors.Join(controllerIDConflictError(n.logs.NodeID()), opened.Close())
	}
	return opened, nil
}
