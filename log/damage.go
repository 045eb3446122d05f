package log

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// A log keeps a list of the offsets that it should have and cannot serve. Reads stop before such a range, and a read inside
// it fails with a [DamageError]. Appends go on. The list is stored in the log's directory (damage_file.go), so a restart keeps it.
//
// A range enters the list by [Log.noteDamage], from the start, a read, the background check, compaction or an upload. It leaves
// the list in one of these ways:
//
//   - A repair has replaced the batches, and calls [Log.clearDamage].
//   - An operator gives the records up, see [Log.AcceptLoss].
//   - The offsets leave the log, by a truncation or because the log start offset passes them.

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
	// undecided_txns.go and [Log.InspectLosses].
	MayLackAborts bool `json:"mayLackAborts,omitempty"`
}

// OffsetRange is the offsets from From up to, but not including, To.
type OffsetRange struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// ErrDamaged is what every [DamageError] unwraps to. Its code is KAFKA_STORAGE_ERROR, which clients retry. The log stays in service.
var ErrDamaged = fmt.Errorf("%w: the records are damaged on this replica", protocol.ErrKafkaStorageError)

// DamageError says that a read has reached damage. The damage is in [Log.Damage] already, so the caller need not report it. The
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

// damageList is what a log knows of its damage. It is immutable, so readers need no lock.
//
// Invariant: each slice is sorted, and no two ranges of Damaged and Accepted overlap.
type damageList struct {
	Damaged  []Damage      `json:"damaged,omitempty"`
	Accepted []OffsetRange `json:"accepted,omitempty"` // see Log.AcceptLoss

	changed chan struct{} // closed when another list replaces this one
	// justGivenUp tells the history what the change to this list has given up. Accepted lacks the offsets that have got new batches.
	justGivenUp OffsetRange
}

func (list *damageList) errorFor(i int) *DamageError {
	return &DamageError{Damage: list.Damaged[i], changed: list.changed}
}

// passAccepted returns the first offset from offset on whose loss has not been accepted. list may be nil.
func (list *damageList) passAccepted(offset int64) int64 {
	if list != nil {
		for _, r := range list.Accepted {
			if r.From <= offset && offset < r.To {
				offset = r.To
			}
		}
	}
	return offset
}

// firstFrom returns the first damaged or accepted range that ends above offset. The error is nil if its loss is accepted. Without
// such a range, the result begins at the largest int64. list may be nil.
func (list *damageList) firstFrom(offset int64) (first OffsetRange, damage *DamageError) {
	first.From = math.MaxInt64
	if list == nil {
		return first, nil
	}
	if i := slices.IndexFunc(list.Accepted, func(r OffsetRange) bool { return r.To > offset }); i >= 0 {
		first = list.Accepted[i]
	}
	if i := slices.IndexFunc(list.Damaged, func(d Damage) bool { return d.To > offset }); i >= 0 && list.Damaged[i].From < first.From {
		return OffsetRange{list.Damaged[i].From, list.Damaged[i].To}, list.errorFor(i)
	}
	return first, nil
}

// damageErrorIn returns a [DamageError] if known damage overlaps the offsets [from, to), and otherwise nil.
func (l *Log) damageErrorIn(from, to int64) error {
	if list := l.damage.Load(); list != nil {
		from = max(from, l.logStartOffset.Load())
		if i := slices.IndexFunc(list.Damaged, func(d Damage) bool { return max(d.From, from) < min(d.To, to) }); i >= 0 {
			return list.errorFor(i)
		}
	}
	return nil
}

// Damage returns the known damage at and above the local start offset, in the order of the offsets. It takes no lock, and costs
// nothing for an intact log.
func (l *Log) Damage() []Damage {
	list := l.damage.Load()
	if list == nil {
		return nil
	}
	return withoutDamage(list.Damaged, OffsetRange{To: l.logStartOffset.Load()})
}

// Damage returns the known damage of all current logs, sorted by partition and offset.
func (m *Manager) Damage() (all []Damage) {
	for _, l := range m.currentLogs() {
		all = append(all, l.Damage()...)
	}
	slices.SortStableFunc(all, func(a, b Damage) int {
		return cmp.Or(cmp.Compare(a.Partition.Topic, b.Partition.Topic), cmp.Compare(a.Partition.Partition, b.Partition.Partition))
	})
	return all
}

// AcceptedLosses returns the ranges at and above the local start offset that [Log.AcceptLoss] has given up.
func (l *Log) AcceptedLosses() []OffsetRange {
	list := l.damage.Load()
	if list == nil {
		return nil
	}
	return withoutRange(list.Accepted, OffsetRange{To: l.logStartOffset.Load()})
}

