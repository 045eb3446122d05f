package health

import (
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
)

const (
	// A group falls behind if its lag has grown at each commit for growsFor, to more than it works off in workLeft.
	growsFor = 10 * time.Minute
	workLeft = 5 * time.Minute
	// trendStep is the least time between two commits that are compared. A sample comes at any moment between two commits, and
	// producers write in bursts. So over a few seconds, even the lag of a group that is much too slow sometimes shrinks.
	trendStep = time.Minute
)

// trend follows the lag of a group from commit to commit. It counts only the topics that the members read, and only the time in
// which the group has members and all its lags are known. The zero value has seen no commit.
type trend struct {
	// These describe the commits since the one at which the lag has begun to grow.
	grown    time.Duration
	work     int64         // the records that they have covered
	firstAge time.Duration // tally.ageAtCommit at the beginning

	// These describe the last commit that was compared.
	lag   int64
	since time.Duration

	isFallingBehind bool
}

func (t *trend) advance(sample *tally, step time.Duration) {
	t.since += step
	t.work += sample.work
	if sample.work == 0 || t.since < trendStep {
		return
	}
	if t.lag == 0 || sample.lagOfMembers <= t.lag {
		*t = trend{lag: sample.lagOfMembers, firstAge: sample.ageAtCommit}
		return
	}
	t.grown += t.since
	t.lag, t.since = sample.lagOfMembers, 0
	isMuchWork := float64(t.lag)*t.grown.Seconds() > float64(t.work)*workLeft.Seconds()
	// Some healthy groups are always many minutes behind: sinks whose members commit rarely and in turns, and consumers that wait
	// for a delay. When the traffic rises, so does their lag. But the record after a commit has not waited longer than before.
	waitsLonger := sample.ageAtCommit >= t.firstAge+trendStep
	t.isFallingBehind = t.grown >= growsFor && isMuchWork && (waitsLonger || t.isFallingBehind)
}

func (g *groupProgress) describeLag(p *progress) incident.Incident {
	t := &g.groups[p.Group].trend
	// The reader of this notice may lack the permission for the group's other topics, so it has no figure about those.
	return incident.Incident{
		Headline: "A group falls behind",
		Summary:  fmt.Sprintf("falls ever further behind, most in %s-%d", p.Topic, p.Partition),
		Detail: fmt.Sprintf("the lag of group %.200q has grown at each commit for %s, to more than %s of its work. The largest is in %s-%d, with %s",
			p.Group, countMinutes(t.grown), countMinutes(workLeft), p.Topic, p.Partition, incident.Count(int(p.Lag), "record", "records")),
		Since: g.sampled.Add(-t.grown - t.since),
		Advice: fmt.Sprintf("add consumers or make them faster; if %s shows most of the lag in one partition, "+
			"spread its records over more keys", suggest.Command("barnabas group describe %s", p.Group))}
}
