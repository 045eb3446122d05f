package cli

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/backup"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func restoreCommand() *command {
	var o backup.RestoreOptions
	var withACLs bool
	var replicas int32
	var registry string
	var key keyFlags
	return &command{
		name: "restore", args: "DIR [TOPIC...]", minArgs: 1, maxArgs: -1, summary: "restore a backup made by `barnabas backup`, or chosen topics from it",
		detail: `
Without --execute it checks the backup, asks the cluster, and shows what it would do. Nothing in the cluster is deleted.
An existing topic keeps its settings. It must be empty or begin with the records of the backup, so an interrupted
restore goes on when it is run again. Offsets start at 0 again, and groups resume at the same records. A group
gets the saved settings that it lacks. Schemas keep their ids. If you name topics, ACLs, quotas, broker settings and the
settings of other groups are not restored. The cluster's own audit topic is left out; --as restores its records.
` + retentionDetail + `
A program that stores offsets itself, such as Flink, Spark or Iceberg's sink, can skip restored records.`,
		previews: true,
		flags: func(f *cmdline.FlagSet) {
			f.String(&o.As, "as", 0, "NAME", "restore one topic under this name, without the offsets of its groups")
			f.NotEmpty()
			f.Int32(&replicas, "replication-factor", 0, "N", "replication factor of new topics (default: as in the backup)")
			f.Bool(&withACLs, "acls", 0, "create the ACLs of the backup; read them in the dry run first, because a backup is not signed")
			f.Bool(&o.NoACLs, "no-acls", 0, "leave the ACLs of the backup out")
			f.Bool(&o.NoSchemas, "no-schemas", 0, "write records without their schemas, whatever their ids mean in this cluster")
			addRetentionFlags(f, &o.Retention)
			addRegistryFlag(f, &registry)
			key.addTo(f, "a file with the key of an encrypted backup")
		},
		run: func(e *env, args []string) (err error) {
			o.Topics = args[1:]
			o.Replicas = int16(replicas)
			switch {
			case replicas < 0 || replicas != int32(o.Replicas):
				return cmdline.Usagef("a topic cannot have %d replicas", replicas)
			case withACLs && (o.NoACLs || len(o.Topics) > 0):
				return cmdline.Usagef("--acls cannot be combined with --no-acls or with topics")
			}
			if err := cmdline.CheckNotURL(args[0]); err != nil {
				return err
			}
			if o.Keys, err = key.read(e.Ctx); err != nil {
				return err
			}
			dir, err := os.OpenRoot(args[0])
			if err != nil {
				return err
			}
			defer dir.Close() //nolint:errcheck // read only
			target, err := e.backupCluster(registry)
			if err != nil {
				return err
			}
			defer target.Client.Close()
			plan, err := backup.PlanRestore(e.Ctx, target, dir, o)
			if err != nil {
				return backupFailure(err)
			}
			return e.restore(plan, withACLs)
		},
	}
}

// restore shows a plan or executes it.
func (e *env) restore(plan *backup.Plan, withACLs bool) error {
	e.printWarnings(plan.Warnings)
	var unconfirmed error
	if len(plan.ACLs) > 0 && !withACLs {
		unconfirmed = &session.Failure{What: "nothing was changed", Why: "the backup has " + ops.FormatCount(len(plan.ACLs), "ACL") + " that the cluster lacks",
			Advice: "A backup is not signed, so read the list. Then add --acls to create them, or --no-acls to leave them out."}
	}
	if !e.execute || unconfirmed != nil {
		shown := e.showChange(plan.Report, func(w io.Writer) { writeRestoreReport(w, &plan.Report, "would restore") }, unconfirmed == nil)
		return errors.Join(shown, unconfirmed, backupFailure(backup.IncompleteError("the restore would lack", plan.Lacks)))
	}
	done, err := plan.Execute(e.Ctx)
	e.printWarnings(done.Warnings)
	verb := "restored"
	if !done.IsComplete {
		verb = "restored only"
		defer fmt.Fprintln(e.Stderr, "barnabas: the restore is not complete; the same command goes on where it has stopped")
	}
	shown := e.show(done, func(w io.Writer) { writeRestoreReport(w, &done, verb) })
	return errors.Join(shown, backupFailure(errors.Join(err, backup.IncompleteError("the restore lacks", plan.Lacks))))
}

// writeRestoreReport prints each change of a restore, and a summary that begins with the verb.
func writeRestoreReport(w io.Writer, r *backup.Report, verb string) {
	for _, a := range r.ACLs {
		printLine(w, "ACL: %s", ops.FormatACL(a.Binding()))
	}
	for _, q := range r.Quotas {
		var entity []string
		for _, kind := range slices.Sorted(maps.Keys(q.Entity)) {
			name := "<default>"
			if q.Entity[kind] != nil {
				name = *q.Entity[kind]
			}
			entity = append(entity, kind+"="+name)
		}
		for _, key := range slices.Sorted(maps.Keys(q.Values)) {
			printLine(w, "quota: %s %s=%.15g", strings.Join(entity, ","), key, q.Values[key])
		}
	}
	for _, key := range slices.Sorted(maps.Keys(r.Settings)) {
		printLine(w, "setting: %s=%s", key, r.Settings[key])
	}
	writeGroupSettings(w, r.GroupSettings)
	writeSchemas(w, r.Schemas)
	writeRetention(w, r.Topics)
	t := newTable("TOPIC", ">PARTITIONS", ">RECORDS", ">GROUPS", "NOTE")
	var created, records int
	for _, topic := range r.Topics {
		if topic.WithRecords {
			note := textIf(topic.Present > 0, ops.FormatCount(int(topic.Present), "record")+" already there")
			t.addRow(topic.Topic, formatNumber(topic.Partitions), formatNumber(topic.Records), formatNumber(topic.Groups), note)
		}
		created += cmdline.CountTrue(topic.Created)
		records += int(topic.Records)
	}
	t.writeOr(w)
	printLine(w, "%s %s; %s, %s, %s", verb, ops.FormatCount(records, "record"), ops.FormatCount(created, "new topic"),
		ops.FormatCount(len(r.Schemas), "schema"), clusterConfigText(&r.ClusterConfig))
	fmt.Fprint(w, passwordUsersLine(r.Users))
}

func writeGroupSettings(w io.Writer, byGroup map[string]map[string]string) {
	for _, group := range slices.Sorted(maps.Keys(byGroup)) {
		for _, key := range slices.Sorted(maps.Keys(byGroup[group])) {
			printLine(w, "setting of group %s: %s=%s", group, key, byGroup[group][key])
		}
	}
}

func writeSchemas(w io.Writer, schemas []backup.Schema) {
	for _, s := range schemas {
		fmt.Fprintf(w, "schema: %s version %d, id %d\n", session.EscapeControls(s.Subject), s.Version, s.ID)
	}
}
