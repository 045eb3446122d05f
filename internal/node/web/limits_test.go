package web

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// addresses is a listener to which one client after the other connects. Then it is closed.
type addresses []string

func (a *addresses) Accept() (net.Conn, error) {
	if len(*a) == 0 {
		return nil, net.ErrClosed
	}
	next := (*a)[0]
	*a = (*a)[1:]
	return silent{&net.TCPAddr{IP: net.ParseIP(next), Port: 1}}, nil
}

func (*addresses) Close() error   { return nil }
func (*addresses) Addr() net.Addr { return nil }

type silent struct{ from net.Addr }

func (s silent) RemoteAddr() net.Addr           { return s.from }
func (silent) LocalAddr() net.Addr              { return nil }
func (silent) Read([]byte) (int, error)         { return 0, io.EOF }
func (silent) Write(b []byte) (int, error)      { return len(b), nil }
func (silent) Close() error                     { return nil }
func (silent) SetDeadline(time.Time) error      { return nil }
func (silent) SetReadDeadline(time.Time) error  { return nil }
func (silent) SetWriteDeadline(time.Time) error { return nil }

// A machine can take any address of its IPv6 network.
func TestNetworkHasThePlacesOfOneClient(t *testing.T) {
	s := new(Server)
	s.open.Max = 10
	var from addresses
	for i := range 100 {
		from = append(from, fmt.Sprintf("2001:db8::%x", i+1))
	}
	from = append(from, "2001:db8:1::1", "10.0.0.1")
	l := limitedListener{&from, s}
	var open []net.Conn
	for {
		c, err := l.Accept()
		if err != nil {
			break
		}
		open = append(open, c)
	}
	if len(open) != 12 {
		t.Errorf("%d connections are open: the first network may have 10, the others one each", len(open))
	}
	for _, c := range open {
		c.Close()
		c.Close()
	}
	if n := s.open.Len(); n != 0 {
		t.Errorf("%d places are still taken", n)
	}
}

func TestHandshakesTakeTurns(t *testing.T) {
	ca, err := tlsconf.NewDevCA("test CA", nil)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: []string{"127.0.0.1"}, Server: true, Validity: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := tls.X509KeyPair(pair.Chain, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for name, config := range map[string]*tls.Config{
		"settings that do not change": {Certificates: []tls.Certificate{certificate}},
		"settings that may change": {GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			return &tls.Config{Certificates: []tls.Certificate{certificate}}, nil
		}},
	} {
		h := newHandshakeLimiter(config, "HTTPS")
		h.turns = limit.NewFairSemaphore(1, 10)
		h.turns.Acquire(limit.Client{})
		served := make(chan error, 1)
		go func() {
			c, err := h.listener(l).Accept()
			if err == nil {
				defer c.Close()
				_, err = io.Copy(c, c)
			}
			served <- err
		}()
		responded := make(chan error, 1)
		go func() {
			roots := x509.NewCertPool()
			roots.AppendCertsFromPEM(ca.Certificate())
			c, err := tls.Dial("tcp", l.Addr().String(), &tls.Config{RootCAs: roots})
			if err == nil {
				defer c.Close()
				c.Write([]byte("x"))
				_, err = io.ReadFull(c, make([]byte, 1))
			}
			responded <- err
		}()
		testkit.Eventually(t, "the handshake to be queued", func() bool {
			if len(responded) > 0 {
				t.Fatalf("%s: the handshake was not queued", name)
			}
			return h.turns.Waiting() > 0
		})
		h.turns.Release()
		if err := <-responded; err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if err := <-served; err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if taken := h.turns.InUse(); taken != 0 {
			t.Errorf("%s: %d turns got lost", name, taken)
		}
	}
}

// watchedKey calls a function whenever it decrypts.
type watchedKey struct {
	*rsa.PrivateKey
	decrypts func()
}

func (k watchedKey) Decrypt(random io.Reader, text []byte, opts crypto.DecrypterOpts) ([]byte, error) {
	k.decrypts()
	return k.PrivateKey.Decrypt(random, text, opts)
}

// In TLS 1.2 the key exchange comes after the check of the client's certificate. With RSA it is all the costly work.
func TestKeyExchangeOfTLS12HasATurn(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var h *handshakeLimiter
	during := -1
	suites := []uint16{tls.TLS_RSA_WITH_AES_128_GCM_SHA256}
	h = newHandshakeLimiter(&tls.Config{CipherSuites: suites, Certificates: []tls.Certificate{{Certificate: [][]byte{certificate},
		PrivateKey: watchedKey{key, func() { during = h.turns.InUse() }}}}}, "HTTPS")
	sent := make(chan error, 1)
	go func() {
		c, err := tls.Dial("tcp", l.Addr().String(), &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, CipherSuites: suites})
		if err == nil {
			defer c.Close()
			_, err = c.Write([]byte("x"))
		}
		sent <- err
	}()
	c, err := h.listener(l).Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if after := h.turns.InUse(); during != 1 || after != 0 {
		t.Errorf("%d turns are taken during the key exchange, and %d after the handshake", during, after)
	}
	if err := <-sent; err != nil {
		t.Error(err)
	}
}
