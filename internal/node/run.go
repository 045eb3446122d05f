package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/internal/base/fips"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// shutdownTimeout limits the time for a clean shutdown. If it expires, the process exits and the next start runs log
// recovery.
const shutdownTimeout = 5 * time.Minute

// Run runs a node until ctx ends or the node fails. Unlike [Open], it also opens the administration port at its default
// address. It logs the lines of Apache Kafka for which scripts wait, and reports to systemd.
func Run(ctx context.Context, o Options) error {
	began, c, logger := time.Now(), o.Config, o.Logger
	if mode := fips.Mode(); mode != "" {
		logger.Info("running with FIPS 140-3 mode: " + mode) //nolint:sloglint // The startup summary is prose for the operator.
	}
	LogConfiguration(c, logger)
	logger.Info(EffectiveConfig(c)) //nolint:sloglint // Apache Kafka's line, which scripts wait for.
	o.ObservesProgress = true
	n, err := open(ctx, o, true)
	if err != nil {
		return err
	}
	var listeners []broker.Listener // none on a node that only keeps the metadata
	if running := n.Broker(); running != nil {
		listeners = running.Listeners()
	}
	for _, l := range listeners {
		logger.Info("Awaiting socket connections on " + l.Address + " (" + l.Name + ")") //nolint:sloglint // Apache Kafka's line, which scripts wait for.
	}
	if len(listeners) > 0 {
		current := c.WithStored(n.Store().Image(), n.NodeID())
		logger.Info(durabilityLine(current)) //nolint:sloglint // The startup summary is prose for the operator.
	}
	name, started := fmt.Sprintf("[KafkaRaftServer nodeId=%d]", n.NodeID()), "Kafka Server started (kafka.server.KafkaRaftServer)"
	if c.Broker().ZooKeeper.Connect != "" {
		name, started = fmt.Sprintf("[KafkaServer id=%d]", n.NodeID()), "started (kafka.server.KafkaServer)"
	} else if n.Broker() != nil { // the Testcontainers libraries wait for the following log line
		//nolint:sloglint // Apache Kafka's line, which scripts wait for.
		logger.Info(fmt.Sprintf("[BrokerLifecycleManager id=%d] The broker has been unfenced. Transitioning from RECOVERY to RUNNING.",
			n.NodeID()))
	}
	logger.Info(name+" "+started, "took", time.Since(began).Round(time.Microsecond).String()) //nolint:sloglint // Apache Kafka's line, which scripts wait for.
	for _, line := range n.pathAndAddressLines(listeners) {
		logger.Info(line) //nolint:sloglint // The startup summary is prose for the operator.
	}
	for _, line := range unauthenticatedLines(n.allListenerFacts()) {
		logger.Info(line) //nolint:sloglint // The startup summary is prose for the operator.
	}
	if c.IsLocalByDefault() {
		logger.Info(c.LocalSummary()) //nolint:sloglint // The startup summary is prose for the operator.
	}
	if err := notifySystemd("READY=1"); err != nil {
		logger.Warn("cannot notify systemd that the broker is ready", "err", err)
	}
	var failure error
	select {
	case <-ctx.Done():
	case failure = <-n.Failed():
		//nolint:sloglint // Begins like Apache Kafka's line.
		logger.Error("Shutdown broker because its data directories or its metadata store have failed",
			"err", failure)
	}
	_ = notifySystemd("STOPPING=1")      // only updates the status that systemd shows
	logger.Info(name + " shutting down") //nolint:sloglint // Apache Kafka's line, which scripts wait for.
	closeErr := n.shutDown(failure != nil)
	if failure == nil {
		select {
		case failure = <-n.Failed(): // during the stop
		default:
		}
	}
	if err := errors.Join(failure, closeErr); err != nil {
		return err
	}
	logger.Info("shut down completed")
	return nil
}

