package cli

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/client/mirrorctl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func isUnaccepted(d mirrorapi.Difference) bool { return d.Remedy != "" }

// writeDifferences has a line for each topic or group, and each kind of difference. The JSON has all partitions.
func writeDifferences(w io.Writer, r mirrorapi.Report) {
	for rest := r.Differences; len(rest) > 0; {
		d, count := rest[0], 1
		for count < len(rest) && d.Setting == "" && rest[count].Kind == d.Kind && rest[count].Topic == d.Topic && rest[count].Name() == d.Name() {
			count++
		}
		rest = rest[count:]
		text := d.Text()
		if count > 1 {
			text += fmt.Sprintf(" (and likewise in %s)", ops.FormatCount(count-1, "other partition"))
		}
		if isUnaccepted(d) {
			printLine(w, "needs %s: %s", d.AcceptFlag(), text)
		} else {
			printLine(w, "warning: %s", text)
		}
	}
}

// logFacts has the sizes and the ages of logs, as far as they are known.
type logFacts map[protocol.TopicPartition]ops.LogFacts

// logFactsFor describes the logs that give up records in a plan. The plan has their offsets, so it does without the rest if
// the operator lacks Describe on the topics. After the truncation, the brokers no longer know these records.
func (e *env) logFactsFor(c *mirrorctl.Client, r mirrorapi.Report, isPlan bool) logFacts {
	var partitions []protocol.TopicPartition
	for _, t := range r.TopicStates {
		for _, p := range t.Led {
			if p.Problem == "" && len(p.GivesUp()) > 0 {
				partitions = append(partitions, protocol.TopicPartition{Topic: t.Name, Partition: p.Partition})
			}
		}
	}
	if !isPlan || len(partitions) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(e.Ctx, e.Timeout)
	defer cancel()
	logs, _ := ops.ReadLogFacts(ctx, ops.NewClient(c.Kafka), partitions)
	return logs
}

// describe returns the row for offsets of a partition.
func (l logFacts) describe(topic string, partition int32, offsets metadata.OffsetRange) ops.Dropped {
	if facts, ok := l[protocol.TopicPartition{Topic: topic, Partition: partition}]; ok {
		return facts.Describe(offsets)
	}
	return ops.DroppedRange(topic, partition, offsets)
}

// describeGroupsBeyond returns the notes of a plan on the groups that a switch or a failback lowers, or that lose their offsets.
func (e *env) describeGroupsBeyond(c *mirrorctl.Client, r mirrorapi.Report, isFailback bool) []string {
	question := adminapi.GroupsQuestion{Ends: adminapi.LogEnds{}, WereServed: isFailback}
	for _, t := range r.TopicStates {
		if isFailback && t.Anew {
			question.Drop(t.ID)
			continue
		}
		for _, p := range t.Led {
			switch {
			case p.Problem != "":
			case !isFailback:
				question.Ends.Set(t.ID, p.Partition, p.End)
			case p.Truncation.Offset < p.End:
				question.Ends.Set(t.ID, p.Partition, p.Truncation.Offset)
			}
		}
	}
	ctx, cancel := context.WithTimeout(e.Ctx, e.Timeout)
	defer cancel()
	return ops.DescribeGroupsBeyond(ctx, ops.NewClient(c.Kafka), question)
}

func writeFailback(w io.Writer, r mirrorapi.Report, logs logFacts) {
	var ready []mirrorapi.Topic
	for _, topic := range r.TopicStates {
		if problem := topic.PartitionProblem(); problem != "" {
			printLine(w, "%s has to wait: %s", topic.Name, problem)
		} else {
			ready = append(ready, topic)
		}
	}
	writeGivenUp(w, ready, logs)
}

// writeGivenUp lists what partitions give up at both ends of their logs. One that gives up nothing has a row without offsets.
func writeGivenUp(w io.Writer, topics []mirrorapi.Topic, logs logFacts) {
	t := droppedTable(nil)
	t.headings = append(t.headings, "THEN")
	var count int
	var givenUp, toSave int64
	for _, topic := range topics {
		count += min(1, len(topic.Led))
		for _, p := range topic.Led {
			all := p.GivesUp()
			if len(all) == 0 {
				blank := slices.Repeat([]string{"-"}, len(t.headings)-3)
				t.addRow(slices.Concat([]string{topic.Name, formatNumber(p.Partition)}, blank, []string{afterTruncation(p, mirrorapi.GivenUp{})})...)
			}
			for _, given := range all {
				givenUp += given.To - given.From
				if given.MustSave {
					toSave += given.To - given.From
				}
				cells := droppedTable([]ops.Dropped{logs.describe(topic.Name, p.Partition, given.OffsetRange)}).rows[0]
				t.addRow(append(cells, afterTruncation(p, given))...)
			}
		}
	}
	printLine(w, "%s: %d offsets are given up, of which %d need --save-to", ops.FormatCount(count, "topic"), givenUp, toSave)
	t.writeOr(w)
}

func afterTruncation(p mirrorapi.Partition, given mirrorapi.GivenUp) string {
	switch {
	case p.Truncation.Rejection != "":
		return "is rejected: " + p.Truncation.Rejection
	case p.Truncation.Anew:
		return "is deleted with its committed offsets, and copied anew"
	case given.IsOlder:
		return "starts at offset " + formatNumber(given.To) + ", because the source has deleted these"
	}
	return "goes on at offset " + formatNumber(p.Truncation.Offset)
}
