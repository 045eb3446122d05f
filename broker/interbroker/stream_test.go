package interbroker

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// anyPassword is a mechanism that takes every login for one identity.
type anyPassword struct{ auth.Identity }

func (anyPassword) Name() string                    { return auth.MechanismPlain }
func (anyPassword) MaxTokenBytes() int              { return 1 << 10 }
func (m anyPassword) Start(auth.Peer) auth.Exchange { return m }
func (m anyPassword) Step([]byte) (auth.Step, error) {
	return auth.Step{Token: []byte{}, Done: &m.Identity}, nil
}

func listen(t *testing.T, o NetworkOptions) (n *Network, address string) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n = NewNetwork(listener, o)
	t.Cleanup(func() { n.Close() })
	return n, listener.Addr().String()
}

// dial opens a stream from another node.
func dial(t *testing.T, d *Dialer, address string) (net.Conn, error) {
	t.Helper()
	n := NewNetwork(nil, NetworkOptions{Dialer: d})
	defer n.Close()
	conn, err := n.Dial(t.Context(), address)
	if err == nil {
		t.Cleanup(func() { conn.Close() })
	}
	return conn, err
}

func TestStreamEndsWithItsSession(t *testing.T) {
	gate := &auth.GateOptions{Mechanisms: []auth.Mechanism{anyPassword{auth.Identity{Principal: auth.User("broker")}}}, APIVersionsMax: 4, Now: time.Now,
		MaxReauth: func(string) time.Duration { return 500 * time.Millisecond }}
	n, address := listen(t, NetworkOptions{Authenticator: testAuthenticator{gate}})
	conn, err := dial(t, &Dialer{mechanism: plain.Auth{User: "broker", Pass: "x"}.AsMechanism()}, address)
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := n.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	conn.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the stream is open after its session: %v", err)
	}
	for _, c := range []net.Conn{conn, accepted} { // so that no call is begun on it shortly before
		if !c.(interface{ Expiring() bool }).Expiring() {
			t.Errorf("%T does not say that its session expires", c)
		}
	}
}

// A delegation token must not make its holder a node of the cluster: it acts as its owner, such as a super user, only
// until it expires. Nodes never have tokens.
func TestDelegationTokenOpensNoStream(t *testing.T) {
	gate := &auth.GateOptions{Mechanisms: []auth.Mechanism{anyPassword{auth.Identity{Principal: auth.User("broker"), TokenID: "t"}}},
		APIVersionsMax: 4, Now: time.Now}
	_, address := listen(t, NetworkOptions{Authenticator: testAuthenticator{gate}})
	if _, err := dial(t, &Dialer{mechanism: plain.Auth{User: "broker", Pass: "x"}.AsMechanism()},
		address); !errors.Is(err, protocol.ErrClusterAuthorizationFailed) {
		t.Errorf("got %v", err)
	}
}

func TestSilentConnectionsKeepNoNodeOut(t *testing.T) {
	for name, secret := range map[string]*Secret{"a secret": testSecret(t, "a"), "no secret": nil} {
		t.Run(name, func(t *testing.T) {
			n, address := listen(t, NetworkOptions{Secret: secret})
			for range 2 * maxUnauthenticated {
				conn, err := net.Dial("tcp", address)
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
			}
			d := &Dialer{}
			if secret != nil {
				d.tls = secret.Config
			}
			if _, err := dial(t, d, address); err != nil {
				t.Fatal(err)
			}
			n.pending.mu.Lock()
			defer n.pending.mu.Unlock()
			if len(n.pending.conns) < maxUnauthenticated-1 {
				t.Errorf("%d connections are at their login: they have been closed in time, not for the node", len(n.pending.conns))
			}
		})
	}
}

