package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/mirrorctl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

func mirrorCommand() *command {
	return &command{name: "mirror", summary: "copy topics of another cluster with the same offsets, and switch to the copy", sub: []*command{
		mirrorCreateCommand(), mirrorListCommand(), mirrorDescribeCommand(),
		mirrorChangeCommand(metadata.PauseMirror, "paused", "stop copying for a while"),
		mirrorChangeCommand(metadata.ResumeMirror, "resumed", "go on copying after a pause"),
		mirrorPromoteCommand(), mirrorFailoverCommand(), mirrorUndoCommand(), mirrorSchemasCommand(),
		mirrorChangeCommand(metadata.DeleteMirror, "deleted", "remove a mirror whose topics are all writable, with its login; the topics stay"),
	}}
}

// mirrorFlags are the flags of the commands that show a plan first.
type mirrorFlags struct {
	execute bool
	wait    time.Duration
	exclude []string
}

func (m *mirrorFlags) addTo(f *cmdline.FlagSet) {
	m.wait = 5 * time.Minute
	f.Strings(&m.exclude, "exclude", 0, "TOPIC", "name or pattern of topics to leave out; may be repeated")
	f.Bool(&m.execute, "execute", 'x', ExecuteUsage)
	f.Duration(&m.wait, "wait", 0, "DURATION", "how long to wait for each step")
}

// selection returns the patterns of the arguments and of --exclude.
func (m *mirrorFlags) selection(topics []string) mirrorctl.Selection {
	all := slices.Clone(topics)
	for _, pattern := range m.exclude {
		all = append(all, "!"+pattern)
	}
	return all
}

func addSaveFlags(f *cmdline.FlagSet, o *mirrorctl.SaveOptions) {
	f.String(&o.Dir, "save-to", 0, "DIRECTORY", "where to save the records that this cluster gives up")
	f.NotURL()
	f.Bool(&o.InClear, "save-in-clear", 0, "save the records of encrypted topics too, although the files are not encrypted")
}

func addAcceptFlag(f *cmdline.FlagSet, accepted *mirrorctl.Accepted) {
	f.Strings((*[]string)(accepted), "accept", 0, "NAME", "name or pattern of the topics and groups in which the clusters may differ; may be repeated")
}

// withMirror calls fn with a client for the mirror of a name, and with its status. Without a name, fn gets the status of all.
func (e *env) withMirror(verb, name string, wait time.Duration, fn func(*mirrorctl.Client, []mirrorapi.Report) error) error {
	cl, err := e.Connect()
	if err != nil {
		return err
	}
	defer cl.Close()
	c := &mirrorctl.Client{Kafka: cl, Name: name, Timeout: e.Timeout, Wait: wait,
		Waiting: func(reason error) { fmt.Fprintln(e.Stderr, "waiting:", session.EscapeControls(reason.Error())) }}
	all, err := c.Status(e.Ctx)
	all = slices.DeleteFunc(all, func(r mirrorapi.Report) bool { return name != "" && r.Name != name })
	if err == nil && len(all) == 0 && name != "" && verb != "create" {
		err = errors.New("it does not exist")
	}
	if err == nil {
		err = fn(c, all)
	}
	if err != nil {
		return session.WrapFailure(err, "cannot %s", strings.TrimSpace(verb+" the mirror "+name))
	}
	return nil
}

// mirrorCreateFlags are the flags of mirror create.
type mirrorCreateFlags struct {
	mirrorFlags
	command          mirrorctl.Command
	fromConfig, rate string
	named            metadata.MirrorOptions // on the command line
	replicas         int32
	refresh          time.Duration
	save             mirrorctl.SaveOptions
}

