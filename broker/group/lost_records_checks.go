package group

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file asks the leaders where the epochs of stamps end: before an OffsetFetch, and in the background after a commit.
// lost_records.go decides with the responses.

const (
	// epochEndWait is how long a check waits for the leaders.
	epochEndWait = 2 * time.Second
	// leaderWait is how long OffsetFetch fails for an offset that cannot be checked. A consumer starts only when it has the offsets
	// of all its partitions. So without a limit, one partition would keep it from reading the others.
	leaderWait = 30 * time.Second
	// comparePause is the pause before a leader is asked again in the background.
	comparePause = 500 * time.Millisecond
)

// stampChecks is what the checks of a coordinator share.
type stampChecks struct {
	mu sync.Mutex // a leaf lock
	// uncompared has the partitions that wait for a check in the background. A group is in it while a goroutine runs its checks.
	uncompared map[string]map[partitionKey]struct{}
	// outages has the partitions whose leader has failed the last check of an OffsetFetch.
	outages map[partitionKey]leaderOutage
}

type leaderOutage struct {
	leaderEpoch int32
	since       time.Time
}

// findChecks returns the checks that are due for a group's offsets in some partitions, or in all if partitions is nil.
func (c *Coordinator) findChecks(groupID string, partitions []partitionKey, isDue checkRule) ([]epochEnd, protocol.ErrorCode) {
	var checks []epochEnd
	code := c.withLockedCore(groupID, func(core *core) {
		g := core.groups[groupID]
		if g == nil {
			return
		}
		if partitions == nil {
			partitions = slices.Collect(maps.Keys(g.offsets))
		}
		var p partitionKey
		var committed offsetAndMetadata // these are one variable for all offsets, because they escape
		var check epochEnd
		visit := func(o *offsetAndMetadata) {
			if o.stamp == 0 || o.topicGone {
				return
			}
			query := coordinator.EpochQuery{TopicPartition: p.topicPartition(), Stamp: o.stamp, LeaderEpoch: c.leaders.LeaderEpoch(p.topicPartition())}
			check = epochEnd{EpochQuery: query, isIntact: c.leaders.IsIntact(query), offset: o.offset}
			if o.stamp.LeaderEpoch() <= query.LeaderEpoch && isDue(o, &check) {
				checks = append(checks, check)
			}
		}
		for _, p = range partitions {
			committed = g.offsets[p].offsetAndMetadata
			visit(&committed)
			core.eachHiddenOffset(g, p, visit)
		}
	})
	return checks, code
}

// askLeaders sends the questions. The function that it returns waits for the responses until ctx ends, and applies them.
func (c *Coordinator) askLeaders(groupID string, checks []epochEnd) (finish func(context.Context) (failed, postponed []epochEnd)) {
	type outcome struct {
		i   int
		end int64
		err error
	}
	outcomes := make(chan outcome, len(checks))
	for i := range checks {
		c.leaders.FindEpochEnd(checks[i].EpochQuery, func(end int64, err error) { outcomes <- outcome{i, end, err} })
	}
	return func(ctx context.Context) (failed, postponed []epochEnd) {
		e := epochEndsEvent{groupID: groupID, done: func(lowered, left []epochEnd) { // it is called before Do returns
			c.logLowered(groupID, lowered)
			postponed = left
		}}
		hasEnd := make([]bool, len(checks))
		for left := len(checks); left > 0 && (ctx.Err() == nil || len(outcomes) > 0); {
			select {
			case o := <-outcomes:
				left--
				checks[o.i].end, checks[o.i].err, hasEnd[o.i] = o.end, o.err, o.err == nil
			case <-ctx.Done():
			}
		}
		for i := range checks {
			if hasEnd[i] {
				e.ends = append(e.ends, checks[i])
			} else {
				failed = append(failed, checks[i])
			}
		}
		c.checks.endOutages(e.ends)
		if len(e.ends) > 0 {
			_ = c.Do(groupID, e) // the next coordinator asks again
		}
		return failed, postponed
	}
}

