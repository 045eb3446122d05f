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
	"github.com/twmb/franz-go/pkg/kversion"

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
	ReadCommitted bool
	UntilOffset   int64           // the end of each partition's range, or search.NoEnd
	Continue      []records.Range // if set, these are read in place of the ranges that the other options give
	Quiet         bool

	NewPrinter func() *search.Printer // each goroutine has its own

	PartitionCounts map[string]int32 // Consume fills it before the first record
}

// endedWait is how long a member of a group waits without receiving a record before --exit ends it.
const endedWait = time.Second

// consumer is one run of consume.
type consumer struct {
	e       *session.Env
	o       *ConsumeOptions
	cl      *kgo.Client
	printer *search.Printer
	out     *bufio.Writer

	ranges   []records.Range // what is still to be read; nil in a group
	leftOut  []string        // the partitions that have no range, because their offsets are not known
	rangeOf  map[protocol.TopicPartition]*records.Range
	counts   search.Counts
	assigned atomic.Bool // the group has given us partitions
	left     time.Time   // when the consumer last lost its group membership or failed to join; zero if never
	leftErr  error       // the most recent error of the group session
	read     int64
	unread   []error // errors of the partitions that cannot be read

	positions positions
}

// findRanges fills c.ranges with what the partitions have now. In a consumer group the client library chooses the offsets, so it
// only checks that the topics exist.
func (c *consumer) findRanges() error {
	ctx, cancel := context.WithTimeout(c.e.Ctx, c.e.Timeout)
	defer cancel()
	a := ops.NewAdmin(c.cl, c.e.Timeout, c.e.Connect)
	m, err := a.TopicMetadata(ctx, c.o.Topics...)
	for name, t := range m.Topics {
		c.o.PartitionCounts[name] = int32(len(t.Partitions))
	}
	if err != nil || c.o.Group != "" {
		return err
	}
	wanted := c.o.Continue
	if wanted == nil {
		if wanted, err = c.newRanges(ctx, a, m); err != nil {
			return err
		}
	}
	list := a.ListEndOffsets
	if c.o.ReadCommitted {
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
	c.rangeOf = map[protocol.TopicPartition]*records.Range{}
	for i, r := range c.ranges {
		c.rangeOf[protocol.TopicPartition{Topic: r.Topic, Partition: r.Partition}] = &c.ranges[i]
	}
	if len(c.unread) > 0 && !c.o.Exit {
		// Without --exit the command may never end, so show the errors now.
		c.e.ExitCode(errors.Join(c.unread...))
		c.unread = []error{session.ErrShown}
	}
	return nil
}

func (c *consumer) leaveOut(topic string, partition int32, err error) {
	name := fmt.Sprintf("%s-%d", topic, partition)
	c.leftOut = append(c.leftOut, name)
	c.unread = append(c.unread, session.WrapFailure(err, "cannot read %s", name))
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
		if c.o.ReadCommitted {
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

// poll reads and prints until a condition to stop holds.
func (c *consumer) poll() error {
	o := c.o
	began := time.Now()
	asked, progressed := began, began
	for o.Max < 0 || c.read < o.Max {
		idle := c.idleLimit()
		ctx, cancel := c.e.Ctx, context.CancelFunc(func() {})
		if idle > 0 {
			ctx, cancel = context.WithDeadline(c.e.Ctx, asked.Add(idle))
		}
		most := 10_000
		if o.Max >= 0 && !c.printer.Filters() {
			most = int(min(o.Max-c.read, 10_000))
		}
		wasAssigned := c.assigned.Load()
		fetches := c.cl.PollRecords(ctx, most)
		cancel()
		if c.e.Ctx.Err() != nil {
			return nil // Ctrl-C is the normal way to stop a consumer that has no end condition
		}
		for _, f := range fetches.Errors() {
			if errors.Is(f.Err, context.DeadlineExceeded) {
				continue
			}
			if c.rejoinsAfterError(f.Err) {
				continue
			}
			return session.WrapFailure(f.Err, "cannot read %s", FetchPlace(f))
		}
		if err := c.printRecords(fetches.Records()); err != nil {
			return err
		}
		c.positions.notePolled(fetches)
		if o.Group != "" {
			c.cl.MarkCommitRecords(fetches.Records()...)
		}
		// A poll that began before the assignment may have had no time to fetch.
		wasRebalancing := o.Group != "" && !(wasAssigned && c.assigned.Load())
		isFirstJoin := o.Group != "" && !c.assigned.Load() && c.left.IsZero()
		switch {
		case fetches.NumRecords() > 0:
			asked, progressed = time.Now(), time.Now()
		case o.Group != "" && !c.assigned.Load() && o.Exit && !c.left.IsZero() && time.Since(c.left) > c.e.Timeout:
			return session.WrapFailure(c.leftErr, "cannot read as a member of group %s", o.Group)
		case isFirstJoin && o.Exit && c.e.HasTimeout && time.Since(began) > c.e.Timeout:
			return session.WrapFailure(context.DeadlineExceeded, "cannot join group %s", o.Group)
		case wasRebalancing && o.Wait == 0:
			asked = time.Now()
		case idle > 0 && time.Since(asked) >= idle:
			stall := c.findStall()
			if stall != nil && o.Wait == 0 && time.Since(progressed) < c.e.Timeout {
				asked = time.Now() // a repair may be under way
				continue
			}
			if stall != nil {
				return stall
			}
			if o.Max >= 0 && !o.Exit {
				return &session.IncompleteError{Message: fmt.Sprintf("received %s instead of %d before --wait %v expired",
					ops.FormatCount(int(c.read), "record"), o.Max, o.Wait)}
			}
			return nil
		}
	}
	return nil
}

// rejoinsAfterError reports whether the client library joins the group again by itself after an error: the coordinator is gone or
// has changed, or does not know this member any more.
func (c *consumer) rejoinsAfterError(err error) bool {
	groupErr := new(kgo.ErrGroupSession)
	if !errors.As(err, &groupErr) {
		return false
	}
	member := slices.ContainsFunc([]error{kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress, kerr.FencedMemberEpoch, kerr.StaleMemberEpoch},
		func(code error) bool { return errors.Is(err, code) })
	if !member && !c.e.IsUnreachable(err) && !kerr.IsRetriable(groupErr.Err) {
		return false
	}
	if c.assigned.Swap(false) || c.left.IsZero() {
		c.left = time.Now()
		fmt.Fprintf(c.e.Stderr, "barnabas: warning: lost group %s, joining again: %s\n", c.o.Group, session.EscapeControls(groupErr.Err.Error()))
		if advice := c.e.AdvertisedAdvice(groupErr.Err); advice != "" {
			fmt.Fprintln(c.e.Stderr, "  "+advice)
		}
	}
	c.leftErr = groupErr.Err
	return true
}

// idleLimit returns how long poll waits without receiving a record before it considers stopping; 0 means forever.
func (c *consumer) idleLimit() time.Duration {
	if c.o.Wait > 0 {
		return c.o.Wait
	}
	if c.o.Exit {
		return endedWait
	}
	return 0
}

// Consume prints records until a condition to stop holds, and returns how many it printed.
func Consume(e *session.Env, o ConsumeOptions) (int64, error) {
	c := &consumer{e: e, o: &o, printer: o.NewPrinter(), out: bufio.NewWriterSize(e.Stdout, 64<<10)}
	opts := []kgo.Opt{kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.KeepControlRecords()}
	if o.ReadCommitted {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	if o.Exit || o.Wait > 0 {
		opts = append(opts, kgo.FetchMaxWait(min(500*time.Millisecond, max(o.Wait, 100*time.Millisecond))))
	}
	if o.Group != "" {
		reset := kgo.NewOffset().AtEnd()
		if o.FromBeginning {
			reset = kgo.NewOffset().AtStart()
		}
		opts = append(opts, kgo.ConsumerGroup(o.Group), kgo.ConsumeTopics(o.Topics...), kgo.ConsumeResetOffset(reset), kgo.AutoCommitMarks(),
			kgo.OnPartitionsAssigned(c.noteAssigned))
		if c.idleLimit() > 0 {
			opts = append(opts, readFromLeaders())
		}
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
	toScan := search.CountOffsets(c.ranges)
	if o.Group != "" {
		err = c.poll()
	} else {
		err = c.scan()
		if err == nil && !o.Exit {
			err = c.follow()
		}
		c.summarize()
	}
	read, err := c.finish(err)
	if err == nil {
		c.explainEmptyOutput(toScan)
	}
	return read, err
}

// readFromLeaders limits Fetch to the last version without redirections (KIP-392). A member that takes silence for the end would
// stop early while it waits for a follower.
func readFromLeaders() kgo.Opt {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(protocol.KeyAdmin, 0)
	versions.SetMaxKeyVersion(protocol.KeyFetch, 10)
	return kgo.MaxVersions(versions)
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
	limits := &ConsumeOptions{Group: o.Group, Max: o.Max, Wait: o.Wait, Exit: o.Wait > 0}
	c := &consumer{e: e, o: limits, printer: &search.Printer{Append: write}, out: bufio.NewWriterSize(e.Stdout, 64<<10)}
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
	return c.finish(c.poll())
}

func (c *consumer) noteAssigned(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
	c.positions.noteAssigned(partitions)
	c.assigned.Store(true)
}

// finish commits the marked records, unless reading has ended with err. It returns the result of the run.
func (c *consumer) finish(err error) (int64, error) {
	if err == nil && c.o.Group != "" {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.e.Ctx), c.e.Timeout)
		defer cancel()
		err = session.WrapFailure(CommitAsMember(ctx, c.cl, c.o.Group, c.cl.MarkedOffsets()), "cannot commit offsets of group %s", c.o.Group)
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
