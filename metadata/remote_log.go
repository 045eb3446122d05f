package metadata

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sort"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/protocol"
)

// RemoteStorageKey is the setting that makes a topic tiered. A change of its value removes the topic's remote logs.
const RemoteStorageKey = "remote.storage.enable"

// TieringCommands change the list of copies in an object store. They need the capability [TieredStorage].
type TieringCommands interface {
	// ChangeRemoteLogs is a command, see [Store]. It returns a result for each change.
	ChangeRemoteLogs(ctx context.Context, changes []RemoteLogChange) ([]error, error)
	// CreateObjectKey is a command that gives a topic its ObjectKey, unless it has one.
	CreateObjectKey(ctx context.Context, topic protocol.UUID) error
	// ChangeBucket is a command. It fails with INVALID_UPDATE_VERSION unless next has the revision after the present one.
	ChangeBucket(ctx context.Context, next Bucket) error
}

// PartitionID names a partition by the id of its topic.
type PartitionID struct {
	TopicID   protocol.UUID
	Partition int32
}

// ObjectID tells one upload from all others.
type ObjectID struct {
	Generation int32 // of the [Bucket] when the upload began
	Round      int64 // likewise
	Random     int64
}

// Copy is one object with batches of a partition. It is immutable.
type Copy struct {
	ID                    ObjectID
	BaseOffset, EndOffset int64 // EndOffset is one past its last batch
	MaxTimestamp          int64 // of its records; -1 if they have none
	TimeMs                int64 // when it was written
	CompleteMs            int64 // all records below the high watermark of this time lie below EndOffset; 0 if no such time is known
	Size                  int64 // of its batches
	IndexPos, ObjectSize  int64 // the index is the end of the object
	IsSealed              bool  // with the topic's ObjectKey
}

// EpochStart is the first offset of a leader epoch.
type EpochStart struct {
	Epoch       int32
	StartOffset int64
}

// RemoteLog is the part of a partition that is in the object store. It is immutable. At all times
//
//	StartOffset <= VerifiedOffset <= EndOffset()
//
// The copies are in the order of their offsets, do not overlap, and end above StartOffset. They have only records below the last
// stable offset, and are the truth about them: a new leader whose log differs continues at EndOffset.
type RemoteLog struct {
	PartitionID
	// IsWhole marks the copy of a topic that is not tiered. It is replaced as a whole, and only a restore reads it.
	IsWhole        bool
	StartOffset    int64 // the log start offset that clients see
	VerifiedOffset int64 // the copies below it were read back some time after their upload, so their local files may go
	Size           int64 // of the batches of all copies
	Copies         []*Copy
	Epochs         []EpochStart
}

// EndOffset returns the first offset that has yet to be copied.
func (l *RemoteLog) EndOffset() int64 {
	if len(l.Copies) == 0 {
		return l.StartOffset
	}
	return l.Copies[len(l.Copies)-1].EndOffset
}

// LastID returns the id of the newest copy, or the zero id.
func (l *RemoteLog) LastID() ObjectID {
	if len(l.Copies) == 0 {
		return ObjectID{}
	}
	return l.Copies[len(l.Copies)-1].ID
}

// CopiesFrom returns the copies that end above offset.
func (l *RemoteLog) CopiesFrom(offset int64) []*Copy {
	return l.Copies[sort.Search(len(l.Copies), func(i int) bool { return l.Copies[i].EndOffset > offset }):]
}

// RemoteLogRecord creates or changes a [RemoteLog], in the order of its fields. A zero field changes nothing.
type RemoteLogRecord struct {
	PartitionID
	IsWhole        bool  // the record replaces the remote log; without copies it removes it
	Replaces       int32 // the number of newest copies that are removed
	Copies         []*Copy
	Epochs         []EpochStart // of Copies
	StartOffset    int64        // only ever raised
	VerifiedOffset int64        // likewise
}

// RemoteLogChange is what the leader of a partition asks of the controller.
type RemoteLogChange struct {
	RemoteLogRecord
	LeaderEpoch int32
	// LastID must be that of the remote log, unless only StartOffset changes. A change that arrives late or twice is thus refused.
	LastID ObjectID
}

// ObjectKeyRecord gives a topic its ObjectKey. It can be applied only from inside a [SealedRecord].
type ObjectKeyRecord struct {
	TopicID protocol.UUID
	Key     keys.Key
}

