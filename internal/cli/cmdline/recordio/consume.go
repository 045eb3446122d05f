package recordio

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/barnabas-broker/barnabas/protocol"
)

// ConsumeOptions are the options of a consumer. The flags of consume set them.
type ConsumeOptions struct {
	Topics        []string
	Partitions    []int32
	Group         string
	FromBeginning bool
	Offset        *int64 // if negative, counts back from the end; nil if not given
	Since         string
	Tail          int64 // start this many records before the end of each partition; -1 if not given
	Max           int64 // stop after this many records; -1 for no limit
	Exit          bool  // stop at the end of the partitions
	Wait          time.Duration
	Isolation     Isolation
	UntilOffset   int64           // the end of each partition's range, or search.NoEnd
	Continue      []records.Range // if set, these are read in place of the ranges that the other options give
	Quiet         bool

	NewPrinter func() *search.Printer // each goroutine has its own

	PartitionCounts map[string]int32 // Consume fills it before the first record, and raises it if a topic grows
}

// Isolation says what a consumer does with the records of transactions.
type Isolation int

const (
	// ReadUncommitted prints all records, also those of open and aborted transactions.
	ReadUncommitted Isolation = iota
	// ReadCommitted prints only committed records. A partition ends at its first open transaction.
	ReadCommitted
	// AwaitCommitted prints only committed records too, but a partition has its real end. So an open transaction is waited for, and
	// is an error if it lasts too long.
	AwaitCommitted
)

// consumer is one run of consume.
type consumer struct {
	e       *session.Env
	o       *ConsumeOptions
	cl      *kgo.Client
	printer *search.Printer
	out     *bufio.Writer

	ranges   []records.Range // what is still to be read; nil in a group without --exit
	leftOut  []string        // the partitions that have no range, because their offsets are not known
	rangeOf  map[protocol.TopicPartition]*records.Range
	counts   search.Counts
	assigned atomic.Bool // the group has given us partitions
	left     time.Time   // when the consumer last lost its group membership or failed to join; zero if never
	leftErr  error       // the most recent error of the group session
	read     int64
	unread   []error // errors of the partitions that cannot be read

	// earlyPartitions has, for each topic, the number of partitions in which a group without an offset begins at the end. It does
	// not change after join.
	earlyPartitions map[string]int32

	positions   *positions
	isKafkaTool bool // the run takes silence for the end, and passes deleted offsets without a word, as Java's consumer does
}

// findRanges fills c.ranges with what the partitions have now. In a consumer group the offsets come with the assignment, so it
// only joins the group.
func (c *consumer) findRanges() error {
	ctx, cancel := context.WithTimeout(c.e.Ctx, c.e.Timeout)
	defer cancel()
	a := ops.NewAdmin(c.cl, c.e.Timeout, c.e.Connect)
	m, err := a.TopicMetadata(ctx, c.o.Topics...)
	for name, t := range m.Topics {
		c.o.PartitionCounts[name] = int32(len(t.Partitions))
	}
	if err != nil {
		return err
	}
	if c.o.Group != "" {
		return c.join(ctx)
	}
	wanted := c.o.Continue
	if wanted == nil {
		if wanted, err = c.newRanges(ctx, a, m); err != nil {
			return err
		}
	}
	list := a.ListEndOffsets
	if waitsLater := c.o.Isolation == AwaitCommitted && !c.o.Exit; waitsLater || c.o.Isolation == ReadCommitted {
		list = a.ListCommittedOffsets
	}
	ends, err := list(ctx, c.o.Topics...)
	if err != nil {
		return session.WrapFailure(err, "cannot list offsets")
	}
	for _, r := range wanted {
		end, err := ListedOffset(ends, r.Topic, r.Partition)
		if r.End != search.NoEnd {
			end = r.End
		} else if err != nil {
			c.leaveOut(r.Topic, r.Partition, err)
			continue
		}
		r.End = min(end, c.o.UntilOffset)
		c.ranges = append(c.ranges, r)
	}
	if len(c.ranges) == 0 {
		return errors.Join(c.unread...)
	}
	c.setRanges(c.ranges)
	if len(c.unread) > 0 && !c.o.Exit {
		// Without --exit the command may never end, so show the errors now.
		c.e.ExitCode(errors.Join(c.unread...))
		c.unread = []error{session.ErrShown}
	}
	return nil
}