// noteDamage adds d to the list, logs it, and starts the repair. The caller sets From, To, File, Cause and IsMissing.
// Offsets that are in the list already, or whose loss is accepted, are left out, so noting the same damage again costs nothing.
//
// It may be called with or without l.mu, and while the log is loaded. It returns when the list is on the disk. An error only says that
// the list could not be stored: the damage is known until the process exits, and the next change tries to store it again.
func (l *Log) noteDamage(d Damage) error {
	d.Partition, d.Found = l.partition, l.manager.opts.Now()
	// Bad bytes at the end of a segment hide whether the next one is lost, with the index of its aborts.
	if segments := l.segments.Load(); segments != nil && !d.IsMissing {
		i := segments.floor(d.To)
		d.MayLackAborts = i >= 0 && (*segments)[i].baseOffset == d.To
	}
	return l.changeDamage(func(list damageList) damageList {
		fresh := []Damage{d}
		for _, known := range list.Damaged {
			fresh = withoutDamage(fresh, OffsetRange{known.From, known.To})
		}
		for _, accepted := range list.Accepted {
			fresh = withoutDamage(fresh, accepted)
		}
		for _, d := range fresh {
			if d.From >= d.To {
				continue
			}
			l.manager.opts.Logger.Error("records are damaged, and are not served until they are repaired",
				"partition", l.partition, "firstOffset", d.From, "lastOffset", d.To-1, "file", d.File, "cause", d.Cause)
			list.Damaged = append(slices.Clone(list.Damaged), d)
			slices.SortFunc(list.Damaged, func(a, b Damage) int { return cmp.Compare(a.From, b.From) })
		}
		return list
	})
}

// clearDamage removes the offsets [from, to) from the damage and from the accepted losses, and lets waiting readers go on. A repair
// calls it after the replacement is synced and readers can see it. If a crash comes between the two, the range is only repaired once
// more. Locks and errors are as for [Log.noteDamage].
func (l *Log) clearDamage(from, to int64) error {
	l.allowRepairedGaps(from, to)
	return l.changeDamage(func(list damageList) damageList {
		cleared := OffsetRange{from, to}
		return damageList{Damaged: withoutDamage(list.Damaged, cleared), Accepted: withoutRange(list.Accepted, cleared)}
	})
}

// AcceptLoss gives up the damaged records among the offsets [from, to). From then on, also after a restart, consumers, followers,
// coordinators and compaction pass them as they pass a gap that compaction has left. Only offsets that are in [Log.Damage] are
// affected: intact batches are still served, and damage that is found later is reported. It concerns this replica alone, and
// changes no segment. After an error, the call must be repeated.
func (l *Log) AcceptLoss(from, to int64) error {
	if err := l.Err(); err != nil {
		return err
	}
	return l.changeDamage(func(list damageList) damageList {
		accepted := slices.Clone(list.Accepted)
		for _, d := range list.Damaged {
			if lost := (OffsetRange{max(d.From, from), min(d.To, to)}); lost.From < lost.To {
				accepted = append(accepted, lost)
			}
		}
		slices.SortFunc(accepted, func(a, b OffsetRange) int { return cmp.Compare(a.From, b.From) })
		return damageList{Damaged: withoutDamage(list.Damaged, OffsetRange{from, to}), Accepted: accepted}
	})
}

// changeDamage replaces the list with the result of change, which must not modify the slices that it gets.
func (l *Log) changeDamage(change func(damageList) damageList) error {
	var before []Damage
	isChanged, err := l.swapAndStoreDamage(func(list damageList) damageList {
		before = list.Damaged
		return change(list)
	})
	m := l.manager
	if !isChanged || !m.running.Load() {
		return err
	}
	if notify := m.onRepairNeeded.Load(); notify != nil {
		(*notify)(l)
	}
	if m.onRetention.Load() != nil && hasLeft(before, l.Damage()) {
		go l.WakeReaders() // the caller may hold the log's lock
	}
	return err
}

// hasLeft reports whether a range of before is no longer damaged as a whole, so that readers who wait there may go on.
func hasLeft(before, after []Damage) bool {
	return slices.ContainsFunc(before, func(d Damage) bool {
		_, isThere := slices.BinarySearchFunc(after, d, func(a, b Damage) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
		return !isThere
	})
}

func (l *Log) swapAndStoreDamage(change func(damageList) damageList) (isChanged bool, err error) {
	l.damageMu.Lock()
	defer l.damageMu.Unlock()
	var before damageList
	if list := l.damage.Load(); list != nil {
		before = *list
	}
	before.justGivenUp = OffsetRange{}
	after := change(before)
	isChanged = !slices.Equal(before.Damaged, after.Damaged) || !slices.Equal(before.Accepted, after.Accepted)
	if !isChanged && !l.isDamageUnstored {
		return false, nil
	}
	if isChanged {
		l.setDamage(after)
		l.manager.damageRecorder.record(before, after, l.manager.opts.Now())
	}
	err = l.storeDamage(after)
	l.isDamageUnstored = err != nil
	return isChanged, err
}

func (l *Log) setDamage(list damageList) {
	var next *damageList
	if !list.isEmpty() {
		list.changed = make(chan struct{})
		next = &list
	}
	if before := l.damage.Swap(next); before != nil {
		close(before.changed)
	}
}

func (list *damageList) isEmpty() bool { return len(list.Damaged) == 0 && len(list.Accepted) == 0 }

// withoutRange returns a copy of ranges without the offsets of removed.
func withoutRange(ranges []OffsetRange, removed OffsetRange) (rest []OffsetRange) {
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

// withoutDamage returns a copy of damage without the offsets of removed.
func withoutDamage(damage []Damage, removed OffsetRange) (rest []Damage) {
	for _, d := range damage {
		for _, r := range withoutRange([]OffsetRange{{d.From, d.To}}, removed) {
			d.From, d.To = r.From, r.To
			rest = append(rest, d)
		}
	}
	return rest
}
