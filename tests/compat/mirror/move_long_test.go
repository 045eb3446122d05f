//go:build long

// Package mirror_test moves running applications of real clients from Apache Kafka and from Barnabas to a mirror.
package mirror_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/batches"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

var topics = []string{"orders", "orders-compacted"}

const perRound = 20

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Rules 9, 12 to 14, 16, 17 and 21 of docs/decisions/0009-mirror.md.
func TestApplicationsRunThroughTheSwitch(t *testing.T) {
	for _, kind := range []peers.Kind{peers.Apache44, peers.Apache39, peers.Barnabas} {
		for _, how := range []string{"promote", "failover"} {
			t.Run(string(kind)+"/"+how, func(t *testing.T) { move(t, kind, how) })
		}
	}
}

func move(t *testing.T, kind peers.Kind, how string) {
	cache := peers.CacheFor(t)
	source, login := startSource(t, kind)
	target := cluster.Start(t, cluster.Options{Brokers: 1, Standalone: true}).Nodes()[0]
	program := must(cache.Barnabas())
	run := func(args ...string) {
		out, err := exec.Command(program, append([]string{"mirror", args[0], "old", "-b", target.Addr, "--timeout", "1m"}, args[1:]...)...).CombinedOutput()
		t.Logf("mirror %s:\n%s", args[0], out)
		if err != nil {
			t.Fatal(err)
		}
	}
	protocols := []string{"classic", "consumer"}
	if kind == peers.Apache39 {
		protocols = protocols[:1]
	}
	var groups []string
	for _, library := range libraries {
		for _, name := range protocols {
			groups = append(groups, library+"-"+name)
		}
	}
	out := &lines{counts: map[string]int{}}
	applications := startApplications(t, cache, source.Addr, protocols, out)
	write := func(round int) { fmt.Fprintln(applications, round*perRound, (round+1)*perRound) }

	write(0)
	out.awaitRound(t, 0, groups)
	write(1)
	run(append([]string{"create", "orders*", "--refresh", "500ms", "-x"}, login...)...)
	out.awaitRound(t, 1, groups)
	if how == "promote" {
		run("promote", "-x")
	}
	awaitEqual(t, connect(t, source.Addr), connect(t, target.Addr), groups)
	if how == "failover" { // the source gets records that the mirror lacks, and the consumers read them
		run("pause")
		time.Sleep(time.Second)
		write(2)
		out.awaitRound(t, 2, groups)
		source.Kill()
		run("failover", "-x")
	}
	source.Close()
	forward(t, source.Addr, target.Addr)
	switched, last := time.Now(), map[string]int{"promote": 2, "failover": 3}[how]
	write(last)
	consume(t, target.Addr, "log", out)
	out.awaitRound(t, last, append(groups, "log"))
	t.Logf("all consumers had the new records %v after the switch", time.Since(switched).Round(time.Second))

	for _, round := range []int{0, 1, last} {
		for value, want := range valuesOf(round) {
			for _, reader := range append(groups, "log") {
				// A consumer may fetch new records before it learns that it has to join again.
				if got := out.count(reader + " " + value); got != want && (round != last || reader == "log" || want == 0) {
					t.Errorf("%s has %s %d times", reader, value, got)
				}
			}
		}
	}
}

// valuesOf returns how often each value of a round can be read.
func valuesOf(round int) map[string]int {
	values := map[string]int{}
	for _, library := range libraries {
		for i := round * perRound; i < (round+1)*perRound; i++ {
			values[fmt.Sprint(library, "-i", i)], values[fmt.Sprint(library, "-t", i)] = 1, min(1, i%3)
		}
	}
	return values
}

func (l *lines) awaitRound(t *testing.T, round int, readers []string) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprint("the records of round ", round), func() error {
		missing := map[string]string{}
		if l.count("written") < (round+1)*len(libraries) {
			missing["producers"] = "written"
		}
		for value, want := range valuesOf(round) {
			for _, reader := range readers {
				if l.count(reader+" "+value) < want {
					missing[reader] = value
				}
			}
		}
		if len(missing) > 0 {
			return fmt.Errorf("missing: %v", missing)
		}
		return nil
	}, testkit.Within(3*time.Minute), testkit.Every(200*time.Millisecond))
}

