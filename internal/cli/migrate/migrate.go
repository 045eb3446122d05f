// Package migrate moves an Apache Kafka cluster that runs on ZooKeeper to Barnabas, for `barnabas migrate`. First the brokers are replaced
// one after the other, and then the metadata leaves ZooKeeper. Only the subcommands leave and cancel write to ZooKeeper. Package kraft
// handles clusters in KRaft mode.
package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/owner"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/properties"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// command is one invocation of `barnabas migrate`.
type command struct {
	Options
	config *config.Config
	stdout io.Writer
}

// ErrReported means that a step has failed and has already printed the reason.
var ErrReported = errors.New("reported")

// Options are the inputs of a step.
type Options struct {
	ConfigFile    string // a broker's server.properties, which sets zookeeper.connect
	Bootstrap     string // for verify and offsets: brokers to connect to; if empty, localhost:9092
	CommandConfig string // for verify and offsets: a file of client properties; may be empty

	Wait        time.Duration // for plan: how long to wait until the next step can be taken
	FreezeLimit time.Duration // for leave
	Execute     bool          // for leave: begin the move; without it, only show the plan
}

// Run runs one step of a migration: plan, leave, copy, cancel, verify or offsets. It returns nil if the next step can be done, or
// nothing differs.
func Run(ctx context.Context, step string, o Options, stdout io.Writer) (err error) {
	c := &command{Options: o, stdout: stdout}
	run := map[string]func(context.Context) error{"plan": c.plan, "leave": c.leave, "copy": c.copy,
		"cancel": c.cancel, "verify": c.verify, "offsets": c.commitZooKeeperOffsets}[step]
	if run == nil {
		return fmt.Errorf("there is no step %q", step)
	}
	load := config.Options{File: o.ConfigFile, Environ: os.Environ(), SecureListeners: true}
	if o.ConfigFile == fromEnvironment {
		load.File, load.MapEnvironment = "", true
	}
	if c.config, err = config.Load(load); err != nil {
		return withTieredSteps(err)
	}
	if err := c.switchToBrokerUser(step); err != nil {
		return err
	}
	return run(ctx)
}

// fromEnvironment stands for the settings in a container's variables, as it does for --as-node.
const fromEnvironment = "env"

// NamesZooKeeper reports whether path is a properties file that sets zookeeper.connect, or stands for a container's settings.
func NamesZooKeeper(path string) bool {
	if path == fromEnvironment {
		return true // the command rejects settings without zookeeper.connect
	}
	entries, _ := properties.Read(path) // the command reports a file that cannot be read
	return slices.ContainsFunc(entries, func(p config.Property) bool { return p.Name == "zookeeper.connect" && p.Value != "" })
}

// switchToBrokerUser switches to the user that runs the broker, for subcommands that write to the data directories.
func (c *command) switchToBrokerUser(subcommand string) error {
	if subcommand != "copy" && subcommand != "cancel" {
		return nil
	}
	err := owner.SwitchToOwner(c.config.Broker().LogDirs[0])
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (c *command) readZooKeeper(ctx context.Context) (*zkstore.Metadata, error) {
	if c.config.Broker().ZooKeeper.Connect == "" {
		return nil, errors.New("server.properties has no zookeeper.connect")
	}
	return node.ReadZooKeeper(ctx, c.config)
}

// plan prints the plan once its next step can be taken, or the wait is over.
func (c *command) plan(ctx context.Context) error {
	for deadline := time.Now().Add(c.Wait); ; {
		m, err := c.readZooKeeper(ctx)
		if err != nil {
			return err
		}
		text, isReady := describeMigrationPlan(ctx, m, isListening)
		if !isReady && time.Now().Before(deadline) && pace.Sleep(ctx, time.Second) == nil {
			continue
		}
		fmt.Fprint(c.stdout, text)
		if !isReady {
			return ErrReported
		}
		return nil
	}
}

// copy writes a local copy of the metadata, and then reads ZooKeeper again to check that nothing changed during the copy.
func (c *command) copy(ctx context.Context) error {
	m, err := c.readStoppedCluster(ctx)
	if err != nil {
		return err
	}
	path, err := node.WriteZooKeeperSnapshot(c.config, m, time.Now().UnixMilli())
	if err != nil {
		return err
	}
	again, err := c.readStoppedCluster(ctx)
	if err == nil {
		if before, after := metadataLines(m.Image),
			metadataLines(again.Image); len(difference(before, after))+len(difference(after, before)) > 0 || again.ControllerEpoch != m.ControllerEpoch {
			err = errors.New("the metadata in ZooKeeper has changed during the copy: stop the program that changes it, and try again")
		}
	}
	if err != nil {
		_, removing := node.RemoveZooKeeperSnapshot(c.config)
		return errors.Join(err, removing)
	}
	fmt.Fprintf(c.stdout, "%s\nCopied to %s.\n\nNext, when this is done on all brokers: in every server.properties remove zookeeper.connect, and in a cluster\n"+
		"set controller.quorum.voters and the controller listener, as docs/guides/cluster.md says. Then start all brokers.\n"+
		"To go back instead: barnabas migrate cancel. That is possible until the first broker has started without ZooKeeper.\n", summaryLine(m), path)
	return nil
}

// readStoppedCluster reads the metadata of a cluster whose brokers have all stopped.
func (c *command) readStoppedCluster(ctx context.Context) (*zkstore.Metadata, error) {
	m, err := c.readZooKeeper(ctx)
	if err != nil {
		return nil, err
	}
	if m.Move.State != zkstore.MoveIdle {
		return nil, errors.New("the cluster has begun to leave ZooKeeper while it ran: start the brokers, which finish or abort that move")
	}
	if len(m.Brokers) > 0 || m.Controller >= 0 {
		return nil, fmt.Errorf("stop all brokers first; still registered in ZooKeeper: %s. "+
			"A broker that was killed stays registered until its session has expired", ops.JoinIDs(brokerIDs(m), ", "))
	}
	if len(m.Unfinished) > 0 {
		return nil, fmt.Errorf("start the brokers again and wait until this is done:\n  %s", strings.Join(m.Unfinished, "\n  "))
	}
	return m, checkNoTieredTopics(m.Image)
}

func (c *command) cancel(ctx context.Context) error {
	if _, err := os.Stat(node.ZooKeeperSnapshotPath(c.config)); err != nil && c.config.Broker().PreparesToLeaveZooKeeper() {
		return c.abortMove(ctx)
	}
	path, err := node.RemoveZooKeeperSnapshot(c.config)
	if err != nil {
		return err
	}
	if path == "" {
		fmt.Fprintln(c.stdout, "There is no copy.")
		return nil
	}
	fmt.Fprintf(c.stdout, "%s is removed. The broker can start with zookeeper.connect again.\n", path)
	return nil
}
