package recordio

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/search"
)

// offsetCounts describes the partitions of a run that has printed no record. Each field is a sum of offsets over them.
type offsetCounts struct {
	deleted int64 // below the log start offset
	stored  int64 // from the log start offset to the high watermark
	open    int64 // from the last stable offset to the high watermark, with --read-committed
	scanned int64 // in the ranges that the run has read
}

// explainEmptyOutput says on standard error why a run with --exit has printed no record. It is silent if the summary of a
// search has said so. scanned is the number of offsets that the run had to read.
func (c *consumer) explainEmptyOutput(scanned int64) {
	o := c.o
	isComplete := o.Exit && o.Max != 0 && c.e.Ctx.Err() == nil && search.CountOffsets(c.ranges) == 0
	hasSummary := o.Continue != nil || (c.printer.Filters() && c.counts.Searched > 0)
	if c.read > 0 || o.Quiet || !isComplete || hasSummary {
		return
	}
	counts, err := c.countOffsets()
	if err != nil {
		return // the run has succeeded, and a hint is not worth an error
	}
	counts.scanned = scanned
	fmt.Fprintln(c.e.Stderr, "barnabas: no records:", reasonForNoRecords(o, counts))
}

// startsAtEnd reports whether no flag names a start. A group then starts at the end only where it has no offset.
func (o *ConsumeOptions) startsAtEnd() bool {
	return !o.FromBeginning && o.Offset == nil && o.Since == "" && o.Tail < 0 && o.Continue == nil
}

// explainWait tells a person why the terminal stays empty although the topic may have records.
func (c *consumer) explainWait() {
	if o := c.o; o.Exit || o.Quiet || !o.startsAtEnd() || session.TerminalOf(c.e.Stderr) == nil {
		return
	}
	hint := "waiting for new records; --from-beginning also reads the earlier ones"
	if c.o.Group != "" {
		hint = "reading from the group's offsets, then waiting for new records; a new group starts at the end, unless it has --from-beginning"
	}
	fmt.Fprintf(c.e.Stderr, "barnabas: %s (Ctrl-C stops)\n", hint)
}

// countOffsets lists the offsets of the chosen partitions.
func (c *consumer) countOffsets() (counts offsetCounts, err error) {
	ctx, cancel := context.WithTimeout(c.e.Ctx, c.e.Timeout)
	defer cancel()
	a := ops.NewAdmin(c.cl, c.e.Timeout, c.e.Connect)
	starts, err := a.ListStartOffsets(ctx, c.o.Topics...)
	if err != nil {
		return counts, err
	}
	ends, err := a.ListEndOffsets(ctx, c.o.Topics...)
	stable := ends
	if err == nil && c.o.Isolation == ReadCommitted {
		stable, err = a.ListCommittedOffsets(ctx, c.o.Topics...)
	}
	if err != nil {
		return counts, err
	}
	for topic, partitions := range ends {
		for p, end := range partitions {
			if len(c.o.Partitions) > 0 && !slices.Contains(c.o.Partitions, p) {
				continue
			}
			start, startErr := ListedOffset(starts, topic, p)
			lastStable, stableErr := ListedOffset(stable, topic, p)
			if err := errors.Join(end.Err, startErr, stableErr); err != nil {
				return counts, err
			}
			counts.deleted += start
			counts.stored += end.Offset - start
			counts.open += max(0, end.Offset-lastStable)
		}
	}
	return counts, nil
}

// reasonForNoRecords returns why a complete run has printed no record, and what to do next.
func reasonForNoRecords(o *ConsumeOptions, n offsetCounts) string {
	source := "the topic is"
	switch {
	case len(o.Partitions) == 1 && len(o.Topics) == 1:
		source = "the partition is"
	case len(o.Partitions) > 0:
		source = "the partitions are"
	case len(o.Topics) > 1:
		source = "the topics are"
	}
	switch {
	case n.stored == 0 && n.deleted == 0:
		return source + " empty"
	case n.stored == 0:
		return source + " empty, because all records have expired or were deleted"
	case o.startsAtEnd() && o.Group == "":
		return "consume starts at the end, and --exit stops there; add --from-beginning, or --tail 10"
	case n.open > 0:
		return "a transaction is still open, and only committed records before it are read"
	case o.Group != "" && o.FromBeginning:
		return fmt.Sprintf("this member of group %s has nothing new to read; --from-beginning applies only where the group has no offset", o.Group)
	case o.Group != "":
		return fmt.Sprintf("this member of group %s has nothing new to read; a new group starts at the end, unless it has --from-beginning", o.Group)
	case n.scanned > 0:
		return "the chosen offsets have only markers of transactions, or records that were aborted or compacted away"
	}
	return fmt.Sprintf("the chosen range is empty; %s shows where the records are", suggest.Command("barnabas topic offsets %s", o.Topics))
}
