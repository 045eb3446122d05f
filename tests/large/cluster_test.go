//go:build peers

package large

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
)

const (
	brokerCount = 3
	adminUser   = "admin"
	password    = "a-password-for-this-test"
	// waitTimeout bounds each wait. It is no measure of speed: the machine may be busy.
	waitTimeout = 10 * time.Minute
)

// fixture is three processes that are brokers and controllers, and a fourth that is the source of their mirror.
type fixture struct {
	size
	dir     string // commands run in it, and their output is kept there
	program string
	brokers []*cluster.Node

	console  string // URL, of broker 1
	registry string // URL, of broker 1
	admin    string // address of the administration port of broker 1
	// sourceRegistry is the URL of the source's schema registry.
	sourceRegistry string
	sourceAddress  string
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startCluster(t *testing.T, s size) *fixture {
	c := &fixture{size: s, dir: t.TempDir()}
	nodes := cluster.NewForTest(t, cluster.Options{Dir: c.dir, Brokers: brokerCount, SparePorts: sparePorts, Configure: c.configure})
	c.program = nodes.Program
	c.mustRun(t, "key", "create", "cluster.key")
	c.mustRun(t, "key", "create", "audit.key")
	must(t, os.Mkdir(c.path("bucket"), 0o700))
	must(t, os.Mkdir(c.path("source-bucket"), 0o700))

	registry := peers.HoldAddress(t)
	source := cluster.NewForTest(t, cluster.Options{Dir: c.path("source"), Brokers: 1, Standalone: true, Program: c.program,
		Config: map[string]string{
			"auto.create.topics.enable":    "false",
			"barnabas.encryption.key.file": c.path("cluster.key"),
			"barnabas.remote.storage.url":  "file://" + c.path("source-bucket"),
			"barnabas.http.listeners":      "HTTP://" + registry,
		}})
	must(t, source.StartAll())
	c.sourceAddress, c.sourceRegistry = source.Addresses()[0], "http://"+registry

	must(t, nodes.StartAll())
	c.brokers = nodes.Nodes()
	first := c.brokers[0]
	c.console = "http://" + first.SpareAddress(consolePort)
	c.registry = "http://" + first.SpareAddress(registryPort)
	c.admin = first.SpareAddress(adminPort)
	c.write(t, "client.properties", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="+plainLogin+";\n")
	c.write(t, "plain.properties", "security.protocol=PLAINTEXT\n")
	return c
}

const plainLogin = `org.apache.kafka.common.security.plain.PlainLoginModule required username="` + adminUser +
	`" password="` + password + `"`

// The spare ports of each node.
const (
	consolePort = iota
	registryPort
	adminPort
	sparePorts
)

// configure adds the settings of a node.
func (c *fixture) configure(n *cluster.Node, options *peers.BrokerOptions) error {
	id, config := int(n.ID), options.Config
	maps.Copy(config, map[string]string{
		"listeners":                                    "CLIENTS://" + n.Address(n.Port) + ",CONTROLLER://" + n.Address(n.ControllerPort),
		"advertised.listeners":                         "CLIENTS://" + n.Address(n.Port),
		"listener.security.protocol.map":               "CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
		"inter.broker.listener.name":                   "CLIENTS",
		"sasl.enabled.mechanisms":                      "PLAIN",
		"sasl.mechanism.inter.broker.protocol":         "PLAIN",
		"listener.name.clients.plain.sasl.jaas.config": fmt.Sprintf("%s user_%s=%q;", plainLogin, adminUser, password),

		"barnabas.console.listener": "HTTP://" + n.SpareAddress(consolePort),
		"barnabas.http.listeners":   "HTTP://" + n.SpareAddress(registryPort),
		"barnabas.admin.listener":   n.SpareAddress(adminPort),

		"barnabas.cluster.secret":      "a-secret-for-the-nodes-of-this-test",
		"authorizer.class.name":        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":                  "User:" + adminUser,
		"delegation.token.secret.key":  "a-key-for-the-tokens-of-this-test",
		"barnabas.encryption.key.file": c.path("cluster.key"),
		"barnabas.audit.key.file":      c.path("audit.key"),
		"barnabas.audit.log.file":      c.path(fmt.Sprintf("audit-%d.log", id)),
		"barnabas.remote.storage.url":  "file://" + c.path("bucket"),

		"log.dirs":                         c.dataDir(id, "a") + "," + c.dataDir(id, "b"),
		"auto.create.topics.enable":        "false",
		"offsets.topic.num.partitions":     fmt.Sprint(c.offsetsPartitions),
		"default.replication.factor":       "3",
		"offsets.topic.replication.factor": "3",
		// A busy machine must not cause an election, or cost a broker its session or a follower its place in the ISR.
		"controller.quorum.election.timeout.ms": "10000",
		"broker.session.timeout.ms":             "120000",
		"replica.lag.time.max.ms":               "120000",

		"barnabas.remote.storage.verify.delay.ms": "0",
	})
	// The test waits for each of these tasks once.
	interval := "300"
	if c.isFull {
		interval = "15000"
	}
	for _, key := range []string{"remote.log.manager.task.interval.ms", "log.retention.check.interval.ms",
		"barnabas.remote.storage.checkpoint.interval.ms", "barnabas.console.history.interval.ms"} {
		config[key] = interval
	}
	return nil
}

func (c *fixture) path(name string) string { return filepath.Join(c.dir, name) }

func (c *fixture) dataDir(id int, name string) string {
	return c.path(fmt.Sprintf("node-%d/%s", id, name))
}

func (c *fixture) write(t *testing.T, name, content string) {
	t.Helper()
	must(t, os.WriteFile(c.path(name), []byte(content), 0o600))
}

// environment returns the variables with which a command finds the cluster and logs in.
func (c *fixture) environment() []string {
	if len(c.brokers) == 0 {
		return nil
	}
	return []string{"BARNABAS_BOOTSTRAP=" + c.brokers[0].Addr, "BARNABAS_COMMAND_CONFIG=" + c.path("client.properties")}
}

// cpuTime returns what the brokers have used together. A broker that has ended is reported by checkBrokers.
func (c *fixture) cpuTime() (sum time.Duration) {
	for _, b := range c.brokers {
		used, _ := procfs.Read(b.Pid)
		sum += used.CPU
	}
	return sum
}

// checkBrokers fails if a broker has ended, has logged an error, or has ever had too much memory.
func (c *fixture) checkBrokers(t *testing.T) {
	t.Helper()
	for i, b := range c.brokers {
		logged, err := os.ReadFile(b.LogPath)
		must(t, err)
		select {
		case <-b.Done():
			t.Errorf("broker %d has ended: %v\n%s", i+1, b.Err(), logged[max(0, len(logged)-4000):])
			continue
		default:
		}
		if _, line, found := strings.Cut(string(logged), "] ERROR "); found {
			t.Errorf("broker %d has logged an error: %.1000s", i+1, line)
		}
		used, err := procfs.Read(b.Pid)
		must(t, err)
		t.Logf("broker %d: %d MB at its peak, %d MB now, %d open files, %v of CPU time",
			i+1, used.PeakRSS/1e6, used.RSS/1e6, used.OpenFiles, used.CPU)
		if used.PeakRSS > maxResidentBytes {
			t.Errorf("broker %d has had more than %d MB", i+1, maxResidentBytes/1_000_000)
		}
	}
}

// waitOptions returns the options of waits for the cluster.
func (c *fixture) waitOptions() []testkit.Option {
	pause := 100 * time.Millisecond
	if c.isFull {
		pause = 5 * time.Second // a check of the full cluster is costly
	}
	return []testkit.Option{testkit.Within(waitTimeout), testkit.Every(pause)}
}

// whileRunning returns a condition that fails the test at once if try fails after a broker has exited.
func (c *fixture) whileRunning(t *testing.T, try func() error) func() error {
	return func() error {
		err := try()
		if err == nil {
			return nil
		}
		for _, b := range c.brokers {
			select {
			case <-b.Done():
				c.checkBrokers(t)
				t.FailNow()
			default:
			}
		}
		if c.isFull {
			t.Logf("still waiting: %.300v", err)
		}
		return fmt.Errorf("%.2000s", err.Error())
	}
}
