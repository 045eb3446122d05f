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
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
)

const (
	brokerCount = 3
	adminUser   = "admin"
	password    = "a-password-for-this-test"
	// waitTimeout bounds each wait. It is no measure of speed: the machine may be busy.
	waitTimeout = 10 * time.Minute
)

// cluster is three processes that are brokers and controllers, and a fourth that is the source of their mirror.
type cluster struct {
	size
	dir     string // commands run in it, and their output is kept there
	program string
	brokers []*peers.Broker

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

func startCluster(t *testing.T, s size) *cluster {
	cache, err := peers.OpenCache(nil)
	must(t, err)
	c := &cluster{size: s, dir: t.TempDir()}
	c.program, err = cache.Barnabas()
	must(t, err)
	ports, release, err := peers.HoldPorts(5*brokerCount + 1)
	must(t, err)
	t.Cleanup(release)
	c.mustRun(t, "key", "create", "cluster.key")
	c.mustRun(t, "key", "create", "audit.key")
	must(t, os.Mkdir(c.path("bucket"), 0o700))
	must(t, os.Mkdir(c.path("source-bucket"), 0o700))

	start := func(name string, port int, config map[string]string) *peers.Broker {
		options := peers.BrokerOptions{Dir: c.path(name), Port: port, Config: config, Program: c.program}
		b, err := cache.StartBroker(peers.Barnabas, options)
		must(t, err)
		t.Cleanup(func() {
			b.Kill()
			b.Close()
		})
		return b
	}
	c.sourceRegistry = fmt.Sprint("http://127.0.0.1:", ports[5*brokerCount])
	source := start("source", 0, map[string]string{"barnabas.admin.listener": "", "auto.create.topics.enable": "false",
		"barnabas.encryption.key.file": c.path("cluster.key"),
		"barnabas.remote.storage.url":  "file://" + c.path("source-bucket"),
		"barnabas.http.listeners":      strings.Replace(c.sourceRegistry, "http", "HTTP", 1)})
	c.sourceAddress = source.Addr

	// A node may listen for clients only when it has a quorum. So the first port that StartBroker waits for is the controller's.
	for id := 1; id <= brokerCount; id++ {
		config := c.brokerConfig(id, ports)
		b := start(fmt.Sprint("broker-", id), ports[brokerCount+id-1], config)
		b.Addr = fmt.Sprint("127.0.0.1:", ports[id-1])
		c.brokers = append(c.brokers, b)
	}
	c.console = fmt.Sprint("http://127.0.0.1:", ports[2*brokerCount])
	c.registry = fmt.Sprint("http://127.0.0.1:", ports[3*brokerCount])
	c.admin = fmt.Sprint("127.0.0.1:", ports[4*brokerCount])
	c.write(t, "client.properties", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="+plainLogin+";\n")
	c.write(t, "plain.properties", "security.protocol=PLAINTEXT\n")
	return c
}

const plainLogin = `org.apache.kafka.common.security.plain.PlainLoginModule required username="` + adminUser +
	`" password="` + password + `"`

// brokerConfig returns the settings of a node. ports has five runs with one port for each node: for clients, controllers, the
// console, the schema registry and administration.
func (c *cluster) brokerConfig(id int, ports []int) map[string]string {
	address := func(run int) string { return fmt.Sprint("127.0.0.1:", ports[run*brokerCount+id-1]) }
	config := peers.CombinedNode(id, ports[:2*brokerCount])
	maps.Copy(config, map[string]string{
		"listeners":                                    "CLIENTS://" + address(0) + ",CONTROLLER://" + address(1),
		"advertised.listeners":                         "CLIENTS://" + address(0),
		"listener.security.protocol.map":               "CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
		"inter.broker.listener.name":                   "CLIENTS",
		"sasl.enabled.mechanisms":                      "PLAIN",
		"sasl.mechanism.inter.broker.protocol":         "PLAIN",
		"listener.name.clients.plain.sasl.jaas.config": fmt.Sprintf("%s user_%s=%q;", plainLogin, adminUser, password),

		"barnabas.console.listener": "HTTP://" + address(2),
		"barnabas.http.listeners":   "HTTP://" + address(3),
		"barnabas.admin.listener":   address(4),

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
	if *full {
		interval = "15000"
	}
	for _, key := range []string{"remote.log.manager.task.interval.ms", "log.retention.check.interval.ms",
		"barnabas.remote.storage.checkpoint.interval.ms", "barnabas.console.history.interval.ms"} {
		config[key] = interval
	}
	return config
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

func (c *cluster) dataDir(id int, name string) string {
	return c.path(fmt.Sprintf("broker-%d/%s", id, name))
}

func (c *cluster) write(t *testing.T, name, content string) {
	t.Helper()
	must(t, os.WriteFile(c.path(name), []byte(content), 0o600))
}

// environment returns the variables with which a command finds the cluster and logs in.
func (c *cluster) environment() []string {
	if len(c.brokers) == 0 {
		return nil
	}
	return []string{"BARNABAS_BOOTSTRAP=" + c.brokers[0].Addr, "BARNABAS_COMMAND_CONFIG=" + c.path("client.properties")}
}

// cpuTime returns what the brokers have used together. A broker that has ended is reported by checkBrokers.
func (c *cluster) cpuTime() (sum time.Duration) {
	for _, b := range c.brokers {
		used, _ := procfs.Read(b.Pid)
		sum += used.CPU
	}
	return sum
}

// checkBrokers fails if a broker has ended, has logged an error, or has ever had too much memory.
func (c *cluster) checkBrokers(t *testing.T) {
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

// waitWhileRunning waits until try returns nil. It fails the test at once if a broker exits.
func (c *cluster) waitWhileRunning(t *testing.T, what string, try func() error) {
	t.Helper()
	pause := 100 * time.Millisecond
	if *full {
		pause = 5 * time.Second // a check of the full cluster is costly
	}
	testkit.Eventually(t, what, func() error {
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
		if *full {
			t.Logf("waiting for %s: %.300v", what, err)
		}
		return fmt.Errorf("%.2000s", err.Error())
	}, testkit.Within(waitTimeout), testkit.Every(pause))
}
