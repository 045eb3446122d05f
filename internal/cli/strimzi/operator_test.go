package strimzi

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/cli/strimzi/secrets"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/twmb/franz-go/pkg/kgo"
)

// This file plays the parts of the operator and of Kubernetes: it writes the files and the Secrets of pods, and starts them.

const (
	clusterID = "-kU3OEVBNTcwNTJENDM2Qg" // an id may begin with a hyphen
	token     = "token of the pod"
)

type operator struct {
	t                    *testing.T
	clusterCA, clientsCA *tlsconf.DevCA
	account              secrets.Account
	secrets              sync.Map // by name; a value is a map[string][]byte
	pods                 []*testPod
}

type testPod struct {
	Pod
	t        *testing.T
	id       int
	roles    string
	volumes  []string
	address  map[string]string // by the name of the listener
	settings map[string]string // the content of server.config
	stop     func()
}

// newOperator prepares a pod for each value of process.roles. It starts none.
func newOperator(t *testing.T, roles ...string) *operator {
	o := &operator{t: t, clusterCA: must(tlsconf.NewDevCA("cluster-ca", nil)), clientsCA: must(tlsconf.NewDevCA("clients-ca", nil))}
	o.secrets.Store("shop-trust-bundle", map[string][]byte{"cluster-ca.crt": o.clusterCA.Certificate(), "clients-ca.crt": o.clientsCA.Certificate()})
	server := httptest.NewTLSServer(http.HandlerFunc(o.serveSecret))
	t.Cleanup(server.Close)
	o.account = secrets.Account{Dir: t.TempDir(), Server: server.Listener.Addr().String()}
	writeFiles(t, o.account.Dir, map[string]string{"token": token, "namespace": "kafka",
		"ca.crt": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))})
	var voters []string
	for id, role := range roles {
		p := o.newPod(id, role)
		o.pods = append(o.pods, p)
		if p.is("controller") {
			voters = append(voters, fmt.Sprint(id, "@", p.address["CONTROLPLANE-9090"]))
		}
	}
	for _, p := range o.pods {
		p.settings = p.generate(voters)
		writeFiles(t, p.file(""), map[string]string{clusterIDFile: clusterID, releaseFile: "4.2-IV1"})
	}
	return o
}

func (o *operator) serveSecret(w http.ResponseWriter, r *http.Request) {
	data, ok := o.secrets.Load(strings.TrimPrefix(r.URL.Path, "/api/v1/namespaces/kafka/secrets/"))
	if !ok || r.Header.Get("Authorization") != "Bearer "+token {
		http.Error(w, `{"message": "no permission"}`, http.StatusForbidden)
		return
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"data": data})
}

func (o *operator) newPod(id int, roles string) *testPod {
	t := o.t
	p := &testPod{t: t, id: id, roles: roles, address: map[string]string{}, stop: func() {}}
	p.Pod = Pod{Home: t.TempDir(), Account: o.account, Environ: []string{"HOSTNAME=" + p.name(), "KAFKA_CLUSTER_NAME=shop", "KAFKA_HEAP_OPTS=-Xms128M"},
		ReadyAddress: peers.HoldAddress(t), StateAddress: peers.HoldAddress(t), MetricsAddress: peers.HoldAddress(t)}
	for volume := range 2 {
		p.volumes = append(p.volumes, filepath.Join(p.Home, fmt.Sprint("data-", volume), fmt.Sprint("kafka-log", id)))
	}
	if p.is("controller") {
		p.address["CONTROLPLANE-9090"] = peers.HoldAddress(t)
	}
	if p.is("broker") {
		for _, listener := range []string{"REPLICATION-9091", "SCRAM-9093", "MUTUAL-9094"} {
			p.address[listener] = peers.HoldAddress(t)
		}
	}
	o.issueCertificate(p)
	writeFiles(t, filepath.Join(p.Home, "init"), map[string]string{"rack.id": fmt.Sprint("zone-", id), "external.address": "nodeport.default.address=127.0.0.1\n"})
	t.Cleanup(func() { p.stop() })
	return p
}

// issueCertificate writes the Secret of a pod.
func (o *operator) issueCertificate(p *testPod, alternativeNames ...string) {
	pair := must(o.clusterCA.Issue(tlsconf.DevCertificate{CommonName: "shop-kafka", Organization: "io.strimzi",
		Hosts: append(alternativeNames, "127.0.0.1"), Server: true, Client: true}))
	o.secrets.Store(p.name(), map[string][]byte{p.name() + ".crt": pair.Chain, p.name() + ".key": pair.Key})
}

func (p *testPod) name() string        { return fmt.Sprint("shop-pool-", p.id) }
func (p *testPod) is(role string) bool { return strings.Contains(p.roles, role) }

