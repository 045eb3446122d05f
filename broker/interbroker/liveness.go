package interbroker

import (
	"net"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// liveness is the time after which a connection between nodes fails if the other machine is silent. A firewall that has forgotten
// the connection, or a machine that is gone, sends no reset. The kernel checks it, so a process that is only slow or paused keeps its
// connections, unless its receive buffer stays full. The zero value leaves the system's defaults.
type liveness time.Duration

// livenessOf returns the liveness for a value of broker.session.timeout.ms. It leaves time for a new connection within the session.
func livenessOf(session time.Duration) liveness { return liveness(max(session*2/3, 4*time.Second)) }

// keepAlive probes an idle connection during the second half of the time.
func (l liveness) keepAlive() net.KeepAliveConfig {
	const probes = 3
	half := time.Duration(l) / 2
	return net.KeepAliveConfig{Enable: true, Idle: half, Interval: half / probes, Count: probes}
}

func (l liveness) dialer() *net.Dialer {
	if l == 0 {
		return new(net.Dialer)
	}
	return &net.Dialer{KeepAliveConfig: l.keepAlive(), Control: func(_, _ string, socket syscall.RawConn) error {
		_ = platform.SetTCPUserTimeout(socket, time.Duration(l)) // the connection works without it
		return nil
	}}
}

// apply sets the liveness of a connection that was accepted. The connection works without it, so errors are ignored.
func (l liveness) apply(conn net.Conn) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok || l == 0 {
		return
	}
	_ = tcp.SetKeepAliveConfig(l.keepAlive())
	if socket, err := tcp.SyscallConn(); err == nil {
		_ = platform.SetTCPUserTimeout(socket, time.Duration(l))
	}
}