// Merge returns the remote log as it is after the change r, or [ErrRecordDoesNotFit].
func (l RemoteLog) Merge(r *RemoteLogRecord) (*RemoteLog, error) {
	if r.IsWhole {
		l = RemoteLog{PartitionID: l.PartitionID, IsWhole: true}
	}
	kept := len(l.Copies) - int(r.Replaces)
	if r.Replaces < 0 || kept < 0 {
		return nil, fmt.Errorf("%w: %d of %d copies are replaced", ErrRecordDoesNotFit, r.Replaces, len(l.Copies))
	}
	l.Size += sizeOf(r.Copies) - sizeOf(l.Copies[kept:])
	l.Copies = l.Copies[:kept:kept]
	l.VerifiedOffset = min(l.VerifiedOffset, l.EndOffset())
	l.Epochs = slices.DeleteFunc(slices.Clone(l.Epochs), func(e EpochStart) bool { return kept == 0 || e.StartOffset >= l.EndOffset() })
	for _, c := range r.Copies {
		if c == nil || c.EndOffset <= c.BaseOffset || c.IndexPos < 0 || c.ObjectSize <= c.IndexPos || (len(l.Copies) > 0 && c.BaseOffset < l.EndOffset()) {
			return nil, fmt.Errorf("%w: the copy %+v after offset %d", ErrRecordDoesNotFit, c, l.EndOffset())
		}
		l.Copies = append(l.Copies, new(*c))
	}
	for _, e := range r.Epochs {
		if n := len(l.Epochs); n == 0 || e.Epoch != l.Epochs[n-1].Epoch {
			l.Epochs = append(l.Epochs, e)
		}
	}
	l.raiseStart(r.StartOffset)
	l.VerifiedOffset = min(max(l.VerifiedOffset, r.VerifiedOffset, l.StartOffset), l.EndOffset())
	return &l, nil
}

func (l *RemoteLog) raiseStart(offset int64) {
	l.StartOffset = max(l.StartOffset, offset)
	left := l.CopiesFrom(l.StartOffset)
	l.Size -= sizeOf(l.Copies[:len(l.Copies)-len(left)])
	if len(left) == 0 {
		l.Copies, l.Epochs = nil, nil
		return
	}
	l.Copies, l.StartOffset = left, max(l.StartOffset, left[0].BaseOffset)
	for len(l.Epochs) > 1 && l.Epochs[1].StartOffset <= l.StartOffset {
		l.Epochs = l.Epochs[1:]
	}
}

func sizeOf(copies []*Copy) (size int64) {
	for _, c := range copies {
		if c != nil {
			size += c.Size
		}
	}
	return size
}

// IsTiered reports whether a topic has remote.storage.enable=true.
func (m *Image) IsTiered(topic string) bool {
	return IsTrue(m.Config(TopicResource, topic)[RemoteStorageKey])
}

// RemoteLog returns the remote log of a partition. It is empty and starts at 0 if the partition has none.
func (m *Image) RemoteLog(id PartitionID) RemoteLog {
	if l := m.remoteLogs.get(id); l != nil {
		return *l
	}
	return RemoteLog{PartitionID: id}
}

// RemoteLogs yields all remote logs in no order.
func (m *Image) RemoteLogs() iter.Seq[*RemoteLog] { return m.remoteLogs.all() }

// copiesPerRecord bounds the size of one record of a snapshot.
const copiesPerRecord = 10_000

func (m *Image) remoteLogRecords(yield func(Record) bool) bool {
	if m.bucket != (Bucket{}) && !yield(&BucketRecord{m.bucket}) {
		return false
	}
	if m.remoteLogs.count == 0 {
		return true
	}
	for t := range m.Topics() {
		for n := range t.Partitions {
			l := m.remoteLogs.get(PartitionID{t.ID, int32(n)})
			if l == nil {
				continue
			}
			isWhole := l.IsWhole
			for chunk := range slices.Chunk(l.Copies, copiesPerRecord) {
				if !yield(&RemoteLogRecord{PartitionID: l.PartitionID, IsWhole: isWhole, Copies: chunk}) {
					return false
				}
				isWhole = false
			}
			if !yield(&RemoteLogRecord{PartitionID: l.PartitionID, Epochs: l.Epochs, StartOffset: l.StartOffset, VerifiedOffset: l.VerifiedOffset}) {
				return false
			}
		}
	}
	return true
}

func (d *Draft) changeRemoteLog(r *RemoteLogRecord) error {
	if d.Topic(r.TopicID).Partition(r.Partition) == nil {
		return fmt.Errorf("%w: remote log of partition %d of topic %s", ErrRecordDoesNotFit, r.Partition, r.TopicID)
	}
	l, err := d.next.RemoteLog(r.PartitionID).Merge(r)
	switch {
	case err != nil:
	case l.IsWhole && len(l.Copies) == 0:
		d.next.remoteLogs.remove(r.PartitionID, d.token)
	default:
		d.next.remoteLogs.put(l, d.token)
	}
	return err
}

// removeRemoteLogs leaves the objects of a topic, which may be nil, without an owner. The next sweep deletes them.
func (d *Draft) removeRemoteLogs(t *Topic) {
	for n := 0; t != nil && d.next.remoteLogs.count > 0 && n < len(t.Partitions); n++ {
		d.next.remoteLogs.remove(PartitionID{t.ID, int32(n)}, d.token)
	}
}

func (d *Draft) setObjectKey(r *ObjectKeyRecord) error {
	t := d.writableTopic(r.TopicID)
	if t == nil || (t.ObjectKey != nil && t.ObjectKey.ID() != r.Key.ID()) {
		return fmt.Errorf("topic %s does not exist, or has another key", r.TopicID)
	}
	t.ObjectKey = new(r.Key)
	return nil
}
