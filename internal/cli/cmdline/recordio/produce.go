package recordio

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/replay"
)

// unknownTopicRetries is how often a producer asks again for a topic that the broker may be creating.
const unknownTopicRetries = 20

// maxBufferedBytes limits the records that wait for a slow broker. The library limits only their number, to 50,000 of any size.
const maxBufferedBytes = 16 << 20

// ProduceOptions configures a producer that turns input lines into records. The flags of `produce` set the fields.
type ProduceOptions struct {
	Topic        string
	KeySeparator string
	Key          string
	HasKey       bool // Key is for all records; with KeySeparator, for the lines that have no separator
	Headers      [][2]string
	Partition    int32 // the partition to write to; -1 chooses it by key
	Codec        string
	Acks         string
	JSON         bool
	Null         string // text that stands for null; "" if there is none
	EmptyIsNull  bool   // an empty value is written as null, and so is an empty key before KeySeparator
	File         string
	Repeatable   bool // disables idempotence, so a retry may write a record twice
	TimestampMs  int64
	Values       []string       // if not nil, these are the lines, in place of the input
	NewEncoder   func() Encoder // is called for each goroutine that converts lines; nil if no line can need a schema

	Partitioner replay.Partitioner // for records that name no partition
	Choice      replay.Partitioner // the partitioner, if the command line names it: it then overrides the partitions of JSON lines
	Origins     []string           // other topics whose dead letters may be written to Topic

	Uncommitted bool // also write the JSON lines whose transactions are not known to be committed
	InClear     bool // also write the JSON lines of an encrypted topic to one that is not

	ReportsCreation bool // say on standard error if the run has created the topic, whose name may be misspelled

	// Only the tools of Kafka set these.
	Overrides   []kgo.Opt                              // client options that override those from the fields above
	BatchBytes  int                                    // the size limit of a batch in Overrides, if there is one
	Sync        bool                                   // each record is acknowledged before the next is sent
	ParseLine   func(line []byte) (*kgo.Record, error) // replaces the fields about lines
	BeforeFirst func() error                           // is called before the first record is sent
}

var codecs = map[string]kgo.CompressionCodec{"": kgo.NoCompression(), "none": kgo.NoCompression(), "gzip": kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}

// ClientOptions returns the options of a producer that gives up on a record after timeout. An unknown codec or number of
// acknowledgements is a usage error.
func (o *ProduceOptions) ClientOptions(timeout time.Duration) ([]kgo.Opt, error) {
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(o.Topic),
		kgo.AllowAutoTopicCreation(), // the broker decides whether to create the topic, as with Kafka's producer
		kgo.UnknownTopicRetries(unknownTopicRetries),
		// Without lingering, a fast broker gets a request for every few records, which costs both sides more than the records do.
		kgo.ProducerLinger(5 * time.Millisecond),
	}
	if !o.hasTimestamps() {
		opts = append(opts, kgo.RecordDeliveryTimeout(max(timeout, time.Second))) // the library's minimum is one second
	}
	codec, known := codecs[o.Codec]
	if !known {
		return nil, cmdline.Usagef("--compression must be none, gzip, snappy, lz4 or zstd, not %q", o.Codec)
	}
	acks, known := map[string]kgo.Acks{"all": kgo.AllISRAcks(), "-1": kgo.AllISRAcks(), "1": kgo.LeaderAck(), "0": kgo.NoAck()}[o.Acks]
	if !known {
		return nil, cmdline.Usagef("--acks must be all, 1 or 0, not %q", o.Acks)
	}
	opts = append(opts, kgo.ProducerBatchCompression(codec), kgo.RequiredAcks(acks))
	if o.Repeatable || o.Acks == "0" || o.Acks == "1" {
		// Allow only one request in flight. Without idempotence, a retry could otherwise reorder records.
		opts = append(opts, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(1))
	}
	return append(opts, o.Overrides...), nil
}

// hasTimestamps reports whether records come with their own timestamps. The library measures the delivery timeout from a
// record's timestamp, so with that timeout set it would drop old records immediately.
func (o *ProduceOptions) hasTimestamps() bool { return o.JSON || o.TimestampMs >= 0 }

