package health

import (
	"hash/maphash"
	"iter"
	"maps"
	"time"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

const (
	// stuckAfter is how long a consumer may show no sign of work while a record waits. It is also the default of
	// max.poll.interval.ms, after which a blocked consumer leaves its group.
	stuckAfter = 5 * time.Minute
	// minBlocked is the least time for which a member must have stood still before it left, to count as blocked.
	minBlocked = 15 * time.Second
	// forgetAfter is how long a group stays stuck after its blocked member has left.
	forgetAfter = 24 * time.Hour
	// fullAfter is how long delayed jobs may keep a queue from delivering others.
	fullAfter = 30 * time.Second
	// keepSkip is how long skipped records are reported.
	keepSkip = time.Hour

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
	Offset  int64 // it changes whenever the group makes progress; negative if it is not known, or before a first commit
	Lag     int64
	Backlog adminapi.Backlog

	IsSubscribed bool // a member of the group wants to read the topic
	IsShared     bool
	Reader       group.Reader // in a share group, its PollInterval is the duration of a lock

	// HasBegun is true if the reader has started since the last sample. The coordinator has then given it the offset BeganAt.
	HasBegun bool
	BeganAt  int64
}

// hasConsumer reports whether the group has a member for the position, or a connected client that assigns it to itself. Before a
// first commit such a client does not count: many keep their offsets elsewhere.
func (p *Position) hasConsumer() bool {
	hasFetchedMore := p.Offset >= 0 && p.Backlog.Fetches.Next > p.Offset
	return p.IsSubscribed || (hasFetchedMore && p.Reader.Conn.IsOpenAs(reading.NeverJoined))
}

// wait is what the samples have shown since the offset of a position has last changed, while a record was left.
type wait struct {
	waited   time.Duration // how long the group has had a consumer
	still    time.Duration // the part of that since the last sign of work
	holder   group.Reader  // the consumer that the incident names
	held     time.Duration // the value of waited when the holder last had the partition
	absent   time.Duration // since the holder has left
	lingered time.Duration // the part of that in which it was still connected
	loop     loop
}

// progress is what the samples have shown of a position.
type progress struct {
	Position // of the last sample in which it was known
	wait

	full time.Duration // how long delayed jobs have filled the window

	skips   skipWatch
	passed  loss // joins lost at the group's next commit; an application that keeps its offsets elsewhere sends none
	lost    loss
	skipFor time.Duration // how much longer lost is reported; each skip renews it

	// These start anew when the risk ends.
	lowestPercent int8
	risky         time.Duration // the time since lowestPercent was reached
	activeFor     time.Duration // how much longer a commit makes a group without members count as active
	isAdvancing   bool          // the group has committed in the time of risky
}

// groupProgress judges groups by samples of their positions. It reads no clock. The zero value has seen nothing.
type groupProgress struct {
	sampled  time.Time
	interval time.Duration // until the next sample
	sample   uint8         // counts the samples, and wraps around

	// A position of interest is in one of these maps.
	positions map[group.ReaderKey]*progress
	quiet     map[uint64]quietProgress // by the hash of the key
	seed      maphash.Seed

	groups   map[string]*presence          // by id
	deserted map[group.ReaderKey]*progress // for each group that isDeserted, the position whose record has waited longest
	behind   map[group.ReaderKey]*progress // for each group that falls behind, the position with the largest lag
}

func (g *groupProgress) isDue(now time.Time) bool { return now.Sub(g.sampled) >= g.interval }

// observe takes a sample. Time does not count while a position is not known, or this process is paused: the consumer could not
// read or commit then.
func (g *groupProgress) observe(now time.Time, positions iter.Seq[Position]) {
	s := sampling{groupProgress: g, step: min(now.Sub(g.sampled), 2*g.interval), before: g.positions,
		renews: map[string]bool{}, readers: map[group.Reader]*group.Reader{}, oldest: map[string]*progress{}, largest: map[string]*progress{}}
	g.sampled, g.positions = now, map[group.ReaderKey]*progress{}
	g.sample++
	g.deserted, g.behind = map[group.ReaderKey]*progress{}, map[group.ReaderKey]*progress{}
	if len(g.groups) == 0 {
		g.groups = map[string]*presence{}
	}
	if len(g.quiet) == 0 {
		g.quiet, g.seed = map[uint64]quietProgress{}, maphash.MakeSeed()
	}
	count := 0
	var shared []Position // of one group
	for at := range positions {
		count++
		if len(shared) > 0 && (!at.IsShared || at.Group != shared[0].Group) {
			s.addShareGroup(shared)
			shared = shared[:0]
		}
		if at.IsShared {
			shared = append(shared, at)
		} else {
			s.add(&at)
		}
	}
	s.addShareGroup(shared)
	maps.DeleteFunc(g.quiet, func(_ uint64, q quietProgress) bool { return q.sample != g.sample })
	s.finishGroups()
	g.interval = min(max(time.Duration(count)*time.Millisecond, minSampleInterval), maxSampleInterval)
}

// sampling is the state of one call of [groupProgress.observe].
type sampling struct {
	*groupProgress
	step    time.Duration
	before  map[group.ReaderKey]*progress
	renews  map[string]bool                // the groups that have renewed a lock
	readers map[group.Reader]*group.Reader // one copy of each
	oldest  map[string]*progress           // of the groups that were deserted at the last sample
	largest map[string]*progress           // of the groups that were falling behind at the last sample
}

// addShareGroup counts a renewal for the whole group, because a worker with a long job takes none from its other partitions.
func (s *sampling) addShareGroup(positions []Position) {
	for i := range positions {
		if at := &positions[i]; at.Backlog.RenewedMs != 0 && s.before[at.ReaderKey] != nil {
			s.renews[at.Group] = s.renews[at.Group] || at.Backlog.RenewedMs != s.before[at.ReaderKey].Backlog.RenewedMs
		}
	}
	for i := range positions {
		s.add(&positions[i])
	}
}

// addToGroup adds a position to the tally of its group. lastOffset is its offset at the last sample, or negative.
func (s *sampling) addToGroup(at *Position, lastOffset int64) {
	p := s.groups[at.Group]
	if p == nil {
		p = &presence{leastLag: -1}
		s.groups[at.Group] = p
	}
	p.add(at, lastOffset)
	if other := s.largest[at.Group]; p.trend.isFallingBehind && at.IsSubscribed && (other == nil || at.Lag > other.Lag) {
		s.largest[at.Group] = &progress{Position: *at}
	}
	mayHaveRecord := at.Lag > 0 && at.Backlog.State != adminapi.BacklogEmpty
	if !mayHaveRecord || !p.isDeserted() {
		return
	}
	if other := s.oldest[at.Group]; other == nil || compareAges(at, &other.Position) < 0 {
		s.oldest[at.Group] = &progress{Position: *at}
	}
}

func (s *sampling) finishGroups() {
	for id, p := range s.groups {
		if !p.isSampled {
			delete(s.groups, id)
			continue
		}
		p.finish(s.step)
		if largest := s.largest[id]; largest != nil && largest.Lag > 0 && p.trend.isFallingBehind {
			s.behind[largest.ReaderKey] = largest
		}
		if oldest := s.oldest[id]; oldest != nil && p.isDeserted() && !isThrowaway(id) {
			if p.conn != nil {
				oldest.holder.Client = p.conn.Client
			}
			s.deserted[oldest.ReaderKey] = oldest
		}
	}
}

func (s *sampling) add(at *Position) {
	hash := maphash.Comparable(s.seed, at.ReaderKey)
	short, wasQuiet := s.quiet[hash]
	isNearDeletion := at.percent() >= riskPercent || (at.Offset >= 0 && at.Offset < at.Backlog.LogStart)
	stored, isOfInterest := s.before[at.ReaderKey], at.IsSubscribed || at.Reader.Key != 0 || isNearDeletion
	var p progress
	lastOffset := int64(-1)
	switch {
	case stored != nil:
		p, lastOffset = *stored, stored.Offset
		p.advance(at, s.step, s.renews[at.Group])
	case wasQuiet:
		p, lastOffset = short.expand(at.ReaderKey), short.offset
		p.advance(at, s.step, s.renews[at.Group])
	case isOfInterest:
		p = progress{Position: *at, wait: wait{holder: at.Reader}, lowestPercent: at.risk(), skips: newSkipWatch(at)}
		p.advanceSkip(at, 0)
	}
	s.addToGroup(at, lastOffset)
	switch {
	case !isOfInterest && p.waited+p.risky+p.skipFor <= 0:
	case p.isQuiet():
		if s.readers[p.Reader] == nil {
			s.readers[p.Reader] = new(p.Reader)
		}
		s.quiet[hash] = p.shorten(s.readers[p.Reader], s.sample)
	case stored != nil:
		*stored = p
		s.positions[at.ReaderKey] = stored
	default:
		s.positions[at.ReaderKey] = new(p)
	}
}

// percent returns how near retention is to deleting the first record that the group has not committed.
func (p *Position) percent() int8 {
	if p.Offset < 0 {
		return 0
	}
	return max(p.Backlog.TimePercent, p.Backlog.SizePercent)
}

// risk is like percent, but ignores the timestamp of a record that has just arrived. A backfill writes records that have used most of
// retention.ms already. Its consumer would otherwise be at risk all the time, even if it is only seconds behind.
func (p *Position) risk() int8 {
	hasJustArrived := p.Backlog.IsLate && p.Backlog.AgeSeconds < int64(followAge.Seconds())
	if hasJustArrived && p.Offset >= 0 {
		return p.Backlog.SizePercent
	}
	return p.percent()
}

func (p *progress) advance(at *Position, step time.Duration, renews bool) {
	p.advanceSkip(at, step)
	p.loop.age(step)
	if at.Backlog.State == adminapi.BacklogUnknown {
		if p.Offset < 0 && p.lingered == 0 { // no fetch shows any more that a record is left
			p.waited, p.still = 0, 0
		}
		if at.Offset < 0 || at.Offset == p.Offset {
			return
		}
	}
	hasNoReadableRecord := at.Backlog.State != adminapi.BacklogReadable
	if at.Offset != p.Offset || hasNoReadableRecord || p.absent >= forgetAfter {
		p.wait = wait{holder: at.Reader}
	} else {
		p.advanceWait(at, step, renews)
	}
	p.full += step
	if !at.isFullOfDelays() {
		p.full = 0
	}
	p.advanceRisk(at, step)
	p.Position = *at
}

// isFullOfDelays is false for a window that is full because the workers are busy.
func (p *Position) isFullOfDelays() bool {
	jobs := p.Backlog.Jobs
	return jobs.IsFull && jobs.Delayed > jobs.Acquired && p.Lag > jobs.Delayed+jobs.Acquired
}

func (p *progress) advanceWait(at *Position, step time.Duration, renews bool) {
	fetches, jobs := at.Backlog.Fetches, at.Backlog.Jobs
	isFetching := fetches.IsWaiting || (fetches.AdvancedMs != 0 && fetches.AdvancedMs != p.Backlog.Fetches.AdvancedMs)
	p.loop.observe(at, step, isFetching)
	if at.hasConsumer() && p.hasConsumer() {
		p.waited += step
		p.still += step
	}
	hasNothingToDo := jobs.Delayed > 0 && jobs.Acquired == 0
	if isFetching || fetches.IsHidden || renews || hasNothingToDo {
		p.still = 0
	}
	switch {
	case !at.IsShared && p.holder.Conn.IsOpenAs(reading.Left) && p.held > p.holder.PollInterval/2:
		p.absent += step
		p.lingered += step
	case !at.hasConsumer():
		p.absent += step
	case at.Reader.Members > 1 || at.Reader == p.Reader:
		// A member that has just taken over is not named yet: it may process the record at once.
		p.holder, p.held, p.absent, p.lingered = at.Reader, p.waited, 0, 0
	}
}

func (p *progress) advanceRisk(at *Position, step time.Duration) {
	isGaining := at.risk() < p.lowestPercent && p.risky < riskAfter // a warning stays until the risk is over
	if min(at.risk(), p.risk()) < riskPercent || isGaining {
		p.lowestPercent, p.risky, p.activeFor, p.isAdvancing = at.risk(), 0, 0, false
		return
	}
	p.activeFor = max(0, p.activeFor-step)
	if at.Offset > p.Offset && !at.IsSubscribed && !p.IsSubscribed { // such consumers assign their partitions themselves
		p.activeFor = stuckAfter
	}
	if at.IsSubscribed || p.activeFor > 0 || p.waited >= minBlocked || p.loop.isFailing() {
		p.risky += step
		p.isAdvancing = p.isAdvancing || at.Offset > p.Offset
	} else {
		p.lowestPercent, p.risky, p.isAdvancing = at.risk(), 0, false
	}
}

// patience returns how long the consumer may take for a record. A longer poll interval or lock raises it.
func (p *progress) patience() time.Duration { return max(stuckAfter, p.holder.PollInterval) }

// standsStill reports whether a consumer keeps returning to a record, shows no sign of work, or has blocked and left.
func (g *groupProgress) standsStill(p *progress) bool {
	isThere := p.hasConsumer() || p.lingered > 0
	return p.loop.isFailing() || (isThere && p.still >= p.patience()) || g.hasBlockedAndLeft(p)
}

// isStuck reports whether a consumer stands still in a way that no application intends.
func (g *groupProgress) isStuck(p *progress) bool {
	return g.standsStill(p) && !p.rereads() && !p.isPaused()
}

// isPaused reports whether a consumer that stands still may be waiting for the backoff of a retry topic. A consumer that blocks and
// stays in its group looks the same, so only the topic's name and the time tell them apart.
func (p *progress) isPaused() bool {
	isUnassigned := p.IsSubscribed && p.holder.Members == 0
	hasSignOfFailure := p.loop.isFailing() || p.lingered > 0 || isUnassigned
	canPause := !p.IsShared // the locks of a share group expire
	return !hasSignOfFailure && canPause && p.still < longestPause(p.Topic)
}

// rereads reports whether a consumer keeps reading a whole partition, or records that it has committed, as a job that reloads a
// table does. A consumer that fails in a short partition has also fetched all of it, but then stops at once, or crashes.
func (p *progress) rereads() bool {
	readsAll := p.Offset < 0 && p.loop.offset <= p.Backlog.LogStart && p.loop.completesRuns()
	return p.loop.isFailing() && (readsAll || p.loop.offset < p.Offset)
}

// hasBlockedAndLeft finds a blocked consumer also if its library has gone on fetching.
//
// Most clients do not say why they leave. But one that stops in good order closes its connection, while a blocked one keeps it, and
// has committed nothing for its whole poll interval. The samples miss both ends of that time, and a last commit may come late.
func (g *groupProgress) hasBlockedAndLeft(p *progress) bool {
	hasMissedPoll := p.holder.Members > 0 && p.held >= max(minBlocked, p.holder.PollInterval-2*g.interval-minBlocked)
	return hasMissedPoll && p.lingered >= 2*g.interval && p.held+p.absent >= p.patience()
}

// isAtRisk reports whether retention will soon delete a record that an active group still needs.
func (g *groupProgress) isAtRisk(p *progress) bool {
	// An application that keeps its offsets in a database may have committed once, long ago. It has fetched the record at that
	// offset, and needs it no more. A fetch alone does not show that, because a library fetches far ahead of a slow application.
	// But the commits of such an application advance.
	hasFetched := p.Backlog.Fetches.Next > p.Backlog.Offset || p.Backlog.Fetches.IsHidden
	needsRecord := (p.IsSubscribed || p.activeFor > 0) && (p.isAdvancing || !hasFetched)
	return p.risky >= riskAfter && (needsRecord || g.standsStill(p))
}
