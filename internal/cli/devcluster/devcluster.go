// Package devcluster implements `barnabas dev-cluster`. [Run] starts several brokers as child processes on one machine, so that a user can
// try out a cluster.
package devcluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/owner"
	"github.com/barnabas-broker/barnabas/internal/client/probe"
)

// secretName is the file in the cluster's directory that holds the secret that the nodes share (barnabas.cluster.secret).
const secretName = "cluster.secret"

// defaultDir returns the directory of a cluster when --dir is not given. Any user of the machine could have created it, so
// callers must check its owner.
func defaultDir() string { return filepath.Join(os.TempDir(), "barnabas-dev-cluster") }

type cluster struct {
	dir     string
	nodes   int
	port    int
	program string
	stdout  io.Writer
}

// Options describe a cluster.
type Options struct {
	Nodes int    // the number of brokers, from 1 to 9
	Port  int    // the port of the first broker; the others use the next ports, controllers +100, consoles +200
	Dir   string // the directory of configurations, data and logs; if empty, a fixed one among the temporary files
}

// Run runs a cluster until ctx ends or all its brokers have exited.
func Run(ctx context.Context, o Options, stdout io.Writer) error {
	c := cluster{dir: cmp.Or(o.Dir, defaultDir()), nodes: o.Nodes, port: o.Port, stdout: stdout}
	return c.run(ctx)
}

func (c *cluster) run(ctx context.Context) (err error) {
	if c.program, err = os.Executable(); err != nil {
		return err
	}
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return err
	}
	if c.dir == defaultDir() && !owner.IsOwn(c.dir) {
		return fmt.Errorf("%s belongs to another user: choose a directory with --dir", c.dir)
	}
	secret, err := c.secret()
	if err != nil {
		return err
	}
	ended := make(chan int, c.nodes)
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for id := 1; id <= c.nodes; id++ {
		if err := os.WriteFile(c.configFile(id), []byte(c.properties(id, secret)), 0o600); err != nil {
			return err
		}
		node, err := c.startBroker(ctx, id)
		if err != nil {
			return err
		}
		wg.Go(func() {
			_ = node.Wait() // the node's log says why it has ended
			ended <- id
		})
	}
	if err := c.waitUntilServing(ctx, ended); err != nil {
		return err
	}
	c.printUsage()
	for left := c.nodes; left > 0; left-- {
		id := <-ended
		if ctx.Err() == nil {
			fmt.Fprintf(c.stdout, "Broker %d has exited. Start it again: %s start %s\n", id, c.program, c.configFile(id))
		}
	}
	return nil
}

// secret returns the secret that the nodes share. It is created at the first start.
func (c *cluster) secret() (string, error) {
	path := filepath.Join(c.dir, secretName)
	b, err := os.ReadFile(path)
	if err == nil {
		return strings.TrimSpace(string(b)), nil
	}
	if !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	random := make([]byte, 32)
	rand.Read(random)
	secret := hex.EncodeToString(random)
	return secret, os.WriteFile(path, []byte(secret+"\n"), 0o600)
}

func (c *cluster) configFile(id int) string {
	return filepath.Join(c.dir, fmt.Sprintf("broker-%d.properties", id))
}
func (c *cluster) logFile(id int) string {
	return filepath.Join(c.dir, fmt.Sprintf("broker-%d.log", id))
}
func (c *cluster) address(id int) string {
	return fmt.Sprintf("localhost:%d", c.port+id-1)
}

// consoleAddress returns the address of a broker's web console.
func (c *cluster) consoleAddress(id int) string { return fmt.Sprintf("localhost:%d", c.port+200+id-1) }

func (c *cluster) properties(id int, secret string) string {
	var voters []string
	for other := 1; other <= c.nodes; other++ {
		voters = append(voters, fmt.Sprintf("%d@localhost:%d", other, c.port+100+other-1))
	}
	replicas := min(c.nodes, 3)
	return fmt.Sprintf(`# Written by barnabas dev-cluster at every start.
process.roles=broker,controller
node.id=%d
controller.quorum.voters=%s
listeners=PLAINTEXT://%s,CONTROLLER://localhost:%d
controller.listener.names=CONTROLLER
log.dirs=%s
default.replication.factor=%[6]d
offsets.topic.replication.factor=%[6]d
transaction.state.log.replication.factor=%[6]d
share.coordinator.state.topic.replication.factor=%[6]d
min.insync.replicas=%[7]d
barnabas.cluster.secret=%[8]s
barnabas.admin.listener=
barnabas.console.listener=HTTP://%[9]s
`, id, strings.Join(voters, ","), c.address(id), c.port+100+id-1, filepath.Join(c.dir, fmt.Sprintf("data-%d", id)),
		replicas, max(1, replicas-1), secret, c.consoleAddress(id))
}

// startBroker starts one broker, which gets a SIGTERM when ctx ends.
func (c *cluster) startBroker(ctx context.Context, id int) (*exec.Cmd, error) {
	log, err := os.OpenFile(c.logFile(id), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close() //nolint:errcheck // the child process writes through its own descriptor
	node := exec.CommandContext(ctx, c.program, "start", c.configFile(id))
	node.Stdout, node.Stderr = log, log
	node.Cancel = func() error {
		if err := node.Process.Signal(syscall.SIGTERM); !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
		return node.Process.Kill() // Windows has no signals
	}
	node.WaitDelay = time.Minute
	return node, node.Start()
}

// waitUntilServing returns when every broker responds.
func (c *cluster) waitUntilServing(ctx context.Context, ended <-chan int) error {
	for id := 1; id <= c.nodes; id++ {
		for !acceptsConnections(ctx, c.address(id)) {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case id := <-ended:
				return fmt.Errorf("broker %d does not start; %s says why", id, c.logFile(id))
			case <-time.After(20 * time.Millisecond):
			}
		}
	}
	return nil
}

func acceptsConnections(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	r, err := probe.Ask(ctx, nil, address)
	return err == nil && r.Kafka
}

func (c *cluster) printUsage() {
	var addresses []string
	for id := 1; id <= c.nodes; id++ {
		addresses = append(addresses, c.address(id))
	}
	fmt.Fprintf(c.stdout, `%d brokers run on this machine: %s
Console: http://%[7]s

  export BARNABAS_BOOTSTRAP=%[2]s
  %[3]s topic create orders -p 6
  %[3]s produce orders hello
  %[3]s consume orders --from-beginning
  %[3]s topic describe orders

Kill one broker: kill -9 $(pgrep -f broker-2.properties)
Start it again: %[3]s start %[4]s
Configurations, data and logs are in %[5]s. Another node can join if it has the barnabas.cluster.secret from %[6]s.
Ctrl-C stops all.
`, c.nodes, strings.Join(addresses, ","), c.program, c.configFile(min(2, c.nodes)), c.dir, filepath.Join(c.dir, secretName), c.consoleAddress(1))
}
