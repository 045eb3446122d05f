package node

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/privatefile"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata/kraftstore"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/metadata/switchstore"
)

// This file has the broker's side of the move from Apache Kafka's controllers to ours; kraft.go has the controllers' side.
//
// The operator replaces the controllers. A broker that has no active controller asks the configured addresses who is there. It
// changes to the embedded store when it reaches a Barnabas node whose cluster continues the log that the broker has followed. The
// removal of the file kraft-position marks the change: a broker that has an embedded store and no such file never asks for
// Apache Kafka's controllers again.

// followedPosition says how far a broker has followed the metadata log of Apache Kafka's controllers. All of that was committed.
type followedPosition struct {
	clusterID string // empty at the first start of a broker with empty directories
	raftstore.Position
}

// followedName is the file in the metadata directory that holds a followed value, as one line: cluster id, epoch, end offset,
// CRC-32C. It is written at the start, at the stop, and when the active controller is lost. It is removed before the broker
// serves anything from the embedded store.
const followedName = "kraft-position"

// readFollowedPosition reads the file in dir. The boolean is false if there is none. A damaged file stops each start that
// depends on it: see [Decisions.chooseStore].
func readFollowedPosition(fsys env.FS, dir string) (f followedPosition, ok bool) {
	f, ok, _ = loadFollowedPosition(fsys, dir)
	return f, ok
}

// loadFollowedPosition reads and verifies the file in dir. With a lower position, or none, the broker would accept controllers
// that lack committed changes.
func loadFollowedPosition(fsys env.FS, dir string) (f followedPosition, ok bool, err error) {
	path := filepath.Join(dir, followedName)
	content, err := env.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return f, false, nil
	}
	if err != nil && !log.IsUnreadable(err) {
		return f, false, err
	}
	_, err = fmt.Sscanf(string(content), "%q %d %d", &f.clusterID, &f.Epoch, &f.End)
	if err != nil || string(content) != f.line() {
		return followedPosition{}, false, fmt.Errorf("%s is damaged. Copy it from another broker, or remove it to accept the controllers' metadata as it is", path)
	}
	return f, true, nil
}

// line returns the content of the file.
func (f followedPosition) line() string {
	fields := fmt.Sprintf("%q %d %d", f.clusterID, f.Epoch, f.End)
	return fmt.Sprintf("%s %08x\n", fields, crc32.Checksum([]byte(fields), castagnoli))
}

// write replaces the file in dir.
func (f followedPosition) write(fsys env.FS, dir string) error {
	if err := fsys.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return privatefile.ReplaceOn(fsys, filepath.Join(dir, followedName), []byte(f.line()), privatefile.Options{})
}

// awaitsControllerMigration reports whether this node is a broker that comes from Apache Kafka's controllers, and has not yet accepted the
// metadata of ours. dir is its metadata directory.
func awaitsControllerMigration(fsys env.FS, b *config.Broker, dir string) bool {
	if !b.Metadata.NoController {
		return false
	}
	_, ok := readFollowedPosition(fsys, dir)
	return ok
}

// prepareMove is called at the start, when the data directories are locked and before a store is opened.
//
// It removes the embedded store of a move that was not finished. The broker has served nothing from it and has no vote. The
// store may have the Raft log of controllers that the broker has rejected, and Raft would take that for a part of the log of
// their successors: the cluster id and the terms are the same.
//
// It gives a broker whose directory of Apache Kafka is converted a position at the beginning of the log. So that broker too
// rejects controllers that have begun without the metadata, instead of setting all its partitions aside.
func (n *Node) prepareMove(b *config.Broker, dir string) error {
	fsys := n.opts.Env.FS
	switch id := n.logs.ClusterID(); {
	case awaitsControllerMigration(fsys, b, dir):
		return fsys.RemoveAll(filepath.Join(dir, raftstore.DirName))
	case b.Metadata.NoController && n.apache == nil && id != "" && CheckApacheDirs(fsys, b, dir) != nil:
		return followedPosition{clusterID: id}.write(fsys, dir)
	}
	return nil
}

var errForming = errors.New("it is a Barnabas that waits for the other controllers")

