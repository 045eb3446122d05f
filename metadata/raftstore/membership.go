package raftstore

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// maxVoters is the largest number of voters. Further nodes that want to vote join as non-voters.
	maxVoters = 5

	joinInterval        = 250 * time.Millisecond
	configChangeTimeout = 10 * time.Second
	joinTimeout         = time.Minute
)

// Voter is a node that keeps the metadata, according to the configuration.
type Voter struct {
	NodeID  int32 // -1 if only the address is known
	Address string
}

// configuredAddress returns the address that the configuration has for the node with this name in Raft, empty if none.
func (s *Store) configuredAddress(name string) string {
	node, _ := parseServerID(raft.ServerID(name))
	for _, v := range s.opts.Voters {
		if v.NodeID == node && node >= 0 {
			return v.Address
		}
	}
	return ""
}

// isSelf reports whether a voter of the configuration is this node.
func (s *Store) isSelf(v Voter) bool { return v.NodeID == s.opts.NodeID || v.Address == s.opts.Address }

// knowsOtherVoters reports whether the configuration names a voter besides this node.
func (s *Store) knowsOtherVoters() bool {
	return s.opts.Network != nil && slices.ContainsFunc(s.opts.Voters, func(v Voter) bool { return !s.isSelf(v) })
}

// sendHello connects to the node at an address and returns its description of itself.
func (s *Store) sendHello(ctx context.Context, address string) (helloResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, s.opts.RequestTimeout)
	defer cancel()
	conn, w, err := s.links.dial(ctx, callLink, raft.ServerAddress(address))
	if err != nil {
		return w, err
	}
	conn.Close()
	return w, nil
}

// selfDescription returns this node's description of itself, for hellos and their responses.
func (s *Store) selfDescription() helloResponse {
	image := s.Image()
	w := helloResponse{Name: string(s.serverID()), ClusterID: image.ClusterID(), Inherited: s.inherited,
		NewestLevel: s.opts.NewestLevel, History: s.history.get()}
	w.IsStandalone = s.isStandalone.Load() // read before InCluster, because it is cleared after that is set
	w.InCluster = s.inCluster.Load() || w.ClusterID != ""
	w.Origin = s.Origin() // read last, because it is set first
	if w.ClusterID != "" && !image.Recovery().IsZero() {
		w.ClusterID += recoveryMark + image.Recovery().String()
	}
	if w.ClusterID == "" {
		w.ClusterID = s.opts.ClusterID
	}
	if peerID := s.peerClusterID.Load(); peerID != nil && image.ClusterID() == "" {
		w.ClusterID = *peerID
	}
	return w
}

// recoveryMark separates the id of a cluster from the id of its last recovery (see [Stopped.Recover]), if there was one.
// Nodes with metadata from before the recovery must not join the cluster, because they could bring back entries that are not
// in the recovered copy.
const recoveryMark = "/"

// stripRecoverySuffix strips the recovery suffix from a cluster id.
func stripRecoverySuffix(id string) string {
	id, _, _ = strings.Cut(id, recoveryMark)
	return id
}

// adoptRecoveryID lets a node without metadata adopt the recovery id from another node's response.
func (s *Store) adoptRecoveryID(other helloResponse) {
	us := s.selfDescription()
	if s.log.IsEmpty() && us.ClusterID != other.ClusterID && stripRecoverySuffix(us.ClusterID) == stripRecoverySuffix(other.ClusterID) {
		s.peerClusterID.Store(&other.ClusterID)
	}
}

// joinRequest asks the leader to add the sender to the cluster, or to record its new address.
type joinRequest struct {
	Name    string
	Address string // host and port
	Votes   bool
	// HasMetadata is true if the sender started with Raft state on its disk, so it is or was a member.
	HasMetadata bool
	NewestLevel metadata.Level // the highest level that the sender can read
	History     string         // see history.go
}

// joinReply is the reply to a joinRequest.
type joinReply struct {
	Leader       string // the leader's address, if the request went to a node that is not the leader
	VoteWithheld bool   // see errVoteWithheld; the sender goes on asking
}

