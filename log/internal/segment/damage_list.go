package segment

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Damage is a range of offsets that this replica cannot serve.
type Damage struct {
	Partition protocol.TopicPartition `json:"-"`
	// From is the offset after the last intact batch before the damage. To is the base offset of the first intact batch after it, or
	// the offset at which the segment ends. In a compacted log, not every offset between them had a record.
	From  int64     `json:"from"`
	To    int64     `json:"to"`
	File  string    `json:"file"` // path of the segment's .log file, which may no longer exist
	Found time.Time `json:"found"`
	Cause string    `json:"cause"` // for people, such as "the checksum does not match"
	// IsMissing says that the batches are gone and have left no bad bytes, as when a segment's file was removed. In a compacted log,
	// only this entry distinguishes such a loss from a gap that compaction has left.
	IsMissing bool `json:"missing,omitempty"`
	// MayLackAborts says that the transaction index was rebuilt without these batches, or may be lost with their segment. See
	// undecided_txns.go and [replica.Log.InspectLosses].
	MayLackAborts bool `json:"mayLackAborts,omitempty"`
}

// HidesAborts reports whether the transaction indexes may lack the aborts whose markers are in the damaged offsets.
func (d Damage) HidesAborts() bool { return d.IsMissing || d.MayLackAborts }

// OffsetRange is the offsets from From up to, but not including, To.
type OffsetRange struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// ErrDamaged is what every [DamageError] unwraps to. Its code is KAFKA_STORAGE_ERROR, which clients retry. The log stays in service.
var ErrDamaged = fmt.Errorf("%w: the records are damaged on this replica", protocol.ErrKafkaStorageError)

// DamageError says that a read has reached damage. The damage is in [replica.Log.Damage] already, so the caller need not report it. The
// caller must not skip the range: the same read succeeds after the repair.
type DamageError struct {
	Damage
	changed chan struct{}
}

// Changed returns a channel that is closed when the log's damage has changed since the read. A retry before that fails again.
func (e *DamageError) Changed() <-chan struct{} { return e.changed }

func (e *DamageError) Error() string {
	return fmt.Sprintf("offsets %d to %d of %v are damaged in %s: %s", e.From, e.To-1, e.Partition, e.File, e.Cause)
}

// Unwrap returns [ErrDamaged].
func (e *DamageError) Unwrap() error { return ErrDamaged }

// DamageList is what a log knows of its damage. It is immutable, so readers need no lock.
//
// Invariant: each slice is sorted, and no two ranges of Damaged and Accepted overlap.
type DamageList struct {
	Damaged  []Damage      `json:"damaged,omitempty"`
	Accepted []OffsetRange `json:"accepted,omitempty"` // see replica.Log.AcceptLoss

	changed chan struct{} // closed when another list replaces this one
	// justGivenUp tells the history what the change to this list has given up. Accepted lacks the offsets that have got new batches.
	justGivenUp OffsetRange
}

func (list *DamageList) isEmpty() bool { return len(list.Damaged) == 0 && len(list.Accepted) == 0 }

func (list *DamageList) ErrorFor(i int) *DamageError {
	return &DamageError{Damage: list.Damaged[i], changed: list.changed}
}

// PassAccepted returns the first offset from offset on whose loss has not been accepted. list may be nil.
func (list *DamageList) PassAccepted(offset int64) int64 {
	if list != nil {
		for _, r := range list.Accepted {
			if r.From <= offset && offset < r.To {
				offset = r.To
			}
		}
	}
	return offset
}

// FirstFrom returns the first damaged or accepted range that ends above offset. The error is nil if its loss is accepted. Without
// such a range, the result begins at the largest int64. list may be nil.
func (list *DamageList) FirstFrom(offset int64) (first OffsetRange, damage *DamageError) {
	first.From = math.MaxInt64
	if list == nil {
		return first, nil
	}
	if i := slices.IndexFunc(list.Accepted, func(r OffsetRange) bool { return r.To > offset }); i >= 0 {
		first = list.Accepted[i]
	}
	if i := slices.IndexFunc(list.Damaged, func(d Damage) bool { return d.To > offset }); i >= 0 && list.Damaged[i].From < first.From {
		return OffsetRange{list.Damaged[i].From, list.Damaged[i].To}, list.ErrorFor(i)
	}
	return first, nil
}

// WithoutRange returns a copy of ranges without the offsets of removed.
func WithoutRange(ranges []OffsetRange, removed OffsetRange) (rest []OffsetRange) {
	if removed.From >= removed.To {
		return slices.Clone(ranges)
	}
	for _, r := range ranges {
		if r.From < removed.From {
			rest = append(rest, OffsetRange{r.From, min(r.To, removed.From)})
		}
		if r.To > removed.To {
			rest = append(rest, OffsetRange{max(r.From, removed.To), r.To})
		}
	}
	return rest
}

// WithoutDamage returns a copy of damage without the offsets of removed.
func WithoutDamage(damage []Damage, removed OffsetRange) (rest []Damage) {
	for _, d := range damage {
		for _, r := range WithoutRange([]OffsetRange{{d.From, d.To}}, removed) {
			d.From, d.To = r.From, r.To
			rest = append(rest, d)
		}
	}
	return rest
}

func SubtractDamage(damage, removed []Damage) []Damage {
	for _, d := range removed {
		damage = WithoutDamage(damage, OffsetRange{d.From, d.To})
	}
	return damage
}

// hasLeft reports whether a range of before is no longer damaged as a whole, so that readers who wait there may go on.
func hasLeft(before, after []Damage) bool {
	return slices.ContainsFunc(before, func(d Damage) bool {
		_, isThere := slices.BinarySearchFunc(after, d, func(a, b Damage) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
		return !isThere
	})
}
