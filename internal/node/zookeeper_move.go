package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/privatefile"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/metadata/switchstore"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// This file has the node's side of the move from ZooKeeper while the cluster runs; zkstore/move.go has the protocol.

// The files of the move in the metadata directory. A start can resume from each of their combinations.
const (
	// frozenCopyName is a voter's [ZooKeeperSnapshot] of the frozen metadata. It exists from before the vote until the move is
	// aborted or the embedded store has it.
	frozenCopyName = "frozen-zookeeper"
	// committedMoveName has the committed zkstore.Move. It is written before the embedded store is created, and stays. A node that
	// has it starts without ZooKeeper.
	committedMoveName = "left-zookeeper"
)

// moveVoters returns zkstore.Options.MoveVoters. controller.quorum.bootstrap.servers has no ids, and prepares no broker.
func moveVoters(b *config.Broker) (ids []int32) {
	for _, v := range b.Metadata.Controllers {
		if b.PreparesToLeaveZooKeeper() && v.ID >= 0 {
			ids = append(ids, v.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// hasLeftZooKeeper reports whether a node that still has zookeeper.connect knows that the move is committed.
func hasLeftZooKeeper(fsys env.FS, c *config.Config) bool {
	b := c.Broker()
	return b.PreparesToLeaveZooKeeper() && slices.ContainsFunc(append([]string{b.MetadataLogDir}, b.LogDirs...), func(dir string) bool {
		_, err := fsys.Stat(filepath.Join(dir, committedMoveName))
		return err == nil
	})
}

// checkMoveIsDecided is for a start without ZooKeeper. It returns an error if this node has voted, and does not know the result.
// After a commit, the quorum may need the identity that the node has voted with.
func checkMoveIsDecided(fsys env.FS, dir string) error {
	_, noCopy := fsys.Stat(filepath.Join(dir, frozenCopyName))
	_, noCommit := fsys.Stat(filepath.Join(dir, committedMoveName))
	if noCopy != nil || noCommit == nil {
		return nil
	}
	return fmt.Errorf("this broker stopped during the move from ZooKeeper: start it once more with zookeeper.connect. "+
		"If ZooKeeper is gone, copy %s from another broker to %s", committedMoveName, dir)
}

func writeCommittedMove(dir string, move *zkstore.Move) error {
	data, err := json.Marshal(move)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	return privatefile.Replace(filepath.Join(dir, committedMoveName), data, privatefile.Options{})
}

func readCommittedMove(dir string) (*zkstore.Move, error) {
	path := filepath.Join(dir, committedMoveName)
	data, err := os.ReadFile(path)
	if err != nil && !log.IsUnreadable(err) {
		return nil, err
	}
	move := new(zkstore.Move)
	if err := cmp.Or(err, json.Unmarshal(data, move)); err != nil {
		return nil, fmt.Errorf("%s is damaged; copy it from another broker: %w", path, err)
	}
	return move, nil
}

// openRaftStore opens an embedded store. A voter that has the copy of a committed move is one of its founders. Any other node joins
// as usual, under a new identity.
func openRaftStore(ctx context.Context, options raftstore.Options) (*raftstore.Store, error) {
	dir := filepath.Dir(options.Dir)
	if err := addFounders(&options, dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	opened, err := raftstore.Open(ctx, options)
	if err != nil {
		return nil, err
	}
	// With the copy, a node that has lost its store would return under the same identity, and without what it has acknowledged.
	if err := removeFrozenCopy(options.FS, dir); err != nil {
		return nil, errors.Join(err, opened.Close())
	}
	return opened, nil
}

// addFounders returns fs.ErrNotExist unless both files of the move are in dir.
func addFounders(options *raftstore.Options, dir string) error {
	path := filepath.Join(dir, frozenCopyName)
	data, readErr := env.ReadFile(options.FS, path)
	if readErr != nil && !log.IsUnreadable(readErr) {
		return readErr
	}
	move, err := readCommittedMove(dir)
	if err != nil {
		return err
	}
	copied, err := parseZooKeeperSnapshot(data)
	if err := cmp.Or(readErr, err); err != nil {
		return fmt.Errorf("%s is damaged; remove it to get the metadata from the other controllers: %w", path, err)
	}
	own := move.VoteOf(options.NodeID)
	if own == nil || own.Copy == nil || own.Copy.TimeMs != copied.TimeMs {
		return nil // the copy is of an aborted attempt
	}
	records := copied.Records
	for _, v := range move.Votes {
		records = append(records, &metadata.BrokerRecord{Broker: v.Broker})
		if v.Copy != nil {
			options.Founders = append(options.Founders,
				raftstore.Founder{Voter: raftstore.Voter{NodeID: v.Broker.ID, Address: v.Copy.Address}, DirectoryID: v.Copy.DirectoryID})
		}
	}
	options.ClusterID, options.DirectoryID = copied.ClusterID, own.Copy.DirectoryID
	options.Initial = func() ([]metadata.Record, error) { return records, nil }
	options.Inherited = func() (*raftstore.Inherited, error) {
		return &raftstore.Inherited{Epoch: move.ControllerEpoch, End: move.FirstVersion()}, nil
	}
	return nil
}

func removeFrozenCopy(fsys env.FS, dir string) error {
	err := fsys.Remove(filepath.Join(dir, frozenCopyName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// openPreparedStore opens the store of a broker that is prepared to leave ZooKeeper. That is the embedded store if the move was
// committed while the broker was down. Only then it returns the metadata directory.
func (n *Node) openPreparedStore(ctx context.Context, embedded raftstore.Options, authorizer acl.Authorizer) (metadataDir string, _ error) {
	c := n.opts.Config
	dir, err := MetadataDir(n.opts.Env.FS, c)
	if err != nil {
		return "", err
	}
	n.former.dir, embedded.Dir = dir, filepath.Join(dir, raftstore.DirName)
	err = n.openZooKeeper(ctx, c, &n.serving, n.controllerOptions(), n.namedLogger("zkstore"))
	if moved, ok := errors.AsType[*zkstore.MovedError](err); ok {
		n.logger.Info("the cluster has left ZooKeeper: this broker joins its controllers, and will not go back")
		if err := writeCommittedMove(dir, moved.Move); err != nil {
			return "", err
		}
		return dir, n.openEmbedded(ctx, c, embedded, authorizer)
	}
	if err != nil {
		return "", err
	}
	if n.cluster, err = n.openControllerListener(ctx, c, authorizer); err != nil {
		return "", err
	}
	zooKeeper := n.store.(*zkstore.Store)
	l := &leavingStore{Store: switchstore.New(zooKeeperSource{zooKeeper}), zooKeeper: zooKeeper, node: n, dir: dir, options: embedded,
		failed: make(chan error, 1), committed: make(chan struct{})}
	l.start()
	n.store = l
	return "", nil
}

// zooKeeperSource is a switchstore.Source. It has no quorum.
type zooKeeperSource struct{ *zkstore.Store }

func (zooKeeperSource) Quorum() metadata.Quorum               { return metadata.Quorum{LeaderID: -1} }
func (zooKeeperSource) LocalQuorum() metadata.Quorum          { return metadata.Quorum{LeaderID: -1} }
func (zooKeeperSource) ControllerAddresses() map[int32]string { return nil }
func (zooKeeperSource) RemoveVoter(context.Context, int32, protocol.UUID) error {
	return protocol.ErrUnsupportedVersion
}

// leavingStore is the store of a broker that is prepared to leave ZooKeeper. It changes to the embedded store when a move is
// committed.
type leavingStore struct {
	*switchstore.Store
	zooKeeper *zkstore.Store
	node      *Node
	dir       string            // the metadata directory
	options   raftstore.Options // of the embedded store, without the network

	committed chan struct{} // closed when this node knows of the commit
	failed    chan error
	cancel    context.CancelFunc
	wg        sync.WaitGroup
}

func (l *leavingStore) start() {
	l.DiscardCopy() // the start has found no move, or has aborted it
	var ctx context.Context
	ctx, l.cancel = context.WithCancel(context.Background())
	go l.serveProbes()
	l.wg.Go(func() {
		embedded, err := l.switchWhenCommitted(ctx)
		if err == nil {
			select {
			case err = <-embedded.Failed():
			case <-ctx.Done():
			}
		}
		if ctx.Err() == nil {
			l.failed <- err
		}
	})
}

// A probe asks a controller listener for its node. The response is the text of leavingStore.identityOf, and ends with the connection.
const (
	probeRequest  = "identify"
	probeMaxBytes = 1024
	probeTimeout  = 10 * time.Second
)

func (l *leavingStore) identityOf(node int32) string {
	return fmt.Sprintf("node %d of cluster %s", node, l.Image().ClusterID())
}

// serveProbes responds to the probes of CheckReady, until the network is closed or the move is committed. The last connection that
// it takes is for the embedded store, whose nodes connect again.
func (l *leavingStore) serveProbes() {
	for {
		conn, err := l.node.cluster.network.Accept()
		if err != nil {
			return
		}
		go l.serveProbe(conn)
		select {
		case <-l.committed:
			return
		default:
		}
	}
}

// serveProbe closes the connection. It sends nothing to the embedded store of a node that has switched earlier.
func (l *leavingStore) serveProbe(conn net.Conn) {
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(probeTimeout))
	var got [1]byte
	for _, want := range []byte(probeRequest) { // so a shorter greeting does not wait for the timeout
		if _, err := io.ReadFull(conn, got[:]); err != nil || got[0] != want {
			return
		}
	}
	_, _ = io.WriteString(conn, l.identityOf(l.node.logs.NodeID())) // the other node reports a failure
}

// probeVoter returns an error unless the voter itself responds at its address.
func (l *leavingStore) probeVoter(ctx context.Context, v raftstore.Voter) error {
	conn, err := l.node.cluster.network.Dial(ctx, v.Address)
	if err != nil {
		return fmt.Errorf("it cannot connect to the controller listener of node %d: %w", v.NodeID, err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(probeTimeout))
	var identity []byte
	if _, err = io.WriteString(conn, probeRequest); err == nil {
		identity, err = io.ReadAll(io.LimitReader(conn, probeMaxBytes))
	}
	entry := fmt.Sprintf("its controller.quorum.voters has %d@%s", v.NodeID, v.Address)
	if err != nil || len(identity) == 0 {
		return errors.Join(fmt.Errorf("%s, but no prepared broker responds there", entry), err)
	}
	if string(identity) != l.identityOf(v.NodeID) {
		return fmt.Errorf("%s, but %q responds there", entry, identity)
	}
	return nil
}

// switchWhenCommitted waits for the commit, and changes to the embedded store. After an error, the next start resumes the move.
func (l *leavingStore) switchWhenCommitted(ctx context.Context) (*raftstore.Store, error) {
	move, err := l.zooKeeper.AwaitMove(ctx, l)
	if err != nil {
		return nil, err
	}
	n, began := l.node, time.Now()
	n.logger.Info("the move from ZooKeeper is committed: this broker switches to the controllers, and will not go back")
	if err := writeCommittedMove(l.dir, move); err != nil {
		return nil, err
	}
	close(l.committed)
	own, running := move.VoteOf(n.NodeID()), n.serving.Load()
	if own == nil || running == nil {
		return nil, errors.New("the cluster has left ZooKeeper while this broker was not registered: start it again")
	}
	n.cluster.configure(&l.options)
	l.options.ClusterID = l.Image().ClusterID()
	l.options.Initial = func() ([]metadata.Record, error) { return nil, errors.New(frozenCopyName + " is missing") }
	embedded, err := openRaftStore(ctx, l.options)
	if err != nil {
		return nil, err
	}
	n.cluster.onStoreOpened(embedded)
	if err := embedded.RequireKey(ctx); err != nil {
		return nil, errors.Join(err, embedded.Close())
	}
	if err := l.Retire(); err != nil {
		return nil, errors.Join(err, embedded.Close())
	}
	running.EndDirection(own.Broker.Epoch)
	if err := l.Continue(embedded); err != nil {
		return nil, errors.Join(err, embedded.Close())
	}
	n.logger.Info("the metadata has moved: this broker no longer needs ZooKeeper",
		"version", l.Image().Version(), "took", time.Since(began).Round(time.Millisecond).String())
	return embedded, nil
}

// CheckReady implements zkstore.Participant.
func (l *leavingStore) CheckReady(ctx context.Context) error {
	running := l.node.serving.Load()
	if running == nil || !running.Ready() {
		return errors.New("it is starting or stopping")
	}
	if tp, found := running.ReplicaWithoutRole(); found {
		return fmt.Errorf("it has not got its role for %s from the controller; restart it if this repeats", tp)
	}
	for _, v := range l.node.cluster.voters {
		if err := l.probeVoter(ctx, v); err != nil {
			return err
		}
	}
	return l.options.FS.MkdirAll(l.dir, 0o750)
}

// SaveCopy implements zkstore.Participant.
func (l *leavingStore) SaveCopy(m *zkstore.Metadata) (*zkstore.SavedCopy, error) {
	saved := &zkstore.SavedCopy{TimeMs: time.Now().UnixMilli(), DirectoryID: protocol.NewUUID(), Address: l.node.cluster.address}
	records := slices.DeleteFunc(slices.Collect(m.Image.Records()), func(r metadata.Record) bool {
		_, isClusterID := r.(*metadata.ClusterIDRecord)
		return isClusterID
	})
	data := encodeZooKeeperSnapshot(m, saved.TimeMs, records)
	if _, err := parseZooKeeperSnapshot(data); err != nil {
		return nil, err
	}
	return saved, privatefile.ReplaceOn(l.options.FS, filepath.Join(l.dir, frozenCopyName), data, privatefile.Options{})
}

// DiscardCopy implements zkstore.Participant.
func (l *leavingStore) DiscardCopy() {
	if err := removeFrozenCopy(l.options.FS, l.dir); err != nil {
		l.node.logger.Warn("the copy of the metadata in ZooKeeper cannot be removed", "err", err)
	}
}

// Serving implements the method that [metadata.Serving] looks for.
func (l *leavingStore) Serving() metadata.Store {
	current := l.Current()
	if source, ok := current.(zooKeeperSource); ok {
		return source.Store
	}
	return current
}

// Failed implements store.
func (l *leavingStore) Failed() <-chan error { return l.failed }

// Close implements metadata.Store.
func (l *leavingStore) Close() error {
	l.cancel()
	err := l.zooKeeper.Close() // ends a read that waits for ZooKeeper
	l.wg.Wait()
	return errors.Join(err, l.Store.Close())
}
