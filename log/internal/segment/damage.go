package segment

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A log keeps a list of the offsets that it should have and cannot serve. Reads stop before such a range, and a read inside
// it fails with a [DamageError]. Appends go on. The list is stored in the log's directory, so a restart keeps it.
//
// A range enters the list by [Set.AddDamage], from the start, a read, the background check, compaction or an upload. It leaves
// the list in one of these ways:
//
//   - A repair has replaced the batches, and calls [Set.ClearDamage].
//   - An operator gives the records up, see [replica.Log.AcceptLoss].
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
	// [replica.Log.InspectLosses].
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

// ErrMissingBatches is the cause of damage that has left no bad bytes.
var ErrMissingBatches = errors.New("a segment file is missing or too short")

// DamageError says that a read has reached damage. The damage is in [Set.Damage] already, so the caller need not report it. The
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

// ErrorFor returns the error for a read that has reached list.Damaged[i].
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

// SubtractDamage returns damage without the offsets of removed.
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
// Offsets that are in the list already, or whose loss is accepted, are left out, so listing the same damage again costs nothing.
//
// It may be called with or without Set.Mu, and while the log is loaded. It returns when the list is on the disk. An error only says that
// the list could not be stored: the damage is known until the process exits, and the next change tries to store it again.
func (set *Set) AddDamage(d Damage) error {
	d.Partition, d.Found = set.Partition, set.Now()
	// Bad bytes at the end of a segment hide whether the next one is lost, with the index of its aborts.
	if !d.IsMissing {
		d.MayLackAborts = set.Segments().HasBase(d.To)
	}
	return set.changeDamage(func(list DamageList) DamageList {
		fresh := SubtractDamage([]Damage{d}, list.Damaged)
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
	before, isChanged, err := set.swapAndStoreDamage(change)
	if isChanged && set.Running.Load() {
		set.listener.OnDamageChanged(hasLeft(before.Damaged, set.Damage()))
	}
	return err
}

func (set *Set) swapAndStoreDamage(change func(DamageList) DamageList) (before DamageList, isChanged bool, err error) {
	set.damageMu.Lock()
	defer set.damageMu.Unlock()
	if list := set.KnownDamage(); list != nil {
		before = *list
	}
	before.justGivenUp = OffsetRange{}
	after := change(before)
	isChanged = !slices.Equal(before.Damaged, after.Damaged) || !slices.Equal(before.Accepted, after.Accepted)
	if !isChanged && !set.isDamageUnstored {
		return before, false, nil
	}
	if isChanged {
		set.setDamage(after)
		set.damageRecorder.record(before, after, set.Now())
	}
	err = set.storeDamage(after)
	set.isDamageUnstored = err != nil
	return before, isChanged, err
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

// AddBadBytes lists offsets as damaged for which a segment has bytes, but no intact batch.
func (set *Set) AddBadBytes(s *Segment, offsets OffsetRange) error {
	return set.AddDamage(Damage{From: offsets.From, To: offsets.To, File: s.Path(set.Dir(), LogSuffix), Cause: "a repair has found no intact batch there"})
}

// AddShortSegment lists the gap behind a segment as damage, unless compaction can have left it. If a replay took a lost commit marker for
// a gap, it would join that transaction with the producer's next one, which may be aborted.
func (set *Set) AddShortSegment(s *Segment, gap OffsetRange) {
	if gap.From < gap.To && gap.To > set.DenseOffset() {
		// The damage is known even if it cannot be stored.
		_ = set.AddDamage(Damage{From: gap.From, To: gap.To, File: s.Path(set.Dir(), LogSuffix), Cause: ErrMissingBatches.Error(), IsMissing: true})
	}
}

// DoubtAbortsIn records that the transaction indexes of the offsets [from, to) are rebuilt. The markers in damaged batches cannot be read.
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

// WithoutHoles returns the parts of ranges that are neither damaged nor given up.
func (set *Set) WithoutHoles(ranges []OffsetRange) []OffsetRange {
	for _, hole := range set.Holes() {
		ranges = WithoutRange(ranges, hole)
	}
	return ranges
}

// DamageFileName is the file in a log's directory that holds its [DamageList]. It exists only while the list has entries. Its first
// line is the list as JSON, and its second line is the CRC-32 of the first. Apache Kafka ignores the file.
const DamageFileName = "damaged-offsets"

const maxDamageFileSize = 64 << 20

func damageChecksum(line []byte) []byte { return fmt.Appendf(nil, "%08x\n", crc32.ChecksumIEEE(line)) }

// storeDamage makes list durable. The caller holds damageMu.
func (set *Set) storeDamage(list DamageList) error {
	if set.Closed.Load() {
		return datadir.ErrClosed // the directory's name may belong to another log by now
	}
	path := filepath.Join(set.Dir(), DamageFileName)
	if list.isEmpty() {
		if err := vfs.RemoveIfExists(set.FS, path); err != nil {
			return err
		}
		return set.FS.SyncDir(set.Dir())
	}
	line, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(set.FS, path, bytes.Join([][]byte{line, damageChecksum(line)}, []byte("\n")))
}

// LoadDamage reads the stored list. If that file is damaged itself, it is ignored: a changed digit could otherwise let readers pass
// records that no operator has given up. Reads and the background check then find the bad batches again.
func (set *Set) LoadDamage() error {
	path := filepath.Join(set.Dir(), DamageFileName)
	content, err := vfs.ReadFile(set.FS, path, maxDamageFileSize)
	if err != nil && !vfs.IsUnreadable(err) {
		return err
	}
	var list DamageList
	line, checksum, _ := bytes.Cut(content, []byte("\n"))
	err = cmp.Or(err, errors.New("the checksum does not match"))
	if bytes.Equal(checksum, damageChecksum(line)) {
		err = json.Unmarshal(line, &list)
	}
	if err != nil {
		set.Logger.Warn("the list of damaged offsets cannot be read, and is ignored", "partition", set.Partition, "file", path, "err", err)
		return nil
	}
	for i := range list.Damaged {
		d := &list.Damaged[i]
		d.Partition, d.File = set.Partition, filepath.Join(set.Dir(), filepath.Base(d.File)) // the directory may have been moved
	}
	set.setDamage(list)
	return nil
}

// MaxEndedDamage limits [DamageHistory.Ended].
const MaxEndedDamage = 100

// DamageHistory is what has happened to the damage of all logs since the start of the process. A repair can take less than a second,
// so a caller that polls [log.Manager.Damage] would miss most damage, and the operator would not learn that a disk is failing.
type DamageHistory struct {
	FoundOffsets int64         // how many offsets were listed as damaged
	Ended        []EndedDamage // the latest ones, oldest first
}

// EndedDamage is a range that is no longer damaged: it was repaired, truncated or given up.
type EndedDamage struct {
	Damage
	Ended     time.Time
	IsGivenUp bool // see [replica.Log.AcceptLoss]
}

type damageRecorder struct {
	mu      sync.Mutex // a leaf lock
	history DamageHistory
}

// DamageHistory returns a copy of the history.
func (shared *Shared) DamageHistory() DamageHistory {
	r := &shared.damageRecorder
	r.mu.Lock()
	defer r.mu.Unlock()
	return DamageHistory{FoundOffsets: r.history.FoundOffsets, Ended: slices.Clone(r.history.Ended)}
}

// record adds a change of one log's list to the history.
func (r *damageRecorder) record(before, after DamageList, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := &r.history
	for _, d := range SubtractDamage(after.Damaged, before.Damaged) {
		h.FoundOffsets += d.To - d.From
	}
	for _, d := range SubtractDamage(before.Damaged, after.Damaged) {
		overlaps := func(a OffsetRange) bool { return a.From < d.To && d.From < a.To }
		isGivenUp := overlaps(after.justGivenUp) || slices.ContainsFunc(after.Accepted, overlaps)
		h.Ended = append(h.Ended, EndedDamage{Damage: d, Ended: now, IsGivenUp: isGivenUp})
	}
	h.Ended = slices.Delete(h.Ended, 0, max(0, len(h.Ended)-MaxEndedDamage))
}
