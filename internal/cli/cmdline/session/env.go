package session

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/properties"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/profile"
	"github.com/barnabas-broker/barnabas/internal/client/clientconf"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// Exit codes.
const (
	ExitOK         = 0
	ExitError      = 1 // the cluster rejected a request or could not be reached
	ExitUsage      = 2 // the command line is invalid
	ExitIncomplete = 3 // consume timed out before it had read the requested number of records
	ExitFound      = 4 // acl lint found something, or a condition such as can-restart does not hold yet
)

// DefaultBootstrap is the broker to connect to if no flag, variable or property names one.
const DefaultBootstrap = "localhost:9092"

// Env is the environment of one invocation of the program: its streams, global flags and client settings. The
// flags set its fields before the first connection. It is not safe for concurrent use until Config is loaded.
type Env struct {
	Ctx    context.Context
	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer
	Getenv func(string) string

	Network        env.Network // see Streams
	ignoresSignals bool        // Streams.Context is set

	Bootstrap     string        // --bootstrap-server; if empty, bootstrap.servers from the properties is used, or else DefaultBootstrap
	Controllers   string        // --bootstrap-controller; see AddControllerFlag
	CommandConfig string        // a file of a Kafka client's properties
	Properties    []string      // KEY=VALUE; these override the file
	AsNode        string        // --as-node: the server.properties (or "env") of a broker whose credentials to use
	NodeID        int32         // id of the node that AsNode names; set together with Config
	Timeout       time.Duration // limit of one exchange with the cluster
	HasTimeout    bool          // --timeout is given, so it also limits the steps that wait longer by default
	FailFast      bool          // do not wait for a broker on this machine that may be starting

	// ClusterWait is how long the first connection is repeated while the cluster may be starting; see awaitCluster.
	ClusterWait time.Duration
	// NeedsOnlyBootstrap ends that wait even if no advertised address can be reached.
	NeedsOnlyBootstrap bool

	ToolProperties []config.Property // if not nil, the client properties of a Kafka tool, which has read CommandConfig itself

	Flags   *ConnectionFlags // nil for a command that takes no profiles, such as a tool of Kafka
	Profile *profile.Profile // the profile in use, or nil; set together with Config

	addressErr error // why DefaultBootstrap must not be used; set together with Config

	firstConnect   sync.Once
	firstConnectAt time.Time // when the wait for such a broker began
	silent         sync.Map  // has the addresses at which a connection has timed out
	unreachable    sync.Map  // has the advertised addresses at which the last connection has failed

	findSeeds sync.Once
	seeds     []string // see respondingSeeds
	seedsErr  error

	Config *clientconf.Client // the connection settings; nil until ClientConfig has loaded them
	lines  *bufio.Reader      // reads the replies to prompts from stdin

	progress *progressLine // nil unless Stderr is a terminal
}

// Streams connect a command to its process: the standard streams and the environment variables.
type Streams struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Getenv         func(string) string
	// Network carries the connections to Kafka listeners; nil for the operating system's.
	Network env.Network
	// Context, if not nil, interrupts the command in place of SIGINT and SIGTERM. A test on a fake clock cannot wait for signals.
	Context context.Context
}

// NewEnv returns an Env for the streams, with no flags set.
func NewEnv(s Streams) *Env {
	stdout, stderr := escapeIfTerminal(s.Stdout), escapeIfTerminal(s.Stderr)
	return &Env{Ctx: cmp.Or(s.Context, context.Background()), Stdin: s.Stdin, Stdout: stdout, Stderr: stderr, progress: attachProgress(stdout, stderr),
		Getenv: s.Getenv, Network: s.Network, ignoresSignals: s.Context != nil}
}

// CancelOnSignal makes SIGINT and SIGTERM cancel e.Ctx, until stop is called.
func (e *Env) CancelOnSignal() (stop func()) {
	if e.ignoresSignals {
		e.Ctx, stop = context.WithCancel(e.Ctx)
		return stop
	}
	e.Ctx, stop = signal.NotifyContext(e.Ctx, os.Interrupt, syscall.SIGTERM)
	return stop
}

// ReadLine reads one line of standard input.
func (e *Env) ReadLine() string {
	if e.lines == nil {
		e.lines = bufio.NewReader(e.Stdin)
	}
	line, _ := e.lines.ReadString('\n')
	return strings.TrimRight(line, "\r\n")
}

// ReadProperties reads a properties file. If a key appears twice, the last value wins.
func ReadProperties(path string) (map[string]string, error) {
	props, err := properties.Read(path)
	if err != nil {
		return nil, &Failure{What: "cannot read the file", Cause: err}
	}
	values := map[string]string{}
	for _, p := range props {
		values[p.Name] = p.Value
	}
	return values, nil
}
