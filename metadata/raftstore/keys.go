package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/hashicorp/raft"
)

// nodeKeysTimeout is how long the leader waits for the keys of a node. It leaves time for the response to the asking node.
const nodeKeysTimeout = commandTimeout - 5*time.Second

// RequireKey returns an error if this node lacks the cluster's key. After it has returned nil, no locked image is published: the
// store fails instead. A node must call it before it serves.
//
// A node with keys first waits for the newest metadata, because its own copy may be from before a rotation.
func (s *Store) RequireKey(ctx context.Context) error {
	for s.opts.Controller.OperatorKeys != nil {
		attempt, cancel := context.WithTimeout(ctx, waitingLogInterval)
		err := s.CatchUp(attempt)
		cancel()
		if err == nil {
			break
		}
		if ctx.Err() != nil || !errors.Is(err, protocol.ErrRequestTimedOut) {
			return cmp.Or(ctx.Err(), err)
		}
		s.opts.Logger.Warn("waiting for the controller, to learn which key the cluster uses", "err", cmp.Or(s.Image().CheckUnlocked(), err))
	}
	s.machine.mu.Lock()
	defer s.machine.mu.Unlock()
	s.machine.needsKey = true
	return s.machine.locked
}

// mayPublish stops the machine if the image is locked and the node may be serving.
func (m *stateMachine) mayPublish(image *metadata.Image) bool {
	locked := image.CheckUnlocked()
	m.mu.Lock()
	m.locked = locked
	isFatal := locked != nil && m.needsKey
	m.mu.Unlock()
	if isFatal {
		_ = m.failPermanently(locked)
	}
	return !isFatal
}

// RotateKey implements metadata.KeyCommands.
func (s *Store) RotateKey(ctx context.Context, r metadata.KeyRotation) error {
	if r.Topic == "" {
		status, err := s.KeyStatus(ctx)
		if err != nil {
			return err
		}
		next, err := status.NextKey()
		if err != nil {
			return protocol.Errorf(protocol.ErrInvalidRequest, "%v", err)
		}
		if next != r.OperatorKey {
			return protocol.Errorf(protocol.ErrInvalidRequest, "The first key of the nodes is %s, and another was asked for.", next)
		}
	}
	_, err := rotateKeyCommand.run(ctx, s, r)
	if err == nil && r.Topic == "" && !r.ValidateOnly {
		_, _ = s.KeyStatus(ctx) // for its snapshots; the rotation has happened even if it fails
	}
	return err
}

// KeyStatus implements metadata.KeyCommands. It asks the leader, which can reach all nodes.
func (s *Store) KeyStatus(ctx context.Context) (status metadata.KeyStatus, err error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	if err := s.CatchUp(ctx); err != nil {
		return status, err
	}
	if s.links == nil || s.IsLeader() {
		return s.collectKeyStatus(ctx), nil
	}
	reply, err := s.links.call(ctx, s.leaderAddress(), keyStatusProcedure, nil)
	if err != nil {
		return status, protocol.ErrRequestTimedOut
	}
	if reply.Err != nil {
		return status, reply.Err
	}
	err = decodeValue(reply.Body, &status)
	return status, err
}

func serveKeyStatus(ctx context.Context, s *Store, _ string, _ []byte) ([]byte, error) {
	if !s.IsLeader() {
		return nil, protocol.ErrNotController
	}
	status := s.collectKeyStatus(ctx)
	return appendValue(nil, reflect.ValueOf(&status).Elem()), nil
}

// collectKeyStatus asks all members of the cluster. It also lists the brokers that are no members, as those of imported metadata are.
func (s *Store) collectKeyStatus(ctx context.Context) metadata.KeyStatus {
	ctx, cancel := context.WithTimeout(ctx, nodeKeysTimeout)
	defer cancel()
	image, servers := s.Image(), s.servers()
	version := image.Version()
	body := appendValue(nil, reflect.ValueOf(&version).Elem())
	nodes := make([]metadata.NodeKeys, len(servers))
	var asking sync.WaitGroup
	for i, server := range servers {
		asking.Go(func() {
			if server.ID == s.serverID() {
				nodes[i] = s.readKeys(ctx, version)
			} else if reply, err := s.links.call(ctx, server.Address, nodeKeysProcedure, body); err != nil {
				nodes[i].Problem = metadata.NoResponse
			} else if reply.Err != nil || decodeValue(reply.Body, &nodes[i]) != nil {
				nodes[i] = metadata.NodeKeys{Problem: "its response cannot be used"}
			}
			nodes[i].Node, _ = parseServerID(server.ID)
		})
	}
	asking.Wait()
	for _, b := range image.Brokers() {
		if !slices.ContainsFunc(nodes, func(n metadata.NodeKeys) bool { return n.Node == b.ID }) {
			nodes = append(nodes, metadata.NodeKeys{Node: b.ID, Problem: "it is registered as a broker, and has not joined the cluster"})
		}
	}
	slices.SortFunc(nodes, func(a, b metadata.NodeKeys) int { return cmp.Compare(a.Node, b.Node) })
	return metadata.KeyStatus{InUse: image.OperatorKey(), Nodes: nodes}
}

func serveNodeKeys(ctx context.Context, s *Store, _ string, body []byte) ([]byte, error) {
	var version int64
	if err := decodeValue(body, &version); err != nil {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "%v", err)
	}
	own := s.readKeys(ctx, version)
	return appendValue(nil, reflect.ValueOf(&own).Elem()), nil
}

// readKeys returns the keys of this node, once it needs no other key than the one of the given version.
func (s *Store) readKeys(ctx context.Context, version int64) metadata.NodeKeys {
	var own metadata.NodeKeys
	var checking sync.WaitGroup
	if s.opts.StartProblems != nil { // at the same time, because both may wait for the key command
		checking.Go(func() { own.StartProblems = s.opts.StartProblems(ctx) })
	}
	ring, err := s.opts.Controller.OperatorKeys.Read(ctx)
	if err == nil {
		err = s.snapshotWithPresentKey(ctx, version)
	}
	checking.Wait()
	if err != nil {
		own.Problem = err.Error()
		return own
	}
	own.Keys = ring.IDs()
	return own
}

// snapshotWithPresentKey replaces a snapshot from before the last rotation. A restarted node has only its snapshot until the leader
// has logged in, and a locked one has no SCRAM users.
func (s *Store) snapshotWithPresentKey(ctx context.Context, version int64) error {
	if err := s.machine.waitForVersion(ctx, version); err != nil {
		return errors.New("its metadata is behind")
	}
	key := s.Image().OperatorKey()
	if key == "" || s.snapshotKey.Load() == key {
		return nil
	}
	if err := s.await(s.raft.Snapshot()); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return fmt.Errorf("it cannot write a snapshot of the metadata: %w", err)
	}
	s.snapshotKey.Store(key)
	return nil
}
