// Package bundle implements barnabas debug bundle. It collects what another person needs to diagnose a node or a cluster
// into one archive, which contains no passwords and no records.
package bundle

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/strimzi/secrets"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
)

const (
	timeout     = 30 * time.Second // time limit for reading each part
	maxPart     = 32 << 20         // maximum bytes per part; a longer log is truncated to its newest lines
	journalSize = "50000"          // the number of lines to read from the systemd journal
)

// archiveFile is one file of the archive.
type archiveFile struct {
	name string
	read func(ctx context.Context) ([]byte, error)
}

// Options say what [Create] collects, and where it writes.
type Options struct {
	ConfigFile string   // the node's server.properties; may be empty
	Output     string   // the archive, which must not exist; if empty, a name with the time in the working directory
	Bootstrap  string   // brokers to connect to; if empty, the commands log in as the node
	Logs       []string // log files; if empty, the journal of barnabas.service
	Program    string   // the path of this executable, which is called to collect some of the parts
}

// Create writes the archive and prints its name. It names the parts that it could not collect on stderr; they are no error.
func Create(ctx context.Context, o Options, stdout, stderr io.Writer) error {
	file, output := o.ConfigFile, o.Output
	c, err := config.Load(config.Options{File: file, Environ: os.Environ(), SecureListeners: true, Providers: secrets.Providers()})
	if err != nil { // doctor.txt reports these errors in full
		fmt.Fprintln(stderr, "barnabas debug: the configuration has errors, so the parts that depend on it are left out:", err)
		c = nil
	}
	if output == "" {
		output = "barnabas-debug-" + time.Now().UTC().Format("20060102T150405Z") + ".tar.gz"
	}
	f, err := os.OpenFile(output, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	missing, err := writeArchive(ctx, f, archiveFiles(c, file, o.Program, o.Bootstrap, o.Logs))
	if err = errors.Join(err, f.Close()); err != nil {
		_ = os.Remove(output)
		return err
	}
	for _, m := range missing {
		fmt.Fprintln(stderr, "barnabas debug: could not collect", m)
	}
	fmt.Fprintf(stdout, "%s has no passwords and no records. Look at it before you send it: it names topics, groups, users and addresses.\n", output)
	return nil
}

// archiveFiles returns the files of the archive. Each part is read independently, so one failure does not affect the other parts.
func archiveFiles(c *config.Config, file, program, bootstrap string, logs []string) []archiveFile {
	list := []archiveFile{
		{"version.txt", programOutputReader(program, "version")},
		{"doctor.txt", programOutputReader(program, slices.DeleteFunc([]string{"doctor", file}, func(s string) bool { return s == "" })...)},
	}
	var connection []string // flags, because they win over a profile
	switch {
	case bootstrap != "":
		connection = []string{"--bootstrap-server", bootstrap}
	case file != "":
		connection = []string{"--as-node", file}
	}
	for _, command := range []string{"cluster status", "cluster info", "cluster brokers",
		"cluster log-dirs --partitions", "topic list", "topic describe", "group list"} {
		list = append(list, archiveFile{strings.ReplaceAll(command, " ", "-") + ".txt",
			programOutputReader(program, append(strings.Fields(command), connection...)...)})
	}
	if c != nil {
		list = append(list, nodeArchiveFiles(c)...)
	}
	if runtime.GOOS == "linux" {
		for _, name := range []string{"meminfo", "loadavg", "mounts", "pressure/io", "pressure/memory", "pressure/cpu"} {
			list = append(list, archiveFile{"system/" + strings.ReplaceAll(name, "/", "-") + ".txt", fileTailReader("/proc/" + name)})
		}
	}
	for i, log := range logs {
		list = append(list, archiveFile{fmt.Sprintf("log-%d.txt", i+1), fileTailReader(log)})
	}
	if len(logs) == 0 {
		list = append(list, archiveFile{"log.txt", requireLogLines(programOutputReader("journalctl", "-u", "barnabas", "-n", journalSize, "--no-pager", "-q"))})
	}
	slices.SortFunc(list, func(a, b archiveFile) int { return strings.Compare(a.name, b.name) })
	return list
}

// nodeArchiveFiles returns the parts that need the node's configuration: its settings, its disk usage, and the pages of its
// administration port.
func nodeArchiveFiles(c *config.Config) []archiveFile {
	list := []archiveFile{
		{"configuration.txt", func(context.Context) ([]byte, error) { return []byte(strings.Join(c.Print(false), "\n") + "\n"), nil }},
		{"system/disks.txt", programOutputReader("df", append([]string{"-h"}, c.Broker().LogDirs...)...)},
	}
	if address := c.Broker().AdminListener; address != "" {
		for name, path := range map[string]string{"metrics.txt": "/metrics", "readyz.txt": "/readyz", "goroutines.txt": "/debug/pprof/goroutine?debug=1",
			"heap.pprof": "/debug/pprof/heap", "cpu.pprof": "/debug/pprof/profile?seconds=5"} {
			list = append(list, archiveFile{name, fetchPage("http://" + localAddress(address) + path)})
		}
	}
	return list
}

// localAddress replaces a wildcard host in a listen address with localhost.
func localAddress(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err == nil && (host == "" || host == "0.0.0.0" || host == "::") {
		return net.JoinHostPort("localhost", port)
	}
	return address
}

// programOutputReader returns a function that runs a program and returns its output. The exit code is ignored if there is output, because
// doctor and status use the exit code to report that they found a problem.
func programOutputReader(program string, args ...string) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		var out bytes.Buffer
		cmd := exec.CommandContext(ctx, program, args...)
		cmd.Stdout, cmd.Stderr = &out, &out
		cmd.WaitDelay = time.Second
		err := cmd.Run()
		if out.Len() > 0 {
			err = nil
		}
		return out.Bytes(), err
	}
}

// requireLogLines makes an empty journal an error. journalctl succeeds without output if there is no journal, if the broker is
// not a service, and if the user may not read its lines.
func requireLogLines(read func(context.Context) ([]byte, error)) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		data, err := read(ctx)
		if len(data) == 0 {
			err = fmt.Errorf("%w; --log names a log file", cmp.Or(err, errors.New("the journal shows this user no lines of barnabas.service")))
		}
		return data, err
	}
}

func fetchPage(url string) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return nil, err
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			return nil, err
		}
		defer resp.Body.Close()
		return io.ReadAll(io.LimitReader(resp.Body, maxPart))
	}
}

// fileTailReader returns a function that reads the last maxPart bytes of a file.
func fileTailReader(path string) func(context.Context) ([]byte, error) {
	return func(context.Context) ([]byte, error) {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer f.Close() //nolint:errcheck // read only
		if info, err := f.Stat(); err == nil && info.Size() > maxPart {
			if _, err := f.Seek(-maxPart, io.SeekEnd); err != nil {
				return nil, err
			}
		}
		return io.ReadAll(io.LimitReader(f, maxPart))
	}
}

// writeArchive reads all parts concurrently, writes the archive, and returns a message for each part that could not be read.
func writeArchive(ctx context.Context, w io.Writer, parts []archiveFile) (missing []string, err error) {
	z := gzip.NewWriter(w)
	archive := tar.NewWriter(z)
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	contents, errs := ops.AskEach(parts, func(p archiveFile) ([]byte, error) { return p.read(limited) })
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	for i, p := range parts {
		data := contents[i]
		if err := errs[i]; err != nil {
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
