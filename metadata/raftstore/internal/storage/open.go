package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// DamageError says that a file does not have what was written to it. Err names the file.
type DamageError struct{ Err error }

func (e *DamageError) Error() string { return "the metadata on this disk is damaged: " + e.Err.Error() }

// Unwrap returns the cause.
func (e *DamageError) Unwrap() error { return e.Err }

// IsDamage reports whether err wraps a [DamageError].
func IsDamage(err error) bool {
	_, ok := errors.AsType[*DamageError](err)
	return ok
}

// Exists reports whether a node has written anything to dir.
func Exists(fsys log.FS, dir string) bool {
	for _, name := range stateNames {
		if info, err := fsys.Stat(filepath.Join(dir, name)); err == nil && info.Size() > 0 {
			return true
		}
	}
	return hasLogOrSnapshot(fsys, dir)
}

func hasLogOrSnapshot(fsys log.FS, dir string) bool {
	files, _ := fsys.ReadDir(dir) // a directory that cannot be read cannot be opened either
	snapshots, _ := fsys.ReadDir(filepath.Join(dir, snapshotsName))
	return len(snapshots) > 0 || slices.ContainsFunc(files, func(f fs.DirEntry) bool { return log.IsSegmentName(f.Name()) })
}

// Open locks an existing directory and reads its state. It changes no content. A node calls [Log.Recover] before it starts
// Raft. Segments are rolled at segmentSize bytes.
func Open(fsys log.FS, dir string, segmentSize int64) (*Log, error) {
	files, s, err := openStateFiles(fsys, dir)
	if err != nil {
		return nil, err
	}
	// Only a torn first write leaves no valid copy, and nothing else has been written then.
	mayBeTorn := files.hasEmpty && !slices.Contains(files.unreadable[:], true)
	if files.generation == 0 && (!mayBeTorn || hasLogOrSnapshot(fsys, dir)) {
		damage := &DamageError{Err: fmt.Errorf("neither %s nor %s can be read with a valid checksum", filepath.Join(dir, stateNames[0]), stateNames[1])}
		return nil, errors.Join(damage, files.close())
	}
	wal, err := log.OpenWAL(fsys, dir, segmentSize)
	if err != nil {
		return nil, errors.Join(err, files.close())
	}
	l := &Log{fs: fsys, dir: dir, wal: wal, files: files}
	l.state.Store(&s)
	return l, nil
}

// Scan calls see for each entry from an index on, as long as they are valid. That includes whole entries whose append has
// not returned. The error is a [DamageError] if the entry at which it stops may have been acknowledged.
func (l *Log) Scan(from uint64, see func(*raft.Log)) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	_, err := l.scanLocked(from, see)
	return err
}

// scanLocked is Scan. It also returns the index after the last valid entry, or 0 for an empty log.
func (l *Log) scanLocked(from uint64, see func(*raft.Log)) (end uint64, err error) {
	s := l.state.Load()
	if s.Last == 0 {
		return 0, nil
	}
	for end = from; ; end++ {
		var entry raft.Log
		if err = l.read(end, &entry); err != nil {
			break
		}
		see(&entry)
	}
	if end <= s.Last || !IsDamage(err) {
		return end, err
	}
	// A crash tears at most one write. If a copy of the state is invalid too, it may have had a higher Last.
	if l.files.invalid != "" {
		if err := l.wal.CheckTail(int64(end)); err != nil {
			return end, &DamageError{Err: fmt.Errorf("%s: %w, and %w", l.files.invalid, errChecksum, err)}
		}
	}
	return end, nil
}

// Recover verifies all entries, and finishes what a crash has interrupted. A new store gets newID as its directory id. After
// a [DamageError], no file has changed.
func (l *Log) Recover(newID protocol.UUID, logger *slog.Logger) error {
	if err := l.recoverFiles(newID, logger); err != nil {
		return err
	}
	return l.change(func(*state) error { return l.files.keepInPlace(l.fs, l.dir) })
}

func (l *Log) recoverFiles(newID protocol.UUID, logger *slog.Logger) error {
	return l.change(func(s *state) error {
		if l.files.generation == 0 {
			s.DirectoryID = newID
			return l.createLocked(*s)
		}
		// Raft stores a term before it receives anything, so these files were put here by hand.
		if isUnused := s.Rejoins && len(s.Stable) == 0; isUnused && hasLogOrSnapshot(l.fs, l.dir) {
			return ErrPartlyDiscarded
		}
		contradictsSnapshot := false
		end, err := l.scanLocked(s.First, func(entry *raft.Log) {
			if entry.Index == s.Snapshot.Index {
				contradictsSnapshot = entry.Term != s.Snapshot.Term
			}
		})
		if err != nil {
			return err
		}
		if l.files.invalid != "" {
			logger.Warn("one copy of the metadata log's state is torn or damaged, and is replaced by the other", "file", l.files.invalid)
		}
		if err := l.wal.CheckTail(int64(end)); err != nil {
			logger.Warn("removing a torn write from the end of the metadata log: it was never acknowledged", "err", err)
		}
		// Both copies must agree on all that is deleted below, and the log must be whole before a copy is replaced.
		if err := l.files.syncNewer(); err != nil {
			return err
		}
		if s.Last == 0 {
			return l.clearLocked(s)
		}
		if err := l.wal.Recover(int64(s.Last+1), int64(end)); err != nil {
			return err
		}
		s.Last = end - 1
		if s.Last < s.Snapshot.Index || contradictsSnapshot {
			return l.clearLocked(s) // the leader has sent the snapshot in place of this log
		}
		if err := l.files.writeOlder(*s); err != nil {
			return err
		}
		return l.wal.DeleteBefore(int64(s.First))
	})
}

func (l *Log) createLocked(s state) error {
	if err := l.fs.SyncDir(filepath.Dir(l.dir)); err != nil {
		return err
	}
	if err := l.fs.SyncDir(l.dir); err != nil {
		return err
	}
	return l.files.writeBoth(s)
}
