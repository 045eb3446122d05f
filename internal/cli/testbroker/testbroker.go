// Package testbroker implements `barnabas test-broker`, which runs a broker of package brokertest for the tests of an application in any
// language. The broker stops when its standard input is closed or its parent process exits, so it does not outlive the tests.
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
	_ "github.com/barnabas-broker/barnabas/brokertest/full" // the program has all extensions anyway
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

// readyMessage is the line of JSON that the command prints when the broker is ready.
type readyMessage struct {
	Bootstrap string            `json:"bootstrap"` // address of each broker's first listener, separated by commas
	Listeners map[string]string `json:"listeners"` // addresses of the first broker, by listener name
	Brokers   map[int32]string  `json:"brokers"`   // address of each broker's first listener, by broker id
	Control   string            `json:"control"`   // URL of the control API
}

// foreign lists the settings that cannot be overridden, because the test broker would then use existing data or join another
// cluster.
var foreign = map[string]bool{"log.dir": true, "log.dirs": true, "metadata.log.dir": true, "zookeeper.connect": true,
	"process.roles": true, "controller.quorum.voters": true, "controller.quorum.bootstrap.servers": true}

// CheckOverride returns an error if an override, of the form key=value, is not allowed for a test broker.
func CheckOverride(override string) error {
	if key, _, _ := strings.Cut(override, "="); foreign[strings.TrimSpace(key)] {
		return fmt.Errorf("%s cannot be set: this broker joins no other cluster, and its data is in a new directory, which it removes when it ends", key)
	}
	return nil
}

const (
	// parentInterval is how often Run checks whether the parent process is still running.
	parentInterval = 200 * time.Millisecond
	// orphanTimeout is how long the broker may take to stop after its parent process has exited. It usually takes milliseconds.
	orphanTimeout = 5 * time.Second
)

// Run runs a broker until ctx ends, standard input is closed, or the parent process exits. The overrides are options of
// brokertest.Open that have passed [CheckOverride].
func Run(ctx context.Context, overrides []string, stdin *os.File, stdout io.Writer) error {
	// If the parent is killed, no process reads the log any longer. SIGPIPE would then end this process at its next line, before it
	// has removed its data.
	signal.Ignore(syscall.SIGPIPE)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	parent := os.Getppid()
	go watchStdin(cancel, stdin)
	ended := make(chan error, 1)
	go func() { ended <- serve(ctx, overrides, stdout) }()
	tick := time.NewTicker(parentInterval)
	defer tick.Stop()
	for os.Getppid() == parent {
		select {
		case err := <-ended:
			return err
		case <-tick.C:
		}
	}
	// The parent has exited, perhaps because its test has timed out while the broker's start or stop was blocked. No process is left
	// that would kill this one, so it does not wait for long. The next test broker removes the data.
	cancel()
	select {
	case err := <-ended:
		return err
	case <-time.After(orphanTimeout):
		return errors.New("the parent process has exited, and the broker does not stop")
	}
}

// serve runs a broker and its control API until ctx ends.
func serve(ctx context.Context, overrides []string, stdout io.Writer) (err error) {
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
		_ = control.Shutdown(closing) // waits for control requests in progress, such as a reset of the broker
	}()
	line := readyMessage{Bootstrap: b.Bootstrap(), Brokers: map[int32]string{},
		Listeners: inspect.Broker(b).Addresses(), Control: "http://" + listener.Addr().String()}
	for _, each := range b.Brokers() {
		line.Brokers[inspect.Broker(each).NodeID] = each.Address()
	}
	for _, l := range inspect.Broker(b).Config().Broker().HTTPListeners {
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

// watchStdin calls end when standard input is closed. It reads standard input only if that is a pipe or a socket, for two
// reasons. Programs often give a child /dev/null, which returns EOF immediately. And a background process that reads from a
// terminal gets suspended.
func watchStdin(end func(), stdin *os.File) {
	if info, err := stdin.Stat(); err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0 {
		_, _ = io.Copy(io.Discard, stdin)
		end()
	}
}
