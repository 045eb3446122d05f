package network

import (
	"bytes"
	"errors"
	"io"
	"math"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

const (
	v1Header    = "PROXY TCP4 10.0.0.1 10.0.0.2 258 9092\r\n"
	v2Signature = "\r\n\r\n\x00\r\nQUIT\n"
	v2Addresses = "\x0a\x00\x00\x01\x0a\x00\x00\x02\x01\x02\x23\x84"
	v2Header    = v2Signature + "\x21\x11\x00\x0c" + v2Addresses
)

var someProxy = &net.TCPAddr{IP: net.IPv4(10, 9, 9, 9), Port: 9}

// proxyHeaders have no client if they must be rejected.
var proxyHeaders = []struct{ header, client string }{
	{v1Header, "10.0.0.1:258"},
	{"PROXY TCP6 fd00::1 fd00::2 258 9092\r\n", "[fd00::1]:258"},
	{"PROXY UNKNOWN\r\n", "10.9.9.9:9"},
	{"PROXY TCP4 web-1 10.0.0.2 258 9092\r\n", ""},
	{"PROXY UNKNOWN " + strings.Repeat("x", 100) + "\r\n", ""},
	{v2Header, "10.0.0.1:258"},
	{v2Signature + "\x21\x11\x00\x10" + v2Addresses + "\x04\x00\x01x", "10.0.0.1:258"}, // with an extension
	{v2Signature + "\x20\x00\x00\x00", "10.9.9.9:9"},
	{v2Signature + "\x20\x11\x00\x0c" + v2Addresses, "10.9.9.9:9"}, // LOCAL
	{v2Signature + "\x21\x12\x00\x0c" + v2Addresses, ""},           // UDP
	{v2Signature + "\x21\x11\x10\x00" + strings.Repeat("\x00", 4096), ""},
	{string(request(0, 1)), ""},
}

func TestProxyHeaderIsReadToItsLastByte(t *testing.T) {
	for _, tt := range proxyHeaders {
		input := bytes.NewBufferString(tt.header + "rest")
		client, err := readProxyHeader(iotest.OneByteReader(input), someProxy)
		if (err != nil) != (tt.client == "") {
			t.Errorf("%.60q: %v, %v", tt.header, client, err)
		} else if err == nil && (client.String() != tt.client || input.String() != "rest") {
			t.Errorf("%.60q: client %v, and %q is left", tt.header, client, input)
		}
	}
}

func FuzzProxyHeader(f *testing.F) {
	for _, tt := range proxyHeaders {
		f.Add([]byte(tt.header))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		input := bytes.NewReader(data)
		client, err := readProxyHeader(input, someProxy)
		if read := len(data) - input.Len(); read > proxyV2MaxBytes {
			t.Errorf("%d bytes were read", read)
		}
		if err == nil && !peerAddr(proxiedConn{client: client}).IsValid() {
			t.Errorf("the client is %v", client)
		}
	})
}

// proxiedClients is a Handler that reports new connections. The address 10.0.0.66 exceeds its quota.
type proxiedClients struct {
	correlations
	conns chan *Conn
}

func (h proxiedClients) Connect(c *Conn) ConnHandler {
	h.conns <- c
	return h
}

func (proxiedClients) ConnectionDelay(client netip.Addr) time.Duration {
	if client.String() == "10.0.0.66" {
		return 1
	}
	return 0
}

