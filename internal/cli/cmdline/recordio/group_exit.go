package recordio

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/barnabas-broker/barnabas/protocol"
)

// With --exit, a member of a group reads each of its partitions from the committed offset to the end that the partition has at the
// assignment. The client library only keeps the membership. Its consumer could not say whether an empty poll means the end, a slow link
// or a leader that is down. So the member reads with scan, like a run without a group. It also keeps the offsets to commit itself,
// because the library ignores marks for partitions that it does not read.

// settlePause is the time between two looks at a group that is rebalancing.
const settlePause = 100 * time.Millisecond

// commitInterval is the time between two commits of a long run, as with the library's automatic commits.
const commitInterval = 5 * time.Second

// assignment has the partitions of a member with --exit. The goroutines of the client library change it too.
type assignment struct {
	// mu is held while a chunk is printed and marked. So a revocation commits all that was printed, and nothing is printed after it.
	mu        sync.Mutex
	owned     map[protocol.TopicPartition]bool
	unlisted  map[protocol.TopicPartition]int64 // the owned partitions that have no range yet, with their committed offsets or positions
	marks     map[protocol.TopicPartition]int64 // the offsets after the printed records, by owned partition
	committed time.Time                         // when the last periodic commit ended
	interrupt context.CancelFunc                // ends the context of the last call of watch
}

func newAssignment() *assignment {
	return &assignment{owned: map[protocol.TopicPartition]bool{}, unlisted: map[protocol.TopicPartition]int64{},
		marks: map[protocol.TopicPartition]int64{}, committed: time.Now(), interrupt: func() {}}
}

// add takes the offsets that the library has fetched for new partitions. It returns none, so that the library reads nothing.
func (a *assignment) add(offsets startOffsets) startOffsets {
	a.mu.Lock()
	defer a.mu.Unlock()
	for topic, partitions := range offsets {
		for n, o := range partitions {
			name := protocol.TopicPartition{Topic: topic, Partition: n}
			a.owned[name], a.unlisted[name] = true, o.EpochOffset().Offset
		}
	}
	a.interrupt()
	return startOffsets{}
}

// remove returns the marks that the member had before it has lost the partitions.
func (a *assignment) remove(_ *kgo.Client, partitions map[string][]int32) groupOffsets {
	a.mu.Lock()
	defer a.mu.Unlock()
	marked := a.markedLocked()
	for topic, numbers := range partitions {
		for _, n := range numbers {
			name := protocol.TopicPartition{Topic: topic, Partition: n}
			delete(a.owned, name)
			delete(a.unlisted, name)
			delete(a.marks, name)
			a.interrupt()
		}
	}
	return marked
}

func (a *assignment) marked() groupOffsets {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.markedLocked()
}

func (a *assignment) markedLocked() groupOffsets {
	marked := groupOffsets{}
	for name, offset := range a.marks {
		if marked[name.Topic] == nil {
			marked[name.Topic] = map[int32]kgo.EpochOffset{}
		}
		marked[name.Topic][name.Partition] = kgo.EpochOffset{Epoch: -1, Offset: offset}
	}
	return marked
}

// watch returns the owned partitions, those of them that are new since the last call, and a context that ends at the next change.
func (a *assignment) watch(ctx context.Context) (_ context.Context, owned map[protocol.TopicPartition]bool, added map[protocol.TopicPartition]int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.interrupt()
	ctx, a.interrupt = context.WithCancel(ctx)
	added, a.unlisted = a.unlisted, map[protocol.TopicPartition]int64{}
	return ctx, maps.Clone(a.owned), added
}

// readAssigned prints the records of the member's partitions, until it has reached their ends and other members have all the rest.
func (c *consumer) readAssigned(a *assignment) error {
	began := time.Now()
	var orphanedSince time.Time
	for c.read != c.o.Max && c.e.Ctx.Err() == nil {
		unchanged, owned, added := a.watch(c.e.Ctx)
		if err := c.updateRanges(owned, added); err != nil {
			return err
		}
		err := c.scan(unchanged, func(p *search.Printed) error { return c.printAndMark(unchanged, a, p) })
		if err != nil || c.read == c.o.Max {
			return err
		}
		if unchanged.Err() != nil {
			continue
		}
		orphans, isStable, err := c.findOrphans(owned)
		switch {
		case err != nil && unchanged.Err() == nil:
			return err
		case isStable && len(orphans) == 0 && unchanged.Err() == nil:
			return nil
		case !isStable || len(orphans) == 0:
			orphanedSince = time.Time{}
		case orphanedSince.IsZero():
			orphanedSince = time.Now()
		case time.Since(orphanedSince) > c.e.Timeout:
			return &session.Failure{What: "cannot read " + describeRest(orphans), Why: "group " + c.o.Group + " has not given them to any member"}
		}
		if err := c.awaitChange(unchanged, began); err != nil {
			return err
		}
	}
	return nil
}

