package metadata

import (
	"fmt"
	"math"
)

// ObjectID uniquely identifies an upload.
type ObjectID struct {
	Generation int32 // of the [BucketOwnership] when the upload began
	Round      int64 // likewise
	Random     int64
}

// RemoteObject describes one object of a partition, and is immutable. The object is one of two kinds:
//
//   - A remote segment has batches (KIP-405). It need not begin or end where a local segment does.
//   - A manifest has a list of other RemoteObjects, whose figures it sums up.
type RemoteObject struct {
	ID     ObjectID
	Height int16 // 0 for a remote segment; a manifest is higher than all that it lists

	BaseOffset, EndOffset int64 // EndOffset is one past its last batch, or higher if the topic was once compacted
	// The object has so many more offsets below BaseOffset and from EndOffset on. They have expired, or another object
	// has taken their place.
	CutBefore, CutAfter int64

	MaxTimestamp int64 // of its records; -1 if they have none
	// Retention goes by NewestMs, the time of its newest batch. Without timestamps, the first upload counts. OldestMs is the
	// NewestMs of the first upload that it has.
	OldestMs, NewestMs int64
	TimeMs             int64 // when it was written
	Size               int64 // of its batches
	Count              int64 // of its remote segments

	IndexPos, ObjectSize int64 // the index is the end of the object; a manifest has nothing else
	IsSealed             bool  // with the topic's ObjectKey
}

// IsManifest reports whether the object lists others.
func (o *RemoteObject) IsManifest() bool { return o.Height > 0 }

// IsCut reports whether the object has offsets that do not count.
func (o *RemoteObject) IsCut() bool { return o.CutBefore > 0 || o.CutAfter > 0 }

// Cut returns the part of o from offset from to below to, or nil if there is none. The size and the count of a part
// are estimates, in proportion to its offsets.
func (o *RemoteObject) Cut(from, to int64) *RemoteObject {
	from, to = max(from, o.BaseOffset), min(to, o.EndOffset)
	if from >= to {
		return nil
	}
	if from == o.BaseOffset && to == o.EndOffset {
		return o
	}
	part, share := *o, float64(to-from)/float64(o.EndOffset-o.BaseOffset)
	part.BaseOffset, part.EndOffset = from, to
	part.CutBefore += from - o.BaseOffset
	part.CutAfter += o.EndOffset - to
	part.Size = max(1, int64(share*float64(o.Size)))
	part.Count = max(1, int64(share*float64(o.Count)))
	return &part
}

// These bound what a reader allocates. Without a key, any writer of the store can choose the sizes in a manifest.
const (
	maxSegmentSize  = 1 << 30  // ten times the default limit of a request; a larger batch stays on the disk
	maxIndexSize    = 32 << 20 // a million aborted transactions
	maxManifestSize = 64 << 10 // 256 objects take at most 40 KiB
)

// CheckRemoteObjects returns [ErrRecordDoesNotFit] unless the objects are well-formed, in order, and do not overlap.
func CheckRemoteObjects(objects []*RemoteObject) error {
	var end int64
	for _, o := range objects {
		if o == nil || o.BaseOffset < end || !o.isWellFormed() {
			return fmt.Errorf("%w: the object %+v after offset %d", ErrRecordDoesNotFit, o, end)
		}
		end = o.EndOffset
	}
	return nil
}

func (o *RemoteObject) isWellFormed() bool {
	hasOffsets := 0 <= o.CutBefore && o.CutBefore <= o.BaseOffset && o.BaseOffset < o.EndOffset
	hasEnd := 0 <= o.CutAfter && o.CutAfter <= math.MaxInt64-o.EndOffset
	hasIndex := 0 <= o.IndexPos && o.IndexPos < o.ObjectSize && o.ObjectSize-o.IndexPos <= maxIndexSize
	isSegment := o.Height == 0 && o.ObjectSize <= maxSegmentSize
	isManifest := o.Height > 0 && o.IndexPos == 0 && o.ObjectSize <= maxManifestSize
	return hasOffsets && hasEnd && hasIndex && (isSegment || isManifest)
}

// codeRemoteObjects encodes or decodes a list. Most fields are written as the difference to one that is near them, so
// an object takes about 32 bytes.
func codeRemoteObjects(c *codec, objects *[]*RemoteObject) {
	previous := new(RemoteObject)
	codeList(c, objects, 17, func(v **RemoteObject) {
		o := derefOrNew(c, v)
		codeInteger(c, &o.ID.Generation)
		codeDifference(c, &o.ID.Round, previous.ID.Round)
		codeInteger(c, &o.ID.Random)
		codeInteger(c, &o.Height)
		codeDifference(c, &o.BaseOffset, previous.EndOffset)
		codeDifference(c, &o.EndOffset, o.BaseOffset)
		codeInteger(c, &o.CutBefore)
		codeInteger(c, &o.CutAfter)
		codeDifference(c, &o.OldestMs, previous.NewestMs)
		codeDifference(c, &o.NewestMs, o.OldestMs)
		codeDifference(c, &o.MaxTimestamp, o.NewestMs)
		codeDifference(c, &o.TimeMs, o.NewestMs)
		codeInteger(c, &o.Size)
		codeInteger(c, &o.Count)
		codeDifference(c, &o.IndexPos, o.Size)
		codeDifference(c, &o.ObjectSize, o.IndexPos)
		c.bool(&o.IsSealed)
		previous = o
	})
}

// codeDifference encodes or decodes *v as its difference to base. An overflow is undone by the decoding.
func codeDifference(c *codec, v *int64, base int64) {
	difference := *v - base
	codeInteger(c, &difference)
	if c.reads {
		*v = base + difference
	}
}
