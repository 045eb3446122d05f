package network

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

// accepted is a Handler that reports new connections.
type accepted struct {
	noRequests
	conns chan *Conn
}

func (a accepted) Connect(c *Conn) ConnHandler {
	a.conns <- c
	return a
}

func TestConnectionsHaveKeepAliveAndNoDelay(t *testing.T) {
	h := accepted{conns: make(chan *Conn, 1)}
	_, address := startServer(t, h)
	client, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	c := <-h.conns
	if err := c.raw.Control(func(fd uintptr) {
		for _, o := range []struct {
			name                string
			level, option, want int
		}{
			{"SO_KEEPALIVE", unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1},
			{"TCP_KEEPIDLE", unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, keepAliveSeconds},
			{"TCP_KEEPINTVL", unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, keepAliveSeconds},
			{"TCP_KEEPCNT", unix.IPPROTO_TCP, unix.TCP_KEEPCNT, keepAliveProbes},
			{"TCP_NODELAY", unix.IPPROTO_TCP, unix.TCP_NODELAY, 1},
		} {
			if got, err := unix.GetsockoptInt(int(fd), o.level, o.option); err != nil || got != o.want {
				t.Errorf("%s is %d (%v), want %d", o.name, got, err, o.want)
			}
		}
	}); err != nil {
		t.Fatal(err)
	}
}
