package locks

import (
	"cmp"
	"slices"
)

// DeliveryState says what has become of a record. The numbers are those of Apache Kafka's records.
type DeliveryState int8

const (
	Available    DeliveryState = 0 // to be delivered, for the first time or again
	Acquired     DeliveryState = 1 // locked for a member; never stored
	Acknowledged DeliveryState = 2
	Archiving    DeliveryState = 3 // given up, but the dead letter is not written yet (KIP-1191)
	Archived     DeliveryState = 4 // not delivered again: rejected, delivered too often, or the offset has no record
)

// isFinal reports whether the record is finished: the start offset may pass it.
func (s DeliveryState) isFinal() bool { return s == Acknowledged || s == Archived }

// Batch is a run of offsets that are in the same state.
type Batch struct {
	First, Last int64
	State       DeliveryState
	Deliveries  int16
}

// canJoin reports whether two batches can be merged. See offsetSpan.canJoin.
func (b *Batch) canJoin(next *Batch) bool {
	areFinal := b.State.isFinal() && next.State.isFinal()
	areAlike := b.State == next.State && b.Deliveries == next.Deliveries
	return b.Last+1 == next.First && (areFinal || areAlike)
}

// NoOffset is the start offset of a State that has none yet.
const NoOffset int64 = -1

// State is the stored state of a share partition. An offset at or above StartOffset that no batch covers has not been
// delivered yet.
type State struct {
	Epoch       int32 // raised when the offsets are reset
	StartOffset int64
	Batches     []Batch // in the order of their offsets
}

// Write is a change of the stored state.
type Write struct {
	StartOffset int64
	Finished    int32 // the number of offsets at or above StartOffset that are acknowledged or archived
	Batches     []Batch
	Dead        []DeadLetters // the records that this change gives up; it is not stored
	Tally       Tally         // for metrics; it is not stored

	id uint64
}

// Tally counts records by how their delivery has ended.
type Tally struct {
	Accepted, Released, Rejected int64 // by an acknowledgement
	Expired                      int64 // the lock has expired
	Abandoned                    int64 // the member's session has ended
}

// IsTentative reports whether the change takes effect only if it is stored. Other changes have taken effect in memory.
func (w *Write) IsTentative() bool { return w.id != 0 }

func (w *Write) countRecords() (n int64) {
	for _, b := range w.Batches {
		n += b.Last - b.First + 1
	}
	return n
}

// DeadLetters is a range of records that exist in the log, but that the group has given up on.
type DeadLetters struct {
	First, Last int64
	Deliveries  int16
	Rejected    bool // true if a member rejected the records, false if they were delivered too often
}

// Merge overlays the newer batches on the old ones, and drops offsets below start. It modifies neither slice.
func Merge(old, newer []Batch, start int64) []Batch {
	if len(newer) == 0 && (len(old) == 0 || old[0].First >= start) {
		return old
	}
	if byOffset := func(a, b Batch) int { return cmp.Compare(a.First, b.First) }; !slices.IsSortedFunc(newer, byOffset) {
		newer = slices.SortedStableFunc(slices.Values(newer), byOffset)
	}
	merged := make([]Batch, 0, len(old)+len(newer))
	add := func(b Batch) {
		if b.First = max(b.First, start); b.First > b.Last {
			return
		}
		if n := len(merged); n > 0 && merged[n-1].canJoin(&b) {
			merged[n-1].Last = b.Last
			return
		}
		merged = append(merged, b)
	}
	at := int64(0) // all offsets below this one have been merged
	for i := range newer {
		n := newer[i]
		if n.First = max(n.First, at); n.First > n.Last {
			continue
		}
		for len(old) > 0 && old[0].First < n.First {
			piece := old[0]
			piece.First, piece.Last = max(piece.First, at), min(piece.Last, n.First-1)
			if piece.First <= piece.Last {
				add(piece)
			}
			if old[0].Last >= n.First {
				break
			}
			old = old[1:]
		}
		add(n)
		at = n.Last + 1
		for len(old) > 0 && old[0].Last < at {
			old = old[1:]
		}
	}
	for _, b := range old {
		b.First = max(b.First, at)
		add(b)
	}
	return merged
}
