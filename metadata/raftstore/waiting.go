package raftstore

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/hashicorp/raft"
)

const (
	// waitingLogInterval is the time between repeated log messages about the same wait.
	waitingLogInterval = 10 * time.Second
	// timeoutsBeforeWarning is the number of heartbeat timeouts without a leader before a warning is logged. A normal election
	// finishes sooner.
	timeoutsBeforeWarning = 3
	// askDoctor is the advice that is logged for the operator while a node waits for other nodes.
	askDoctor = "start the controllers that are down; `barnabas doctor server.properties` checks the names, ports and secrets of all"
	// rejoinAdvice ends the error for two nodes of one cluster, of which only one has its recovered metadata.
	rejoinAdvice = "Stop the one that was not recovered, and run `barnabas cluster recover --rejoin` there."
)

// logWhyNotJoined runs until the store closes, and logs why this node is not part of the configured cluster. It warns
// repeatedly while there is no leader, and once if this node is a single-node cluster although the configuration lists other
// controllers, or the reverse.
func (s *Store) logWhyNotJoined() {
	var since, logged time.Time // when the leader was lost, and when that was last logged
	saidAlone, saidSoleVoter := "", false
	for {
		select {
		case <-s.closing:
			return
		case <-time.After(pace.Coarse(s.opts.HeartbeatTimeout)):
		}
		if !saidSoleVoter && s.WouldFoundAgain() {
			saidSoleVoter = true
			s.opts.Logger.Warn("the configuration names none of the other voters, so this node could begin a second cluster after the loss of its disk",
				"do", "name all controllers in controller.quorum.voters or controller.quorum.bootstrap.servers")
		}
		switch now := time.Now(); {
		case s.leaderAddress() != "":
			if !logged.IsZero() {
				_, leader := s.raft.LeaderWithID()
				node, _ := parseServerID(leader)
				s.opts.Logger.Info("the cluster has an active controller", "controller", node)
			}
			since, logged = time.Time{}, time.Time{}
			if !s.isAlone() || saidAlone != "" {
				continue
			}
			if others := s.describeVoters(); others != "" {
				saidAlone = others
				s.opts.Logger.Warn("this node is a cluster of its own, and the configuration names other controllers", "controllers", others)
			}
		case since.IsZero():
			since = now
		case now.Sub(since) >= timeoutsBeforeWarning*s.opts.HeartbeatTimeout && now.Sub(logged) >= waitingLogInterval:
			logged = now
			s.opts.Logger.Warn("waiting for a controller to become active", "controllers", s.describeVoters(), "do", s.waitingAdvice())
		}
	}
}

// waitingAdvice says what the operator can do while this node knows no leader.
func (s *Store) waitingAdvice() string {
	isNew := s.log.IsEmpty() && !s.log.Rejoins()
	if s.opts.JoinOnly && isNew {
		return "this node was formatted to join a cluster: name the other controllers in its configuration, and start them. " + foundingAdvice
	}
	if !s.log.Rejoins() || !s.log.IsEmpty() {
		return askDoctor
	}
	return "this node has discarded its metadata, so the other voters need a majority without it. Start them, or run `barnabas cluster recover` " +
		"on one of them. If none has metadata, stop this node and run " + undoCommand(s.opts.Dir)
}

// checkNoForeignCluster keeps a single-node cluster from opening if a configured controller belongs to another cluster. This happens when
// both nodes were first started on their own. Clients that know both nodes would write to two different clusters. Only the
// node with the higher id fails, so the older node, which usually has the lower id and the data, can always be started.
func (s *Store) checkNoForeignCluster(ctx context.Context) error {
	if s.links == nil {
		return nil
	}
	if err := s.checkNoCaller(); err != nil {
		return err
	}
	errs := make([]error, len(s.opts.Voters))
	var asking sync.WaitGroup
	for i, v := range s.opts.Voters {
		if s.isSelf(v) {
			continue
		}
		asking.Go(func() {
			w, err := s.sendHello(ctx, v.Address)
			var rejected *protocol.Error
			if node, _ := parseServerID(raft.ServerID(w.Name)); node >= 0 && node < s.opts.NodeID && errors.As(err, &rejected) &&
				rejected.Code == protocol.ErrInconsistentClusterID && stripRecoverySuffix(w.ClusterID) != stripRecoverySuffix(s.selfDescription().ClusterID) {
				errs[i] = errors.New(describeConnectionFailure(v.Address, err))
			}
		})
	}
	asking.Wait()
	return errors.Join(errs...)
}

// describeVoters asks every other controller that this node knows for its state, and returns a text with the responses and
// errors.
func (s *Store) describeVoters() string {
	addresses := slices.DeleteFunc(s.voterAddresses(), func(address string) bool { return address == s.opts.Address })
	states := make([]string, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		asking.Go(func() {
			w, err := s.sendHello(s.links.ctx, address)
			switch {
			case err != nil:
				states[i] = address + ": " + describeConnectionFailure(address, err)
			case w.Name == string(s.serverID()): // another address of this node
			case w.InCluster:
				states[i] = address + ": reached, and a member of the cluster"
			default:
				states[i] = address + ": reached, waits for other controllers"
			}
		})
	}
	asking.Wait()
	return strings.Join(slices.DeleteFunc(states, func(a string) bool { return a == "" }), "; ")
}

// describeConnectionFailure describes the root cause of a failed connection in terms that an operator can act on.
func describeConnectionFailure(address string, err error) string {
	var name *net.DNSError
	var dialed *net.OpError
	var system syscall.Errno
	var rejected *protocol.Error
	switch {
	case errors.As(err, &name):
		return fmt.Sprintf("the name %s cannot be resolved", name.Name)
	case errors.As(err, &system):
		if errors.As(err, &dialed) && dialed.Addr != nil && dialed.Addr.String() != address {
			return system.Error() + " by " + dialed.Addr.String()
		}
		return system.Error()
	case errors.As(err, &rejected) && mismatchOf(err) != noMismatch: // the message has its own advice
		return rejected.Message
	case errors.As(err, &rejected) && rejected.Code == protocol.ErrInconsistentClusterID:
		return rejected.Message + " To make them one, stop the node whose data is not needed, empty its log.dirs, and start it."
	case errors.Is(err, context.DeadlineExceeded):
		return "no response"
	}
	return err.Error()
}

// describeMissingVoter describes a voter that does not respond.
func describeMissingVoter(v Voter, err error) string {
	return fmt.Sprintf("%s (%s)", v.Address, describeConnectionFailure(v.Address, err))
}
