package nodecmd

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/base/fips"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/bundle"
	"github.com/barnabas-broker/barnabas/internal/cli/devcluster"
	"github.com/barnabas-broker/barnabas/internal/cli/kafkatools/storage"
	"github.com/barnabas-broker/barnabas/internal/cli/testbroker"
	"github.com/spf13/cobra"
)

// WithCommand returns a command line that names its command. A line that is empty or begins with a flag means start, except
// for --help and --version.
func WithCommand(args []string) []string {
	switch {
	case len(args) == 0:
		return []string{"start"}
	case args[0] == "--version":
		return slices.Concat([]string{"version"}, args[1:])
	case args[0] == "-h" || args[0] == "--help" || !strings.HasPrefix(args[0], "-"):
		return args
	}
	return slices.Concat([]string{"start"}, args)
}

// Commands returns this package's commands, for one call of [cli.Run] with the same args. If args names start, it builds
// only that command.
func Commands(args []string, s cli.Streams, version string) []*cobra.Command {
	if len(args) > 0 && args[0] == "start" {
		return []*cobra.Command{startCommand(s, version)}
	}
	return []*cobra.Command{
		startCommand(s, version),
		doctorCommand(s),
		healthCommand(s),
		migrateCommand(s),
		restoreCommand(s),
		applyJournalCommand(s),
		remoteMoveCommand(s),
		devClusterCommand(s),
		testBrokerCommand(s),
		debugCommand(s),
		versionCommand(s, version),
		kubernetesCommand(s),
		protectZnodesCommand(s),
		securityMigrationCommand(s),
		kafkaToolCommand("kafka-server-start", func(args []string) int { return runKafkaServerStart(args, s, version) }),
		kafkaToolCommand("kafka-storage", func(args []string) int { return storage.Run(args, s.Stdout, s.Stderr) }),
	}
}

// kafkaToolCommand returns a hidden command for one of Kafka's tools. run parses the arguments itself and returns the exit code.
func kafkaToolCommand(name string, run func(args []string) int) *cobra.Command {
	return &cobra.Command{
		Use: name, Aliases: []string{name + ".sh"}, Short: "as " + name + ".sh of Apache Kafka", Hidden: true, DisableFlagParsing: true,
		RunE: func(_ *cobra.Command, args []string) error { return cli.Exit(run(args)) },
	}
}

func versionCommand(s cli.Streams, version string) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "show the version", Args: cli.ArgCount(0, 0),
		RunE: func(*cobra.Command, []string) error {
			_, err := fmt.Fprintln(s.Stdout, "barnabas", version)
			if mode := fips.Mode(); mode != "" && err == nil {
				_, err = fmt.Fprintln(s.Stdout, "FIPS 140-3 mode:", mode)
			}
			return err
		},
	}
}

func devClusterCommand(s cli.Streams) *cobra.Command {
	var o devcluster.Options
	cmd := &cobra.Command{
		Use: "dev-cluster", Short: "run three brokers on this machine, to try a cluster",
		Long:        "The cluster runs until it is interrupted. Its data is kept for the next run.",
		Args:        cli.ArgCount(0, 0),
		Annotations: map[string]string{cli.SingleDashFlags: ""},
		RunE: func(*cobra.Command, []string) error {
			if o.Nodes < 1 || o.Nodes > 9 {
				return cli.UsageError("--nodes must be from 1 to 9")
			}
			ctx, stop := signalContext()
			defer stop()
			return devcluster.Run(ctx, o, s.Stdout)
		},
	}
	cmd.Flags().IntVar(&o.Nodes, "nodes", 3, "run `N` brokers, up to 9")
	cmd.Flags().IntVar(&o.Port, "port", 9092, "the first broker's `PORT`; the others use the next ports, controllers +100, consoles +200")
	cmd.Flags().StringVar(&o.Dir, "dir", "", "keep configurations, data and logs in `DIR` (default: barnabas-dev-cluster in the temporary directory)")
	return cmd
}

func testBrokerCommand(s cli.Streams) *cobra.Command {
	var overrides, apply []string
	cmd := &cobra.Command{
		Use: "test-broker", Short: "run a broker for the tests of an application, in any language",
		Long: `
Run it as a child of the test process. When it is ready, it prints one line of JSON:
the bootstrap address, the listeners' addresses, and the address of the control API, which makes requests fail, causes
events, moves the clock and empties the broker. docs/guides/testing.md has examples in four languages.

The broker listens on free loopback ports and keeps its data in a temporary directory. It ends, and removes the
data, when its standard input is closed, when its parent process is gone, and on SIGTERM, SIGINT and SIGHUP.`,
		Args: cli.ArgCount(0, 0),
		RunE: func(*cobra.Command, []string) error {
			ctx, stop := signalContext(syscall.SIGHUP)
			defer stop()
			return testbroker.Run(ctx, withApplyFiles(overrides, apply), os.Stdin, s.Stdout)
		},
	}
	override := func(prefix string) func(string) error {
		return func(value string) error {
			overrides = append(overrides, prefix+value)
			return testbroker.CheckOverride(prefix + value)
		}
	}
	cmd.Flags().Func("brokers", "run a cluster of `N` brokers in this process, 1 to 9; events such as a new leader need 3", override("brokers="))
	cmd.Flags().Func("as", "offer the API versions of this `RELEASE` of Apache Kafka, 0.8.0 to 4.4, such as 2.8", override("as="))
	cmd.Flags().StringArrayVar(&apply, "apply", nil, applyUsage)
	cmd.Flags().Func("override", "set a configuration key, as `KEY=VALUE`; may be repeated", override(""))
	return cmd
}

func debugCommand(s cli.Streams) *cobra.Command {
	cmd := &cobra.Command{Use: "debug", Short: "collect diagnostic data, for a bug report"}
	cmd.AddCommand(bundleCommand(s))
	return cmd
}

func bundleCommand(s cli.Streams) *cobra.Command {
	var o bundle.Options
	cmd := &cobra.Command{
		Use: "bundle [server.properties]", Short: "collect diagnostic data in one file",
		Long: `
The file has the node's configuration, the state of the cluster, metrics, the newest lines of the log, and profiles
of the process. Run the command on the broker's machine, as the broker's user or root. Passwords and records are
left out; names of topics, groups and users, and addresses are included.`,
		Args: cli.ArgCount(0, 1),
		RunE: func(_ *cobra.Command, args []string) (err error) {
			o.ConfigFile = optionalArg(args)
			if o.Program, err = os.Executable(); err != nil {
				return err
			}
			ctx, stop := signalContext()
			defer stop()
			return bundle.Create(ctx, o, s.Stdout, s.Stderr)
		},
	}
	cmd.Flags().StringArrayVar(&o.Logs, "log", nil, "a log `FILE` of the broker; may be repeated (default: the journal of barnabas.service)")
	cmd.Flags().StringVar(&o.Bootstrap,
		"bootstrap-server", "", "connect to this `LIST` of brokers, with $BARNABAS_COMMAND_CONFIG (default: log in as this broker)")
	cmd.Flags().StringVarP(&o.Output, "file", "f", "", "write to this `FILE`, which must not exist (default: barnabas-debug-TIME.tar.gz)")
	return cmd
}

// signalContext returns a context that SIGINT, SIGTERM and the signals in more cancel.
func signalContext(more ...os.Signal) (context.Context, context.CancelFunc) {
	return signal.NotifyContext(context.Background(), append(more, os.Interrupt, syscall.SIGTERM)...)
}

// optionalArg returns the first argument, or "" if there is none.
func optionalArg(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}
