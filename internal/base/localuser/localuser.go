// Package localuser keeps the other users of a machine away from a listener. A loopback address alone does not, because each of them
// can connect to it. Any number of goroutines may use a listener of this package.
package localuser

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

const (
	// Rule and Advice are what a rejected client and the log are told.
	Rule   = "a broker that was started without a file serves only its own user and root"
	Advice = "To serve all users of this machine, start it with --override listeners=PLAINTEXT://localhost:9092."

	maxResponding  = 64 // further rejected connections are closed at once, so that they do not use up the file descriptors
	respondTimeout = 5 * time.Second
	logInterval    = 10 * time.Second
)

// Respond reads a request of a rejected client, and writes the rejection in the protocol of the listener.
type Respond func(in *bufio.Reader, out io.Writer)

// Only returns a listener that accepts the local connections of one user and of root, and rejects the others. For the user 0 it returns
// l itself. It does not wrap connections, so they can still use sendfile. respond may be nil.
func Only(uid int, l net.Listener, logger *slog.Logger, respond Respond) net.Listener {
	if uid == 0 {
		return l
	}
	return &listener{Listener: l, uid: uid, logger: logger, respond: respond, responding: make(chan struct{}, maxResponding)}
}

type listener struct {
	net.Listener
	uid        int
	logger     *slog.Logger
	respond    Respond
	responding chan struct{}
	loggedAt   atomic.Pointer[time.Time]
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		reason := l.check(c)
		if reason == nil {
			return c, nil
		}
		select {
		case l.responding <- struct{}{}:
			go func() {
				l.reject(c, reason)
				<-l.responding
			}()
		default:
			c.Close()
		}
	}
}

// check returns why a connection is not served, or nil.
func (l *listener) check(c net.Conn) error {
	own, peer := c.LocalAddr().(*net.TCPAddr), c.RemoteAddr().(*net.TCPAddr)
	uid, err := platform.PeerUser(own.AddrPort(), peer.AddrPort())
	isLocal := peer.IP.IsLoopback() || own.IP.IsLoopback() || peer.IP.Equal(own.IP)
	return decide(l.uid, uid, err, isLocal)
}

// decide judges a result of [platform.PeerUser]. Another machine reaches only a listener whose address the user has chosen, so it is
// served. A local client without a socket is not: it may have reset its connection after sending a request.
func decide(owner, uid int, err error, isLocal bool) error {
	switch {
	case errors.Is(err, platform.ErrNoLocalPeer) && !isLocal:
		return nil
	case err != nil:
		return fmt.Errorf("its user is not known: %w", err)
	case uid != owner && uid != 0:
		return fmt.Errorf("it is from the user %d", uid)
	}
	return nil
}

func (l *listener) reject(c net.Conn, reason error) {
	defer c.Close()
	c.SetDeadline(time.Now().Add(respondTimeout))
	in := bufio.NewReader(c)
	if _, err := in.Peek(1); err != nil {
		return // a check that the port is open, perhaps by our own user, is worth no line
	}
	if last := l.loggedAt.Load(); (last == nil || time.Since(*last) >= logInterval) && l.loggedAt.CompareAndSwap(last, new(time.Now())) {
		l.logger.Warn("rejected a connection: "+Rule, "address", c.LocalAddr().String(), "reason", reason, "do", Advice)
	}
	if l.respond == nil {
		return
	}
	l.respond(in, c)
	// A close with unread bytes resets the connection, and the client could lose the response.
	if tcp, ok := c.(*net.TCPConn); ok && tcp.CloseWrite() == nil {
		_, _ = io.Copy(io.Discard, in)
	}
}

// RespondHTTP is the [Respond] of an HTTP listener. The response has the status 403, and is the same for every request.
func RespondHTTP(_ *bufio.Reader, out io.Writer) {
	const text = "Forbidden: " + Rule + ". " + Advice + "\n"
	response := http.Response{StatusCode: http.StatusForbidden, ProtoMajor: 1, ProtoMinor: 1, Close: true,
		Header: http.Header{"Content-Type": {"text/plain; charset=utf-8"}}, ContentLength: int64(len(text)), Body: io.NopCloser(strings.NewReader(text))}
	_ = response.Write(out) // the client may have gone
}
