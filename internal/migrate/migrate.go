// Package migrate moves a cluster of Apache Kafka on ZooKeeper to Barnabas, one broker after the other, and then away from ZooKeeper.
// It reads ZooKeeper and never writes there. The commands for a cluster in KRaft mode ask its brokers, and are in package cli.
package migrate

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/owner"
	"github.com/barnabas-broker/barnabas/zkstore"
)

const usage = `Usage: barnabas migrate COMMAND [flags] [ARGUMENTS]

Move a running cluster of Apache Kafka to Barnabas, broker by broker.

For a cluster in KRaft mode; barnabas migrate COMMAND --help tells more:

  plan                      say what will happen, and what will not work
  check BROKER|controllers  say whether this step can be taken now

For a cluster on ZooKeeper: barnabas migrate COMMAND [flags] server.properties
server.properties is a broker's file and must set zookeeper.connect. Nothing in ZooKeeper is changed.

  plan      show the progress of the migration, and the next step
  copy      when all brokers have stopped: copy the metadata from ZooKeeper, for this broker to start without it
  cancel    delete the copy; possible until a broker has started without ZooKeeper
  verify    compare the metadata in ZooKeeper with that of the running cluster
  offsets   commit the offsets that old consumers keep in ZooKeeper (/consumers), unless the cluster has them

Flags:
      --bootstrap-server ADDRESSES   for verify and offsets: brokers to connect to (default: localhost:9092)
      --command-config FILE          for verify and offsets: client properties file
      --timeout DURATION             time limit for the command (default: 1m)
  -h, --help                         show this help

The exit code is 0 if the next step can be done, or nothing differs.
`

// command holds the options of one invocation of `barnabas migrate`.
type command struct {
	config        *config.Config
	bootstrap     string
	commandConfig string
	stdout        io.Writer
}

// errReported means that the command has failed and has already printed the reason.
var errReported = errors.New("reported")

// Run implements `barnabas migrate`. It returns the exit code.
func Run(args []string, stdout, stderr io.Writer) int {
	if len(args) == 0 || args[0] == "-h" || args[0] == "--help" {
		fmt.Fprint(stdout, usage)
		return 0
	}
	if args[0] == "check" || args[0] == "plan" && !namesZooKeeper(args[len(args)-1]) {
		return cli.RunMigrate(args, broker.SupportedFeatures(), cli.Streams{Stdin: os.Stdin, Stdout: stdout, Stderr: stderr, Getenv: os.Getenv})
	}
	c := command{stdout: stdout}
	run := map[string]func(*command, context.Context) error{"plan": (*command).plan, "copy": (*command).copy, "cancel": (*command).cancel, "verify": (*command).verify, "offsets": (*command).offsets}[args[0]]
	if run == nil {
		fmt.Fprintf(stderr, "barnabas migrate: unknown command %q\nSee: barnabas migrate --help\n", args[0])
		return 2
	}
	flags := flag.NewFlagSet("migrate", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.Usage = func() { fmt.Fprint(stderr, usage) }
	flags.StringVar(&c.bootstrap, "bootstrap-server", "", "")
	flags.StringVar(&c.commandConfig, "command-config", "", "")
	timeout := flags.Duration("timeout", time.Minute, "")
	if err := flags.Parse(args[1:]); errors.Is(err, flag.ErrHelp) {
		return 0
	} else if err != nil {
		return 2
	}
	if flags.NArg() != 1 {
		fmt.Fprint(stderr, "barnabas migrate: name one server.properties\nSee: barnabas migrate --help\n")
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()
	var err error
	if c.config, err = config.Load(config.Options{File: flags.Arg(0), Environ: os.Environ(), SecureListeners: true}); err == nil {
		err = c.becomeBroker(args[0])
	}
	if err == nil {
		err = run(&c, ctx)
	}
	if err != nil && !errors.Is(err, errReported) {
		fmt.Fprintln(stderr, "barnabas migrate:", err)
	}
	if err != nil {
		return 1
	}
	return 0
}

// namesZooKeeper reports whether path is a properties file that sets zookeeper.connect.
func namesZooKeeper(path string) bool {
	data, err := os.ReadFile(path)
	if err != nil {
		return false
	}
	properties, _ := config.ParseProperties(data) // the command reports a file that cannot be parsed
	return slices.ContainsFunc(properties, func(p config.Property) bool { return p.Name == "zookeeper.connect" && p.Value != "" })
}

// becomeBroker switches to the user that runs the broker, for subcommands that write to the data directories.
func (c *command) becomeBroker(subcommand string) error {
	if subcommand != "copy" && subcommand != "cancel" {
		return nil
	}
	err := owner.Become(c.config.Broker().LogDirs[0])
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (c *command) read(ctx context.Context) (*zkstore.Metadata, error) {
	if c.config.Broker().ZooKeeper.Connect == "" {
		return nil, errors.New("server.properties has no zookeeper.connect")
	}
	return node.ReadZooKeeper(ctx, c.config)
}

func (c *command) plan(ctx context.Context) error {
	m, err := c.read(ctx)
	if err != nil {
		return err
	}
	text, isReady := planOf(ctx, m, isListening)
	fmt.Fprint(c.stdout, text)
	if !isReady {
		return errReported
	}
	return nil
}

// copy writes a local copy of the metadata, and then reads ZooKeeper again to check that nothing changed during the copy.
func (c *command) copy(ctx context.Context) error {
	m, err := c.readStopped(ctx)
	if err != nil {
		return err
	}
	path, err := node.WriteCopy(c.config, m, time.Now().UnixMilli())
	if err != nil {
		return err
	}
	again, err := c.readStopped(ctx)
	if err == nil {
		if before, after := describe(m.Image), describe(again.Image); len(difference(before, after))+len(difference(after, before)) > 0 || again.ControllerEpoch != m.ControllerEpoch {
			err = errors.New("the metadata in ZooKeeper has changed during the copy: stop the program that changes it, and try again")
		}
	}
	if err != nil {
		_, removing := node.RemoveCopy(c.config)
		return errors.Join(err, removing)
	}
	fmt.Fprintf(c.stdout, "%s\nCopied to %s.\n\nNext, when this is done on all brokers: in every server.properties remove zookeeper.connect, and in a cluster\n"+
		"set controller.quorum.voters and the controller listener, as docs/cluster.md says. Then start all brokers.\n"+
		"To go back instead: barnabas migrate cancel. That is possible until the first broker has started without ZooKeeper.\n", summary(m), path)
	return nil
}

// readStopped reads the metadata of a cluster whose brokers have all stopped.
func (c *command) readStopped(ctx context.Context) (*zkstore.Metadata, error) {
	m, err := c.read(ctx)
	if err != nil {
		return nil, err
	}
	if len(m.Brokers) > 0 || m.Controller >= 0 {
		var ids []string
		for _, b := range m.Brokers {
			ids = append(ids, fmt.Sprint(b.ID))
		}
		return nil, fmt.Errorf("stop all brokers first; still registered in ZooKeeper: %s. A broker that was killed stays registered until its session has expired", strings.Join(ids, ", "))
	}
	if len(m.Unfinished) > 0 {
		return nil, fmt.Errorf("start the brokers again and wait until this is done:\n  %s", strings.Join(m.Unfinished, "\n  "))
	}
	return m, nil
}

func (c *command) cancel(context.Context) error {
	path, err := node.RemoveCopy(c.config)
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
