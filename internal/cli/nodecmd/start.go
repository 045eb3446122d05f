package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/base/loggers"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/strimzi/secrets"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func startCommand(s cli.Streams, version string) *cobra.Command {
	var f configFlags
	cmd := &cobra.Command{
		Use: "start [server.properties]", Short: "start a broker; this is also what barnabas without a command does",
		Long: `
Without a file the broker listens on port 9092, where only this machine can connect; set listeners to let others in.
On Linux it then serves only its own user and root, unless root runs it.
It stores its data in /var/lib/barnabas (root) or ~/.local/share/barnabas.
A server.properties of Apache Kafka works as it is. docs/reference/config.md lists all keys.
Data directories of Apache Kafka in KRaft mode are converted only with --import; the exit code is 78 without it.`,
		Args:        cli.ArgCount(0, 1),
		Annotations: map[string]string{cli.UsageExitCode: "1"}, // as kafka-server-start.sh
		RunE: func(_ *cobra.Command, args []string) error {
			return cli.Exit(runBroker(f.options(args), f.imports, version, s.Stdout, s.Stderr))
		},
	}
	f.addTo(cmd.Flags())
	f.addImportTo(cmd.Flags())
	return cmd
}

// configFlags are the flags that start and doctor share.
type configFlags struct {
	overrides []string
	apply     []string
	env       bool
	imports   bool // data directories of Apache Kafka may be converted
}

func (f *configFlags) addTo(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.overrides, "override", nil, "set a configuration key, as `KEY=VALUE`; may be repeated; takes precedence over the file and --env")
	flags.StringArrayVar(&f.apply, "apply", nil, applyUsage)
	flags.BoolVar(&f.env, "env", false,
		"take configuration keys from KAFKA_* variables, as Kafka's container images do:\nKAFKA_LOG_RETENTION_HOURS=24 sets log.retention.hours")
}

// addImportTo adds --import, for the commands that take directories with data.
func (f *configFlags) addImportTo(flags *pflag.FlagSet) {
	flags.BoolVar(&f.imports, "import", false, "convert data directories of Apache Kafka, which cannot use them afterwards; has no\neffect on those of Barnabas")
}

// options returns where the configuration comes from. args is empty or has the path of a server.properties.
func (f *configFlags) options(args []string) config.Options {
	return config.Options{File: optionalArg(args), Overrides: withApplyFiles(f.overrides, f.apply), MapEnvironment: f.env, Providers: secrets.Providers()}
}

const applyUsage = "create, once, what this `FILE` or directory declares; may be repeated; sets barnabas.apply.files"

// withApplyFiles adds the paths of --apply to the overrides.
func withApplyFiles(overrides, paths []string) []string {
	if len(paths) == 0 {
		return overrides
	}
	return append(overrides, "barnabas.apply.files="+strings.Join(paths, ","))
}

// runBroker runs a broker until a signal stops it, and returns the exit code.
func runBroker(options config.Options, imports bool, version string, stdout, stderr io.Writer) int {
	options.Environ = os.Environ()
	options.SecureListeners, options.ForStart = true, true
	http := enableDefaultHTTP(&options, defaultConsole, defaultRegistry)
	c, err := config.Load(options)
	if err != nil {
		explainConfigError(stderr, err)
		return 1
	}
	if options.MapEnvironment {
		if err := formatForContainer(c); err != nil {
			fmt.Fprintln(stderr, "barnabas:", withUserAdvice(err))
			return 1
		}
	}
	return runNode(c, version, stdout, stderr, func(ctx context.Context, o node.Options) error {
		if choice := c.ImageChoice(); choice != "" {
			o.Logger.Info(choice) //nolint:sloglint // The text is shared with the errors.
		}
		o.Import, o.OptionalHTTP = imports, http.listeners
		for _, line := range http.off {
			o.Logger.Info(line) //nolint:sloglint // The startup summary is prose for the operator.
		}
		err := node.Run(ctx, o)
		if options.MapEnvironment {
			return withUserAdvice(err)
		}
		return err
	})
}

// runNode prepares the process for a node: its log, signals and memory. It calls run, and returns the exit code.
func runNode(c *config.Config, version string, stdout, stderr io.Writer, run func(context.Context, node.Options) error) int {
	registry := loggers.New(rootLogLevel(c.Broker().LogLevel))
	logger := registry.Logger(loggers.Root, newLogHandler(stdout, c.Broker().LogFormat))
	ctx, stop := signal.NotifyContext(context.Background(), stopSignals()...)
	defer stop()
	hurry, stopCounting := secondSignal()
	defer stopCounting()
	if os.Getenv("GOGC") == "" {
		// The live heap is small, so collecting less often costs little memory.
		debug.SetGCPercent(200)
	}
	setRuntimeMemoryLimit(logger)
	go releaseMemoryPeriodically(ctx)
	err := run(ctx, node.Options{Config: c, Extensions: extensions.All{}, Version: version, Logger: logger, Loggers: registry, Hurry: hurry,
		IsInPod: os.Getenv("KUBERNETES_SERVICE_HOST") != ""})
	if err != nil {
		logger.Error("Exiting Kafka due to fatal exception", "err", err) //nolint:sloglint // Apache Kafka's line, which scripts wait for.
		fmt.Fprintln(stderr, "barnabas:", err)
	}
	var apache *node.ApacheDirError
	switch {
	case errors.As(err, &apache), node.IsIDInUse(err):
		return exitNoRestart
	case err != nil:
		return 1
	}
	return 0
}

// exitNoRestart is EX_CONFIG from sysexits.h, after which systemd does not restart the service. It is the exit code when the broker
// rejects a data directory of Apache Kafka, or when another broker has its id. A copy of a broker that was restarted again and
// again would take the id as soon as the real broker stops.
const exitNoRestart = 78

// stopSignals returns the signals that stop the broker cleanly, the same as for Apache's broker. They include SIGHUP, which
// a closing terminal sends, unless the broker was started with nohup.
func stopSignals() []os.Signal {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

// secondSignal returns a channel that is closed at the second signal that stops the broker.
func secondSignal() (received <-chan struct{}, stop func()) {
	signals, second := make(chan os.Signal, 2), make(chan struct{})
	signal.Notify(signals, stopSignals()...)
	go func() {
		<-signals
		<-signals
		close(second)
	}()
	return second, func() {
		signal.Stop(signals)
		close(signals)
	}
}

func explainConfigError(stderr io.Writer, err error) {
	var problems config.Problems
	if errors.As(err, &problems) {
		for _, p := range problems {
			fmt.Fprintln(stderr, "barnabas:", p)
		}
		return
	}
	fmt.Fprintln(stderr, "barnabas:", err)
}
