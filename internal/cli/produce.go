package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/records"
)

// produceOptions configures a producer that turns input lines into records. The flags of `produce` set the fields.
type produceOptions struct {
	topic        string
	keySeparator string
	key          string
	hasKey       bool
	headers      [][2]string
	partition    int32 // the partition to write to; -1 chooses it by key
	codec        string
	acks         string
	json         bool
	null         string // text that stands for null; "" if there is none
	file         string
	repeatable   bool // disables idempotence, so a retry may write a record twice
	timestampMs  int64
	zeroEnds     bool // records end with a zero byte instead of a newline
	asJava       bool // strip a carriage return before the newline, as Java does
	keyOptional  bool // a line without keySeparator is a value without a key, not an error
	schemas      schemaWriter
}

func produceCommand() *command {
	o := produceOptions{partition: -1, timestampMs: -1, acks: "all"}
	var headers []string
	var quiet bool
	return &command{
		name: "produce", args: "TOPIC [VALUE...]", minArgs: 1, maxArgs: -1, summary: "write records from standard input or from arguments",
		detail: `
--json reads what consume -o json writes, one object per line:
{"key":"k","value":"v","headers":[{"key":"h","value":"x"}],"timestamp":1767225600000}
With --key-schema or --value-schema, it uses the fields keyJson and valueJson if they are present.`,
		complete: []string{"topic", ""},
		flags: func(f *flagSet) {
			f.string(&o.keySeparator, "key-separator", 'k', "SEP", "split each line into key and value at SEP; \\t is a tab")
			f.add("key", 'K', "KEY", "the key of all records", func(s string) error { o.key, o.hasKey = s, true; return nil })
			f.strings(&headers, "header", 'H', "KEY=VALUE", "a header of all records; may be repeated")
			f.int32(&o.partition, "partition", 'p', "N", "partition to write to (default: chosen by key, or any if there is no key)")
			f.string(&o.codec, "compression", 'z', "CODEC", "none, gzip, snappy, lz4 or zstd")
			f.setCompletion("none|gzip|snappy|lz4|zstd")
			f.string(&o.acks, "acks", 0, "all|1|0", "acknowledgements to wait for (default: all)")
			f.setCompletion("all|1|0")
			f.bool(&o.json, "json", 'j', "parse each line as a JSON object")
			f.string(&o.null, "null", 0, "TEXT", "text that stands for a null key or value; in a compacted topic a null value deletes its key")
			f.string(&o.file, "file", 'f', "FILE", "read this file instead of standard input")
			f.int64(&o.timestampMs, "timestamp", 0, "MS", "the timestamp of all records")
			f.bool(&o.repeatable, "no-idempotence", 0, "disable the idempotent producer; a retry may then write a record twice")
			o.schemas.addFlags(f)
			f.bool(&quiet, "quiet", 'q', "do not print the number of records")
		},
		run: func(e *env, args []string) error {
			o.topic = args[0]
			var err error
			if o.headers, err = keyValues(headers); err != nil {
				return err
			}
			if o.keySeparator != "" && (o.json || o.hasKey) {
				return badUsage("--key-separator cannot be combined with --json or --key")
			}
			o.keySeparator = unescape(o.keySeparator)
			if err := o.schemas.open(e, o.topic); err != nil {
				return err
			}
			var in io.Reader = e.stdin
			switch {
			case len(args) > 1 && o.file != "":
				return badUsage("give either values as arguments or --file, not both")
			case len(args) > 1:
				in = strings.NewReader(strings.Join(args[1:], "\x00") + "\x00") // separated by zero bytes, because a value may contain newlines
				o.zeroEnds = true
			case o.file != "":
				file, err := os.Open(o.file)
				if err != nil {
					return &failure{what: "cannot read the records", why: err.Error()}
				}
				defer file.Close()
				in = file
			}
			n, err := e.produce(in, o, e.produceCallback())
			if err != nil && n > 0 {
				err = errors.Join(err, &failure{what: count(n, "record") + " had been written before"})
			}
			if err == nil && !quiet && e.output != "json" {
				_, err = fmt.Fprintf(e.stdout, "wrote %s to %s\n", count(n, "record"), o.topic)
			}
			return err
		},
	}
}

