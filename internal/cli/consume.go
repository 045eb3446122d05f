package cli

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/records"
)

// consumeOptions are the options of a consumer. The flags of consume set them.
type consumeOptions struct {
	topics        []string
	partitions    []int32
	group         string
	fromBeginning bool
	offset        *int64 // if negative, counts back from the end; nil if not given
	since         string
	tail          int64 // start this many records before the end of each partition; -1 if not given
	max           int64 // stop after this many records; -1 for no limit
	exit          bool  // stop at the end of the partitions
	wait          time.Duration
	readCommitted bool
}

// endedWait is how long a member of a group waits without receiving a record before --exit ends it.
const endedWait = time.Second

func consumeCommand() *command {
	o := consumeOptions{tail: -1, max: -1}
	var partitions, format, registry string
	var keys, raw bool
	return &command{
		name: "consume", args: "TOPIC...", minArgs: 1, maxArgs: -1, summary: "print records: new ones, or from a given offset or time",
		detail: `
Prints the value of each record on its own line. -o json prints one JSON object per line. --format takes
%t topic, %p partition, %o offset, %d{strftime[%F %T]} or %d timestamp, %k key, %v value,
%h{%k=%v } headers, \n and \t.

Keys and values that name a schema of the registry are shown as JSON; -o json adds keyJson and valueJson.

The exit code is 3 if --wait ends before --max records were read.`,
		complete: []string{"topic"},
		flags: func(f *flagSet) {
			f.bool(&o.fromBeginning, "from-beginning", 0, "start at the first record")
			f.add("offset", 0, "N", "start at this offset; -N starts N records before the end", int64Flag(&o.offset))
			f.string(&o.since, "since", 0, "TIME", "start at the first record at or after this time (2026-01-31T12:00:00Z, milliseconds, -1h)")
			f.int64(&o.tail, "tail", 0, "N", "start N records before the end of each partition")
			f.string(&partitions, "partitions", 'p', "0,3,5-7", "only these partitions")
			f.string(&o.group, "group", 'g', "GROUP", "consume as a member of this group, and commit offsets")
			f.setCompletion("group")
			f.int64(&o.max, "max", 'n', "N", "stop after N records")
			f.bool(&o.exit, "exit", 'e', "stop at the current end of the topic")
			f.duration(&o.wait, "wait", 'w', "DURATION", "stop after this time without new records")
			f.string(&format, "format", 'f', "FORMAT", "output format of a record, with the placeholders above")
			f.bool(&keys, "keys", 'k', "print the key and a tab before each value")
			f.bool(&o.readCommitted, "read-committed", 0, "exclude records of open and aborted transactions")
			f.bool(&raw, "raw", 0, "do not decode keys and values with their schemas")
			registryFlag(f, &registry)
		},
		run: func(e *env, args []string) error {
			o.topics = args
			var err error
			if o.partitions, err = partitionList(partitions); err != nil {
				return err
			}
			if countTrue(o.fromBeginning, o.offset != nil, o.since != "", o.tail >= 0) > 1 {
				return badUsage("--from-beginning, --offset, --since and --tail exclude each other")
			}
			if o.group != "" && (len(o.partitions) > 0 || o.offset != nil || o.since != "" || o.tail >= 0) {
				return badUsage("--group cannot be combined with --partitions, --offset, --since or --tail; --from-beginning works for a new group")
			}
			if keys {
				if format != "" || e.output == "json" {
					return badUsage("--keys cannot be combined with --format or -o json")
				}
				format = `%k\t%v\n`
			}
			write, err := e.recordWriter(format)
			if err != nil {
				return err
			}
			if !raw {
				schemas := &schemaReader{e: e, url: cmp.Or(registry, e.getenv("BARNABAS_REGISTRY"))}
				write = schemas.wrapOutput(write, e.output == "json" || strings.Contains(format, "%k"))
			}
			_, err = e.consume(o, write)
			return err
		},
	}
}