// generate returns settings of the form that the operator 1.2.0 gives a node.
func (p *testPod) generate(voters []string) map[string]string {
	const apache = "org.apache.kafka.common.config.provider."
	s := map[string]string{
		"node.id": fmt.Sprint(p.id), "process.roles": p.roles, "log.dirs": strings.Join(p.volumes, ","), "metadata.log.dir": p.volumes[0],
		"controller.listener.names": "CONTROLPLANE-9090", "controller.quorum.voters": strings.Join(voters, ","),
		"listener.security.protocol.map": "CONTROLPLANE-9090:SSL", "sasl.enabled.mechanisms": "", "ssl.endpoint.identification.algorithm": "HTTPS",

		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":           "User:CN=shop-kafka,O=io.strimzi;User:CN=cluster-operator,O=io.strimzi",

		"config.providers":                                    "strimzienv,strimzisecrets",
		"config.providers.strimzienv.class":                   apache + "EnvVarConfigProvider",
		"config.providers.strimzienv.param.allowlist.pattern": ".*",
		"config.providers.strimzisecrets.class":               secrets.ProviderClass,

		// These come from spec.kafka.config.
		"min.insync.replicas": "1", "log.cleaner.min.cleanable.ratio": "0.5", "barnabas.admin.listener": "", "barnabas.durable": "off",
	}
	secure := func(listener, authority string) {
		prefix := "listener.name." + strings.ToLower(listener) + ".ssl."
		own := "${strimzisecrets:kafka/" + p.name() + ":" + p.name()
		s[prefix+"keystore.type"], s[prefix+"keystore.certificate.chain"], s[prefix+"keystore.key"] = "PEM", own+".crt}", own+".key}"
		if authority != "" {
			s[prefix+"client.auth"], s[prefix+"truststore.type"] = "required", "PEM"
			s[prefix+"truststore.certificates"] = "${strimzisecrets:kafka/shop-trust-bundle:" + authority + "}"
		}
	}
	secure("CONTROLPLANE-9090", "cluster-ca.crt")
	var listeners []string
	for _, name := range slices.Sorted(maps.Keys(p.address)) {
		listeners = append(listeners, name+"://"+p.address[name])
	}
	s["listeners"] = strings.Join(listeners, ",")
	s["advertised.listeners"] = strings.Replace(s["listeners"], "MUTUAL-9094://127.0.0.1",
		"MUTUAL-9094://${strimzifile:"+p.Home+"/init/external.address:nodeport.default.address}", 1)
	if !p.is("broker") {
		return s
	}
	secure("REPLICATION-9091", "cluster-ca.crt")
	secure("MUTUAL-9094", "clients-ca.crt")
	secure("SCRAM-9093", "")
	s["listener.name.scram-9093.sasl.enabled.mechanisms"] = "SCRAM-SHA-512"
	s["listener.name.scram-9093.scram-sha-512.sasl.jaas.config"] = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
	s["listener.security.protocol.map"] += ",REPLICATION-9091:SSL,SCRAM-9093:SASL_SSL,MUTUAL-9094:SSL"
	s["inter.broker.listener.name"] = "REPLICATION-9091"
	s["broker.rack"] = "${strimzidir:" + p.Home + "/init:rack.id}"
	s["config.providers"] += ",strimzifile,strimzidir"
	for alias, class := range map[string]string{"strimzifile": "FileConfigProvider", "strimzidir": "DirectoryConfigProvider"} {
		s["config.providers."+alias+".class"], s["config.providers."+alias+".param.allowed.paths"] = apache+class, p.Home
	}
	return s
}

func (p *testPod) writeSettings() {
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(p.settings)) {
		fmt.Fprintf(&text, "%s=%s\n", key, p.settings[key])
	}
	writeFiles(p.t, p.file(""), map[string]string{settingsFile: text.String()})
}

// call runs a script up to the start of the node.
func (p *testPod) call(script string) error {
	_, err := p.Begin(filepath.Join(p.Home, script), p.t.Output())
	return err
}

func (p *testPod) start() {
	p.t.Helper()
	p.writeSettings()
	c, err := p.Begin(filepath.Join(p.Home, startScript), p.t.Output())
	if err != nil {
		p.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	logger := slog.New(slog.NewTextHandler(p.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})).With("pod", p.id)
	var running sync.WaitGroup
	running.Go(func() {
		if err := p.Run(ctx, node.Options{Config: c, Extensions: extensions.All{}, Logger: logger, NoSync: true}); err != nil && ctx.Err() == nil {
			p.t.Errorf("pod %d: %v", p.id, err)
		}
	})
	p.stop = func() {
		cancel()
		running.Wait()
	}
}

func (p *testPod) awaitReady() {
	p.t.Helper()
	testkit.Eventually(p.t, p.name()+" is ready", func() error { return p.call(readinessScript) })
}

// identity returns TLS settings that trust the cluster, with a certificate of an authority unless that is nil.
func (o *operator) identity(ca *tlsconf.DevCA, name, organization string) *tls.Config {
	c := &tls.Config{RootCAs: x509.NewCertPool()}
	c.RootCAs.AppendCertsFromPEM(o.clusterCA.Certificate())
	if ca != nil {
		pair := must(ca.Issue(tlsconf.DevCertificate{CommonName: name, Organization: organization, Client: true}))
		certificate := must(tls.X509KeyPair(pair.Chain, pair.Key))
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &certificate, nil }
	}
	return c
}

func (o *operator) ownIdentity() *tls.Config {
	return o.identity(o.clusterCA, "cluster-operator", "io.strimzi")
}

func (o *operator) connect(address string, identity *tls.Config, more ...kgo.Opt) *kgo.Client {
	client := must(kgo.NewClient(append(more, kgo.SeedBrokers(address), kgo.DialTLSConfig(identity))...))
	o.t.Cleanup(client.Close)
	return client
}

func writeFiles(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o700); err != nil {
			t.Fatal(err)
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
