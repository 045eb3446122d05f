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
	Addr string // host:port; the host is 127.0.0.1, or that of its Machine

	dir, classPath string
	config         map[string]string
	jvm, wrap      []string
	port           *heldPort // nil on a Machine
}

// StartZooKeeper starts a server with its data in dir and returns when it listens.
func (c *Cache) StartZooKeeper(dir string) (*ZooKeeper, error) { return c.StartZooKeeperWith(dir, nil) }

// StartZooKeeperWith is StartZooKeeper with more configuration and JVM options. With the key store of a TLS
// configuration the port takes TLS connections only.
func (c *Cache) StartZooKeeperWith(dir string, config map[string]string, jvm ...string) (*ZooKeeper, error) {
	return c.startZooKeeperOn(Machine{}, dir, config, jvm)
}

func (c *Cache) startZooKeeperOn(m Machine, dir string, config map[string]string, jvm []string) (*ZooKeeper, error) {
	jars, err := c.Jars("3.9.2")
	if err != nil {
		return nil, err
	}
	logging, err := c.quietLogging()
	if err != nil {
		return nil, err
	}
	z := &ZooKeeper{Addr: m.Host + ":2181", dir: dir, classPath: logging + ":" + filepath.Join(jars, "*"), config: config, jvm: jvm, wrap: m.Wrap}
	if m.Host == "" {
		ports, err := holdPorts(1)
		if err != nil {
			return nil, err
		}
		z.Addr, z.port = fmt.Sprintf("127.0.0.1:%d", ports[0].number), ports[0]
	}
	if err := z.Start(); err != nil {
		z.Close()
		return nil, err
	}
	return z, nil
}

// Start starts the server again after Kill, on the same port and data.
func (z *ZooKeeper) Start() (err error) {
	z.Process, err = runZooKeeper(z.dir, z.classPath, z.Addr, z.config, z.wrap, z.jvm)
	return err
}

// Close stops the server.
func (z *ZooKeeper) Close() {
	if z.Process != nil {
		z.Kill()
	}
	if z.port != nil {
		z.port.release()
	}
}

func runZooKeeper(dir, classPath, addr string, more map[string]string, wrap, jvm []string) (*Process, error) {
	data, path := filepath.Join(dir, "zookeeper"), filepath.Join(dir, "zoo.cfg")
	if err := mkdirs(data); err != nil {
		return nil, err
	}
	_, port, _ := strings.Cut(addr, ":")
	config := map[string]string{"dataDir": data, "clientPort": port,
		"tickTime":           "2000",  // as in ZooKeeper's sample configuration
		"admin.enableServer": "false", // each server would take port 8080
	}
	if more["ssl.keyStore.location"] != "" {
		delete(config, "clientPort")
		config["secureClientPort"], config["serverCnxnFactory"] = port, "org.apache.zookeeper.server.NettyServerCnxnFactory"
	}
	maps.Copy(config, more)
	if err := writeProperties(path, config); err != nil {
		return nil, err
	}
	command := slices.Concat(wrap, []string{"java"}, ToolJVM, jvm,
		[]string{"-cp", classPath, "org.apache.zookeeper.server.quorum.QuorumPeerMain", path})
	p, err := startProcess(filepath.Join(dir, "zookeeper.log"), dir, nil, command[0], command[1:]...)
	if err != nil {
		return nil, err
	}
	return p, p.waitForPort(addr, time.Minute)
}
