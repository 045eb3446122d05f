package ops

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// WarnUnknownOffsets is the warning of a deletion of a group whose offsets could not all be read. They cannot be brought back.
const WarnUnknownOffsets WarningKind = "unknown-offsets"

// GroupDeletion is the plan that deletes groups. The coordinator rejects it for a group with members.
type GroupDeletion struct {
	Plan
	Groups []DeletedGroup // one for each effect; sorted by id
}

// DeletedGroup is a group of a [GroupDeletion].
type DeletedGroup struct {
	ID      string
	IsShare bool
	Offsets []OffsetChange // the reset that brings the offsets back
}

// PlanGroupDeletion reads the offsets that the deletion of groups drops.
func PlanGroupDeletion(ctx context.Context, client Client, ids ...string) *GroupDeletion {
	ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	plan := &GroupDeletion{}
	var effects []Effect
	for _, g := range FetchOffsets(ctx, client, findShareGroups(ctx, client, ids)...) {
		deleted, err := DeletedGroup{ID: g.Group.ID, IsShare: g.Group.Type == ShareGroup, Offsets: []OffsetChange{}}, g.Err
		for _, p := range g.Positions {
			err = cmp.Or(err, p.Err)
			if p.Committed >= 0 {
				deleted.Offsets = append(deleted.Offsets, OffsetChange{Topic: p.Topic, Partition: p.Partition, From: -1, Offset: p.Committed})
			}
		}
		if err != nil {
			plan.Warnings = append(plan.Warnings, notice(WarnUnknownOffsets, deleted.ID, "not all offsets of group %s are known: %v", deleted.ID, err))
		}
		plan.Groups = append(plan.Groups, deleted)
		effects = append(effects, Effect{deleted.ID, "delete group " + deleted.ID})
	}
	plan.addStep(effects, func(ctx context.Context, client Client) []error { return deleteGroups(ctx, client, ids) })
	return plan
}

// findShareGroups returns a group for each id. Only the share groups among them have their type.
func findShareGroups(ctx context.Context, client Client, ids []string) (groups []Group) {
	ctx, cancel := context.WithTimeout(ctx, min(BrokerTimeout, timeForDetails(ctx)))
	defer cancel()
	shares, _ := ListGroups(ctx, client, nil, []string{ShareGroup}) // a broker that does not respond deletes no group either
	for _, id := range ids {
		g := Group{ID: id}
		if i := slices.IndexFunc(shares, func(s Group) bool { return s.ID == id }); i >= 0 {
			g = shares[i]
		}
		groups = append(groups, g)
	}
	return groups
}

func deleteGroups(ctx context.Context, client Client, ids []string) []error {
	results := map[string]error{}
	for _, id := range ids {
		results[id] = errNoResponse
	}
	for _, shard := range client.RequestSharded(ctx, &kmsg.DeleteGroupsRequest{Groups: ids}) {
		if shard.Err != nil {
			for _, id := range shard.Req.(*kmsg.DeleteGroupsRequest).Groups {
				results[id] = shard.Err
			}
			continue
		}
		for _, g := range shard.Resp.(*kmsg.DeleteGroupsResponse).Groups {
			results[g.Group] = kerr.ErrorForCode(g.ErrorCode)
		}
	}
	return mapSlice(ids, func(id string) error { return wrapError(results[id], "cannot delete group %s", id) })
}

// PlanOffsetDeletion returns the plan that deletes the committed offsets of a group, with one effect for each partition, in their
// order. The [Error] of a single partition has its Topic, and an error of the whole group has none.
func PlanOffsetDeletion(group string, partitions []protocol.TopicPartition) *Plan {
	req := kmsg.NewPtrOffsetDeleteRequest()
	req.Group = group
	var effects []Effect
	for i, name := range partitions {
		if i == 0 || partitions[i-1].Topic != name.Topic {
			req.Topics = append(req.Topics, kmsg.OffsetDeleteRequestTopic{Topic: name.Topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.OffsetDeleteRequestTopicPartition{Partition: name.Partition})
		effects = append(effects, Effect{group, fmt.Sprintf("delete the offset of group %s in %s", group, name)})
	}
	return NewPlan(effects, func(ctx context.Context, client Client) []error {
		resp, _, err := requestShard(ctx, client, req)
		if err := requestError(err, resp.ErrorCode, nil, "cannot delete offsets of group %s", group); err != nil {
			return slices.Repeat([]error{err}, len(partitions))
		}
		results := map[protocol.TopicPartition]error{}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				results[protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = kerr.ErrorForCode(p.ErrorCode)
			}
		}
		return mapSlice(partitions, func(name protocol.TopicPartition) error { return partitionError("delete", group, name, results) })
	})
}