func (c *Coordinator) logLowered(groupID string, lowered []epochEnd) {
	for _, e := range lowered {
		c.logger.Warn("lowered a committed offset, because the log has lost the records before it", "group", shorten(groupID),
			"topic", e.Topic, "partition", e.Partition, "from", e.offset, "to", e.end)
	}
}

// compareInBackground finds out whether new offsets lie beyond their logs. After a restart of the leader, such an offset looks like
// a loss, so this cannot wait for an OffsetFetch. A group has one check under way, and the commits in that time share the next one.
func (c *Coordinator) compareInBackground(offsets []groupPartition) {
	var started []string
	c.checks.mu.Lock()
	for _, o := range offsets {
		if c.checks.uncompared[o.groupID] == nil {
			c.checks.uncompared[o.groupID] = map[partitionKey]struct{}{}
			started = append(started, o.groupID)
		}
		c.checks.uncompared[o.groupID][o.partition] = struct{}{}
	}
	c.checks.mu.Unlock()
	for _, groupID := range started {
		c.Go(func(ctx context.Context) { c.compareAll(ctx, groupID) })
	}
}

// compareAll repeats a failed check while the partition has a leader. For example, the leader of a new topic may not know of it yet.
func (c *Coordinator) compareAll(ctx context.Context, groupID string) {
	for failed := []epochEnd(nil); ; {
		partitions := c.checks.takeUncompared(groupID, failed)
		if len(partitions) == 0 {
			return
		}
		waiting, cancel := context.WithTimeout(ctx, epochEndWait)
		checks, _ := c.findChecks(groupID, partitions, isUncompared)
		unanswered, postponed := c.askLeaders(groupID, checks)(waiting)
		failed = append(slices.DeleteFunc(unanswered, isOffline), postponed...)
		cancel()
		if len(failed) > 0 && pace.Sleep(ctx, comparePause) != nil {
			return
		}
	}
}

func isOffline(e epochEnd) bool { return errors.Is(e.err, protocol.ErrLeaderNotAvailable) }

// takeUncompared returns the partitions for a group's next check. If there are none, the caller's goroutine must end.
func (s *stampChecks) takeUncompared(groupID string, failed []epochEnd) []partitionKey {
	s.mu.Lock()
	defer s.mu.Unlock()
	waiting := s.uncompared[groupID]
	for i := range failed {
		waiting[failed[i].key()] = struct{}{}
	}
	if len(waiting) == 0 {
		delete(s.uncompared, groupID)
		return nil
	}
	s.uncompared[groupID] = map[partitionKey]struct{}{}
	partitions := slices.Collect(maps.Keys(waiting))
	sortPartitions(partitions)
	return partitions
}

// noteOutages reports whether one of the leaders has been missing for less than leaderWait.
func (s *stampChecks) noteOutages(failed []epochEnd, now time.Time) (isRecent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range failed {
		outage, isKnown := s.outages[e.key()]
		if !isKnown || outage.leaderEpoch != e.LeaderEpoch {
			outage = leaderOutage{e.LeaderEpoch, now}
			s.outages[e.key()] = outage
		}
		isRecent = isRecent || now.Sub(outage.since) < leaderWait
	}
	return isRecent
}

func (s *stampChecks) endOutages(ends []epochEnd) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range ends {
		delete(s.outages, ends[i].key())
	}
}

// forgetOutages is called for deleted topics.
func (s *stampChecks) forgetOutages(topics map[string]struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.outages, func(p partitionKey, _ leaderOutage) bool {
		_, isDeleted := topics[p.topic]
		return isDeleted
	})
}

