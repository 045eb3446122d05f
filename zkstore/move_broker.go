package zkstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A prepared broker reads the state of the move at these intervals. It uses no watch, which a lost connection could drop.
const (
	idleInterval   = 200 * time.Millisecond
	frozenInterval = 25 * time.Millisecond
)

// errFrozen says that ZooKeeper has rejected a write because a move has begun. Clients retry after its code.
var errFrozen = fmt.Errorf("the metadata is frozen while the cluster leaves ZooKeeper: %w", protocol.ErrRequestTimedOut)

// moveView is what a store knows of the move.
type moveView struct {
	mu sync.Mutex // held from a read of the state until it has taken effect, so that no older read follows a newer one
	// isFrozen is true unless the state is idle. Invariant: it is true before this broker votes. So no command is decided on
	// ZooKeeper's metadata after the embedded store has made a change, not even one that writes nothing.
	isFrozen atomic.Bool
	// isCommitted stays true. The embedded store then elects leaders and changes ACLs, and this broker may be unable to reach it.
	isCommitted atomic.Bool
}

// Participant is the part of a broker's vote that lies outside the store. An error aborts the move.
type Participant interface {
	// CheckReady returns an error unless the broker can switch to the embedded store.
	CheckReady(ctx context.Context) error
	// SaveCopy writes the frozen metadata durably. It is called only on a voter, and leaves the digest to the caller.
	SaveCopy(m *Metadata) (*SavedCopy, error)
	// DiscardCopy removes the copy of an aborted attempt, if there is one.
	DiscardCopy()
}

func (s *Store) isPrepared() bool { return len(s.opts.MoveVoters) > 0 }

// refreshMove reads the state. While it is idle, the writes of a prepared broker check that it still is.
func (s *Store) refreshMove(session *session) (*Move, error) {
	s.move.mu.Lock()
	defer s.move.mu.Unlock()
	m, err := session.readMove()
	if err == nil && m.stat == nil && s.isPrepared() {
		_, creating := session.multiUnfenced(session.chroot, step{s.creation(movePath, nil)})
		if m, err = session.readMove(); m.stat == nil {
			err = errors.Join(errors.New("cannot create the znode "+movePath), creating, err)
		}
	}
	if err != nil {
		return nil, err
	}
	if m.State == MoveCommitted {
		s.move.isCommitted.Store(true)
	}
	isFrozen := m.State != MoveIdle
	hasChanged := false
	if !isFrozen && s.isPrepared() {
		before := session.moveFence.Swap(&zk.CheckVersionRequest{Path: movePath, Version: m.stat.Version})
		hasChanged = before != nil && before.Version != m.stat.Version
	}
	wasFrozen := s.move.isFrozen.Swap(isFrozen)
	if hasChanged || wasFrozen != isFrozen {
		session.noteChange(controllerPath)
	}
	return m, nil
}

// checkMove reports whether this broker takes part in a move that has begun. A broker in a new session does not, because its vote
// would have an outdated registration. It aborts the move, or gets a [MovedError]. The caller must hold mu.
func (s *Store) checkMove(isNewSession bool) (takesPart bool, err error) {
	for range maxAttempts {
		m, err := s.refreshMove(s.session)
		switch {
		case err != nil || m.State == MoveIdle:
			return false, err
		case s.isPrepared() && !isNewSession:
			return true, nil
		case m.State == MoveCommitted:
			s.isController.Store(false)
			if !s.isPrepared() {
				s.session.close() // its writes have no fence
			}
			return false, &MovedError{m}
		}
		if _, err := s.session.abortMove(m, fmt.Sprintf("broker %d has begun a new session with ZooKeeper", s.opts.NodeID)); err != nil {
			return false, err
		}
	}
	return false, errTooManyAttempts(movePath)
}

// AwaitController waits while a move has frozen the metadata, or until ctx ends. It implements switchstore.Source.
func (s *Store) AwaitController(ctx context.Context) error {
	for s.move.isFrozen.Load() {
		if err := pace.Sleep(ctx, frozenInterval); err != nil {
			return err
		}
	}
	return nil
}

// AwaitMove takes part in each attempt at a move, and returns the one that is committed. It fails only when ctx ends.
func (s *Store) AwaitMove(ctx context.Context, p Participant) (*Move, error) {
	attempt := &Move{} // the last frozen state that was read
	var voting sync.WaitGroup
	defer voting.Wait()
	attemptCtx, abort := context.WithCancelCause(ctx) // its cause is the reason to abort the attempt
	defer func() { abort(nil) }()
	var deadline time.Time
	for interval := time.Duration(0); pace.Sleep(ctx, interval) == nil; {
		interval = idleInterval
		session := s.currentSession.Load()
		m, err := s.refreshMove(session)
		switch {
		case err != nil:
			continue // watchLoop begins a new session, and logs why it cannot
		case m.State == MoveCommitted:
			return m, nil
		case attempt.State == MoveFrozen && !m.isSame(attempt):
			abort(nil)
			voting.Wait()
			p.DiscardCopy()
			attempt = &Move{}
			s.logger.Warn("the move from ZooKeeper was aborted: the cluster stays on ZooKeeper", "reason", m.Reason)
		}
		if m.State != MoveFrozen {
			continue
		}

		// The vote has its own goroutine, so that a disk that hangs does not prolong the freeze.
		interval = frozenInterval
		limit := time.Duration(m.LimitMs) * time.Millisecond
		if !m.isSame(attempt) {
			s.logger.Info("the metadata is frozen for the move from ZooKeeper", "atMost", limit.String())
			attempt, deadline = m, time.Now().Add(limit)
			abort(nil)
			attemptCtx, abort = context.WithCancelCause(ctx)
			voting.Go(func() {
				if err := s.vote(attemptCtx, m, p); err != nil {
					abort(fmt.Errorf("broker %d: %w", s.opts.NodeID, err))
				}
			})
		}
		if ids, err := session.registeredIDs(); err == nil && !slices.Equal(ids, m.Brokers) {
			abort(fmt.Errorf("the registered brokers have changed from %d to %d", m.Brokers, ids))
		}
		if time.Now().After(deadline) {
			_, missing, _ := session.readVotes(m) // only for the text
			abort(fmt.Errorf("the freeze has lasted %v, and the votes of the brokers %d are missing", limit, missing))
		}
		if reason := context.Cause(attemptCtx); reason != nil {
			_, _ = session.abortMove(m, reason.Error()) // the next round reads the result, or tries again
		}
	}
	return nil, ctx.Err()
}