// shutDown closes the node after the waits of barnabas.shutdown.wait.ms: until it could start again, and until the cluster can do
// without it. Both together take at most that long.
func (n *Node) shutDown(hasFailed bool) error {
	limit := n.currentConfig().Broker().Network.ShutdownWait
	closing, cancel := context.WithTimeout(context.Background(), shutdownTimeout+limit)
	defer cancel()
	waiting, endWait := context.WithTimeout(closing, limit)
	defer endWait()
	go func() {
		select {
		case <-n.opts.Hurry:
		case <-n.storeFailed:
		case <-waiting.Done():
		}
		endWait()
		close(n.stopWaitOver)
	}()
	if !hasFailed {
		n.awaitNextStart(waiting)
	}
	closed := make(chan error, 1)
	go func() { closed <- n.Close(closing) }()
	return n.awaitClose(closing, closed, limit)
}

// stalledStopTimeout is how long a stop goes on while a disk hangs. It leaves time for the hand-over.
const stalledStopTimeout = 30 * time.Second

// awaitClose returns the result of a Close that may be blocked by a disk. It gives up soon after ctx ends, or when the wait for the
// permission to stop is over and a disk hangs for stalledStopTimeout. The next start then recovers the logs as after a kill.
func (n *Node) awaitClose(ctx context.Context, closed <-chan error, permissionWait time.Duration) error {
	began := time.Now()
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case err := <-closed:
			return err
		case <-ticker.C:
		}
		disks := n.logs.DiskProgress()
		if disks.Stall >= stalledStopTimeout && time.Since(began) >= permissionWait+stalledStopTimeout {
			return fmt.Errorf("the node exits without a clean shutdown: a write to %s has not finished for %v", disks.StalledDir, disks.Stall.Round(time.Second))
		}
		if deadline, _ := ctx.Deadline(); time.Since(deadline) >= stalledStopTimeout {
			return fmt.Errorf("the node exits without a clean shutdown: %w", ctx.Err())
		}
	}
}

// LogConfiguration logs what is odd or insecure about the settings that the user chose.
func LogConfiguration(c *config.Config, logger *slog.Logger) {
	for _, note := range Notes(c) {
		if note.Warn() {
			logger.Warn(note.String()) //nolint:sloglint // The text is shared with the CLI.
		} else {
			logger.Info(note.String()) //nolint:sloglint // The text is shared with the CLI.
		}
	}
	for _, w := range c.Weaknesses() {
		byDefault := w.Key == "listeners" && !c.IsSet(w.Key)     // the "no authentication" log line already shows this weakness
		if !w.Local && !byDefault && w.Key != adminListenerKey { // the administration port logs its own warning
			logger.Warn("insecure: "+w.Text, "key", w.Key) //nolint:sloglint // The text is shared with the CLI.
		}
	}
}

// pathAndAddressLines returns log lines that say where the data, the listeners, the metrics and the console are.
func (n *Node) pathAndAddressLines(listeners []broker.Listener) []string {
	c := n.opts.Config
	lines := []string{"data is stored in " + strings.Join(c.Broker().LogDirs, ", ")}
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
		lines = append(lines, "clients connect to "+l.Advertised+" ("+l.Protocol.String()+protection+")")
	}
	if n.adminPort != nil {
		lines = append(lines, "metrics are at http://"+n.adminPort.Address()+"/metrics")
	}
	for _, place := range []struct {
		text string
		l    *config.Listener
		path string
	}{{"the console is at ", c.Broker().Console, ""}, {"other machines can read metrics at ", c.Broker().Metrics, "/metrics"}} {
		if place.l == nil || n.broker == nil {
			continue
		}
		scheme := "http"
		if place.l.Protocol.TLS() {
			scheme = "https"
		}
		lines = append(lines, place.text+scheme+"://"+n.HTTPAddress(place.l.Name)+place.path)
	}
	return lines
}

// durabilityLine returns a log line that says whether acknowledged records survive a power failure.
func durabilityLine(c *config.Config) string {
	switch value, _ := c.Value("barnabas.durable"); value {
	case "on":
		return "records are on the disk before they are acknowledged (barnabas.durable=on)"
	case "auto":
		return "records are on the disk before they are acknowledged while no other replica is in sync (barnabas.durable=auto)"
	default:
		return "acknowledged records may be only in memory, as on Apache Kafka (barnabas.durable=off)"
	}
}
