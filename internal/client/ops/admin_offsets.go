package ops

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ListStartOffsets overrides kadm's method, which fails the whole listing if one partition has no leader. It returns an
// error for that partition, and the offsets of the other partitions.
func (a *Admin) ListStartOffsets(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
	return WithErrors(a.Client.ListStartOffsets(ctx, topics...))
}

// ListEndOffsets is kadm's, with errors as in [Admin.ListStartOffsets].
func (a *Admin) ListEndOffsets(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
	return WithErrors(a.Client.ListEndOffsets(ctx, topics...))
}

// ListCommittedOffsets is kadm's, with errors as in [Admin.ListStartOffsets].
func (a *Admin) ListCommittedOffsets(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
	return WithErrors(a.Client.ListCommittedOffsets(ctx, topics...))
}

// ListMaxTimestampOffsets is kadm's, with errors as in [Admin.ListStartOffsets].
func (a *Admin) ListMaxTimestampOffsets(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
	return WithErrors(a.Client.ListMaxTimestampOffsets(ctx, topics...))
}

// ListOffsetsAfterMilli is kadm's, with errors as in [Admin.ListStartOffsets].
func (a *Admin) ListOffsetsAfterMilli(ctx context.Context, ms int64, topics ...string) (kadm.ListedOffsets, error) {
	return WithErrors(a.Client.ListOffsetsAfterMilli(ctx, max(ms, 0), topics...)) // negative timestamps have special meanings
}

// WithErrors converts the errors of the individual broker requests behind a listing into errors of the affected partitions.
func WithErrors(listed kadm.ListedOffsets, err error) (kadm.ListedOffsets, error) {
	var parts *kadm.ShardErrors
	if !errors.As(err, &parts) || parts.AllFailed {
		return listed, err
	}
	for _, part := range parts.Errs {
		req, ok := part.Req.(*kmsg.ListOffsetsRequest)
		if !ok {
			return listed, err
		}
		for _, t := range req.Topics {
			if listed[t.Topic] == nil {
				listed[t.Topic] = map[int32]kadm.ListedOffset{}
			}
			for _, p := range t.Partitions {
				listed[t.Topic][p.Partition] = kadm.ListedOffset{Topic: t.Topic, Partition: p.Partition, Timestamp: -1, Offset: -1, LeaderEpoch: -1, Err: part.Err}
			}
		}
	}
	return listed, nil
}

// SortedOffsets returns the offsets in the order of topic and partition.
func SortedOffsets(l kadm.ListedOffsets) []kadm.ListedOffset {
	var all []kadm.ListedOffset
	l.Each(func(o kadm.ListedOffset) { all = append(all, o) })
	slices.SortFunc(all, func(a, b kadm.ListedOffset) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return all
}