// join asks the leader to add this node to the cluster, and repeats the request until Raft's configuration lists the node
// with its current address and, if it is to vote, as a voter. It asks at least once, which also notifies the leader that the
// node is up.
func (s *Store) join() {
	var logged time.Time
	for responded := false; ; {
		if s.isMember() && (responded || s.IsLeader()) {
			s.inCluster.Store(true)
			if err := s.log.FinishRejoin(); err != nil {
				s.opts.Logger.Warn("cannot remove the discarded metadata", "err", err)
			}
			return
		}
		if s.isAlone() && !s.IsLeader() { // the only member will become leader shortly
			select {
			case <-s.closing:
				return
			case <-time.After(joinInterval):
			}
			continue
		}
		err := s.askToJoin()
		var rejected *protocol.Error
		// ErrBrokerNotAvailable is not a final rejection. The other nodes may still believe that the node that was previously
		// at this address is the leader. They will elect a new one.
		isRejected := errors.As(err, &rejected) && rejected.Code != protocol.ErrBrokerNotAvailable
		// Until the leader has responded, this node may have been removed from the cluster without knowing it.
		responded = err == nil || isRejected
		if isRejected {
			if time.Since(logged) > waitingLogInterval {
				logged = time.Now()
				s.opts.Logger.Error("the cluster rejected this node's request to join", "err", rejected)
			}
			s.finishStart(rejected) // makes Open fail, if it has not returned yet
			if rejected.Code == protocol.ErrUnsupportedVersion {
				s.reportFatal(rejected) // a node that was removed gets no entry that would make it exit
			}
		}
		select {
		case <-s.closing:
			return
		case <-time.After(joinInterval):
		}
	}
}

// isMember reports whether Raft's configuration lists this node at its current address. If the node wants to vote and
// there are fewer than maxVoters voters, it must also be listed as a voter.
func (s *Store) isMember() bool {
	votes, voters := false, 0
	known := false
	for _, server := range s.servers() {
		if server.Suffrage == raft.Voter {
			voters++
		}
		if server.ID == s.serverID() {
			known, votes = server.Address == s.transport.LocalAddr(), server.Suffrage == raft.Voter
		}
	}
	return known && (votes || !s.opts.Votes || voters >= maxVoters)
}

func (s *Store) askToJoin() error {
	request := joinRequest{Name: string(s.serverID()), Address: s.opts.Address, Votes: s.opts.Votes, HasMetadata: s.hadState,
		NewestLevel: s.opts.NewestLevel, History: s.history.get()}
	ctx, cancel := context.WithTimeout(s.links.ctx, joinTimeout)
	defer cancel()
	if s.IsLeader() {
		return s.addNode(ctx, request)
	}
	body := appendValue(nil, reflect.ValueOf(&request).Elem())
	var failures joinFailures
	addresses := s.joinAddresses(ctx)
	for i, limit := 0, 2*len(addresses)+2; i < min(len(addresses), limit); i++ {
		reply, err := s.links.call(ctx, addresses[i], joinProcedure, body)
		if err != nil {
			failures.add(err, false)
			continue
		}
		if rejected, ok := errors.AsType[*protocol.Error](reply.Err); ok && rejected.Code != protocol.ErrInconsistentClusterID {
			return rejected
		}
		var out joinReply
		err = reply.Err
		if err == nil {
			err = decodeValue(reply.Body, &out)
		}
		switch {
		case err != nil:
			failures.add(err, true)
		case out.VoteWithheld:
			return errVoteWithheld
		case out.Leader == "":
			_, hostPort := splitAddress(addresses[i])
			s.learned.Store(&hostPort) // a node without an address has to park connections at the leader
			return nil
		default:
			failures.add(protocol.ErrNotController, true)
			addresses = append(addresses, raft.ServerAddress(out.Leader))
		}
	}
	_, votes := s.otherVoters()
	return failures.result(joiner{hasMetadata: !s.log.IsEmpty(), votes: votes, isRecovered: !s.Image().Recovery().IsZero()})
}

// joinAddresses returns where this node asks to join: at the leader, and then at each other controller that it knows.
func (s *Store) joinAddresses(ctx context.Context) (addresses []raft.ServerAddress) {
	if leader := s.leaderAddress(); leader != "" {
		addresses = append(addresses, leader)
	}
	known := s.voterAddresses()
	for _, v := range s.opts.Voters {
		known = append(known, s.resolve(ctx, v)...)
	}
	for _, address := range known {
		if address != s.opts.Address && !slices.Contains(addresses, raft.ServerAddress(address)) {
			addresses = append(addresses, raft.ServerAddress(address))
		}
	}
	return addresses
}

