package log

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// ErrNoDataDir says that a directory is missing, or that no broker has used it.
var ErrNoDataDir = errors.New("not a data directory of a broker")

// HasJournal reports whether a stopped broker has left a journal in a data directory. It returns an [InUseError] if a broker runs there.
func HasJournal(fsys FS, dir string) (bool, error) {
	entries, err := fsys.ReadDir(dir)
	if vfs.IsNotExist(err) {
		return false, fmt.Errorf("%s is %w: it does not exist", dir, ErrNoDataDir)
	} else if err != nil {
		return false, err
	}
	if !journal.IsAmong(entries) && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == MetaPropertiesName }) {
		return false, fmt.Errorf("%s is %w: it has no %s", dir, ErrNoDataDir, MetaPropertiesName)
	}
	lock, err := fsys.Lock(filepath.Join(dir, datadir.LockName))
	if datadir.IsLockHeldError(err) {
		return false, &InUseError{Dir: dir}
	} else if err != nil {
		return false, err
	}
	defer lock.Close() //nolint:errcheck // the file is empty
	// A broker that was still stopping may have removed its journal since the first listing.
	entries, err = fsys.ReadDir(dir)
	return journal.IsAmong(entries), err
}

// AppliedJournal is the result of [ApplyJournal].
type AppliedJournal struct {
	Dir      string
	Logs     int   // the logs in the directory
	Restored int64 // the records that the logs had lost, including the markers of transactions
}

func (a AppliedJournal) String() string {
	return fmt.Sprintf("%s: the journal is applied and removed (logs synced: %d, records restored: %d)", a.Dir, a.Logs, a.Restored)
}

// ApplyJournal recovers the logs of a data directory as a start does, syncs them, and removes the journal. Afterwards a program that does not
// know the journal finds all acknowledged records in the segments. Call it only if [HasJournal] is true, because a start removes the marker of
// a clean shutdown. After an error or a crash it can be called again.
func ApplyJournal(ctx context.Context, fsys FS, dir string, logger *slog.Logger) (AppliedJournal, error) {
	// The broker's settings are unknown here. Without the background tasks there is no retention and no compaction, and no producer may expire.
	producers := &ProducerStateConfig{}
	producers.ExpirationMs.Store(Forever.Milliseconds())
	m, err := OpenManager(ctx, ManagerOptions{Dirs: []string{dir}, NodeID: -1, IdentifyLater: true, NoBackground: true, evictsNothing: true,
		ProducerState: producers, FS: fsys, Logger: logger})
	if err != nil {
		return AppliedJournal{}, err
	}
	applied := AppliedJournal{Dir: dir, Logs: len(m.currentAndFutureLogs()), Restored: m.dirs[0].Journal.RestoredRecords.Load()}
	err = m.finishApply(m.dirs[0])
	// The start has synced everything, so Close has nothing to add but harm. Its marker of a clean shutdown would tell the controller that this
	// replica has lost nothing, although records that were never synced may be gone. The replica could then stay in the ISR, and become the leader.
	closeErr := m.Discard()
	return applied, cmp.Or(err, closeErr)
}

// finishApply returns an error for each thing that a start tolerates, because the broker can go on without it or tries again later.
func (m *Manager) finishApply(d *dataDir) error {
	var errs []error
	for _, failure := range slices.SortedFunc(maps.Values(m.broken), func(a, b *brokenLog) int { return strings.Compare(a.Op, b.Op) }) {
		errs = append(errs, failure)
	}
	for _, l := range m.currentAndFutureLogs() {
		errs = append(errs, l.Err())
	}
	err := d.ReplaceCheckpoints()
	if err == nil { // the copy of the log start offsets is no longer needed
		err = d.Journal.RemoveDirIfNoRecords()
	}
	errs = append(errs, err)
	entries, err := m.opts.FS.ReadDir(d.Path)
	if err == nil && journal.IsAmong(entries) {
		err = fmt.Errorf("%s still has its journal, which may hold the only copy of records", d.Path)
	}
	if err := errors.Join(append(errs, err)...); err != nil {
		return err
	}
	// Another program may change the logs next, and the notes would then be wrong. The recovery points are at the ends of the logs.
	return d.Progress.Close(true)
}
