package strimzi

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/web/monitor"
)

const (
	readyPath = "/v1/ready/"
	statePath = "/v1/broker-state/"
	// requestTimeout is below the default timeout of Strimzi's probes, so that the probe prints its reason.
	requestTimeout = 4 * time.Second
)

// Run is [node.Run], and serves the node's readiness, state and metrics for as long.
func (p Pod) Run(ctx context.Context, o node.Options) error {
	a := &agent{isOnlyController: o.Config.Broker().Metadata.NoBroker}
	closePorts, err := p.serveAgent(ctx, a, o.Config, o.Logger)
	if err != nil {
		return err
	}
	defer closePorts()
	if p.wantsMetrics(o.Config) {
		o.MetricsPort, err = monitor.Listen(ctx, monitor.Options{Address: p.MetricsAddress, Version: o.Version, NoDebug: true})
		if err != nil {
			return fmt.Errorf("spec.kafka.metricsConfig: %w", err)
		}
		defer o.MetricsPort.Close() //nolint:errcheck // the process ends
		o.Logger.Warn("all metrics are served without a login, under the names of Strimzi's example rules; the rules or the allowList of "+
			"spec.kafka.metricsConfig are not applied", "address", o.MetricsPort.Address())
	}
	o.OnPhase = a.enter
	return node.Run(ctx, o)
}

// wantsMetrics reports whether the resource has a metricsConfig, of either type.
func (p Pod) wantsMetrics(c *config.Config) bool {
	hasReporter, _ := c.Value("prometheus.metrics.reporter.listener.enable")
	return hasReporter == "true" || p.getenv("KAFKA_JMX_EXPORTER_ENABLED") == "true"
}

// agent reports the phase of a node, as Strimzi's Java agent does for Apache Kafka.
type agent struct {
	isOnlyController bool
	phase            atomic.Int32
}

func (a *agent) enter(p node.Phase) { a.phase.Store(int32(p)) }

// isReady does not depend on other nodes once a broker has started, and never for a controller. The operator restarts nothing more
// while a pod is not ready, so a pod that waits for a broken one would prevent its repair. Each broker's own Service also sends
// clients only to a pod that is ready. The operator itself checks the quorum and the in-sync replicas before a restart.
func (a *agent) isReady() bool {
	phase := node.Phase(a.phase.Load())
	return phase == node.PhaseRunning || (phase == node.PhaseListening && a.isOnlyController)
}

// brokerState returns Apache Kafka's number for the phase. The operator does not restart a node in state 2.
func (a *agent) brokerState() int {
	switch node.Phase(a.phase.Load()) {
	case node.PhaseRecovering:
		return 2
	case node.PhaseRunning:
		return 3
	case node.PhaseStopping:
		return 7
	default:
		return 1
	}
}

func (a *agent) serveReady(w http.ResponseWriter, _ *http.Request) {
	if !a.isReady() {
		http.Error(w, fmt.Sprintf("its broker state is %d", a.brokerState()), http.StatusServiceUnavailable)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (a *agent) serveState(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"brokerState":%d}`, a.brokerState())
}

// serveAgent opens the port of the probe and that of the operator.
func (p Pod) serveAgent(ctx context.Context, a *agent, c *config.Config, logger *slog.Logger) (closePorts func(), err error) {
	mutual, err := operatorTLS(c)
	if err != nil {
		return nil, err
	}
	probes, err := new(net.ListenConfig).Listen(ctx, "tcp", p.ReadyAddress)
	if err != nil {
		return nil, fmt.Errorf("open the port of the readiness probe: %w", err)
	}
	operator, err := new(net.ListenConfig).Listen(ctx, "tcp", p.StateAddress)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the port of the broker's state: %w", err), probes.Close())
	}
	stopProbes := serve(monitor.LimitConnections(probes), readyPath, a.serveReady, logger)
	stopOperator := serve(tls.NewListener(monitor.LimitConnections(operator), mutual), statePath, a.serveState, logger)
	return func() {
		stopProbes()
		stopOperator()
	}, nil
}

func serve(l net.Listener, path string, handler http.HandlerFunc, logger *slog.Logger) (stop func()) {
	mux := http.NewServeMux()
	mux.Handle("GET "+path, handler)
	server := &http.Server{Handler: mux, ReadTimeout: 30 * time.Second, WriteTimeout: 30 * time.Second, MaxHeaderBytes: 16 << 10,
		ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			logger.Error("a port for Strimzi has failed", "address", l.Addr().String(), "err", err)
		}
	}()
	return func() {
		_ = server.Close()
		<-done
	}
}

// operatorTLS has the node's certificate, and accepts clients of the cluster's authority. The controller listener has both.
func operatorTLS(c *config.Config) (*tls.Config, error) {
	listener := c.Broker().Metadata.ControllerListener
	pem := func(key string) []byte {
		value, _ := c.ListenerValue(listener, "", key)
		return []byte(value)
	}
	certificate, err := tls.X509KeyPair(pem("ssl.keystore.certificate.chain"), pem("ssl.keystore.key"))
	if err != nil {
		return nil, fmt.Errorf("the certificate of listener %s: %w", listener, err)
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(pem("ssl.truststore.certificates")) {
		return nil, fmt.Errorf("listener %s has no ssl.truststore.certificates", listener)
	}
	return &tls.Config{Certificates: []tls.Certificate{certificate}, ClientCAs: authorities, ClientAuth: tls.RequireAndVerifyClientCert,
		MinVersion: tls.VersionTLS12}, nil
}

// checkReady is the readiness probe.
func (p Pod) checkReady() error {
	client := http.Client{Timeout: requestTimeout, Transport: &http.Transport{DisableKeepAlives: true}} // and without a proxy
	resp, err := client.Get("http://" + p.ReadyAddress + readyPath)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusNoContent {
		reason, _ := io.ReadAll(io.LimitReader(resp.Body, 1024))
		return fmt.Errorf("the node is not ready: %s", strings.TrimSpace(string(reason)))
	}
	return nil
}
