package segment

import (
	"cmp"
	"encoding/binary"
	"errors"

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
