package ops

import (
	"context"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kgo"
)

// RecordCount is a number of records. Transaction markers and offsets that compaction has emptied are not records.
type RecordCount struct {
	Stable   int64 // below the last stable offset, without those of aborted transactions
	Unstable int64 // from the first record of the oldest open transaction on, whatever its outcome will be
}

// countTimeout is how long CountUnread tries to read without progress.
const countTimeout = 10 * time.Second

// CountUnread counts the records among the Unread offsets of positions that [ReadLag] has filled in. It reads these records,
// so it takes as long as a consumer would, and needs Read on their topics. It fails if a position has an error.
//
// A share group does not report which offsets above its start it has finished. While there are such offsets, the count can be
// too high, but it is never higher than Unread.
func CountUnread(ctx context.Context, client *kgo.Client, positions []Position) (RecordCount, error) {
	var names []protocol.TopicPartition
	for _, p := range positions {
		switch {
		case p.Err != nil:
			return RecordCount{}, wrapError(p.Err, "cannot count the records of %s", p.TopicPartition)
		case p.Unread < 0:
			return RecordCount{}, fmt.Errorf("the start of %s is not known", p.TopicPartition)
		case p.Unread > 0:
			names = append(names, p.TopicPartition)
		}
	}
	lastStable := listOffsets(ctx, NewClient(client), names, LatestOffset, readCommitted)
	var stableRanges, unstableRanges []records.Range
	for _, p := range positions {
		if p.Unread == 0 {
			continue
		}
		listed := lastStable[p.TopicPartition]
		if listed.Err != nil {
			return RecordCount{}, wrapError(listed.Err, "cannot count the records of %s", p.TopicPartition)
		}
		first := p.FirstUnread()
		border := min(max(listed.Offset, first), p.End)
		stableRanges = append(stableRanges, records.Range{Topic: p.Topic, Partition: p.Partition, Start: first, End: border})
		unstableRanges = append(unstableRanges, records.Range{Topic: p.Topic, Partition: p.Partition, Start: border, End: p.End})
	}
	stable, err := countRanges(ctx, client, stableRanges, true)
	if err != nil {
		return RecordCount{}, err
	}
	unstable, err := countRanges(ctx, client, unstableRanges, false)
	if err != nil {
		return RecordCount{}, err
	}
	var sum RecordCount
	for _, p := range positions {
		n := min(stable[p.TopicPartition], p.Unread)
		sum.Stable += n
		sum.Unstable += min(unstable[p.TopicPartition], p.Unread-n)
	}
	return sum, nil
}

// countRanges returns the number of records in each range. If committed is true, it leaves out those of aborted transactions.
func countRanges(ctx context.Context, client *kgo.Client, ranges []records.Range, committed bool) (map[protocol.TopicPartition]int64, error) {
	counts := map[protocol.TopicPartition]int64{}
	options := records.ReadOptions{Committed: committed, FixedEnd: true, Timeout: countTimeout}
	err := records.Read(ctx, client, ranges, options, func(read []*kgo.Record) error {
		for _, r := range read {
			counts[protocol.TopicPartition{Topic: r.Topic, Partition: r.Partition}]++
		}
		return nil
	})
	return counts, err
}