// updateRanges drops the ranges of the partitions that the member has lost, and lists the offsets of those that it has got.
func (c *consumer) updateRanges(owned map[protocol.TopicPartition]bool, added map[protocol.TopicPartition]int64) error {
	ranges := slices.DeleteFunc(c.ranges, func(r records.Range) bool {
		_, isAdded := added[partitionOf(r)]
		return isAdded || !owned[partitionOf(r)]
	})
	c.setRanges(ranges)
	if len(added) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.e.Ctx, c.e.Timeout)
	defer cancel()
	admin := ops.NewAdmin(c.cl, c.e.Timeout, c.e.Connect)
	starts, err := OffsetsAt(ctx, admin, "earliest", c.o.Topics)
	if err != nil {
		return err
	}
	ends, err := OffsetsAt(ctx, admin, "latest", c.o.Topics)
	if err != nil {
		return err
	}
	stops := ends
	if c.o.Isolation == ReadCommitted {
		if stops, err = admin.ListCommittedOffsets(ctx, c.o.Topics...); err != nil {
			return session.WrapFailure(err, "cannot list offsets")
		}
	}
	for name, committed := range added {
		start, startErr := ListedOffset(starts, name.Topic, name.Partition)
		end, endErr := ListedOffset(ends, name.Topic, name.Partition)
		stop, stopErr := ListedOffset(stops, name.Topic, name.Partition)
		r := records.Range{Topic: name.Topic, Partition: name.Partition, Start: committed, End: stop}
		switch err := cmp.Or(startErr, endErr, stopErr); {
		case err != nil:
			c.leaveOut(name.Topic, name.Partition, err)
		case committed > end:
			c.unread = append(c.unread, c.beyondEndFailure(name, committed))
		case committed == atStart:
			r.Start = start
			ranges = append(ranges, r)
		case committed >= 0: // otherwise the group is new, and starts at the end
			ranges = append(ranges, r)
		}
	}
	slices.SortFunc(ranges, func(a, b records.Range) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	c.setRanges(ranges)
	return nil
}

// printAndMark prints a chunk, unless the assignment has changed since unchanged began, and marks its offsets for the next commit.
func (c *consumer) printAndMark(unchanged context.Context, a *assignment, p *search.Printed) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := unchanged.Err(); err != nil {
		return err
	}
	rest := c.rangeOf[partitionOf(p.Range)]
	before := rest.Start
	err := c.printChunk(p)
	if rest.Start > before {
		a.marks[partitionOf(p.Range)] = rest.Start
	}
	if err == nil && time.Since(a.committed) > commitInterval {
		_ = c.commit(a.markedLocked()) // the commit at the end reports a failure that lasts
		a.committed = time.Now()
	}
	return err
}

// findOrphans returns the partitions of the topics that neither this member nor another one has. The result counts only if the group
// is stable, with this member in it.
//
// A cooperative rebalance has two rounds: the first takes partitions from their owners, and the second gives them to new ones. If both
// members ended in between, because each has read all that it has, no member would read these partitions.
func (c *consumer) findOrphans(owned map[protocol.TopicPartition]bool) (orphans []records.Range, isStable bool, _ error) {
	for _, topic := range slices.Sorted(maps.Keys(c.o.PartitionCounts)) {
		for n := range c.o.PartitionCounts[topic] {
			if !owned[protocol.TopicPartition{Topic: topic, Partition: n}] {
				orphans = append(orphans, records.Range{Topic: topic, Partition: n, Start: -1})
			}
		}
	}
	if len(orphans) == 0 || !c.assigned.Load() {
		return nil, len(orphans) == 0, nil
	}
	ctx, cancel := context.WithTimeout(c.e.Ctx, c.e.Timeout)
	defer cancel()
	g, err := ops.DescribeGroup(ctx, ops.NewClient(c.cl), c.o.Group)
	if err != nil {
		if errors.Is(err, kerr.GroupIDNotFound) || kerr.IsRetriable(err) || c.e.IsUnreachable(err) {
			return nil, false, nil // the coordinator is gone or has changed; the library joins again, or reports an error
		}
		return nil, false, err
	}
	self, _ := c.cl.GroupMetadata()
	owners := g.Owners()
	orphans = slices.DeleteFunc(orphans, func(r records.Range) bool { return owners[partitionOf(r)] != nil && owners[partitionOf(r)].ID != self })
	return orphans, g.State == "Stable" && slices.ContainsFunc(g.Members, func(m ops.Member) bool { return m.ID == self }), nil
}

// awaitChange waits a moment for a change of the assignment. It returns an error if the member cannot join the group in time.
func (c *consumer) awaitChange(unchanged context.Context, began time.Time) error {
	ctx, cancel := context.WithTimeout(unchanged, settlePause)
	defer cancel()
	if err := c.checkFetchErrors(c.cl.PollFetches(ctx)); err != nil {
		return err
	}
	return c.checkJoinsInTime(began)
}
