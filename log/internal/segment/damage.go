package segment

import (
	"cmp"
	"errors"
	"slices"
)

// A log keeps a list of the offsets that it should have and cannot serve. Reads stop before such a range, and a read inside
// it fails with a [DamageError]. Appends go on. The list is stored in the log's directory (damage_file.go), so a restart keeps it.
//
// A range enters the list by [Set.AddDamage], from the start, a read, the background check, compaction or an upload. It leaves
// the list in one of these ways:
//
//   - A repair has replaced the batches, and calls [Set.ClearDamage].
//   - An operator gives the records up, see [replica.Log.AcceptLoss].
//   - The offsets leave the log, by a truncation or because the log start offset passes them.

// DamageErrorIn returns a [DamageError] if known damage overlaps the offsets [from, to), and otherwise nil.
func (set *Set) DamageErrorIn(from, to int64) error {
	if list := set.KnownDamage(); list != nil {
		from = max(from, set.LocalStartOffset())
		if i := slices.IndexFunc(list.Damaged, func(d Damage) bool { return max(d.From, from) < min(d.To, to) }); i >= 0 {
			return list.ErrorFor(i)
		}
	}
	return nil
}

// KnownDamage returns the present list, or nil if the log is intact. Each change gives another pointer.
func (set *Set) KnownDamage() *DamageList { return set.damage.Load() }

// Damage returns the known damage at and above the local start offset, in the order of the offsets. It takes no lock, and costs
// nothing for an intact log.
func (set *Set) Damage() []Damage {
	list := set.KnownDamage()
	if list == nil {
		return nil
	}
	return WithoutDamage(list.Damaged, OffsetRange{To: set.LocalStartOffset()})
}

// AcceptedLosses returns the ranges at and above the local start offset that [replica.Log.AcceptLoss] has given up.
func (set *Set) AcceptedLosses() []OffsetRange {
	list := set.KnownDamage()
	if list == nil {
		return nil
	}
	return WithoutRange(list.Accepted, OffsetRange{To: set.LocalStartOffset()})
}

// AddDamage adds d to the list, logs it, and starts the repair. The caller sets From, To, File, Cause and IsMissing.
// Offsets that are in the list already, or whose loss is accepted, are left out, so noting the same damage again costs nothing.
//
// It may be called with or without set.mu, and while the log is loaded. It returns when the list is on the disk. An error only says that
// the list could not be stored: the damage is known until the process exits, and the next change tries to store it again.
func (set *Set) AddDamage(d Damage) error {
	d.Partition, d.Found = set.Partition, set.Now()
	// Bad bytes at the end of a segment hide whether the next one is lost, with the index of its aborts.
	if !d.IsMissing {
		d.MayLackAborts = set.Segments().HasBase(d.To)
	}
	return set.changeDamage(func(list DamageList) DamageList {
		fresh := []Damage{d}
		for _, known := range list.Damaged {
			fresh = WithoutDamage(fresh, OffsetRange{known.From, known.To})
		}
		for _, accepted := range list.Accepted {
			fresh = WithoutDamage(fresh, accepted)
		}
		for _, d := range fresh {
			if d.From >= d.To {
				continue
			}
			set.Logger.Error("records are damaged, and are not served until they are repaired",
				"partition", set.Partition, "firstOffset", d.From, "lastOffset", d.To-1, "file", d.File, "cause", d.Cause)
			list.Damaged = append(slices.Clone(list.Damaged), d)
			slices.SortFunc(list.Damaged, func(a, b Damage) int { return cmp.Compare(a.From, b.From) })
		}
		return list
	})
}

// ClearDamage removes the offsets [from, to) from the damage and from the accepted losses, and lets waiting readers go on. A repair
// calls it after the replacement is synced and readers can see it. If a crash comes between the two, the range is only repaired once
// more. Locks and errors are as for [Set.AddDamage].
func (set *Set) ClearDamage(from, to int64) error {
	set.AllowRepairedGaps(from, to)
	return set.changeDamage(func(list DamageList) DamageList {
		cleared := OffsetRange{from, to}
		return DamageList{Damaged: WithoutDamage(list.Damaged, cleared), Accepted: WithoutRange(list.Accepted, cleared)}
	})
}

