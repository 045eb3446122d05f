package segment

import (
	"slices"
	"sync"
	"time"
)

// MaxEndedDamage limits [DamageHistory.Ended].
const MaxEndedDamage = 100

// DamageHistory is what has happened to the damage of all logs since the start of the process. A repair can take less than a second,
// so a caller that polls [log.Manager.Damage] would miss most damage, and the operator would not learn that a disk is failing.
type DamageHistory struct {
	FoundOffsets int64         // how many offsets were noted as damaged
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
