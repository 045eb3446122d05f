package recordio

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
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
	ZeroEnds     bool    // records end with a zero byte instead of a newline
	Schemas      Encoder // encodes keys and values; required without ParseLine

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

// ClientOptions returns the options of a producer that gives up on a record after timeout. An unknown codec or number of
// acknowledgements is a usage error.
func (o *ProduceOptions) ClientOptions(timeout time.Duration) ([]kgo.Opt, error) {
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(o.Topic),
		kgo.AllowAutoTopicCreation(), // the broker decides whether to create the topic, as with Kafka's producer
		kgo.UnknownTopicRetries(unknownTopicRetries),
		// Lingering is not needed: records that arrive while a request is in flight are batched into the next request.
		kgo.ProducerLinger(0),
	}
	if !o.hasTimestamps() {
		opts = append(opts, kgo.RecordDeliveryTimeout(max(timeout, time.Second))) // the library's minimum is one second
	}
	codec, known := map[string]kgo.CompressionCodec{"": kgo.NoCompression(), "none": kgo.NoCompression(), "gzip": kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}[o.Codec]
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

// lineToRecord converts one input line to a record.
func (o *ProduceOptions) lineToRecord(line []byte, p *placer) (*kgo.Record, error) {
	if o.ParseLine != nil {
		return o.ParseLine(line)
	}
	r, from := &kgo.Record{}, replay.Source{Partition: replay.AnyPartition}
	var j records.JSON
	switch {
	case o.JSON && !bytes.HasPrefix(bytes.TrimSpace(line), []byte("{")):
		return nil, errors.New("it is not a JSON object")
	case o.JSON:
		if err := cmdline.DecodeJSON(line, &j); err != nil {
			return nil, err
		}
		var err error
		if r, err = j.Record(); err != nil {
			return nil, err
		}
		if err := o.checkOutcome(j.Transaction); err != nil {
			return nil, err
		}
		from.Topic, from.PartitionCount = j.Topic, j.PartitionCount
		if j.Partition != nil {
			from.Partition = *j.Partition
		}
	case o.KeySeparator != "":
		key, value, ok := bytes.Cut(line, []byte(o.KeySeparator))
		if !ok && o.HasKey {
			r.Value = o.nilIfNullMarker(line)
			break
		} else if !ok {
			return nil, fmt.Errorf("the line does not contain the key separator %q", o.KeySeparator)
		}
		r.Key, r.Value = o.nilIfNullMarker(key), o.nilIfNullMarker(value)
	default:
		r.Value = o.nilIfNullMarker(line)
	}
	hasOwnKey := o.KeySeparator != "" && r.Key != nil
	if o.HasKey && !hasOwnKey {
		r.Key, j.KeyJSON = []byte(o.Key), nil
	}
	if o.TimestampMs >= 0 {
		r.Timestamp = time.UnixMilli(o.TimestampMs)
	}
	for _, h := range o.Headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h[0], Value: []byte(h[1])})
	}
	if err := o.Schemas.Encode(r, &j, line); err != nil {
		return nil, err
	}
	from.HasNewKey = j.IsNewKey(r.Key)
	return r, p.place(r, from)
}

var errAborted = errors.New("its transaction was aborted")

// checkOutcome returns errAborted for a line that is left out. To leave out one with an unknown outcome could lose a committed record.
func (o *ProduceOptions) checkOutcome(outcome records.Outcome) error {
	switch {
	case outcome == records.Committed || o.Uncommitted:
		return nil
	case outcome == records.Aborted:
		return errAborted
	}
	return errors.New("the outcome of its transaction is not known: consume with --read-committed, or add --uncommitted")
}

func (o *ProduceOptions) nilIfNullMarker(b []byte) []byte {
	if o.Null != "" && string(b) == o.Null {
		return nil
	}
	if o.EmptyIsNull && len(b) == 0 {
		return nil
	}
	if b == nil {
		return []byte{}
	}
	return b
}

// Produce reads records from the reader, produces them, and returns how many were acknowledged.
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
	cl, err := e.Connect(opts...)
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
	places := newPlacer(e, &o, cl)
	wasMissing := o.ReportsCreation && places.isMissing()
	lines := bufio.NewReaderSize(readUntilDone(ctx, in), 64<<10)
	end := byte('\n')
	if o.ZeroEnds {
		end = 0
	}
	var readErr error
	aborted := 0
	for n := 1; ctx.Err() == nil; n++ {
		line, err := lines.ReadBytes(end)
		if ctx.Err() != nil {
			break // the line may be incomplete
		}
		if len(line) == 0 && err != nil {
			if !errors.Is(err, io.EOF) {
				readErr = &session.Failure{What: "cannot read the records", Cause: err}
			}
			break
		}
		r, err := o.lineToRecord(bytes.TrimSuffix(line, []byte{end}), places)
		if errors.Is(err, errAborted) {
			aborted++
			continue
		}
		if err != nil {
			readErr = lineFailure(n, err)
			break
		}
		if n == 1 && o.BeforeFirst != nil {
			if err := o.BeforeFirst(); err != nil {
				return 0, err
			}
		}
		result.sent++
		promise := func(r *kgo.Record, err error) {
			result.mu.Lock()
			defer result.mu.Unlock()
			result.addLocked(n, r, err)
			if err != nil {
				stop()
				return
			}
			acknowledged(r)
		}
		if o.Sync || records.BatchBytes(r) > cmp.Or(o.BatchBytes, records.DefaultBatchBytes) {
			promise(r, single.produce(ctx, r))
			continue
		}
		if !o.hasTimestamps() {
			cl.Produce(delivering, r, promise)
			continue
		}
		limited, cancel := context.WithTimeout(delivering, max(e.Timeout, time.Second))
		cl.Produce(limited, r, func(r *kgo.Record, err error) {
			cancel()
			promise(r, err)
		})
	}
	flushErr := cl.Flush(delivering)
	if wasMissing && (result.count() > 0 || places.target.PartitionCount > 0) {
		fmt.Fprintf(e.Stderr, "barnabas: created the topic %s, which did not exist\n", o.Topic)
	}
	if aborted > 0 {
		fmt.Fprintf(e.Stderr, "barnabas: warning: left out %s of aborted transactions; --uncommitted writes them\n", ops.FormatCount(aborted, "record"))
	}
	return result.finish(e, o.Topic, errors.Is(context.Cause(delivering), errNoAcknowledgement), cmp.Or(readErr, flushErr))
}

// lineFailure names the line that has caused an error. A failed request is not the fault of the line.
func lineFailure(line int, err error) error {
	if f, ok := errors.AsType[*session.Failure](err); ok && f.RequestErr != nil {
		return err
	}
	f := &session.Failure{What: fmt.Sprintf("cannot use line %d", line), Cause: err}
	if errors.Is(err, replay.ErrNeedsChoice) {
		f.Advice = "--partitioner murmur2_random goes by the key as Java's client does, consistent_random as librdkafka does, and keep keeps the numbers."
	}
	if errors.Is(err, replay.ErrForeignLetter) {
		f.Advice = "Leave out the dead letters of that topic. If they belong in this one, add --origin with that topic's name."
	}
	return f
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

// Encoder encodes keys and values with their schemas.
type Encoder interface {
	// Encode gives the record its final key and value. j is the parsed line with --json, and otherwise empty.
	Encode(r *kgo.Record, j *records.JSON, line []byte) error
}
