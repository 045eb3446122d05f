package raftstore

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Store is metadata.Store on a Raft log.
//
// As a controller, a store is in one of three states:
//
//   - It follows. The deciding goroutine refuses commands with NOT_CONTROLLER.
//   - It takes over. Raft has made it the leader, and becomeController waits until all earlier entries are applied and a
//     new controller epoch is committed. Commands stay in the queue.
//   - It leads. It decides commands until Raft reports a change of leader, or a proposal fails for lack of leadership.
//
// In every state the image changes only through the state machine, so it holds only committed entries.
type Store struct {
	// Constant after Open.
	opts    Options
	raft    *raft.Raft
	log     *wal.WAL
	meta    *metaStore // the meta store of log; log.Close does not close it
	machine *stateMachine
	// links manages the connections to other nodes; it is nil if there is no Network. The next field is Raft's transport.
	links     *nodeConnections
	transport raft.Transport
	network   *raft.NetworkTransport // the transport that the field above wraps; nil if links is nil
	tracker   *applyTracker
	contacts  *followerContacts
	suspects  suspects
	inherited *Inherited    // result of Options.Inherited; set before nodeConnections.start
	hadState  bool          // the directory had Raft state when the store was opened
	opened    chan struct{} // closed when the Raft node has been created, or its creation has failed
	ready     chan struct{} // closed when the image can be served, or startErr says why it cannot
	closing   chan struct{}
	abandoned chan struct{} // closed when Raft has stopped, and the answers that it gave have had time to arrive
	decided   chan struct{} // closed when the deciding goroutine has ended and all commands are answered
	failed    chan error    // holds the first fatal error
	// requests is the queue of the deciding goroutine (see Store.decisionLoop). When it is full, callers wait until their
	// context ends.
	requests chan *request

	startErr  error // read after ready is closed
	startOnce sync.Once
	closeOnce sync.Once
	closeErr  error
	wg        sync.WaitGroup

	running   atomic.Pointer[raft.Raft] // the raft field, for callers that may run before it is set
	alone     atomic.Bool               // this node is the whole cluster, according to the log
	inCluster atomic.Bool               // this node is or was a member of a cluster
	admitting sync.Mutex                // serializes changes of the cluster's membership
	// The field told holds the cluster id, with its recovery suffix (see recoveryMark), as other nodes report it. It is used
	// while this node has no metadata.
	told atomic.Pointer[string]

	snapshotKey atomic.Value // id of the operator's key of the newest snapshot, if that is known

	// Used only by the deciding goroutine.
	controller *controller.Controller
	request    requestID // id of this node's last proposal
	// Invariant: leading is true only after this node has committed its own controller epoch. It may stay true for a moment
	// after Raft has elected another leader; Raft or the state machine then rejects what this node proposes.
	leading   bool
	scratch   []byte
	answering sync.WaitGroup // goroutines that delay responses until all live brokers have the change, see decideBatch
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
		opts:      opts,
		opened:    make(chan struct{}),
		ready:     make(chan struct{}),
		closing:   make(chan struct{}),
		abandoned: make(chan struct{}),
		decided:   make(chan struct{}),
		failed:    make(chan error, 1),
		requests:  make(chan *request, 256),
		request:   requestID{node: opts.NodeID, incarnation: rand.Uint64()},
	}
	empty := metadata.EmptyImageWith(opts.Controller.OperatorKeys).WithNewestLevel(opts.NewestLevel)
	s.machine = newMachine(empty, func(err error) {
		opts.Logger.Error("Metadata can no longer be applied", "err", err)
		s.reportFatal(err)
	})
	opts.Controller.Voters = s.voterIDs
	s.controller = controller.New(opts.Controller)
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
	if s.links != nil {
		s.wg.Go(s.join)
		s.wg.Go(s.logWhyNotJoined)
		if opts.Address == "" {
			s.wg.Go(s.parkAtVoters)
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
		s.Close()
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
	s.meta = &metaStore{noSync: s.opts.NoSync}
	s.log, err = wal.Open(s.opts.Dir, wal.WithMetaStore(s.meta), wal.WithSegmentSize(s.opts.SegmentBytes), wal.WithLogger(logger),
		wal.WithSegmentFiler(segment.NewFiler(s.opts.Dir, s.opts.FS)))
	if err != nil {
		return errors.Join(err, s.meta.Close())
	}
	defer func() {
		if err != nil {
			s.log.Close()
			s.meta.Close()
		}
	}()
	// The log is open. It is checked before Raft starts, because Raft would vote and replicate with whatever it finds.
	named, err := s.readDirectoryID()
	if err != nil {
		return err
	}
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(s.opts.Dir, 2, logger)
	if err != nil {
		return err
	}
	if err := s.checkLastIndex(snapshots); err != nil {
		return err
	}
	if err := s.removeReplacedLog(snapshots); err != nil {
		return err
	}
	config := s.raftConfig(logger)
	existing, err := raft.HasExistingState(s.log, s.log, snapshots)
	if err != nil {
		return err
	}
	if existing {
		if existing, err = s.isBootstrapped(snapshots); err != nil {
			return err
		}
	}
	s.hadState = existing
	s.inCluster.Store(existing)
	s.createTransport(logger)
	founded := false
	if !existing {
		if founded, err = s.foundOrFindCluster(ctx, config, snapshots); err != nil {
			return err
		}
	}
	// The node has Raft state, has just founded a cluster, or waits to be added to one.
	s.raft, err = newRaft(config, s.machine, failureReportingLog{s.log, s.meta, s.fail}, &failureReportingStableStore{StableStore: s.log, failed: s.fail}, snapshots, s.transport)
	if err != nil {
		return cmp.Or(s.machine.err(), err) // Raft does not say why it cannot restore a snapshot
	}
	s.running.Store(s.raft)
	if s.links != nil && existing {
		s.links.start() // only now, because the restored snapshot supplies the cluster id
	}
	defer func() {
		if err != nil {
			s.raft.Shutdown().Error()
		}
	}()
	if err := s.checkMembership(config.LocalID); err != nil {
		return err
	}
	if !named {
		if err := s.log.Set(directoryIDKey, s.opts.DirectoryID[:]); err != nil {
			return err
		}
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

// foundOrFindCluster runs on a node that has no Raft state. It reports whether the node has founded a cluster, by writing
// the first list of voters. If it has not, the cluster exists already, and its leader will send that list.
func (s *Store) foundOrFindCluster(ctx context.Context, config *raft.Config, snapshots raft.SnapshotStore) (founded bool, err error) {
	voters := []raft.Server{{Suffrage: raft.Voter, ID: config.LocalID, Address: s.transport.LocalAddr()}}
	if s.links != nil {
		if s.opts.Inherited != nil {
			if s.inherited, err = s.opts.Inherited(); err != nil {
				return false, err
			}
		}
		s.links.start()
		if voters, err = s.findCluster(ctx); err != nil {
			return false, err
		}
	}
	if voters == nil {
		return false, nil
	}
	if err := s.bootstrap(config, snapshots, raft.Configuration{Servers: voters}); err != nil {
		return false, err
	}
	s.inCluster.Store(true)
	return true, nil
}

// makeDir creates the directory and denies access to other users, even if an earlier version created it. Its files contain
// passwords from the configuration and the credentials of SCRAM users.
func (s *Store) makeDir() error {
	if err := os.MkdirAll(filepath.Dir(s.opts.Dir), 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(s.opts.Dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	info, err := os.Stat(s.opts.Dir)
	if err != nil || info.Mode().Perm()&0o077 == 0 {
		return err
	}
	if err := os.Chmod(s.opts.Dir, 0o700); err != nil { // a volume may have another owner
		s.opts.Logger.Warn("Other users of this machine may read passwords in the metadata", "dir", s.opts.Dir, "mode", info.Mode().String(), "err", err)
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
	s.links.patience, s.links.configured = s.opts.RequestTimeout, s.configuredAddress
	s.links.greeting = s.selfDescription
	s.links.check = s.checkHello
	s.links.learn = s.adoptRecoveryID
	s.links.serve = s.serveCall
	s.links.called = s.connectBackWithLogin
	s.links.lost = s.noteLostConnection
	stream := &raftStream{links: s.links, address: nodeAddress(s.serverID(), s.opts.Address), closed: make(chan struct{})}
	s.network = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: stream, MaxPool: maxIdleLinks, Timeout: s.opts.RequestTimeout, Logger: logger, MsgpackUseNewTimeFormat: true,
		// No pipeline: its sender can block for ever once a follower has refused an entry. The controller waits for each entry anyway.
		MaxRPCsInFlight: 1,
	})
	s.transport = &retryingTransport{NetworkTransport: s.network, closed: stream.closed, heard: s.contacts.recordResponse, leads: func(term uint64, follower raft.ServerID, at raft.ServerAddress) bool {
		node := s.running.Load()
		return node == nil || (node.State() == raft.Leader && node.CurrentTerm() == term &&
			slices.ContainsFunc(s.servers(), func(server raft.Server) bool { return server.ID == follower && server.Address == at }))
	}}
}

// isBootstrapped reports whether the store contains more than the initial term, which raft.BootstrapCluster writes first. If
// a crash left only the term, isBootstrapped resets it, because the cluster was never created.
func (s *Store) isBootstrapped(snapshots raft.SnapshotStore) (bool, error) {
	last, err := s.log.LastIndex()
	if err != nil || last > 0 {
		return true, err
	}
	if list, err := snapshots.List(); err != nil || len(list) > 0 {
		return true, err
	}
	if noted, err := s.log.Get(lastIndexKey); err != nil || noted != nil {
		return true, err
	}
	if term, err := s.log.GetUint64(currentTermKey); err != nil || term != 1 {
		return true, err
	}
	return false, s.log.SetUint64(currentTermKey, 0)
}

// directoryIDKey is the key in the stable store for the directory id with which the store was created.
var directoryIDKey = []byte("BarnabasDirectoryID")

// readDirectoryID replaces opts.DirectoryID with the id saved in the store. It returns false if the store has none, as with
// stores that early versions of this program created.
func (s *Store) readDirectoryID() (noted bool, err error) {
	b, err := s.log.Get(directoryIDKey)
	if err != nil || len(b) != len(s.opts.DirectoryID) {
		return false, err
	}
	s.opts.DirectoryID = protocol.UUID(b)
	return true, nil
}

// lastIndexKey is the key in the stable store for an index up to which the log was committed: at the last start, or at
// the last clean stop. Committed entries are never cut off.
var lastIndexKey = []byte("BarnabasLastIndex")

// checkLastIndex returns an error if the log has become shorter, because one of its files was lost or damaged. raft-wal
// would treat that as the effect of a crash and continue, so topics would be forgotten and the broker would stop serving
// their partitions. A real crash never removes an entry that was completely written.
func (s *Store) checkLastIndex(snapshots raft.SnapshotStore) error {
	had := s.meta.knownIndex()
	last, err := s.log.LastIndex()
	if err != nil {
		return err
	}
	if last == 0 && s.opts.Network != nil {
		// A snapshot that another node sends takes the place of the whole log.
		if list, err := snapshots.List(); err == nil && len(list) > 0 {
			last = list[0].Index
		}
	}
	if last < had {
		return fmt.Errorf("the log in %s ends at entry %d, but had reached %d: one of its files is missing or damaged. Restore it from a backup, "+
			"or continue without these entries with \"barnabas cluster recover\"", filepath.Join(s.opts.Dir, "*.wal"), last, had)
	}
	return nil
}

// removeReplacedLog removes a log that ends before the newest snapshot. This happens if another node sent the snapshot and
// this node was killed before it had removed its old log. raft-wal would refuse the entries that follow the snapshot.
func (s *Store) removeReplacedLog(snapshots raft.SnapshotStore) error {
	last, err := s.log.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	list, err := snapshots.List()
	if err != nil || len(list) == 0 || list[0].Index <= last {
		return err
	}
	first, err := s.log.FirstIndex()
	if err != nil {
		return err
	}
	return s.log.DeleteRange(first, last)
}

// noteLastIndex stores how far the log is committed, for checkLastIndex at the next start.
func (s *Store) noteLastIndex() error {
	last := s.raft.CommitIndex()
	b, err := s.log.Get(lastIndexKey)
	if err != nil || (len(b) == 8 && binary.BigEndian.Uint64(b) >= last) {
		return err
	}
	return s.log.Set(lastIndexKey, binary.BigEndian.AppendUint64(nil, last))
}

// Exists reports whether there is a store in dir.
func Exists(dir string) bool {
	for _, name := range metaNames {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil && info.Size() > 0 {
			return true
		}
	}
	return false
}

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
	config.BatchApplyCh = false // on shutdown Raft never answers buffered proposals, and Close would wait for them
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
	// A broker that stopped while it joined may have the snapshot of a single controller, and not yet its own entry.
	_, directory := parseServerID(servers[0].ID)
	joins := s.links != nil && s.opts.Address == "" && directory != s.opts.DirectoryID
	switch {
	case !known && len(servers) == 1 && !joins:
		return fmt.Errorf("it belongs to node %s (node id and directory id), not to %s", servers[0].ID, id)
	case s.links == nil && len(others) > 0:
		return fmt.Errorf("it belongs to a cluster with the nodes %s, and the configuration names none of them (controller.quorum.voters)", strings.Join(others, ", "))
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

// failureReportingLog is a log that reports failed writes, and records its last index after each successful write.
type failureReportingLog struct {
	*wal.WAL
	meta   *metaStore
	failed func(error)
}

// StoreLog implements raft.LogStore.
func (l failureReportingLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l failureReportingLog) StoreLogs(entries []*raft.Log) error {
	err := l.WAL.StoreLogs(entries)
	if err != nil && !errors.Is(err, wal.ErrClosed) {
		l.failed(err)
	}
	if err == nil && len(entries) > 0 {
		l.meta.recordLastIndex(entries[len(entries)-1].Index)
	}
	return err
}

// fail reports a write error.
func (s *Store) fail(err error) {
	s.reportFatal(fmt.Errorf("the metadata log in %s cannot be written: %w", s.opts.Dir, err))
}

// reportFatal sends the first fatal error to the channel that Failed returns.
func (s *Store) reportFatal(err error) {
	select {
	case s.failed <- err:
	default: // an earlier error is already waiting
	}
}

// Failed returns a channel that receives the first failed write of the log. After that nothing can be changed until the
// store is opened again, because raft-wal does not know how much of the write is on the disk. It also receives an error if
// this node lacks the cluster's key, or cannot apply an entry or a snapshot. The image does not change any more after an
// error, so the node must stop serving.
func (s *Store) Failed() <-chan error { return s.failed }

// IsLeader reports whether this node is Raft's leader.
func (s *Store) IsLeader() bool { return s.raft.State() == raft.Leader }

// await returns the result of a call of Raft. When hashicorp/raft 1.7.3 stops, it never answers for the entries that are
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
		if !s.isAlone() && s.IsLeader() {
			// Transfer the leadership. Otherwise the other nodes would notice only after a timeout that their leader is
			// gone.
			if err := s.raft.LeadershipTransfer().Error(); err != nil {
				s.opts.Logger.Info("Cannot transfer the leadership of the metadata quorum before the shutdown", "err", err)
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
		s.closeErr = errors.Join(err, s.noteLastIndex(), s.log.Close(), s.meta.Close())
	})
	return s.closeErr
}
