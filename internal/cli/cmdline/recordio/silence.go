package recordio

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The client library shows only silence if a leader is down, slow, or lets its consumers wait at damaged records. --wait would take
// that for the end of the topic. So before silence ends a run, the consumer asks the leaders for its next records itself.

// errBeyondEnd is the reason of a gap that begins at a group's offset above the end of the partition.
var errBeyondEnd = errors.New("the offset is beyond the end")

// probeNext fetches once from the offsets that the client library asks for. A partition whose offsets cannot be listed is a gap.
func (c *consumer) probeNext() (hasRecords bool, gaps []records.Gap) {
	ctx, cancel := context.WithTimeout(c.e.Ctx, c.e.Timeout)
	defer cancel()
	client, next := ops.NewClient(c.cl), c.nextOffsets()
	names := slices.Collect(maps.Keys(next))
	unbegun := slices.DeleteFunc(slices.Clone(names), func(name protocol.TopicPartition) bool { return next[name] != atStart })
	starts, ends := ops.ListOffsets(ctx, client, unbegun, ops.EarliestOffset), ops.ListOffsets(ctx, client, names, ops.LatestOffset)
	var unread []records.Range
	for name, offset := range next {
		start, isListed := starts[name]
		if isListed {
			offset = start.Offset
		}
		r := records.Range{Topic: name.Topic, Partition: name.Partition, Start: offset, End: ends[name].Offset}
		switch {
		case ends[name].Err != nil:
			gaps = append(gaps, records.Gap{Range: r, Err: ends[name].Err})
		case start.Err != nil:
			gaps = append(gaps, records.Gap{Range: r, Err: start.Err})
		case offset > r.End && c.o.Group != "":
			gaps = append(gaps, records.Gap{Range: r, Err: errBeyondEnd})
		case offset >= 0:
			unread = append(unread, r)
		}
	}
	hasRecords, unreadable := c.probe(unread)
	return hasRecords, append(unreadable, gaps...)
}

// probe is [records.Probe] with the options of the run.
func (c *consumer) probe(ranges []records.Range) (hasRecords bool, gaps []records.Gap) {
	options := records.ReadOptions{Committed: c.o.Isolation != ReadUncommitted, Timeout: c.e.Timeout, FetchBytes: 1}
	hasRecords, gaps = records.Probe(c.e.Ctx, ops.NewClient(c.cl), ranges, options)
	isWantedEnd := func(g records.Gap) bool {
		return c.o.Isolation == ReadCommitted && errors.Is(g.Err, records.ErrOpenTransaction)
	}
	return hasRecords, slices.DeleteFunc(gaps, isWantedEnd)
}

// explainSilence returns nil if the run has printed all that there is. Otherwise isComing says whether more time alone would help.
func (c *consumer) explainSilence() (isComing bool, _ error) {
	if c.o.Group != "" && !c.assigned.Load() {
		return true, &session.IncompleteError{Message: fmt.Sprintf("--wait %v expired before group %s had assigned its partitions", c.o.Wait, c.o.Group)}
	}
	if isComing, err := c.findUnreadPartitions(); err != nil {
		return isComing, err
	}
	hasRecords, gaps := c.probeNext()
	var errs []error
	for _, g := range gaps {
		switch {
		case errors.Is(g.Err, records.ErrDeleted) && c.o.Group != "":
			errs = append(errs, c.passDeleted(g.Range))
		case errors.Is(g.Err, errBeyondEnd):
			errs = append(errs, c.beyondEndFailure(partitionOf(g.Range), g.Start))
		default:
			errs = append(errs, gapFailure(g))
		}
	}
	if hasRecords {
		return true, &session.IncompleteError{Message: fmt.Sprintf("--wait %v expired while records were still on their way", c.o.Wait)}
	}
	return false, errors.Join(errs...)
}

// passDeleted names deleted offsets that no record has followed, and commits their end. Otherwise each later run of the group would
// name them again.
func (c *consumer) passDeleted(r records.Range) error {
	c.reportDeleted(r)
	c.positions.noteNext(partitionOf(r), r.End)
	end := map[string]map[int32]kgo.EpochOffset{r.Topic: {r.Partition: {Epoch: -1, Offset: r.End}}}
	c.cl.SetOffsets(end) // a mark would be ignored, because the earlier offset has a leader epoch
	return c.commit(end)
}

// findStall is explainSilence for Java's consumer, which takes all silence for the end. Only damaged records are an error.
func (c *consumer) findStall() error {
	_, gaps := c.probeNext()
	if i := slices.IndexFunc(gaps, func(g records.Gap) bool { return records.IsStall(g.Err) }); i >= 0 {
		return gapFailure(gaps[i])
	}
	return nil
}
