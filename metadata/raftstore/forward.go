package raftstore

import (
	"context"
	"errors"
	"reflect"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// leaderRetryInterval is how long a command waits before it looks for the leader again.
	leaderRetryInterval = 20 * time.Millisecond
	// commandTimeout limits the duration of every command, even if the caller sets no deadline.
	commandTimeout = 30 * time.Second
	// lateResponseWait is how long a leader that was replaced gets to report the result of a command that cannot be repeated.
	lateResponseWait = 3 * time.Second
	// urgentWait is how long an urgent result waits for its image.
	urgentWait = 250 * time.Millisecond
	// maxCommandsUnderWay is how many commands of one lane a node of a cluster runs at once. That bounds its connections to the
	// leader. It also bounds the leader's batches, and so the time for which the deciding goroutine reads no heartbeats.
	maxCommandsUnderWay = 16
	// minCommandTime is the time that a command needs after it has got its turn; see Store.awaitTurn.
	minCommandTime = 2 * time.Second
)

// errStale rejects a client's change at a stale broker, which may have authorized it by a permission that was revoked.
var errStale = protocol.Errorf(protocol.ErrNotController, "The metadata of this broker stays behind. Ask another broker.")

// run executes the command on the leader. When it returns, this node's image includes the state on which the result is
// based.
func (c *command[In, Out]) run(ctx context.Context, s *Store, in In) (Out, error) {
	if s.links == nil {
		return c.decideHere(ctx, s, in)
	}
	var nothing Out
	if c.isClientChange && s.IsStale() {
		return nothing, errStale
	}
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	endTurn, err := s.awaitTurn(ctx, c.lane())
	if err != nil {
		return nothing, err
	}
	defer endTurn()
	for {
		out, err := c.sendToLeader(ctx, s, in)
		if !errors.Is(err, protocol.ErrNotController) {
			return out, err
		}
		select { // the command was not applied, so retry when there is a new leader
		case <-ctx.Done():
			return nothing, protocol.ErrRequestTimedOut
		case <-s.closing:
			return nothing, metadata.ErrClosed
		case <-time.After(leaderRetryInterval):
		}
	}
}

func (c *command[In, Out]) lane() lane {
	switch {
	case c.isClientChange:
		return clientLane
	case c.isHeartbeat:
		return heartbeatLane
	}
	return nodeLane
}

// awaitTurn waits until fewer than maxCommandsUnderWay commands of the lane are running. Commands get their turns in the order of
// their arrival. ctx must have a deadline.
//
// Under a lasting overload, the oldest command is always about to time out. It would lose its connection in the middle of its call,
// and so would each one after it. So a command gives up its place while it still has some time left.
func (s *Store) awaitTurn(ctx context.Context, l lane) (end func(), err error) {
	turns := s.turns[l]
	end = func() { <-turns }
	select {
	case turns <- struct{}{}:
		return end, nil
	default:
	}
	deadline, _ := ctx.Deadline()
	left := time.Until(deadline)
	tooLate := time.NewTimer(left - min(left/2, minCommandTime))
	defer tooLate.Stop()
	select {
	case turns <- struct{}{}:
		return end, nil
	case <-s.closing:
		return nil, metadata.ErrClosed
	case <-tooLate.C:
	case <-ctx.Done():
	}
	return nil, protocol.ErrRequestTimedOut
}

// CatchUp returns when this node's image contains everything that was committed before the call. A node that has just
// started may have an old state on its disk, and a leader may have been replaced without knowing it.
func (s *Store) CatchUp(ctx context.Context) error {
	_, err := readBarrierCommand.run(ctx, s, readBarrier{})
	return err
}

