package recovery

import (
	"errors"
	"io/fs"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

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
