package ops

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// CommitAsMember commits offsets for a client that has joined the group, in as many requests as they need. It stops at the first
// error.
func CommitAsMember(ctx context.Context, cl *kgo.Client, group string, offsets map[string]map[int32]kgo.EpochOffset) error {
	return commitInParts(group, offsets, func(some map[string]map[int32]kgo.EpochOffset) (failure error) {
		cl.CommitOffsetsSync(ctx, some, func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
			failure = err
			for _, t := range orZero(resp).Topics {
				for _, p := range t.Partitions {
					failure = cmp.Or(failure, kerr.ErrorForCode(p.ErrorCode))
				}
			}
		})
		return failure
	})
}

// CommitWithoutMember is [CommitAsMember] for a consumer that has not joined its group. The offsets keep their leader epochs and
// metadata.
func CommitWithoutMember(ctx context.Context, admin *kadm.Client, group string, offsets kadm.Offsets) error {
	return commitInParts(group, offsets, func(some kadm.Offsets) error { return admin.CommitAllOffsets(ctx, group, some) })
}

// commitInParts calls commit for each part of [splitCommit], until one fails.
func commitInParts[M ~map[string]map[int32]O, O any](group string, offsets M, commit func(M) error) error {
	var all []OffsetChange
	for topic, partitions := range offsets {
		for partition, offset := range partitions {
			change := OffsetChange{Topic: topic, Partition: partition}
			if o, canHaveMetadata := any(offset).(kadm.Offset); canHaveMetadata {
				change.metadataBytes = len(o.Metadata)
			}
			all = append(all, change)
		}
	}
	for _, part := range splitCommit(group, all) {
		some := M{}
		for _, c := range part {
			if some[c.Topic] == nil {
				some[c.Topic] = map[int32]O{}
			}
			some[c.Topic][c.Partition] = offsets[c.Topic][c.Partition]
		}
		if err := commit(some); err != nil {
			return err
		}
	}
	return nil
}
