package recordio

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/protocol"
)

// groupOffsets are offsets to commit, by topic and partition.
type groupOffsets = map[string]map[int32]kgo.EpochOffset

// startOffsets are the offsets at which a member begins to read its new partitions. A negative one is a position, such as atStart.
type startOffsets = map[string]map[int32]kgo.Offset

// groupOptions returns the client options that every member of consume has. begin is called with new partitions, and returns those
// that the client library is to read. forget is called with the partitions that the member no longer has, and returns the offsets of
// all that was printed before.
func (c *consumer) groupOptions(begin func(startOffsets) startOffsets, forget func(*kgo.Client, map[string][]int32) groupOffsets) []kgo.Opt {
	return []kgo.Opt{kgo.ConsumerGroup(c.o.Group), kgo.AutoCommitMarks(),
		// If retention has passed a committed offset, all stored records are unread. commitFirstOffsets chooses the other starts.
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.OnPartitionsAssigned(c.noteAssigned),
		kgo.AdjustFetchOffsetsFn(func(ctx context.Context, offsets startOffsets) (startOffsets, error) {
			c.commitFirstOffsets(ctx, offsets)
			return begin(offsets), nil
		}),
		kgo.OnPartitionsLost(func(_ context.Context, cl *kgo.Client, lost map[string][]int32) { forget(cl, lost) }),
		kgo.OnPartitionsRevoked(func(ctx context.Context, cl *kgo.Client, revoked map[string][]int32) {
			_ = ops.CommitAsMember(ctx, cl, c.o.Group, forget(cl, revoked)) // after a failure, the next owner only reads records again
		}),
	}
}

// join lets the client library join the group, which it does as soon as it has topics.
//
// A group that is new to a topic begins at its end. But a partition that is added later has only records that the group has not
// seen, and beginning at its end would skip them. Each run commits an offset in all its partitions, so a partition is such a later
// one if the group has an offset elsewhere in the topic. That is looked up before the join. Afterwards, the first commits of another
// new member would look like those of an earlier run.
func (c *consumer) join(ctx context.Context) error {
	c.earlyPartitions = map[string]int32{}
	if !c.o.FromBeginning {
		committed := ops.FetchOffsets(ctx, ops.NewClient(c.cl), ops.Group{ID: c.o.Group})[0]
		if committed.Err != nil && !errors.Is(committed.Err, kerr.GroupIDNotFound) {
			return committed.Err
		}
		maps.Copy(c.earlyPartitions, c.o.PartitionCounts)
		for _, p := range committed.Positions {
			if p.Committed >= 0 {
				delete(c.earlyPartitions, p.Topic)
			}
		}
	}
	c.cl.AddConsumeTopics(c.o.Topics...)
	return nil
}

// commitFirstOffsets chooses the first offset of each partition without a committed offset, and commits it. If the run read nothing
// there, the next run would otherwise begin at a later end, and skip the records in between. A partition whose leader does not respond
// gets a position instead.
func (c *consumer) commitFirstOffsets(ctx context.Context, offsets startOffsets) {
	ctx, cancel := context.WithTimeout(ctx, c.e.Timeout)
	defer cancel()
	admin, topics := ops.NewAdmin(c.cl, c.e.Timeout, c.e.Connect), slices.Collect(maps.Keys(offsets))
	starts := sync.OnceValues(func() (kadm.ListedOffsets, error) { return admin.ListStartOffsets(ctx, topics...) })
	ends := sync.OnceValues(func() (kadm.ListedOffsets, error) {
		if c.o.Isolation == ReadUncommitted {
			return admin.ListEndOffsets(ctx, topics...)
		}
		return admin.ListCommittedOffsets(ctx, topics...) // an open transaction may yet be committed
	})
	first := groupOffsets{}
	for topic, partitions := range offsets {
		first[topic] = map[int32]kgo.EpochOffset{}
		for n, o := range partitions {
			if o.EpochOffset().Offset >= 0 {
				continue
			}
			list, position := starts, kgo.NewOffset().AtStart()
			if n < c.earlyPartitions[topic] {
				list, position = ends, kgo.NewOffset().AtEnd()
			}
			partitions[n] = position
			listed, _ := list() // the reading reports a failure that lasts
			if offset, err := ListedOffset(listed, topic, n); err == nil {
				partitions[n], first[topic][n] = kgo.NewOffset().At(offset), kgo.EpochOffset{Epoch: -1, Offset: offset}
			}
		}
	}
	_ = ops.CommitAsMember(ctx, c.cl, c.o.Group, first) // a rebalance may have begun, and the partitions are then assigned again
}

