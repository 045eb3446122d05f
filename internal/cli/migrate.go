package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/cli/migrate/kraft"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

// MigrateCommands returns `barnabas migrate plan` and `barnabas migrate check` for a cluster in KRaft mode. supported are the
// feature levels of this program's broker.
func MigrateCommands(s Streams, supported []metadata.FeatureRange) (plan, check *cobra.Command) {
	return migratePlanCommand(supported).build(s, nil), migrateCheckCommand(supported).build(s, nil)
}

func migratePlanCommand(supported []metadata.FeatureRange) *command {
	return &command{
		name: "plan", args: "[server.properties...]", maxArgs: -1, summary: "show the steps of a migration to Barnabas, and what will not work",
		detail: `
The command changes nothing. Brokers report their settings, but controllers do not: name the controllers' files to
have them checked too. The exit code is 0 if there is no obstacle and the next step can be taken now, and 4 if not.
With one server.properties that sets zookeeper.connect, it shows the progress of that cluster's migration, and the
next step; see 'barnabas migrate --help'.`,
		run: func(e *env, args []string) error {
			files, err := readSettingsFiles(args)
			if err != nil {
				return err
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				m, err := a.readMigration(ctx, supported)
				if err != nil {
					return err
				}
				p := m.Plan(files)
				return e.showVerdict(p, func(w io.Writer) { writeMigrationPlan(w, p) }, len(p.Obstacles) > 0 || !p.Next.Go)
			})
		},
	}
}

func migrateCheckCommand(supported []metadata.FeatureRange) *command {
	var wait time.Duration
	var o kraft.StepOptions
	return &command{
		name: "check", args: "BROKER|controllers", minArgs: 1, maxArgs: 1, summary: "say whether a broker, or the controllers, can be replaced now",
		detail: `
Run it before a broker of Apache Kafka is replaced by Barnabas, before a rollback, and before the controllers
are stopped. The command changes nothing. The exit code is 0 for go, and 4 for no go.
With a server.properties that sets zookeeper.connect as its argument, it waits for the next step of 'migrate plan'.`,
		flags: func(f *cmdline.FlagSet) {
			f.Duration(&wait, "wait", 'w', "DURATION", "wait up to this long for a go")
			f.Bool(&o.EmptyDisk, "empty-disk", 0, "the new broker starts without the data of the old one")
			f.Bool(&o.AllowUnavailable, "allow-unavailable", 0, "accept partitions that have too few replicas to stay available while the broker is down")
		},
		run: func(e *env, args []string) error {
			id, err := int32(-1), error(nil)
			if args[0] != "controllers" {
				if id, err = cmdline.ParseBrokerID(args[0]); err != nil {
					return err
				}
			}
			var v kraft.Verdict
			err = e.pollWithAdmin(watchInterval, wait, func(ctx context.Context, a *admin) (bool, error) {
				m, err := a.readMigration(ctx, supported)
				switch {
				case err != nil:
					return false, err
				case id < 0:
					v = m.CheckControllers()
				case m.Broker(id) == nil && m.Quorum.Role(id) == "":
					return false, planning.UnknownBroker(m.State, id)
				default:
					v = m.CheckBroker(id, o)
				}
				return v.Go, nil
			})
			if err != nil {
				return err
			}
			return e.showVerdict(v, func(w io.Writer) { writeVerdict(w, v) }, !v.Go)
		},
	}
}

func writeVerdict(w io.Writer, v kraft.Verdict) {
	verdict := "No go: "
	if v.Go {
		verdict = "Go: "
	}
	fmt.Fprintln(w, verdict+v.Step)
	printEach(w, "  ", v.Reasons)
	printEach(w, "  note: ", v.Notes)
}

func writeMigrationPlan(w io.Writer, p kraft.Plan) {
	fmt.Fprintf(w, "Cluster %s: %s, controllers %s.\nFeatures: %s.\n\n", session.EscapeControls(p.ClusterID),
		ops.FormatCount(p.Partitions, "partition"), formatNumbers(p.Controllers), session.EscapeControls(p.Features))
	t := newTable(">BROKER", "PROGRAM", ">REPLICAS", ">DATA", ">FREE", "LISTENERS")
	for _, b := range p.Brokers {
		t.addRow(formatNumber(b.ID), b.Program, formatNumber(b.Replicas), formatSize(b.DataBytes), formatSize(b.FreeBytes), session.TextOrDash(b.Listeners))
	}
	t.writeTo(w)
	for _, section := range []struct {
		heading string
		lines   []string
	}{{"Obstacles", p.Obstacles}, {"What will be different", p.Differences}, {"Steps", p.Steps}} {
		if len(section.lines) > 0 {
			fmt.Fprintf(w, "\n%s:\n", section.heading)
		}
		printEach(w, "  ", section.lines)
	}
	fmt.Fprintln(w)
	writeVerdict(w, p.Next)
}

// readMigration reads the state of a cluster in KRaft mode.
func (a *admin) readMigration(ctx context.Context, supported []metadata.FeatureRange) (*kraft.Migration, error) {
	m, err := kraft.Read(ctx, a.Cluster(), a.Raw, supported)
	if errors.Is(err, kraft.ErrZooKeeper) {
		return nil, &session.Failure{Cause: err, Advice: "Run: barnabas migrate plan server.properties, with a file that sets zookeeper.connect"}
	}
	return m, err
}

func readSettingsFiles(paths []string) (files []kraft.SettingsFile, _ error) {
	for _, path := range paths {
		settings, err := session.ReadProperties(path)
		if err != nil {
			return nil, err
		}
		files = append(files, kraft.SettingsFile{Path: path, Settings: settings})
	}
	return files, nil
}
