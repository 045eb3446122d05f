package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/recordio"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/records"
)

// producerPerf holds the options of kafka-producer-perf-test.
type producerPerf struct {
	topic           string
	records         int64
	recordSize      int64
	payloadFile     string
	delimiter       string
	monotonic       bool
	throughput      float64 // records a second; negative: no limit
	isTransactional bool
	transactionMs   int64
	reportMs        int64
	keyDistribution string // none, range or random
	keyRange        int64  // keys are the numbers below it, as text
	seed            int64
	payloads        [][]byte // the messages read from payloadFile
}

// runKafkaProducerPerf writes records as fast as it can, or at a rate, and reports how long they take to be acknowledged.
func runKafkaProducerPerf(e *env, args []string) error {
	o := producerPerf{delimiter: `\n`, reportMs: 5000, keyDistribution: "none"}
	client := propertySources{defaults: map[string]string{"client.id": "perf-producer-client", "linger.ms": "5", "buffer.memory": "33554432"}}
	var throughput string
	f := e.newToolFlags()
	fromEnvironment := e.Bootstrap
	e.Bootstrap = ""
	f.bootstrapLater = true
	f.String(&o.topic, "topic", 0, "TOPIC", "produce messages to this topic")
	f.Int64(&o.records, "num-records", 0, "NUM-RECORDS", "number of messages to produce")
	f.Int64(&o.recordSize, "record-size", 0, "RECORD-SIZE", "message size in bytes")
	f.String(&o.payloadFile, "payload-file", 0, "FILE", "take the messages from this file, at random")
	f.String(&o.delimiter, "payload-delimiter", 0, "REGEX", "separator between the messages in --payload-file (default: newline)")
	f.Bool(&o.monotonic, "payload-monotonic", 0, "send the numbers 0, 1, 2, ... as messages")
	f.String(&throughput, "throughput", 0, "THROUGHPUT", "approximate messages per second; -1 for no limit")
	f.Strings(&client.pairs, "command-property", 0, "KEY=VALUE ...", "properties of the producer, such as bootstrap.servers, acks, batch.size, linger.ms")
	f.alias("producer-props", "command-property")
	f.alias("producer.config", "command-config")
	f.Add("transactional-id", 0, "ID", "write in transactions, with this id", client.option("transactional.id"))
	f.Int64(&o.transactionMs, "transaction-duration-ms", 0, "MS", "write in transactions of this duration (default with --transactional-id: 3000)")
	f.Int64(&o.reportMs, "reporting-interval", 0, "MS", "time between the lines of progress (default: 5000)")
	f.String(&o.keyDistribution, "key-distribution", 0, "KIND", "none, range for keys in turn, or random (default: none)")
	f.Int64(&o.keyRange, "record-key-range", 0, "COUNT", "the number of different keys")
	f.Int64(&o.seed, "random-seed", 0, "SEED", "seed of random keys and messages (default: 0)")
	f.reject("print-metrics", "the metrics are those of Java's client")
	f.reject("warmup-records", "run the test twice")
	if err := e.parseToolFlags(f, args); err != nil {
		return err
	}
	p := newProducerSettings()
	producer, err := e.configureClient(&p.clientSettings, p.properties(), client)
	if err != nil {
		return err
	}
	e.Bootstrap = cmp.Or(e.Bootstrap, producer["bootstrap.servers"], fromEnvironment)
	if o.throughput, err = strconv.ParseFloat(throughput, 64); err != nil || o.throughput == 0 {
		return &cmdline.UsageError{Message: "--throughput is required: messages a second, or -1 for no limit"}
	}
	if p.transactionalID == "" && o.transactionMs > 0 {
		p.transactionalID = fmt.Sprintf("performance-producer-%016x", rand.Uint64())
	}
	o.isTransactional = p.transactionalID != ""
	o.transactionMs = cmp.Or(o.transactionMs, 3000)
	if err := o.check(e); err != nil {
		return err
	}
	opts, err := o.clientOptions(e, p, producer)
	if err != nil {
		return err
	}
	e.ClusterWait = p.maxBlock
	cl, err := e.Connect(opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := recordio.Ping(e.Env, cl); err != nil {
		return session.WrapFailure(err, "cannot write to topic %s", o.topic)
	}
	if err := p.awaitTopic(e, o.topic); err != nil {
		return err
	}
	return o.run(e, cl)
}

func (o *producerPerf) check(e *env) error {
	o.keyDistribution = strings.ToLower(o.keyDistribution)
	payload := cmdline.CountTrue(o.recordSize != 0, o.payloadFile != "", o.monotonic)
	switch {
	case e.Bootstrap == "":
		return &cmdline.UsageError{Message: "Missing required argument \"[bootstrap-server]\""}
	case o.topic == "":
		return &cmdline.UsageError{Message: "argument --topic is required"}
	case o.records <= 0:
		return &cmdline.UsageError{Message: "--num-records should be greater than zero"}
	case payload != 1:
		return &cmdline.UsageError{Message: "one of the arguments --record-size --payload-file --payload-monotonic is required"}
	case o.recordSize < 0:
		return &cmdline.UsageError{Message: "--record-size should be greater than zero"}
	case o.transactionMs < 0:
		return &cmdline.UsageError{Message: "--transaction-duration-ms should be greater than zero"}
	case o.reportMs <= 0:
		return &cmdline.UsageError{Message: "--reporting-interval should be greater than zero"}
	case !slices.Contains([]string{"none", "range", "random"}, o.keyDistribution):
		return &cmdline.UsageError{Message: "--key-distribution must be 'none', 'range' or 'random'"}
	case o.keyDistribution != "none" && o.keyRange <= 0:
		return &cmdline.UsageError{Message: "--record-key-range greater than zero is required when --key-distribution is 'range' or 'random'"}
	case o.keyDistribution == "none" && o.keyRange != 0:
		return &cmdline.UsageError{Message: "--key-distribution must be 'range' or 'random' when --record-key-range is specified"}
	case o.payloadFile == "":
		return nil
	}
	path, _ := filepath.Abs(o.payloadFile)
	fmt.Fprintln(e.Stdout, "Reading payloads from:", path)
	content, err := textfile.Read(o.payloadFile, textfile.MaxListBytes, textfile.AsIs)
	if err != nil {
		return &session.Failure{What: "cannot read the messages", Cause: err}
	}
	delimiter, err := regexp.Compile(o.delimiter)
	if err != nil {
		return cmdline.Usagef("--payload-delimiter: %v", err)
	}
	parts := delimiter.Split(string(content), -1)
	for i, part := range parts {
		if isAtEdge := i == 0 || i == len(parts)-1; part != "" || !isAtEdge {
			o.payloads = append(o.payloads, []byte(part))
		}
	}
	if len(o.payloads) == 0 {
		return &session.Failure{What: "the payload file is empty"}
	}
	fmt.Fprintln(e.Stdout, "Number of messages read:", len(o.payloads))
	return nil
}

// clientOptions returns client options that follow the properties and the defaults of Apache's producer.
func (o *producerPerf) clientOptions(e *env, p *producerSettings, values map[string]string) ([]kgo.Opt, error) {
	largest := int(o.recordSize)
	for _, payload := range o.payloads {
		largest = max(largest, len(payload))
	}
	if err := p.checkSize(largest + records.BatchBytes(&kgo.Record{})); err != nil {
		return nil, err
	}
	const overhead = 512 // upper bound for a batch with one record, in bytes
	options, err := p.produceOptions(o.topic, largest+overhead)
	if err != nil {
		return nil, err
	}
	e.warnOfTuning(values, producerTuning...)
	if !options.Repeatable && p.inFlight != 5 { // the library has a fixed limit for an idempotent producer
		e.warnOfProperty("max.in.flight.requests.per.connection")
	}
	opts, err := options.ClientOptions(p.deliveryTimeout)
	return append(opts, kgo.MaxBufferedRecords(1<<20)), err
}

// run produces the records and reports the results. Like Apache's tool, it continues after a record fails; it returns an
// error at the end.
func (o *producerPerf) run(e *env, cl *kgo.Client) error {
	s := newPerfStats(e.Stdout, o.records, time.Duration(o.reportMs)*time.Millisecond)
	var mu sync.Mutex // guards firstErr
	var firstErr error
	free := sync.Pool{New: func() any { return new(kgo.Record) }}
	random := rand.New(rand.NewPCG(uint64(o.seed), 0))
	var transactionBegan time.Time
	commit := func() error {
		if transactionBegan.IsZero() {
			return nil
		}
		transactionBegan = time.Time{}
		if err := cl.Flush(e.Ctx); err != nil {
			return err
		}
		return session.WrapFailure(cl.EndTransaction(e.Ctx, kgo.TryCommit), "cannot commit a transaction")
	}
	began := time.Now()
	for i := range o.records {
		if e.Ctx.Err() != nil {
			break
		}
		if o.isTransactional && transactionBegan.IsZero() {
			if err := cl.BeginTransaction(); err != nil {
				return session.WrapFailure(err, "cannot begin a transaction")
			}
			transactionBegan = time.Now()
		}
		r := free.Get().(*kgo.Record)
		*r = kgo.Record{Key: o.appendKey(r.Key[:0], i, random), Value: o.appendPayload(r.Value[:0], i, random)}
		sent, size := time.Now(), len(r.Value)
		cl.Produce(e.Ctx, r, func(r *kgo.Record, err error) {
			free.Put(r)
			if err == nil {
				s.add(time.Since(sent), size)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if firstErr == nil && !errors.Is(err, context.Canceled) {
				firstErr = err
				e.ExitCode(session.WrapFailure(err, "cannot write to topic %s", o.topic)) // print only the first error, but immediately
			}
		})
		if !transactionBegan.IsZero() && sent.Sub(transactionBegan).Milliseconds() >= o.transactionMs {
			if err := commit(); err != nil {
				return err
			}
		}
		if o.throughput > 0 {
			due := began.Add(time.Duration(float64(i+1) / o.throughput * float64(time.Second)))
			if early := time.Until(due); early > time.Millisecond { // shorter waits accumulate until they are worth a sleep
				_ = pace.Sleep(e.Ctx, early) // the next round notices an interrupt
			}
		}
	}
	err := commit()
	flushErr := cl.Flush(e.Ctx)
	if err == nil && e.Ctx.Err() == nil {
		err = flushErr
	}
	s.printTotal()
	mu.Lock()
	defer mu.Unlock()
	if err == nil && firstErr != nil {
		err = session.ErrShown
	}
	return err
}

// appendKey appends the key of record i to b. It returns nil if records have no keys.
func (o *producerPerf) appendKey(b []byte, i int64, random *rand.Rand) []byte {
	switch o.keyDistribution {
	case "range":
		return strconv.AppendInt(b, i%o.keyRange, 10)
	case "random":
		return strconv.AppendInt(b, random.Int64N(o.keyRange), 10)
	}
	return nil
}

// appendPayload appends the value of record i to b.
func (o *producerPerf) appendPayload(b []byte, i int64, random *rand.Rand) []byte {
	if len(o.payloads) > 0 {
		return append(b, o.payloads[random.IntN(len(o.payloads))]...)
	}
	if o.monotonic {
		return strconv.AppendInt(b, i, 10)
	}
	b = slices.Grow(b, int(o.recordSize))[:o.recordSize]
	const lettersOfANumber = 13 // 26^13 < 2^64, so one random number yields 13 letters
	var bits uint64
	for j := range b {
		if j%lettersOfANumber == 0 {
			bits = random.Uint64()
		}
		b[j] = 'A' + byte(bits%26)
		bits /= 26
	}
	return b
}

// perfStats collects and reports the throughput and latency of the producer test.
type perfStats struct {
	out      io.Writer
	began    time.Time
	interval time.Duration // between reports
	every    int64         // sampling interval: one latency is kept per this many records

	mu          sync.Mutex
	kept        []int32 // the sampled latencies, in milliseconds
	all, window perfSums
	lastReport  time.Time
}

type perfSums struct {
	count, bytes int64
	sum, most    int64 // the total and the maximum latency, in milliseconds
}

func (s *perfSums) add(ms, size int64) {
	s.count++
	s.bytes += size
	s.sum += ms
	s.most = max(s.most, ms)
}

// rates returns records and megabytes a second, and the average latency.
func (s *perfSums) rates(since time.Time) (records, megabytes, average float64) {
	seconds := float64(max(time.Since(since).Milliseconds(), 1)) / 1000
	return float64(s.count) / seconds, float64(s.bytes) / seconds / (1 << 20), float64(s.sum) / float64(max(s.count, 1))
}

func newPerfStats(out io.Writer, records int64, interval time.Duration) *perfStats {
	now := time.Now()
	return &perfStats{out: out, began: now, interval: interval, lastReport: now, every: max(records/500_000, 1)}
}

// add counts a record that was acknowledged.
func (s *perfStats) add(latency time.Duration, size int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ms := latency.Milliseconds()
	if s.all.count%s.every == 0 {
		s.kept = append(s.kept, int32(ms))
	}
	s.all.add(ms, int64(size))
	s.window.add(ms, int64(size))
	if time.Since(s.lastReport) < s.interval {
		return
	}
	records, megabytes, average := s.window.rates(s.lastReport)
	fmt.Fprintf(s.out, "%d records sent, %.1f records/sec (%.2f MB/sec), %.1f ms avg latency, %.1f ms max latency.\n",
		s.window.count, records, megabytes, average, float64(s.window.most))
	s.window, s.lastReport = perfSums{}, time.Now()
}

// printTotal prints the last line.
func (s *perfStats) printTotal() {
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.Sort(s.kept)
	at := func(part float64) int32 {
		if len(s.kept) == 0 {
			return 0
		}
		return s.kept[int(part*float64(len(s.kept)))]
	}
	records, megabytes, average := s.all.rates(s.began)
	fmt.Fprintf(s.out,
		"%d records sent, %f records/sec (%.2f MB/sec), %.2f ms avg latency, %.2f ms max latency, %d ms 50th, %d ms 95th, %d ms 99th, %d ms 99.9th.\n",
		s.all.count, records, megabytes, average, float64(s.all.most), at(0.5), at(0.95), at(0.99), at(0.999))
}