// followOptions returns the client options of a member without --exit, for which the client library fetches.
func (c *consumer) followOptions() []kgo.Opt {
	noteCommitted := func(offsets startOffsets) startOffsets {
		for topic, partitions := range offsets {
			for n, o := range partitions {
				c.positions.noteNext(protocol.TopicPartition{Topic: topic, Partition: n}, o.EpochOffset().Offset)
			}
		}
		return offsets
	}
	forget := func(cl *kgo.Client, partitions map[string][]int32) groupOffsets {
		c.positions.noteRevoked(partitions)
		return cl.MarkedOffsets()
	}
	opts := c.groupOptions(noteCommitted, forget)
	if c.o.Wait > 0 {
		opts = append(opts, readFromLeaders())
	}
	return opts
}

func (c *consumer) noteAssigned(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
	c.positions.noteAssigned(partitions)
	c.assigned.Store(true)
}

// notePolled advances the positions. If an offset of a group is out of range, the client library goes on at the log start offset,
// and reports nothing. The first record after that shows it, and the function then names the gap or returns an error.
func (c *consumer) notePolled(fetches kgo.Fetches) (err error) {
	fetches.EachPartition(func(f kgo.FetchTopicPartition) {
		if len(f.Records) == 0 {
			return
		}
		name := protocol.TopicPartition{Topic: f.Topic, Partition: f.Partition}
		wanted := c.positions.noteNext(name, f.Records[len(f.Records)-1].Offset+1)
		firstStored := min(f.LogStartOffset, f.Records[0].Offset) // retention may have moved on since the fetch
		switch {
		case wanted < 0 || c.isKafkaTool:
		case wanted < firstStored:
			c.reportDeleted(records.Range{Topic: f.Topic, Partition: f.Partition, Start: wanted, End: firstStored})
		case wanted > f.Records[0].Offset: // the partition may have grown past that offset since
			err = c.beyondEndFailure(name, wanted)
		}
	})
	return err
}

// checkFetchErrors returns the first error of a poll that the client library does not overcome by itself.
func (c *consumer) checkFetchErrors(fetches kgo.Fetches) error {
	for _, f := range fetches.Errors() {
		hasPollEnded := errors.Is(f.Err, context.DeadlineExceeded) || errors.Is(f.Err, context.Canceled)
		if !hasPollEnded && !c.rejoinsAfterError(f.Err) {
			return session.WrapFailure(f.Err, "cannot read %s", FetchPlace(f))
		}
	}
	return nil
}

// rejoinsAfterError reports whether the client library joins the group again by itself after an error: the coordinator is gone or
// has changed, or does not know this member any more.
func (c *consumer) rejoinsAfterError(err error) bool {
	groupErr := new(kgo.ErrGroupSession)
	if !errors.As(err, &groupErr) {
		return false
	}
	member := slices.ContainsFunc([]error{kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress, kerr.FencedMemberEpoch, kerr.StaleMemberEpoch},
		func(code error) bool { return errors.Is(err, code) })
	if !member && !c.e.IsUnreachable(err) && !kerr.IsRetriable(groupErr.Err) {
		return false
	}
	if c.assigned.Swap(false) || c.left.IsZero() {
		c.left = time.Now()
		fmt.Fprintf(c.e.Stderr, "barnabas: warning: lost group %s, joining again: %s\n", c.o.Group, session.EscapeControls(groupErr.Err.Error()))
		if advice := c.e.AdvertisedAdvice(groupErr.Err); advice != "" {
			fmt.Fprintln(c.e.Stderr, "  "+advice)
		}
	}
	c.leftErr = groupErr.Err
	return true
}

// checkJoinsInTime returns an error if the consumer has lost its group for longer than --timeout. The first join lasts as long as the
// group's rebalance, so only an explicit --timeout limits it.
func (c *consumer) checkJoinsInTime(began time.Time) error {
	switch {
	case c.o.Group == "" || c.assigned.Load():
	case !c.left.IsZero() && time.Since(c.left) > c.e.Timeout:
		return session.WrapFailure(c.leftErr, "cannot read as a member of group %s", c.o.Group)
	case c.left.IsZero() && c.e.HasTimeout && time.Since(began) > c.e.Timeout:
		return session.WrapFailure(context.DeadlineExceeded, "cannot join group %s", c.o.Group)
	}
	return nil
}

// commit commits offsets, also after Ctrl-C.
func (c *consumer) commit(offsets groupOffsets) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.e.Ctx), c.e.Timeout)
	defer cancel()
	return session.WrapFailure(ops.CommitAsMember(ctx, c.cl, c.o.Group, offsets), "cannot commit offsets of group %s", c.o.Group)
}

// readFromLeaders limits Fetch to the last version without redirections (KIP-392). A member that takes silence for the end would
// stop early while it waits for a follower.
func readFromLeaders() kgo.Opt {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(protocol.KeyAdmin, 0)
	versions.SetMaxKeyVersion(protocol.KeyFetch, 10)
	return kgo.MaxVersions(versions)
}