func mirrorCreateCommand() *command {
	c := mirrorCreateFlags{replicas: -1, refresh: 5 * time.Second, rate: "0"}
	m := &c.command.Mirror
	return &command{
		name: "create", args: "NAME [TOPIC...]", minArgs: 1, maxArgs: -1, summary: "begin to copy topics of another cluster into this one, or change a mirror",
		detail: `
Each TOPIC is a name or a pattern such as 'orders*'. Later topics that match are copied too. A name that begins with an
underscore needs a pattern that begins with one, and _schemas must be named in full. The brokers connect to the source,
where their user needs Read, Describe and DescribeConfigs on the topics, and Describe and DescribeConfigs on the groups.
Files that --from-config names must be on every broker.
All changes of mirrors need Alter, AlterConfigs and DescribeConfigs on this cluster.
With --replace, a mirror keeps the options that you do not name. TOPIC replaces its patterns and exclusions, and brings
deleted copies back. Without TOPIC, --exclude is added to them. An empty value clears --ignore or --positions.

  barnabas mirror create old --from old-1:9092 --from-config old.properties 'orders*' --execute
  barnabas mirror create old --replace --rate 50MB --execute`,
		flags: func(f *cmdline.FlagSet) {
			f.String(&m.From, "from", 0, "HOST:PORT,...", "source cluster")
			f.NoteGiven(&c.named.From)
			f.String(&c.fromConfig, "from-config", 0, "FILE", "client properties with which the brokers log in to the source")
			f.NotEmpty()
			f.NoteGiven(&c.named.Login)
			f.Strings(&m.Groups, "group", 0,
				"GROUP", "name or pattern of the groups whose offsets are copied (default: all), !GROUP to leave some out, or '!*' for none; may be repeated")
			f.NoteGiven(&c.named.Groups)
			f.Strings(&m.Positions, "positions", 0, "TOPIC",
				"name or pattern of further topics in which programs keep their position, or !TOPIC for one that only has such a name; may be repeated")
			f.NoteGiven(&c.named.Positions)
			f.Strings(&m.Ignored, "ignore", 0, "TOPIC",
				"name or pattern of topics for which offsets do not wait, so a job that writes there may skip work after a failover; may be repeated")
			f.NoteGiven(&c.named.Ignored)
			f.Bool(&m.ACLs, "acls", 0, "copy the ACLs that apply to these topics and groups")
			f.NoteGiven(&c.named.ACLs)
			f.Int32(&c.replicas, "replication-factor", 0, "N", "replication factor of new topics (default: as at the source, if there are enough brokers)")
			f.NoteGiven(&c.named.ReplicationFactor)
			f.String(&c.rate, "rate", 0, "SIZE", "bytes that each broker may fetch in a second, such as 50MB; 0 is no limit")
			f.NoteGiven(&c.named.Rate)
			f.Duration(&c.refresh, "refresh", 0, "DURATION", "how often the source is asked for new topics and for offsets of groups")
			f.NoteGiven(&c.named.Refresh)
			f.Bool(&c.command.Replace, "replace", 0, "change the named options of an existing mirror")
			f.Bool(&c.command.Reverse, "reverse", 0, "fail back: topics that the source has taken over from this cluster become its copies")
			addSaveFlags(f, &c.save)
			addAcceptFlag(f, &c.command.Accept)
			c.addTo(f)
		},
		run: func(e *env, args []string) error {
			if err := c.parse(args[1:]); err != nil {
				return err
			}
			return e.withMirror("create", args[0], c.wait, func(client *mirrorctl.Client, old []mirrorapi.Report) error {
				if err := c.completeGroups(old); err != nil {
					return err
				}
				return c.run(e, client)
			})
		},
	}
}

func (c *mirrorCreateFlags) parse(topics []string) (err error) {
	m := &c.command.Mirror
	c.command.Op, c.command.ValidateOnly = metadata.PutMirror, !c.execute
	c.command.InClear = c.save.InClear
	m.Topics = c.selection(topics)
	m.ReplicationFactor, m.RefreshMs = int16(c.replicas), c.refresh.Milliseconds()
	isEmpty := func(pattern string) bool { return pattern == "" }
	m.Ignored, m.Positions = slices.DeleteFunc(m.Ignored, isEmpty), slices.DeleteFunc(m.Positions, isEmpty)
	c.named.Topics = len(topics) > 0
	if c.command.Replace {
		c.command.Keeps = c.named.Others()
	}
	switch {
	case len(topics) == 0 && (!c.command.Replace || c.command.Reverse):
		return cmdline.Usagef("name the topics to copy, such as '*'")
	case m.From == "" && !c.command.Keeps.From:
		return cmdline.Usagef("--from is required: the address of the source cluster")
	case int32(m.ReplicationFactor) != c.replicas:
		return cmdline.Usagef("a topic cannot have %d replicas", c.replicas)
	case c.command.Reverse && c.execute && c.save.Dir == "", !c.command.Reverse && c.save != mirrorctl.SaveOptions{}:
		return cmdline.Usagef("--reverse and --save-to need each other")
	case !c.command.Reverse && len(c.command.Accept) > 0:
		return cmdline.Usagef("--accept needs --reverse")
	}
	if m.BytesPerSecond, err = parseMirrorRate(c.rate); err == nil && c.fromConfig != "" {
		m.Client, err = session.ReadProperties(c.fromConfig)
	}
	return err
}

