package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file decides whether an empty node founds a cluster; see docs/decisions/0019-founding.md.

const (
	formationInterval = 100 * time.Millisecond
	// standaloneDelay is how long a standalone node listens before it founds a cluster. A leader calls a lost member several
	// times in it.
	standaloneDelay = 500 * time.Millisecond

	foundingAdvice = "To begin a new cluster, empty log.dirs and run `kafka-storage.sh format` with --standalone or --initial-controllers"
)

// probedPeer is the result of a hello to one address of a controller.
type probedPeer struct {
	Voter
	isInitial bool // it is an initial voter, and not only a known peer
	isLocal   bool // the connection went to an address of this machine
	response  helloResponse
	err       error
}

// foundingDecision is what an empty node does next. The zero value means that it joins a cluster.
type foundingDecision struct {
	voters  []raft.Server // it founds a cluster of these
	missing []string      // it waits for these nodes
	shared  string        // it joins, because this address does not stand for one node
}

// findCluster decides how an empty store starts. It returns the voters of the new cluster if this node has to found one. It
// returns nil if another node will found the cluster, or if one already exists.
func (s *Store) findCluster(ctx context.Context) ([]raft.Server, error) {
	hasLowerVoter := slices.ContainsFunc(s.initialVoters(), func(v Voter) bool { return v.NodeID >= 0 && v.NodeID < s.opts.NodeID })
	if s.opts.JoinOnly || (hasLowerVoter && s.inherited == nil) {
		return nil, nil
	}
	if s.isStandalone.Load() {
		if err := pace.Sleep(ctx, standaloneDelay); err != nil {
			return nil, err
		}
	}
	self := raft.Server{Suffrage: raft.Voter, ID: s.serverID(), Address: s.transport.LocalAddr()}
	var logged time.Time
	for {
		decision, err := decideFounding(self, s.selfDescription(), s.probePeers(ctx))
		if s.learnedAddress() != "" { // a voter has called this node as a member
			return nil, nil
		}
		if decision.shared != "" {
			s.opts.Logger.Warn("this node founds no cluster, because a bootstrap server may stand for several controllers",
				"address", decision.shared, "do", foundingAdvice)
		}
		if err != nil || decision.missing == nil {
			return decision.voters, cmp.Or(err, ctx.Err()) // an interrupted probe proves nothing
		}
		missing := strings.Join(decision.missing, ", ")
		if time.Since(logged) > waitingLogInterval {
			logged = time.Now()
			s.opts.Logger.Info("waiting for all controllers: a new cluster starts only when all of them are reachable", "missing", missing, "do", askDoctor)
		}
		if err := pace.Sleep(ctx, formationInterval); err != nil {
			return nil, fmt.Errorf("%w: a new cluster starts only when all controllers are reachable; missing: %s", err, missing)
		}
	}
}

