package cli

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/recordio"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/barnabas-broker/barnabas/internal/client/search/condition"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
	"github.com/twmb/franz-go/pkg/kgo"
)

// consumeFlags are the flags of consume.
type consumeFlags struct {
	options                 recordio.ConsumeOptions
	position                string // of --offset or -o
	partitions, registry    string
	format                  string
	keySeparator, delimiter *string // nil if not given
	proto                   protoFlags
	query                   search.Query
	keys, raw               bool
	committed, uncommitted  bool
}

func consumeCommand() *command {
	c := &consumeFlags{options: recordio.ConsumeOptions{Tail: -1, Max: -1, UntilOffset: search.NoEnd, PartitionCounts: map[string]int32{}}}
	return &command{
		name: "consume", args: "TOPIC...", maxArgs: -1, summary: "print or search records: new ones, or a range of offsets or times",
		detail: `
Prints the value of each record on its own line. -o json prints one JSON object per line. --format takes
%t topic, %p partition, %o offset, %d{strftime[%F %T]}, %d or %T timestamp, %k key, %v or %s value,
%K and %S their lengths (-1 for null), %h or %h{%k=%v } headers, \n and \t.

-o also takes the values of --offset, as in kcat and rpk: -o beginning.

Keys and values that name a schema of the registry are shown as JSON; -o json adds keyJson and valueJson.

--key, --contains and --filter search. With --exit or an end, they begin at the first record unless a start is given;
otherwise they follow new records. A filter has key, value, headers, topic, partition, offset and timestamp, the operators
== != < <= > >= && || ! + - * / % ?? in contains startsWith endsWith matches, and len, lower, upper, any, all and none.
Times and durations compare by value: "2026-01-31 12:00" (UTC), "2026-01-31T12:00:00+01:00", "1h30m". A list contains its
elements. Binary data of 2, 4 or 8 bytes is an integer. A missing field is null. A search reports fields that no record
had, counts the records that it cannot decode or test, and says how to continue if it ends early.

Only committed records are printed, and an open transaction is waited for: with --exit, for at most --timeout.
Without --group, -o json prints all records, and marks those that are not committed.

A member of a group with --exit reads its partitions up to the ends that they have at the assignment. If the group's
next records have been deleted, a member names their offsets, and goes on at the first stored record. A partition that
is added during a run, or between two runs of a group, is read from its start.

The exit code is 1 if records were left out or could not be tested. It is 3 if --wait ends before --max records were
read, or before the end.`,
		complete: []string{"topic"}, flags: c.addFlags, otherOutput: c.setPosition, run: c.run,
	}
}

func (c *consumeFlags) addFlags(f *cmdline.FlagSet) {
	o := &c.options
	separator := func(p **string) func(string) error {
		return func(s string) error { *p = new(cmdline.Unescape(s)); return nil }
	}
	f.Strings(&o.Topics, "topic", 't', "TOPIC", "a topic, in place of an argument, as in kcat")
	f.SetCompletion("topic")
	f.Bool(&o.FromBeginning, "from-beginning", 0, "start at the first record")
	f.Add("offset", 0, "N", "start at this offset; -N starts N records before the end; also beginning, end, stored, s@MS", c.setPosition)
	f.String(&o.Since, "since", 0, "TIME", "start at the first record at or after this time (2026-01-31T12:00:00Z, milliseconds, -1h)")
	f.Int64(&o.Tail, "tail", 0, "N", "start N records before the end of each partition")
	c.addSearchFlags(f)
	f.String(&c.partitions, "partitions", 'p', "0,3,5-7", "only these partitions")
	f.String(&o.Group, "group", 'g', "GROUP", "consume as a member of this group, and commit offsets")
	f.SetCompletion("group")
	f.Alias("group-id", 'G', "kcat")
	f.Int64(&o.Max, "max", 'n', "N", "stop after N records")
	f.Alias("count", 'c', "kcat")
	f.Bool(&o.Exit, "exit", 'e', "stop at the current end of the topic")
	f.Duration(&o.Wait, "wait", 'w', "DURATION", "stop after this time without new records")
	f.String(&c.format, "format", 'f', "FORMAT", "output format of a record, with the placeholders above")
	f.Bool(&c.keys, "keys", 'k', "print the key and a tab before each value")
	f.Add("key-separator", 'K', "SEP", "print the key and SEP before each value", separator(&c.keySeparator))
	f.Add("delimiter", 'D', "TEXT", "print TEXT after each value, in place of a newline", separator(&c.delimiter))
	f.Bool(&c.committed, "read-committed", 0, "print only committed records, and end a partition at its first open transaction")
	f.Bool(&c.uncommitted, "read-uncommitted", 0, "also print the records of open and aborted transactions")
	f.Bool(&c.raw, "raw", 0, "do not decode keys and values with their schemas")
	c.proto.addFlags(f)
	addRegistryFlag(f, &c.registry)
	f.Bool(&o.Quiet, "quiet", 'q', "do not print the progress of a search, or hints on why there are no records")
}

