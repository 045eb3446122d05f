//go:build peers

package moves

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/longlink"
)

const (
	brokersAtSite = 3
	loginModule   = "org.apache.kafka.common.security.plain.PlainLoginModule required "
)

// site is a cluster with an authorizer. Operators use its plaintext listener, where they are super users. The applications log in
// as User:shop. At the first site, the mirror logs in as User:mirror, and reaches each broker through a link of its own.
type site struct {
	t       *testing.T
	name    string
	dir     string
	program string // barnabas
	brokers []*peers.Broker
	client  *kgo.Client // of an operator
	// These are the bootstrap addresses of operators, applications and the mirror.
	forOperators, forShop, forMirror string
	links                            []*longlink.Link
	restPort                         int // of Kafka Connect
}

// startSite starts three nodes. They take the ports from firstPort on: all ports of the namespace are free.
func startSite(t *testing.T, cache *peers.Cache, kind peers.Kind, dir string, firstPort int) *site {
	program, err := cache.Barnabas()
	check(t, err)
	s := &site{t: t, name: filepath.Base(dir), dir: dir, program: program, restPort: firstPort + 50}
	var ports []int
	for i := range 2 * brokersAtSite {
		ports = append(ports, firstPort+i)
	}
	s.brokers = make([]*peers.Broker, brokersAtSite)
	errs := make([]error, brokersAtSite)
	var starting sync.WaitGroup // a node of Apache Kafka listens only when it has found the others
	for i := range brokersAtSite {
		options := peers.BrokerOptions{Dir: filepath.Join(dir, fmt.Sprint("broker", i+1)), Port: ports[i],
			Config: nodeSettings(i+1, ports)}
		s.forOperators = fmt.Sprint("127.0.0.1:", ports[i])
		s.forShop = fmt.Sprint("127.0.0.1:", firstPort+10+i)
		addListener(options.Config, "shop", s.forShop, s.forShop)
		if s.name == firstSite {
			link, err := longlink.Open(longlink.Options{RoundTrip: 20 * time.Millisecond, MTU: longlink.LargePackets})
			check(t, err)
			t.Cleanup(link.Close)
			s.links = append(s.links, link)
			s.forMirror = fmt.Sprint(link.DialHost, ":", firstPort+20+i)
			addListener(options.Config, "mirror", fmt.Sprint(link.ServerHost, ":", firstPort+20+i), s.forMirror)
		}
		check(t, cache.ForLongRun(kind, &options))
		starting.Go(func() { s.brokers[i], errs[i] = cache.StartBroker(kind, options) })
	}
	starting.Wait()
	t.Cleanup(s.kill)
	check(t, errors.Join(errs...))
	s.client, err = kgo.NewClient(kgo.SeedBrokers(s.forOperators), kgo.MetadataMinAge(time.Second),
		kgo.RequestTimeoutOverhead(time.Minute), kgo.UnknownTopicRetries(-1))
	check(t, err)
	t.Cleanup(s.client.Close)
	s.run(fmt.Sprintf("barnabas cluster status --brokers %d --wait %v", brokersAtSite, *waitTimeout))
	return s
}

func nodeSettings(id int, ports []int) map[string]string {
	settings := peers.CombinedNode(id, ports)
	maps.Copy(settings, map[string]string{
		"authorizer.class.name":                            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":                                      "User:ANONYMOUS",
		"sasl.enabled.mechanisms":                          "PLAIN",
		"auto.create.topics.enable":                        "false",
		"default.replication.factor":                       "3",
		"min.insync.replicas":                              "2",
		"offsets.topic.replication.factor":                 "3",
		"transaction.state.log.replication.factor":         "3",
		"share.coordinator.state.topic.replication.factor": "3",
		"offsets.retention.check.interval.ms":              "10000", // empty groups go as they do in a move that takes ten minutes
		// Many processes share few cores.
		"broker.session.timeout.ms":              "120000",
		"replica.lag.time.max.ms":                "120000",
		"controller.quorum.fetch.timeout.ms":     "30000",
		"controller.quorum.request.timeout.ms":   "30000",
		"controller.quorum.election.timeout.ms":  "5000",
		"initial.broker.registration.timeout.ms": "600000",
	})
	return settings
}

// addListener adds a listener that has the name of its one user.
func addListener(settings map[string]string, user, address, advertised string) {
	name := strings.ToUpper(user)
	settings["listeners"] += "," + name + "://" + address
	settings["advertised.listeners"] += "," + name + "://" + advertised
	settings["listener.security.protocol.map"] += "," + name + ":SASL_PLAINTEXT"
	settings["listener.name."+user+".plain.sasl.jaas.config"] = fmt.Sprintf(`%suser_%s="%[2]s-password";`, loginModule, user)
}

func loginOf(user string) map[string]string {
	return map[string]string{"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN",
		"sasl.jaas.config": fmt.Sprintf(`%susername="%s" password="%[2]s-password";`, loginModule, user)}
}

// clientSettings are what each client of an application has at this site.
func (s *site) clientSettings() map[string]string {
	settings := loginOf("shop")
	settings["bootstrap.servers"] = s.forShop
	settings["enable.metrics.push"] = "false"
	return settings
}

func (s *site) kill() {
	for _, b := range s.brokers {
		if b != nil && b.Process != nil {
			b.Kill()
		}
	}
}

func (s *site) setLinksBroken(areBroken bool) {
	for _, link := range s.links {
		link.SetBroken(areBroken)
	}
}

// try runs a line of the shell that begins with "barnabas" against this site, in its folder. It returns both outputs.
func (s *site) try(line string) (stdout, stderr string, err error) {
	var out, errOut strings.Builder
	cmd := exec.CommandContext(s.t.Context(), "bash", "-c",
		`exec "$0"`+strings.TrimPrefix(line, "barnabas")+" --timeout 2m", s.program)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.dir, &out, &errOut
	cmd.Env = append(os.Environ(), "BARNABAS_BOOTSTRAP="+s.forOperators)
	err = cmd.Run()
	return out.String(), errOut.String(), err
}

// run is try for a line that must succeed.
func (s *site) run(line string) string {
	s.t.Helper()
	stdout, stderr, err := s.try(line)
	if err != nil {
		s.t.Fatalf("%s at %s: %v\n%s%s", line, s.name, err, stdout, stderr)
	}
	return stdout + stderr
}