// MarkAccepted takes the lost offsets off the list of damage, and lists the gaps among them as accepted losses. From then on, also after a
// restart, consumers, followers, coordinators and compaction pass those as they pass a gap that compaction has left. Both happen in one
// step, so that a crash cannot leave the range half given up.
func (set *Set) MarkAccepted(lost OffsetRange, gaps []OffsetRange) error {
	if err := set.Err(); err != nil {
		return err
	}
	return set.changeDamage(func(list DamageList) DamageList {
		accepted := slices.Concat(list.Accepted, gaps)
		slices.SortFunc(accepted, func(a, b OffsetRange) int { return cmp.Compare(a.From, b.From) })
		return DamageList{Damaged: WithoutDamage(list.Damaged, lost), Accepted: accepted, justGivenUp: lost}
	})
}

// changeDamage replaces the list with the result of change, which must not modify the slices that it gets.
func (set *Set) changeDamage(change func(DamageList) DamageList) error {
	var before []Damage
	isChanged, err := set.swapAndStoreDamage(func(list DamageList) DamageList {
		before = list.Damaged
		return change(list)
	})
	if isChanged && set.Running.Load() {
		set.listener.OnDamageChanged(hasLeft(before, set.Damage()))
	}
	return err
}

func (set *Set) swapAndStoreDamage(change func(DamageList) DamageList) (isChanged bool, err error) {
	set.damageMu.Lock()
	defer set.damageMu.Unlock()
	var before DamageList
	if list := set.KnownDamage(); list != nil {
		before = *list
	}
	before.justGivenUp = OffsetRange{}
	after := change(before)
	isChanged = !slices.Equal(before.Damaged, after.Damaged) || !slices.Equal(before.Accepted, after.Accepted)
	if !isChanged && !set.isDamageUnstored {
		return false, nil
	}
	if isChanged {
		set.setDamage(after)
		set.damageRecorder.record(before, after, set.Now())
	}
	err = set.storeDamage(after)
	set.isDamageUnstored = err != nil
	return isChanged, err
}

func (set *Set) setDamage(list DamageList) {
	var next *DamageList
	if !list.isEmpty() {
		list.changed = make(chan struct{})
		next = &list
	}
	if before := set.damage.Swap(next); before != nil {
		close(before.changed)
	}
}

var ErrMissingBatches = errors.New("a segment file is missing or too short")

func (set *Set) AddBadBytes(s *Segment, offsets OffsetRange) error {
	return set.AddDamage(Damage{From: offsets.From, To: offsets.To, File: s.Path(set.Dir(), LogSuffix), Cause: "a repair has found no intact batch there"})
}

// AddShortSegment notes the gap behind a segment as damage, unless compaction can have left it. If a replay took a lost commit marker for
// a gap, it would join that transaction with the producer's next one, which may be aborted.
func (set *Set) AddShortSegment(s *Segment, gap OffsetRange) {
	if gap.From < gap.To && gap.To > set.DenseOffset() {
		// The damage is known even if it cannot be stored.
		_ = set.AddDamage(Damage{From: gap.From, To: gap.To, File: s.Path(set.Dir(), LogSuffix), Cause: ErrMissingBatches.Error(), IsMissing: true})
	}
}

// DoubtAbortsIn notes that the transaction indexes of the offsets [from, to) are rebuilt. The markers in damaged batches cannot be read.
func (set *Set) DoubtAbortsIn(from, to int64) error {
	if set.KnownDamage() == nil {
		return nil
	}
	return set.changeDamage(func(list DamageList) DamageList {
		list.Damaged = slices.Clone(list.Damaged)
		for i, d := range list.Damaged {
			list.Damaged[i].MayLackAborts = d.MayLackAborts || (d.To > from && d.From < to)
		}
		return list
	})
}

// Holes returns the ranges that are damaged or given up, in the order of their offsets.
func (set *Set) Holes() []OffsetRange {
	holes := set.AcceptedLosses()
	for _, d := range set.Damage() {
		holes = append(holes, OffsetRange{d.From, d.To})
	}
	slices.SortFunc(holes, func(a, b OffsetRange) int { return cmp.Compare(a.From, b.From) })
	return holes
}

func (set *Set) WithoutHoles(ranges []OffsetRange) []OffsetRange {
	for _, hole := range set.Holes() {
		ranges = WithoutRange(ranges, hole)
	}
	return ranges
}
