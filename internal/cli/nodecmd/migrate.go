package nodecmd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/migrate"
)

// zooKeeperTimeout is the default time limit for a step of a migration from ZooKeeper.
const zooKeeperTimeout = time.Minute

func migrateCommand(s cli.Streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "migrate", Short: "move a running cluster of Apache Kafka to Barnabas, broker by broker",
		Long: `
For a cluster in KRaft mode, use plan and check.

For a cluster on ZooKeeper, each command takes a broker's server.properties, which must set zookeeper.connect. Only
leave and cancel write to ZooKeeper. The exit code is 0 if the next step can be done, or nothing differs.
In a container, give env instead of the file: the command then reads the variables, as 'start --env' does.`,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	plan, check := cli.MigrateCommands(s, broker.SupportedFeatures())
	plan.Annotations = map[string]string{cli.SingleDashFlags: ""}
	for _, shared := range []*cobra.Command{plan, check} {
		forKRaft := shared.RunE
		shared.RunE = func(shared *cobra.Command, args []string) error {
			if len(args) > 0 && migrate.NamesZooKeeper(args[len(args)-1]) {
				return planForZooKeeper(shared, args, s.Stdout)
			}
			return forKRaft(shared, args)
		}
	}
	cmd.AddCommand(plan, check,
		zooKeeperMigrationCommand(s, "leave", "move the metadata of a running cluster from ZooKeeper to its own controllers; there is no rollback"),
		zooKeeperMigrationCommand(s, "copy", "when all brokers have stopped: copy the metadata from ZooKeeper, for this broker to start without it"),
		zooKeeperMigrationCommand(s, "cancel", "abort leave before its commit, or delete the copy before a broker has started without ZooKeeper"),
		zooKeeperMigrationCommand(s, "verify", "compare the metadata in ZooKeeper with that of the running cluster"),
		zooKeeperMigrationCommand(s, "offsets", "commit the offsets that old consumers keep in ZooKeeper (/consumers), unless the cluster has them"),
	)
	return cmd
}

// zooKeeperMigrationCommand returns the command for one step of a migration from ZooKeeper.
func zooKeeperMigrationCommand(s cli.Streams, step, summary string) *cobra.Command {
	var o migrate.Options
	var timeout time.Duration
	cmd := &cobra.Command{
		Use: step + " server.properties", Short: summary,
		Args:        cli.ArgCount(1, 1),
		Annotations: map[string]string{cli.SingleDashFlags: ""},
		RunE: func(_ *cobra.Command, args []string) error {
			o.ConfigFile = args[0]
			o.Bootstrap = cmp.Or(o.Bootstrap, os.Getenv("BARNABAS_BOOTSTRAP"))
			o.CommandConfig = cmp.Or(o.CommandConfig, os.Getenv("BARNABAS_COMMAND_CONFIG"))
			return runZooKeeperStep(step, o, timeout, s.Stdout)
		},
	}
	cmd.Flags().StringVar(&o.Bootstrap, "bootstrap-server", "", "for verify and offsets: the `ADDRESSES` of brokers to connect to (default: localhost:9092)")
	cmd.Flags().StringVar(&o.CommandConfig, "command-config", "", "for verify and offsets: a `FILE` of client properties")
	cmd.Flags().DurationVar(&timeout, "timeout", zooKeeperTimeout, "time limit for the command, a `DURATION`")
	if step == "leave" {
		cmd.Flags().BoolVarP(&o.Execute, "execute", "x", false, cli.ExecuteUsage)
		cmd.Flags().DurationVar(&o.FreezeLimit, "freeze-limit", 30*time.Second, "the `DURATION` after which the brokers abort a move that is not committed")
	}
	return cmd
}

// planForZooKeeper runs `migrate plan` or `migrate check` for a cluster on ZooKeeper. The command has the flags for KRaft mode, so it rejects
// those that the other steps for ZooKeeper do not have.
func planForZooKeeper(plan *cobra.Command, args []string, stdout io.Writer) error {
	err := cli.ArgCount(1, 1)(plan, args)
	timeout, o := zooKeeperTimeout, migrate.Options{ConfigFile: args[0]}
	plan.Flags().Visit(func(flag *pflag.Flag) {
		if !slices.Contains([]string{"bootstrap-server", "command-config", "timeout", "wait"}, flag.Name) {
			err = cli.UsageError("--%s is not for a cluster on ZooKeeper", flag.Name)
		}
		if flag.Name == "wait" {
			o.Wait, _ = time.ParseDuration(flag.Value.String()) // the flag has accepted the text
		}
		if flag.Name == "timeout" {
			timeout, _ = time.ParseDuration(flag.Value.String()) // the flag has accepted the text
		}
	})
	if err != nil {
		return err
	}
	return runZooKeeperStep("plan", o, timeout+o.Wait, stdout)
}

func runZooKeeperStep(step string, o migrate.Options, timeout time.Duration, stdout io.Writer) error {
	ctx, stop := signalContext()
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := migrate.Run(ctx, step, o, stdout)
	if errors.Is(err, migrate.ErrReported) {
		return cli.Exit(1)
	}
	return err
}
