package health

import (
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// A consumer without a committed offset starts at the end of its partitions by default. If no record arrives while it runs, most
// libraries commit nothing. So a job that runs after its input was written gets no record, in every run, and sees no error.

const (
	// minJumps is how often a group must have started beyond its last position. Once may be a restart of a new application.
	minJumps = 2
	// keepJumper is how long a position is kept after its consumer was last seen. It covers a daily job.
	keepJumper = 25 * time.Hour
	// maxJumpers is how many positions one principal can have. As many again are a reserve for the others.
	maxJumpers = 2000
)

// jumper is a position whose consumers have fetched, but have got no record and have committed no offset.
type jumper struct {
	owner    string // the principal whose place it takes
	client   reading.Client
	next     int64 // the offset of the last fetch
	jumps    int   // how often next has grown
	passed   int64 // by how much
	jumpedAt time.Time
	seenAt   time.Time
}

// jumpers is a bounded set of such positions.
type jumpers struct {
	byKey  map[group.ReaderKey]*jumper
	places limit.FairShare[string] // by principal
}

func newJumpers() jumpers {
	return jumpers{byKey: map[group.ReaderKey]*jumper{}, places: limit.FairShare[string]{Max: maxJumpers}}
}

func (all *jumpers) observe(at *Position, now time.Time) {
	fetches := at.Backlog.Fetches
	if at.Offset >= 0 || at.IsShared || fetches.AdvancedMs != 0 || fetches.IsHidden {
		all.remove(at.ReaderKey)
		return
	}
	if !fetches.IsSeen {
		return
	}
	j := all.byKey[at.ReaderKey]
	switch {
	case j == nil && (isThrowaway(at.Group) || !all.places.HasRoom(at.Reader.Principal, 1)):
		return
	case j == nil:
		j = &jumper{owner: at.Reader.Principal}
		all.places.Add(j.owner, 1)
		all.byKey[at.ReaderKey] = j
	case fetches.Next > j.next:
		j.jumps++
		j.passed += fetches.Next - j.next
		j.jumpedAt = now
	}
	j.client, j.next, j.seenAt = at.Reader.Client, fetches.Next, now
}

func (all *jumpers) remove(key group.ReaderKey) {
	if j := all.byKey[key]; j != nil {
		delete(all.byKey, key)
		all.places.Add(j.owner, -1)
	}
}

func (all *jumpers) expire(now time.Time) {
	for key, j := range all.byKey {
		if now.Sub(j.seenAt) > keepJumper {
			all.remove(key)
		}
	}
}

// repeating returns the positions that keep jumping. Their lag is the number of offsets that they have passed.
func (all *jumpers) repeating(now time.Time) map[group.ReaderKey]*progress {
	positions := map[group.ReaderKey]*progress{}
	for key, j := range all.byKey {
		if j.jumps >= minJumps && now.Sub(j.jumpedAt) < keepSkip {
			positions[key] = &progress{Position: Position{ReaderKey: key, Lag: j.passed, Reader: group.Reader{Client: j.client}}}
		}
	}
	return positions
}

func (all *jumpers) describe(p *progress) incident.Incident {
	j := all.byKey[p.ReaderKey]
	return incident.Incident{
		Headline: "A consumer always starts at the end",
		Summary:  fmt.Sprintf("starts at the end of %s each time, and gets no record", p.Topic),
		Detail: fmt.Sprintf("group %.200q has no committed offset in %s-%d. %s has started at its end %d times, and has not read the %s in between",
			p.Group, p.Topic, p.Partition, describeConsumer(j.client), j.jumps+1, incident.Count(int(j.passed), "record", "records")),
		LastSeen: j.jumpedAt,
		Advice:   "nothing, if it wants only new records. Otherwise, set auto.offset.reset=earliest in the consumer"}
}
