package zkstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A cluster leaves ZooKeeper by a two-phase commit, whose state is one znode. This file has that znode and the command's side, and
// move_broker.go has the brokers' side. docs/decisions/0016-leave-zookeeper.md has the reasons.
//
//	idle ──freeze──► frozen ──commit──► committed
//	  ▲                │
//	  └─────abort──────┘
//
// Invariants:
//
//  1. Each arrow is one transaction that checks the znode's version, so a freeze ends in either a commit or an abort. A program
//     acts only on a state that it has read, never on the response to its write.
//  2. Unless the state is idle, ZooKeeper has no controller, and rejects each change of a prepared broker.
//  3. The state is committed only after each broker has voted, and all future voters have the same copy on their disks.
//  4. No embedded store exists before the state is committed.

// movePath is the znode of a [Move]. Its children are the votes, by broker id.
const movePath = "/cluster/move"

// MoveState is a state of a [Move].
type MoveState string

// The states of a move.
const (
	MoveIdle      MoveState = ""
	MoveFrozen    MoveState = "frozen"
	MoveCommitted MoveState = "committed"
)

// Move is the state of a cluster's move from ZooKeeper to the embedded store.
type Move struct {
	State MoveState `json:"state"`
	// Reason says why the last attempt was aborted.
	Reason string `json:"reason,omitempty"`
	// LimitMs is the time after which each broker aborts the freeze, by its own clock.
	LimitMs int64 `json:"limitMs,omitempty"`
	// Brokers are the sorted ids of all brokers. Each has to vote.
	Brokers []int32 `json:"brokers,omitempty"`
	// ControllerEpoch is the content of /controller_epoch since the freeze, and EpochVersion the version of that znode.
	ControllerEpoch int32 `json:"controllerEpoch,omitempty"`
	EpochVersion    int32 `json:"epochVersion,omitempty"`
	// Votes are in the order of Brokers. Only a committed move has them.
	Votes []Vote `json:"votes,omitempty"`

	stat *zk.Stat // nil if the znode does not exist
}

// Vote is a broker's consent to one attempt at a move.
type Vote struct {
	Attempt int64 `json:"attempt"` // the id of the transaction that froze the cluster
	// Broker is the registration with which the broker continues.
	Broker       metadata.Broker `json:"broker"`
	ImageVersion int64           `json:"imageVersion"`
	// Copy is nil unless the broker is a voter of the embedded store.
	Copy *SavedCopy `json:"copy,omitempty"`
}

// SavedCopy describes the frozen metadata on the disk of a voter.
type SavedCopy struct {
	Digest string `json:"digest"`
	TimeMs int64  `json:"timeMs"` // identifies the file
	// The voter has this identity and this address in the embedded store.
	DirectoryID protocol.UUID `json:"directoryId"`
	Address     string        `json:"address"`
}

// VoteOf returns the vote of a broker in a committed move, or nil.
func (m *Move) VoteOf(broker int32) *Vote {
	i := slices.IndexFunc(m.Votes, func(v Vote) bool { return v.Broker.ID == broker })
	if i < 0 {
		return nil
	}
	return &m.Votes[i]
}

// FirstVersion returns the version of the embedded store's first image. It is above all broker epochs, which are ids of earlier
// transactions, and above the versions of all images. The margin is for the images that a broker publishes after its vote.
func (m *Move) FirstVersion() (version int64) {
	const margin = 1 << 24
	for _, v := range m.Votes {
		version = max(version, v.Attempt, v.ImageVersion)
	}
	return version + margin
}

// MovedError says that a store cannot be opened, because its cluster has left ZooKeeper.
type MovedError struct{ Move *Move }

// Error implements error.
func (e *MovedError) Error() string {
	return "the cluster has left ZooKeeper: give this broker the settings of the controller quorum, as the other brokers have them"
}

// readMove needs no barrier. The reads of a session never go back, and a new session has all earlier transactions.
func (s *session) readMove() (*Move, error) {
	data, stat, err := s.peek(movePath)
	m := &Move{stat: stat}
	if err == nil && len(data) > 0 {
		err = decode(movePath, data, m)
	}
	return m, err
}

// changeMove replaces the state, together with more operations, unless it has changed since it was read. The caller has to read
// the state again, so neither a lost race nor a lost response is an error.
func (s *session) changeMove(read *Move, next Move, more ...any) error {
	_, err := s.multiUnfenced(s.chroot, append(more, &zk.SetDataRequest{Path: movePath, Data: encode(&next), Version: read.stat.Version}))
	if isConflict(err) || errors.Is(err, errUnknown) {
		return s.barrier()
	}
	return err
}

// abortMove ends a freeze, so that the brokers elect a controller. It returns the next state, which is committed if it came too late.
func (s *session) abortMove(frozen *Move, reason string) (*Move, error) {
	for range maxAttempts {
		_, stat, err := s.peek(controllerPath)
		if err != nil {
			return nil, err
		}
		var release step
		if stat != nil && stat.EphemeralOwner == 0 {
			release = deletionOf(controllerPath)
		}
		if err := s.changeMove(frozen, Move{Reason: reason}, release...); err != nil {
			return nil, err
		}
		if now, err := s.readMove(); err != nil || !now.isSame(frozen) {
			return now, err
		}
	}
	return nil, errTooManyAttempts(movePath)
}

// isSame reports whether two reads have found the same write of the znode.
func (m *Move) isSame(other *Move) bool {
	return m.stat != nil && other.stat != nil && m.stat.Mzxid == other.stat.Mzxid
}

