package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/stall"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/metadata/progress"
	"github.com/barnabas-broker/barnabas/metadata/raftstore/internal/storage"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Store is metadata.Store on a Raft log.
//
// As a controller, a store is in one of three states:
//
//   - It follows. The deciding goroutine rejects commands with NOT_CONTROLLER.
//   - It takes over. Raft has made it the leader, and becomeController waits until all earlier entries are applied and a
//     new controller epoch is committed. Commands stay in the queue.
//   - It leads. It decides commands until Raft reports a change of leader, or a proposal fails for lack of leadership.
//
// In every state the image changes only through the state machine, so it holds only committed entries.
type Store struct {
	// Constant after Open.
	opts    Options
	raft    *raft.Raft
	log     *storage.Log
	machine *stateMachine
	// links manages the connections to other nodes; it is nil if there is no Network. The next field is Raft's transport.
	links     *nodeConnections
	transport raft.Transport
	network   *raft.NetworkTransport // the transport that the field above wraps; nil if links is nil
	tracker   *applyTracker
	contacts  *followerContacts
	suspects  suspects
	voters    voterTable
	proof     commitProof
	history   history
	foreign   foreignNodes
	metrics   raftMetrics
	writes    stall.Operations // those to the log and to Raft's state
	inherited *Inherited       // result of Options.Inherited; set before nodeConnections.start
	hadState  bool             // the directory had the metadata of a member when the store was opened
	opened    chan struct{}    // closed when the Raft node has been created, or its creation has failed
	ready     chan struct{}    // closed when the image can be served, or startErr says why it cannot
	closing   chan struct{}
	abandoned chan struct{} // closed when Raft has stopped, and its last results have had time to arrive
	decided   chan struct{} // closed when the deciding goroutine has ended and all commands have their results
	failed    chan error    // holds the first fatal error
	// The queues of the deciding goroutine (see Store.decisionLoop): requests for the changes of clients, and nodeRequests for
	// all other commands. When one is full, callers wait until their context ends.
	requests, nodeRequests chan *request
	turns                  [laneCount]chan struct{} // semaphores; see Store.awaitTurn

	fatal atomic.Pointer[error] // the first fatal error, also after failed has delivered it

	startErr  error // read after ready is closed
	startOnce sync.Once
	closeOnce sync.Once
	closeErr  error
	wg        sync.WaitGroup

	running   atomic.Pointer[raft.Raft] // the raft field, for callers that may run before it is set
	alone     atomic.Bool               // this node is the whole cluster, according to the log
	inCluster atomic.Bool               // this node is or was a member of a cluster
	admitting sync.Mutex                // serializes changes of the cluster's membership
	// peerClusterID holds the cluster id, with its recovery suffix (see recoveryMark), as other nodes report it. It is used
	// while this node has no metadata.
	peerClusterID atomic.Pointer[string]

	isStandalone atomic.Bool            // see helloResponse.IsStandalone
	hasFounded   atomic.Bool            // this run has founded the cluster, or an earlier one has stored callerKey
	learned      atomic.Pointer[string] // see learnedAddress

	abstainUntil atomic.Pointer[time.Time] // see step_down.go; nil if this node has never stepped down
	isStale      atomic.Bool               // from the last heartbeat of this node's broker

	snapshotKey atomic.Value // id of the operator's key of the newest snapshot, if that is known

	// Used only by the deciding goroutine.
	controller *controller.Controller
	request    requestID // id of this node's last proposal
	// Invariant: leading is true only after this node has committed its own controller epoch. It may stay true for a moment
	// after Raft has elected another leader; Raft or the state machine then rejects what this node proposes.
	leading bool
	// defaultsKeptAt is the version of the last image that has passed [controller.Controller.KeepDefaults].
	defaultsKeptAt int64
	scratch        []byte
	responders     sync.WaitGroup // goroutines that delay responses until all live brokers have the change, see decideBatch
}

var _ metadata.Store = (*Store)(nil)