// listenBehindProxy returns a listener that allows one connection for each address, and three pending headers.
func listenBehindProxy(t *testing.T, proxies string) (*Listener, <-chan *Conn) {
	h := proxiedClients{conns: make(chan *Conn, 16)}
	s := New(Options{Handler: h, MaxRequestBytes: math.MaxInt32, Settings: Settings{MaxConnections: math.MaxInt32, MaxConnectionsPerIP: 1,
		MaxConnectionCreationRate: math.MaxInt32, ConnectionsMaxIdle: time.Hour}})
	s.unauthenticated.limits.connections = 3
	s.Testing().SetAuthTimeout(time.Hour)
	l, err := s.Listen(t.Context(), ListenerOptions{Name: "A", Host: "127.0.0.1", Authenticator: plaintext{},
		ProxyNetworks: []netip.Prefix{netip.MustParsePrefix(proxies)}})
	if err != nil {
		t.Fatal(err)
	}
	s.Serve()
	t.Cleanup(func() {
		s.Close()
		s.Wait()
		testkit.Eventually(t, "all connections to be released", func() bool { return l.Open() == 0 })
		if len(s.connections.perIP) > 0 {
			t.Errorf("still counted: %v", s.connections.perIP)
		}
	})
	return l, h.conns
}

func dialListener(t *testing.T, l *Listener) net.Conn {
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	return conn
}

// isServedAfter sends a header and a request in one write. It reports false if the server closes the connection.
func isServedAfter(t *testing.T, conn net.Conn, header string) bool {
	t.Helper()
	conn.Write(append([]byte(header), request(0, 1)...))
	_, err := io.ReadFull(conn, make([]byte, 8))
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("%q: neither served nor closed", header)
	}
	return err == nil
}

func TestLimitsApplyToTheClientOfAProxy(t *testing.T) {
	l, conns := listenBehindProxy(t, "127.0.0.0/8")
	for _, tt := range []struct {
		name, header string
		isServed     bool
	}{
		{"first client", v2Header, true},
		{"same address", v1Header, false},
		{"same address in IPv6", "PROXY TCP6 ::ffff:10.0.0.1 ::1 1 2\r\n", false},
		{"other address", "PROXY TCP4 10.0.0.3 10.0.0.2 1 2\r\n", true},
		{"above its quota", "PROXY TCP4 10.0.0.66 10.0.0.2 1 2\r\n", false},
		{"no header", "", false},
		{"health check", "PROXY UNKNOWN\r\n", true},
		{"the client adds a header", "PROXY TCP4 127.0.0.4 10.0.0.2 1 2\r\nPROXY TCP4 10.0.0.5 10.0.0.2 1 2\r\n", false},
	} {
		if got := isServedAfter(t, dialListener(t, l), tt.header); got != tt.isServed {
			t.Errorf("%s: served is %t", tt.name, got)
		}
	}
	c := <-conns
	if c.Peer().String() != "10.0.0.1:258" || c.Session().Host != c.Peer().Addr() {
		t.Errorf("peer %v, host %v", c.Peer(), c.Session().Host)
	}
	if c.raw == nil {
		t.Error("the connection has no raw socket for sendfile")
	}
}

func TestProxyHeaderOfUnlistedAddressIsRejected(t *testing.T) {
	for _, header := range []string{v1Header, v2Header, ""} {
		l, _ := listenBehindProxy(t, "10.0.0.0/8")
		if got := isServedAfter(t, dialListener(t, l), header); got != (header == "") {
			t.Errorf("%q: served is %t", header, got)
		}
	}
}

func TestSlowProxyHeadersBlockNeitherClientsNorShutdown(t *testing.T) {
	l, _ := listenBehindProxy(t, "127.0.0.0/8")
	oldest, slow := dialListener(t, l), dialListener(t, l)
	slow.Write([]byte(v1Header[:9]))
	dialListener(t, l) // still silent at the shutdown
	if !isServedAfter(t, dialListener(t, l), "PROXY UNKNOWN\r\n") {
		t.Error("a client behind slow ones is not served")
	}
	if isServedAfter(t, oldest, v1Header) {
		t.Error("the oldest connection has not made room")
	}
	if !isServedAfter(t, slow, v1Header[9:]) {
		t.Error("a header in two parts is rejected")
	}
	l.server.Testing().SetAuthTimeout(time.Millisecond)
	if _, err := dialListener(t, l).Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("a silent connection is not closed: %v", err)
	}
	l.server.Close()
	l.server.Wait()
}
