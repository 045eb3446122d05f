package repair

import (
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// Copy is what another replica has of the offsets that a repair has asked for. See [replica.Log.Repair].
type Copy struct {
	// Has is the first run of the wanted offsets that the replica can serve, as far as it knows. It is empty if there is none.
	Has segment.OffsetRange
	// Batches are stored batches from Has.From on. The replica has no other batch below Next. The first batch may begin before Has.From,
	// and the last may end after Has.To.
	Batches []byte
	Next    int64
	// The replica's record at AnchorOffset is from the leader epoch AnchorEpoch. Two logs that have the same epoch at one offset have the same
	// history up to there. AnchorOffset is at least Next-1.
	AnchorOffset int64
	AnchorEpoch  int32
	// LastOffset and LastEpoch are a second anchor, as late in the log as possible. A copy of a compacted log learns of an epoch only at its
	// first surviving batch, so two logs of one history can differ at an offset that one of them lacks.
	LastOffset    int64
	LastEpoch     int32
	HighWatermark int64
	Bounds        datadir.CompactionBounds
	// MayHideLoss says that the replica does not check its files for losses, so that a missing segment looks like a gap.
	MayHideLoss bool
}

// CopyOfFetch returns the Copy for the response to a Fetch from wanted.From. It is for a replica that has no [replica.Log.ReadCopy], such as
// one of Apache Kafka. Such a replica sends only committed records, and does not say what its compaction has removed.
func CopyOfFetch(wanted segment.OffsetRange, batches []byte, highWatermark int64) Copy {
	c := Copy{HighWatermark: highWatermark, Bounds: datadir.CompactionBounds{RemovedBelow: highWatermark}, MayHideLoss: true}
	whole := int64(0)
	for {
		h, err := segment.ParseHeader(batches[whole:], whole)
		if err != nil || h.End() > int64(len(batches)) {
			break
		}
		if c.Next <= wanted.To {
			c.Next, c.AnchorOffset, c.AnchorEpoch = h.LastOffset+1, h.LastOffset, h.Epoch
		}
		whole, c.LastOffset, c.LastEpoch = h.End(), h.LastOffset, h.Epoch
	}
	if whole == 0 {
		return Copy{}
	}
	c.Has, c.Next = segment.OffsetRange{From: wanted.From, To: min(wanted.To, highWatermark)}, min(c.Next, wanted.To)
	c.Batches = BatchesBelow(batches[:whole], c.Next)
	return c
}

// BatchesBelow returns batches without those that begin at or above offset. It keeps what it cannot parse, for the receiver to reject.
func BatchesBelow(batches []byte, offset int64) []byte {
	for pos := int64(0); pos < int64(len(batches)); {
		h, err := segment.ParseHeader(batches[pos:], pos)
		if err != nil {
			break
		}
		if h.BaseOffset >= offset {
			return batches[:pos]
		}
		pos = h.End()
	}
	return batches
}
