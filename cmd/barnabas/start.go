package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/loggers"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/web/monitor"
	"github.com/barnabas-broker/barnabas/metadata"
)

// shutdownTimeout limits the time for a clean shutdown. If it expires, the process exits and the next start runs log
// recovery.
const shutdownTimeout = 5 * time.Minute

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
	err = serve(ctx, node.Options{Config: c, Version: versionString(), Logger: logger, Loggers: registry, Import: imports})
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

// logConfiguration logs what is odd or insecure about the settings that the user chose.
func logConfiguration(c *config.Config, logger *slog.Logger) {
	for _, note := range node.Notes(c) {
		if note.Warn() {
			logger.Warn(note.String())
		} else {
			logger.Info(note.String())
		}
	}
	for _, w := range c.Weaknesses() {
		byDefault := w.Key == "listeners" && !c.IsSet(w.Key)     // the "Clients connect to" log line already shows this weakness
		if !w.Local && !byDefault && w.Key != adminListenerKey { // the administration port logs its own warning
			logger.Warn("Insecure: "+w.Text, "key", w.Key)
		}
	}
}

// places returns log lines that say where the data, the listeners, the metrics and the console are.
func places(c *config.Config, listeners []broker.Listener, port *monitor.Server, running *broker.Broker) []string {
	lines := []string{"Data is stored in " + strings.Join(c.Broker().LogDirs, ", ")}
	for _, l := range listeners {
		if l.Advertised == "" {
			continue
		}
		protection := map[config.SecurityProtocol]string{
			config.Plaintext: "no authentication, no encryption", config.SaslPlaintext: "no encryption",
		}[l.Protocol]
		if protection != "" {
			protection = ": " + protection
		}
		lines = append(lines, "Clients connect to "+l.Advertised+" ("+l.Protocol.String()+protection+")")
	}
	if port != nil {
		lines = append(lines, "Metrics are at http://"+port.Address()+"/metrics")
	}
	for _, place := range []struct {
		text string
		l    *config.Listener
		path string
	}{{"The console is at ", c.Broker().Console, ""}, {"Other machines can read metrics at ", c.Broker().Metrics, "/metrics"}} {
		if place.l == nil || running == nil {
			continue
		}
		scheme := "http"
		if place.l.Protocol.TLS() {
			scheme = "https"
		}
		lines = append(lines, place.text+scheme+"://"+running.HTTPAddress(place.l.Name)+place.path)
	}
	return lines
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

// durability returns a log line that says whether acknowledged records survive a power failure.
func durability(c *config.Config) string {
	switch value, _ := c.Value("barnabas.durable"); value {
	case "on":
		return "Records are on the disk before they are acknowledged (barnabas.durable=on)"
	case "auto":
		return "Records are on the disk before they are acknowledged while no other replica is in sync (barnabas.durable=auto)"
	default:
		return "Acknowledged records may be only in memory, as on Apache Kafka (barnabas.durable=off)"
	}
}

// serve runs a broker until ctx ends or the broker fails.
func serve(ctx context.Context, o node.Options) error {
	began, c, logger := time.Now(), o.Config, o.Logger
	logConfiguration(c, logger)
	logger.Info(node.EffectiveConfig(c))
	port, err := openAdmin(ctx, c, logger)
	if err != nil {
		return err
	}
	if port != nil {
		defer port.Close()
		o.Forming = port.SetForming
	}
	s, err := node.Open(ctx, o)
	if err != nil {
		return err
	}
	var listeners []broker.Listener // none on a node that only keeps the metadata
	if running := s.Broker(); running != nil {
		listeners = running.Listeners()
		if port != nil {
			port.SetBroker(running)
		}
	} else if port != nil {
		controller := broker.NewClusterMetrics(s.NodeID(), s.Store())
		defer controller.Close()
		port.SetBroker(controllerOnly{controller})
	}
	for _, l := range listeners {
		logger.Info("Awaiting socket connections on " + l.Address + " (" + l.Name + ")")
	}
	if len(listeners) > 0 {
		image := s.Store().Image()
		current, _ := c.WithDynamic(image.Config(metadata.BrokerResource, fmt.Sprint(s.NodeID())), image.Config(metadata.BrokerResource, ""))
		logger.Info(durability(current))
	}
	name, started := fmt.Sprintf("[KafkaRaftServer nodeId=%d]", s.NodeID()), "Kafka Server started"
	if c.Broker().ZooKeeper.Connect != "" {
		name, started = fmt.Sprintf("[KafkaServer id=%d]", s.NodeID()), "started"
	} else if s.Broker() != nil { // the Testcontainers libraries wait for the following log line
		logger.Info(fmt.Sprintf("[BrokerLifecycleManager id=%d] The broker has been unfenced. Transitioning from RECOVERY to RUNNING.", s.NodeID()))
	}
	logger.Info(name+" "+started, "took", time.Since(began).Round(time.Microsecond).String())
	for _, line := range places(c, listeners, port, s.Broker()) {
		logger.Info(line)
	}
	if err := notifySystemd("READY=1"); err != nil {
		logger.Warn("Cannot tell systemd that the broker is ready", "err", err)
	}
	stopBeside := besideBroker(ctx, s, o)
	var failure error
	select {
	case <-ctx.Done():
	case failure = <-s.Failed():
		logger.Error("Shutdown broker because its data directories or its metadata store have failed", "err", failure)
	}
	stopBeside()
	notifySystemd("STOPPING=1") // only updates the status that systemd shows
	logger.Info(name + " shutting down")
	closing, cancel := context.WithTimeout(context.Background(), shutdownTimeout+c.Broker().Network.ShutdownWait)
	defer cancel()
	if err := errors.Join(failure, s.Close(closing)); err != nil {
		return err
	}
	logger.Info("shut down completed")
	return nil
}
