// Package testbroker is the command that runs a broker for the tests of an application, in any language.
package testbroker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
)

const usage = `Usage: barnabas test-broker [--brokers N] [--as RELEASE] [--override KEY=VALUE]...

Run a broker for tests, as a child of the test process. When it is ready, it prints one line of JSON:
the bootstrap address, the listeners' addresses, and the address of the control API, which makes requests fail, causes
events, moves the clock and empties the broker. docs/testing.md has examples in four languages.

The broker listens on free loopback ports and keeps its data in a temporary directory. It ends, and removes the
data, when its standard input is closed, when its parent process is gone, and on SIGTERM, SIGINT and SIGHUP.

Flags:
      --brokers N             run a cluster of 1 to 9 brokers in this process; events such as a new leader need 3
      --as RELEASE            offer the API versions of this Apache Kafka release, 0.8.0 to 4.4, such as 2.8
      --override KEY=VALUE    set a configuration key; may be repeated
  -h, --help                  show this help
`

// started is the line of JSON that the command prints when the broker is ready.
type started struct {
	Bootstrap string            `json:"bootstrap"` // address of each broker's first listener, separated by commas
	Listeners map[string]string `json:"listeners"` // addresses of the first broker, by listener name
	Brokers   map[int32]string  `json:"brokers"`   // address of each broker's first listener, by broker id
	Control   string            `json:"control"`   // URL of the control API
}

// Run is the command. It returns the exit code.
func Run(args []string, stdin *os.File, stdout, stderr io.Writer) int {
	overrides, err := parse(args)
	if errors.Is(err, errHelp) {
		fmt.Fprint(stdout, usage)
		return 0
	}
	if err != nil {
		fmt.Fprintf(stderr, "barnabas test-broker: %v\nSee: barnabas test-broker --help\n", err)
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := run(ctx, overrides, stdin, stdout); err != nil {
		fmt.Fprintln(stderr, "barnabas test-broker:", err)
		return 1
	}
	return 0
}

var errHelp = errors.New("help")

// foreign lists the settings that cannot be overridden, because the test broker would then use existing data or join another
// cluster.
var foreign = map[string]bool{"log.dir": true, "log.dirs": true, "metadata.log.dir": true, "zookeeper.connect": true,
	"process.roles": true, "controller.quorum.voters": true, "controller.quorum.bootstrap.servers": true}

func parse(args []string) (overrides []string, err error) {
	for i := 0; i < len(args); i++ {
		flag, value, hasValue := strings.Cut(args[i], "=")
		needs := map[string]string{"--brokers": "a number", "--as": "a release, such as 2.8", "--override": "key=value"}[flag]
		switch {
		case args[i] == "-h" || args[i] == "--help":
			return nil, errHelp
		case needs == "":
			return nil, fmt.Errorf("unknown argument %s", args[i])
		case !hasValue && i+1 == len(args):
			return nil, fmt.Errorf("%s needs %s", flag, needs)
		case !hasValue:
			i++
			value = args[i]
		}
		if flag != "--override" {
			value = flag[2:] + "=" + value
		}
		if key, _, _ := strings.Cut(value, "="); foreign[strings.TrimSpace(key)] {
			return nil, fmt.Errorf("%s cannot be set: this broker joins no other cluster, and its data is in a new directory, which it removes when it ends", key)
		}
		overrides = append(overrides, value)
	}
	return overrides, nil
}

// run runs a broker until ctx ends, standard input is closed, or the parent process exits.
func run(ctx context.Context, overrides []string, stdin *os.File, stdout io.Writer) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go awaitEnd(ctx, cancel, stdin)
	b, err := brokertest.Open(overrides...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	control := &http.Server{Handler: b.Control(), ReadHeaderTimeout: 10 * time.Second}
	served := make(chan error, 1)
	go func() { served <- control.Serve(listener) }()
	defer func() {
		closing, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		control.Shutdown(closing) // waits for control requests in progress, such as a reset of the broker
	}()
	line := started{Bootstrap: b.Bootstrap(), Brokers: map[int32]string{}, Listeners: b.Broker().Addresses(), Control: "http://" + listener.Addr().String()}
	for _, each := range b.Brokers() {
		line.Brokers[each.Broker().NodeID] = each.Address()
	}
	for _, l := range b.Broker().Config().Broker().HTTPListeners {
		line.Listeners[l.Name] = b.Address(l.Name)
	}
	if err := json.NewEncoder(stdout).Encode(line); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return nil
	case err := <-served:
		return err
	}
}

// parentInterval is how often awaitEnd checks whether the parent process is still running.
const parentInterval = 200 * time.Millisecond

// awaitEnd calls end when standard input is closed or the parent process has ended. It reads standard input only if that is
// a pipe or a socket, for two reasons. Programs often give a child /dev/null, which returns EOF immediately. And a
// background process that reads from a terminal gets suspended.
func awaitEnd(ctx context.Context, end func(), stdin *os.File) {
	if info, err := stdin.Stat(); err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0 {
		go func() {
			io.Copy(io.Discard, stdin)
			end()
		}()
	}
	parent := os.Getppid()
	tick := time.NewTicker(parentInterval)
	defer tick.Stop()
	for os.Getppid() == parent {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
	end()
}
