package raftstore

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/hashicorp/raft"
)

// A controller that was removed from the quorum can start again, for example when its machine reboots. It must not get a vote by
// that accident, because the operator may switch the machine off at any time. So the leader marks it as drained, and it gets
// no vote and no replicas while it is drained. A node with an empty disk is a new node, whatever its id.
//
// A node that is only a broker returns unmarked, as in Apache Kafka. Kubernetes starts it on its old volume when a cluster shrinks
// and grows, and no operator for Kafka would remove the mark.

// errVoteWithheld means that a node is a member of the cluster, but gets no vote while it is drained.
var errVoteWithheld = errors.New("a drained node gets no vote")

// drainIfRemoved marks a joining controller as drained if it was removed from the cluster. The leader calls it before it adds the
// node: only a member learns who the leader is, so the node's broker cannot register before the mark is committed.
func (s *Store) drainIfRemoved(ctx context.Context, node int32, r joinRequest) error {
	isMember := slices.ContainsFunc(s.servers(), func(server raft.Server) bool {
		id, _ := parseServerID(server.ID)
		return id == node
	})
	isReturningController := !isMember && r.HasMetadata && r.Votes
	if !isReturningController {
		return nil
	}
	if s.CatchUp(ctx) != nil { // a new leader may not have applied the removal yet
		return protocol.ErrRequestTimedOut // the joining node will retry
	}
	if isInUse(s.Image(), node) {
		return nil
	}
	value := strconv.Itoa(int(node))
	results, err := s.IncrementalAlterConfigs(ctx, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
		Resource: metadata.ConfigResource{Type: metadata.BrokerResource},
		Changes:  []metadata.ConfigChange{{Name: metadata.DrainedBrokersKey, Op: metadata.ConfigAppend, Value: &value}},
	}}})
	if err != nil {
		return protocol.ErrRequestTimedOut
	}
	if results[0].Err != nil {
		return results[0].Err
	}
	s.opts.Logger.Warn("a node that was removed has started again. It is drained and has no vote", "node", node,
		"do", "stop it and run "+suggest.Command("barnabas cluster remove %s --execute", value).String()+" again, or use it with `"+metadata.UndrainCommand+"`")
	return nil
}

// isInUse reports whether a node is registered as a broker, or has replicas assigned.
func isInUse(m *metadata.Image, node int32) bool {
	for t := range m.Topics() {
		for _, p := range t.Partitions {
			if p.HasReplica(node) {
				return true
			}
		}
	}
	return m.Broker(node) != nil
}
