//go:build long

package moves

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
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
	brokers []*cluster.Node
	client  *kgo.Client // of an operator
	// These are the bootstrap addresses of operators, applications and the mirror.
	forOperators, forShop, forMirror string
	links                            []*longlink.Link
	restPort                         int // of Kafka Connect
}

// startSite starts three nodes. Their listeners with a login take ports above firstPort: these are free in the namespace.
func startSite(t *testing.T, cache *peers.Cache, kind peers.Kind, dir string, firstPort int) *site {
	s := &site{t: t, name: filepath.Base(dir), dir: dir, restPort: firstPort + 50}
	configure := func(n *cluster.Node, options *peers.BrokerOptions) error {
		i := int(n.ID) - 1
		delete(options.Config, "barnabas.admin.listener") // it keeps its default
		s.forOperators = n.Address(n.Port)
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
		return cache.ForLongRun(kind, options)
	}
	c := cluster.NewForTest(t, cluster.Options{Dir: dir, Kinds: []peers.Kind{kind}, Brokers: brokersAtSite, Config: nodeSettings, Configure: configure})
	check(t, c.StartAll())
	s.brokers, s.program = c.Nodes(), c.Program
	var err error
	s.client, err = kgo.NewClient(kgo.SeedBrokers(s.forOperators), kgo.MetadataMinAge(time.Second),
		kgo.RequestTimeoutOverhead(time.Minute), kgo.UnknownTopicRetries(-1))
	check(t, err)
	t.Cleanup(s.client.Close)
	s.run(fmt.Sprintf("barnabas cluster status --brokers %d --wait %v", brokersAtSite, *waitTimeout))
	return s
}

var nodeSettings = map[string]string{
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
		b.Kill()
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

// runScript runs a script of a guide against this site, in a directory. Each of its commands must succeed.
func (s *site) runScript(dir, script string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), *waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-e", "-c", `barnabas() { "$0" "$@" --timeout 2m; }; `+script, s.program)
	cmd.Dir, cmd.WaitDelay = dir, time.Second
	cmd.Env = append(os.Environ(), "no_proxy=127.0.0.1", "BARNABAS_BOOTSTRAP="+s.forOperators)
	output, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s\nat %s: %v\n%s", script, s.name, err, output)
	}
}
