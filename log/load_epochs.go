package log

import (
	"errors"
	"io/fs"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// readEpochs reads the file of leader epochs. It sets r.noEpochs if they have to be taken from the batches. Without them, a leader
// would not tell a returning replica to truncate, and the two logs would differ at the same offsets.
func (r *logLoad) readEpochs() error {
	if !r.hasEpochs {
		r.epochs, r.noEpochs = &LeaderEpochCache{}, r.needsEpochFile()
		return nil
	}
	c, err := checkpoint.OpenEpochCache(r.log.fs(), r.dir)
	if errors.As(err, new(*fs.PathError)) && !vfs.IsUnreadable(err) {
		return err
	}
	if err != nil {
		r.log.manager.opts.Logger.Warn("leader-epoch-checkpoint cannot be read, its epochs are taken from the batches", "partition", r.log.partition, "err", err)
		c, r.noEpochs = &LeaderEpochCache{}, true
	}
	if c.WasBlank() && (!r.clean || r.needsEpochFile()) {
		r.noEpochs = true // a power cut can have emptied it, see LeaderEpochCache.Write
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
	case r.segments.size() == 0:
		return false
	case r.clean:
		return true
	case r.note != nil:
		return len(r.note.epochs) == 0 || r.note.epochs[0].StartOffset > max(r.segments[0].baseOffset, r.logStart)
	}
	return r.recoveryPoint > r.segments[0].baseOffset
}

// rebuildEpochs takes the leader epochs from the headers of the batches. The log's segments and end offset must be set.
func (r *logLoad) rebuildEpochs() error {
	l := r.log
	r.epochs, r.tidied = checkpoint.NewEpochCacheForRebuild(), true
	for _, s := range r.segments {
		next := s.baseOffset
		err := l.scanSegment(s, 0, func(scan *batchScanner) error {
			r.epochs.NoteRecovered(r.knownEpochOf(&scan.header), scan.header.baseOffset)
			next = scan.header.lastOffset + 1
			return nil
		})
		if isCorruptBatch(err) { // later epochs may begin behind the damage
			err = l.verifySegmentLocked(s, next, func(h *batchHeader) { r.epochs.NoteRecovered(r.knownEpochOf(h), h.baseOffset) })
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
		if r.log.damageErrorIn(note.epoch.StartOffset, note.offset) != nil {
			r.epochs.ReplaceRange([]EpochEntry{*note.epoch}, note.offset)
		}
	}
}

// knownEpochOf returns the leader epoch of a batch. The journal overrules the header, because only its epochs are covered by a checksum.
func (r *logLoad) knownEpochOf(h *batchHeader) int32 {
	if epoch, ok := r.journaledEpochOf(h); ok {
		return epoch
	}
	return h.epoch
}

func (r *logLoad) journaledEpochOf(h *batchHeader) (epoch int32, ok bool) {
	if epoch, ok := r.journaledEpochs[h.baseOffset]; ok {
		return epoch, true
	}
	for _, note := range r.syncNotes {
		if h.epoch >= 0 && note.epoch.StartOffset <= h.baseOffset && h.baseOffset < note.offset {
			return note.epoch.Epoch, true
		}
	}
	return 0, false
}