// produceCallback returns the callback for each acknowledged record.
func (e *env) produceCallback() func(*kgo.Record) {
	if e.output != "json" {
		return func(*kgo.Record) {}
	}
	enc := json.NewEncoder(e.stdout)
	return func(r *kgo.Record) {
		enc.Encode(struct {
			Topic     string `json:"topic"`
			Partition int32  `json:"partition"`
			Offset    int64  `json:"offset"`
		}{r.Topic, r.Partition, r.Offset})
	}
}

func (o *produceOptions) clientOptions(timeout time.Duration) ([]kgo.Opt, error) {
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(o.topic),
		kgo.AllowAutoTopicCreation(), // the broker decides whether to create the topic, as with Kafka's producer
		kgo.UnknownTopicRetries(20),
		// Lingering is not needed: records that arrive while a request is in flight are batched into the next request.
		kgo.ProducerLinger(0),
	}
	if !o.hasTimestamps() {
		opts = append(opts, kgo.RecordDeliveryTimeout(max(timeout, time.Second))) // the library's minimum is one second
	}
	codec, known := map[string]kgo.CompressionCodec{"": kgo.NoCompression(), "none": kgo.NoCompression(), "gzip": kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}[o.codec]
	if !known {
		return nil, badUsage("--compression must be none, gzip, snappy, lz4 or zstd, not %q", o.codec)
	}
	acks, known := map[string]kgo.Acks{"all": kgo.AllISRAcks(), "-1": kgo.AllISRAcks(), "1": kgo.LeaderAck(), "0": kgo.NoAck()}[o.acks]
	if !known {
		return nil, badUsage("--acks must be all, 1 or 0, not %q", o.acks)
	}
	opts = append(opts, kgo.ProducerBatchCompression(codec), kgo.RequiredAcks(acks))
	if o.repeatable || o.acks == "0" || o.acks == "1" {
		// Allow only one request in flight. Without idempotence, a retry could otherwise reorder records.
		opts = append(opts, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(1))
	}
	if o.partition >= 0 {
		opts = append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	return opts, nil
}

// hasTimestamps reports whether records come with their own timestamps. The library measures the delivery timeout from a
// record's timestamp, so with that timeout set it would drop old records immediately.
func (o *produceOptions) hasTimestamps() bool { return o.json || o.timestampMs >= 0 }

// produce reads records from the reader, produces them, and returns how many were acknowledged.
func (e *env) produce(in io.Reader, o produceOptions, acknowledged func(*kgo.Record)) (int, error) {
	opts, err := o.clientOptions(e.timeout)
	if err != nil {
		return 0, err
	}
	cl, err := e.connect(opts...)
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	if err := e.ping(cl); err != nil {
		return 0, wrapFailure(err, "cannot write to topic %s", o.topic)
	}
	var mu sync.Mutex
	var firstErr error
	written := 0
	ctx, stop := context.WithCancel(e.ctx)
	defer stop()
	promise := func(r *kgo.Record, err error) {
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			if firstErr == nil {
				firstErr = err
			}
			stop()
			return
		}
		written++
		acknowledged(r)
	}
	lines := bufio.NewReaderSize(in, 64<<10)
	end := byte('\n')
	if o.zeroEnds {
		end = 0
	}
	var readErr error
	for n := 1; ctx.Err() == nil; n++ {
		line, err := lines.ReadBytes(end)
		if len(line) == 0 && err != nil {
			if !errors.Is(err, io.EOF) {
				readErr = &failure{what: "cannot read the records", why: err.Error()}
			}
			break
		}
		r, err := o.record(bytes.TrimSuffix(line, []byte{end}))
		if err != nil {
			readErr = &failure{what: fmt.Sprintf("cannot use line %d", n), why: err.Error()}
			break
		}
		if records.BatchBytes(r) > records.DefaultBatchBytes {
			promise(r, e.produceLarge(ctx, cl, opts, r))
			continue
		}
		if !o.hasTimestamps() {
			cl.Produce(ctx, r, promise)
			continue
		}
		limited, cancel := context.WithTimeout(ctx, max(e.timeout, time.Second))
		cl.Produce(limited, r, func(r *kgo.Record, err error) {
			cancel()
			promise(r, err)
		})
	}
	flushErr := cl.Flush(e.ctx)
	mu.Lock()
	defer mu.Unlock()
	switch {
	case firstErr != nil:
		return written, wrapFailure(firstErr, "cannot write to topic %s", o.topic)
	case readErr != nil:
		return written, readErr
	}
	return written, flushErr
}