// completeGroups applies the default of --group. old has the mirror that is replaced, if there is one.
func (c *mirrorCreateFlags) completeGroups(old []mirrorapi.Report) error {
	m := &c.command.Mirror
	keepsACLs := c.command.Keeps.ACLs && len(old) > 0 && old[0].ACLs
	switch {
	case slices.Contains(m.Groups, "!*"):
		m.Groups = nil
	case slices.ContainsFunc(m.Groups, func(pattern string) bool { return !strings.HasPrefix(pattern, "!") }):
	case m.ACLs, keepsACLs && c.named.Groups:
		return cmdline.Usagef("--acls needs a --group that does not begin with '!', or --group '!*': " +
			"the source decides who may use the groups that match, also this cluster's own")
	default:
		m.Groups = append([]string{"*"}, m.Groups...)
	}
	return nil
}

func parseMirrorRate(text string) (int64, error) {
	rate, err := ops.ParseQuotaValue("mirror_byte_rate", text)
	if err != nil || (rate != 0 && !(rate >= 1 && rate < 1<<62)) {
		return 0, cmdline.Usagef("%q is no rate, such as 50MB", text)
	}
	return int64(rate), nil
}

func (c *mirrorCreateFlags) run(e *env, client *mirrorctl.Client) error {
	if c.execute {
		if err := c.save.Check(); err != nil {
			return err
		}
	}
	r, err := client.Send(e.Ctx, c.command)
	if err != nil && !slices.ContainsFunc(r.Differences, isUnaccepted) {
		return err
	}
	if c.command.Mirror.ChangesOnlyPace(c.command.Keeps) {
		return e.showMirrorResult(r, writeMirrorCreation, c.execute, "changed the mirror "+r.Name, nil, err)
	}
	if c.command.Reverse && !c.execute {
		r.Notes = append(r.Notes, e.describeGroupsBeyond(client, r, true)...)
	}
	logs := e.logFactsFor(client, r, !c.execute)
	if len(r.Skipped) > 0 {
		err = errors.New("some topics cannot be copied: fix that, or leave them out with --exclude")
	} else if err == nil && c.execute && c.command.Reverse {
		var givenUp mirrorapi.Report
		if givenUp, err = client.FinishReversal(e.Ctx, mirrorctl.FailbackOptions{SaveOptions: c.save, Accept: c.command.Accept}); err != nil {
			err = fmt.Errorf("it exists, and the same command with --replace finishes the failback: %w", err)
		}
		r.Notes = append(r.Notes, givenUp.Notes...)
		r.TopicStates = withPartitionsOf(r.TopicStates, givenUp.TopicStates)
	}
	if err == nil && c.execute {
		if err = client.AwaitTopics(e.Ctx, nil); err != nil {
			err = fmt.Errorf("it exists and keeps trying, but %w", err)
		}
	}
	write := func(w io.Writer, r mirrorapi.Report) {
		writeMirrorCreation(w, r)
		if c.command.Reverse {
			writeGivenUp(w, r.TopicStates, logs)
		}
	}
	return e.showMirrorResult(r, write, c.execute, mirrorActivity(r), c.obstacle(r), err)
}

// obstacle returns the reason why --execute would reject a plan, or nil.
func (c *mirrorCreateFlags) obstacle(r mirrorapi.Report) error {
	switch {
	case !c.command.Reverse:
		return nil
	case c.save.Dir == "":
		return errors.New("--reverse needs --save-to")
	}
	return mirrorctl.CheckFailback(r, c.command.Accept, c.save)
}

