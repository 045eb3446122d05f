package peers

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
)

// Ensemble is the servers of one ZooKeeper.
type Ensemble struct {
	Servers []*ZooKeeper

	releasePorts func()
}

// Machine is a network namespace for one server, which then takes clients on port 2181. The zero value is the test's own network.
type Machine struct {
	Host string   // its address
	Wrap []string // the command that runs a program there
}

// StartEnsemble is [Cache.StartZooKeeperWith] for several servers. It returns when they listen, which may be before they have a
// leader. A single server runs standalone.
func (c *Cache) StartEnsemble(dir string, servers int, config map[string]string, jvm ...string) (*Ensemble, error) {
	return c.StartEnsembleOn(make([]Machine, servers), dir, config, jvm...)
}

// StartEnsembleOn is [Cache.StartEnsemble] with one server on each machine.
func (c *Cache) StartEnsembleOn(machines []Machine, dir string, config map[string]string, jvm ...string) (*Ensemble, error) {
	servers := len(machines)
	ports, release, err := HoldPorts(2 * servers)
	if err != nil {
		return nil, err
	}
	all := map[string]string{"initLimit": "10", "syncLimit": "5"} // they have no defaults; these are from ZooKeeper's sample configuration
	for i := 0; i < servers && servers > 1; i++ {
		all[fmt.Sprint("server.", i+1)] = fmt.Sprintf("%s:%d:%d", cmp.Or(machines[i].Host, "127.0.0.1"), ports[2*i], ports[2*i+1])
	}
	maps.Copy(all, config)
	e := &Ensemble{releasePorts: release}
	for id := 1; id <= servers; id++ {
		own := dir
		if servers > 1 {
			own = filepath.Join(dir, fmt.Sprint("zookeeper-", id))
		}
		server, err := c.startMember(machines[id-1], own, id, all, jvm)
		if err != nil {
			e.Close()
			return nil, err
		}
		e.Servers = append(e.Servers, server)
	}
	return e, nil
}

func (c *Cache) startMember(m Machine, dir string, id int, config map[string]string, jvm []string) (*ZooKeeper, error) {
	data := filepath.Join(dir, "zookeeper")
	if err := mkdirs(data); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(data, "myid"), fmt.Append(nil, id), 0o644); err != nil {
		return nil, err
	}
	return c.startZooKeeperOn(m, dir, config, jvm)
}

// Connect returns the addresses of the servers, as in zookeeper.connect.
func (e *Ensemble) Connect() string {
	var addresses []string
	for _, server := range e.Servers {
		addresses = append(addresses, server.Addr)
	}
	return strings.Join(addresses, ",")
}

// Close stops the servers.
func (e *Ensemble) Close() {
	for _, server := range e.Servers {
		server.Close()
	}
	e.releasePorts()
}