// sendToLeader sends the command to the current leader. ErrNotController means that the command was not applied, or may be repeated.
func (c *command[In, Out]) sendToLeader(ctx context.Context, s *Store, in In) (out Out, err error) {
	address, id := s.raft.LeaderWithID()
	if c.isForStaleNode != nil {
		reported, term := s.voters.reportedLeader()
		if term > s.raft.CurrentTerm() || (term > 0 && id == "") {
			name, _ := splitAddress(reported)
			address, id = reported, raft.ServerID(name)
		}
	}
	if id == s.serverID() {
		return c.decideHere(ctx, s, in)
	}
	if id == "" {
		return out, protocol.ErrNotController
	}
	if ctx.Err() != nil {
		return out, protocol.ErrRequestTimedOut
	}
	body := appendValue(nil, reflect.ValueOf(&in).Elem())
	if len(body) > maxCommandBytes {
		return out, errTooLarge
	}
	call, cancel := s.untilReplaced(ctx, id, c.isRepeatable)
	defer cancel()
	reply, err := s.links.callDirectly(call, callTarget{s.links.route(address), c.lane()}, c.number, body)
	isForSuccessor := err != nil && c.isRepeatable && call.Err() != nil
	if errors.Is(err, errNotSent) || isForSuccessor {
		s.opts.Logger.Debug("cannot reach the controller", "controller", id, "err", err)
		return out, protocol.ErrNotController
	}
	if err != nil {
		return out, protocol.ErrRequestTimedOut // the command may have been applied
	}
	var result Out
	if reply.Err == nil {
		if err := decodeValue(reply.Body, &result); err != nil {
			s.opts.Logger.Error("cannot read the controller's response", "controller", id, "err", err)
			return out, protocol.ErrUnknownServerError
		}
	}
	if c.isForStaleNode != nil && c.isForStaleNode(result) {
		return result, nil
	}
	if c.isUrgent != nil && c.isUrgent(result) {
		brief, cancel := context.WithTimeout(ctx, urgentWait)
		defer cancel()
		return result, s.machine.waitForVersion(brief, reply.Version)
	}
	if err := s.machine.waitForVersion(ctx, reply.Version); err != nil {
		return out, err
	}
	return result, reply.Err
}

// untilReplaced returns the context for a call to a leader. It ends when another node has been elected: a leader that hangs closes no
// connection. A call that takes the usual time starts no goroutine.
func (s *Store) untilReplaced(ctx context.Context, leader raft.ServerID, isRepeatable bool) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	term, interval := s.raft.CurrentTerm(), s.opts.HeartbeatTimeout/10
	isReplaced := func() bool {
		_, now := s.raft.LeaderWithID()
		return now != "" && now != leader && s.raft.CurrentTerm() > term
	}
	watch := time.AfterFunc(interval, func() {
		defer cancel()
		for !isReplaced() && ctx.Err() == nil {
			_ = pace.Sleep(ctx, interval)
		}
		if !isRepeatable {
			_ = pace.Sleep(ctx, lateResponseWait)
		}
	})
	return ctx, func() {
		watch.Stop()
		cancel()
	}
}

// leaderInput is the input of a command whose decision needs responses from other nodes. The leader gets them before the command
// is queued, so that the deciding goroutine does not wait. It calls done when the command has ended.
type leaderInput interface {
	completeOnLeader(context.Context, *Store) (done func())
}

// decideHere executes the command on this node, if it is the leader. The deciding goroutine writes the result to a
// separate variable, because the caller may already have timed out and returned by then.
func (c *command[In, Out]) decideHere(ctx context.Context, s *Store, in In) (Out, error) {
	if incomplete, ok := any(&in).(leaderInput); ok {
		done := incomplete.completeOnLeader(ctx, s)
		defer done()
	}
	result := new(Out)
	err := s.run(ctx, c.isClientChange, func(d *decider, m *image, version int64) (records, error) {
		r, out, err := c.decide(d, m, version, in)
		*result = out
		return r, err
	})
	if err != nil {
		var nothing Out
		return nothing, err
	}
	return *result, nil
}

