package brokertest_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	_ "github.com/barnabas-broker/barnabas/brokertest/full"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func admin(t testing.TB, b *brokertest.Broker) *kadm.Client {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return kadm.NewClient(cl)
}

func TestATopicIsThereWithItsLeaderWhenItsCreationReturns(t *testing.T) {
	b := brokertest.Start(t)
	adm := admin(t, b)
	if _, err := adm.CreateTopic(context.Background(), 3, 1, nil, "at-once"); err != nil {
		t.Fatal(err)
	}
	topics, err := adm.ListTopics(context.Background(), "at-once")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range topics["at-once"].Partitions {
		if p.Leader != 1 || p.Err != nil {
			t.Errorf("partition %d: leader %d, %v", p.Partition, p.Leader, p.Err)
		}
	}
	if n := len(topics["at-once"].Partitions); n != 3 {
		t.Errorf("%d partitions", n)
	}
}

func TestAddressNamesAListener(t *testing.T) {
	b := brokertest.Start(t, "listeners=SECOND://127.0.0.1:0,FIRST://127.0.0.1:0,THIRD://127.0.0.1:0", "inter.broker.listener.name=FIRST",
		"listener.security.protocol.map=FIRST:PLAINTEXT,SECOND:PLAINTEXT,THIRD:PLAINTEXT")
	addresses := inspect.Broker(b).Addresses()
	if b.Address() != addresses["SECOND"] {
		t.Errorf("the address is %s, not that of the first listener in %v", b.Address(), addresses)
	}
	for name, address := range addresses {
		if b.Address(name) != address {
			t.Errorf("the address of %s is %s, not %s", name, b.Address(name), address)
		}
	}
}

func TestEnvironmentNamesKerberosConfiguration(t *testing.T) {
	dir := t.TempDir()
	conf, keytab := filepath.Join(dir, "krb5.conf"), filepath.Join(dir, "keytab")
	if err := errors.Join(os.WriteFile(conf, []byte("[libdefaults]\n"), 0o600), os.WriteFile(keytab, []byte{5, 2}, 0o600)); err != nil {
		t.Fatal(err)
	}
	for variable, value := range map[string]string{"KRB5_CONFIG": conf, "KAFKA_OPTS": "-Djava.security.krb5.conf=" + conf} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, value)
			t.Setenv("JAVA_TOOL_OPTIONS", "-Djdk.tls.client.protocols=TLSv1.3") // is for the application, and is not rejected
			b, err := brokertest.Open("listeners=SASL_PLAINTEXT://127.0.0.1:0,PLAINTEXT://127.0.0.1:0",
				"sasl.enabled.mechanisms=GSSAPI", "sasl.kerberos.service.name=kafka",
				`listener.name.sasl_plaintext.gssapi.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="`+
					keytab+`" principal="kafka/localhost";`)
			if err == nil {
				b.Close()
			}
			if err == nil || !strings.Contains(err.Error(), "is read from "+conf) {
				t.Errorf("the file has no default realm, and the error is: %v", err)
			}
		})
	}
}

func TestRestartKeepsPortsAndData(t *testing.T) {
	b := brokertest.Start(t,
		"listeners=ONE://127.0.0.1:0,TWO://127.0.0.1:0", "inter.broker.listener.name=ONE", "listener.security.protocol.map=ONE:PLAINTEXT,TWO:PLAINTEXT")
	adm, before := admin(t, b), inspect.Broker(b).Addresses()
	if _, err := adm.CreateTopic(t.Context(), 1, 1, nil, "kept"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		b.Restart()
		if after := inspect.Broker(b).Addresses(); !maps.Equal(before, after) {
			t.Errorf("addresses were %v and are %v", before, after)
		}
		if topics, err := adm.ListTopics(t.Context()); err != nil || !topics.Has("kept") { // by the client of before
			t.Errorf("%v, %v", topics.Names(), err)
		}
	}
}

// recorder is a test that notes how it failed.
type recorder struct {
	testing.TB
	fatal string
}

func (r *recorder) Helper() {}

func (r *recorder) Fatal(args ...any) {
	r.fatal = fmt.Sprint(args...)
	runtime.Goexit()
}

func TestMisspeltKeyFailsTheTest(t *testing.T) {
	r := &recorder{TB: t}
	done := make(chan struct{})
	go func() {
		defer close(done)
		brokertest.Start(r, "num.partition=3")
	}()
	<-done
	if !strings.Contains(r.fatal, "num.partitions") {
		t.Errorf("the test fails with %q", r.fatal)
	}
}

// shared is what TestMain starts for all tests of the package.
var shared *brokertest.Broker

func TestMain(m *testing.M) {
	var err error
	if shared, err = brokertest.Open("num.partitions=2"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	if err := shared.Close(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func TestBrokerOfTestMain(t *testing.T) {
	if _, err := admin(t, shared).ListTopics(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := brokertest.Open("num.partitions=none"); err == nil {
		t.Error("a wrong setting is no error")
	}
}

// BenchmarkPartitions creates a topic of 10,000 partitions and reports what one costs at
// rest.
func BenchmarkPartitions(b *testing.B) {
	const count = 10_000
	for b.Loop() {
		broker := brokertest.Start(b)
		adm := admin(b, broker)
		before := heap()
		if _, err := adm.CreateTopic(context.Background(), count, 1, nil, "many"); err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(float64(heap()-before)/count, "heap-B/partition")
		b.StopTimer()
		broker.Stop()
		b.StartTimer()
	}
}

func heap() int64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestClusterServesAfterARestartOfEach(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3)
	for _, b := range brokers {
		b.Restart()
		listed, err := admin(t, b).ListBrokers(context.Background())
		if err != nil || len(listed) != 3 {
			t.Fatalf("%v, %v", listed, err)
		}
	}
}

func TestBrokerDoesNotSyncUnlessAnOptionSaysSo(t *testing.T) {
	for want, options := range map[string][]string{"off": nil, "on": {"barnabas.durable=on"}} {
		if got, _ := inspect.Broker(brokertest.Start(t, options...)).Config().Value("barnabas.durable"); got != want {
			t.Errorf("with the options %q, barnabas.durable is %s", options, got)
		}
	}
}