// Produce reads records from the reader, produces them, and returns how many were acknowledged. If the reader is a regular file, or the
// lines are arguments, nothing is written unless all lines can be used. acknowledged must not keep its record.
func Produce(e *session.Env, in io.Reader, o ProduceOptions, acknowledged func(*kgo.Record)) (int, error) {
	opts, err := o.ClientOptions(e.Timeout)
	if err != nil {
		return 0, err
	}
	// Without this option, a record that has been sent once is retried without end. No failed record is produced again here.
	opts = append(opts, kgo.AllowIdempotentProduceCancellation())
	result := &outcome{rejections: map[int32]kmsg.ProduceResponseTopicPartition{}}
	if o.Acks != "0" {
		opts = append(opts, e.WrapConnections(func(c net.Conn) net.Conn { return &watchedConn{Conn: c, outcome: result} }))
	}
	if o.ParseLine == nil {
		opts = append(opts, kgo.RecordPartitioner(partitioner{byKey: o.Partitioner}))
	}
	batching, batchBytes := opts, new(atomic.Int32)
	batchBytes.Store(records.DefaultBatchBytes)
	if o.ParseLine == nil { // Kafka's tools have buffer.memory and batch.size
		batching = append(slices.Clone(opts), kgo.MaxBufferedBytes(maxBufferedBytes), kgo.ProducerBatchMaxBytesFn(func(string) int32 { return batchBytes.Load() }))
	}
	cl, err := e.Connect(batching...)
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	if err := Ping(e, cl); err != nil {
		return 0, session.WrapFailure(err, "cannot write to topic %s", o.Topic)
	}
	single := singleProducer{e: e, batching: cl, opts: opts}
	defer single.close()
	delivering, stopWatch := watchDelivery(e, cl, result.count)
	defer stopWatch()
	// A failure ends only the input. A record that is canceled in flight could be written without an acknowledgement.
	ctx, stop := context.WithCancel(delivering)
	defer stop()
	places := newPlacer(e, &o, cl, batchBytes)
	wasMissing := o.ReportsCreation && places.isMissing()
	defer e.EndProgress()
	s := &sender{places: places, single: &single, result: result, delivering: delivering, stop: stop, acknowledged: acknowledged}
	readErr := s.sendInput(ctx, o.newInput(in))
	flushErr := cl.Flush(delivering)
	if wasMissing && (result.count() > 0 || places.target.PartitionCount > 0) {
		fmt.Fprintf(e.Stderr, "barnabas: created the topic %s, which did not exist\n", o.Topic)
	}
	if result.count() > 0 || readErr == nil {
		places.signs.warn(e.Stderr)
	}
	if s.aborted > 0 {
		fmt.Fprintf(e.Stderr, "barnabas: warning: left out %s of aborted transactions; --uncommitted writes them\n", ops.FormatCount(s.aborted, "record"))
	}
	return result.finish(e, o.Topic, errors.Is(context.Cause(delivering), errNoAcknowledgement), cmp.Or(readErr, flushErr))
}

// sender gives the records of one run of produce to the clients.
type sender struct {
	places       *placer
	single       *singleProducer
	result       *outcome
	delivering   context.Context // of the records
	stop         func()          // ends the input
	acknowledged func(*kgo.Record)

	aborted int // the lines that were left out

	limited context.Context // see recordContext
	renewAt time.Time
}