// recordWriter returns a function that formats a record and appends it to a buffer.
func (e *env) recordWriter(format string) (func([]byte, *kgo.Record) ([]byte, error), error) {
	switch {
	case e.output == "json" && format != "":
		return nil, badUsage("--format and -o json exclude each other")
	case e.output == "json":
		return func(b []byte, r *kgo.Record) ([]byte, error) {
			line, err := json.Marshal(records.NewJSON(r))
			return append(append(b, line...), '\n'), err
		}, nil
	case format == "":
		return func(b []byte, r *kgo.Record) ([]byte, error) { return append(append(b, r.Value...), '\n'), nil }, nil
	}
	f, err := kgo.NewRecordFormatter(format)
	if err != nil {
		return nil, badUsage("--format: %v", err)
	}
	return func(b []byte, r *kgo.Record) ([]byte, error) { return f.AppendRecord(b, r), nil }, nil
}

// consumer is one run of consume.
type consumer struct {
	e     *env
	o     *consumeOptions
	cl    *kgo.Client
	write func([]byte, *kgo.Record) ([]byte, error)
	out   *bufio.Writer

	ranges   []records.Range // what to read with --exit and without a group
	assigned atomic.Bool     // the group has given us partitions
	left     time.Time       // when the consumer last lost its group membership or failed to join; zero if never
	leftErr  error           // the most recent error of the group session
	read     int64
	unread   []error // errors of the partitions that cannot be read
}

// consume prints records until a condition to stop holds, and returns how many it printed.
func (e *env) consume(o consumeOptions, write func([]byte, *kgo.Record) ([]byte, error)) (int64, error) {
	c := &consumer{e: e, o: &o, write: write, out: bufio.NewWriterSize(e.stdout, 64<<10)}
	opts := []kgo.Opt{kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.KeepControlRecords()}
	if o.readCommitted {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	if o.exit || o.wait > 0 {
		opts = append(opts, kgo.FetchMaxWait(min(500*time.Millisecond, max(o.wait, 100*time.Millisecond))))
	}
	if o.group != "" {
		reset := kgo.NewOffset().AtEnd()
		if o.fromBeginning {
			reset = kgo.NewOffset().AtStart()
		}
		opts = append(opts, kgo.ConsumerGroup(o.group), kgo.ConsumeTopics(o.topics...), kgo.ConsumeResetOffset(reset), kgo.AutoCommitMarks(),
			kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { c.assigned.Store(true) }))
	}
	var err error
	if c.cl, err = e.connect(opts...); err != nil {
		return 0, err
	}
	defer c.cl.Close()
	if err := c.findStartOffsets(); err != nil {
		return 0, err
	}
	if o.exit && o.group == "" {
		err = c.readRanges()
	} else {
		err = c.poll()
	}
	if err == nil && o.group != "" {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(e.ctx), e.timeout)
		defer cancel()
		err = wrapFailure(c.cl.CommitMarkedOffsets(ctx), "cannot commit offsets of group %s", o.group)
	}
	return c.read, errors.Join(append(c.unread, err, c.out.Flush())...)
}

