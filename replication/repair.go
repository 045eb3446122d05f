package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/log"
)

// A replica with damaged records gets them from any other replica, whatever the roles of the two, or from the object store. No controller
// is involved, and no role changes, so writes go on. This file chooses the source. Package log checks the copy and installs it; see
// [log.Log.Repair].

// attempt says how hard one attempt of a repair tries.
type attempt struct {
	isPatient bool // see repairSources.reader
	// mayUseLastResort is not set at first, because a source that is damaged itself is usually repaired within a moment.
	mayUseLastResort bool
}

// RetryRepairs makes an attempt for all damage of a log now, and returns when [Manager.RepairsOf] has its outcome. The last attempt may be
// 15 seconds old, and a source may have got the records since, so this comes before any decision to give them up.
func (m *Manager) RetryRepairs(ctx context.Context, l *log.Log) {
	p := m.Get(l.Partition().Topic, l.Partition().Partition)
	if p == nil || m.opts.ConnectForRepair == nil {
		return
	}
	sources := &repairSources{manager: m, connections: map[int32]RepairConnection{}}
	defer sources.close()
	for hasProgressed := true; hasProgressed && ctx.Err() == nil; {
		hasProgressed = m.repairPartition(ctx, sources, p, attempt{mayUseLastResort: true})
	}
}

// repairPartition makes one attempt for each damaged range of a partition. It reports whether some damage is gone or has changed.
func (m *Manager) repairPartition(ctx context.Context, sources *repairSources, p *Partition, how attempt) (hasProgressed bool) {
	l, err := p.Log()
	if err != nil || p.Role() == nil {
		return false
	}
	var failed []Repair
	before := damagedRanges(l)
	for _, damaged := range before {
		r := rangeRepair{sources: sources, partition: p, log: l, attempt: how, damaged: damaged}
		failed = append(failed, r.run(ctx)...)
	}
	m.repairStates.set(p.TopicPartition, failed)
	p.Wake()
	return !slices.Equal(before, damagedRanges(l))
}

// damagedRanges returns the damage of a log, with adjacent ranges joined.
func damagedRanges(l *log.Log) (ranges []log.OffsetRange) {
	for _, d := range l.Damage() {
		if n := len(ranges); n > 0 && ranges[n-1].To == d.From {
			ranges[n-1].To = d.To
		} else {
			ranges = append(ranges, log.OffsetRange{From: d.From, To: d.To})
		}
	}
	return ranges
}

// rangeRepair is one attempt for one damaged range.
type rangeRepair struct {
	sources   *repairSources
	partition *Partition
	log       *log.Log
	attempt
	damaged log.OffsetRange

	// What the sources have responded.
	outcome     Repair
	problems    []string
	notLost     []log.OffsetRange // a source has these offsets, but its copy cannot be used yet
	lastResorts []offer
}

// offer is offsets that a source may have.
type offer struct {
	source  int32 // a broker, or objectStore
	offsets log.OffsetRange
}

// run asks the sources for the whole range. If none has all of it, it takes the first part that one has, and leaves the rest to the next
// attempt. So a record stays damaged only if no source has it. run returns the states of the range, or nil if it has repaired something.
func (r *rangeRepair) run(ctx context.Context) []Repair {
	all := append(r.sources.manager.sourcesOf(r.partition), objectStore)
	var offers []offer
	for _, source := range all {
		offers = append(offers, offer{source, r.damaged})
	}
	r.outcome.State = NoGoodCopy
	for ; len(offers) > 0; offers = offers[1:] {
		o := offers[0]
		err := r.log.Repair(o.offsets, r.reader(ctx, o.source))
		if err == nil {
			return nil
		}
		r.note(o, err)
		if errors.Is(err, log.ErrRepairOutdated) || (errors.Is(err, log.ErrTxnUndecided) && o.offsets == r.damaged) {
			return r.states()
		}
		if noCopy, hasNoCopy := errors.AsType[*log.NoCopyError](err); hasNoCopy {
			offers = append(offers, o.split(noCopy.Part)...)
		}
	}
	if r.outcome.State != NoGoodCopy {
		return r.states()
	}
	if !r.mayUseLastResort && len(r.lastResorts) > 0 {
		r.outcome.State = Repairing
		return r.states()
	}
	for _, o := range slices.Clone(r.lastResorts) {
		var others []log.CopyReader
		for _, source := range all {
			if source != o.source {
				others = append(others, r.reader(ctx, source))
			}
		}
		err := r.log.RepairAsLastResort(o.offsets, r.reader(ctx, o.source), others)
		if err == nil {
			return nil
		}
		r.note(o, err)
	}
	if r.outcome.State == NoGoodCopy && len(r.notLost) == 0 {
		var err error
		if r.notLost, err = r.log.Salvage(r.damaged); err != nil {
			r.outcome.State, r.problems = Repairing, append(r.problems, err.Error())
		}
	}
	return r.states()
}