// sendInput returns what has ended the input early. An interrupt is the usual end of a pipe, but it leaves a file incomplete.
func (s *sender) sendInput(ctx context.Context, in input) (err error) {
	lines, total := in.first, ""
	if in.again != nil {
		var count int
		if count, err = s.places.checkAll(ctx, in.first); err == nil {
			lines, err = in.again()
		}
		total = fmt.Sprint(" of ", count)
	}
	if err == nil {
		err = s.places.forEachChunk(ctx, lines, func(c *chunk) error {
			if len(c.lines) > 1 || total != "" { // a user who types the lines must not be interrupted
				s.places.e.ShowProgress("wrote %d%s records", s.result.count(), total)
			}
			return s.send(ctx, c)
		})
	}
	if in.again == nil && ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

func (s *sender) send(ctx context.Context, c *chunk) error {
	o, lines, recordContext := s.places.o, c.lines, s.recordContext()
	batchBytes, now := cmp.Or(o.BatchBytes, int(s.places.batchBytes.Load())), time.Now()
	c.users.Add(int32(len(lines)))
	for i := 0; i < len(lines) && ctx.Err() == nil; i++ {
		r, n := &lines[i].record, lines[i].number
		if err := s.places.accept(&lines[i]); errors.Is(err, errAborted) {
			s.aborted++
			c.release()
			continue
		} else if err != nil {
			return err
		}
		if s.result.sent == 0 && o.BeforeFirst != nil {
			if err := o.BeforeFirst(); err != nil {
				return err
			}
		}
		s.result.sent, s.result.lastSent = s.result.sent+1, n
		promise := s.promiseOf(c, i)
		if o.Sync || records.BatchBytes(r) > batchBytes {
			promise(r, s.single.produce(ctx, r))
			recordContext, now = s.recordContext(), time.Now()
			continue
		}
		if r.Timestamp.IsZero() && o.ParseLine == nil { // the client would read the clock for each record
			r.Timestamp = now
		}
		s.single.batching.Produce(recordContext, r, promise)
	}
	return ctx.Err()
}

// promiseOf returns the callback for a line of a chunk. The chunk keeps it for the later lines at that index.
func (s *sender) promiseOf(c *chunk, index int) func(*kgo.Record, error) {
	for i := len(c.promises); i <= index; i++ {
		line := &c.lines[i]
		c.promises = append(c.promises, func(r *kgo.Record, err error) {
			s.finish(line.number, r, err)
			if err == nil {
				c.release()
			}
		})
	}
	return c.promises[index]
}

// recordContext returns the context for the next records. Those with timestamps of their own get their time limit from it; see
// hasTimestamps. The records of a moment share one context, because a timer for each would cost more than the record.
func (s *sender) recordContext() context.Context {
	const moment = 100 * time.Millisecond
	if !s.places.o.hasTimestamps() {
		return s.delivering
	}
	if now := time.Now(); now.After(s.renewAt) {
		limited, cancel := context.WithTimeout(s.delivering, max(s.places.e.Timeout, time.Second)+moment)
		context.AfterFunc(limited, cancel) // it ends by its limit, or with the run
		s.limited, s.renewAt = limited, now.Add(moment)
	}
	return s.limited
}

func (s *sender) finish(line int, r *kgo.Record, err error) {
	s.result.mu.Lock()
	defer s.result.mu.Unlock()
	s.result.addLocked(line, r, err)
	if err != nil {
		s.stop()
		return
	}
	s.acknowledged(r)
}

// singleProducer writes records one at a time, such as those that are too large for the batches of another client. Each is a
// batch of its own, so the broker decides whether the topic allows it. A higher limit for the other client would join small
// records into batches that the topic rejects.
type singleProducer struct {
	e        *session.Env
	batching *kgo.Client
	opts     []kgo.Opt
	client   *kgo.Client // nil before the first record
}

// produce writes the record after all records that the batching client has buffered.
func (p *singleProducer) produce(ctx context.Context, r *kgo.Record) (err error) {
	if err := p.batching.Flush(ctx); err != nil {
		return err
	}
	if p.client == nil {
		p.client, err = p.e.Connect(append(p.opts, kgo.ProducerBatchMaxBytes(records.MaxBatchBytes), kgo.ProducerLinger(0))...)
		if err != nil {
			return err
		}
	}
	deliveryTimeout, _ := p.client.OptValue(kgo.RecordDeliveryTimeout).(time.Duration)
	ctx, cancel := context.WithTimeout(ctx, max(p.e.Timeout, deliveryTimeout, time.Second))
	defer cancel()
	return produceAndWait(ctx, p.client, r)
}

func (p *singleProducer) close() {
	if p.client != nil {
		p.client.Close()
	}
}

// Ping checks quickly whether a broker responds. The producer itself would retry until the records time out, and the timeout
// error would hide the cause.
func Ping(e *session.Env, cl *kgo.Client) error {
	ctx, cancel := context.WithTimeout(e.Ctx, e.Timeout)
	defer cancel()
	return cl.Ping(ctx)
}
