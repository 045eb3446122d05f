// Package bundle implements barnabas debug bundle. It collects what another person needs to diagnose a node or a cluster
// into one archive, which contains no passwords and no records.
package bundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/config"
)

const usage = `Usage: barnabas debug bundle [server.properties] [flags]

Collect diagnostic data in one file: the node's configuration, the state of the cluster, metrics, the newest
lines of the log, and profiles of the process. Run it on the broker's machine, as the broker's user or root. Passwords
and records are left out; names of topics, groups and users, and addresses are included.

Flags:
      --log FILE              a log file of the broker; may be repeated (default: the journal of barnabas.service)
      --bootstrap-server LIST connect to these brokers, with $BARNABAS_COMMAND_CONFIG (default: log in as this broker)
  -f, --file FILE             write to this file, which must not exist (default: barnabas-debug-TIME.tar.gz)
  -h, --help                  show this help
`

const (
	patience    = 30 * time.Second // time limit for reading each part
	maxPart     = 32 << 20         // maximum bytes per part; a longer log is cut to its newest lines
	journalSize = "50000"          // the number of lines to read from the systemd journal
)

// part is one file of the archive.
type part struct {
	name string
	read func(ctx context.Context) ([]byte, error)
}

// Run runs `barnabas debug` and returns the exit code. The argument program is the path of this executable, which Run calls
// to collect some of the parts.
func Run(args []string, program string, stdout, stderr io.Writer) int {
	file, output, bootstrap, logs, err := parse(args)
	if errors.Is(err, errHelp) {
		fmt.Fprint(stdout, usage)
		return 0
	}
	if err != nil {
		fmt.Fprintf(stderr, "barnabas debug: %v\n\n%s", err, usage)
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := config.Load(config.Options{File: file, Environ: os.Environ(), SecureListeners: true})
	if err != nil { // doctor.txt reports these errors in full
		fmt.Fprintln(stderr, "barnabas debug: the configuration has errors, so the parts that depend on it are left out:", err)
		c = nil
	}
	if output == "" {
		output = "barnabas-debug-" + time.Now().UTC().Format("20060102T150405Z") + ".tar.gz"
	}
	f, err := os.OpenFile(output, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		fmt.Fprintln(stderr, "barnabas debug:", err)
		return 1
	}
	missing, err := write(ctx, f, parts(c, file, program, bootstrap, logs))
	if err = errors.Join(err, f.Close()); err != nil {
		os.Remove(output)
		fmt.Fprintln(stderr, "barnabas debug:", err)
		return 1
	}
	for _, m := range missing {
		fmt.Fprintln(stderr, "barnabas debug: could not collect", m)
	}
	fmt.Fprintf(stdout, "%s has no passwords and no records. Look at it before you send it: it names topics, groups, users and addresses.\n", output)
	return 0
}

var errHelp = errors.New("help")

func parse(args []string) (file, output, bootstrap string, logs []string, err error) {
	if len(args) > 0 && (args[0] == "-h" || args[0] == "--help") {
		return "", "", "", nil, errHelp
	}
	if len(args) == 0 || args[0] != "bundle" {
		return "", "", "", nil, errors.New("the only command is: bundle")
	}
	for args = args[1:]; len(args) > 0; args = args[1:] {
		name, value, inline := strings.Cut(args[0], "=")
		switch name {
		case "-h", "--help":
			return "", "", "", nil, errHelp
		case "--log", "--bootstrap-server", "-f", "--file":
			if !inline {
				if len(args) == 1 {
					return "", "", "", nil, fmt.Errorf("%s needs a value", name)
				}
				value, args = args[1], args[1:]
			}
			switch name {
			case "--log":
				logs = append(logs, value)
			case "--bootstrap-server":
				bootstrap = value
			default:
				output = value
			}
		default:
			if strings.HasPrefix(name, "-") {
				return "", "", "", nil, fmt.Errorf("unknown flag %s", name)
			}
			if file != "" {
				return "", "", "", nil, fmt.Errorf("expected one configuration file, got %s and %s", file, args[0])
			}
			file = args[0]
		}
	}
	return file, output, bootstrap, logs, nil
}

// parts returns the files of the archive. Each part is read independently, so one failure does not affect the other parts.
func parts(c *config.Config, file, program, bootstrap string, logs []string) []part {
	list := []part{
		{"version.txt", run(nil, program, "version")},
		{"doctor.txt", run(nil, program, slices.DeleteFunc([]string{"doctor", file}, func(s string) bool { return s == "" })...)},
	}
	var env []string
	switch {
	case bootstrap != "":
		env = []string{"BARNABAS_BOOTSTRAP=" + bootstrap}
	case file != "":
		env = []string{"BARNABAS_AS_NODE=" + file}
	}
	for _, command := range []string{"cluster status", "cluster info", "cluster brokers", "cluster log-dirs --partitions", "topic list", "group list"} {
		list = append(list, part{strings.ReplaceAll(command, " ", "-") + ".txt", run(env, program, strings.Fields(command)...)})
	}
	if c != nil {
		list = append(list, ofNode(c)...)
	}
	if runtime.GOOS == "linux" {
		for _, name := range []string{"meminfo", "loadavg", "mounts", "pressure/io", "pressure/memory", "pressure/cpu"} {
			list = append(list, part{"system/" + strings.ReplaceAll(name, "/", "-") + ".txt", newest("/proc/" + name)})
		}
	}
	for i, log := range logs {
		list = append(list, part{fmt.Sprintf("log-%d.txt", i+1), newest(log)})
	}
	if len(logs) == 0 {
		list = append(list, part{"log.txt", run(nil, "journalctl", "-u", "barnabas", "-n", journalSize, "--no-pager", "-q")})
	}
	slices.SortFunc(list, func(a, b part) int { return strings.Compare(a.name, b.name) })
	return list
}

// ofNode returns the parts that need the node's configuration: its settings, its disk usage, and the pages of its
// administration port.
func ofNode(c *config.Config) []part {
	list := []part{
		{"configuration.txt", func(context.Context) ([]byte, error) { return []byte(strings.Join(c.Print(false), "\n") + "\n"), nil }},
		{"system/disks.txt", run(nil, "df", append([]string{"-h"}, c.Broker().LogDirs...)...)},
	}
	if address := c.Broker().AdminListener; address != "" {
		for name, path := range map[string]string{"metrics.txt": "/metrics", "readyz.txt": "/readyz", "goroutines.txt": "/debug/pprof/goroutine?debug=1",
			"heap.pprof": "/debug/pprof/heap", "cpu.pprof": "/debug/pprof/profile?seconds=5"} {
			list = append(list, part{name, page("http://" + local(address) + path)})
		}
	}
	return list
}

// local replaces a wildcard host in a listen address with localhost.
func local(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err == nil && (host == "" || host == "0.0.0.0" || host == "::") {
		return net.JoinHostPort("localhost", port)
	}
	return address
}

// run returns a function that runs a program and returns its output. The exit code is ignored if there is output, because
// doctor and status use the exit code to report that they found a problem.
func run(env []string, program string, args ...string) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		var out bytes.Buffer
		cmd := exec.CommandContext(ctx, program, args...)
		cmd.Env = append(os.Environ(), env...)
		cmd.Stdout, cmd.Stderr = &out, &out
		cmd.WaitDelay = time.Second
		err := cmd.Run()
		if out.Len() > 0 {
			err = nil
		}
		return out.Bytes(), err
	}
}

