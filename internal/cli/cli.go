package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/clientconf"
	"github.com/barnabas-broker/barnabas/internal/platform"
)

// Exit codes.
const (
	exitOK         = 0
	exitError      = 1 // the cluster rejected a request or could not be reached
	exitUsage      = 2 // the command line is invalid
	exitIncomplete = 3 // consume timed out before it had read the requested number of records
	exitFound      = 4 // acl lint found something, or a condition such as can-restart does not hold yet
)

const defaultBootstrap = "localhost:9092"

// env is the environment of one invocation of the program: its streams, global flags and client settings.
type env struct {
	ctx    context.Context
	stdin  io.Reader
	stdout io.Writer
	stderr io.Writer
	getenv func(string) string

	bootstrap     string // --bootstrap-server; if empty, bootstrap.servers from the properties is used, or else defaultBootstrap
	commandConfig string // a file of a Kafka client's properties
	properties    []string
	asNode        string // --as-node: the server.properties (or "env") of a broker whose credentials to use
	nodeID        int32  // id of the node that asNode names; set together with conf
	output        string // table or json
	timeout       time.Duration

	lines *bufio.Reader      // reads the answers to prompts from stdin
	conf  *clientconf.Client // the connection settings; loaded on first use
}

// Streams connect a command to its process: the standard streams and the environment variables.
type Streams struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Getenv         func(string) string
}

func newEnv(s Streams) *env {
	return &env{ctx: context.Background(), stdin: s.Stdin, stdout: s.Stdout, stderr: s.Stderr, getenv: s.Getenv}
}

// cancelOnSignal makes SIGINT and SIGTERM cancel e.ctx, until stop is called.
func (e *env) cancelOnSignal() (stop func()) {
	e.ctx, stop = signal.NotifyContext(e.ctx, os.Interrupt, syscall.SIGTERM)
	return stop
}

// rootCommand declares the tree of administration commands.
func rootCommand() *command {
	return &command{name: "barnabas", sub: []*command{
		topicCommand(), groupCommand(), configCommand(), produceCommand(), consumeCommand(), copyCommand(), backupCommand(), restoreCommand(), schemaCommand(), clusterCommand(), topCommand(),
		aclCommand(), userCommand(), tokenCommand(), certCommand(),
	}}
}

// run runs a command whose flags are set. It prints the command's error, and returns nil or an [ExitCode].
func (e *env) run(c *command, path string, args []string) error {
	if e.output != "table" && e.output != "json" {
		return badUsage("-o must be table or json, not %q", e.output)
	}
	stop := e.cancelOnSignal()
	defer stop()
	err := c.run(e, args)
	var usage *usageError
	if errors.As(err, &usage) && usage.path == "" {
		usage.path = path
	}
	return Exit(e.exitCode(err))
}

// globalFlags adds the flags that every administration command has.
func (e *env) globalFlags(f *flagSet) {
	e.bootstrap, e.output, e.timeout = e.getenv("BARNABAS_BOOTSTRAP"), "table", 10*time.Second
	e.commandConfig = e.getenv("BARNABAS_COMMAND_CONFIG")
	e.asNode = e.getenv("BARNABAS_AS_NODE")
	f.global = true
	f.string(&e.bootstrap, "bootstrap-server", 'b', "HOST:PORT,...", "addresses of brokers to connect to first (BARNABAS_BOOTSTRAP, or "+defaultBootstrap+")")
	f.notEmpty()
	f.string(&e.commandConfig, "command-config", 'C', "FILE", "properties of the client: security.protocol, sasl.*, ssl.* (BARNABAS_COMMAND_CONFIG)")
	f.string(&e.asNode, "as-node", 0, "FILE|env", "connect with the identity of the broker that this server.properties, or this container's environment, configures (BARNABAS_AS_NODE)")
	f.strings(&e.properties, "client-property", 'X', "KEY=VALUE", "a property of the client; may be repeated")
	f.string(&e.output, "output", 'o', "table|json", "output format")
	f.duration(&e.timeout, "timeout", 0, "DURATION", "time limit for requests to the cluster")
	f.global = false
}

// exitCode prints the error, if there is one, and returns the exit code of the process.
func (e *env) exitCode(err error) int {
	var usage *usageError
	var incomplete *incompleteError
	switch {
	case err == nil:
		return exitOK
	case errors.Is(err, platform.ErrBrokenPipe):
		return exitError // the program that read our output closed the pipe: no need for a message
	case errors.As(err, &usage):
		printUsageError(e.stderr, usage.path, usage)
		return exitUsage
	case errors.Is(err, errFound):
		return exitFound
	case errors.As(err, &incomplete):
		fmt.Fprintln(e.stderr, "barnabas:", incomplete)
		return exitIncomplete
	case errors.Is(err, context.Canceled) && e.ctx.Err() != nil:
		fmt.Fprintln(e.stderr, "barnabas: interrupted")
		return exitError
	}
	for _, one := range flattenErrors(err) {
		if one == errShown {
			continue
		}
		f := e.explainError(one)
		fmt.Fprintln(e.stderr, "barnabas:", f.Error())
		if f.do != "" {
			fmt.Fprintln(e.stderr, "  "+f.do)
		}
	}
	return exitError
}

// flattenErrors takes joined errors apart, so that each gets its own line.
func flattenErrors(err error) []error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		var all []error
		for _, one := range joined.Unwrap() {
			all = append(all, flattenErrors(one)...)
		}
		return all
	}
	return []error{err}
}
