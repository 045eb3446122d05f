package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/recordio"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/replay"
)

const produceDetail = `
A line ends with LF or CR LF, and a byte order mark selects the encoding. A blank line is skipped if it can be no record.
A file is checked first, so a bad line in it writes nothing. A pipe stops at that line, and says which lines are written.
With a tab, a comma or a semicolon as -K, an empty row is skipped, and a cell with doubled quotes is rejected.

--json reads what consume -o json writes, one object per line:
{"key":"k","value":"v","headers":[{"key":"h","value":"x"}],"timestamp":1767225600000}
A line needs value or valueJson; a tombstone has "value":null.
A record keeps its bytes and its partition. An edited keyJson or valueJson is encoded with the record's schema.
A line whose bytes do not match their checksum is rejected. A line that you write yourself needs no checksums.
A dead letter goes to the partition that its headers name. If they name another topic, it needs --origin.
A changed key, or a topic with another number of partitions, needs --partitioner or --partition.

The partitioners are librdkafka's. murmur2_random is the default here and in Java, consistent_random in librdkafka,
and fnv1a_random in Sarama. This deletes a key that librdkafka has written to a compacted topic:
  barnabas produce users --key alice --tombstone '' --partitioner consistent_random`

func produceCommand() *command {
	schemas := &schemaEncoder{}
	o := recordio.ProduceOptions{Partition: -1, TimestampMs: -1, Acks: "all"}
	var headers []string
	var quiet bool
	var partitioner string
	return &command{
		name: "produce", args: "TOPIC [VALUE...]", maxArgs: -1, summary: "write records from standard input or from arguments",
		detail:   produceDetail,
		complete: []string{"topic", ""},
		flags: func(f *cmdline.FlagSet) {
			f.String(&o.Topic, "topic", 't', "TOPIC", "the topic, in place of the argument, as in kcat")
			f.SetCompletion("topic")
			f.String(&o.KeySeparator, "key-separator", 'K', "SEP", "split each line into key and value at SEP; \\t is a tab")
			f.Add("key", 'k', "KEY", "the key of all records; with -K, of the lines without SEP", func(s string) error { o.Key, o.HasKey = s, true; return nil })
			f.Strings(&headers, "header", 'H', "KEY=VALUE", "a header of all records, also as KEY:VALUE; may be repeated")
			f.Int32(&o.Partition, "partition", 'p', "N", "partition to write to (default: chosen by key, or any if there is no key)")
			f.String(&partitioner, "partitioner", 0, "NAME", "how a key chooses its partition; keep takes the partitions of JSON lines")
			f.SetCompletion(strings.Join(replay.Partitioners(), "|"))
			f.String(&o.Codec, "compression", 'z', "CODEC", "none, gzip, snappy, lz4 or zstd")
			f.SetCompletion("none|gzip|snappy|lz4|zstd")
			f.String(&o.Acks, "acks", 0, "all|1|0", "acknowledgements to wait for (default: all)")
			f.SetCompletion("all|1|0")
			f.Bool(&o.JSON, "json", 'j', "parse each line as a JSON object")
			f.Strings(&o.Origins, "origin", 0, "TOPIC", "also write the JSON lines that are dead letters of this other topic; may be repeated")
			f.SetCompletion("topic")
			f.Bool(&o.Uncommitted, "uncommitted", 0, "also write the JSON lines of aborted and open transactions, as committed records")
			f.Bool(&o.InClear, "in-clear", 0, "write the JSON lines of an encrypted topic also to one that is not encrypted")
			f.String(&o.Null, "null", 0, "TEXT", "text that stands for a null key or value; in a compacted topic a null value deletes its key")
			f.Bool(&o.EmptyIsNull, "tombstone", 'Z', "write an empty value as null, and with -K an empty key too")
			f.String(&o.File, "file", 'f', "FILE", "read this file instead of standard input")
			f.Alias("lines", 'l', "kcat")
			f.Add("timestamp", 0, "TIME", "the timestamp of all records: now, milliseconds, 2026-01-31T12:00:00Z", func(s string) error {
				at, err := ops.ParseMoment(s, time.Now())
				o.TimestampMs = at.UnixMilli()
				return err
			})
			f.Bool(&o.Repeatable, "no-idempotence", 0, "disable the idempotent producer; a retry may then write a record twice")
			schemas.addFlags(f)
			f.Bool(&quiet, "quiet", 'q', "do not print the number of records, or that the topic was created")
		},
		run: func(e *env, args []string) error {
			switch {
			case o.Topic == "" && len(args) == 0:
				return cmdline.Usagef("it needs TOPIC [VALUE...]")
			case o.Topic == "":
				o.Topic, args = args[0], args[1:]
			case len(args) > 0: // kcat takes them for files
				return cmdline.Usagef("--topic takes no arguments: the records come from standard input or --file")
			}
			var err error
			if o.Headers, err = e.parseHeaders(headers); err != nil {
				return err
			}
			if o.JSON && (o.KeySeparator != "" || o.EmptyIsNull) {
				return cmdline.Usagef("--json cannot be combined with --key-separator or --tombstone")
			}
			if !o.JSON && len(o.Origins) > 0 {
				return cmdline.Usagef("--origin needs --json")
			}
			o.KeySeparator = cmdline.Unescape(o.KeySeparator)
			if err := e.choosePartitioner(&o, partitioner); err != nil {
				return err
			}
			if err := schemas.fetchSchemas(e, o.Topic, o.JSON); err != nil {
				return err
			}
			if o.JSON || schemas.keys != nil || schemas.values != nil || schemas.file != nil {
				o.NewEncoder = schemas.clone
			}
			var in io.Reader = e.Stdin
			switch {
			case len(args) > 0 && o.File != "":
				return cmdline.Usagef("give either values as arguments or --file, not both")
			case len(args) > 0:
				o.Values = args
			case o.File != "":
				file, err := os.Open(o.File)
				if err != nil {
					return &session.Failure{What: "cannot read the records", Cause: err}
				}
				defer file.Close() //nolint:errcheck // read only
				in = file
			}
			o.ReportsCreation = !quiet
			printErr := make(chan error, 1)
			n, err := recordio.Produce(e.Env, in, o, e.produceCallback(printErr))
			if err == nil && len(printErr) > 0 {
				err = &session.Failure{What: "cannot print the offsets", Cause: <-printErr}
			}
			if err == nil && !quiet && e.output != "json" {
				verb := "wrote"
				if o.Acks == "0" { // the broker does not say if it rejects them
					verb = "sent"
				}
				_, err = fmt.Fprintf(e.Stdout, "%s %s to %s\n", verb, ops.FormatCount(n, "record"), o.Topic)
			}
			return err
		},
	}
}

