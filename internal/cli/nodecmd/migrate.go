package nodecmd

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/migrate"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// zooKeeperTimeout is the default time limit for a step of a migration from ZooKeeper.
const zooKeeperTimeout = time.Minute

func migrateCommand(s cli.Streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "migrate", Short: "move a running cluster of Apache Kafka to Barnabas, broker by broker",
		Long: `
For a cluster in KRaft mode, use plan and check.

For a cluster on ZooKeeper, use plan, copy, cancel, verify and offsets, each with a broker's server.properties, which
must set zookeeper.connect. Nothing in ZooKeeper is changed. The exit code is 0 if the next step can be done, or
nothing differs.`,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	plan, check := cli.MigrateCommands(s, broker.SupportedFeatures())
	planForKRaft := plan.RunE
	plan.Annotations = map[string]string{cli.SingleDashFlags: ""}
	plan.RunE = func(plan *cobra.Command, args []string) error {
		if len(args) > 0 && migrate.NamesZooKeeper(args[len(args)-1]) {
			return planForZooKeeper(plan, args, s.Stdout)
		}
		return planForKRaft(plan, args)
	}
	cmd.AddCommand(plan, check,
		zooKeeperMigrationCommand(s, "copy", "when all brokers have stopped: copy the metadata from ZooKeeper, for this broker to start without it"),
		zooKeeperMigrationCommand(s, "cancel", "delete the copy; possible until a broker has started without ZooKeeper"),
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
			return runZooKeeperStep(step, o, timeout, s.Stdout)
		},
	}
	cmd.Flags().StringVar(&o.Bootstrap, "bootstrap-server", "", "for verify and offsets: the `ADDRESSES` of brokers to connect to (default: localhost:9092)")
	cmd.Flags().StringVar(&o.CommandConfig, "command-config", "", "for verify and offsets: a `FILE` of client properties")
	cmd.Flags().DurationVar(&timeout, "timeout", zooKeeperTimeout, "time limit for the command, a `DURATION`")
	return cmd
}

// planForZooKeeper runs `migrate plan` for a cluster on ZooKeeper. The command has the flags for KRaft mode, so it rejects
// those that the other steps for ZooKeeper do not have.
func planForZooKeeper(plan *cobra.Command, args []string, stdout io.Writer) error {
	err := cli.ArgCount(1, 1)(plan, args)
	timeout := zooKeeperTimeout
	plan.Flags().Visit(func(flag *pflag.Flag) {
		if !slices.Contains([]string{"bootstrap-server", "command-config", "timeout"}, flag.Name) {
			err = cli.UsageError("--%s is not for a cluster on ZooKeeper", flag.Name)
		}
		if flag.Name == "timeout" {
			timeout, _ = time.ParseDuration(flag.Value.String()) // the flag has accepted the text
		}
	})
	if err != nil {
		return err
	}
	return runZooKeeperStep("plan", migrate.Options{ConfigFile: args[0]}, timeout, stdout)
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
