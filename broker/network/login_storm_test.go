package network

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"math"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
)

// pipeListener is a net.Listener for pipes, so that a test can run on the clock of synctest.
type pipeListener struct {
	net.Listener
	backlog chan net.Conn
	closed  chan struct{}
}

func (p pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-p.backlog:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p pipeListener) Close() error {
	close(p.closed)
	return nil
}

// dial connects from the address with this number.
func (p pipeListener) dial(address int) net.Conn {
	near, far := net.Pipe()
	ip := netip.AddrFrom4([4]byte{10, 0, byte(address >> 8), byte(address)})
	p.backlog <- inProcessConn{far, net.TCPAddrFromAddrPort(netip.AddrPortFrom(ip, 1))}
	return near
}

// loginPlaces is the limit on unauthenticated connections in these tests. One address gets half of it.
const loginPlaces = 32

// servePipes starts a server that has one CPU slot for logins.
func servePipes(t *testing.T, h Handler, a Authenticator) (*Server, pipeListener) {
	s := New(Options{Handler: h, Settings: Settings{MaxConnections: math.MaxInt32, MaxConnectionsPerIP: math.MaxInt32,
		MaxConnectionCreationRate: math.MaxInt32, ConnectionsMaxIdle: -1}})
	s.unauthenticated = newUnauthenticatedClients(1, 1<<20)
	s.unauthenticated.limits.connections, s.unauthenticated.limits.connectionsPerIP = loginPlaces, loginPlaces/2
	pipes := pipeListener{backlog: make(chan net.Conn, 10_000), closed: make(chan struct{})}
	s.listeners = []*Listener{{server: s, name: "A", auth: a, authenticates: true, sockets: []net.Listener{pipes}}}
	s.connections.addListener("A", false)
	s.Serve()
	t.Cleanup(s.Wait)
	t.Cleanup(s.Close)
	return s, pipes
}

// slowTLS is a listener with TLS and SCRAM. Each of its handshakes holds the CPU slot for a time.
type slowTLS struct {
	oneMechanism
	config     *tls.Config
	handshakes atomic.Int64
}

func (s *slowTLS) TLS() *tls.Config { return s.config }

func newSlowTLS(t *testing.T, handshake time.Duration) *slowTLS {
	ca, err := tlsconf.NewDevCA("CA", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: []string{"broker"}, Server: true})
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := tls.X509KeyPair(pair.Chain, pair.Key)
	credential := auth.DeriveScram(auth.ScramSHA256, "secret", auth.NewScramSalt(), 4096)
	s := new(slowTLS)
	s.mechanism = auth.NewScram(auth.ScramOptions{Hash: auth.ScramSHA256, Now: time.Now,
		Credential: func(string) (auth.ScramCredential, bool) { return credential, true }})
	s.config = &tls.Config{SessionTicketsDisabled: true, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		s.handshakes.Add(1)
		time.Sleep(handshake)
		return &certificate, err
	}}
	return s
}

// logIn reports whether a login has succeeded. The client pauses before each SASL frame, as if it were far away.
func (s *slowTLS) logIn(t *testing.T, raw net.Conn, timeout, pause time.Duration) bool {
	defer raw.Close()
	raw.SetDeadline(time.Now().Add(timeout))
	conn := tls.Client(raw, &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}})
	err := conn.Handshake()
	// After version 0 of SaslHandshake, tokens are bare frames.
	exchange := func(frame []byte) []byte {
		if err != nil {
			return nil
		}
		time.Sleep(pause)
		conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
		var size uint32
		if err = binary.Read(conn, binary.BigEndian, &size); err != nil {
			return nil
		}
		response := make([]byte, size)
		_, err = io.ReadFull(conn, response)
		return response
	}
	exchange(new(kmsg.RequestFormatter).AppendRequest(nil, &kmsg.SASLHandshakeRequest{Mechanism: s.mechanism.Name()}, 1)[4:])
	session, first, _ := scram.Auth{User: "app", Pass: "secret"}.AsSha256Mechanism().Authenticate(t.Context(), "")
	_, proof, _ := session.Challenge(exchange(first))
	exchange(proof)
	return err == nil
}

// More clients log in than the listener has places, and a full queue takes longer than their timeout.
func TestAllClientsOfALoginStormGetIn(t *testing.T) {
	const clients, mostHandshakes = 3 * loginPlaces, 9 * loginPlaces
	for _, tt := range []struct {
		name             string
		addresses        int
		handshake, pause time.Duration
	}{
		{"one address", 1, 800 * time.Millisecond, 0},
		{"a few addresses", 5, 800 * time.Millisecond, 0},
		{"an address each", clients, 800 * time.Millisecond, 0},
		{"clients that all count as stalled", clients, 200 * time.Millisecond, 400 * time.Millisecond},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				listener := newSlowTLS(t, tt.handshake)
				_, pipes := servePipes(t, &correlations{}, listener)
				var fleet sync.WaitGroup
				var loggedIn atomic.Int64
				for i := range clients {
					fleet.Go(func() {
						for listener.handshakes.Load() <= mostHandshakes {
							if listener.logIn(t, pipes.dial(i%tt.addresses), 10*time.Second, tt.pause) {
								loggedIn.Add(1)
								return
							}
							time.Sleep(2*time.Second + time.Duration(i)*time.Millisecond)
						}
					})
				}
				fleet.Wait()
				t.Logf("%d handshakes for %d logins", listener.handshakes.Load(), loggedIn.Load())
				if loggedIn.Load() < clients {
					t.Errorf("only %d of %d clients got in", loggedIn.Load(), clients)
				}
			})
		})
	}
}

func TestLoginTimeoutsDoNotCountTheBrokersDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener := newSlowTLS(t, saslExchangeTimeout+time.Second)
		_, pipes := servePipes(t, &correlations{}, listener)
		var fleet sync.WaitGroup
		for i := range 4 {
			fleet.Go(func() {
				if !listener.logIn(t, pipes.dial(i), time.Hour, time.Second) {
					t.Error("a patient client has lost its connection")
				}
			})
		}
		fleet.Wait()
	})
}
