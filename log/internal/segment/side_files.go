package segment

import (
	"cmp"
	"encoding/binary"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// TopicID is the id in partition.metadata, or zero.
func (set *Set) TopicID() (id protocol.UUID) {
	binary.BigEndian.PutUint64(id[:], set.topicID[0].Load())
	binary.BigEndian.PutUint64(id[8:], set.topicID[1].Load())
	return id
}

// StoreTopicID changes the id only in memory.
func (set *Set) StoreTopicID(id protocol.UUID) {
	set.topicID[0].Store(binary.BigEndian.Uint64(id[:]))
	set.topicID[1].Store(binary.BigEndian.Uint64(id[8:]))
}

// SetTopicID writes partition.metadata for a log that has no topic id yet. It fails if
// the log has another one.
func (set *Set) SetTopicID(id protocol.UUID) error {
	set.Mu.Lock()
	defer set.Mu.Unlock()
	if err := set.Err(); err != nil {
		return err
	}
	switch known := set.TopicID(); {
	case known == id || id.IsZero():
		return nil
	case !known.IsZero():
		return protocol.Errorf(protocol.ErrInconsistentTopicID,
			"partition %v has topic id %v on disk, not %v", set.Partition, known, id)
	}
	if err := checkpoint.WritePartitionMetadata(set.FS, set.Dir(), id); err != nil {
		return set.Fail("write partition.metadata", err)
	}
	set.StoreTopicID(id)
	return nil
}

// LoadTopicID reads partition.metadata. listed is the id that the checkpoint has for the log, or zero.
//
// The listed id does not become the log's id. An operator may have removed the file, so that the log takes the id that the controller
// has now, as on Apache Kafka.
func (set *Set) LoadTopicID(listed protocol.UUID) error {
	id, err := checkpoint.ReadPartitionMetadata(set.FS, set.Dir())
	switch {
	case err == nil:
		set.StoreTopicID(id)
	case vfs.IsNotExist(err) && listed.IsZero(): // the log is from before topic ids, or was copied here by hand
	case vfs.IsNotExist(err), errors.Is(err, checkpoint.ErrPartitionMetadata), vfs.IsUnreadable(err):
		set.LostTopicID = &listed
	default:
		return err
	}
	return nil
}

// ProbableTopicID is the log's topic id or, if partition.metadata is lost, the id that the checkpoint has for the log.
func (set *Set) ProbableTopicID() protocol.UUID {
	if set.LostTopicID == nil {
		return set.TopicID()
	}
	return cmp.Or(set.TopicID(), *set.LostTopicID)
}

// EpochCache returns the log's leader epochs. The first call takes the log's lock, and reads their file.
func (set *Set) EpochCache() (*checkpoint.EpochCache, error) {
	if c := set.Epochs.Load(); c != nil {
		return c, nil
	}
	set.Mu.Lock()
	defer set.Mu.Unlock()
	return set.EpochCacheLocked()
}

// EpochCacheLocked is [Set.EpochCache] for a caller that holds the log's lock.
func (set *Set) EpochCacheLocked() (*checkpoint.EpochCache, error) {
	if c := set.Epochs.Load(); c != nil {
		return c, nil
	}
	if err := set.Err(); err != nil {
		return nil, err
	}
	c, err := checkpoint.OpenEpochCache(set.FS, set.Dir())
	if err != nil {
		return nil, set.Fail("read leader epochs", err)
	}
	set.Epochs.Store(c)
	return c, nil
}

// WriteEpochs writes the leader epoch file if it is out of date.
func (set *Set) WriteEpochs(sync bool) error {
	if c := set.Epochs.Load(); c != nil {
		return c.Write(set.FS, set.Dir(), sync)
	}
	return nil
}

// AssignEpochLocked records in the leader epoch cache that the batch at offset belongs to the given epoch.
func (set *Set) AssignEpochLocked(epoch int32, offset int64) error {
	if epoch < 0 {
		return nil
	}
	c, err := set.EpochCacheLocked()
	if err == nil {
		c.AssignEntry(checkpoint.EpochEntry{Epoch: epoch, StartOffset: offset})
	}
	return err
}

// EpochForOffset is the leader epoch in which the record at offset was written, -1 if
// unknown.
func (set *Set) EpochForOffset(offset int64) int32 {
	if c, err := set.EpochCache(); err == nil {
		return c.EpochForOffset(offset)
	}
	return -1
}

// What a start cuts off a log is set aside in the log's directory, in files named <first offset>.cut. No sync of these bytes is on
// record, but a log that syncs its own files records that only with its next recovery point. So if the disk has damaged such a batch, an
// operator can still read the ones behind it.
//
// Most of these files are the ordinary remains of a power cut, so they raise no incident. Retention removes them after CutFileLifetime,
// or when the log start offset has passed them. Apache Kafka ignores them.

const (
	CutSuffix       = ".cut"
	CutFileLifetime = 7 * 24 * time.Hour
)

// cutFile is a file with bytes that a start has cut off.
type cutFile struct {
	offset  int64
	written time.Time
}

// AddCutFile is called only while the log is loaded.
func (set *Set) AddCutFile(offset int64, written time.Time) {
	files := []cutFile{{offset, written}}
	if known := set.cutFiles.Load(); known != nil {
		files = append(files, slices.DeleteFunc(*known, func(other cutFile) bool { return other.offset == offset })...)
	}
	set.cutFiles.Store(&files)
}

// RemoveOldCutFiles removes the files that are due. If that fails for a file, the next call tries again.
func (set *Set) RemoveOldCutFiles() {
	known := set.cutFiles.Load()
	if known == nil {
		return
	}
	set.Mu.Lock()
	defer set.Mu.Unlock()
	if set.Err() != nil {
		return // the directory's name may belong to another log by now
	}
	var left []cutFile
	isChanged := false
	for _, f := range *known {
		isDue := f.offset < set.LocalStartOffset() || set.Now().Sub(f.written) > CutFileLifetime
		if !isDue || vfs.RemoveIfExists(set.FS, filepath.Join(set.Dir(), FileName(f.offset, CutSuffix))) != nil {
			left = append(left, f)
		}
		isChanged = isChanged || isDue
	}
	set.cutFiles.Store(&left)
	if !isChanged {
		return
	}
	if err := set.SyncLogDir(); err != nil {
		_ = set.Fail("remove a file", err) // it reports the error
	}
}