// reader returns the function that reads from a source. A fenced broker may only have lost its controller, so it is asked too, but a
// consumer should not wait long for it.
func (r *rangeRepair) reader(ctx context.Context, source int32) log.CopyReader {
	return r.sources.reader(ctx, r.partition, source, r.isPatient && (source == objectStore || r.sources.manager.opts.IsAlive(source)))
}

// split returns the offers that are left of one that has failed: the part that its source has named, and the offsets behind that part.
func (o offer) split(part log.OffsetRange) (rest []offer) {
	if part.From >= part.To || part.To-part.From >= o.offsets.To-o.offsets.From {
		return nil
	}
	rest = append(rest, offer{o.source, part})
	if o.offsets.From < part.To && part.To < o.offsets.To {
		rest = append(rest, offer{o.source, log.OffsetRange{From: part.To, To: o.offsets.To}})
	}
	return rest
}

// note records why an offer has failed.
func (r *rangeRepair) note(o offer, err error) {
	noCopy, hasNoCopy := errors.AsType[*log.NoCopyError](err)
	silent, isSilent := errors.AsType[*sourceError](err)
	switch {
	case errors.Is(err, log.ErrTxnUndecided):
		r.notLost = append(r.notLost, o.offsets)
	case hasNoCopy:
		if noCopy.HasRecords {
			r.notLost = append(r.notLost, o.offsets)
		}
		if noCopy.HasLastResort {
			r.lastResorts = append(r.lastResorts, o)
		}
		if o.source == objectStore && !noCopy.HasRecords {
			return // most partitions are not in the store, so that is not worth a word
		}
	case isSilent:
		if r.outcome.State == NoGoodCopy {
			r.outcome.State = WaitingForReplicas
		}
		if silent.source == objectStore {
			r.outcome.WaitsForStore = true
		} else {
			r.outcome.WaitingFor = append(r.outcome.WaitingFor, silent.source)
		}
	default:
		r.outcome.State = Repairing // the trouble is here, for example a full disk
	}
	problem := fmt.Sprintf("broker %d: %v", o.source, err)
	if o.source == objectStore {
		problem = fmt.Sprintf("the object store: %v", err)
	}
	if (o.offsets == r.damaged || len(r.problems) == 0) && !slices.Contains(r.problems, problem) {
		r.problems = append(r.problems, problem)
	}
}

// states returns the outcome for each part of the range. Only the offsets that no source has count as lost.
func (r *rangeRepair) states() (states []Repair) {
	slices.Sort(r.outcome.WaitingFor)
	r.outcome.WaitingFor = slices.Compact(r.outcome.WaitingFor)
	r.outcome.Problem = cmp.Or(strings.Join(r.problems, "; "), "the partition has no other replica")
	next := r.damaged.From
	addUpTo := func(end int64, state RepairState) {
		if end = min(end, r.damaged.To); next < end {
			part := r.outcome
			part.From, part.To, part.State = next, end, state
			states, next = append(states, part), end
		}
	}
	if r.outcome.State == NoGoodCopy {
		slices.SortFunc(r.notLost, func(a, b log.OffsetRange) int { return cmp.Compare(a.From, b.From) })
		for _, offsets := range r.notLost {
			addUpTo(offsets.From, NoGoodCopy)
			addUpTo(offsets.To, Blocked)
		}
	}
	addUpTo(r.damaged.To, r.outcome.State)
	return states
}

// sourcesOf returns the other replicas of a partition, those first that are most likely to respond with a good copy.
func (m *Manager) sourcesOf(p *Partition) []int32 {
	others := slices.DeleteFunc(slices.Clone(p.Role().Replicas), func(id int32) bool { return id == p.brokerID })
	rank := func(id int32) int {
		switch {
		case !m.opts.IsAlive(id):
			return 2
		case !p.isInSync(id):
			return 1
		}
		return 0
	}
	slices.SortStableFunc(others, func(a, b int32) int { return cmp.Compare(rank(a), rank(b)) })
	return others
}
