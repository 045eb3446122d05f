package integration

import (
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
)

// keystoreOf returns the setting for a key store with a new certificate of the super user.
func (n *tlsNode) keystoreOf(ca *tlsconf.DevCA, validity time.Duration) (c tls.Certificate, setting string) {
	pair := orPanic(ca.Issue(tlsconf.DevCertificate{CommonName: "admin", Client: true, Validity: validity}))
	return orPanic(tls.X509KeyPair(pair.Chain, pair.Key)), "ssl.keystore.location=" + n.write("short", pair.Joined())
}

func TestExpiredCertificateEndsConnectionsOnEveryListener(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t)
	kept := orPanic(n.dialer("SSL").Connect(t.Context(), n.addresses["SSL"]))
	defer kept.Close()

	// A slow machine gets a longer life for the certificate, until all handshakes are done within it.
	var open map[string]net.Conn
	for life := 3 * time.Second; open == nil; life *= 2 {
		open = n.connectWithin(life)
	}
	for name, conn := range open {
		awaitEnd(t, name, conn)
	}
	if _, err := kept.Request(t.Context(), kmsg.NewPtrMetadataRequest()); err != nil {
		t.Errorf("the connection of another certificate: %v", err)
	}
}

// connectWithin opens a connection to each listener, with a certificate of a short life. It returns nil if that has expired
// too early.
func (n *tlsNode) connectWithin(life time.Duration) (open map[string]net.Conn) {
	short, keystore := n.keystoreOf(n.ca, life)
	defer func() {
		if time.Now().After(short.Leaf.NotAfter) {
			recover()
			open = nil
		}
	}()
	open = map[string]net.Conn{}
	for _, name := range []string{"SSL", "SASL_SSL", "CONTROLLER"} {
		open[name] = n.connect(name, keystore)
	}
	for _, name := range httpListenerNames {
		open[name] = orPanic(tls.Dial("tcp", n.addresses[name], clientWith(short)))
		fmt.Fprint(open[name], "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
	}
	return open
}

func TestRemovedAuthorityEndsItsConnections(t *testing.T) {
	t.Parallel()
	n := startTLSNode(t)
	admin := orPanic(kadm.NewOptClient(kgo.SeedBrokers(n.addresses["SSL"]), kgo.DialTLSConfig(clientWith(n.own))))
	defer admin.Close()
	trust := func(file string, authorities ...[]byte) {
		path := n.write(file, slices.Concat(authorities...))
		change := []kadm.AlterConfig{{Name: "listener.name.ssl.ssl.truststore.location", Value: &path}}
		if err := orPanic(admin.AlterBrokerConfigs(t.Context(), change, 1))[0].Err; err != nil {
			t.Fatal(err)
		}
	}
	other := orPanic(tlsconf.NewDevCA("other", nil))
	trust("both", n.ca.Certificate(), other.Certificate())
	_, keystore := n.keystoreOf(other, time.Hour)
	removed := n.connect("SSL", keystore)
	kept := orPanic(n.dialer("SSL").Connect(t.Context(), n.addresses["SSL"]))
	defer kept.Close()
	asks := orPanic(n.dialer("SSL", keystore).Connect(t.Context(), n.addresses["SSL"])) // the broker has accepted both now
	defer asks.Close()

	trust("one", n.ca.Certificate())
	awaitEnd(t, "the connection of the removed authority", removed)
	if _, err := kept.Request(t.Context(), kmsg.NewPtrMetadataRequest()); err != nil {
		t.Errorf("the connection of the remaining authority: %v", err)
	}
}