// check returns an error unless the cluster of a controller has all the metadata that this broker has seen. With older
// metadata, a replica that has left the ISR could be elected, and leader epochs and producer ids would be given out twice.
//
// The check uses the origin of the cluster, not the version of its image: the version passes any offset sooner or later.
func (f followedPosition) check(p raftstore.Peer) error {
	switch {
	case !p.InCluster:
		return errForming
	case f.clusterID != "" && p.ClusterID != f.clusterID:
		return fmt.Errorf("the controllers belong to cluster %s, and this broker to cluster %s. "+
			"Start them with the data directories of Apache Kafka's controllers", p.ClusterID, f.clusterID)
	case p.Origin == nil:
		return errors.New("the controllers have begun a cluster without the metadata log of Apache Kafka. " +
			"Start them with the data directories of Apache Kafka's controllers")
	case p.Origin.Epoch < f.Epoch || p.Origin.End < f.End:
		return fmt.Errorf(
			"the controllers have taken over Apache Kafka's metadata log up to offset %d of epoch %d, and this broker has seen offset %d of epoch %d committed: "+
				"changes are missing. Start the controllers with their newest data directories", p.Origin.End, p.Origin.Epoch, f.End, f.Epoch)
	}
	return nil
}

// finishMove checks an embedded store against the file of a broker that has run under Apache Kafka's controllers, and then
// removes the file. After an error the file stays, so every later start fails in the same way.
func finishMove(fsys env.FS, dir string, store *raftstore.Store) error {
	seen, ok := readFollowedPosition(fsys, dir)
	if !ok {
		return nil
	}
	path := filepath.Join(dir, followedName)
	if err := seen.check(raftstore.Peer{ClusterID: store.Image().ClusterID(), InCluster: true, Origin: store.Origin()}); err != nil {
		return fmt.Errorf("%w. To accept their metadata as it is, remove %s", err, path)
	}
	if err := fsys.Remove(path); err != nil {
		return err
	}
	return fsys.SyncDir(dir) // if the file came back after a power failure, prepareMove would remove the store
}

const (
	// moveInterval is how often a broker without an active controller asks each address who is there.
	moveInterval = 400 * time.Millisecond
	// moveLogInterval is the time between two equal log lines about one address.
	moveLogInterval = 10 * time.Second
)

// awaitMove asks the controllers until one belongs to a cluster that passes the check of seen(), and returns what that one
// has said. It returns an error only if ctx ends. Each address has its own goroutine, because an address that does not respond
// must not use up the broker's session at the new controllers.
func (a *apacheControllers) awaitMove(ctx context.Context, seen func() followedPosition, logger *slog.Logger) (raftstore.Peer, error) {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found := make(chan raftstore.Peer, len(a.addresses))
	for _, address := range a.addresses {
		asking.Go(func() {
			if peer, ok := a.awaitMoveAt(ctx, address, seen, logger); ok {
				found <- peer
			}
		})
	}
	select {
	case peer := <-found:
		return peer, nil
	case <-ctx.Done():
		return raftstore.Peer{}, ctx.Err()
	}
}

// awaitMoveAt is awaitMove for one address. The boolean is false if ctx has ended.
func (a *apacheControllers) awaitMoveAt(ctx context.Context, address string, seen func() followedPosition, logger *slog.Logger) (raftstore.Peer, bool) {
	var logged time.Time
	wasForming := false
	for {
		select {
		case <-ctx.Done():
			return raftstore.Peer{}, false
		case <-time.After(moveInterval):
		}
		kind, peer, err := a.probeController(ctx, address)
		if kind != interbroker.BarnabasController || ctx.Err() != nil {
			continue
		}
		if err == nil {
			if err = seen().check(peer); err == nil {
				return peer, true
			}
		}
		forming := errors.Is(err, errForming)
		if forming == wasForming && time.Since(logged) < moveLogInterval {
			continue
		}
		logged, wasForming = time.Now(), forming
		if forming {
			logger.Info("a Barnabas node has replaced a controller of Apache Kafka, and waits for the other controllers", "controller", address)
		} else {
			logger.Error("this broker does not follow the Barnabas that has replaced a controller of Apache Kafka", "controller", address, "err", err)
		}
	}
}

// migratingStore is the store of a broker under Apache Kafka's controllers. It changes to the embedded store when the
// controllers are replaced.
type migratingStore struct {
	*switchstore.Store
	controllers *apacheControllers
	apache      *kraftstore.Store
	dir         string // the metadata directory
	config      *config.Config
	options     raftstore.Options // of the embedded store, without the network
	logger      *slog.Logger

	failed chan error // receives the first fatal error; has room for one from each goroutine
	cancel context.CancelFunc
	wg     sync.WaitGroup

	// Written by the goroutine of move, and read by Close after it has ended.
	cluster *quorumLinks // nil before the change
	moved   bool
}

