package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/cli/backup"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/sr"
)

func backupCommand() *command {
	var o backup.SaveOptions
	var noRecords bool
	var registry string
	var key keyFlags
	return &command{
		name: "backup", args: "DIR [TOPIC...]", minArgs: 1, maxArgs: -1, summary: "save the metadata of a cluster, and the records of chosen topics, in a directory",
		detail: `
It saves all topics with their settings, the ACLs, the quotas, and the settings of groups and for all brokers. For each
TOPIC, which is a name or a pattern such as 'orders*', it also saves the committed records, their schemas, and the
offsets of consumer groups and share groups. Clients keep running. All offsets are read before any record, so after a
restore an application can repeat the work that it did during the backup. Passwords cannot be saved. DIR must be a new
or empty directory on this machine.

The exit code is 1 if the backup lacks something, such as a partition that cannot be read, records that retention has
deleted during the backup, or topics that the user may not see. It waits up to --timeout for an open transaction. Each
lack is named, and the rest can be restored.`,
		complete: []string{"", "topic"},
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&noRecords, "no-records", 0, "save only the metadata; needed if no TOPIC is named")
			f.Bool(&o.NoSchemas, "no-schemas", 0, "do not save the schemas of the records")
			addRegistryFlag(f, &registry)
			key.addTo(f, "encrypt the backup with the first key of this file; needed for encrypted topics")
		},
		run: func(e *env, args []string) (err error) {
			if o.Topics = args[1:]; noRecords != (len(o.Topics) == 0) {
				return cmdline.Usagef("either name the topics whose records are saved ('*' for all), or give --no-records")
			}
			if err := cmdline.CheckNotURL(args[0]); err != nil {
				return err
			}
			if o.Keys, err = key.read(e.Ctx); err != nil {
				return err
			}
			source, err := e.backupCluster(registry)
			if err != nil {
				return err
			}
			defer source.Client.Close()
			m, warnings, err := backup.Save(e.Ctx, source, args[0], o)
			if err != nil {
				return backupFailure(err)
			}
			e.printWarnings(warnings)
			shown := e.show(m, func(w io.Writer) { writeManifest(w, m) })
			if len(m.Lacks) == 0 {
				return shown
			}
			return errors.Join(shown, backupFailure(backup.IncompleteError("the backup lacks", m.Lacks)),
				&session.Failure{What: "the backup is not complete", Why: "all that it has can be restored"})
		},
	}
}

// backupCluster returns the cluster of e, with the registry at a URL or else its own. The caller closes the client.
func (e *env) backupCluster(registryURL string) (*backup.Cluster, error) {
	client, err := e.Connect()
	if err != nil {
		return nil, err
	}
	registry := sync.OnceValues(func() (*sr.Client, error) {
		registry, err := e.registryClient(registryURL)
		if errors.Is(err, errNoRegistry) {
			return nil, nil
		}
		return registry, err
	})
	cluster := &backup.Cluster{Client: client, Timeout: e.Timeout, Registry: registry, ShowProgress: e.ShowProgress}
	if e.HasTimeout {
		cluster.WriteTimeout = e.Timeout
	}
	return cluster, nil
}

// backupFailure turns the errors of package backup into failures.
func backupFailure(err error) error {
	var all []error
	for _, one := range session.FlattenErrors(err) {
		if b, ok := errors.AsType[*backup.Error](one); ok {
			one = &session.Failure{What: session.EscapeControls(b.What), Why: session.EscapeControls(b.Why), Advice: b.Advice, RequestErr: b.Err}
		}
		all = append(all, one)
	}
	return errors.Join(all...)
}

func (e *env) printWarnings(warnings []string) {
	printEach(e.Stderr, "barnabas: warning: ", warnings)
}

// writeManifest prints a summary of a backup.
func writeManifest(w io.Writer, m *backup.Manifest) {
	t := newTable("TOPIC", ">PARTITIONS", ">RECORDS", ">GROUPS", ">SCHEMAS")
	for _, topic := range m.Topics {
		if topic.File != "" {
			t.addRow(topic.Name, formatNumber(topic.Partitions), formatNumber(topic.Records), formatNumber(topic.Groups()), formatNumber(len(topic.Schemas)))
		}
	}
	t.writeOr(w)
	if m.OperatorKey != "" {
		fmt.Fprintln(w, "encrypted: a restore needs the key", m.OperatorKey)
	}
	fmt.Fprintf(w, "%s, %d of them with records; %s\n%s",
		ops.FormatCount(len(m.Topics), "topic"), len(t.rows), clusterConfigText(&m.ClusterConfig), passwordUsersLine(m.Users))
}

func clusterConfigText(c *backup.ClusterConfig) string {
	return fmt.Sprintf("%s, %s, %s for all brokers", ops.FormatCount(len(c.ACLs), "ACL"),
		ops.FormatCount(len(c.Quotas), "quota"), ops.FormatCount(len(c.Settings), "setting")) +
		textIf(len(c.GroupSettings) > 0, ", settings of "+ops.FormatCount(len(c.GroupSettings), "group"))
}

// passwordUsersLine returns a line that names the users, or "" if there are none.
func passwordUsersLine(users []backup.User) string {
	var names []string
	for _, u := range users {
		names = append(names, u.User)
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	return "the backup has no passwords of these users: " + session.EscapeControls(strings.Join(slices.Compact(names), ", ")) + "\n"
}