// serveJoin handles a joinRequest.
func serveJoin(ctx context.Context, s *Store, _ string, body []byte) ([]byte, error) {
	var request joinRequest
	if err := decodeValue(body, &request); err != nil {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "%v", err)
	}
	var out joinReply
	if !s.IsLeader() {
		out.Leader = string(s.leaderAddress())
		if out.Leader == "" {
			return nil, protocol.ErrNotController
		}
	} else {
		err := s.addNode(ctx, request)
		out.VoteWithheld = errors.Is(err, errVoteWithheld)
		if err != nil && !out.VoteWithheld {
			return nil, err
		}
		s.tracker.announceToNewNode(raft.ServerID(request.Name))
	}
	return appendValue(nil, reflect.ValueOf(&out).Elem()), nil
}

// addNode adds a node to the cluster. The node starts as a non-voter and becomes a voter once it has the whole log, so that
// commits never wait for it. A node that comes back with a new disk replaces the old member with the same node id, unless
// that member still responds. returning.go describes what happens to a node that was removed.
func (s *Store) addNode(ctx context.Context, r joinRequest) error {
	s.admitting.Lock()
	defer s.admitting.Unlock()
	id := raft.ServerID(r.Name)
	node, _ := parseServerID(id)
	if node < 0 || (r.Address == "" && r.Votes) {
		return protocol.Errorf(protocol.ErrInvalidRequest, "%q at %q is not a valid node.", r.Name, r.Address)
	}
	if err := s.checkJoiningLevel(r); err != nil {
		return err
	}
	if s.history.differs(r.History) { // the connection may be older than this node's history id
		return s.otherHistoryError(r.Name)
	}
	if err := s.drainIfRemoved(ctx, node, r); err != nil {
		return err
	}
	address := nodeAddress(id, r.Address)
	known, voters := raft.Server{}, 0
	for _, server := range s.servers() {
		if other, _ := parseServerID(server.ID); other == node && server.ID != id {
			if err := s.removeOldIdentity(ctx, server, r); err != nil {
				return err
			}
			continue
		}
		if server.ID == id {
			known = server
		}
		if server.Suffrage == raft.Voter {
			voters++
		}
	}
	isVoter := known.ID == id && known.Suffrage == raft.Voter
	if isVoter && known.Address != address {
		_, before := splitAddress(known.Address)
		s.opts.Logger.Info("the address of a controller has changed", "node", node, "address", r.Address, "before", before)
		return s.awaitConfigChange(s.raft.AddVoter(id, address, 0, configChangeTimeout))
	}
	if !isVoter && known.Address != address {
		s.opts.Logger.Info("a node joins the cluster", "node", node, "address", r.Address)
		if err := s.awaitConfigChange(s.raft.AddNonvoter(id, address, 0, configChangeTimeout)); err != nil {
			return err
		}
	}
	if isVoter || !r.Votes || voters >= maxVoters {
		return nil
	}
	if r.HasMetadata && slices.Contains(s.Image().DrainedBrokers(), node) {
		return errVoteWithheld
	}
	wanted := s.Image().Version()
	reply, err := s.links.call(ctx, address, serveProcedure, appendValue(nil, reflect.ValueOf(&wanted).Elem()))
	if err != nil || reply.Err != nil {
		return protocol.ErrRequestTimedOut // the joining node will retry
	}
	return s.awaitConfigChange(s.raft.AddVoter(id, address, 0, configChangeTimeout))
}

// removeOldIdentity removes a node's old identity, from before its disk was replaced, from Raft's configuration. It returns an error
// if the old node still responds.
func (s *Store) removeOldIdentity(ctx context.Context, old raft.Server, r joinRequest) error {
	node, _ := parseServerID(old.ID)
	_, hostPort := splitAddress(old.Address)
	_, err := s.sendHello(ctx, string(old.Address)) // the address includes the name, so only the old node can accept
	if old.ID == s.serverID() || err == nil {
		return protocol.Errorf(protocol.ErrDuplicateBrokerRegistration, "Node id %d is taken by the node at %s.", node, hostPort)
	}
	s.opts.Logger.Warn("a node has rejoined with a different disk", "node", node, "address", r.Address)
	return s.removeServer(old.ID)
}

