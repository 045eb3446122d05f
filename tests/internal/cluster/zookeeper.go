package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// SessionTimeout is zookeeper.session.timeout.ms. It is longer than replica.lag.time.max.ms, so that a broker can leave the ISR and keep its session.
const SessionTimeout = 10 * time.Second

// ensemble is the ZooKeeper servers with a connection of our own.
type ensemble struct {
	*peers.Ensemble
	conn *zk.Conn // nil without Options.Faults
}

func (c *Cluster) startEnsemble() (*ensemble, error) {
	machines := make([]peers.Machine, cmp.Or(c.ZooKeeperServers, 1))
	if c.ZooKeeperMachines {
		if err := addServerMachines(machines); err != nil {
			return nil, err
		}
	}
	servers, err := c.cache.StartEnsembleOn(machines, c.Dir, c.ZooKeeperConfig, c.ZooKeeperJVM...)
	if err != nil {
		return nil, err
	}
	if !c.Faults {
		return &ensemble{Ensemble: servers}, nil
	}
	conn, _, err := zk.Connect(strings.Split(servers.Connect(), ","), 10*time.Second, zk.WithLogger(silent{}))
	if err != nil {
		servers.Close()
		return nil, err
	}
	return &ensemble{Ensemble: servers, conn: conn}, nil
}

func (e *ensemble) close() {
	if e.conn != nil {
		e.conn.Close()
	}
	e.Close()
}

// waitForEnd waits until the session of a broker's earlier process is over. A broker of Apache Kafka gives up before that.
func (e *ensemble) waitForEnd(c *Cluster, broker int32) error {
	path := fmt.Sprint("/brokers/ids/", broker)
	return c.WaitFor("the end of the session of "+path, func(context.Context) error {
		there, _, err := e.conn.Exists(path)
		if there {
			err = errors.New("it goes on")
		}
		return err
	})
}

// DeposeController ends the time of whichever broker is the controller. It hears so from ZooKeeper, and goes on as a broker.
func (c *Cluster) DeposeController() error {
	return c.WaitFor("ZooKeeper to delete /controller", func(context.Context) error {
		if err := c.ensemble.conn.Delete("/controller", -1); !errors.Is(err, zk.ErrNoNode) {
			return err
		}
		return nil
	})
}

// ZooKeeperAddress returns the addresses of the servers, with commas between.
func (c *Cluster) ZooKeeperAddress() string { return c.ensemble.Connect() }

// LeaveZooKeeper has the nodes that are replaced from now on keep the metadata themselves. The server runs on.
func (c *Cluster) LeaveZooKeeper() { c.ZooKeeper = false }

// KillZooKeeper ends all servers, until StartZooKeeper.
func (c *Cluster) KillZooKeeper() {
	for _, server := range c.ensemble.Servers {
		server.Kill()
	}
}

// StartZooKeeper starts the servers again.
func (c *Cluster) StartZooKeeper() (err error) {
	for _, server := range c.ensemble.Servers {
		err = errors.Join(err, server.Start())
	}
	return err
}

// KillZooKeeperServer ends a random server, and returns the function that starts it again.
func (c *Cluster) KillZooKeeperServer() (start func() error) {
	server := c.ensemble.Servers[c.Random.Intn(len(c.ensemble.Servers))]
	server.Kill()
	return server.Start
}

// closeToApache closes a running cluster if it has Options.Closed.
func (c *Cluster) closeToApache() error {
	if !c.Closed || !c.ZooKeeper {
		return nil
	}
	return c.WaitFor("the cluster to be closed", func(ctx context.Context) error {
		out, err := exec.CommandContext(ctx, c.Program, "cluster", "close-to-apache", "--execute", "-b", c.Addresses()[0]).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// CutFromZooKeeper silences the node's connections to ZooKeeper until the function is called that it returns.
func (n *Node) CutFromZooKeeper() (connect func()) {
	n.link.cut.Lock()
	return n.link.cut.Unlock
}

// link leads the connections of one node to ZooKeeper. While it is cut, connections are open and silent.
type link struct {
	net.Listener
	cut sync.RWMutex // held for writing while it is
}

func (e *ensemble) newLink(node int32, machines bool) (*link, error) {
	host := "127.0.0.1"
	if machines {
		host = gateway
	}
	listener, err := net.Listen("tcp", host+":0")
	if err != nil {
		return nil, err
	}
	l := &link{Listener: listener}
	go func() {
		for turn := int(node); ; turn++ { // each node begins with another server
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go l.serve(conn, e.Servers[turn%len(e.Servers)].Addr)
		}
	}()
	return l, nil
}

func (l *link) serve(conn net.Conn, target string) {
	defer conn.Close()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer server.Close()
	go func() {
		l.copy(server, conn)
		server.Close()
	}()
	l.copy(conn, server)
}

func (l *link) copy(to io.Writer, from io.Reader) {
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		l.cut.RLock()
		if n > 0 && err == nil {
			_, err = to.Write(buffer[:n])
		}
		l.cut.RUnlock()
		if err != nil {
			return
		}
	}
}

// silent is a logger for the client library, which ZooKeeper leaves often here.
type silent struct{}

func (silent) Printf(string, ...any) {}
