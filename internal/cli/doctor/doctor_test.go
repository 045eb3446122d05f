package doctor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/client/probe"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// healthy is a machine without troubles.
func healthy() System {
	s := RealSystem()
	s.Listen = func(context.Context, string) error { return nil }
	s.Resolve = func(context.Context, string) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, nil
	}
	s.Probe = func(context.Context, string) (probe.Result, error) {
		return probe.Result{}, errors.New("connection refused")
	}
	s.Connect = func(context.Context, *interbroker.Dialer, string) error { return nil }
	s.ConnectBroker = func(context.Context, *interbroker.Dialer, string) (*interbroker.Conn, error) {
		return nil, syscall.ECONNREFUSED
	}
	s.Free = func(string) (uint64, uint64, error) { return 1 << 40, 1 << 41, nil }
	s.MaxFiles = func() (uint64, error) { return 1 << 20, nil }
	s.HostName = func(context.Context) string { return "broker.example.com" }
	return s
}

// testNode is a good configuration, as overrides.
type testNode struct {
	dir       string
	overrides []string
}

func newTestNode(t *testing.T, hosts ...string) *testNode {
	t.Helper()
	p := &testNode{dir: t.TempDir()}
	ca, err := tlsconf.NewDevCA("CA", nil)
	if err != nil {
		t.Fatal(err)
	}
	if hosts == nil {
		hosts = []string{"broker.example.com"}
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: hosts, Server: true})
	if err != nil {
		t.Fatal(err)
	}
	for name, data := range map[string][]byte{"broker.pem": pair.Joined(), "ca.pem": ca.Certificate()} {
		if err := os.WriteFile(filepath.Join(p.dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p.overrides = []string{
		"listeners=SSL://:9093,SASL_SSL://:9094", "security.inter.broker.protocol=SSL", "log.dirs=" + filepath.Join(p.dir, "data"),
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + filepath.Join(p.dir, "broker.pem"),
		"ssl.truststore.type=PEM", "ssl.truststore.location=" + filepath.Join(p.dir, "ca.pem"), "ssl.client.auth=required",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
		`listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="hush-hush";`,
		"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
	}
	return p
}

func (p *testNode) examine(t *testing.T, s System, more ...string) *Report {
	t.Helper()
	return Examine(t.Context(), Options{System: s, Load: config.Options{SecureListeners: true, Overrides: append(p.overrides, more...)}})
}

func (r *Report) find(status Status, text string) bool {
	for _, c := range r.Checks {
		if c.Status == status && strings.Contains(c.Text, text) {
			return true
		}
	}
	return false
}

func TestAHealthyBrokerHasNeitherProblemsNorWarnings(t *testing.T) {
	p := newTestNode(t)
	r := p.examine(t, healthy(), "security.profile=strict")
	if r.Count(Problem)+r.Count(Warning) > 0 {
		t.Errorf("%+v", r.Checks)
	}
	var text bytes.Buffer
	if _, err := r.WriteTo(&text); err != nil {
		t.Fatal(err)
	}
	asJSON, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	for _, out := range []string{text.String(), string(asJSON)} {
		if strings.Contains(out, "hush-hush") {
			t.Errorf("a secret is shown: %s", out)
		}
	}
	for _, want := range []string{"bootstrap.servers=broker.example.com:9094",
		"security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", "0 problems, 0 warnings"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("%s is not in\n%s", want, text.String())
		}
	}
	text.Reset()
	if _, err := (&Report{Checks: []Check{{Status: Problem}}}).WriteTo(&text); err != nil || !strings.HasSuffix(text.String(), "\n1 problem, 0 warnings\n") {
		t.Errorf("one problem: %s", text.String())
	}
	if len(r.Clients) != 2 || r.Clients[0].Certificate != "required" || r.Clients[1].Certificate != "none" {
		t.Errorf("%+v", r.Clients)
	}
}

// ailment is something that is wrong with a node, and the check that must report it.
type ailment struct {
	name   string
	status Status
	text   string
	more   []string
	system func(*System)
	do     func(*testing.T, *testNode)
}

var ailments = []ailment{
	{name: "invalid key", status: Problem, text: "num.partitions", more: []string{"num.partitions=none"}},
	{name: "invalid keys of two kinds", status: Problem, text: "queued.max.request.bytes", more: []string{"num.partitions=none", "queued.max.request.bytes=1"}},
	{name: "unknown key beside an invalid one", status: Warning, text: "super.user", more: []string{"super.user=User:admin", "num.partitions=none"}},
	{name: "administration port taken", status: Problem, text: "barnabas.admin.listener",
		more: []string{"barnabas.admin.listener=127.0.0.1:9645"}, system: func(s *System) {
			s.Listen = func(_ context.Context, address string) error {
				if address == "127.0.0.1:9645" {
					return errors.New("in use")
				}
				return nil
			}
		}},
	{name: "port of the console taken", status: Problem, text: "barnabas.console.listener: :9645",
		more: []string{"barnabas.console.listener=HTTPS://:9645"}, system: func(s *System) {
			s.Listen = func(_ context.Context, address string) error {
				if address == ":9645" {
					return errors.New("in use")
				}
				return nil
			}
		}},
	{name: "console without users", status: Problem, text: "listener.name.console.barnabas.sasl.anonymous.enable=true",
		more: []string{"barnabas.console.listener=HTTP://:9645", "sasl.enabled.mechanisms=GSSAPI"}},
	{name: "name of the console's settings taken", status: Problem, text: "give it another name",
		more: []string{"barnabas.console.listener=HTTP://:9645", "listeners=SSL://:9093,CONSOLE://:9094", "listener.security.protocol.map=SSL:SSL,CONSOLE:SSL"}},
	{name: "lost metadata store", status: Problem, text: "__cluster_metadata-1 is missing", do: func(t *testing.T, p *testNode) {
		if err := os.Mkdir(filepath.Join(p.dir, "data"), 0o700); err != nil {
			t.Fatal(err)
		}
		text := "version=1\ncluster.id=x\nnode.id=7\nbarnabas.metadata.dir=" + filepath.Join(p.dir, "data") + "\n"
		if err := os.WriteFile(filepath.Join(p.dir, "data", "meta.properties"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}},
	{name: "directory of Apache Kafka", status: Problem, text: "--import", do: func(t *testing.T, p *testNode) {
		dir := filepath.Join(p.dir, "data", "__cluster_metadata-0")
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "00000000000000000000.log"), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}},
	{name: "unknown key", status: Warning, text: "super.user", more: []string{"super.user=User:admin"}},
	{name: "weakness", status: Warning, text: "allow.everyone", more: []string{"allow.everyone.if.no.acl.found=true"}},
	{name: "port taken by a stranger", status: Problem, text: "not a Kafka broker", system: func(s *System) {
		s.Listen = func(context.Context, string) error { return errors.New("in use") }
		s.Probe = func(context.Context, string) (probe.Result, error) { return probe.Result{}, nil }
	}},
	{name: "already running", status: Warning, text: "a broker runs", system: func(s *System) {
		s.Listen = func(context.Context, string) error { return errors.New("in use") }
		s.Probe = func(context.Context, string) (probe.Result, error) { return probe.Result{Kafka: true}, nil }
	}},
	{name: "no such address", status: Problem, text: "cannot bind", system: func(s *System) {
		s.Listen = func(context.Context, string) error { return errors.New("cannot assign requested address") }
	}},
	{name: "unresolvable", status: Problem, text: "cannot be resolved", system: func(s *System) {
		s.Resolve = func(context.Context, string) ([]netip.Addr, error) { return nil, errors.New("no such host") }
	}},
	{name: "resolves to loopback", status: Warning, text: "127.0.1.1", system: func(s *System) {
		s.Resolve = func(context.Context, string) ([]netip.Addr, error) {
			return []netip.Addr{netip.MustParseAddr("127.0.1.1")}, nil
		}
	}},
	{name: "loopback advertised", status: Warning, text: "loopback address",
		more: []string{"advertised.listeners=SSL://127.0.0.1:9093,SASL_SSL://127.0.0.1:9094"}},
	{name: "another host", status: Problem, text: "the certificate is not valid for that host",
		more: []string{"advertised.listeners=SSL://other.example.com:9093,SASL_SSL://broker.example.com:9094"}},
	{name: "expired", status: Problem, text: "expired on", system: func(s *System) {
		s.Now = func() time.Time { return time.Now().AddDate(2, 0, 0) }
	}},
	{name: "expires soon", status: Warning, text: "expires on", system: func(s *System) {
		s.Now = func() time.Time { return time.Now().AddDate(0, 0, 350) }
	}},
	{name: "clock", status: Problem, text: "not valid before", system: func(s *System) {
		s.Now = func() time.Time { return time.Now().AddDate(0, 0, -2) }
	}},
	{name: "missing store", status: Problem, text: "nowhere.pem", more: []string{"ssl.keystore.location=/nowhere.pem"}},
	{name: "unreadable authority", status: Warning, text: `certificate "kafka1" (no subject) cannot be read`, do: func(t *testing.T, p *testNode) {
		f, err := os.OpenFile(filepath.Join(p.dir, "ca.pem"), os.O_APPEND|os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteString("-----BEGIN CERTIFICATE-----\nMAA=\n-----END CERTIFICATE-----\n"); err != nil {
			t.Fatal(err)
		}
	}},
	{name: "key of another certificate", status: Problem, text: "does not belong to its certificate", do: func(t *testing.T, p *testNode) {
		other, _ := tlsconf.NewDevCA("other", nil)
		pair, _ := other.Issue(tlsconf.DevCertificate{CommonName: "x", Server: true})
		mine, err := os.ReadFile(filepath.Join(p.dir, "broker.pem"))
		if err != nil {
			t.Fatal(err)
		}
		_, chain, _ := bytes.Cut(mine, []byte("-----END PRIVATE KEY-----\n"))
		if err := os.WriteFile(filepath.Join(p.dir, "broker.pem"), append(pair.Key, chain...), 0o600); err != nil {
			t.Fatal(err)
		}
	}},
	{name: "no JAAS", status: Problem, text: "SCRAM-SHA-256", more: []string{"sasl.enabled.mechanisms=SCRAM-SHA-256"}},
	{name: "no users", status: Warning, text: "PLAIN has no users",
		more: []string{"listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required;"}},
	{name: "no key table", status: Problem, text: "GSSAPI", more: []string{"sasl.enabled.mechanisms=GSSAPI",
		`listener.name.sasl_ssl.gssapi.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required keyTab="/nowhere.keytab" principal="kafka/x@Y";`}},
	{name: "no issuer", status: Problem, text: "OAUTHBEARER", more: []string{"sasl.enabled.mechanisms=OAUTHBEARER",
		"sasl.oauthbearer.jwks.endpoint.url=https://127.0.0.1:1/keys", "sasl.oauthbearer.expected.issuer=a", "sasl.oauthbearer.expected.audience=b",
		`listener.name.sasl_ssl.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;`}},
	{name: "no audience", status: Problem, text: "sasl.oauthbearer.allow.unverified.audience=true", more: []string{"sasl.enabled.mechanisms=OAUTHBEARER",
		"sasl.oauthbearer.jwks.endpoint.url=https://127.0.0.1:1/keys", "sasl.oauthbearer.expected.issuer=a",
		`listener.name.sasl_ssl.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;`}},
	{name: "unverified audience", status: Warning, text: "accepts tokens of any audience", more: []string{"sasl.enabled.mechanisms=OAUTHBEARER",
		"sasl.oauthbearer.jwks.endpoint.url=https://127.0.0.1:1/keys", "sasl.oauthbearer.expected.issuer=a", "sasl.oauthbearer.allow.unverified.audience=true",
		`listener.name.sasl_ssl.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;`}},
	{name: "an address that is none", status: Problem, text: "barnabas.address.principals", more: []string{"barnabas.address.principals=10.1.2.3/8=User:a"}},
	{name: "invalid anonymous principal", status: Problem, text: "barnabas.anonymous.principal",
		more: []string{"listener.name.ssl.barnabas.anonymous.principal=nobody"}},
	{name: "a certificate that may be left out", status: Problem, text: "barnabas.tls.optional.enable",
		more: []string{"listener.name.ssl.barnabas.tls.optional.enable=true", "ssl.client.auth=required"}},
	{name: "no revocation list", status: Problem, text: "barnabas.tls.crl.files /nowhere", more: []string{"barnabas.tls.crl.files=/nowhere"}},
	{name: "post-quantum with optional TLS", status: Problem, text: "barnabas.tls.post.quantum.required",
		more: []string{"listener.name.sasl_ssl.barnabas.tls.optional.enable=true", "barnabas.tls.post.quantum.required=true"}},
	{name: "SCRAM users", status: Problem, text: "barnabas.scram.users: ", more: []string{"barnabas.scram.users=carl=secret"}},
	{name: "no file of SCRAM users", status: Problem, text: "barnabas.scram.users.file", more: []string{"barnabas.scram.users.file=/nowhere"}},
	{name: "nowhere to record to", status: Problem, text: "barnabas.audit.log.file",
		more: []string{"barnabas.audit.log.file=/nowhere/audit.log"}, system: func(s *System) {
			s.Writable = func(dir string) bool { return dir != "/nowhere" }
		}},
	{name: "no super user", status: Problem, text: "no client can create the first ACL", more: []string{"super.users="}},
	{name: "commas", status: Warning, text: "is read as one principal", more: []string{"super.users=User:a,User:b"}},
	{name: "nodes are accounts", status: Problem, text: "barnabas.node.principals names none", more: []string{"barnabas.kerberos.pac.enable=true",
		"barnabas.node.principals=User:kafka", "security.inter.broker.protocol=SASL_SSL", "sasl.enabled.mechanisms=GSSAPI",
		"sasl.mechanism.inter.broker.protocol=GSSAPI"}},
	{name: "bad super user", status: Problem, text: "super.users", more: []string{"super.users=admin"}},
	{name: "directory not writable", status: Problem, text: "cannot be created", system: func(s *System) { s.Writable = func(string) bool { return false } }},
	{name: "little room", status: Warning, text: "MiB are free", system: func(s *System) {
		s.Free = func(string) (uint64, uint64, error) { return 100 << 20, 1 << 40, nil }
	}},
	{name: "few files", status: Warning, text: "at most 1024", system: func(s *System) { s.MaxFiles = func() (uint64, error) { return 1024, nil } }},
	{name: "another node's directory", status: Problem, text: "broker 7 according to its meta.properties, not to 1. " +
		"Check node.id and log.dirs. If this node was first started alone", more: []string{"node.id=1"}, do: func(t *testing.T, p *testNode) {
		if err := os.Mkdir(filepath.Join(p.dir, "data"), 0o700); err != nil {
			t.Fatal(err)
		}
		text := "version=1\ncluster.id=x\nnode.id=7\n"
		if err := os.WriteFile(filepath.Join(p.dir, "data", "meta.properties"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}},
}

func TestEachAilmentIsFound(t *testing.T) {
	for _, tt := range ailments {
		t.Run(tt.name, func(t *testing.T) {
			p, s := newTestNode(t), healthy()
			if tt.system != nil {
				tt.system(&s)
			}
			if tt.do != nil {
				tt.do(t, p)
			}
			if r := p.examine(t, s, tt.more...); !r.find(tt.status, tt.text) {
				t.Errorf("no %s with %q in %+v", tt.status, tt.text, r.Checks)
			}
		})
	}
}

func TestOfflineContactsNoServer(t *testing.T) {
	s := healthy()
	s.Resolve = func(context.Context, string) ([]netip.Addr, error) {
		t.Error("a name server is asked")
		return nil, nil
	}
	p := newTestNode(t)
	r := Examine(t.Context(), Options{System: s, Offline: true,
		Load: config.Options{SecureListeners: true, Overrides: append(p.overrides, "sasl.enabled.mechanisms=OAUTHBEARER,PLAIN",
			"sasl.oauthbearer.jwks.endpoint.url=https://127.0.0.1:1/keys", "sasl.oauthbearer.expected.issuer=a", "sasl.oauthbearer.expected.audience=b",
			`listener.name.sasl_ssl.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;`)}})
	if !r.find(Skipped, "OAUTHBEARER") || !r.find(OK, "PLAIN") {
		t.Errorf("%+v", r.Checks)
	}
}

func TestAFileWithSecretsThatOthersMayReadIsNamed(t *testing.T) {
	p := newTestNode(t)
	path := filepath.Join(p.dir, "server.properties")
	for _, key := range []string{"ssl.key.password", "barnabas.cluster.secret", "password.encoder.secret"} {
		if err := os.WriteFile(path, []byte(key+"=hush-hush\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		overrides := slices.DeleteFunc(slices.Clone(p.overrides), func(o string) bool {
			name, _, _ := strings.Cut(o, "=")
			k := config.LookupBroker(name)
			return k != nil && k.Sensitive()
		})
		r := Examine(t.Context(), Options{System: healthy(), Load: config.Options{SecureListeners: true, File: path, Overrides: overrides}})
		if !r.find(Warning, "holds secrets ("+key+") and others may read it") {
			t.Errorf("%s: %+v", key, r.Checks)
		}
	}
}

func TestControllersAreLookedFor(t *testing.T) {
	const voters = "controller.quorum.voters=1@broker.example.com:9095,2@kafka-2:9095"
	quorum := []string{"node.id=1", "process.roles=broker,controller", "controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=SSL:SSL,SASL_SSL:SASL_SSL,CONTROLLER:SSL",
		"listeners=SSL://:9093,SASL_SSL://:9094,CONTROLLER://:9095", "barnabas.cluster.secret=what the nodes of one cluster know", voters}
	fails := func(err error) func(*System) {
		return func(s *System) { s.Connect = func(context.Context, *interbroker.Dialer, string) error { return err } }
	}
	for _, tt := range []struct {
		name   string
		more   string
		system func(*System)
		status Status
		says   string
	}{
		{"as it should be", "", nil, OK, "controller kafka-2:9095 responds"},
		{"no such name", "", func(s *System) {
			s.Resolve = func(_ context.Context, host string) ([]netip.Addr, error) {
				if host == "kafka-2" {
					return nil, errors.New("no such host")
				}
				return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, nil
			}
		}, Problem, "controller kafka-2:9095: the name cannot be resolved"},
		{"not started yet", "", fails(syscall.ECONNREFUSED), Warning, "controller kafka-2:9095 cannot be reached"},
		{"another secret", "", fails(errors.New("another secret")), Problem, "controller kafka-2:9095 rejects this node: another secret"},
		{"a short secret", "barnabas.cluster.secret=short", nil, Problem, "32 characters"},
		{"clients are sent to the controller",
			"advertised.listeners=SSL://broker.example.com:9095,SASL_SSL://:9094", nil, Problem, "which is a controller's address"},
		{"another port in the voters", strings.Replace(voters, "9095", "9096", 1), nil, Warning, "other nodes connect to this controller at broker.example.com:9096"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s, more := healthy(), quorum
			if tt.system != nil {
				tt.system(&s)
			}
			if tt.more != "" {
				more = append(more[:len(more):len(more)], tt.more)
			}
			if r := newTestNode(t).examine(t, s, more...); !r.find(tt.status, tt.says) || (tt.status == OK && r.Count(Problem)+r.Count(Warning) > 0) {
				t.Errorf("%+v", r.Checks)
			}
		})
	}
}

func TestRecordsThatAreTooLargeForTheMemoryAreAWarning(t *testing.T) {
	p, s := newTestNode(t), healthy()
	for container, want := range map[int64]bool{256 << 20: true, 512 << 20: false} {
		s.MemoryBytes = container / 10 * 9
		if r := p.examine(t, s, "message.max.bytes=50000000"); r.find(Warning, "MESSAGE_TOO_LARGE") != want {
			t.Errorf("%d MiB: %+v", container>>20, r.Checks)
		}
	}
}
