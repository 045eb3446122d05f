package recordio

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search"
)

// A topic can get more partitions while a run follows it. The client library never adds them to a list of chosen partitions, and a
// group gets them only after minutes. So the run looks for them itself: now and then, and before it takes silence for the end.

const (
	growthInterval = 10 * time.Second
	growthTimeout  = 2 * time.Second // of a periodic look, during which no record is printed
)

// noteGrowth begins to read the partitions that the topics have got since the last call. A run with chosen partitions reads no others.
func (c *consumer) noteGrowth(timeout time.Duration) error {
	if c.isKafkaTool || len(c.o.Partitions) > 0 || c.o.Continue != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.e.Ctx, timeout)
	defer cancel()
	all, err := ops.PartitionsOf(ctx, ops.NewClient(c.cl), c.o.Topics)
	if err != nil {
		return err
	}
	var added []records.Range
	for _, p := range all {
		if p.Partition >= c.o.PartitionCounts[p.Topic] {
			added = append(added, records.Range{Topic: p.Topic, Partition: p.Partition, End: search.NoEnd})
		}
	}
	for _, r := range added {
		c.o.PartitionCounts[r.Topic] = max(c.o.PartitionCounts[r.Topic], r.Partition+1)
	}
	switch {
	case len(added) == 0:
	case c.o.Group != "":
		c.cl.ForceMetadataRefresh() // the group's leader then begins a rebalance
	default:
		c.setRanges(append(c.ranges, added...))
		c.cl.AddConsumePartitions(startsOf(added))
	}
	return nil
}

// findUnreadPartitions returns an error if the topics may have partitions that neither this run nor another member of its group reads.
// isComing says whether more time alone would help.
func (c *consumer) findUnreadPartitions() (isComing bool, _ error) {
	if err := c.noteGrowth(c.e.Timeout); err != nil || c.o.Group == "" {
		return false, err
	}
	orphans, _, err := c.findOrphans(c.positions.owned())
	if err != nil || len(orphans) == 0 {
		return false, err
	}
	return true, &session.IncompleteError{Message: fmt.Sprintf("--wait %v expired before group %s had assigned %s", c.o.Wait, c.o.Group, describeRest(orphans))}
}

// startsOf returns the starts of ranges as the client library takes them.
func startsOf(ranges []records.Range) startOffsets {
	starts := startOffsets{}
	for _, r := range ranges {
		if starts[r.Topic] == nil {
			starts[r.Topic] = map[int32]kgo.Offset{}
		}
		starts[r.Topic][r.Partition] = kgo.NewOffset().At(r.Start)
	}
	return starts
}