func (c *consumer) setRanges(ranges []records.Range) {
	c.ranges, c.rangeOf = ranges, map[protocol.TopicPartition]*records.Range{}
	for i, r := range ranges {
		c.rangeOf[partitionOf(r)] = &ranges[i]
	}
}

// newRanges returns a range without an end for each chosen partition.
func (c *consumer) newRanges(ctx context.Context, a *ops.Admin, m kadm.Metadata) (ranges []records.Range, _ error) {
	from, err := c.startOffsets(ctx, a)
	if err != nil {
		return nil, err
	}
	for _, topic := range slices.Compact(slices.Sorted(slices.Values(c.o.Topics))) {
		there := m.Topics[topic].Partitions.Numbers()
		if err := ops.CheckPartitions(topic, there, c.o.Partitions); err != nil {
			return nil, err
		}
		for _, p := range there {
			if len(c.o.Partitions) > 0 && !slices.Contains(c.o.Partitions, p) {
				continue
			}
			start, err := ListedOffset(from, topic, p)
			if err != nil {
				c.leaveOut(topic, p, err)
				continue
			}
			ranges = append(ranges, records.Range{Topic: topic, Partition: p, Start: start, End: search.NoEnd})
		}
	}
	return ranges, nil
}

// startOffsets resolves the requested start position to one offset per partition.
func (c *consumer) startOffsets(ctx context.Context, a *ops.Admin) (kadm.ListedOffsets, error) {
	o := c.o
	switch {
	case o.FromBeginning:
		return OffsetsAt(ctx, a, "earliest", o.Topics)
	case o.Since != "":
		// If all records are older, this is the log end offset.
		from, err := OffsetsAt(ctx, a, o.Since, o.Topics)
		if err != nil || o.Tail < 0 {
			return from, err
		}
		end, err := OffsetsAt(ctx, a, "latest", o.Topics)
		return mapOffsets(from, func(l kadm.ListedOffset) int64 {
			e, _ := end.Lookup(l.Topic, l.Partition)
			return max(l.Offset, e.Offset-o.Tail)
		}), err
	case o.Offset != nil && *o.Offset >= 0:
		from, err := OffsetsAt(ctx, a, "earliest", o.Topics)
		return mapOffsets(from, func(kadm.ListedOffset) int64 { return *o.Offset }), err
	}
	back := max(o.Tail, 0)
	if o.Offset != nil {
		back = -*o.Offset
	}
	end, err := OffsetsAt(ctx, a, "latest", o.Topics)
	if err != nil || back == 0 {
		return end, err
	}
	start, err := OffsetsAt(ctx, a, "earliest", o.Topics)
	return mapOffsets(end, func(l kadm.ListedOffset) int64 {
		s, _ := start.Lookup(l.Topic, l.Partition)
		return max(l.Offset-back, s.Offset)
	}), err
}

// printRecords prints the matching records that are not control records, until --max is reached.
func (c *consumer) printRecords(batch []*kgo.Record) (err error) {
	var buf []byte
	var tested search.Record
	for _, r := range batch {
		if c.read == c.o.Max {
			break
		}
		if c.o.Isolation != ReadUncommitted {
			records.MarkCommitted(r)
		}
		tested.Record = *r
		if !r.Attrs.IsControl() && c.printer.Matches(&tested) {
			c.read++
			if buf, err = c.printer.Append(buf[:0], r); err != nil {
				return err
			}
			if _, err = c.out.Write(buf); err != nil {
				return err
			}
		}
		if rest := c.rangeOf[protocol.TopicPartition{Topic: r.Topic, Partition: r.Partition}]; rest != nil {
			rest.Start = r.Offset + 1
		}
	}
	return c.out.Flush()
}

