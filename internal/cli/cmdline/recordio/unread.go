package recordio

import (
	"errors"
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file has the errors that say what a run has not read.

// gapFailure returns the error for offsets that cannot be read. A negative start is not known.
func gapFailure(g records.Gap) error {
	f := &session.Failure{What: "cannot read " + restOf(g.Range), RequestErr: g.Err}
	switch {
	case errors.Is(g.Err, records.ErrDeleted):
		f.What = fmt.Sprintf("cannot read offsets %d to %d of %s-%d", g.Start, g.End-1, g.Topic, g.Partition)
	case errors.Is(g.Err, records.ErrOpenTransaction):
		f.Advice = "--read-committed stops there without an error, and --read-uncommitted also prints records that may be aborted."
	}
	return f
}

func restOf(r records.Range) string {
	if r.Start < 0 {
		return fmt.Sprintf("%s-%d", r.Topic, r.Partition)
	}
	return fmt.Sprintf("%s-%d from offset %d on", r.Topic, r.Partition, r.Start)
}

// describeRest names the unread parts of the first few ranges, and counts the others.
func describeRest(ranges []records.Range) string {
	const most = 10
	var names []string
	for _, r := range ranges[:min(len(ranges), most)] {
		names = append(names, restOf(r))
	}
	if len(ranges) > most {
		names = append(names, ops.FormatCount(len(ranges)-most, "more partition"))
	}
	return strings.Join(names, ", ")
}

// reportDeleted names offsets that the run passes, and makes it fail at its end. That end may be far off.
func (c *consumer) reportDeleted(r records.Range) {
	c.e.ExitCode(gapFailure(records.Gap{Range: r, Err: records.ErrDeleted}))
	c.unread = append(c.unread, session.ErrShown)
}

func (c *consumer) leaveOut(topic string, partition int32, err error) {
	name := fmt.Sprintf("%s-%d", topic, partition)
	c.leftOut = append(c.leftOut, name)
	c.unread = append(c.unread, session.WrapFailure(err, "cannot read %s", name))
}

// beyondEndFailure is the error for a group whose offset is above the end of a partition. The partition has then lost records, and
// nothing says which of the present ones the group has read.
func (c *consumer) beyondEndFailure(name protocol.TopicPartition, committed int64) error {
	return &session.Failure{What: fmt.Sprintf("cannot read %s-%d", name.Topic, name.Partition),
		Why: fmt.Sprintf("the group's offset %d was beyond its end", committed),
		Advice: fmt.Sprintf("Choose where the group goes on, for example with %s.",
			suggest.Command("barnabas group reset-offsets %s --topic %s --to-earliest", c.o.Group, name.Topic))}
}
