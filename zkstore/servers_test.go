//go:build peers

package zkstore_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// ensembleName is a name that the certificate of package httptest has.
const ensembleName = "example.com"

// listenUnderOneName returns options whose zookeeper.connect has one name, and a listener for each address of that name. A
// listener that nothing serves is a server that hangs: the kernel still accepts its connections.
func listenUnderOneName(t *testing.T) (zkstore.Options, []net.Listener) {
	ips, port := []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}, peers.HoldPort(t)
	var listeners []net.Listener
	for _, ip := range ips {
		listener, err := net.Listen("tcp", fmt.Sprint(ip, ":", port))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { listener.Close() })
		listeners = append(listeners, listener)
	}
	_, chroot, _ := strings.Cut(newConnect(t), "/")
	options := zkstore.Options{Connect: fmt.Sprintf("%s:%d/%s", ensembleName, port, chroot), NodeID: 1, ConnectTimeout: 30 * time.Second}
	options.SetResolver(testkit.Hosts{ensembleName: ips})
	return options, listeners
}

// loginByName fails unless it gets the name of the ensemble, which Kerberos needs for the ticket.
type loginByName struct{ sasl.Mechanism }

func (l loginByName) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	if host != ensembleName {
		return nil, nil, fmt.Errorf("the login is for the host %s", host)
	}
	return l.Mechanism.Authenticate(ctx, host)
}

// The first server has lost its peers, and so closes each connection. The second one hangs.
func TestStartPassesBadServersOfOneName(t *testing.T) {
	t.Parallel()
	web := httptest.NewTLSServer(nil)
	web.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(web.Certificate())
	for _, usesTLS := range []bool{false, true} {
		options, listeners := listenUnderOneName(t)
		options.SASL = loginByName{zkstore.Digest("kafka", "secret")}
		if usesTLS {
			options.TLS = func(host string) *tls.Config {
				if host != ensembleName {
					t.Errorf("the certificate is checked against %s", host)
				}
				return &tls.Config{ServerName: host, RootCAs: trusted}
			}
			for i := range listeners {
				listeners[i] = tls.NewListener(listeners[i], web.TLS)
			}
		}
		newRelayAt(t, listeners[0]).isDown.Store(true)
		newRelayAt(t, listeners[2])
		register(t, open(t, options))
	}
}

func TestSessionLeavesAServerThatHangs(t *testing.T) {
	t.Parallel()
	options, listeners := listenUnderOneName(t)
	options.SessionTimeout = shortSession
	first := newRelayAt(t, listeners[0])
	newRelayAt(t, listeners[1])
	newRelayAt(t, listeners[2])
	s := open(t, options)
	register(t, s)
	first.isSilent.Store(true)
	accepted := first.accepted.Load()
	testkit.Eventually(t, "a connection to another server", func() bool {
		status := s.ZooKeeperStatus()
		return status.Connects > 1 && status.IsConnected
	})

	// The next session also remembers the failure.
	epoch := s.Image().Broker(1).Epoch
	s.EndSession()
	waitForImage(t, s, "a new registration", func(m *metadata.Image) bool { return m.Broker(1).Epoch > epoch })
	if n := first.accepted.Load() - accepted; n > 0 {
		t.Errorf("%d connections went to the server that hangs", n)
	}
}