// poll prints what the client library fetches, until a condition to stop holds.
func (c *consumer) poll() error {
	o := c.o
	began := time.Now()
	asked, counted := began, began
	var suspected time.Time // since when the silence has not been the end
	for o.Max < 0 || c.read < o.Max {
		if time.Since(counted) >= growthInterval {
			_ = c.noteGrowth(growthTimeout) // the next look finds the same partitions
			counted = time.Now()
		}
		limit := growthInterval - time.Since(counted)
		if o.Wait > 0 {
			limit = min(limit, o.Wait-time.Since(asked))
		}
		ctx, cancel := context.WithTimeout(c.e.Ctx, limit)
		most := 10_000
		if o.Max >= 0 && !c.printer.Filters() {
			most = int(min(o.Max-c.read, 10_000))
		}
		fetches := c.cl.PollRecords(ctx, most)
		cancel()
		if c.e.Ctx.Err() != nil {
			return nil // Ctrl-C is the normal way to stop a consumer that has no end condition
		}
		if err := c.printFetches(fetches); err != nil {
			return err
		}
		if fetches.NumRecords() > 0 {
			asked, suspected = time.Now(), time.Time{}
			continue
		}
		if c.isKafkaTool && o.Wait > 0 {
			if err := c.checkJoinsInTime(began); err != nil {
				return err
			}
		}
		if o.Wait == 0 || time.Since(asked) < o.Wait {
			continue
		}
		if c.isKafkaTool {
			return c.findStall()
		}
		// A record or a transaction may have come just after the poll, so the first finding gets one more wait.
		isComing, err := c.explainSilence()
		switch {
		case err == nil && o.Max >= 0:
			return &session.IncompleteError{Message: fmt.Sprintf("received %s instead of %d before --wait %v expired",
				ops.FormatCount(int(c.read), "record"), o.Max, o.Wait)}
		case err == nil:
			return nil
		case suspected.IsZero():
			suspected = time.Now()
		case !isComing || time.Since(suspected) > c.e.Timeout:
			return err
		}
		asked = time.Now()
	}
	return nil
}

// printFetches prints the result of a poll, and marks its records for the group's next commit.
func (c *consumer) printFetches(fetches kgo.Fetches) error {
	if err := c.checkFetchErrors(fetches); err != nil {
		return err
	}
	if err := c.notePolled(fetches); err != nil {
		return err
	}
	if err := c.printRecords(fetches.Records()); err != nil {
		return err
	}
	if c.o.Group != "" {
		c.cl.MarkCommitRecords(fetches.Records()...)
	}
	return nil
}

func newConsumer(e *session.Env, o *ConsumeOptions, printer *search.Printer) *consumer {
	return &consumer{e: e, o: o, printer: printer, out: bufio.NewWriterSize(e.Stdout, 64<<10), positions: newPositions()}
}

