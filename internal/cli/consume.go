package cli

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/recordio"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/twmb/franz-go/pkg/kgo"
)

func consumeCommand() *command {
	o := recordio.ConsumeOptions{Tail: -1, Max: -1}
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
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&o.FromBeginning, "from-beginning", 0, "start at the first record")
			f.Add("offset", 0, "N", "start at this offset; -N starts N records before the end", cmdline.OptionalInt64(&o.Offset))
			f.String(&o.Since, "since", 0, "TIME", "start at the first record at or after this time (2026-01-31T12:00:00Z, milliseconds, -1h)")
			f.Int64(&o.Tail, "tail", 0, "N", "start N records before the end of each partition")
			f.String(&partitions, "partitions", 'p', "0,3,5-7", "only these partitions")
			f.String(&o.Group, "group", 'g', "GROUP", "consume as a member of this group, and commit offsets")
			f.SetCompletion("group")
			f.Int64(&o.Max, "max", 'n', "N", "stop after N records")
			f.Bool(&o.Exit, "exit", 'e', "stop at the current end of the topic")
			f.Duration(&o.Wait, "wait", 'w', "DURATION", "stop after this time without new records")
			f.String(&format, "format", 'f', "FORMAT", "output format of a record, with the placeholders above")
			f.Bool(&keys, "keys", 'k', "print the key and a tab before each value")
			f.Bool(&o.ReadCommitted, "read-committed", 0, "exclude records of open and aborted transactions")
			f.Bool(&raw, "raw", 0, "do not decode keys and values with their schemas")
			addRegistryFlag(f, &registry)
		},
		run: func(e *env, args []string) error {
			o.Topics = args
			var err error
			if o.Partitions, err = cmdline.PartitionList(partitions); err != nil {
				return err
			}
			if cmdline.CountTrue(o.FromBeginning, o.Offset != nil, o.Since != "", o.Tail >= 0) > 1 {
				return cmdline.Usagef("--from-beginning, --offset, --since and --tail exclude each other")
			}
			if o.Group != "" && (len(o.Partitions) > 0 || o.Offset != nil || o.Since != "" || o.Tail >= 0) {
				return cmdline.Usagef("--group cannot be combined with --partitions, --offset, --since or --tail; --from-beginning works for a new group")
			}
			if keys {
				if format != "" || e.output == "json" {
					return cmdline.Usagef("--keys cannot be combined with --format or -o json")
				}
				format = `%k\t%v\n`
			}
			write, err := e.recordFormatter(format)
			if err != nil {
				return err
			}
			if !raw {
				schemas := &schemaDecoder{e: e, url: cmp.Or(registry, e.Getenv("BARNABAS_REGISTRY"))}
				write = schemas.wrapOutput(write, e.output == "json" || strings.Contains(format, "%k"))
			}
			_, err = recordio.Consume(e.Env, o, write)
			return err
		},
	}
}

// recordFormatter returns a function that formats a record and appends it to a buffer.
func (e *env) recordFormatter(format string) (func([]byte, *kgo.Record) ([]byte, error), error) {
	switch {
	case e.output == "json" && format != "":
		return nil, cmdline.Usagef("--format and -o json exclude each other")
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
		return nil, cmdline.Usagef("--format: %v", err)
	}
	return func(b []byte, r *kgo.Record) ([]byte, error) { return f.AppendRecord(b, r), nil }, nil
}