// Open opens the store in opts.Dir, or creates it, and returns when its image can be served. At that point a single node has
// applied every committed entry and is the controller. A node of a larger cluster knows which cluster it belongs to. The
// first start of a cluster waits for all its voters.
func Open(ctx context.Context, opts Options) (*Store, error) {
	opts.setDefaults()
	if opts.Dir == "" {
		return nil, errors.New("open metadata store: no directory given")
	}
	s := &Store{
		opts:         opts,
		foreign:      foreignNodes{seen: map[int32]time.Time{}},
		opened:       make(chan struct{}),
		ready:        make(chan struct{}),
		closing:      make(chan struct{}),
		abandoned:    make(chan struct{}),
		decided:      make(chan struct{}),
		failed:       make(chan error, 1),
		requests:     make(chan *request, maxBatchCommands),
		nodeRequests: make(chan *request, maxBatchCommands),
		request:      requestID{node: opts.NodeID, incarnation: rand.Uint64()},
	}
	for l := range s.turns {
		s.turns[l] = make(chan struct{}, maxCommandsUnderWay)
	}
	empty := metadata.EmptyImageWith(opts.Controller.OperatorKeys).WithNewestLevel(opts.NewestLevel)
	s.machine = newMachine(empty, func(err error) {
		opts.Logger.Error("metadata can no longer be applied", "err", err)
		s.reportFatal(err)
	})
	opts.Controller.Voters = s.voterIDs
	s.controller = controller.New(opts.Controller)
	s.voters.limits = progress.LimitsOf(opts.Controller.SessionTimeout)
	s.tracker = newApplyTracker(s)
	s.contacts = &followerContacts{store: s, followers: map[raft.ServerID]contact{}}
	s.alone.Store(opts.Network == nil)
	err := s.openRaft(ctx)
	close(s.opened)
	if err != nil {
		if s.links != nil {
			s.links.close()
		}
		return nil, fmt.Errorf("open metadata store %s: %w", opts.Dir, err)
	}
	cancelWatch := s.machine.publisher.Subscribe(s.watchForCluster)
	s.wg.Go(s.decisionLoop)
	s.wg.Go(s.snapshotLoop)
	if s.links != nil {
		s.wg.Go(func() { s.filterRequests(s.transport.(filteringTransport)) })
		s.wg.Go(s.join)
		s.wg.Go(s.logWhyNotJoined)
		if opts.Address == "" || opts.Progress != nil {
			s.wg.Go(s.parkAtVoters)
		}
		if opts.Progress != nil {
			s.wg.Go(s.watchVoters)
		}
	}
	select {
	case <-s.ready:
		err = s.startErr
	case err = <-s.failed:
	case <-ctx.Done():
		err = ctx.Err()
	}
	cancelWatch()
	if err != nil {
		_ = s.Close()
		return nil, fmt.Errorf("open metadata store %s: %w", opts.Dir, err)
	}
	return s, nil
}

// serverID is this node's name in Raft.
func (s *Store) serverID() raft.ServerID { return raftServerID(s.opts.NodeID, s.opts.DirectoryID) }

// isAlone reports whether this node is the whole cluster, according to the log.
func (s *Store) isAlone() bool { return s.alone.Load() }

// openRaft opens the log and the snapshots, and starts Raft on them. A node without Raft state first founds or finds its
// cluster. After an error the log is closed and Raft is stopped.
func (s *Store) openRaft(ctx context.Context) (err error) {
	if err := s.makeDir(); err != nil {
		return err
	}
	logger := newRaftLogger(s.opts.Logger, &s.alone)
	snapshots, err := s.openStorage(logger)
	if err != nil {
		return s.withRepair(err)
	}
	defer func() {
		if err != nil {
			_ = s.log.Close()
		}
	}()
	config := s.raftConfig(logger)
	existing, err := raft.HasExistingState(s.log, s.log, snapshots)
	if err != nil {
		return err
	}
	if existing {
		if existing, err = s.isBootstrapped(); err != nil {
			return err
		}
	}
	stable := failureReportingStableStore{StableStore: s.log, failed: s.failWrite, writes: &s.writes}
	if err := s.history.load(stable, !s.log.IsEmpty()); err != nil {
		return err
	}
	s.hadState = !s.log.IsEmpty() && !s.log.Rejoins()
	s.inCluster.Store(existing)
	s.createTransport(logger)
	founded := false
	if !existing {
		if founded, err = s.createOrFindCluster(ctx, config, snapshots); err != nil {
			return err
		}
	}
	// The node has Raft state, has just founded a cluster, or waits to be added to one.
	logs := failureReportingLog{Log: s.log, failWrite: s.failWrite, failRead: s.failRead, writes: &s.writes, count: s.countStored}
	s.raft, err = newRaft(config, s.machine, logs, stable, snapshots, s.transport)
	if err != nil {
		return *cmp.Or(s.fatal.Load(), &err) // Raft does not say why it cannot restore a snapshot
	}
	s.running.Store(s.raft)
	if s.links != nil && existing {
		s.links.start() // only now, because the restored snapshot supplies the cluster id
	}
	defer func() {
		if err != nil {
			_ = s.raft.Shutdown().Error()
		}
	}()
	if err := s.checkMembership(config.LocalID); err != nil {
		return err
	}
	if err := s.noteConfiguration(); err != nil {
		return err
	}
	if s.isAlone() && existing {
		if err := s.checkNoForeignCluster(ctx); err != nil {
			return err
		}
	}
	if s.isAlone() || founded {
		// No other node can be the leader, so start an election now instead of waiting for the heartbeat timeout. Lowering
		// the timeout does that: it makes a Raft follower check at once whether it has heard from a leader.
		reload := s.raft.ReloadableConfig()
		reload.HeartbeatTimeout = s.opts.HeartbeatTimeout
		return s.raft.ReloadConfig(reload)
	}
	return nil
}

