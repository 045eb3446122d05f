package peers

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// ZooKeeper is one ZooKeeper server, of the version that Apache Kafka 3.9.2 brings along.
type ZooKeeper struct {
	*Process
	Addr string // host:port of 127.0.0.1

	dir, classPath string
	config         map[string]string
	jvm            []string
	port           *heldPort
}

// StartZooKeeper starts a server with its data in dir and returns when it listens.
func (c *Cache) StartZooKeeper(dir string) (*ZooKeeper, error) { return c.StartZooKeeperWith(dir, nil) }

// StartZooKeeperWith is StartZooKeeper with more configuration and JVM options. With the key store of a TLS
// configuration the port takes TLS connections only.
func (c *Cache) StartZooKeeperWith(dir string, config map[string]string, jvm ...string) (*ZooKeeper, error) {
	jars, err := c.Jars("3.9.2")
	if err != nil {
		return nil, err
	}
	logging, err := c.quietLogging()
	if err != nil {
		return nil, err
	}
	ports, err := holdPorts(1)
	if err != nil {
		return nil, err
	}
	z := &ZooKeeper{Addr: fmt.Sprintf("127.0.0.1:%d", ports[0].number), dir: dir, classPath: logging + ":" + filepath.Join(jars, "*"), port: ports[0],
		config: config, jvm: jvm}
	if err := z.Start(); err != nil {
		z.Close()
		return nil, err
	}
	return z, nil
}

// Start starts the server again after Kill, on the same port and data.
func (z *ZooKeeper) Start() (err error) {
	z.Process, err = runZooKeeper(z.dir, z.classPath, z.Addr, z.config, z.jvm...)
	return err
}

// Close stops the server.
func (z *ZooKeeper) Close() {
	if z.Process != nil {
		z.Kill()
	}
	z.port.release()
}

func runZooKeeper(dir, classPath, addr string, more map[string]string, jvm ...string) (*Process, error) {
	data, path := filepath.Join(dir, "zookeeper"), filepath.Join(dir, "zoo.cfg")
	if err := mkdirs(data); err != nil {
		return nil, err
	}
	_, port, _ := strings.Cut(addr, ":")
	config := map[string]string{"tickTime": "2000", "dataDir": data, "clientPort": port, "maxClientCnxns": "0", "admin.enableServer": "false"}
	if more["ssl.keyStore.location"] != "" {
		delete(config, "clientPort")
		config["secureClientPort"], config["serverCnxnFactory"] = port, "org.apache.zookeeper.server.NettyServerCnxnFactory"
	}
	maps.Copy(config, more)
	if err := writeProperties(path, config); err != nil {
		return nil, err
	}
	p, err := startProcess(filepath.Join(dir, "zookeeper.log"), dir, nil, "java",
		slices.Concat(ToolJVM, jvm, []string{"-Dzookeeper.forceSync=no", "-cp", classPath, "org.apache.zookeeper.server.quorum.QuorumPeerMain", path})...)
	if err != nil {
		return nil, err
	}
	return p, p.waitForPort(addr, time.Minute)
}
