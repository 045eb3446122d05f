package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// SessionTimeout is zookeeper.session.timeout.ms. It is longer than replica.lag.time.max.ms, so that a broker can leave the ISR and keep its session.
const SessionTimeout = 10 * time.Second

// ensemble is the ZooKeeper server with a connection of our own.
type ensemble struct {
	server *peers.ZooKeeper
	conn   *zk.Conn // nil without Options.Faults
}

func (c *Cluster) startEnsemble() (*ensemble, error) {
	server, err := c.cache.StartZooKeeperWith(c.Dir, c.ZooKeeperConfig, c.ZooKeeperJVM...)
	if err != nil {
		return nil, err
	}
	if !c.Faults {
		return &ensemble{server: server}, nil
	}
	conn, _, err := zk.Connect([]string{server.Addr}, 10*time.Second, zk.WithLogger(silent{}))
	if err != nil {
		server.Close()
		return nil, err
	}
	return &ensemble{server: server, conn: conn}, nil
}

func (e *ensemble) close() {
	if e.conn != nil {
		e.conn.Close()
	}
	e.server.Close()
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

// ZooKeeperAddress returns the address of the server.
func (c *Cluster) ZooKeeperAddress() string { return c.ensemble.server.Addr }

// LeaveZooKeeper has the nodes that are replaced from now on keep the metadata themselves. The server runs on.
func (c *Cluster) LeaveZooKeeper() { c.ZooKeeper = false }

// KillZooKeeper ends the server, until StartZooKeeper.
func (c *Cluster) KillZooKeeper() { c.ensemble.server.Kill() }

// StartZooKeeper starts the server again.
func (c *Cluster) StartZooKeeper() error { return c.ensemble.server.Start() }

// CutFromZooKeeper silences the node's connections to ZooKeeper until the function is called that it returns.
func (n *Node) CutFromZooKeeper() (connect func()) {
	n.link.cut.Lock()
	return n.link.cut.Unlock
}

// link leads the connections of one node to ZooKeeper. While it is cut, connections are open and silent.
type link struct {
	net.Listener
	target string
	cut    sync.RWMutex // held for writing while it is
}

func (e *ensemble) newLink(machines bool) (*link, error) {
	host := "127.0.0.1"
	if machines {
		host = gateway
	}
	listener, err := net.Listen("tcp", host+":0")
	if err != nil {
		return nil, err
	}
	l := &link{Listener: listener, target: e.server.Addr}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go l.serve(conn)
		}
	}()
	return l, nil
}

func (l *link) serve(conn net.Conn) {
	defer conn.Close()
	server, err := net.Dial("tcp", l.target)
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
