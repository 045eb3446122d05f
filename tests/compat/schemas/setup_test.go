package schemas

import (
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

var (
	withPeers = flag.Bool("peers", false, "run the tests that install clients")
	outside   = flag.Bool("outside", false, "run the tests named TestOutside…, which fetch other projects' suites and schemas")
	karapace  = flag.String("karapace", "", "a Python that can import Karapace; see install-karapace.sh")
)

// needsOutside skips a test without the flag -outside.
func needsOutside(t *testing.T) {
	if !*outside {
		t.Skip("needs -outside; see make schemas-outside")
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openCache(t *testing.T) *peers.Cache {
	cache, err := peers.OpenCache(os.Stderr)
	check(t, err)
	return cache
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
	b.Broker, err = openCache(t).StartBroker(peers.Barnabas, options)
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

// run returns the lines that a program prints.
func run(t *testing.T, in io.Reader, env string, args ...string) []string {
	t.Helper()
	var messages strings.Builder
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Env, cmd.Stdin, cmd.Stderr = append(os.Environ(), strings.Fields(env)...), in, &messages
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", args[0], err, &messages)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

func java(t *testing.T, args ...string) []string {
	classPath, err := openCache(t).JavaSchemaClient("tests/compat/schemas/testdata/Schemas.java")
	check(t, err)
	return append(append(append([]string{"java"}, peers.ToolJVM...), "-cp", classPath, "Schemas"), args...)
}