// vote writes this broker's vote. A voter first saves the frozen metadata, and afterwards tries to commit the move.
func (s *Store) vote(ctx context.Context, frozen *Move, p Participant) error {
	v := Vote{Attempt: frozen.stat.Mzxid}
	var own *session
	err := s.withLock(ctx, func() error {
		r := s.registration
		if r == nil || s.brokerEpoch > v.Attempt || s.Image().ControllerEpoch() > frozen.ControllerEpoch {
			return errors.New("its registration or its controller is newer than the freeze")
		}
		own, v.ImageVersion = s.session, s.Image().Version()
		v.Broker = metadata.Broker{ID: r.ID, Epoch: s.brokerEpoch, Incarnation: r.Incarnation, Endpoints: r.Endpoints, Rack: r.Rack,
			Features: r.Features, LogDirs: r.LogDirs, Budget: s.opts.Controller.Budget}
		return nil
	})
	if err != nil {
		return err
	}
	if err := p.CheckReady(ctx); err != nil {
		return err
	}
	if !slices.Contains(s.opts.MoveVoters, s.opts.NodeID) {
		return s.writeVote(own, frozen, v)
	}
	_, err = withSession(ctx, s.opts, func(reading *session) (none struct{}, _ error) {
		m, err := readAndWatch(reading, s.opts)
		if err != nil {
			return none, err
		}
		if obstacles := m.MoveObstacles(); len(obstacles) > 0 {
			return none, errors.New(obstacles[0])
		}
		if !slices.Equal(m.brokerIDs(), frozen.Brokers) {
			return none, errors.New("the registered brokers have changed")
		}
		if v.Copy, err = p.SaveCopy(m); err != nil {
			return none, err
		}
		v.Copy.Digest = m.digest(&s.opts.Passwords)
		if err := s.writeVote(own, frozen, v); err != nil {
			return none, err
		}
		return none, commitWhenAgreed(ctx, reading, frozen, v.Copy.Digest)
	})
	return err
}

func votePath(broker int32) string { return movePath + "/" + strconv.Itoa(int(broker)) }

func (s *Store) writeVote(session *session, frozen *Move, v Vote) error {
	path := votePath(v.Broker.ID)
	_, stat, err := session.peek(path)
	if err != nil {
		return err
	}
	_, err = session.multiUnfenced(session.chroot, step{&zk.CheckVersionRequest{Path: movePath, Version: frozen.stat.Version}, s.put(path, encode(&v), stat)})
	return err
}

// readVotes returns the votes for an attempt, and the brokers that have not voted.
func (s *session) readVotes(frozen *Move) (votes []Vote, missing []int32, _ error) {
	for _, id := range frozen.Brokers {
		data, _, err := s.peek(votePath(id))
		if err != nil {
			return nil, nil, err
		}
		var v Vote
		if decode(votePath(id), data, &v) == nil && v.Attempt == frozen.stat.Mzxid {
			votes = append(votes, v)
		} else {
			missing = append(missing, id)
		}
	}
	return votes, missing, nil
}

// commitWhenAgreed tries to commit the move once all brokers have voted, until ctx ends. The session has read the metadata that has
// this digest. An error does not mean that the move is not committed.
func commitWhenAgreed(ctx context.Context, s *session, frozen *Move, digest string) error {
	for ; ctx.Err() == nil; time.Sleep(frozenInterval) {
		votes, missing, err := s.readVotes(frozen)
		if err != nil {
			return err
		}
		if len(missing) > 0 {
			continue
		}
		checks := step{&zk.CheckVersionRequest{Path: controllerEpochPath, Version: frozen.EpochVersion}}
		for _, v := range votes {
			if v.Copy != nil && v.Copy.Digest != digest {
				return fmt.Errorf("broker %d has read other metadata: a program writes to the znodes, or the brokers differ in their version", v.Broker.ID)
			}
			checks = append(checks, &zk.CheckVersionRequest{Path: brokerPath(v.Broker.ID), Version: -1})
		}
		if s.barrier() != nil || s.mayHaveChanged() {
			return errors.New("a program has written to the znodes during the freeze, or the connection to ZooKeeper was lost")
		}
		committed := *frozen
		committed.State, committed.Votes = MoveCommitted, votes
		if err := s.changeMove(frozen, committed, checks...); err != nil {
			return err
		}
	}
	return nil
}