// procedure returns the command's number, and the handler that executes the command when another node forwards it here.
func (c *command[In, Out]) procedure() (procedureNumber, rpcHandler) {
	return c.number, func(ctx context.Context, s *Store, _ string, body []byte) ([]byte, error) {
		var in In
		if err := decodeValue(body, &in); err != nil {
			return nil, protocol.Errorf(protocol.ErrInvalidRequest, "%v", err)
		}
		out, err := c.decideHere(ctx, s, in)
		if errors.Is(err, metadata.ErrClosed) {
			err = protocol.ErrNotController // this node is stopping and did nothing, so the caller can try the next leader
		}
		if err != nil {
			return nil, err
		}
		return appendValue(nil, reflect.ValueOf(&out).Elem()), nil
	}
}

// procedureNumber identifies a procedure in calls between nodes. Numbers below 100 are commands.
type procedureNumber uint32

const (
	joinProcedure  procedureNumber = 100
	serveProcedure procedureNumber = 101

	quorumProcedure procedureNumber = 102
	removeProcedure procedureNumber = 103
	probeProcedure  procedureNumber = 104

	keyStatusProcedure procedureNumber = 105
	nodeKeysProcedure  procedureNumber = 106
	pingProcedure      procedureNumber = 107
	scanAuditProcedure procedureNumber = 108
)

// rpcHandler handles a remote call. The parameter from is the name of the calling node. The input and the result are encoded
// values.
type rpcHandler func(ctx context.Context, s *Store, from string, body []byte) ([]byte, error)

// allCommands are the commands that other nodes can call.
var allCommands = []interface {
	procedure() (procedureNumber, rpcHandler)
}{
	createTopicsCommand, deleteTopicsCommand, createPartitionsCommand, alterPartitionCommand, electLeadersCommand, reassignCommand,
	changeMirrorCommand,
	assignDirsCommand, incrementalAlterConfigsCommand, alterConfigsCommand, registerBrokerCommand, heartbeatCommand,
	unregisterBrokerCommand, allocateProducerIDsCommand, updateFeaturesCommand, alterQuotasCommand, alterScramCommand,
	createACLsCommand, deleteACLsCommand, createTokenCommand, setTokenExpiryCommand, removeTokenCommand, rotateKeyCommand,
	changeRemoteLogsCommand, createObjectKeyCommand, changeBucketCommand, changePasswordCommand, checkupCommand,
	undeleteTopicCommand, undeleteRecordsCommand, purgeTopicsCommand, readBarrierCommand, keepMarkerCommand,
}

// procedures has all calls between nodes. testdata/calls.txt pins their bytes.
var procedures = func() map[procedureNumber]rpcHandler {
	all := map[procedureNumber]rpcHandler{
		joinProcedure: serveJoin, serveProcedure: serveWaitForVersion, quorumProcedure: serveQuorum, removeProcedure: serveRemove,
		probeProcedure: serveProbe, keyStatusProcedure: serveKeyStatus, nodeKeysProcedure: serveNodeKeys, pingProcedure: servePing,
		scanAuditProcedure: serveScanAudit,
	}
	for _, c := range allCommands {
		number, p := c.procedure()
		all[number] = p
	}
	return all
}()

// serveCall handles a call from another node.
func (s *Store) serveCall(ctx context.Context, from string, c callFrame) replyFrame {
	p := procedures[c.Procedure]
	if p == nil {
		return replyFrame{Err: protocol.Errorf(protocol.ErrUnsupportedVersion, "There is no procedure %d.", c.Procedure)}
	}
	select {
	case <-s.opened:
	case <-ctx.Done():
		return replyFrame{Err: protocol.ErrNotController}
	}
	if s.running.Load() == nil { // Raft could not be started
		return replyFrame{Err: protocol.ErrNotController}
	}
	body, err := p(ctx, s, from, c.Body)
	return replyFrame{Err: err, Version: s.Image().Version(), Body: body}
}

// leaderAddress returns the address of the leader, empty if none is known.
func (s *Store) leaderAddress() raft.ServerAddress {
	address, _ := s.raft.LeaderWithID()
	return address
}