// withSession calls f with a session of its own, which ends with ctx.
func withSession[T any](ctx context.Context, opts Options, f func(*session) (T, error)) (none T, _ error) {
	opts.setDefaults()
	connecting, cancel := context.WithTimeout(ctx, opts.ConnectTimeout)
	defer cancel()
	session, err := connect(connecting, &opts)
	if err != nil {
		return none, err
	}
	defer session.close()
	stop := context.AfterFunc(ctx, session.close) // the library's requests take no context
	defer stop()
	return f(session)
}

// MaxVoters is the number of voters with which an embedded store can begin.
const MaxVoters = 5

// MoveObstacles returns the reasons why the cluster cannot leave ZooKeeper now while it runs.
func (m *Metadata) MoveObstacles() (all []string) {
	if len(m.Brokers) == 0 {
		return []string{"no broker runs"}
	}
	if err := CheckOnlyBarnabas(m.Image, m.Brokers); err != nil {
		return []string{err.Error()}
	}
	first := m.Brokers[0]
	for _, b := range m.Brokers {
		switch {
		case len(b.Voters) == 0:
			all = append(all, fmt.Sprintf("broker %d is not prepared: restart it with process.roles and controller.quorum.voters", b.ID))
		case len(first.Voters) > 0 && !slices.Equal(b.Voters, first.Voters):
			all = append(all, fmt.Sprintf("brokers %d and %d have different ids in controller.quorum.voters", first.ID, b.ID))
		}
	}
	for _, id := range first.Voters {
		if !slices.Contains(m.brokerIDs(), id) {
			all = append(all, fmt.Sprintf("node %d is in controller.quorum.voters, but is no running broker", id))
		}
	}
	if len(first.Voters) > MaxVoters {
		all = append(all, fmt.Sprintf("controller.quorum.voters has more than %d nodes", MaxVoters))
	}
	for t := range m.Image.Topics() {
		if slices.ContainsFunc(t.Partitions, (*metadata.Partition).IsReassigning) {
			all = append(all, fmt.Sprintf("topic %s is being reassigned", t.Name))
		}
	}
	return append(all, m.Unfinished...)
}

func (m *Metadata) brokerIDs() (ids []int32) {
	for _, b := range m.Brokers {
		ids = append(ids, b.ID)
	}
	return ids
}

// frozenController is the id in /controller from the freeze on. The znode is persistent, so no broker of any program is elected.
const frozenController = math.MaxInt32

// Leave freezes the cluster that was read as m, unless a move has begun, and returns the state that ends the freeze. The brokers
// do all further steps, also if ctx ends.
func Leave(ctx context.Context, opts Options, m *Metadata, limit time.Duration) (*Move, error) {
	return withSession(ctx, opts, func(s *session) (*Move, error) {
		for attempts := 0; attempts < maxAttempts; {
			now, err := s.readMove()
			switch {
			case err != nil:
				return nil, err
			case now.State == MoveFrozen:
				time.Sleep(frozenInterval)
			case now.State == MoveCommitted || !now.isSame(m.Move):
				return now, nil
			default:
				attempts++
				frozen := Move{State: MoveFrozen, LimitMs: limit.Milliseconds(), Brokers: m.brokerIDs()}
				if err := (&Store{opts: opts, session: s}).freeze(now, frozen); err != nil {
					return nil, err
				}
			}
		}
		return nil, errTooManyAttempts(movePath)
	})
}

// freeze makes one attempt to depose the controller and to write the state frozen.
func (s *Store) freeze(idle *Move, frozen Move) error {
	epoch, version, err := s.controllerEpoch()
	if err != nil {
		return err
	}
	frozen.ControllerEpoch, frozen.EpochVersion = epoch+1, version+1
	node := controllerNode{Version: 2, BrokerID: frozenController, Timestamp: strconv.FormatInt(time.Now().UnixMilli(), 10), KRaftEpoch: -1}
	return s.session.changeMove(idle, frozen,
		&zk.SetDataRequest{Path: controllerEpochPath, Data: []byte(strconv.Itoa(int(frozen.ControllerEpoch))), Version: version},
		&zk.DeleteRequest{Path: controllerPath, Version: -1},
		s.creation(controllerPath, encode(&node)))
}

// AbortMove ends the freeze that was read as frozen. It returns the next state, which is committed if it came too late.
func AbortMove(ctx context.Context, opts Options, frozen *Move, reason string) (*Move, error) {
	return withSession(ctx, opts, func(s *session) (*Move, error) { return s.abortMove(frozen, reason) })
}

// ReadMove reads only the state of the move.
func ReadMove(ctx context.Context, opts Options) (*Move, error) {
	return withSession(ctx, opts, (*session).readMove)
}

// AwaitSwitch waits until no broker is registered in ZooKeeper. After the commit, a broker ends its session when it switches.
func AwaitSwitch(ctx context.Context, opts Options) (remaining []int32, _ error) {
	return withSession(ctx, opts, func(s *session) ([]int32, error) {
		for {
			ids, err := s.registeredIDs()
			if err != nil {
				return remaining, err
			}
			if len(ids) == 0 {
				return nil, nil
			}
			remaining = ids
			time.Sleep(frozenInterval)
		}
	})
}

// registeredIDs returns the sorted ids of the registered brokers.
func (s *session) registeredIDs() (ids []int32, _ error) {
	names, err := s.list(brokersPath)
	for _, name := range names {
		if id, err := strconv.ParseInt(name, 10, 32); err == nil {
			ids = append(ids, int32(id))
		}
	}
	slices.Sort(ids)
	return ids, err
}
