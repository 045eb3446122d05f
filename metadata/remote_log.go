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

// TieringCommands change the lists of remote segments. They need the capability [TieredStorage].
type TieringCommands interface {
	// CatchUp returns when the image has all that was committed before the call.
	CatchUp(ctx context.Context) error
	// ChangeRemoteLogs is a command, see [Store]. It returns a result for each change.
	ChangeRemoteLogs(ctx context.Context, changes []RemoteLogChange) ([]error, error)
	// CreateObjectKey is a command that gives a topic its ObjectKey, unless it has one.
	CreateObjectKey(ctx context.Context, topic protocol.UUID) error
	// ChangeBucketOwnership is a command. It fails with INVALID_UPDATE_VERSION unless next has the revision after the present one.
	ChangeBucketOwnership(ctx context.Context, next BucketOwnership) error
}

// PartitionID names a partition by the id of its topic.
type PartitionID struct {
	TopicID   protocol.UUID
	Partition int32
}

// ObjectID tells one upload from all others.
type ObjectID struct {
	Generation int32 // of the [BucketOwnership] when the upload began
	Round      int64 // likewise
	Random     int64
}

// RemoteSegment is one object with batches of a partition (KIP-405). It need not begin or end where a local segment does.
// It is immutable.
type RemoteSegment struct {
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
// The segments are in the order of their offsets, do not overlap, and end above StartOffset. They have only records below the last
// stable offset, and are the truth about them: a new leader whose log differs continues at EndOffset.
type RemoteLog struct {
	PartitionID
	// IsWhole marks a partition that is not tiered. Its segments are replaced as a whole, and only a restore reads them.
	IsWhole        bool
	StartOffset    int64 // the log start offset that clients see
	VerifiedOffset int64 // the segments below it were read back some time after their upload, so their local files may go
	Size           int64 // of the batches of all segments
	Segments       []*RemoteSegment
	Epochs         []EpochStart
}

// EndOffset returns the first offset that has yet to be copied.
func (l *RemoteLog) EndOffset() int64 {
	if len(l.Segments) == 0 {
		return l.StartOffset
	}
	return l.Segments[len(l.Segments)-1].EndOffset
}

// LastID returns the id of the newest segment, or the zero id.
func (l *RemoteLog) LastID() ObjectID {
	if len(l.Segments) == 0 {
		return ObjectID{}
	}
	return l.Segments[len(l.Segments)-1].ID
}

// SegmentsFrom returns the segments that end above offset.
func (l *RemoteLog) SegmentsFrom(offset int64) []*RemoteSegment {
	return l.Segments[sort.Search(len(l.Segments), func(i int) bool { return l.Segments[i].EndOffset > offset }):]
}

// RemoteLogRecord creates or changes a [RemoteLog], in the order of its fields. A zero field changes nothing.
type RemoteLogRecord struct {
	PartitionID
	IsWhole        bool  // the record replaces the remote log; without segments it removes it
	Replaces       int32 // the number of newest segments that are removed
	Segments       []*RemoteSegment
	Epochs         []EpochStart // of Segments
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
	kept := len(l.Segments) - int(r.Replaces)
	if r.Replaces < 0 || kept < 0 {
		return nil, fmt.Errorf("%w: %d of %d copies are replaced", ErrRecordDoesNotFit, r.Replaces, len(l.Segments))
	}
	l.Size += sizeOf(r.Segments) - sizeOf(l.Segments[kept:])
	l.Segments = l.Segments[:kept:kept]
	l.VerifiedOffset = min(l.VerifiedOffset, l.EndOffset())
	l.Epochs = slices.DeleteFunc(slices.Clone(l.Epochs), func(e EpochStart) bool { return kept == 0 || e.StartOffset >= l.EndOffset() })
	for _, c := range r.Segments {
		isWellFormed := c != nil && c.BaseOffset < c.EndOffset && 0 <= c.IndexPos && c.IndexPos < c.ObjectSize
		if !isWellFormed || (len(l.Segments) > 0 && c.BaseOffset < l.EndOffset()) {
			return nil, fmt.Errorf("%w: the copy %+v after offset %d", ErrRecordDoesNotFit, c, l.EndOffset())
		}
		l.Segments = append(l.Segments, new(*c))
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
	left := l.SegmentsFrom(l.StartOffset)
	l.Size -= sizeOf(l.Segments[:len(l.Segments)-len(left)])
	if len(left) == 0 {
		l.Segments, l.Epochs = nil, nil
		return
	}
	l.Segments, l.StartOffset = left, max(l.StartOffset, left[0].BaseOffset)
	for len(l.Epochs) > 1 && l.Epochs[1].StartOffset <= l.StartOffset {
		l.Epochs = l.Epochs[1:]
	}
}

func sizeOf(segments []*RemoteSegment) (size int64) {
	for _, c := range segments {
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

// segmentsPerRecord bounds the size of one record of a snapshot.
const segmentsPerRecord = 10_000

func (m *Image) remoteLogRecords(yield func(Record) bool) bool {
	if m.bucket != (BucketOwnership{}) && !yield(&BucketOwnershipRecord{m.bucket}) {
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
			for chunk := range slices.Chunk(l.Segments, segmentsPerRecord) {
				if !yield(&RemoteLogRecord{PartitionID: l.PartitionID, IsWhole: isWhole, Segments: chunk}) {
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
	case l.IsWhole && len(l.Segments) == 0:
		d.next.remoteLogs.remove(r.PartitionID, d.token)
	default:
		d.next.remoteLogs.put(l, d.token)
	}
	return err
}

// removeRemoteLogs leaves the objects of a topic, which may be nil, without an owner. The garbage collection deletes them.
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