// withPartitionsOf replaces the estimates in the plan of a failback with the truncations that were executed.
func withPartitionsOf(planned, executed []mirrorapi.Topic) []mirrorapi.Topic {
	led := map[string][]mirrorapi.Partition{}
	for _, t := range executed {
		led[t.Name] = t.Led
	}
	for i, t := range planned {
		planned[i].Led = led[t.Name]
	}
	return planned
}

func mirrorListCommand() *command {
	return &command{
		name: "list", summary: "show one line for each mirror: its topics, its lag and its problems",
		run: func(e *env, _ []string) error {
			return e.withMirror("describe", "", 0, func(_ *mirrorctl.Client, all []mirrorapi.Report) error {
				sums := []mirrorapi.Summary{}
				for _, r := range all {
					sums = append(sums, r.Summary())
				}
				return e.show(sums, func(w io.Writer) { writeMirrorList(w, sums) })
			})
		},
	}
}

func mirrorDescribeCommand() *command {
	return &command{
		name: "describe", args: "[NAME]", maxArgs: 1, summary: "show the topics, the lag and the groups of one mirror or of all",
		run: func(e *env, args []string) error {
			return e.withMirror("describe", strings.Join(args, ""), 0, func(_ *mirrorctl.Client, all []mirrorapi.Report) error {
				return e.show(append([]mirrorapi.Report{}, all...), func(w io.Writer) { writeMirrors(w, all) })
			})
		},
	}
}

func mirrorChangeCommand(op metadata.MirrorOp, done, summary string) *command {
	return &command{name: string(op), destroys: op == metadata.DeleteMirror, args: "NAME", minArgs: 1, maxArgs: 1, summary: summary,
		run: func(e *env, args []string) error {
			return e.withMirror(string(op), args[0], 0, func(c *mirrorctl.Client, all []mirrorapi.Report) error {
				if _, err := c.Send(e.Ctx, mirrorctl.Command{MirrorChange: metadata.MirrorChange{Op: op}}); err != nil {
					return err
				}
				lines := []string{done + " the mirror " + c.Name}
				if op == metadata.ResumeMirror {
					lines = append(lines, mirrorActivity(all[0]))
				}
				return e.reportDone(map[string]string{"mirror": c.Name}, lines...)
			})
		}}
}

func mirrorSchemasCommand() *command {
	var from, fromConfig, to string
	return &command{
		name: "schemas", previews: true, args: "[SUBJECT...]", maxArgs: -1, summary: "copy schemas with their ids from a registry that has Confluent's API",
		detail: `
Each SUBJECT is a name or a pattern; the default is all. Nothing is copied if an id or a version means something else
here. The command copies once: run it again before a promotion. A mirror of the topic _schemas follows all the time.`,
		flags: func(f *cmdline.FlagSet) {
			f.String(&from, "from-registry", 0, "URL", "schema registry of the source")
			f.String(&fromConfig, "from-config", 0, "FILE", "client properties with the login and the trust store for it")
			f.String(&to, "registry", 0, "URL", "schema registry of this cluster (default: $BARNABAS_REGISTRY, or the cluster's own)")
		},
		run: func(e *env, args []string) error {
			if from == "" {
				return cmdline.Usagef("--from-registry is required")
			}
			other := &env{Env: &session.Env{Ctx: e.Ctx, Network: e.Network, Stderr: e.Stderr, Getenv: func(string) string { return "" },
				Timeout: e.Timeout, CommandConfig: fromConfig}}
			source, err := other.registryClient(from)
			if err != nil {
				return err
			}
			target, err := e.backupCluster(to)
			if err != nil {
				return err
			}
			defer target.Client.Close()
			schemas, err := target.CopySchemas(e.Ctx, source, func(subject string) bool { return len(args) == 0 || mirrorapi.Matches(args, subject) }, e.execute)
			if err != nil {
				return backupFailure(err)
			}
			t := newTable("SUBJECT", ">VERSION", ">ID")
			for _, s := range schemas {
				t.addRow(s.Subject, formatNumber(s.Version), formatNumber(s.ID))
			}
			return e.showChange(schemas, t.writeTo, true)
		},
	}
}