// openStorage opens and verifies the files of the store. That comes before Raft starts, because Raft would vote and
// replicate with whatever it finds. After an error the log is closed.
func (s *Store) openStorage(logger *raftLogger) (_ raft.SnapshotStore, err error) {
	s.log, err = storage.Open(s.opts.FS, s.opts.Dir, int64(s.opts.SegmentBytes))
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = s.log.Close()
		}
	}()
	if s.log.Rejoins() && !s.knowsOtherVoters() {
		return nil, fmt.Errorf("`barnabas cluster recover --rejoin` has discarded its metadata, but the configuration names no other controller to get it from. "+
			"Set controller.quorum.voters, or run %s", undoCommand(s.opts.Dir))
	}
	snapshots, err := storage.OpenSnapshots(s.log, logger)
	if err != nil {
		return nil, err
	}
	if err := s.log.Recover(s.opts.DirectoryID, s.opts.Logger); err != nil {
		return nil, err
	}
	s.opts.DirectoryID = s.log.DirectoryID()
	if err := snapshots.RemoveUnused(); err != nil {
		s.opts.Logger.Warn("cannot remove an unused snapshot of the metadata", "err", err)
	}
	return failureReportingSnapshots{SnapshotStore: snapshots, failed: s.failRead}, nil
}

// createOrFindCluster runs on a node that has no Raft state. It reports whether the node has founded a cluster, by writing
// the first list of voters. If it has not, the cluster exists already, and its leader will send that list.
func (s *Store) createOrFindCluster(ctx context.Context, config *raft.Config, snapshots raft.SnapshotStore) (founded bool, err error) {
	voters := []raft.Server{{Suffrage: raft.Voter, ID: config.LocalID, Address: s.transport.LocalAddr()}}
	if s.log.Rejoins() {
		s.links.start()
		return false, nil
	}
	if len(s.opts.Founders) > 0 {
		return true, s.foundTogether(snapshots)
	}
	needsOthers := s.opts.JoinOnly || len(s.opts.InitialVoters) > 1
	if s.links == nil && needsOthers {
		return false, errors.New("the directory was formatted for a cluster with other controllers, but the configuration names none. " + foundingAdvice)
	}
	if s.opts.Inherited != nil {
		if s.inherited, err = s.opts.Inherited(); err != nil {
			return false, err
		}
	}
	if s.links != nil {
		s.isStandalone.Store(!needsOthers && len(s.opts.InitialVoters) == 1)
		defer s.isStandalone.Store(false)
		s.links.start()
		if voters, err = s.findCluster(ctx); err != nil {
			return false, err
		}
	}
	if voters == nil {
		return false, nil
	}
	if err := s.history.adopt(protocol.NewUUID().String()); err != nil {
		return false, err
	}
	if err := s.bootstrap(config, snapshots, raft.Configuration{Servers: voters}); err != nil {
		return false, err
	}
	s.inCluster.Store(true)
	s.hasFounded.Store(true)
	return true, nil
}