// decideFounding returns the decision of the empty node self, whose own response to a hello is own.
//
// The initial voter with the lowest id founds the cluster, once each of them has reported that it has none. A majority is not
// enough: the missing voter may be the one that has the data. If voters have inherited metadata (see Inherited), the voter
// with the newest copy founds it.
func decideFounding(self raft.Server, own helloResponse, peers []probedPeer) (foundingDecision, error) {
	if slices.ContainsFunc(peers, func(p probedPeer) bool { return p.err == nil && p.response.InCluster }) {
		return foundingDecision{}, nil
	}
	ownID, _ := parseServerID(self.ID)
	voters, candidates := []raft.Server{self}, []bootstrapCandidate{{ownID, own.Inherited}}
	var missing []string
	var ownEntry *probedPeer
	names := map[string]string{} // by configured address
	for _, p := range peers {
		if rejected, ok := errors.AsType[*protocol.Error](p.err); ok {
			return foundingDecision{}, rejected
		}
		if p.err != nil {
			if p.isInitial {
				missing = append(missing, describeMissingVoter(p.Voter, p.err))
			}
			continue
		}
		name := raft.ServerID(p.response.Name)
		node, _ := parseServerID(name)
		if p.response.IsStandalone && name != self.ID {
			// Each node listens before it asks, so of two that start together at least one sees the other.
			if node <= ownID {
				return foundingDecision{}, nil
			}
			missing = append(missing, p.Address+" (may found a cluster itself)")
		}
		if !p.isInitial {
			continue
		}
		names[p.Address] = cmp.Or(names[p.Address], p.response.Name)
		hasWrongID := p.NodeID >= 0 && node != p.NodeID
		switch {
		case names[p.Address] != p.response.Name:
			return foundingDecision{shared: p.Address}, nil
		case hasWrongID, node == ownID && name != self.ID:
			return foundingDecision{}, fmt.Errorf("the node at %s has id %d, which is not what the configuration says", p.Address, node)
		case name == self.ID:
			ownEntry = &p
		case !slices.ContainsFunc(voters, func(v raft.Server) bool { return v.ID == name }):
			candidates = append(candidates, bootstrapCandidate{node, p.response.Inherited})
			voters = append(voters, raft.Server{Suffrage: raft.Voter, ID: name, Address: nodeAddress(name, p.Address)})
		}
	}
	if missing != nil || ownEntry == nil {
		return foundingDecision{missing: missing}, nil
	}
	if len(voters) == 1 && !ownEntry.isLocal { // a load balancer may lead each controller to itself
		return foundingDecision{shared: ownEntry.Address}, nil
	}
	if founder, err := chooseFounder(candidates); err != nil || founder != ownID {
		return foundingDecision{}, err
	}
	return foundingDecision{voters: voters[:min(len(voters), maxVoters)]}, nil
}

// initialVoters returns the voters of a new cluster.
func (s *Store) initialVoters() []Voter {
	if len(s.opts.InitialVoters) > 0 {
		return s.opts.InitialVoters
	}
	return s.opts.Voters
}

// probePeers asks each initial voter and each configured controller once, at all its addresses.
func (s *Store) probePeers(ctx context.Context) []probedPeer {
	known := slices.Concat(s.opts.InitialVoters, s.opts.Voters)
	results := make([][]probedPeer, len(known))
	var asking sync.WaitGroup
	for i, v := range known {
		asking.Go(func() {
			addresses := s.resolve(ctx, v)
			results[i] = make([]probedPeer, len(addresses))
			for j, address := range addresses {
				p := &results[i][j]
				p.Voter, p.isInitial = v, i < len(s.initialVoters())
				if s.isSelf(v) && len(addresses) == 1 {
					p.response, p.isLocal = s.selfDescription(), true
					continue
				}
				asking.Go(func() { s.probePeer(ctx, address, p) })
			}
		})
	}
	asking.Wait()
	return slices.Concat(results...)
}

func (s *Store) probePeer(ctx context.Context, address string, p *probedPeer) {
	ctx, cancel := context.WithTimeout(ctx, s.opts.RequestTimeout)
	defer cancel()
	var conn net.Conn
	conn, p.response, p.err = s.links.dial(ctx, callLink, raft.ServerAddress(address))
	if p.err != nil {
		return
	}
	defer conn.Close()
	local, _, _ := net.SplitHostPort(conn.LocalAddr().String())
	remote, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	p.isLocal = local == remote || net.ParseIP(remote).IsLoopback()
}

// resolve returns the addresses at which to ask a configured controller. An entry without a node id may stand for several nodes.
func (s *Store) resolve(ctx context.Context, v Voter) []string {
	if v.NodeID >= 0 || s.opts.Resolve == nil {
		return []string{v.Address}
	}
	ctx, cancel := context.WithTimeout(ctx, s.opts.RequestTimeout)
	defer cancel()
	return s.opts.Resolve(ctx, v.Address)
}

// WouldFoundAgain reports whether the cluster has further voters, while the configuration names only this node. With an empty
// disk, the node would have no member to ask.
func (s *Store) WouldFoundAgain() bool {
	others, votes := s.otherVoters()
	return votes && len(others) > 0 && !s.knowsOtherVoters()
}
