package ops

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// CommitAsMember commits offsets for a client that has joined the group, in as many requests as they need. It stops at the first
// error.
func CommitAsMember(ctx context.Context, cl *kgo.Client, group string, offsets map[string]map[int32]kgo.EpochOffset) error {
	var all []OffsetChange
	for topic, partitions := range offsets {
		for partition := range partitions {
			all = append(all, OffsetChange{Topic: topic, Partition: partition})
		}
	}
	for _, part := range SplitCommit(group, all) {
		some := map[string]map[int32]kgo.EpochOffset{}
		for _, c := range part {
			if some[c.Topic] == nil {
				some[c.Topic] = map[int32]kgo.EpochOffset{}
			}
			some[c.Topic][c.Partition] = offsets[c.Topic][c.Partition]
		}
		var failure error
		cl.CommitOffsetsSync(ctx, some, func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
			failure = err
			if err == nil {
				failure = firstCommitError(resp)
			}
		})
		if failure != nil {
			return failure
		}
	}
	return nil
}

func firstCommitError(resp *kmsg.OffsetCommitResponse) error {
	var code int16
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			code = cmp.Or(code, p.ErrorCode)
		}
	}
	return kerr.ErrorForCode(code)
}