// produceLarge writes a record that is too large for the batches of cl, after all records that cl has buffered. The record
// is a batch of its own, so the broker decides whether the topic allows it. A higher limit for cl itself would join small
// records into batches that the topic refuses.
func (e *env) produceLarge(ctx context.Context, cl *kgo.Client, opts []kgo.Opt, r *kgo.Record) error {
	if err := cl.Flush(ctx); err != nil {
		return err
	}
	large, err := e.connect(append(opts, kgo.ProducerBatchMaxBytes(records.MaxBatchBytes))...)
	if err != nil {
		return err
	}
	defer large.Close()
	ctx, cancel := context.WithTimeout(ctx, max(e.timeout, time.Second))
	defer cancel()
	return large.ProduceSync(ctx, r).FirstErr()
}

// ping checks quickly whether a broker answers. The producer itself would retry until the records time out, and the timeout
// error would hide the cause.
func (e *env) ping(cl *kgo.Client) error {
	ctx, cancel := context.WithTimeout(e.ctx, e.timeout)
	defer cancel()
	return cl.Ping(ctx)
}

// record converts one input line to a record.
func (o *produceOptions) record(line []byte) (*kgo.Record, error) {
	r := &kgo.Record{}
	if o.asJava {
		line = bytes.TrimSuffix(line, []byte{'\r'})
	}
	switch {
	case o.json:
		var j records.JSON
		if err := decodeJSON(line, &j); err != nil {
			return nil, err
		}
		var err error
		if r, err = j.Record(); err != nil {
			return nil, err
		}
		if err := o.schemas.takeJSON(r, &j); err != nil {
			return nil, err
		}
	case o.keySeparator != "":
		key, value, ok := bytes.Cut(line, []byte(o.keySeparator))
		if !ok && o.keyOptional {
			r.Value = o.bytes(line)
			break
		} else if !ok {
			return nil, fmt.Errorf("the line does not contain the key separator %q", o.keySeparator)
		}
		r.Key, r.Value = o.bytes(key), o.bytes(value)
	default:
		r.Value = o.bytes(line)
	}
	if o.hasKey {
		r.Key = []byte(o.key)
	}
	if o.partition >= 0 {
		r.Partition = o.partition
	}
	if o.timestampMs >= 0 {
		r.Timestamp = time.UnixMilli(o.timestampMs)
	}
	for _, h := range o.headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h[0], Value: []byte(h[1])})
	}
	return r, o.schemas.encode(r)
}

func (o *produceOptions) bytes(b []byte) []byte {
	if o.null != "" && string(b) == o.null {
		return nil
	}
	if b == nil {
		return []byte{}
	}
	return b
}

// unescape reads \t, \n, \r, \0 and \\ in a separator.
func unescape(s string) string {
	return strings.NewReplacer(`\t`, "\t", `\n`, "\n", `\r`, "\r", `\0`, "\x00", `\\`, `\`).Replace(s)
}