func (c *consumeFlags) addSearchFlags(f *cmdline.FlagSet) {
	o, q := &c.options, &c.query
	f.Add("until", 0, "TIME", "only records before this time; implies --exit", func(s string) (err error) {
		q.Until, err = ops.ParseMoment(s, time.Now())
		return err
	})
	f.Int64(&o.UntilOffset, "until-offset", 0, "N", "only records before this offset; implies --exit")
	f.Add("key", 0, "KEY", "only records with this key", func(s string) error { q.Key = []byte(s); return nil })
	f.Add("contains", 0, "TEXT", "only records with this text in the key, the value or a header", func(s string) error { q.Text = []byte(s); return nil })
	f.NotEmpty()
	f.Add("filter", 0, "CONDITION", "only records that meet a condition such as 'value.customer.id == 4242'", func(s string) (err error) {
		if q.Condition != nil {
			return errors.New("join the conditions with && in one --filter")
		}
		q.Condition, err = condition.Parse(s)
		return err
	})
	f.Add("continue", 0, "RANGES|@FILE", "read the ranges that an earlier search has left", func(s string) (err error) {
		if name, isFile := strings.CutPrefix(s, "@"); isFile {
			text, err := textfile.Read(name, textfile.MaxListBytes, textfile.AsIs)
			if err != nil {
				return err
			}
			s = strings.TrimSpace(string(text))
		}
		o.Continue, err = search.ParseRanges(s)
		return err
	})
}

// parseSearch completes the options for the flags of a search.
func (c *consumeFlags) parseSearch(hasOwnStart bool) (err error) {
	o, q := &c.options, &c.query
	for _, r := range o.Continue {
		if !slices.Contains(o.Topics, r.Topic) {
			return cmdline.Usagef("--continue names the topic %s, which the command does not read", r.Topic)
		}
		o.Exit = o.Exit || r.End != search.NoEnd
	}
	hasEnd := !q.Until.IsZero() || o.UntilOffset != search.NoEnd
	if !q.Until.IsZero() && o.Since != "" {
		q.Since, err = ops.ParseMoment(o.Since, time.Now())
	}
	switch {
	case err != nil:
		return cmdline.Usagef("%v", err)
	case o.UntilOffset < 0 || q.Until.Before(q.Since) || (o.Offset != nil && o.UntilOffset < *o.Offset):
		return cmdline.Usagef("the end is before the start")
	case o.Group != "" && (q.Filters() || hasEnd || o.Continue != nil):
		return cmdline.Usagef("--group cannot be combined with a search or an end, because it would commit the records that these hide")
	}
	o.Exit = o.Exit || hasEnd
	if o.Exit && !hasOwnStart && (q.Filters() || hasEnd) {
		o.FromBeginning = true
	}
	return nil
}

// setPosition takes the value of --offset or -o. It rejects a value that startAt cannot read.
func (c *consumeFlags) setPosition(position string) error {
	c.position = position
	return startAt(&recordio.ConsumeOptions{}, position)
}

// startAt sets where a consumer starts, from a position in the words of kcat or rpk.
func startAt(o *recordio.ConsumeOptions, position string) error {
	milliseconds, isTime := strings.CutPrefix(position, "s@")
	n, err := strconv.ParseInt(milliseconds, 10, 64)
	switch {
	case position == "beginning" || position == "start" || position == "oldest":
		o.FromBeginning = true
	case position == "end" || position == "newest" || position == "stored":
		// These are the defaults without a group, and with one.
	case err == nil && isTime && n >= 0:
		o.Since = milliseconds
	case err == nil && !isTime && position[0] != '+': // for rpk, +N counts from the start
		o.Offset = &n
	default:
		return fmt.Errorf("%q is not a position: N, -N, beginning, end, stored or s@MILLISECONDS; the formats are table and json", position)
	}
	return nil
}