// makeDir creates the directory and denies access to other users, even if it exists, as after a copy. Its files contain
// passwords from the configuration and the credentials of SCRAM users.
func (s *Store) makeDir() error {
	if err := s.opts.FS.MkdirAll(filepath.Dir(s.opts.Dir), 0o755); err != nil {
		return err
	}
	if err := s.opts.FS.Mkdir(s.opts.Dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	info, err := s.opts.FS.Stat(s.opts.Dir)
	if err != nil || info.Mode().Perm()&0o077 == 0 {
		return err
	}
	if err := s.opts.FS.Chmod(s.opts.Dir, 0o700); err != nil { // a volume may have another owner
		s.opts.Logger.Warn("other users of this machine may read passwords in the metadata", "dir", s.opts.Dir, "mode", info.Mode().String(), "err", err)
	}
	return nil
}

// createTransport creates Raft's transport.
func (s *Store) createTransport(logger *raftLogger) {
	if s.opts.Network == nil {
		_, s.transport = raft.NewInmemTransport(raft.ServerAddress("local"))
		return
	}
	s.links = newLinks(s.opts.Network)
	s.links.dialTimeout, s.links.configured = s.opts.RequestTimeout, s.configuredAddress
	s.links.greeting = s.selfDescription
	s.links.check = s.acceptHello
	s.links.learn = s.adoptRecoveryID
	s.links.met = s.notePeer
	if s.opts.Votes {
		s.links.address = s.opts.Address
	}
	s.links.serve = s.serveCall
	s.links.called = s.connectBackWithLogin
	s.links.lost = s.noteLostConnection
	s.links.isFailing = s.voters.isFailing
	stream := &raftStream{links: s.links, metrics: &s.metrics, address: nodeAddress(s.serverID(), s.opts.Address), closed: make(chan struct{})}
	s.network = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: stream, MaxPool: maxIdleLinks, Timeout: s.opts.RequestTimeout, Logger: logger, MsgpackUseNewTimeFormat: true,
		// No pipeline: its sender can block for ever once a follower has rejected an entry. The controller waits for each entry anyway.
		MaxRPCsInFlight: 1,
	})
	pacing := &observerPacing{heartbeatTimeout: s.opts.HeartbeatTimeout, isOverloaded: s.opts.IsOverloaded, servers: func() []raft.Server {
		if s.running.Load() == nil {
			return nil
		}
		return s.servers()
	}, observers: map[raft.ServerID]*pacedObserver{}}
	retrying := &retryingTransport{pacing: pacing, NetworkTransport: s.network, closed: stream.closed, heard: s.contacts.recordResponse,
		delivered: s.tracker.noteDelivery, isAbstaining: s.isAbstaining, metrics: &s.metrics,
		leads: func(term uint64, follower raft.ServerID, at raft.ServerAddress) bool {
			node := s.running.Load()
			return node == nil || (node.State() == raft.Leader && node.CurrentTerm() == term &&
				slices.ContainsFunc(s.servers(), func(server raft.Server) bool { return server.ID == follower && server.Address == at }))
		}}
	s.transport = filteringTransport{retryingTransport: retrying, requests: make(chan raft.RPC), isStalled: s.isStalled}
}

// isBootstrapped reports whether the store contains more than the initial term, which raft.BootstrapCluster writes first. If
// a crash left only the term, isBootstrapped resets it, because the cluster was never created.
func (s *Store) isBootstrapped() (bool, error) {
	if !s.log.IsEmpty() {
		return true, nil
	}
	if term, err := s.log.GetUint64(currentTermKey); err != nil || term != 1 {
		return true, err
	}
	return false, s.log.SetUint64(currentTermKey, 0)
}

// Exists reports whether there is a store in dir.
func Exists(fsys env.FS, dir string) bool { return storage.Exists(fsys, dir) }

// aloneTrailingLogs is how many log entries a single node keeps after taking a snapshot. It has no follower that would need
// more to catch up.
const aloneTrailingLogs = 128

func (s *Store) raftConfig(logger *raftLogger) *raft.Config {
	config := raft.DefaultConfig()
	config.LocalID = s.serverID()
	config.Logger = logger
	// The initial timeout is slightly longer than configured, so that openRaft can trigger an election by lowering it.
	config.HeartbeatTimeout = s.opts.HeartbeatTimeout + time.Millisecond
	config.ElectionTimeout = config.HeartbeatTimeout
	config.LeaderLeaseTimeout = s.opts.HeartbeatTimeout
	config.CommitTimeout = s.opts.HeartbeatTimeout / 2 // the applyTracker notifies followers sooner than this
	config.SnapshotThreshold = s.opts.SnapshotThreshold
	config.TrailingLogs = aloneTrailingLogs
	config.MaxAppendEntries = 512
	config.BatchApplyCh = false // on shutdown Raft never responds to buffered proposals, and Close would wait for them
	config.NoLegacyTelemetry = true
	return config
}

