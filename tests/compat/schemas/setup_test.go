//go:build peers

package schemas

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func urlOf(port int) string { return fmt.Sprint("http://127.0.0.1:", port) }

// broker is a process of Barnabas with an HTTP listener, and a Kafka client that may do everything.
type broker struct {
	*peers.Broker
	port   int
	client *kgo.Client
}

// startBroker starts a broker. If it is secured, the users bob and carl log in by HTTP, and have no permissions yet.
func startBroker(t *testing.T, secured bool) *broker {
	b := &broker{port: peers.HoldPort(t)}
	options := peers.BrokerOptions{Dir: t.TempDir(), Config: map[string]string{"barnabas.http.listeners": strings.ToUpper(urlOf(b.port))}}
	if secured {
		options.SASLPort = peers.AnyPort
		options.Config["authorizer.class.name"] = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
		options.Config["super.users"] = "User:ANONYMOUS"
		options.Config["barnabas.scram.users"] = "SCRAM-SHA-256=[name=bob,password=bob-secret];SCRAM-SHA-256=[name=carl,password=carl-secret]"
	}
	var err error
	b.Broker, err = peers.CacheFor(t).StartBroker(peers.Barnabas, options)
	check(t, err)
	t.Cleanup(func() { b.Close() })
	b.client, err = kgo.NewClient(kgo.SeedBrokers(b.Addr))
	check(t, err)
	t.Cleanup(b.client.Close)
	testkit.Eventually(t, "the broker", func() error { return b.client.Ping(t.Context()) }, testkit.Within(startTimeout), testkit.Every(100*time.Millisecond))
	return b
}

func (b *broker) createTopic(t *testing.T, name string, partitions int32, configs map[string]*string) {
	_, err := kadm.NewClient(b.client).CreateTopic(t.Context(), partitions, 1, configs, name)
	check(t, err)
}

func registryAt(t *testing.T, port int, opts ...sr.ClientOpt) *sr.Client {
	c, err := sr.NewClient(append(opts, sr.URLs(urlOf(port)))...)
	check(t, err)
	return c
}

// startTimeout limits the wait for a broker or for Karapace.
const startTimeout = 3 * time.Minute

// The schemas that all clients use.
const (
	avroOrder  = `{"type":"record","name":"Order","fields":[{"name":"id","type":"int"},{"name":"note","type":"string"}]}`
	jsonOrder  = `{"title":"Order","type":"object","properties":{"id":{"type":"integer"},"note":{"type":"string"}}}`
	protoOrder = `syntax = "proto3"; package shop; message Order { int32 id = 1; string note = 2; }`
)

var pairSeed = flag.Uint64("seed", 0, "of the generated pairs of schemas; 0 takes a new one")

type generator struct {
	*rand.Rand
	names int
}

func (g *generator) name(prefix string) string { g.names++; return fmt.Sprint(prefix, g.names) }