// parse completes c.options.
func (c *consumeFlags) parse(topics []string) (err error) {
	o := &c.options
	o.Topics = append(o.Topics, topics...)
	if o.Partitions, err = cmdline.PartitionList(c.partitions); err != nil {
		return err
	}
	hasOwnStart := (c.position != "" && c.position != "stored") || o.Since != "" || o.Tail >= 0
	switch {
	case len(o.Topics) == 0:
		return cmdline.Usagef("it needs TOPIC...")
	case cmdline.CountTrue(o.FromBeginning, c.position != "", o.Since != "", o.Tail >= 0) > 1:
		return cmdline.Usagef("--from-beginning, --offset, --since and --tail exclude each other")
	case o.Group != "" && (len(o.Partitions) > 0 || hasOwnStart):
		return cmdline.Usagef("--group cannot be combined with --partitions, --offset, --since or --tail; --from-beginning works for a new group")
	case o.Group == "" && c.position == "stored":
		return cmdline.Usagef("the position stored needs --group")
	case c.committed && c.uncommitted:
		return cmdline.Usagef("--read-committed and --read-uncommitted exclude each other")
	case c.proto.file == "" && c.proto.message != "":
		return cmdline.Usagef("--message needs --proto-file")
	case c.proto.file != "" && c.raw:
		return cmdline.Usagef("--proto-file and --raw exclude each other")
	case c.position != "":
		if err := startAt(o, c.position); err != nil {
			return err
		}
	}
	return c.parseSearch(hasOwnStart)
}

// isolation chooses which records of transactions are printed. Without a flag, an aborted record appears only with a mark, for which
// text has no place. A member of a group that follows new records cannot mark them either, and produce would reject its lines after
// the group has committed their offsets.
func (c *consumeFlags) isolation(output string) recordio.Isolation {
	switch {
	case c.committed:
		return recordio.ReadCommitted
	case c.uncommitted, output == "json" && c.options.Group == "":
		return recordio.ReadUncommitted
	}
	return recordio.AwaitCommitted
}

func (c *consumeFlags) run(e *env, topics []string) error {
	if err := c.parse(topics); err != nil {
		return err
	}
	c.options.Isolation = c.isolation(e.output)
	if c.keys && c.keySeparator == nil {
		c.keySeparator = new("\t")
	}
	write, err := c.formatter(e.output)
	if err != nil {
		return err
	}
	file, err := c.proto.read()
	if err != nil {
		return err
	}
	schemas, err := newSchemaSource(e, c.registry)
	if err != nil {
		return err
	}
	if _, isFile := e.Stderr.(*os.File); !isFile && session.TerminalOf(e.Stderr) == nil {
		mu := new(sync.Mutex)
		e.Stdout, e.Stderr = lockedWriter{mu, e.Stdout}, lockedWriter{mu, e.Stderr}
	}
	c.options.NewPrinter = func() *search.Printer { return c.newPrinter(schemas, file, write) }
	_, err = recordio.Consume(e.Env, c.options)
	return cmp.Or(err, schemas.failure())
}

// newPrinter returns a printer that shows keys and values with a schema as JSON. Without write it prints the lines of -o json,
// which have the bytes too, so that produce --json can write the same record.
func (c *consumeFlags) newPrinter(schemas *schemaSource, file *serde.ProtoFile, write func([]byte, *kgo.Record) []byte) *search.Printer {
	limits := search.Limits{BatchBytes: 1 << 30, HeaderBytes: math.MaxInt, JSONBytes: serde.MaxBytes}
	p := &search.Printer{Scanner: search.Scanner{Query: c.query, Limits: limits, File: file}}
	if !c.raw {
		p.CodecOf = schemas.newLookup()
	}
	showsKeys := write == nil || c.keySeparator != nil || strings.Contains(c.format, "%k")
	var shown kgo.Record
	p.Append = func(b []byte, r *kgo.Record) ([]byte, error) {
		var key records.Decoded
		if showsKeys {
			key = schemas.decode(p, r, false)
		}
		value := schemas.decode(p, r, true)
		if write == nil {
			return records.AppendJSON(b, r, c.options.PartitionCounts[r.Topic], key, value), schemas.failure()
		}
		shown = *r
		if key.JSON != nil {
			shown.Key = key.JSON
		}
		if value.JSON != nil {
			shown.Value = value.JSON
		}
		return write(b, &shown), schemas.failure()
	}
	return p
}

// formatter returns a function that formats a record and appends it to a buffer, or nil for -o json.
func (c *consumeFlags) formatter(output string) (func([]byte, *kgo.Record) []byte, error) {
	hasSeparators := c.keySeparator != nil || c.delimiter != nil
	switch {
	case hasSeparators && (c.format != "" || output == "json"):
		return nil, cmdline.Usagef("--keys, --key-separator and --delimiter cannot be combined with --format or -o json")
	case output == "json" && c.format != "":
		return nil, cmdline.Usagef("--format and -o json exclude each other")
	case output == "json":
		return nil, nil
	case c.format == "":
		delimiter := *cmp.Or(c.delimiter, new("\n"))
		return func(b []byte, r *kgo.Record) []byte {
			if c.keySeparator != nil {
				b = append(append(b, r.Key...), *c.keySeparator...)
			}
			return append(append(b, r.Value...), delimiter...)
		}, nil
	}
	format, err := recordio.ParseFormat(c.format)
	if err != nil {
		return nil, cmdline.Usagef("--format: %v", err)
	}
	return format.Append, nil
}