// removeServer reports the removal first, because a change that times out may still take effect.
func (s *Store) removeServer(id raft.ServerID) error {
	if s.opts.OnRemoval != nil {
		node, _ := parseServerID(id)
		s.opts.OnRemoval(node)
	}
	return s.awaitConfigChange(s.raft.RemoveServer(id, 0, configChangeTimeout))
}

// removeNodeRequest asks the leader to remove a node from the cluster.
type removeNodeRequest struct {
	Node      int32
	Directory protocol.UUID // the node's directory id; zero matches any
}

var errNodeRuns = protocol.Errorf(protocol.ErrInvalidRequest, "The node is running: it can be removed when it has been stopped.")

// RemoveVoter implements metadata.QuorumStore.
func (s *Store) RemoveVoter(ctx context.Context, node int32, directory protocol.UUID) error {
	return s.removeNode(ctx, removeNodeRequest{node, directory})
}

// removeNode removes a node that is gone for good from the cluster, so that it no longer counts for majorities. If it
// comes back, it is drained and has no vote; see returning.go.
func (s *Store) removeNode(ctx context.Context, r removeNodeRequest) error {
	if s.IsLeader() {
		return s.removeNodeAsLeader(ctx, r)
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	reply, err := s.links.call(ctx, s.leaderAddress(), removeProcedure, appendValue(nil, reflect.ValueOf(&r).Elem()))
	if err != nil {
		return protocol.ErrRequestTimedOut
	}
	return reply.Err
}

// serveRemove handles a removal request from another node.
func serveRemove(ctx context.Context, s *Store, _ string, body []byte) ([]byte, error) {
	var r removeNodeRequest
	if err := decodeValue(body, &r); err != nil {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "%v", err)
	}
	if !s.IsLeader() {
		return nil, protocol.ErrNotController
	}
	return nil, s.removeNodeAsLeader(ctx, r)
}

func (s *Store) removeNodeAsLeader(ctx context.Context, r removeNodeRequest) error {
	s.admitting.Lock()
	defer s.admitting.Unlock()
	var names []string
	found := false
	for _, server := range s.servers() {
		node, directory := parseServerID(server.ID)
		names = append(names, formatReplicaKey(node, directory))
		if node != r.Node || (!r.Directory.IsZero() && directory != r.Directory) {
			continue
		}
		if server.ID == s.serverID() {
			return errNodeRuns
		}
		if _, err := s.sendHello(ctx, string(server.Address)); err == nil {
			return errNodeRuns
		}
		found = true
		s.opts.Logger.Info("a node is permanently removed from the cluster", "node", node)
		if err := s.removeServer(server.ID); err != nil {
			return err
		}
	}
	if !found {
		return protocol.Errorf(protocol.ErrVoterNotFound, "Cannot remove voter %s from the set of voters [%s]",
			formatReplicaKey(r.Node, r.Directory), strings.Join(names, ", "))
	}
	return nil
}

// formatReplicaKey formats a voter as Apache Kafka does.
func formatReplicaKey(node int32, directory protocol.UUID) string {
	return fmt.Sprintf("ReplicaKey(id=%d, directoryId=%s)", node, directory)
}

// awaitConfigChange waits for a change of Raft's configuration to complete.
func (s *Store) awaitConfigChange(future raft.IndexFuture) error {
	if err := s.await(future); err != nil {
		s.opts.Logger.Warn("the nodes of the cluster cannot be changed", "err", err)
		return protocol.ErrRequestTimedOut // the change may have been applied; the caller retries
	}
	return s.noteConfiguration()
}

// servers returns the configuration that Raft uses: the latest in the log.
func (s *Store) servers() []raft.Server { return s.raft.GetConfiguration().Configuration().Servers }

// noteConfiguration records whether this node is the only member, and sets how many log entries Raft keeps after a
// snapshot so that other nodes can catch up.
func (s *Store) noteConfiguration() error {
	servers := s.servers()
	s.alone.Store(len(servers) == 1 && servers[0].ID == s.serverID())
	if s.opts.OnMembers != nil {
		s.opts.OnMembers(s.isAlone())
	}
	return s.setTrailingLogs(s.trailingLogs())
}
