package health

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
)

const (
	// A group follows its topics while it has members, and no record has waited for longer than followAge.
	followAge = time.Minute
	// It has read steadily if it has committed in steadyCommits samples, and has followed for steadyAfter. A scheduled job leaves
	// its group in good order, and may follow its topics for hours. So after such an end, it must have followed for longestJob.
	steadyCommits = 3
	steadyAfter   = 3 * time.Minute
	longestJob    = 24 * time.Hour
	// emptyAfter is how long such a group may have no member while records arrive. A deployment takes less.
	emptyAfter = 5 * time.Minute
	// An absence ends a run, unless the group had followed for at least runRatio times as long.
	runRatio = 10
)

// tally sums up the positions of one group in one sample.
type tally struct {
	offsets, lag int64
	age          time.Duration // of the oldest record that waits
	isSampled    bool
	isIncomplete bool // a lag is not known
	hasMembers   bool

	// These cover only the topics that the members read.
	isBehind     bool
	lagOfMembers int64
	work         int64         // by how much the offsets have advanced since the last sample
	ageAtCommit  time.Duration // like age, for the partitions in which they have
}

// presence follows the runs of a group, to tell a service that has died from a scheduled job. A service follows its topics for
// longer than it was away before. A job works off what has arrived since its last run, and ends.
type presence struct {
	tally         // of the sample that is being taken
	lastOffsets   int64
	hasHadMembers bool // at the last sample
	trend         trend

	// These describe the current run, or else the last one.
	away      time.Duration // before it
	following time.Duration
	commits   int
	conn      *reading.Conn // of one of its last members

	// These describe the current absence.
	empty      time.Duration
	emptyAge   time.Duration // tally.age at the last sample; it also covers the time before the first sample
	leastLag   int64         // -1 until a sample is complete
	hasArrived bool          // the lag has grown
}

func (p *presence) add(at *Position, lastOffset int64) {
	p.isSampled = true
	p.offsets += max(0, at.Offset)
	p.lag += max(0, at.Lag)
	p.isIncomplete = p.isIncomplete || (at.Offset >= 0 && at.Lag < 0)
	var age time.Duration
	if at.Backlog.State == adminapi.BacklogReadable && at.Offset >= 0 {
		age = time.Duration(min(at.Backlog.AgeSeconds, int64(forgetAfter.Seconds()))) * time.Second
	}
	p.age = max(p.age, age)
	if at.IsSubscribed {
		p.hasMembers, p.isBehind = true, p.isBehind || age > followAge
		p.lagOfMembers += max(0, at.Lag)
	}
	if at.IsSubscribed && lastOffset >= 0 && at.Offset > lastOffset {
		p.work += at.Offset - lastOffset
		p.ageAtCommit = max(p.ageAtCommit, time.Duration(at.Backlog.AgeSeconds)*time.Second)
	}
	if at.Reader.Members > 0 {
		p.conn = at.Reader.Conn
	}
}

// finish ends a sample.
func (p *presence) finish(step time.Duration) {
	hasMoved := p.offsets != p.lastOffsets
	switch {
	case p.hasMembers:
		p.advanceRun(step, hasMoved)
	case p.hasHadMembers:
		p.empty, p.leastLag, p.hasArrived = 0, -1, false
		p.advanceAbsence(step)
	default:
		// An operator has set the offsets, or the consumers now assign their partitions themselves.
		if hasMoved && !p.isIncomplete && p.leastLag >= 0 {
			p.following = 0
		}
		p.advanceAbsence(step)
	}
	switch {
	case p.hasMembers && !p.isIncomplete:
		p.trend.advance(&p.tally, step)
	case p.empty > trendStep: // a restart takes less
		p.trend = trend{}
	}
	if p.hasMembers || !p.isIncomplete {
		p.lastOffsets = p.offsets
	}
	p.hasHadMembers, p.tally = p.hasMembers, tally{}
}

func (p *presence) advanceRun(step time.Duration, hasMoved bool) {
	if !p.hasHadMembers && p.empty*runRatio >= p.following {
		p.away, p.following, p.commits = min(max(p.empty, p.emptyAge), forgetAfter), 0, 0
	}
	p.empty = 0
	if hasMoved {
		p.commits++
	}
	if !p.isBehind && !p.isIncomplete && p.commits > 0 {
		p.following += step
	}
}

func (p *presence) advanceAbsence(step time.Duration) {
	if p.isIncomplete { // the consumers may have failed because a broker is missing
		return
	}
	p.empty += step
	p.emptyAge = p.age
	if p.leastLag < 0 || p.lag < p.leastLag {
		p.leastLag = p.lag
	}
	p.hasArrived = p.hasArrived || p.lag > p.leastLag
}

// isDeserted reports whether the group has read steadily, and now stays empty while records arrive.
func (p *presence) isDeserted() bool {
	needed := longestJob
	if p.conn.HasExpired() {
		needed = steadyAfter
	}
	wasSteady := p.commits >= steadyCommits && p.following >= max(needed, p.away)
	return wasSteady && p.hasArrived && p.empty >= emptyAfter && p.empty < forgetAfter
}

// isThrowaway reports whether a group's id looks generated, such as console-consumer-4711, or one with a UUID or a pod's name. Each
// instance of such an application takes a new group, and the old one stays empty on purpose.
func isThrowaway(groupID string) bool {
	generated := groupID[len(incident.StableClientID(groupID)):]
	words := strings.FieldsFunc(generated, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	// A short number is more often a version, as in billing-2.
	return slices.ContainsFunc(words, func(word string) bool { return len(word) >= 4 && strings.ContainsFunc(word, unicode.IsDigit) })
}

func (g *groupProgress) describeEmpty(p *progress) incident.Incident {
	group := g.groups[p.Group]
	how := "left"
	if group.conn.HasExpired() {
		how = "stopped responding"
	}
	last := "Its last member " + how
	if group.conn != nil {
		last = describeConsumer(group.conn.Client) + " was among its last members, and " + how
	}
	return incident.Incident{
		Headline: "A group has lost its consumers",
		Summary:  fmt.Sprintf("has no consumer, and records arrive in %s", p.Topic),
		Detail: fmt.Sprintf("group %.200q read steadily, and has had no member for %s. %s-%d has %s left. %s",
			p.Group, countMinutes(group.empty), p.Topic, p.Partition, incident.Count(int(p.Lag), "record", "records"), last),
		Since: g.sampled.Add(-group.empty),
		Step:  "read the application's log, and start it again",
		Advice: fmt.Sprintf("read the application's log, and start it again; %s shows the lag. If it has ended for good, %s ends this notice",
			suggest.Command("barnabas group describe %s", p.Group), suggest.Command("barnabas group delete %s", p.Group))}
}