// findStartOffsets looks up the start offset of each partition. With --exit it fills c.ranges; otherwise it starts consuming. In a consumer
// group the client library chooses the offsets, so begin only checks that the topics exist.
func (c *consumer) findStartOffsets() error {
	ctx, cancel := context.WithTimeout(c.e.ctx, c.e.timeout)
	defer cancel()
	a := &admin{Client: kadm.NewClient(c.cl), raw: c.cl}
	m, err := a.topics(ctx, c.o.topics...)
	if err != nil || c.o.group != "" {
		return err
	}
	from, err := c.startOffsets(ctx, a)
	if err != nil {
		return err
	}
	list := a.ListEndOffsets
	if c.o.readCommitted {
		list = a.ListCommittedOffsets
	}
	var end kadm.ListedOffsets
	if c.o.exit {
		if end, err = list(ctx, c.o.topics...); err != nil {
			return wrapFailure(err, "cannot list offsets")
		}
	}
	starts := map[string]map[int32]kgo.Offset{}
	for _, topic := range slices.Compact(slices.Sorted(slices.Values(c.o.topics))) {
		there := m.Topics[topic].Partitions.Numbers()
		if err := hasPartitions(topic, there, c.o.partitions); err != nil {
			return err
		}
		starts[topic] = map[int32]kgo.Offset{}
		for _, p := range there {
			if len(c.o.partitions) > 0 && !slices.Contains(c.o.partitions, p) {
				continue
			}
			o, ok := from.Lookup(topic, p)
			if !ok || o.Err != nil {
				c.unread = append(c.unread, wrapFailure(errors.Join(o.Err, orUnknown(ok)), "cannot read %s-%d", topic, p))
				continue
			}
			if c.o.exit {
				last, err := listedOffset(end, topic, p)
				if err != nil {
					c.unread = append(c.unread, wrapFailure(err, "cannot read %s-%d", topic, p))
					continue
				}
				c.ranges = append(c.ranges, records.Range{Topic: topic, Partition: p, Start: o.Offset, End: last})
			}
			starts[topic][p] = kgo.NewOffset().At(o.Offset)
		}
	}
	if !slices.ContainsFunc(c.o.topics, func(topic string) bool { return len(starts[topic]) > 0 }) {
		err := errors.Join(c.unread...)
		c.unread = nil
		return err
	}
	if c.o.exit {
		return nil
	}
	if len(c.unread) > 0 {
		// Without --exit the command may never end, so show the errors now.
		c.e.exitCode(errors.Join(c.unread...))
		c.unread = []error{errShown}
	}
	c.cl.AddConsumePartitions(starts)
	return nil
}

func orUnknown(ok bool) error {
	if ok {
		return nil
	}
	return kerr.UnknownTopicOrPartition
}