// A client that begins one handshake after the other leaves most processors to the others.
func TestHandshakesTakeTurns(t *testing.T) {
	secret := testSecret(t, "a")
	n, address := listen(t, NetworkOptions{Secret: secret})
	all := max(1, runtime.GOMAXPROCS(0)/4)
	for range all {
		n.computes.Acquire(limit.Client{})
	}
	opened := make(chan error, 1)
	go func() {
		_, err := dial(t, &Dialer{tls: secret.Config}, address)
		opened <- err
	}()
	testkit.Eventually(t, "the handshake to queue for the semaphore", func() bool { return n.computes.Waiting() > 0 || len(opened) > 0 })
	if n.computes.Waiting() == 0 {
		t.Fatal("the handshake did not wait for the semaphore")
	}
	n.computes.Release()
	if err := <-opened; err != nil {
		t.Error(err)
	}
	for range all - 1 {
		n.computes.Release()
	}
	if taken := n.computes.InUse(); taken != 0 {
		t.Errorf("%d turns got lost", taken)
	}
}

func TestDisplacedConnectionLeavesTheQueueForHandshakes(t *testing.T) {
	n, address := listen(t, NetworkOptions{Secret: testSecret(t, "a")})
	for range max(1, runtime.GOMAXPROCS(0)/4) {
		n.computes.Acquire(limit.Client{})
		defer n.computes.Release()
	}
	for i := range 1 + maxUnauthenticated {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if i == 0 {
			conn.Write([]byte{22})
			testkit.Eventually(t, "the handshake to queue", func() bool { return n.computes.Waiting() == 1 })
		}
	}
	testkit.Eventually(t, "the handshake to leave the queue", func() bool { return n.computes.Waiting() == 0 })
}

func TestBusiestNetworkLosesItsOldestConnection(t *testing.T) {
	var u pendingLogins
	address := map[net.Conn]string{}
	enter := func(from string) string {
		conn := new(net.TCPConn)
		address[conn] = from
		return address[u.add(conn, netip.MustParseAddr(from))]
	}
	enter("192.0.2.1")
	for i := range maxUnauthenticated - 1 {
		enter(netip.AddrFrom16([16]byte{0x20, 1, 0xd, 0xb8, 15: byte(i)}).String())
	}
	for i, want := range []string{"2001:db8::", "2001:db8::1", "2001:db8::2"} {
		if got := enter("192.0.2.2"); got != want {
			t.Errorf("%d: the connection of %q goes, want %q", i, got, want)
		}
	}
}

// lines is a log that several goroutines write.
type lines struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *lines) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Split(strings.TrimSuffix(l.b.String(), "\n"), "\n")
}

// Nodes whose secrets differ try to connect several times a second.
func TestDifferentSecretsAreNamedOnce(t *testing.T) {
	a, b := testSecret(t, "a"), testSecret(t, "b")
	for name, tt := range map[string]struct {
		secret *Secret // of the listener
		dialer *Dialer
		says   string
		both   bool
	}{
		"another": {a, &Dialer{tls: b.Config}, "the other node has another barnabas.cluster.secret", true},
		"none":    {a, &Dialer{}, "the other node has no barnabas.cluster.secret", false},
		"one":     {nil, &Dialer{tls: b.Config}, "the other node has a barnabas.cluster.secret, and this one has none", false},
	} {
		t.Run(name, func(t *testing.T) {
			var theirs, ours lines
			listener, address := listen(t, NetworkOptions{Secret: tt.secret, Logger: slog.New(slog.NewTextHandler(&theirs, nil))})
			n := NewNetwork(nil, NetworkOptions{Dialer: tt.dialer, Logger: slog.New(slog.NewTextHandler(&ours, nil))})
			for range 20 {
				if conn, err := n.Dial(t.Context(), address); err == nil {
					conn.Close()
					t.Fatal("a stream was opened")
				}
			}
			n.Close()
			listener.Close()
			if got := theirs.all(); len(got) != 1 || !strings.Contains(got[0], tt.says) {
				t.Errorf("the node that is asked logs %d lines, the first is\n%s", len(got), got[0])
			}
			if got := ours.all(); tt.both && (len(got) != 1 || !strings.Contains(got[0], tt.says)) {
				t.Errorf("the node that asks logs %d lines, the first is\n%s", len(got), got[0])
			}
		})
	}
}
