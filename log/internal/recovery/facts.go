package recovery

import (
	"cmp"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Facts is what a start knows of a log before it looks into the log's directory.
type Facts struct {
	exit Exit
	datadir.Entries
	// keepsEnd says that the log keeps the end offset that it is known to have had, even if its last batches are lost. It is false for
	// copies and old logs, whose recorded ends can lie above their last batches.
	keepsEnd              bool
	compacted             bool                          // there is evidence that the log has been compacted
	note                  *datadir.ProgressNote         // nil unless the process was killed
	journal               map[journal.Key]journal.Found // the records of all logs in the data directory
	journalMayLackRecords bool                          // synced frames may be lost, and it is unknown which logs they had
}

// FactsOfOldLog returns the facts of a log that was synced, and has been out of service since.
func FactsOfOldLog(e datadir.Entries) Facts {
	e.HasRecoveryPoint = false // no part of it may be taken for a torn tail
	return Facts{exit: PowerCut, Entries: e, compacted: true}
}

// DirFacts is what the files of a data directory itself say about the last process and its logs.
type DirFacts struct {
	dir          *durable.Shared
	Exit         Exit
	StoppedEpoch int64    // the broker epoch in the marker of the clean shutdown, -1 for none
	Names        []string // of the subdirectories
	Entries      datadir.StoredEntries
	Journal      map[journal.Key]journal.Found
	notes        map[protocol.TopicPartition]datadir.ProgressNote
	compacted    map[protocol.TopicPartition]int64 // the cleaner's checkpoint
}

// Of returns the facts of the current or the future log of a partition.
func (r *DirFacts) Of(tp protocol.TopicPartition, isFuture bool) Facts {
	f := Facts{exit: r.Exit, Entries: r.Entries.Of(tp), keepsEnd: !isFuture, journal: r.Journal, journalMayLackRecords: r.dir.Journal.MayLackRecords}
	_, f.compacted = r.compacted[tp]
	if isFuture || !f.HasRecoveryPoint {
		f.TopicID = protocol.UUID{}
	}
	if isFuture {
		f.TxnChecksums, f.Inventory = nil, nil
		if r.Exit != Clean {
			f.RecoveryPoint, f.HasRecoveryPoint = 0, true // it may be that of a later copy, if this one could not be deleted
		}
		return f
	}
	// If an earlier start could not load the log, its note says how the process before that one has ended.
	switch n, hasNote := r.notes[tp]; {
	case n.Base == datadir.BaseLostMemory:
		f.exit = PowerCut
	case n.Base == datadir.BaseFailed:
		f.exit = FailedSync
	case hasNote && n.Base >= 0:
		f.note = &n
	}
	return f
}

// KeepExit is for a current log that could not be loaded. It makes the next start check that log as closely as this one had to.
func (r *DirFacts) KeepExit(tp protocol.TopicPartition, exit Exit) {
	if exit == FailedSync {
		r.dir.Progress.KeepNote(datadir.ProgressNote{Partition: tp, Base: datadir.BaseFailed})
	} else if exit == PowerCut {
		r.dir.Progress.KeepNote(datadir.ProgressNote{Partition: tp, Base: datadir.BaseLostMemory})
	}
}

// ReadDirFacts reads the files that belong to the directory itself. It removes the marker of the clean shutdown, so that a later
// crash is not mistaken for a clean shutdown.
func ReadDirFacts(d *durable.Shared) (*DirFacts, error) {
	r := &DirFacts{dir: d}
	isClean, epoch, err := checkpoint.ReadCleanShutdown(d.FS, d.Path)
	if err != nil {
		return nil, err
	}
	files, err := d.FS.ReadDir(d.Path)
	if err != nil {
		return nil, err
	}
	journals, err := d.Journal.List(files)
	if err != nil {
		return nil, fmt.Errorf("list the journal: %w", err)
	}
	r.findSubdirectories(files)
	recoveryPoints := r.readCheckpoint(d.RecoveryPoints.File)

	// Apache Kafka 2.8 writes the marker even after it has refused to start beside the journal. It has loaded no log then.
	marker := filepath.Join(d.Path, checkpoint.CleanShutdownName)
	hasJournalDir := slices.ContainsFunc(files, func(e fs.DirEntry) bool { return e.Name() == journal.DirName })
	if isClean && hasJournalDir && !recoveryPoints.IsOurs && !recoveryPoints.IsForeign() {
		if err := vfs.RemoveIfExists(d.FS, marker); err != nil {
			return nil, err
		}
		isClean, epoch = false, -1
	}
	r.StoppedEpoch = epoch

	// Another program that has written the recovery points may have changed the logs too. It has left the journal and the progress file in
	// place, and they would seem valid again as soon as this program writes that checkpoint.
	switch {
	case isClean:
		err = r.removeOutdated(journals, filepath.Join(d.Path, datadir.ProgressName), marker)
	case recoveryPoints.IsForeign():
		err = r.removeOutdated(journals)
	default:
		if r.Journal, err = d.Journal.Read(journals); err != nil {
			err = fmt.Errorf("read the journal: %w", err)
		}
	}
	if err == nil && !isClean {
		err = r.readProgress(recoveryPoints.IsForeign())
	}
	if err != nil {
		return nil, err
	}
	logStarts := r.readCheckpoint(d.LogStarts.File)
	if !logStarts.IsOurs && d.Journal.HasLogStarts() {
		logStarts = r.readCheckpoint(d.Journal.LogStarts())
	}
	r.Entries = datadir.DecodeEntries(recoveryPoints, logStarts, r.readCheckpoint(d.HighWatermarks.File))
	if !isClean {
		r.readTracesOfCrash()
	}
	// Recovery relies on the checkpoints that it has read, and on the marker being gone.
	return r, d.FS.SyncDir(d.Path)
}

func (r *DirFacts) findSubdirectories(files []fs.DirEntry) {
	d := r.dir
	for _, e := range files {
		if journal.IsOwnName(e.Name()) {
			continue
		}
		isDir := e.IsDir()
		if e.Type()&fs.ModeSymlink != 0 {
			info, err := d.FS.Stat(filepath.Join(d.Path, e.Name()))
			isDir = err == nil && info.IsDir()
			d.HasLinks = d.HasLinks || isDir
		}
		if isDir {
			r.Names = append(r.Names, e.Name())
		}
	}
}

// removeOutdated removes the journal without applying it, and then other files.
func (r *DirFacts) removeOutdated(journals []string, others ...string) error {
	d := r.dir
	if len(journals) > 0 {
		d.Logger.Warn("another program has used the directory since the journal was written, so the journal is removed "+
			"without being applied; records that only the journal had are lost on this broker", "dir", d.Path)
	}
	if err := d.Journal.RemoveDir(); err != nil {
		return err
	}
	for _, path := range append(journals, others...) {
		if err := vfs.RemoveIfExists(d.FS, path); err != nil {
			return err
		}
	}
	return nil
}

// readProgress finds out how a process has ended that has left no marker of a clean shutdown. isOutdated says that another program has
// run since, so the notes are of no use.
func (r *DirFacts) readProgress(isOutdated bool) error {
	d := r.dir
	notes, hasFailed, err := d.Progress.Read()
	if vfs.IsDiskError(err) {
		return err
	} else if err != nil {
		d.Logger.Warn("progress file cannot be read and is ignored", "dir", d.Path, "err", err)
	}
	d.Progress.Failed = hasFailed // the mark stays as it is until all logs have been written again
	switch {
	case hasFailed:
		r.Exit = FailedSync
	case notes == nil: // the file is from another boot or mount, so the page cache is lost
		r.Exit = PowerCut
	case isOutdated:
		r.Exit = Killed
	default:
		r.Exit, r.notes = Killed, notes
	}
	return nil
}

func (r *DirFacts) readTracesOfCrash() {
	d := r.dir
	compacted := r.readCheckpoint(checkpoint.NewFile(d.FS, filepath.Join(d.Path, datadir.CleanerOffsetCheckpointName)))
	r.compacted = compacted.Offsets
	if compacted.IsForeign() { // Apache Kafka may have merged segments, and have been killed before it wrote the recovery points
		for _, e := range r.Entries {
			e.Inventory = nil
		}
	}
	// A sync of the file system reports the write errors of all files once, also those that the sync of a file has reported. So it finds an
	// error that the last process got, but was killed before it could mark. And if a later sync were the first, an old error would take the
	// directory offline.
	if (len(r.Names) > 0 || r.Exit == FailedSync) && d.HasEarlierWriteError() {
		r.Exit, r.notes = FailedSync, nil
		d.Progress.MarkFailed()
	}
}

// readCheckpoint logs and ignores an unreadable or damaged file. At worst, that makes recovery slower or makes deleted records visible again.
func (r *DirFacts) readCheckpoint(c *checkpoint.File) datadir.StoredOffsets {
	offsets, isOurs, err := c.ReadVerified()
	if err != nil {
		r.dir.Logger.Warn("checkpoint file cannot be read and is ignored", "dir", r.dir.Path, "err", err)
	}
	return datadir.StoredOffsets{Offsets: offsets, IsOurs: isOurs}
}

// listFiles finds the segments, their indexes and the snapshots among the entries of the log's directory. It changes no file.
func (r *logLoad) listFiles(entries []fs.DirEntry) error {
	now := r.files.NowMs()
	var indexes []string
	for _, f := range entries {
		r.hasEpochs = r.hasEpochs || f.Name() == checkpoint.LeaderEpochsName
		base, suffix, ok := segment.ParseFileName(f.Name())
		if !ok {
			continue
		}
		if f.IsDir() && slices.Contains(segment.Suffixes, suffix) {
			return fmt.Errorf("%s is a directory", r.path(f.Name()))
		}
		if f.Type()&fs.ModeSymlink != 0 {
			if _, err := r.files.FS.Stat(r.path(f.Name())); err != nil {
				return err
			}
		}
		switch suffix {
		case segment.LogSuffix:
			info, err := r.files.FS.Stat(r.path(f.Name()))
			if err != nil {
				return err
			}
			s := r.files.EmptySegment(base, now)
			s.Size.Store(info.Size())
			r.segments = append(r.segments, s)
		case segment.IndexSuffix, segment.TimeIndexSuffix, segment.TxnIndexSuffix:
			indexes = append(indexes, f.Name())
		case damagedTxnIndexSuffix:
			r.damagedTxnIndexes = append(r.damagedTxnIndexes, base)
		case segment.CutSuffix:
			if info, err := f.Info(); err == nil {
				r.files.AddCutFile(base, info.ModTime())
			}
		case producer.SnapshotSuffix:
			if !f.IsDir() {
				r.snapshots = append(r.snapshots, base)
			}
		}
	}
	slices.SortFunc(r.segments, func(a, b *segment.Segment) int { return cmp.Compare(a.BaseOffset, b.BaseOffset) })

	r.indexed = make(map[int64]bool)
	for _, name := range indexes {
		base, suffix, _ := segment.ParseFileName(name)
		switch i := r.segments.Floor(base); {
		case i < 0 || r.segments[i].BaseOffset != base:
			r.strayIndexes = append(r.strayIndexes, name)
			if suffix == segment.IndexSuffix && r.isMissingSegmentLost(base, base >= r.RecoveryPoint || r.compacted) {
				r.orphans = append(r.orphans, base)
			}
		case suffix == segment.IndexSuffix:
			r.indexed[base] = true
		case suffix == segment.TxnIndexSuffix:
			r.segments[i].TxnIndex.Store(index.OpenTxn(r.files.FS, r.path(name)))
		}
	}
	return nil
}
