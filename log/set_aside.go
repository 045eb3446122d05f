package log

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A replica of a tiered partition must sometimes begin again at a higher offset, because the records before it are in the object
// store. It cannot wait for the store, and it may have the last copy of records that the store has lost. So it moves its segment
// files into a directory beside the log, named
//
//	<topic>-<partition>.aside<first offset>x<end offset>x<random>-stray
//
// That takes no room, and copies nothing. The tiering manager then looks into the store. It deletes the directory, or makes it a
// saved tail, which only an operator deletes.

const asideFormat = "aside%dx%dx%x"

// SetAside is a directory with segments that a log has given up, and whose records have yet to be seen in the object store.
type SetAside struct {
	Path      string
	TopicID   protocol.UUID
	Partition int32
	From, To  int64 // the store must have the offsets from From to below To
}

// prepareAsideLocked creates the directory for the segments of a log that will begin again at offset. The result is nil if
// the log has no record below offset that the partition keeps in the object store.
func (l *Log) prepareAsideLocked(offset int64) (*SetAside, error) {
	_, remote := l.remotePart()
	aside := &SetAside{TopicID: l.TopicID(), Partition: l.partition.Partition,
		From: max(l.LocalStartOffset(), remote.Start), To: min(l.LogEndOffset(), offset)}
	if !remote.Exists || aside.From >= aside.To || l.IsFuture() {
		return nil, nil
	}
	id := protocol.NewUUID()
	rest := fmt.Sprintf("-%d."+asideFormat+straySuffix, aside.Partition, aside.From, aside.To, id[:8])
	topic := l.partition.Topic[:min(len(l.partition.Topic), 255-len(rest))]
	aside.Path = filepath.Join(l.DataDir(), topic+rest)

	fsys := l.manager.opts.FS
	if err := fsys.MkdirAll(aside.Path, 0o755); err != nil {
		return nil, err
	}
	if err := checkpoint.WritePartitionMetadata(fsys, aside.Path, aside.TopicID); err != nil {
		return nil, err
	}
	return aside, fsys.SyncDir(l.DataDir())
}

// moveAsideLocked moves the files with the batches of segments, oldest first. A repeated call goes on where the last has failed.
func (l *Log) moveAsideLocked(segments segmentList, aside *SetAside) error {
	for _, s := range segments {
		l.markSegmentGone(s)
		if err := l.closeSegmentLocked(s); err != nil {
			return err
		}
		err := l.fs().Rename(s.path(l.Dir(), logSuffix), s.path(aside.Path, logSuffix))
		if err != nil && !isNotExist(err) {
			return err
		}
	}
	return l.fs().SyncDir(aside.Path)
}

// loadAside describes a stray directory, and reports whether it has segments that were set aside.
func (m *Manager) loadAside(path string, partition int32) (aside SetAside, isAside bool) {
	aside = SetAside{Path: path, Partition: partition}
	var random []byte
	_, err := fmt.Sscanf(path[strings.LastIndexByte(path, '.')+1:], asideFormat, &aside.From, &aside.To, &random)
	if err != nil {
		return aside, false
	}
	aside.TopicID, _ = checkpoint.ReadPartitionMetadata(m.opts.FS, path) // without an id there is no proof, so the records are kept
	return aside, true
}

func (m *Manager) noteAside(aside SetAside) {
	m.savedMu.Lock()
	defer m.savedMu.Unlock()
	if !slices.Contains(m.asides, aside) {
		m.asides = append(m.asides, aside)
	}
}

func (m *Manager) forgetAside(aside SetAside) {
	m.savedMu.Lock()
	defer m.savedMu.Unlock()
	m.asides = slices.DeleteFunc(m.asides, func(other SetAside) bool { return other == aside })
}

// Asides returns the directories that wait for [Manager.DeleteAside] or [Manager.SaveAside], also from before this start. Any
// goroutine may call it.
func (m *Manager) Asides() []SetAside {
	m.savedMu.Lock()
	defer m.savedMu.Unlock()
	return slices.Clone(m.asides)
}

// DeleteAside deletes a directory whose records the caller has just seen in the object store. After an error it may be called
// again.
func (m *Manager) DeleteAside(aside SetAside) error {
	if err := m.opts.FS.RemoveAll(aside.Path); err != nil {
		return err
	}
	m.forgetAside(aside)
	return nil
}

// SaveAside makes a directory one of [Manager.SavedTails], and returns its new path. After an error it may be called again.
func (m *Manager) SaveAside(aside SetAside) (path string, _ error) {
	dot := strings.LastIndexByte(aside.Path, '.')
	path = aside.Path[:dot] + strings.Replace(aside.Path[dot:], "aside", savedTailPrefix, 1)
	if err := m.opts.FS.Rename(aside.Path, path); err != nil && !isNotExist(err) {
		return "", err
	}
	if err := m.opts.FS.SyncDir(filepath.Dir(path)); err != nil {
		return "", err
	}
	m.noteSavedTail(path)
	m.forgetAside(aside)
	return path, nil
}
