package raftstore

import (
	"cmp"
	"context"
	"errors"
	"net"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/protocol"
)

// When a process dies, its machine closes its connections and refuses new ones at once. So nodes need not wait for a timeout:
//
//  1. A node sees the end of a connection that another node has opened. It goes on only if one of the two leads Raft.
//  2. It connects to the other node's listeners. It goes on only if all of them refuse. A slow or frozen process accepts, and a
//     silent machine does not respond; both are left to the timeouts.
//  3. It asks other nodes to try the same. Those that are refused too are its witnesses.
//  4. If the node that is gone led Raft, a majority of the voters must have been refused. The one with the longest log starts an
//     election at once.
//  5. The leader needs one witness to fence the broker, see [controller.Controller.FenceCrashed].
//
// A firewall that rejects connections looks the same. Raft and the controller stay correct after a wrong guess: it costs an election.

// maxWitnesses is how many nodes are asked. It is enough for a majority of nine voters.
const maxWitnesses = 7

// suspects has the nodes that this node is checking, so that the many connections of one node start one check at a time.
type suspects struct {
	mu     sync.Mutex
	again  map[raft.ServerID]bool // true if a further connection has ended during the check
	closed bool
	checks sync.WaitGroup
}

// start calls check in a goroutine. If one is under way for the node, check is called again after it.
func (s *suspects) start(node raft.ServerID, check func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.again == nil {
		s.again = map[raft.ServerID]bool{}
	}
	_, isRunning := s.again[node]
	s.again[node] = true
	if isRunning || s.closed {
		return
	}
	s.checks.Go(func() {
		for s.takeTurn(node) {
			check()
		}
	})
}

func (s *suspects) takeTurn(node raft.ServerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.again[node] || s.closed {
		delete(s.again, node)
		return false
	}
	s.again[node] = false
	return true
}

// close waits for the checks that are under way, and allows no others.
func (s *suspects) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.checks.Wait()
}

// noteLostConnection is step 1.
func (s *Store) noteLostConnection(name string) {
	if s.opts.IsRefused != nil && s.running.Load() != nil {
		s.suspects.start(raft.ServerID(name), func() { s.checkForCrash(raft.ServerID(name)) })
	}
}

// checkForCrash is steps 2 to 5.
func (s *Store) checkForCrash(suspect raft.ServerID) {
	since, term := s.now(), s.raft.CurrentTerm()
	id, _ := parseServerID(suspect)
	broker := s.Image().Broker(id)
	_, leader := s.raft.LeaderWithID()
	if leader != suspect && (leader != s.serverID() || broker == nil || broker.Fenced) {
		return
	}
	ctx, cancel := context.WithTimeout(s.links.ctx, s.opts.RequestTimeout)
	defer cancel()
	own := s.probe(ctx, suspect)
	if !own.IsRefused {
		return
	}
	witnesses := s.findWitnesses(ctx, suspect, leader == suspect)
	if len(witnesses) == 0 {
		return
	}
	if (leader == suspect && (!mayCampaign(s.servers(), own, witnesses) || !s.campaign(term))) || broker == nil {
		return
	}
	for ctx.Err() == nil && s.raft.State() != raft.Follower {
		err := s.run(ctx, false, func(c *decider, m *image, _ int64) (records, error) {
			return c.FenceCrashed(m, id, broker.Epoch, since), nil
		})
		if !errors.Is(err, protocol.ErrNotController) {
			return
		}
		time.Sleep(time.Millisecond) // the election is under way
	}
}

// probeResult is what one node has found when it connected to a suspect.
type probeResult struct {
	Node      string // the node that has tried
	IsRefused bool
	LastIndex uint64 // of that node's log
}