// beginStampChecks checks the offsets that an OffsetFetch asks for, if their partitions have a new leader epoch. The caller waits for the
// coordinator's proof before it calls await, so the two share one round trip.
//
// await returns an error for each group whose client must ask again, because a leader has not responded. A request for all offsets of a
// group comes from a tool, which is needed most during an outage, so it gets the unchecked offsets instead.
//
// A partition without a leader also gets its unchecked offset, except in the first leaderWait after this broker has returned from a
// crash. An offset beyond the end of the log can be lowered too, if it is committed while the leader fails or is down.
func (h *Handlers) beginStampChecks(r *network.Request, req *kmsg.OffsetFetchRequest) (await func() groupErrors) {
	codes := groupErrors{}
	var waits []func(context.Context)
	for groupID, partitions := range h.askedPartitions(r, req) {
		checks, code := h.groups.findChecks(groupID, partitions, mayBeLost)
		// If the group is still being loaded, the load can end during the wait for the proof. Its offsets would then go out unchecked.
		codes[groupID] = code
		if len(checks) == 0 {
			continue
		}
		finish := h.groups.askLeaders(groupID, checks)
		waits = append(waits, func(ctx context.Context) {
			failed, _ := finish(ctx)
			if len(failed) == 0 || partitions == nil {
				return
			}
			if h.shouldAwaitLeaders(failed) {
				codes[groupID] = protocol.ErrCoordinatorLoadInProgress // all clients retry after it
			} else if h.groups.uncheckedWarnings.Allow() {
				h.groups.logger.Warn("a group gets an offset whose partition has no leader; if the log has lost records, the group can skip new ones",
					"group", shorten(groupID), "topic", failed[0].Topic, "partition", failed[0].Partition)
			}
		})
	}
	return func() groupErrors {
		if len(waits) > 0 {
			r.Wait(network.ForProof, time.Now().Add(epochEndWait), func(ctx context.Context) {
				for _, wait := range waits {
					wait(ctx)
				}
			})
		}
		return codes
	}
}

// shouldAwaitLeaders reports whether an OffsetFetch must fail because of failed checks.
//
// After a power cut of the whole cluster, the brokers return one by one, and all consumers ask for their offsets just then. At other
// times nothing says that an offline partition returns soon, and applications rely on reading their other partitions meanwhile.
func (h *Handlers) shouldAwaitLeaders(failed []epochEnd) bool {
	now := time.Now()
	isSilent := h.groups.checks.noteOutages(slices.DeleteFunc(slices.Clone(failed), isOffline), now)
	return isSilent || now.Sub(h.opts.BackFromCrash()) < leaderWait
}

// askedPartitions returns the partitions that a request names and may see, by group, with nil for all partitions. It leaves out a group
// of which the client only displays the lag.
func (h *Handlers) askedPartitions(r *network.Request, req *kmsg.OffsetFetchRequest) map[string][]partitionKey {
	if h.groups.leaders == nil || req.Version == 0 {
		return nil
	}
	groups := req.Groups
	if req.Version < 8 {
		groups = []kmsg.OffsetFetchRequestGroup{singleGroupOf(req)}
	}
	image, asked, wantsAll := h.Image(), map[string][]partitionKey{}, map[string]bool{}
	for _, g := range groups {
		if !needsProof(g) || !h.Decide(r, acl.Describe, acl.Group(g.Group)).Allowed {
			continue
		}
		if g.Topics == nil {
			wantsAll[g.Group] = true
		}
		for _, t := range g.Topics {
			topic := image.Topic(t.Topic)
			if req.Version >= 10 {
				topic = image.TopicByID(t.TopicID)
			}
			if topic == nil || !h.Decide(r, acl.Describe, acl.Topic(topic.Name)).Allowed {
				continue
			}
			for _, p := range t.Partitions {
				asked[g.Group] = append(asked[g.Group], partitionKey{topic.Name, p})
			}
		}
	}
	for groupID, partitions := range asked { // a request can name a partition any number of times
		sortPartitions(partitions)
		asked[groupID] = slices.Compact(partitions)
	}
	for groupID := range wantsAll {
		asked[groupID] = nil
	}
	return asked
}

// groupErrors has the error of some groups of an OffsetFetch.
type groupErrors map[string]protocol.ErrorCode

// after returns a filter that reports these errors for the groups that f lets pass.
func (e groupErrors) after(f GroupFilter) GroupFilter {
	return func(groupID string) protocol.ErrorCode { return cmp.Or(f(groupID), e[groupID]) }
}
