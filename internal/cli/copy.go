package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/backup"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/profile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// copyFlags are the flags of copy.
type copyFlags struct {
	options                  backup.CopyOptions
	from, to                 string
	fromConfig, toConfig     string
	fromRegistry, toRegistry string
	since                    string
	replicas                 int32
	dryRun                   bool
}

func copyCommand() *command {
	c := copyFlags{options: backup.CopyOptions{Max: -1}, replicas: -1}
	return &command{
		name: "copy", args: "TOPIC...", minArgs: 1, maxArgs: -1, summary: "copy topics to another cluster for testing",
		detail: `
Each TOPIC is a name or a pattern such as 'orders*'. Topics are created with the same partitions and settings, each
record keeps its partition, key, headers and timestamp, and schemas keep their ids. Only committed records are copied.
All of them are read and checked before the first is written. Offsets start at 0 in the copy; with --groups, consumer
groups and share groups resume there at the same records, and get the settings that they lack. A target topic that
already has records is rejected, unless --append is given. The target's audit topic is left out.
` + retentionDetail + `
The exit code is 1 if the copy lacks something: records behind a transaction that stays open for --timeout, records that
retention has deleted during the copy, topics that match a pattern and that the user may not see, or a part of a group.
A program that stores offsets itself, such as Flink, Spark or Iceberg's sink, can skip records in the copy.
  barnabas copy --from prod:9092 --to localhost:9092 'orders*' --since -1d --max 10000`,
		complete: []string{"topic"},
		flags: func(f *cmdline.FlagSet) {
			f.String(&c.from, "from", 0, "PROFILE|HOST:PORT,...", "source cluster (default: --bootstrap-server)")
			f.SetCompletion("profile")
			f.String(&c.to, "to", 0, "PROFILE|HOST:PORT,...", "target cluster")
			f.SetCompletion("profile")
			f.String(&c.fromConfig, "from-config", 0, "FILE", "client properties file for the source cluster (default: --command-config)")
			f.String(&c.toConfig, "to-config", 0, "FILE", "client properties file for the target cluster")
			f.String(&c.fromRegistry, "from-registry", 0, "URL", "schema registry of the source (default: $BARNABAS_REGISTRY, or the cluster's own)")
			f.String(&c.toRegistry, "to-registry", 0, "URL", "schema registry of the target (default: the cluster's own)")
			f.String(&c.since, "since", 0, "TIME", "only records at or after this time (2026-01-31T12:00:00Z, milliseconds, -1h, -1d)")
			f.NotEmpty()
			f.Int64(&c.options.Max, "max", 'n', "N", "only the newest N records of each partition, at most")
			f.Bool(&c.options.Groups, "groups", 0, "copy the offsets and settings of consumer groups and share groups too")
			f.Bool(&c.options.Append, "append", 0, "write to topics that have records already")
			f.Bool(&c.options.NoSchemas, "no-schemas", 0, "write records without their schemas, whatever their ids mean in the target")
			f.Bool(&c.options.InClear, "in-clear", 0, "copy an encrypted topic also to an existing one that is not encrypted")
			f.Int32(&c.replicas, "replication-factor", 0, "N", "replication factor of new topics (default: the target cluster's default)")
			addRetentionFlags(f, &c.options.Retention)
			f.Bool(&c.dryRun, "dry-run", 0, "check everything and show what would be copied, but write nothing")
		},
		run: func(e *env, args []string) error {
			if err := c.parse(args); err != nil {
				return err
			}
			return c.run(e)
		},
	}
}

// parse completes c.options.
func (c *copyFlags) parse(topics []string) (err error) {
	o := &c.options
	o.Topics = topics
	o.Replicas = int16(c.replicas)
	if c.to == "" {
		return cmdline.Usagef("--to is required: the profile or the address of the target cluster")
	}
	if c.replicas < -1 || c.replicas != int32(o.Replicas) {
		return cmdline.Usagef("a topic cannot have %d replicas", c.replicas)
	}
	if c.since != "" {
		if o.Since, err = ops.ParseMoment(c.since, time.Now()); err != nil {
			return cmdline.Usagef("--since: %v", err)
		}
	}
	return nil
}

func (c *copyFlags) run(e *env) error {
	// An address without a port could be a misspelled profile, so it needs one as soon as there are profiles.
	profiles, err := profile.NewStore(e.Getenv).Names()
	isProfile := func(name string) bool {
		return name != "" && !strings.ContainsAny(name, ":,") && (len(profiles) > 0 || err != nil)
	}
	toFlags := &session.ConnectionFlags{HasAddress: true}
	if isProfile(c.to) {
		toFlags = &session.ConnectionFlags{Profile: c.to, HasLogin: c.toConfig != ""}
	}
	if isProfile(c.from) {
		if e.Flags.Profile != "" || e.Flags.HasAddress {
			return cmdline.Usagef("a profile in --from cannot be combined with --profile or --bootstrap-server")
		}
		e.Flags.Profile, c.from = c.from, ""
	}
	e.Bootstrap = cmp.Or(c.from, e.Bootstrap)
	e.CommandConfig = cmp.Or(c.fromConfig, e.CommandConfig)
	e.Flags.HasAddress = e.Flags.HasAddress || c.from != ""
	e.Flags.HasLogin = e.Flags.HasLogin || c.fromConfig != ""
	source, err := e.backupCluster(c.fromRegistry)
	if err != nil {
		return err
	}
	defer source.Client.Close()
	getenv := func(name string) string {
		if name == "BARNABAS_REGISTRY" { // it names the registry of the source
			return ""
		}
		return e.Getenv(name)
	}
	to := &env{Env: &session.Env{Ctx: e.Ctx, Network: e.Network, Stdin: e.Stdin, Stdout: e.Stdout, Stderr: e.Stderr, Getenv: getenv,
		Timeout: e.Timeout, HasTimeout: e.HasTimeout, Bootstrap: c.to, CommandConfig: c.toConfig, Flags: toFlags}, output: e.output}
	target, err := to.backupCluster(c.toRegistry)
	if err != nil {
		return err
	}
	defer target.Client.Close()
	plan, err := backup.PlanCopy(e.Ctx, source, target, c.options)
	if err != nil {
		return backupFailure(err)
	}
	e.printWarnings(plan.Warnings)
	report, lead := plan.Report, "the copy lacks"
	if c.dryRun {
		lead = "the copy would lack"
		defer fmt.Fprintln(e.Stderr, "nothing was changed: leave out --dry-run to copy")
	} else {
		report, err = plan.Execute(e.Ctx)
		e.printWarnings(report.Warnings)
	}
	shown := e.show(report.Topics, func(w io.Writer) { writeCopyReport(w, &report) })
	return errors.Join(shown, backupFailure(errors.Join(err, backup.IncompleteError(lead, plan.Lacks))))
}

func writeCopyReport(w io.Writer, r *backup.Report) {
	writeGroupSettings(w, r.GroupSettings)
	writeSchemas(w, r.Schemas)
	writeRetention(w, r.Topics)
	t := newTable("TOPIC", ">PARTITIONS", ">RECORDS", ">GROUPS")
	for _, topic := range r.Topics {
		t.addRow(topic.Topic, formatNumber(topic.Partitions), formatNumber(topic.Records), formatNumber(topic.Groups))
	}
	t.writeTo(w)
}
