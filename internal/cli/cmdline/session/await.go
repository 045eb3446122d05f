package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/probe"
)

const (
	attemptTimeout = 10 * time.Second // Java's socket.connection.setup.timeout.ms
	maxRetryPause  = time.Second      // Java's reconnect.backoff.max.ms
)

var errNoBrokers = errors.New("no broker is registered")

// awaitCluster repeats reachCluster for e.ClusterWait. Scripts rely on Java's tools to wait for a cluster that is starting.
// The wait comes before the command's first request, so it repeats no change.
func (e *Env) awaitCluster() error {
	for _, address := range e.Addresses() {
		_, port, _ := net.SplitHostPort(address) // after an error the port is empty
		if _, err := strconv.ParseUint(port, 10, 16); err != nil {
			return fmt.Errorf("the bootstrap address %q is not HOST:PORT", address)
		}
	}
	began := time.Now()
	var warn sync.Once
	for pause := startupRetryInterval; ; pause = min(2*pause, maxRetryPause) {
		err := e.reachCluster()
		left := e.ClusterWait - time.Since(began)
		if !isStartupError(err) || left <= 0 {
			return err
		}
		if isClosedByPeer(err) && e.usesWrongProtocol() {
			return err
		}
		if time.Since(began) > time.Second {
			warn.Do(func() { fmt.Fprintln(e.Stderr, "barnabas: waiting for the cluster:", EscapeControls(err.Error())) })
		}
		if pace.Sleep(e.Ctx, min(pause, left)) != nil {
			return err
		}
	}
}

// reachCluster sets e.seeds. It returns nil if a bootstrap server responds, and lists a broker that responds too.
func (e *Env) reachCluster() (err error) {
	dial, wait := e.Config.Dialer(e.Timeout), min(e.Timeout, attemptTimeout)
	e.seeds, err = probeSeeds(e.Ctx, dial, e.Addresses(), wait)
	if err != nil || e.Controllers != "" {
		return err
	}
	advertised, err := e.advertisedAddresses()
	if err != nil {
		return err
	}
	if e.NeedsOnlyBootstrap || slices.ContainsFunc(advertised, func(address string) bool { return slices.Contains(e.seeds, address) }) {
		return nil
	}
	_, err = probeSeeds(e.Ctx, e.noteAdvertised(dial), advertised, wait)
	return err
}

func (e *Env) advertisedAddresses() (addresses []string, err error) {
	cl, err := e.newClient()
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(e.Ctx, e.Timeout)
	defer cancel()
	resp, err := ops.ListBrokers(ctx, cl)
	if err != nil {
		return nil, err
	}
	if len(resp.Brokers) == 0 {
		return nil, errNoBrokers
	}
	for _, b := range resp.Brokers {
		addresses = append(addresses, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))))
	}
	return addresses, nil
}

// isStartupError reports whether a cluster that is starting can cause err. It cannot cause a rejected login or certificate, or a
// malformed address.
func isStartupError(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return !errors.As(err, new(*net.AddrError))
	}
	network, ok := errors.AsType[net.Error](err)
	isTimeout := ok && network.Timeout()
	return isTimeout || isClosedByPeer(err) || errors.Is(err, errNoBrokers)
}

// isClosedByPeer reports whether a connection was accepted and then closed. A proxy does that until its broker listens.
func isClosedByPeer(err error) bool {
	causes := []error{io.EOF, io.ErrUnexpectedEOF, platform.ErrConnectionReset, platform.ErrBrokenPipe}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// usesWrongProtocol reports whether the first bootstrap server runs, and expects another security protocol.
func (e *Env) usesWrongProtocol() bool {
	ctx, cancel := context.WithTimeout(e.Ctx, min(e.Timeout, attemptTimeout))
	defer cancel()
	r, err := probe.Ask(ctx, e.Network, e.Addresses()[0])
	if err != nil {
		return false
	}
	if r.Kafka {
		return r.SecurityProtocol() != e.Config.Protocol.String()
	}
	return r.TLS && !e.Config.Protocol.TLS()
}