// choosePartitioner takes the partitioner from its flag, or else from the client's properties.
func (e *env) choosePartitioner(o *recordio.ProduceOptions, name string) error {
	c, err := e.ClientConfig()
	if err != nil {
		return err
	}
	if o.Partitioner, err = replay.ParsePartitioner(cmp.Or(name, c.Partitioner)); err != nil {
		return cmdline.Usagef("%v", err)
	}
	if name != "" || slices.ContainsFunc(e.Properties, func(p string) bool { return strings.HasPrefix(p, "partitioner=") }) {
		o.Choice = o.Partitioner
	}
	switch {
	case o.Choice != "" && o.Partition >= 0:
		return cmdline.Usagef("--partition and a partitioner exclude each other")
	case o.Choice == replay.Keep && !o.JSON:
		return cmdline.Usagef("the partitioner keep needs --json")
	}
	return nil
}

// parseHeaders reads headers as KEY=VALUE, which is kcat's form. A header without an equals sign may have rpk's, KEY:VALUE.
func (e *env) parseHeaders(args []string) (headers [][2]string, err error) {
	for _, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		if !ok {
			key, value, ok = strings.Cut(arg, ":")
		}
		if !ok || key == "" {
			return nil, cmdline.Usagef("%q is not key=value", arg)
		}
		if strings.Contains(key, ":") {
			fmt.Fprintf(e.Stderr, "barnabas: warning: a header has both ':' and '='; its key is %q\n", key)
		}
		headers = append(headers, [2]string{key, value})
	}
	return headers, nil
}

// produceCallback returns the callback for each acknowledged record. It sends a failure to print to printErr, if that has room.
func (e *env) produceCallback(printErr chan<- error) func(*kgo.Record) {
	if e.output != "json" {
		return func(*kgo.Record) {}
	}
	enc := json.NewEncoder(e.Stdout)
	return func(r *kgo.Record) {
		err := enc.Encode(struct {
			Topic     string `json:"topic"`
			Partition int32  `json:"partition"`
			Offset    int64  `json:"offset"`
		}{r.Topic, r.Partition, r.Offset})
		if err != nil {
			select {
			case printErr <- err:
			default:
			}
		}
	}
}