// checkMembership returns an error if the directory belongs to another node, or if it belongs to a cluster of several nodes
// while the configuration lists no other controller.
func (s *Store) checkMembership(id raft.ServerID) error {
	servers := s.servers()
	if len(servers) == 0 {
		if s.links == nil {
			return errors.New("cannot determine which node the directory belongs to: it has no log or snapshot that lists the members of the quorum")
		}
		return nil // this node is waiting to join
	}
	others := []string{}
	known := false
	node, _ := parseServerID(id)
	for _, server := range servers {
		known = known || server.ID == id
		if other, _ := parseServerID(server.ID); other != node {
			others = append(others, strconv.Itoa(int(other)))
		}
	}
	// A node that stopped while it joined may have the snapshot of a single controller, and not yet its own entry.
	_, directory := parseServerID(servers[0].ID)
	joins := s.links != nil && directory != s.opts.DirectoryID
	switch {
	case !known && len(servers) == 1 && !joins:
		return fmt.Errorf("it belongs to node %s (node id and directory id), not to %s", servers[0].ID, id)
	case s.links == nil && len(others) > 0:
		return fmt.Errorf("it belongs to a cluster with the nodes %s, and the configuration names none of them (controller.quorum.voters)",
			strings.Join(others, ", "))
	}
	return nil // if this node is not listed, it was removed or has not joined yet
}

// watchForCluster unblocks Open on a follower, once the follower's image contains the cluster id.
func (s *Store) watchForCluster(_ *metadata.Delta, image *metadata.Image) {
	if !s.isAlone() && image.ClusterID() != "" {
		s.finishStart(s.checkClusterID(image))
	}
}

func (s *Store) checkClusterID(image *metadata.Image) error {
	if s.opts.ClusterID != "" && image.ClusterID() != s.opts.ClusterID {
		return fmt.Errorf("it belongs to cluster %s, not to %s", image.ClusterID(), s.opts.ClusterID)
	}
	return nil
}

// finishStart unblocks Open, which fails with err if that is not nil. Only the first call has an effect.
func (s *Store) finishStart(err error) {
	s.startOnce.Do(func() {
		s.startErr = err
		close(s.ready)
	})
}

// Image implements metadata.Store.
func (s *Store) Image() *metadata.Image { return s.machine.publisher.Image() }

// Subscribe implements metadata.Store.
func (s *Store) Subscribe(fn func(*metadata.Delta, *metadata.Image)) (cancel func()) {
	return s.machine.publisher.Subscribe(fn)
}

// Supports implements metadata.Store.
func (s *Store) Supports(c metadata.Capability) error { return metadata.StoreEmbedded.Supports(c) }

// Raft returns the Raft node, for inspection.
func (s *Store) Raft() *raft.Raft { return s.raft }

// reportFatal sends the first fatal error to the channel that Failed returns.
func (s *Store) reportFatal(err error) {
	if s.fatal.CompareAndSwap(nil, &err) {
		s.failed <- err
	}
}

// Failed returns a channel that receives the first fatal error: the log cannot be written, a file is damaged, this node lacks
// the cluster's key, or it cannot apply an entry or a snapshot. The image may not change any more after that, so the node
// must stop serving.
func (s *Store) Failed() <-chan error { return s.failed }

// IsLeader reports whether this node is Raft's leader.
func (s *Store) IsLeader() bool { return s.raft.State() == raft.Leader }

// await returns the result of a call of Raft. When hashicorp/raft 1.7.3 stops, it returns no result for the entries that are
// committed and not yet applied.
func (s *Store) await(future raft.Future) error {
	result := make(chan error, 1)
	go func() { result <- future.Error() }()
	select {
	case err := <-result:
		return err
	case <-s.abandoned:
		return raft.ErrRaftShutdown
	}
}

// Close implements metadata.Store.
func (s *Store) Close() error {
	s.closeOnce.Do(func() {
		leadsOthers := !s.isAlone() && s.IsLeader()
		if leadsOthers && s.fatal.Load() == nil { // after a fatal error, Raft may not respond
			// Transfer the leadership. Otherwise the other nodes would notice only after a timeout that their leader is
			// gone.
			if err := s.raft.LeadershipTransfer().Error(); err != nil {
				s.opts.Logger.Info("cannot transfer the leadership of the metadata quorum before the shutdown", "err", err)
			}
		}
		close(s.closing)
		s.finishStart(errors.New("closed"))
		// Stop Raft first, so that any call on which the deciding goroutine is blocked fails.
		err := s.raft.Shutdown().Error()
		time.AfterFunc(time.Second, func() { close(s.abandoned) })
		<-s.decided
		if s.links != nil {
			s.links.close()
		}
		s.suspects.close()
		s.wg.Wait()
		s.closeErr = errors.Join(err, s.log.Close())
	})
	return s.closeErr
}