func page(url string) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return nil, err
		}
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			return nil, err
		}
		defer answer.Body.Close()
		return io.ReadAll(io.LimitReader(answer.Body, maxPart))
	}
}

// newest returns a function that reads the last maxPart bytes of a file.
func newest(path string) func(context.Context) ([]byte, error) {
	return func(context.Context) ([]byte, error) {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		if info, err := f.Stat(); err == nil && info.Size() > maxPart {
			if _, err := f.Seek(-maxPart, io.SeekEnd); err != nil {
				return nil, err
			}
		}
		return io.ReadAll(io.LimitReader(f, maxPart))
	}
}

// write reads all parts concurrently, writes the archive, and returns a message for each part that could not be read.
func write(ctx context.Context, w io.Writer, parts []part) (missing []string, err error) {
	z := gzip.NewWriter(w)
	archive := tar.NewWriter(z)
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	type result struct {
		data []byte
		err  error
	}
	results := make([]result, len(parts))
	var reading sync.WaitGroup
	for i, p := range parts {
		reading.Go(func() { results[i].data, results[i].err = p.read(limited) })
	}
	reading.Wait()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	for i, p := range parts {
		data := results[i].data
		if err := results[i].err; err != nil {
			missing = append(missing, fmt.Sprintf("%s: %v", p.name, err))
			data = append(data, fmt.Sprintf("not complete: %v\n", err)...)
		}
		if strings.HasSuffix(p.name, ".txt") { // a log may come from a release that printed such URLs
			data = []byte(config.HideURLSecrets(string(data)))
		}
		data = data[max(0, len(data)-maxPart):]
		header := &tar.Header{Name: "barnabas-debug/" + p.name, Mode: 0o600, Size: int64(len(data)), ModTime: time.Now()}
		if err := archive.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := archive.Write(data); err != nil {
			return nil, err
		}
	}
	return missing, errors.Join(archive.Close(), z.Close())
}
