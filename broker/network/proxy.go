package network

import (
	"bufio"
	"bytes"
	"container/list"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/protocol/fault"
	"github.com/pires/go-proxyproto"
)

// A header of the PROXY protocol is a line of text in version 1. In version 2 it has a fixed part, whose last two bytes
// are the size of the rest.
const (
	proxyV1Start      = "PROX"
	proxyV1MaxBytes   = 107
	proxyV2Start      = "\r\n\r\n"
	proxyV2FixedBytes = 16
	proxyV2MaxBytes   = 4096
)

// pendingHeaders lists the connections of a listener whose PROXY header has not arrived. They count against max.connections, but not
// against max.connections.per.ip, because the client's address is still unknown.
//
// When a header is complete, the connection's goroutine holds mu while it admits the connection. If the listener is at its limit of
// unauthenticated clients, that goroutine waits, and the goroutine that accepts connections blocks on mu. So accepting pauses, as it does
// without a proxy. mu is never held during the wait for a header.
//
// Lock order: mu, then Server.mu.
type pendingHeaders struct {
	mu    sync.Mutex
	conns list.List // of *net.TCPConn, oldest first
}

// proxiedConn is a connection from a proxy. Its RemoteAddr returns the client's address, so that the connection limits apply to the client
// and not to the proxy. newConn unwraps the proxiedConn, so that sendfile still works.
type proxiedConn struct {
	*net.TCPConn
	client net.Addr
}

// RemoteAddr implements net.Conn. It returns the address of the client.
func (c proxiedConn) RemoteAddr() net.Addr { return c.client }

func (l *Listener) isProxy(address netip.Addr) bool {
	return slices.ContainsFunc(l.options.ProxyNetworks, func(p netip.Prefix) bool { return p.Contains(address) })
}

// acceptProxied reads the header of a proxy's connection in a new goroutine, and then serves the client. If too many headers are pending,
// it closes the oldest pending connection. Some proxies send the header only with the client's first bytes, so silent clients could
// otherwise keep all other clients out.
func (l *Listener) acceptProxied(tcp *net.TCPConn) {
	s, pending := l.server, &l.pendingHeaders
	if !s.connections.admitWithoutAddress(l.name) {
		_ = tcp.Close()
		return
	}
	s.closeExcess()
	pending.mu.Lock()
	if pending.conns.Len() >= s.unauthenticated.limits.connections {
		s.unauthenticated.shed.Add(1)
		_ = pending.conns.Remove(pending.conns.Front()).(*net.TCPConn).Close()
	}
	entry := pending.conns.PushBack(tcp)
	pending.mu.Unlock()
	s.wg.Go(func() {
		nc, err := l.awaitProxyHeader(tcp)
		pending.mu.Lock()
		defer pending.mu.Unlock()
		pending.conns.Remove(entry)
		switch {
		case err != nil:
			s.connections.releaseWithoutAddress(l.name)
			l.reportBadProxyHeader(tcp, err)
			_ = tcp.Close()
		case !s.connections.addAddress(peerAddr(nc)):
			s.connections.releaseWithoutAddress(l.name)
			l.refuseAtAddressLimit(nc)
		default:
			l.serveAdmitted(nc)
		}
	})
}

// awaitProxyHeader reads the PROXY header, with the same timeout as a TLS handshake.
func (l *Listener) awaitProxyHeader(tcp *net.TCPConn) (_ net.Conn, err error) {
	defer fault.Recover(&err)
	stop := context.AfterFunc(l.server.ctx, func() { _ = tcp.Close() })
	defer stop()
	_ = tcp.SetReadDeadline(time.Now().Add(time.Duration(l.server.authTimeout.Load())))
	client, err := readProxyHeader(tcp, tcp.RemoteAddr())
	_ = tcp.SetReadDeadline(time.Time{})
	return proxiedConn{tcp, client}, err
}

func (l *Listener) reportBadProxyHeader(nc net.Conn, err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, platform.ErrConnectionReset) {
		return // the proxy has checked that the port is open, or this broker has closed the connection
	}
	l.server.Metrics.BadFrames.Add(1)
	l.loggerFor(peerAddr(nc), "").Warn("rejected a connection: barnabas.proxy.protocol.networks requires a PROXY header from its address",
		"peer", nc.RemoteAddr().String(), "reason", err)
	if !isSilence(err) && !errors.Is(err, errOtherProtocol) {
		l.report(Rejection{Host: peerAddr(nc), Step: stepProxy, Reason: fmt.Errorf("barnabas.proxy.protocol.networks requires a PROXY header: %w", err)})
	}
}

// readProxyHeader reads a PROXY header, and returns the client's address. If the header names no client, as in a health check, it returns
// the address of the proxy.
func readProxyHeader(r io.Reader, proxy net.Addr) (net.Addr, error) {
	data, err := readProxyHeaderBytes(r)
	if err != nil {
		return nil, err
	}
	header, err := proxyproto.Read(bufio.NewReaderSize(bytes.NewReader(data), len(data)))
	if err != nil {
		return nil, err
	}
	if header.Command.IsLocal() {
		return proxy, nil
	}
	client, isTCP := header.SourceAddr.(*net.TCPAddr)
	if !isTCP {
		return nil, errors.New("the header has no TCP address")
	}
	return client, nil
}

// readProxyHeaderBytes reads exactly the bytes of a header. It must not read ahead, because the following bytes belong to the client's TLS
// handshake or first request.
func readProxyHeaderBytes(r io.Reader) (data []byte, err error) {
	readMore := func(n int) {
		data = append(data, make([]byte, n)...)
		_, err = io.ReadFull(r, data[len(data)-n:])
	}
	readMore(len(proxyV1Start))
	switch {
	case err != nil:
	case string(data) == proxyV1Start:
		for err == nil && data[len(data)-1] != '\n' && len(data) < proxyV1MaxBytes {
			readMore(1)
		}
	case string(data) == proxyV2Start:
		readMore(proxyV2FixedBytes - len(data))
		if err != nil {
			return nil, err
		}
		rest := int(binary.BigEndian.Uint16(data[proxyV2FixedBytes-2:]))
		if len(data)+rest > proxyV2MaxBytes {
			return nil, fmt.Errorf("the header has more than %d bytes", proxyV2MaxBytes)
		}
		readMore(rest)
	case beginsRequest(data), beginsTLS(data):
		return nil, errors.New("the connection does not begin with a header")
	default:
		return nil, fmt.Errorf("the connection does not begin with a header: %w", errOtherProtocol)
	}
	return data, err
}

// beginsProxyHeader reports whether the four bytes of a frame's size are the start of a PROXY header.
func beginsProxyHeader(size []byte) bool {
	return string(size) == proxyV1Start || string(size) == proxyV2Start
}
