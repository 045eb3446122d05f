package recovery

import (
	"errors"
	"io/fs"
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file loads what is derived from the batches, and rebuilds what cannot be trusted: the leader epochs, the transaction indexes and the
// producer state.

// readEpochs reads the file of leader epochs. It sets r.noEpochs if they have to be taken from the batches. Without them, a leader
// would not tell a returning replica to truncate, and the two logs would differ at the same offsets.
func (r *logLoad) readEpochs() error {
	if !r.hasEpochs {
		r.epochs, r.noEpochs = &checkpoint.EpochCache{}, r.needsEpochFile()
		return nil
	}
	c, err := checkpoint.OpenEpochCache(r.files.FS, r.dir)
	if errors.As(err, new(*fs.PathError)) && !vfs.IsUnreadable(err) {
		return err
	}
	if err != nil {
		r.files.Logger.Warn("leader-epoch-checkpoint cannot be read, its epochs are taken from the batches", "partition", r.files.Partition, "err", err)
		c, r.noEpochs = &checkpoint.EpochCache{}, true
	}
	if c.WasBlank() && (r.exit != Clean || r.needsEpochFile()) {
		r.noEpochs = true // a power cut can have emptied it, see checkpoint.EpochCache.Write
	}
	if !c.WasVerified() {
		r.foreignEpochs.SetEntries(c.Entries())
	}
	r.epochs = c
	return nil
}

// needsEpochFile reports whether the log has batches whose leader epochs only their file would tell the start. A young log has no such
// file yet. After a crash, its epochs are in its progress note, or recovery reads all its batches anyway.
func (r *logLoad) needsEpochFile() bool {
	switch {
	case r.segments.Size() == 0:
		return false
	case r.exit == Clean:
		return true
	case r.note != nil:
		return len(r.note.Epochs) == 0 || r.note.Epochs[0].StartOffset > max(r.segments[0].BaseOffset, r.LogStart)
	}
	return r.RecoveryPoint > r.segments[0].BaseOffset
}

// rebuildEpochs takes the leader epochs from the headers of the batches. The log's segments and end offset must be set.
func (r *logLoad) rebuildEpochs() error {
	r.epochs, r.tidied = checkpoint.NewEpochCacheForRebuild(), true
	assign := func(h *segment.Header) { r.epochs.AssignRecovered(r.journaledEpochOr(h, h.Epoch), h.BaseOffset) }
	for _, s := range r.segments {
		next := s.BaseOffset
		err := r.files.ScanSegment(s, 0, func(scan *segment.Scanner) error {
			assign(&scan.Header)
			next = scan.Header.LastOffset + 1
			return nil
		})
		if segment.IsCorruptBatch(err) { // later epochs may begin behind the damage
			err = r.files.VerifySegmentLocked(s, next, assign)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addEpochsOfHoles takes the leader epochs of damaged batches from the sync notes. Their file is written lazily, and their headers are
// lost. As the leader, a log without them would make its followers truncate their good copies.
func (r *logLoad) addEpochsOfHoles() {
	for _, note := range r.syncNotes {
		if r.files.DamageErrorIn(note.Epoch.StartOffset, note.Offset) != nil {
			r.epochs.ReplaceRange([]checkpoint.EpochEntry{*note.Epoch}, note.Offset)
		}
	}
}

// journaledEpochOr returns the leader epoch that the journal has for a batch, or else the given one. The journal overrules the header, whose
// epoch no checksum covers.
func (r *logLoad) journaledEpochOr(h *segment.Header, otherwise int32) int32 {
	if epoch, ok := r.journaledEpochs[h.BaseOffset]; ok {
		return epoch
	}
	for _, note := range r.syncNotes {
		if h.Epoch >= 0 && note.Epoch.StartOffset <= h.BaseOffset && h.BaseOffset < note.Offset {
			return note.Epoch.Epoch
		}
	}
	return otherwise
}

// noTxnsDoubted is the value of logLoad.txnsFrom if no transaction index can lack entries.
const noTxnsDoubted = math.MaxInt64 - 1

// damagedTxnIndexSuffix is the suffix that a damaged transaction index is renamed to. The renamed file is kept as a mark
// until the rebuilt index is durable. If the broker crashes before that, the mark shows the next startup that the index
// may lack entries, even below the recovery point.
const damagedTxnIndexSuffix = segment.TxnIndexSuffix + ".damaged"

// setAsideDamagedTxnIndexes sets damaged transaction indexes aside. They are rebuilt from the batches.
func (r *logLoad) setAsideDamagedTxnIndexes() error {
	r.txnsFrom = noTxnsDoubted
	for i, s := range r.segments {
		if slices.Contains(r.damagedTxnIndexes, s.BaseOffset) {
			r.txnsFrom, r.recovered = min(r.txnsFrom, s.BaseOffset), true
		}
		x := s.TxnIndex.Load()
		if x == nil {
			continue
		}
		err := x.SanityCheck(s.BaseOffset)
		if errors.Is(err, index.ErrCorruptTxnIndex) {
			// A power cut tears an index that is not synced yet. A warning would make the operator suspect the disk.
			if isSynced := i+1 < len(r.segments) && r.segments[i+1].BaseOffset <= r.RecoveryPoint; isSynced || !r.exit.mayLackWrites() {
				r.files.Logger.Warn("transaction index is damaged and will be rebuilt", "partition", r.files.Partition, "err", err)
			}
			r.txnsFrom, r.recovered = min(r.txnsFrom, s.BaseOffset), true
			r.damagedTxnIndexes = append(r.damagedTxnIndexes, s.BaseOffset)
			if err = r.files.FS.Rename(x.Path(), s.Path(r.dir, damagedTxnIndexSuffix)); err == nil || vfs.IsDiskFull(err) {
				err = x.Reset()
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// hasLostIndexes reports whether an operator or another program has deleted the index files of a segment.
func (r *logLoad) hasLostIndexes(s *segment.Segment) bool {
	return r.RecoveryPoint > s.BaseOffset && !r.indexed[s.BaseOffset]
}

// markDamagedIfMarkersRestored is called before batches from the offset from on are restored from the journal. If a power cut has taken
// them, their aborts are indexed again anyway. Otherwise their segment was lost, and its transaction index may have gone with it, or may
// now belong to the segment before. Readers would then get aborted records.
func (r *logLoad) markDamagedIfMarkersRestored(s *segment.Segment, from int64, batches [][]byte) error {
	isRebuiltAnyway := r.note == nil && from >= r.RecoveryPoint
	if isRebuiltAnyway || !slices.ContainsFunc(batches, isControlBatch) {
		return nil
	}
	r.txnsFrom = min(r.txnsFrom, from)
	return r.markTxnIndexDamaged(s)
}

func isControlBatch(batch []byte) bool {
	h, err := protocol.ParseRecordBatch(batch)
	return err == nil && h.IsControl()
}

func (r *logLoad) markTxnIndexDamaged(s *segment.Segment) error {
	r.damagedTxnIndexes = append(r.damagedTxnIndexes, s.BaseOffset)
	return vfs.CreateEmptyFile(r.files.FS, s.Path(r.dir, damagedTxnIndexSuffix))
}

// removeDamageMarks removes the marks of damaged transaction indexes. It first flushes the rebuilt indexes, which may lie
// below the recovery point, where no other flush reaches. On a full disk the marks stay for the next start.
func (r *logLoad) removeDamageMarks() error {
	if len(r.damagedTxnIndexes) == 0 {
		return nil
	}
	if err := r.disk.FlushLocked(min(slices.Min(r.damagedTxnIndexes), r.RecoveryPoint), r.files.LogEndOffset()); err != nil {
		return r.disk.DeferFlushIfDiskFull(err)
	}
	for _, base := range r.damagedTxnIndexes {
		if err := r.removeLeftovers(segment.FileName(base, damagedTxnIndexSuffix)); err != nil {
			return err
		}
	}
	return nil
}

// dropSuspectTxnEntries removes the entries that may be wrong from a recovered segment's transaction index: those at or above the
// segment's end and, if the page cache was lost, those above the recovery point. In the latter case the file can lack
// entries even though later entries, or producer snapshots, reached the disk. txnsFrom is lowered to the offset from which
// entries must be rebuilt.
func (r *logLoad) dropSuspectTxnEntries(s *segment.Segment, end int64, markers bool) error {
	from := end
	switch {
	case r.hasLostIndexes(s):
		from = s.BaseOffset
	case r.note == nil:
		from = min(end, max(s.BaseOffset, r.RecoveryPoint))
	}
	x := s.TxnIndex.Load()
	if from < end && (x != nil || markers) {
		r.txnsFrom = min(r.txnsFrom, from)
	}
	if x == nil {
		return nil
	}
	return x.TruncateTo(from)
}

// loadProducers loads the state of producers as of the end of the log.
func (r *logLoad) loadProducers(end int64) error {
	if len(r.snapshots) == 0 && end == 0 {
		return nil
	}
	p := r.producers.NewState()
	p.SetSnapshots(r.snapshots)
	if err := p.RemoveSnapshotsAfter(end); err != nil { // they describe lost batches
		return err
	}
	drop := replay.PruneMidSegmentSnapshots
	if r.exit == Clean {
		drop = replay.RemoveStraySnapshots
	}
	if err := drop(p, r.segments); err != nil {
		return err
	}
	newest, _ := p.LatestSnapshot()
	r.doubtLostAborts()
	if n := r.note; n != nil && n.NoProducers && r.txnsFrom == noTxnsDoubted && n.Base >= 0 &&
		n.LogEndOffset <= end && n.LogEndOffset >= r.files.LocalStartOffset() && newest <= n.LogEndOffset {
		// The log had no producers when its progress note was written, so only the batches after the note have to be replayed.
		if err := r.producers.Replay(p, r.segments, r.note.LogEndOffset, end); err != nil {
			return err
		}
		p.SetEndOffset(end)
	} else if err := r.reloadProducers(p, end); err != nil {
		return err
	}
	r.tidied = r.tidied || len(p.Snapshots()) < len(r.snapshots)
	r.producers.Seen.Store(!p.IsEmpty())
	// A clean stop writes a snapshot at the end. If that is lost, the state stays loaded, so that the next stop writes it again.
	if p.IsEmpty() && r.exit == Clean && !r.recovered && slices.Contains(p.Snapshots(), end) {
		return nil // StateLocked loads it again when it is needed
	}
	r.producers.Live = p
	r.producers.UpdateFirstUnstableLocked()
	return nil
}

// doubtLostAborts is for a start after a kill, which trusts the transaction indexes up to the progress note. The checkpoint has checksums
// only of their older entries. If a file with newer ones is lost or short, readers would take aborted records for committed ones. So the
// note has the number of all entries, and if there are fewer, those above the recovery point are rebuilt.
func (r *logLoad) doubtLostAborts() {
	if r.note == nil || r.note.AbortCount == 0 {
		return
	}
	var count int64
	for _, s := range r.segments {
		if x := s.TxnIndex.Load(); x != nil {
			entries, _ := x.All() // a file that cannot be read has none
			if i := slices.IndexFunc(entries, func(t index.AbortedTxn) bool { return t.LastOffset >= r.note.LogEndOffset }); i >= 0 {
				entries = entries[:i]
			}
			count += int64(len(entries))
		}
	}
	if count < r.note.AbortCount {
		r.txnsFrom = min(r.txnsFrom, max(r.RecoveryPoint, r.segments[0].BaseOffset))
	}
}

// reloadProducers loads the state of producers from a snapshot at or below txnsFrom and the progress note. Replaying the log from such a
// snapshot visits every marker that may be missing from the transaction indexes.
func (r *logLoad) reloadProducers(p *producer.StateManager, end int64) error {
	recall := int64(replay.RecallSizeAfterCrash)
	if r.exit == Clean {
		recall = replay.RecallSize
	}
	from := r.txnsFrom
	if r.note != nil {
		from = min(from, max(r.note.LogEndOffset, r.segments[0].BaseOffset)) // retention may have passed the note
	}
	err := r.producers.ReloadBelowLocked(p, end, from+1, recall)
	if segment.IsCorruptBatch(err) && r.txnsFrom != noTxnsDoubted {
		r.files.Logger.Warn("cannot scan for aborted transactions past a corrupt batch", "partition", r.files.Partition, "err", err)
		err = r.producers.ReloadBelowLocked(p, end, math.MaxInt64, recall)
	}
	return err
}

// checkTxnIndexes compares the transaction indexes with their stored checksums. It runs after the replay of the producers, which has added
// the entries that a crash has lost.
func (r *logLoad) checkTxnIndexes() error {
	for _, s := range r.segments {
		sum, isStored := r.TxnChecksums[s.BaseOffset]
		isRebuilt := slices.Contains(r.damagedTxnIndexes, s.BaseOffset) || (r.exit.mayLackWrites() && s.BaseOffset >= r.RecoveryPoint)
		if !isStored || isRebuilt {
			continue
		}
		s.TxnIndex.CompareAndSwap(nil, index.OpenTxn(r.files.FS, s.Path(r.dir, segment.TxnIndexSuffix)))
		if err := s.TxnIndex.Load().Expect(sum); err != nil {
			return err
		}
	}
	return nil
}
