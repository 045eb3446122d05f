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
	conn, _, err := zk.Connect(strings.Split(servers.Connect(), ","), 10*time.Second, zk.WithLogger(silent{}), zk.WithDialer(c.dialZooKeeper))
	if err != nil {
		servers.Close()
		return nil, err
	}
	return &ensemble{Ensemble: servers, conn: conn}, nil
}

func (c *Cluster) dialZooKeeper(network, address string, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout(network, address, timeout)
	if err != nil {
		return nil, err
	}
	return c.withTLS(conn), nil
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
		if err := c.ensemble.conn.Delete(c.ZooKeeperRoot+"/controller", -1); !errors.Is(err, zk.ErrNoNode) {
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

// ZooKeeperServersByRole waits until all servers are in the quorum. It returns them with the leader first.
func (c *Cluster) ZooKeeperServersByRole() (servers []*peers.ZooKeeper, err error) {
	err = c.WaitFor("all servers of ZooKeeper to be in the quorum", func(context.Context) error {
		var leaders, followers []*peers.ZooKeeper
		for _, server := range c.ensemble.Servers {
			switch status, err := c.askZooKeeperStatus(server); {
			case strings.Contains(status, "Mode: leader"):
				leaders = append(leaders, server)
			case strings.Contains(status, "Mode: follower"):
				followers = append(followers, server)
			default:
				return errors.Join(fmt.Errorf("%s responds %q", server.Addr, status), err)
			}
		}
		if len(leaders) != 1 {
			return fmt.Errorf("%d servers lead", len(leaders))
		}
		servers = append(leaders, followers...)
		return nil
	})
	return servers, err
}

// askZooKeeperStatus returns the response to the four-letter command srvr.
func (c *Cluster) askZooKeeperStatus(server *peers.ZooKeeper) (string, error) {
	conn, err := c.dialZooKeeper("tcp", server.Addr, 3*time.Second)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := io.WriteString(conn, "srvr"); err != nil {
		return "", err
	}
	status, err := io.ReadAll(conn)
	return string(status), err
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
	listeners []net.Listener // one for each server
	cut       sync.RWMutex   // held for writing while it is
}

func (e *ensemble) newLink(machines bool) (*link, error) {
	host := "127.0.0.1"
	if machines {
		host = gateway
	}
	l := &link{}
	for _, server := range e.Servers {
		listener, err := net.Listen("tcp", host+":0")
		if err != nil {
			l.close()
			return nil, err
		}
		l.listeners = append(l.listeners, listener)
		go func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				go l.serve(conn, server.Addr)
			}
		}()
	}
	return l, nil
}

// addresses returns the addresses for zookeeper.connect.
func (l *link) addresses() string {
	var list []string
	for _, listener := range l.listeners {
		list = append(list, listener.Addr().String())
	}
	return strings.Join(list, ",")
}

func (l *link) close() {
	for _, listener := range l.listeners {
		listener.Close()
	}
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
