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

// A replica with damaged records gets them from any other replica, whatever the roles of the two. No controller is involved, and no role
// changes, so writes go on. This file chooses the source. Package log checks the copy and installs it; see [log.Log.Repair].

// repairPartition makes one attempt for each damaged range of a partition. It reports whether some damage is gone or has changed.
func (m *Manager) repairPartition(ctx context.Context, sources *repairSources, p *Partition, isPatient bool) (hasProgressed bool) {
	l, err := p.Log()
	if err != nil || p.Role() == nil {
		return false
	}
	var failed []Repair
	before := damagedRanges(l)
	for _, damaged := range before {
		if outcome, isRepaired := m.repairRange(ctx, sources, p, l, damaged, isPatient); !isRepaired {
			outcome.From, outcome.To = damaged.From, damaged.To
			failed = append(failed, outcome)
		}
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

// repairRange asks the other replicas for a whole range. If none has all of it, it takes the first part that one has, and leaves the rest
// to the next attempt. So a record stays damaged only if no replica has it.
func (m *Manager) repairRange(ctx context.Context, sources *repairSources, p *Partition, l *log.Log, damaged log.OffsetRange,
	isPatient bool) (outcome Repair, isRepaired bool) {
	type offer struct {
		broker  int32
		offsets log.OffsetRange
	}
	var offers []offer
	for _, broker := range m.sourcesOf(p) {
		offers = append(offers, offer{broker, damaged})
	}
	outcome.State = NoGoodCopy
	var problems []string
	for ; len(offers) > 0; offers = offers[1:] {
		o := offers[0]
		// A fenced broker may only have lost its controller, so it is asked too, but a consumer should not wait long for it.
		err := l.Repair(o.offsets, sources.reader(ctx, p, o.broker, isPatient && m.opts.IsAlive(o.broker)))
		noCopy, hasNoCopy := errors.AsType[*log.NoCopyError](err)
		_, isSilent := errors.AsType[*sourceError](err)
		switch {
		case err == nil:
			return Repair{}, o.offsets == damaged
		case hasNoCopy:
			if part := noCopy.Part; part.From < part.To && part.To-part.From < o.offsets.To-o.offsets.From {
				offers = append(offers, offer{o.broker, part})
			}
		case isSilent:
			outcome.WaitingFor = append(outcome.WaitingFor, o.broker)
		default:
			outcome.State = Repairing // the trouble is here, for example a full disk
		}
		if o.offsets == damaged {
			problems = append(problems, fmt.Sprintf("broker %d: %v", o.broker, err))
		}
		if errors.Is(err, log.ErrRepairOutdated) {
			break
		}
	}
	if outcome.State == NoGoodCopy && len(outcome.WaitingFor) > 0 {
		outcome.State = WaitingForReplicas
	}
	slices.Sort(outcome.WaitingFor)
	outcome.WaitingFor = slices.Compact(outcome.WaitingFor)
	outcome.Problem = cmp.Or(strings.Join(problems, "; "), "the partition has no other replica")
	return outcome, false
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