// probe connects to each listener of a node that other nodes use.
func (s *Store) probe(ctx context.Context, suspect raft.ServerID) probeResult {
	result := probeResult{Node: string(s.serverID()), LastIndex: s.raft.LastIndex()}
	servers := s.servers()
	i := slices.IndexFunc(servers, func(server raft.Server) bool { return server.ID == suspect })
	if i < 0 || s.opts.IsRefused == nil {
		return result
	}
	var addresses []string
	if name, hostPort := splitAddress(servers[i].Address); hostPort != "" {
		addresses = append(addresses, s.links.addresses(name, hostPort)[0])
	}
	id, _ := parseServerID(suspect)
	if broker := s.Image().Broker(id); broker != nil {
		e, ok := broker.Endpoint(s.opts.BrokerListener)
		// A dedicated controller does not know that name. If the broker has only one listener, other nodes must use that one.
		if s.opts.BrokerListener == "" && len(broker.Endpoints) == 1 {
			e, ok = broker.Endpoints[0], true
		}
		if ok {
			addresses = append(addresses, net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))))
		}
	}
	result.IsRefused = len(addresses) > 0 && !slices.ContainsFunc(addresses, func(a string) bool { return !s.opts.IsRefused(ctx, a) })
	return result
}

// serveProbe probes a node for another one.
func serveProbe(ctx context.Context, s *Store, _ string, body []byte) ([]byte, error) {
	var suspect string
	if err := decodeValue(body, &suspect); err != nil {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "%v", err)
	}
	result := s.probe(ctx, raft.ServerID(suspect))
	return appendValue(nil, reflect.ValueOf(&result).Elem()), nil
}

// findWitnesses asks other nodes, voters first, and returns those that the suspect refuses too. It returns with the first one, unless
// all is set.
func (s *Store) findWitnesses(ctx context.Context, suspect raft.ServerID, all bool) (witnesses []probeResult) {
	timeout := s.opts.RequestTimeout // the leader has no faster way to fence a broker
	if all {
		timeout = s.raft.ReloadableConfig().HeartbeatTimeout / 2 // then Raft's own election is as fast
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	asked := slices.DeleteFunc(s.otherServers(), func(server raft.Server) bool { return server.ID == suspect || (all && server.Suffrage != raft.Voter) })
	slices.SortStableFunc(asked, func(a, b raft.Server) int { return cmp.Compare(a.Suffrage, b.Suffrage) })
	asked = asked[:min(len(asked), maxWitnesses)]
	name := string(suspect)
	body := appendValue(nil, reflect.ValueOf(&name).Elem())
	results := make(chan probeResult, len(asked))
	for _, server := range asked {
		s.suspects.checks.Go(func() {
			var result probeResult
			if reply, err := s.links.call(ctx, server.Address, probeProcedure, body); err != nil || reply.Err != nil || decodeValue(reply.Body, &result) != nil {
				result = probeResult{}
			}
			result.Node = string(server.ID)
			results <- result
		})
	}
	for range asked {
		if result := <-results; result.IsRefused {
			witnesses = append(witnesses, result)
			if !all {
				break
			}
		}
	}
	return witnesses
}

// mayCampaign reports whether the node with the result own is the one that replaces a crashed leader. The witnesses are voters. Two
// candidates would split the votes, and one with a shorter log would get none.
func mayCampaign(servers []raft.Server, own probeResult, witnesses []probeResult) bool {
	voters := slices.DeleteFunc(slices.Clone(servers), func(server raft.Server) bool { return server.Suffrage != raft.Voter })
	isVoter := slices.ContainsFunc(voters, func(server raft.Server) bool { return string(server.ID) == own.Node })
	return isVoter && 1+len(witnesses) > len(voters)/2 && !slices.ContainsFunc(witnesses, func(w probeResult) bool {
		return cmp.Or(cmp.Compare(w.LastIndex, own.LastIndex), cmp.Compare(own.Node, w.Node)) > 0
	})
}

// campaign starts an election, unless there has been one since the given term, and reports whether it did. It sends this node the
// message with which a leader hands over, because the voters grant such a candidate their votes although they still know a leader.
func (s *Store) campaign(term uint64) bool {
	if s.raft.CurrentTerm() != term || s.raft.State() != raft.Follower {
		return false
	}
	s.opts.Logger.Warn("the leader of the metadata quorum has closed its connections and refuses new ones, starting an election")
	request := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(s.serverID())}}
	return s.network.TimeoutNow(s.serverID(), s.network.LocalAddr(), request, new(raft.TimeoutNowResponse)) == nil
}
