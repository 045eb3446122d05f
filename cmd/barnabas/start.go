package main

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

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/loggers"
	"github.com/barnabas-broker/barnabas/internal/node"
)

// start runs a broker until a signal stops it.
func start(args []string, stdout, stderr io.Writer) int {
	options, imports, err := parseStart(args)
	if errors.Is(err, errHelp) {
		fmt.Fprint(stdout, startUsage)
		return 0
	}
	if err != nil {
		fmt.Fprintf(stderr, "barnabas start: %v\nSee: barnabas start --help\n", err)
		return 1
	}
	options.Environ = os.Environ()
	options.SecureListeners = true
	if options.MapEnvironment {
		containerDefaults(&options)
	} else {
		consoleDefault(&options, defaultConsole)
	}
	c, err := config.Load(options)
	if err != nil {
		explainConfigError(stderr, err)
		return 1
	}
	if options.MapEnvironment {
		if err := formatForContainer(c.Broker(), os.Getenv); err != nil {
			fmt.Fprintln(stderr, "barnabas:", err)
			return 1
		}
	}
	registry := loggers.New(rootLevel(c.Broker().LogLevel))
	logger := registry.Logger(loggers.Root, newLogHandler(stdout, c.Broker().LogFormat))
	if options.MapEnvironment {
		for _, dir := range unusedData(volumes, c.Broker().LogDirs) {
			logger.Warn("This directory contains broker data but is not used. KAFKA_LOG_DIRS selects the data directories", "dir", dir, "log.dirs", strings.Join(c.Broker().LogDirs, ","))
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), stopSignals()...)
	defer stop()
	if os.Getenv("GOGC") == "" {
		// The live heap is small, so collecting less often costs little memory.
		debug.SetGCPercent(200)
	}
	limitMemory(logger)
	go returnMemory(ctx)
	err = node.Run(ctx, node.Options{Config: c, Version: versionString(), Logger: logger, Loggers: registry, Import: imports}, besideBroker)
	if err != nil {
		logger.Error("Exiting Kafka due to fatal exception", "err", err)
		fmt.Fprintln(stderr, "barnabas:", err)
	}
	var apache *node.ApacheDirError
	switch {
	case errors.As(err, &apache):
		return exitApacheDir
	case err != nil:
		return 1
	}
	return 0
}

// exitApacheDir is the exit code when the broker refuses a data directory of Apache Kafka. It is EX_CONFIG from sysexits.h,
// after which systemd does not restart the service.
const exitApacheDir = 78

// stopSignals returns the signals that stop the broker cleanly, the same as for Apache's broker. They include SIGHUP, which
// a closing terminal sends, unless the broker was started with nohup.
func stopSignals() []os.Signal {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

var errHelp = errors.New("help")

// parseStart parses the arguments of `barnabas start`: a properties file and overrides, as for kafka-server-start.sh. The
// result imports is true if --import allows the conversion of Apache Kafka's data directories.
func parseStart(args []string) (o config.Options, imports bool, err error) {
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case arg == "--override":
			if i++; i == len(args) {
				return o, imports, errors.New("--override needs key=value")
			}
			o.Overrides = append(o.Overrides, args[i])
		case strings.HasPrefix(arg, "--override="):
			o.Overrides = append(o.Overrides, strings.TrimPrefix(arg, "--override="))
		case arg == "--env":
			o.MapEnvironment = true
		case arg == "--import":
			imports = true
		case arg == "-h" || arg == "--help":
			return o, imports, errHelp
		case strings.HasPrefix(arg, "-"):
			return o, imports, fmt.Errorf("unknown flag %s", arg)
		case o.File != "":
			return o, imports, fmt.Errorf("expected one configuration file, got %s and %s", o.File, arg)
		default:
			o.File = arg
		}
	}
	return o, imports, nil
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