// awaitEqual waits until both sides have the same bytes under the same topic ids, and the same committed offsets.
func awaitEqual(t *testing.T, source, target *kgo.Client, groups []string) {
	time.Sleep(2 * time.Second) // ten times the interval of the consumers' commits
	ctx := t.Context()
	testkit.Eventually(t, "the target to equal the source", func() error {
		for _, topic := range must(kadm.NewClient(source).ListTopics(ctx, topics...)) {
			for p := range topic.Partitions {
				if !bytes.Equal(must(batches.Read(ctx, source, 1, topic, p, 0)), must(batches.Read(ctx, target, 1, topic, p, 0))) {
					return fmt.Errorf("the batches of %s-%d differ", topic.Topic, p)
				}
			}
		}
		for _, name := range groups {
			copied := must(kadm.NewClient(target).FetchOffsets(ctx, name))
			for _, o := range must(kadm.NewClient(source).FetchOffsets(ctx, name)).Sorted() {
				if copied[o.Topic][o.Partition].At != o.At {
					return fmt.Errorf("the offsets of %s differ", name)
				}
			}
		}
		return nil
	}, testkit.Within(3*time.Minute), testkit.Every(200*time.Millisecond))
}

// startSource starts a broker with a listener for SASL over TLS, and a user that may only read. It returns the flags for that login.
func startSource(t *testing.T, kind peers.Kind) (*cluster.Node, []string) {
	const module = "org.apache.kafka.common.security.plain.PlainLoginModule required "
	dir := t.TempDir()
	file := func(name string, content []byte) string {
		return must(filepath.Join(dir, name), os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	ca := must(tlsconf.NewDevCA("test", time.Now))
	pair := must(ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: []string{"127.0.0.1"}, Server: true}))
	settings := map[string]string{
		"ssl.keystore.type": "PEM", "ssl.keystore.location": file("broker.pem", pair.Joined()),
		"sasl.enabled.mechanisms": "PLAIN", "listener.name.sasl_ssl.plain.sasl.jaas.config": module + `user_mirror="mirror-password";`,
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
	}
	b := cluster.Start(t, cluster.Options{Brokers: 1, Kinds: []peers.Kind{kind}, Config: settings, JVM: peers.ToolJVM, SparePorts: 1,
		Configure: func(n *cluster.Node, o *peers.BrokerOptions) error {
			o.Config["listeners"] += ",SASL_SSL://" + n.SpareAddress(0)
			o.Config["advertised.listeners"] += ",SASL_SSL://" + n.SpareAddress(0)
			o.Config["listener.security.protocol.map"] += ",SASL_SSL:SASL_SSL"
			return nil
		}}).Nodes()[0]
	adm, ctx := kadm.NewClient(connect(t, b.Addr)), t.Context()
	must(adm.CreateTopic(ctx, 3, 1, nil, topics[0]))
	must(adm.CreateTopic(ctx, 3, 1, map[string]*string{"cleanup.policy": new("compact")}, topics[1]))
	user := func() *kadm.ACLBuilder {
		return kadm.NewACLs().Allow("User:mirror").ResourcePatternType(kadm.ACLPatternLiteral)
	}
	must(adm.CreateACLs(ctx, user().Topics(topics...).Operations(kadm.OpRead, kadm.OpDescribe, kadm.OpDescribeConfigs)))
	must(adm.CreateACLs(ctx, user().Groups("*").Operations(kadm.OpDescribe)))
	login := "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nssl.truststore.type=PEM\nssl.truststore.location=" + file("ca.pem", ca.Certificate()) +
		"\nsasl.jaas.config=" + module + `username="mirror" password="mirror-password";`
	return b, []string{"--from", b.SpareAddress(0), "--from-config", file("login.properties", []byte(login))}
}

// forward lets an address lead to another one, as a changed DNS name does.
func forward(t *testing.T, from, to string) {
	listener := must(net.Listen("tcp", from))
	t.Cleanup(func() { listener.Close() })
	pass := func(a, b net.Conn) {
		io.Copy(a, b)
		a.Close()
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			if broker, err := net.Dial("tcp", to); err == nil {
				go pass(client, broker)
				go pass(broker, client)
			} else {
				client.Close()
			}
		}
	}()
}
