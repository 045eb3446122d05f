package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/barnabas-broker/barnabas/tests/internal/replay"
)

// corePair has the numbers of two cores.
type corePair struct{ broker, clients int }

// findCorePair returns the first and the last core that this process may use, or an error if it cannot pin processes to two.
func findCorePair() (corePair, error) {
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return corePair{}, err
	}
	var cores []int
	for core := 0; len(cores) < allowed.Count(); core++ {
		if allowed.IsSet(core) {
			cores = append(cores, core)
		}
	}
	if len(cores) < 2 {
		return corePair{}, errors.New("it needs two cores")
	}
	pair := corePair{broker: cores[0], clients: cores[len(cores)-1]}
	trial := append(inBackgroundOf(pair.clients), "true")
	if out, err := exec.Command(trial[0], trial[1:]...).CombinedOutput(); err != nil {
		return corePair{}, fmt.Errorf("%s: %w: %s", strings.Join(trial, " "), err, out)
	}
	return pair, nil
}

// pinnedTo returns the beginning of a command line whose program runs on one core.
func pinnedTo(core int) []string { return []string{"taskset", "-c", strconv.Itoa(core)} }

// inBackgroundOf is pinnedTo for a program that gives up the core as soon as another one needs it.
func inBackgroundOf(core int) []string { return append(pinnedTo(core), "chrt", "--idle", "0") }

// clientJob is what a client process of -busy does. It has one of Light, Produce, Fetch and IsEchoServer. The light application
// and the bulk clients are separate processes, so that the light one waits behind them neither in Go's scheduler nor for the core.
type clientJob struct {
	Light     *lightJob         `json:"light,omitempty"`
	Produce   *replay.Load      `json:"produce,omitempty"`
	Fetch     *replay.FetchLoad `json:"fetch,omitempty"`
	Authority []byte            `json:"authority,omitempty"` // for Fetch: certificate in PEM that has signed the broker's

	IsEchoServer bool `json:"isEchoServer,omitempty"`
}

// lightJob is an application that sends lightRate records a second without lingering, and reads them.
type lightJob struct {
	Addr     string `json:"addr"`
	Topic    string `json:"topic"`
	EchoAddr string `json:"echoAddr"`
}

const lightRate = 500

// clientCommand returns the command that runs a job in a new process of this program, under the command wrap.
func clientCommand(ctx context.Context, wrap []string, job clientJob) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	encoded, err := json.Marshal(job)
	if err != nil {
		return nil, err
	}
	line := slices.Concat(wrap, []string{self, "-busy-client", string(encoded)})
	return exec.CommandContext(ctx, line[0], line[1:]...), nil
}

// runInBackground runs bulk clients on a core, and returns their bytes a second.
func runInBackground(ctx context.Context, core int, job clientJob) (float64, error) {
	cmd, err := clientCommand(ctx, inBackgroundOf(core), job)
	if err != nil {
		return 0, err
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("bulk clients: %w: %s", err, out)
	}
	return strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
}

// runClientJob is the process of clientCommand.
func runClientJob(ctx context.Context, encoded string) error {
	var job clientJob
	err := json.Unmarshal([]byte(encoded), &job)
	if err != nil {
		return err
	}
	var stats replay.Stats
	switch {
	case job.Light != nil:
		return job.Light.run(ctx)
	case job.IsEchoServer:
		return serveEcho()
	case job.Produce != nil:
		stats, err = replay.Produce(ctx, *job.Produce)
	case job.Fetch != nil:
		job.Fetch.TLS = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
		job.Fetch.TLS.RootCAs.AppendCertsFromPEM(job.Authority)
		stats, err = replay.Fetch(ctx, *job.Fetch)
	}
	if err != nil {
		return err
	}
	fmt.Println(stats.BytesPerSecond())
	return nil
}

// run prints what runMeasuringProgram expects. It measures until the standard input ends.
func (j lightJob) run(ctx context.Context) error {
	l := load{application: application{codec: "none", rate: lightRate, producers: 1, groups: 1}, addr: j.Addr, topic: j.Topic, warm: time.Second,
		options: func(int, bool) []kgo.Opt { return []kgo.Opt{kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd())} }}
	// A blocking read would keep Go's only processor for up to 10 ms.
	if err := unix.SetNonblock(unix.Stdin, true); err != nil {
		return err
	}
	input := os.NewFile(uintptr(unix.Stdin), "standard input")
	echo, err := net.Dial("tcp", j.EchoAddr)
	if err != nil {
		return err
	}
	var echoP99 time.Duration
	var echoErr error
	begin := func() { // the measurement lasts until it returns
		fmt.Println("begin")
		echoP99, echoErr = measureEcho(echo, func() { io.Copy(io.Discard, input) })
	}
	r, err := runFranzGo(ctx, l, begin, func() {})
	if err := errors.Join(err, echoErr); err != nil {
		return err
	}
	fmt.Println(r.read, r.p50.Nanoseconds(), r.p99.Nanoseconds(), echoP99.Nanoseconds())
	return nil
}