// start begins to watch the controllers.
func (m *migratingStore) start(s *Node) {
	m.Store, m.failed = switchstore.New(m.apache), make(chan error, 2)
	m.savePosition()
	var ctx context.Context
	ctx, m.cancel = context.WithCancel(context.Background())
	m.wg.Go(func() { m.forwardFatalError(ctx, m.apache.Failed()) })
	m.wg.Go(func() {
		embedded, err := m.switchWhenMoved(ctx, s)
		switch {
		case err == nil:
			m.forwardFatalError(ctx, embedded.Failed())
		case ctx.Err() == nil:
			m.failed <- fmt.Errorf("move from the controllers of Apache Kafka: %w", err)
		}
	})
}

// forwardFatalError passes on the fatal error of one of the two stores.
func (m *migratingStore) forwardFatalError(ctx context.Context, failed <-chan error) {
	select {
	case err := <-failed:
		m.failed <- err
	case <-ctx.Done():
	}
}

// Failed implements store.
func (m *migratingStore) Failed() <-chan error { return m.failed }

// followedPosition returns how far this broker has followed Apache Kafka's log.
func (m *migratingStore) followedPosition() followedPosition {
	f := followedPosition{clusterID: m.apache.Image().ClusterID()}
	f.Epoch, f.End = m.apache.Committed()
	return f
}

// savePosition writes the result of followedPosition to the disk. A failure is not fatal: a broker runs on when one of its
// disks has failed.
func (m *migratingStore) savePosition() {
	if err := m.followedPosition().write(m.options.FS, m.dir); err != nil {
		m.logger.Warn("cannot record how far this broker has followed the metadata log", "err", err)
	}
}

// switchWhenMoved waits until the controllers are replaced, and changes to the embedded store.
func (m *migratingStore) switchWhenMoved(ctx context.Context, s *Node) (*raftstore.Store, error) {
	peer, err := m.awaitReplacement(ctx)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	if err := m.Retire(); err != nil {
		return nil, err
	}
	// The image is final now, and a controller of Apache Kafka may have sent more, so check again before the store is opened.
	// The position is saved first: after a failed check, the next start must reject these controllers too.
	seen := m.followedPosition()
	if err := seen.write(m.options.FS, m.dir); err != nil {
		return nil, err
	}
	if err := seen.check(peer); err != nil {
		return nil, err
	}
	m.logger.Info("the Apache Kafka controllers were replaced by Barnabas: this broker switches to the new ones, and will not go back",
		"committed", seen.End, "takenOver", peer.Origin.End, "epoch", peer.Origin.Epoch)
	if m.cluster, err = s.followControllers(m.config); err != nil {
		return nil, err
	}
	m.cluster.configure(&m.options)
	m.options.ClusterID = seen.clusterID
	embedded, err := raftstore.Open(ctx, m.options)
	if err != nil {
		return nil, err
	}
	if err := embedded.RequireKey(ctx); err != nil {
		return nil, errors.Join(err, embedded.Close())
	}
	// Check the store too: it may have its metadata from another controller than the one that was asked.
	if err := finishMove(m.options.FS, m.dir, embedded); err != nil {
		return nil, errors.Join(err, embedded.Close())
	}
	if err := m.Continue(embedded); err != nil {
		return nil, errors.Join(err, embedded.Close())
	}
	m.moved = true
	m.logger.Info("the metadata has moved: this broker follows the controllers of Barnabas",
		"version", m.Image().Version(), "took", time.Since(began).Round(time.Millisecond).String())
	return embedded, nil
}

// awaitReplacement runs awaitMove whenever no controller of Apache Kafka is active. A broker never leaves a working quorum.
func (m *migratingStore) awaitReplacement(ctx context.Context) (raftstore.Peer, error) {
	for ctx.Err() == nil && m.apache.AwaitNoController(ctx) == nil {
		m.savePosition()
		absent, cancel := context.WithCancel(ctx)
		m.wg.Go(func() {
			_ = m.apache.AwaitController(absent) // any outcome ends the wait for the move
			cancel()
		})
		peer, err := m.controllers.awaitMove(absent, m.followedPosition, m.logger)
		cancel()
		if err == nil {
			return peer, nil
		}
	}
	return raftstore.Peer{}, ctx.Err()
}

// Close implements metadata.Store.
func (m *migratingStore) Close() error {
	m.cancel()
	m.wg.Wait()
	err := m.Store.Close()
	if !m.moved {
		m.savePosition()
	}
	if m.cluster != nil {
		err = errors.Join(err, m.cluster.close())
	}
	return err
}
