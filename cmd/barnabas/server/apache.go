package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/config"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

// apacheControllers are the controllers of a cluster of Apache Kafka in KRaft mode, which this broker joins.
type apacheControllers struct {
	dialer    *interbroker.Dialer
	addresses []string
	store     *kraftstore.Store // nil until openApache has opened the store
}

// findOutTimeout limits the time for asking one controller whether it is Apache's or ours.
const findOutTimeout = 5 * time.Second

// findApache finds out whether the configured controllers run Apache Kafka or Barnabas. The same server.properties is valid
// for both kinds of cluster, so it has to ask the controllers, and waits until one of them answers. It returns nil if they
// are Barnabas nodes. It also returns nil, without asking, if the configuration rules out Apache's controllers.
func findApache(ctx context.Context, c *config.Config, logger *slog.Logger) (*apacheControllers, error) {
	m := &c.Broker().Metadata
	if !m.NoController || m.Secret != "" || len(m.Controllers) == 0 { // only Barnabas has a cluster secret
		return nil, nil
	}
	dialer, err := interbroker.NewDialer(c, m.ControllerListener, m.ControllerProtocol, nil)
	if err != nil {
		return nil, err
	}
	found := &apacheControllers{dialer: dialer}
	for _, v := range m.Controllers {
		found.addresses = append(found.addresses, net.JoinHostPort(v.Host, strconv.Itoa(v.Port)))
	}
	for warned := time.Now(); ; {
		var failures []error
		for _, address := range found.addresses {
			attempt, cancel := context.WithTimeout(ctx, findOutTimeout)
			kind, err := dialer.FindOut(attempt, address)
			cancel()
			switch kind {
			case interbroker.ApacheController:
				logger.Info("The controllers are Apache Kafka's: this broker joins their cluster", "controller", address)
				return found, nil
			case interbroker.BarnabasController:
				logger.Info("The controllers are Barnabas nodes", "controller", address)
				return nil, nil
			}
			failures = append(failures, fmt.Errorf("%s: %w", address, err))
		}
		if time.Since(warned) > 5*time.Second {
			logger.Warn("Waiting for a controller that answers", "err", errors.Join(failures...))
			warned = time.Now()
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("no controller answers: %w", errors.Join(failures...))
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// dial implements kraftstore.Options.Dial.
func (a *apacheControllers) dial(ctx context.Context, address string) (kraftstore.Conn, error) {
	conn, err := a.dialer.Connect(ctx, address)
	if err != nil {
		return nil, err // a nil *interbroker.Conn would be a non-nil kraftstore.Conn
	}
	return conn, nil
}

// awaitClusterID asks the controllers for the id of their cluster until one tells it, or ctx ends. A controller that has
// just started answers UNSUPPORTED_VERSION until the quorum has a leader and it has read the metadata.
func (a *apacheControllers) awaitClusterID(ctx context.Context, logger *slog.Logger) (string, error) {
	for warned := time.Now(); ; {
		id, err := a.clusterID(ctx)
		if err == nil || errors.Is(err, protocol.ErrClusterAuthorizationFailed) {
			return id, err
		}
		if time.Since(warned) > 5*time.Second {
			logger.Warn("Waiting for a controller that tells the id of the cluster", "err", err)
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
		defer conn.Close()
		r := kmsg.NewPtrDescribeClusterRequest()
		r.Version, r.EndpointType = 1, ofControllers
		answer, err := conn.Request(ctx, r)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		described := answer.(*kmsg.DescribeClusterResponse)
		if described.ErrorCode == 0 && described.ClusterID != "" {
			return described.ClusterID, nil
		}
		failures = append(failures, fmt.Errorf("%s: %w", address, protocol.ErrorCode(described.ErrorCode)))
	}
	return "", fmt.Errorf("ask the controllers for the id of the cluster: %w", errors.Join(failures...))
}

// openApache opens the store that follows Apache Kafka's controllers.
func (s *Server) openApache(ctx context.Context, c *config.Config, schema metadata.ConfigSchema, logger *slog.Logger) error {
	m := &c.Broker().Metadata
	id := s.logs.ClusterID()
	if id == "" {
		var err error
		if id, err = s.apache.awaitClusterID(ctx, logger); err != nil {
			return err
		}
	}
	errSameID := fmt.Errorf("node.id=%d is the id of a controller: a broker needs another one", s.logs.NodeID())
	if slices.ContainsFunc(m.Controllers, func(v config.Voter) bool { return v.ID == s.logs.NodeID() }) {
		return errSameID
	}
	opened, err := kraftstore.Open(ctx, kraftstore.Options{
		Dial: s.apache.dial, Controllers: s.apache.addresses, Listener: m.ControllerListener,
		NodeID: s.logs.NodeID(), ClusterID: id, DirectoryID: s.directoryID(), StoppedEpoch: s.logs.StoppedEpoch(),
		HasDirectory: func(id protocol.UUID) bool {
			return slices.ContainsFunc(s.logs.Dirs(), func(d log.DirStatus) bool { return d.ID == id && d.Err == nil })
		},
		Features: broker.SupportedFeatures(), Schema: schema, Logger: logger,
	})
	if err != nil {
		return fmt.Errorf("follow the metadata of the controllers at %s: %w", strings.Join(s.apache.addresses, ", "), err)
	}
	s.apache.store, s.store = opened, opened
	// Check the id again against the actual voters: controller.quorum.bootstrap.servers has no ids, and the controllers do
	// not check for this conflict themselves.
	if slices.ContainsFunc(opened.LocalQuorum().Voters, func(v metadata.QuorumReplica) bool { return v.NodeID == s.logs.NodeID() }) {
		return errSameID
	}
	return nil
}
