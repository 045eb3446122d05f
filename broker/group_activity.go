package broker

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/backlog"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

// ObserveGroups yields the lag of every group that this broker coordinates, of whatever kind, with its consumers and what the
// leaders have seen of them. It includes partitions that have a consumer but no committed offset. It may wait for other brokers.
// The lags of a share group are adjacent. The caller must not keep a lag.
//
// The node must call it regularly, because it also removes old observations. Only one call gets each [Lag].BeganAt.
func (b *Broker) ObserveGroups() iter.Seq[*Lag] {
	image := b.Image()
	b.Readings.Sweep(time.Now(), func(tp protocol.TopicPartition) bool {
		p := image.Partition(tp)
		return p != nil && slices.Contains(p.Replicas, b.NodeID)
	})
	walk := b.newLagWalk()
	return walk.inBatches(walk.positionsWithReaders, walk.readEnds, walk.addRecords, walk.addBacklogs)
}

// positionsWithReaders yields each partition in which a group of any kind has an offset or a consumer.
func (w *lagWalk) positionsWithReaders(yield func(Lag) bool) {
	others, starts := w.b.groups.OtherReaders()
	withReader := func(l Lag, member group.Reader) Lag {
		l.Reader = member
		if member.Members == 0 {
			l.Reader = others[l.Key()]
		}
		delete(others, l.Key())
		if start, ok := starts[l.Key()]; ok && start.Client == l.Reader.Key { // a monitor's request is not that of the member
			l.HasBegun, l.BeganAt = true, start.Offset
		}
		if !l.IsShared {
			l.first.Reader = l.Reader.Key
		}
		return l
	}
	for _, p := range w.shares {
		if !yield(withReader(newSharedLag(p), group.Reader{})) {
			return
		}
	}
	for o := range w.b.groups.ReadOffsets() {
		if !yield(withReader(newLag(o.CommittedOffset), o.Reader)) {
			return
		}
	}
	for key := range others {
		if !yield(withReader(newLag(key.WithoutOffset()), group.Reader{})) {
			return
		}
	}
}

// describeGroupActivity serves [adminapi.DescribeGroupActivity].
func (b *Broker) describeGroupActivity(ctx context.Context, may adminapi.Filter, in adminapi.Group) (out adminapi.GroupActivity, _ error) {
	members, err := b.groups.Members(in.ID)
	if err != nil {
		return out, err
	}
	if may(acl.Describe, acl.Cluster()) { // as for the list of clients
		out.Principals = members.Principals
	}
	backlogs := map[adminapi.LogOffset]adminapi.Backlog{}
	for key, r := range members.Readers {
		o := adminapi.LogOffset{TopicPartition: protocol.TopicPartition{Topic: key.Topic, Partition: key.Partition}, Offset: backlog.AfterAll, Reader: r.Key}
		if members.IsShared {
			o = adminapi.SharedLogOffset(in.ID, o.TopicPartition, o.Offset, 0)
		}
		// A member can assign itself any topic, and take the client id of another application.
		if may(acl.Describe, acl.Topic(key.Topic)) {
			backlogs[o] = adminapi.Backlog{}
		}
	}
	adminapi.Wait(ctx, func() { b.backlogs.Fill(new(backlog.Waits), backlogs) })
	for o, found := range backlogs {
		p := adminapi.PartitionActivity{TopicPartition: o.TopicPartition}
		if found.Fetches.IsSeen && !found.Fetches.IsHidden {
			p.Fetched = &found.Fetches.Next
		}
		if members.IsShared && found.State != adminapi.BacklogUnknown {
			p.Jobs = &found.Jobs
		}
		out.Partitions = append(out.Partitions, p)
	}
	return out, nil
}