// Consume prints records until a condition to stop holds, and returns how many it printed. It returns an error if it has left out
// records that the options ask for.
func Consume(e *session.Env, o ConsumeOptions) (int64, error) {
	c, assigned := newConsumer(e, &o, o.NewPrinter()), newAssignment()
	opts := []kgo.Opt{kgo.KeepControlRecords()}
	if o.Isolation != ReadUncommitted {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	if o.Wait > 0 {
		opts = append(opts, kgo.FetchMaxWait(min(500*time.Millisecond, max(o.Wait, 100*time.Millisecond))))
	}
	switch {
	case o.Group == "":
		opts = append(opts, kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	case o.Exit:
		opts = append(opts, c.groupOptions(assigned.add, assigned.remove)...)
	default:
		opts = append(opts, c.followOptions()...)
	}
	disconnect, err := c.connect(opts)
	if err != nil {
		return 0, err
	}
	defer disconnect()
	if err := c.findRanges(); err != nil {
		return 0, err
	}
	c.explainWait()
	toScan, marked := search.CountOffsets(c.ranges), c.cl.MarkedOffsets
	switch {
	case o.Group == "":
		err = c.scan(e.Ctx, c.printChunk)
		if err == nil && !o.Exit {
			err = c.follow()
		}
		c.summarize()
	case o.Exit:
		marked, err = assigned.marked, c.readAssigned(assigned)
	default:
		err = c.poll()
	}
	if o.Exit && e.Ctx.Err() != nil {
		c.unread = append(c.unread, &session.Failure{What: "interrupted before the end"})
	}
	read, err := c.finish(err, marked)
	if err == nil {
		c.explainEmptyOutput(toScan)
	}
	return read, err
}

// FollowOptions are the options of [Follow].
type FollowOptions struct {
	Client []kgo.Opt     // what to read and where to start; with [kgo.AutoCommitMarks], the printed records are committed
	Group  string        // the group in Client, if any
	Max    int64         // stop after this many records; -1 for no limit
	Wait   time.Duration // stop after this time without a record; 0 for no limit
}

// Follow is [Consume] for a client that finds its partitions and offsets itself, as Java's consumer does.
func Follow(e *session.Env, o FollowOptions, write func([]byte, *kgo.Record) ([]byte, error)) (int64, error) {
	c := newConsumer(e, &ConsumeOptions{Group: o.Group, Max: o.Max, Wait: o.Wait}, &search.Printer{Append: write})
	c.isKafkaTool = true
	opts := append(o.Client, kgo.KeepControlRecords())
	if o.Group != "" {
		opts = append(opts, kgo.OnPartitionsAssigned(c.noteAssigned))
	}
	disconnect, err := c.connect(opts)
	if err != nil {
		return 0, err
	}
	defer disconnect()
	if err := Ping(e, c.cl); err != nil {
		return 0, session.WrapFailure(err, "cannot read records")
	}
	return c.finish(c.poll(), c.cl.MarkedOffsets)
}

// finish commits the marked records, and returns the result of the run. err is what has ended the reading, and the commit is then
// left to the end of the membership.
func (c *consumer) finish(err error, marked func() groupOffsets) (int64, error) {
	if err == nil && c.o.Group != "" {
		err = c.commit(marked())
	}
	if incomplete, isIncomplete := errors.AsType[*session.IncompleteError](err); isIncomplete && len(c.unread) > 0 {
		err = &session.Failure{What: incomplete.Message} // its exit code would hide the other errors
	}
	return c.read, errors.Join(append(c.unread, err, c.out.Flush())...)
}

func mapOffsets(listed kadm.ListedOffsets, offset func(kadm.ListedOffset) int64) kadm.ListedOffsets {
	for _, partitions := range listed {
		for p, l := range partitions {
			l.Offset = offset(l)
			partitions[p] = l
		}
	}
	return listed
}

// FetchPlace names the partition of a fetch error, or returns "records" if it has none.
func FetchPlace(f kgo.FetchError) string {
	if f.Topic == "" {
		return "records"
	}
	return fmt.Sprintf("%s-%d", f.Topic, f.Partition)
}

// ListedOffset returns the offset of a partition in a listing, or the partition's error.
func ListedOffset(listed kadm.ListedOffsets, topic string, partition int32) (int64, error) {
	o, ok := listed.Lookup(topic, partition)
	if !ok {
		return 0, kerr.UnknownTopicOrPartition
	}
	return o.Offset, o.Err
}

// OffsetsAt lists the offsets at a named position, such as "earliest" or "latest", or at a time.
func OffsetsAt(ctx context.Context, a *ops.Admin, at string, names []string) (kadm.ListedOffsets, error) {
	var listed kadm.ListedOffsets
	var err error
	switch at {
	case "earliest", "start", "beginning":
		listed, err = a.ListStartOffsets(ctx, names...)
	case "latest", "end":
		listed, err = a.ListEndOffsets(ctx, names...)
	case "max-timestamp":
		listed, err = a.ListMaxTimestampOffsets(ctx, names...)
	default:
		when, bad := ops.ParseMoment(at, time.Now())
		if bad != nil {
			return nil, cmdline.Usagef("%v", bad)
		}
		listed, err = a.ListOffsetsAfterMilli(ctx, when.UnixMilli(), names...)
	}
	return listed, session.WrapFailure(err, "cannot list offsets")
}
