package node

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/client/clientconf"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore/s3store"
)

func TestOutgoingConnectionsAcceptCommonNameUnlessStrict(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ca, err := tlsconf.NewDevCA("authority", nil)
	check(err)
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "localhost", Server: true})
	check(err)
	certificate, err := tls.X509KeyPair(pair.Chain, pair.Key)
	check(err)
	write := func(content []byte) string {
		path := filepath.Join(t.TempDir(), "file")
		check(os.WriteFile(path, content, 0o600))
		return path
	}
	trust := write(ca.Certificate())
	var requests atomic.Int32
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusForbidden)
	}))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	defer server.Close()
	url := strings.Replace(server.URL, "127.0.0.1", "localhost", 1)
	address := strings.TrimPrefix(url, "https://")

	for _, profile := range []string{"default", "strict"} {
		c, err := config.Load(config.Options{SecureListeners: true, Overrides: []string{"security.profile=" + profile,
			"listeners=SSL://localhost:0", "inter.broker.listener.name=SSL", "ssl.client.auth=required",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"ssl.keystore.location=" + write(pair.Joined()), "ssl.truststore.location=" + trust,
			"zookeeper.ssl.client.enable=true", "zookeeper.ssl.truststore.location=" + trust}})
		check(err)
		expect := func(peer string, isAccepted bool, err error) {
			if isAccepted == c.IsStrict() {
				t.Errorf("%s, %s: accepted is %t: %v", profile, peer, isAccepted, err)
			}
		}
		expectConnection := func(peer string, conn io.Closer, err error) {
			expect(peer, err == nil, err)
			if err == nil {
				conn.Close()
			}
		}
		dialer, err := interbroker.NewDialer(nil, c, "SSL", config.SSL, nil)
		check(err)
		conn, err := dialer.Dial(t.Context(), address)
		expectConnection("another node", conn, err)

		forZooKeeper, _, err := zooKeeperTLS(c)
		check(err)
		conn, err = tls.Dial("tcp", address, forZooKeeper("localhost"))
		expectConnection("ZooKeeper", conn, err)

		properties, err := config.ParseProperties([]byte("security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\nssl.truststore.location=" + trust +
			"\nsasl.oauthbearer.token.endpoint.url=" + url + "\nsasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule " +
			`required clientId=a clientSecret=b ssl.truststore.location="` + trust + `";`))
		check(err)
		client, err := clientconf.Parse(properties, clientconf.Options{IsStrict: c.IsStrict()})
		check(err)
		conn, err = client.Dialer(time.Minute)(t.Context(), "tcp", address)
		expectConnection("the broker of a client", conn, err)
		_, _, err = client.Mechanism.Authenticate(t.Context(), address)
		expect("the token endpoint", requests.Swap(0) > 0, err)

		transport, err := bearer.Transport(map[string]string{"ssl.truststore.location": trust}, client.HostRule)
		check(err)
		keys, err := bearer.NewKeySource(bearer.SourceOptions{URL: url, Transport: transport})
		check(err)
		err = keys.Load(t.Context())
		expect("the issuer's keys", requests.Swap(0) > 0, err)

		store, err := objectstore.Open(objectstore.Options{URL: "s3://bucket", Endpoint: url, CAFile: trust, HostRule: objectstore.OptionsOf(c).HostRule,
			CredentialsFile: write([]byte("[default]\naws_access_key_id=a\naws_secret_access_key=b\n"))}, s3store.Open)
		check(err)
		err = store.Delete(t.Context(), "key")
		expect("the object store", requests.Swap(0) > 0, err)

		manager := security.New(security.Options{Config: c, Logger: slog.New(slog.DiscardHandler)})
		_, err = manager.Listen(t.Context(), *c.Broker().Listeners.InterBroker())
		expect("its own listener", err == nil, err)
		manager.Close()
	}
}
