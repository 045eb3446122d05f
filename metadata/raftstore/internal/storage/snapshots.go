package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/base/env"
)

// snapshotRef identifies the snapshot of a node. It is zero if there is none.
type snapshotRef struct {
	ID      string `json:"id"`
	Index   uint64 `json:"index"`
	Term    uint64 `json:"term"`
	MetaCRC uint32 `json:"metaCrc"` // CRC-32C of meta.json, which has the checksum of state.bin
}

// Snapshots is Raft's snapshot store. It lists at most one snapshot: the one that the state of the [Log] names.
//
// The files are those of raft.FileSnapshotStore. That store would believe any index and any list of voters
// in meta.json, and would go back to an older snapshot, or to none, if that file is missing.
type Snapshots struct {
	log    *Log
	logger hclog.Logger

	mu sync.RWMutex // keeps a snapshot from being replaced while it is opened; taken before the locks of log
}

// OpenSnapshots returns the snapshot store beside a log. It returns a [DamageError] if the snapshot fails its checksums.
func OpenSnapshots(l *Log, logger hclog.Logger) (*Snapshots, error) {
	s := &Snapshots{log: l, logger: logger}
	if err := makeWritableDir(l.fs, s.path()); err != nil {
		return nil, fmt.Errorf("prepare the directory for snapshots: %w", err)
	}
	if s.current().ID == "" {
		return s, nil
	}
	_, content, err := s.Open(s.current().ID)
	if err != nil {
		return nil, err
	}
	return s, content.Close()
}

func (s *Snapshots) current() snapshotRef { return s.log.state.Load().Snapshot }

func (s *Snapshots) path(elements ...string) string {
	return filepath.Join(s.log.dir, snapshotsName, filepath.Join(elements...))
}

// RemoveUnused removes the snapshots that a crash has left. It is called after [Log.Recover], and before Raft starts.
func (s *Snapshots) RemoveUnused() error {
	dirs, err := s.log.fs.ReadDir(s.path())
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		if dir.Name() == s.current().ID {
			continue
		}
		if err := s.log.fs.RemoveAll(s.path(dir.Name())); err != nil {
			return err
		}
	}
	return nil
}

// List implements raft.SnapshotStore.
func (s *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.current().ID == "" {
		return nil, nil
	}
	meta, err := s.readMeta(s.current())
	if err != nil {
		return nil, err
	}
	return []*raft.SnapshotMeta{&meta.SnapshotMeta}, nil
}

func (s *Snapshots) readMeta(ref snapshotRef) (*snapshotMeta, error) {
	path := s.path(ref.ID, snapshotMetaName)
	content, err := env.ReadFile(s.log.fs, path)
	if err == nil && crc32.Checksum(content, castagnoli) != ref.MetaCRC {
		err = errChecksum
	}
	if err != nil {
		return nil, snapshotError(path, err)
	}
	meta := &snapshotMeta{}
	return meta, json.Unmarshal(content, meta)
}

// snapshotError returns a DamageError, unless the file exists and could not be opened, for example for lack of descriptors.
func snapshotError(path string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return &DamageError{Err: err}
	}
	if failed, ok := errors.AsType[*fs.PathError](err); ok && failed.Op != "read" {
		return err
	}
	return &DamageError{Err: fmt.Errorf("%s: %w", path, err)}
}

// Open implements raft.SnapshotStore.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	ref := s.current()
	if id != ref.ID {
		return nil, nil, fmt.Errorf("snapshot %s has been replaced", id)
	}
	meta, err := s.readMeta(ref)
	if err != nil {
		return nil, nil, err
	}
	path := s.path(id, snapshotContentName)
	content, err := openContent(s.log.fs, path, meta.CRC)
	if err != nil {
		return nil, nil, snapshotError(path, err)
	}
	return &meta.SnapshotMeta, content, nil
}

// Create implements raft.SnapshotStore.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64,
	transport raft.Transport) (raft.SnapshotSink, error) {
	// Raft does not export how it names a snapshot and encodes its peers, so its store in memory fills in the description.
	described := raft.NewInmemSnapshotStore()
	if _, err := described.Create(version, index, term, configuration, configurationIndex, transport); err != nil {
		return nil, err
	}
	metas, err := described.List()
	if err != nil {
		return nil, err
	}
	dir := s.path(metas[0].ID)
	s.logger.Info("creating new snapshot", "path", dir+incompleteSuffix)
	files, err := newSnapshotWriter(s.log.fs, dir, *metas[0])
	if err != nil {
		return nil, err
	}
	return &snapshotSink{SnapshotSink: files, store: s, ref: snapshotRef{ID: files.ID(), Index: index, Term: term}}, nil
}

// snapshotSink makes its snapshot the current one when it is closed.
type snapshotSink struct {
	raft.SnapshotSink
	store    *Snapshots
	ref      snapshotRef
	isClosed bool
}

// Close implements raft.SnapshotSink. Raft calls it a second time after the state machine.
func (k *snapshotSink) Close() error {
	if k.isClosed {
		return nil
	}
	k.isClosed = true
	s := k.store
	if err := k.SnapshotSink.Close(); err != nil {
		return err
	}
	meta, err := env.ReadFile(s.log.fs, s.path(k.ref.ID, snapshotMetaName))
	if err != nil {
		return err
	}
	k.ref.MetaCRC = crc32.Checksum(meta, castagnoli)
	if err := s.log.fs.SyncDir(s.path(k.ref.ID)); err != nil {
		return err
	}
	return s.adopt(k.ref)
}

// adopt makes a complete snapshot the current one, and removes the one before.
func (s *Snapshots) adopt(ref snapshotRef) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	previous := s.current()
	if previous.Index > ref.Index { // the leader's snapshot has arrived while this node wrote its own
		_ = s.log.fs.RemoveAll(s.path(ref.ID)) // the next start tries again
		return fmt.Errorf("snapshot %s is older than snapshot %s", ref.ID, previous.ID)
	}
	err := s.log.change(func(next *state) error {
		next.Snapshot = ref
		return s.log.files.writeBoth(*next)
	})
	if err == nil && previous.ID != "" {
		_ = s.log.fs.RemoveAll(s.path(previous.ID)) // likewise
	}
	return err
}