// startOffsets resolves the requested start position to one offset per partition.
func (c *consumer) startOffsets(ctx context.Context, a *admin) (kadm.ListedOffsets, error) {
	o := c.o
	switch {
	case o.fromBeginning:
		return a.offsetsAt(ctx, "earliest", o.topics)
	case o.since != "":
		// If all records are older, this is the log end offset.
		from, err := a.offsetsAt(ctx, o.since, o.topics)
		if err != nil || o.tail < 0 {
			return from, err
		}
		end, err := a.offsetsAt(ctx, "latest", o.topics)
		return mapOffsets(from, func(l kadm.ListedOffset) int64 {
			e, _ := end.Lookup(l.Topic, l.Partition)
			return max(l.Offset, e.Offset-o.tail)
		}), err
	case o.offset != nil && *o.offset >= 0:
		from, err := a.offsetsAt(ctx, "earliest", o.topics)
		return mapOffsets(from, func(kadm.ListedOffset) int64 { return *o.offset }), err
	}
	back := max(o.tail, 0)
	if o.offset != nil {
		back = -*o.offset
	}
	end, err := a.offsetsAt(ctx, "latest", o.topics)
	if err != nil || back == 0 {
		return end, err
	}
	start, err := a.offsetsAt(ctx, "earliest", o.topics)
	return mapOffsets(end, func(l kadm.ListedOffset) int64 {
		s, _ := start.Lookup(l.Topic, l.Partition)
		return max(l.Offset-back, s.Offset)
	}), err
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

// print prints the records that are not control records, until --max is reached.
func (c *consumer) print(batch []*kgo.Record) (err error) {
	var buf []byte
	for _, r := range batch {
		if r.Attrs.IsControl() || c.read == c.o.max {
			continue
		}
		c.read++
		if buf, err = c.write(buf[:0], r); err != nil {
			return err
		}
		if _, err = c.out.Write(buf); err != nil {
			return err
		}
	}
	return c.out.Flush()
}

// readRanges prints c.ranges. --max, --wait and Ctrl-C end it early without an error.
func (c *consumer) readRanges() error {
	ctx, stop := context.WithCancel(c.e.ctx)
	defer stop()
	wait := cmp.Or(c.o.wait, math.MaxInt64)
	idle := time.AfterFunc(wait, stop)
	defer idle.Stop()
	var printErr error
	options := records.ReadOptions{Committed: c.o.readCommitted, Timeout: max(c.e.timeout, 2*c.o.wait)}
	err := records.Read(ctx, c.cl, c.ranges, options, func(batch []*kgo.Record) error {
		idle.Stop()
		defer idle.Reset(wait)
		if printErr = c.print(batch); c.read == c.o.max {
			stop()
		}
		return printErr
	})
	if printErr != nil || ctx.Err() != nil {
		return printErr
	}
	if unread, ok := errors.AsType[*records.ReadError](err); ok {
		return wrapFailure(unread.Err, "cannot read %s-%d to its end", unread.Topic, unread.Partition)
	}
	return err
}

// poll reads and prints until a condition to stop holds.
func (c *consumer) poll() error {
	o := c.o
	asked := time.Now()
	for o.max < 0 || c.read < o.max {
		idle := c.idleLimit()
		ctx, cancel := c.e.ctx, context.CancelFunc(func() {})
		if idle > 0 {
			ctx, cancel = context.WithDeadline(c.e.ctx, asked.Add(idle))
		}
		most := 10_000
		if o.max >= 0 {
			most = int(min(o.max-c.read, 10_000))
		}
		fetches := c.cl.PollRecords(ctx, most)
		cancel()
		if c.e.ctx.Err() != nil {
			return nil // Ctrl-C is the normal way to stop a consumer that has no end condition
		}
		for _, f := range fetches.Errors() {
			if errors.Is(f.Err, context.DeadlineExceeded) {
				continue
			}
			if c.joinsAgain(f.Err) {
				continue
			}
			return wrapFailure(f.Err, "cannot read %s", fetchPlace(f))
		}
		if err := c.print(fetches.Records()); err != nil {
			return err
		}
		if o.group != "" {
			c.cl.MarkCommitRecords(fetches.Records()...)
		}
		switch {
		case fetches.NumRecords() > 0:
			asked = time.Now()
		case o.group != "" && !c.assigned.Load() && o.exit && !c.left.IsZero() && time.Since(c.left) > c.e.timeout:
			return wrapFailure(c.leftErr, "cannot read as a member of group %s", o.group)
		case o.group != "" && !c.assigned.Load() && o.wait == 0:
			asked = time.Now() // the group is still rebalancing
		case idle > 0 && time.Since(asked) >= idle:
			if o.max >= 0 && !o.exit {
				return &incompleteError{fmt.Sprintf("received %s instead of %d before --wait %v expired", count(int(c.read), "record"), o.max, o.wait)}
			}
			return nil
		}
	}
	return nil
}

// joinsAgain reports whether the client library joins the group again by itself after an error: the coordinator is gone or
// has changed, or does not know this member any more.
func (c *consumer) joinsAgain(err error) bool {
	session := new(kgo.ErrGroupSession)
	if !errors.As(err, &session) {
		return false
	}
	member := slices.ContainsFunc([]error{kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress, kerr.FencedMemberEpoch, kerr.StaleMemberEpoch},
		func(code error) bool { return errors.Is(err, code) })
	if !member && !c.e.isUnreachable(err) && !kerr.IsRetriable(session.Err) {
		return false
	}
	if c.assigned.Swap(false) || c.left.IsZero() {
		c.left = time.Now()
		fmt.Fprintf(c.e.stderr, "barnabas: warning: lost group %s, joining again: %s\n", c.o.group, escapeControls(session.Err.Error()))
	}
	c.leftErr = session.Err
	return true
}

func fetchPlace(f kgo.FetchError) string {
	if f.Topic == "" {
		return "records"
	}
	return fmt.Sprintf("%s-%d", f.Topic, f.Partition)
}

// idleLimit returns how long poll waits without receiving a record before it considers stopping; 0 means forever.
func (c *consumer) idleLimit() time.Duration {
	if c.o.wait > 0 {
		return c.o.wait
	}
	if c.o.exit {
		return endedWait
	}
	return 0
}
