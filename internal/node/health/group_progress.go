package health

import (
	"time"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

const (
	// stuckAfter is how long a record waits for a member before its group counts as stuck. It is also the default of
	// max.poll.interval.ms, after which a blocked consumer leaves its group.
	stuckAfter = 5 * time.Minute
	// minBlocked is the least time for which a member must have stood still before it left, to count as blocked.
	minBlocked = 15 * time.Second
	// forgetAfter is how long a group without members stays stuck.
	forgetAfter = 24 * time.Hour

	// A record is at risk when it has used riskPercent of a limit of retention for riskAfter, and its group has gained nothing.
	riskPercent = 80
	riskAfter   = time.Minute

	// The time between two samples grows by a millisecond for each position, within these bounds.
	minSampleInterval = 10 * time.Second
	maxSampleInterval = 30 * time.Second
)

// Position is how far a group is in one partition.
type Position struct {
	group.ReaderKey
	Offset  int64 // it changes whenever the group makes progress; negative if it is not known
	Lag     int64
	Backlog adminapi.Backlog

	IsSubscribed bool // a member of the group wants to read the topic
	Reader       group.Reader
	// RetryTime is how long all deliveries of one record may take in a share group.
	RetryTime time.Duration
}

// progress is what the samples have shown of a position with records left.
type progress struct {
	Position // of the last sample in which it was known

	// These start anew when the offset changes.
	waited time.Duration // how long the record has been readable while the group had members
	absent time.Duration // how long the group has been without members since
	holder group.Reader  // the member that the incident names

	// These start anew when the risk ends.
	lowestPercent int8
	risky         time.Duration // the time since lowestPercent was reached
	activeFor     time.Duration // how much longer a commit makes a group without members count as active
}

// groupProgress finds stuck groups, and unread records that retention will soon delete. It is pure. The zero value has seen nothing.
type groupProgress struct {
	sampled   time.Time
	interval  time.Duration // until the next sample
	positions map[group.ReaderKey]*progress
}

func (g *groupProgress) isDue(now time.Time) bool { return now.Sub(g.sampled) >= g.interval }

// observe takes a sample. Time does not count while a position is not known, or this process is paused: the consumer could not
// read or commit then.
func (g *groupProgress) observe(now time.Time, positions []Position) {
	step, before := min(now.Sub(g.sampled), 2*g.interval), g.positions
	g.sampled, g.positions = now, map[group.ReaderKey]*progress{}
	g.interval = min(max(time.Duration(len(positions))*time.Millisecond, minSampleInterval), maxSampleInterval)
	for i := range positions {
		at := &positions[i]
		p := before[at.ReaderKey]
		switch {
		case at.Backlog.State == adminapi.BacklogEmpty:
			continue
		case at.Backlog.State == adminapi.BacklogUnknown:
			if p == nil || (at.Offset >= 0 && at.Offset != p.Offset) {
				continue
			}
		case p != nil:
			p.advanceWait(at, step)
			p.advanceRisk(at, step)
			p.Position = *at
		case at.IsSubscribed || at.percent() >= riskPercent:
			p = &progress{Position: *at, holder: at.Reader, lowestPercent: at.percent()}
		default:
			continue
		}
		if p.IsSubscribed || p.waited > 0 || p.percent() >= riskPercent {
			g.positions[at.ReaderKey] = p
		}
	}
}

func (p *Position) percent() int8 { return max(p.Backlog.TimePercent, p.Backlog.SizePercent) }

func (p *progress) advanceWait(at *Position, step time.Duration) {
	switch {
	case at.Offset != p.Offset, at.Backlog.State == adminapi.BacklogUnstable, p.absent >= forgetAfter:
		p.waited, p.absent, p.holder = 0, 0, at.Reader
	case !at.IsSubscribed:
		p.absent += step
	case p.IsSubscribed:
		p.waited += step
		// A member that has just taken over is not named yet: it may process the record at once.
		if at.Reader.Members > 1 || (at.Reader.Members == 1 && at.Reader == p.Reader) {
			p.holder, p.absent = at.Reader, 0
		}
	}
}

func (p *progress) advanceRisk(at *Position, step time.Duration) {
	isGaining := at.percent() < p.lowestPercent && p.risky < riskAfter // a warning stays until the risk is over
	if min(at.percent(), p.percent()) < riskPercent || isGaining {
		p.lowestPercent, p.risky, p.activeFor = at.percent(), 0, 0
		return
	}
	p.activeFor = max(0, p.activeFor-step)
	if at.Offset > p.Offset && !at.IsSubscribed && !p.IsSubscribed { // such consumers assign their partitions themselves
		p.activeFor = stuckAfter
	}
	if at.IsSubscribed || p.activeFor > 0 || p.waited >= minBlocked {
		p.risky += step
	} else {
		p.lowestPercent, p.risky = at.percent(), 0
	}
}

// isStuck reports whether a record has waited too long for a member that is there, or that has blocked and left.
//
// Most clients do not say why they leave. But one that stops in good order has made progress until shortly before, while a blocked
// one has stood still for its whole poll interval. The samples miss both ends of that time, and a last commit may come late.
func (g *groupProgress) isStuck(p *progress) bool {
	limit, pollInterval := max(stuckAfter, p.RetryTime+time.Minute), p.holder.PollInterval
	if pollInterval == 0 {
		pollInterval = limit
	}
	hasBlocked := p.waited >= max(minBlocked, pollInterval-2*g.interval-minBlocked)
	return p.waited >= limit || (hasBlocked && p.waited+p.absent >= limit)
}

// isAtRisk reports whether retention will soon delete a record that an active group has not read.
func (g *groupProgress) isAtRisk(p *progress) bool {
	return p.risky >= riskAfter && (p.IsSubscribed || p.activeFor > 0 || g.isStuck(p))
}
