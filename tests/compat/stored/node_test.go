package stored

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/nodecmd"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
)

// files is a folder with all files of one node, as an archive has them.
type files string

func (f files) path(name string) string { return filepath.Join(string(f), name) }

func (f files) has(name string) bool {
	_, err := os.Stat(f.path(name))
	return err == nil
}

// places returns the settings that depend on where the files are. All others are in server.properties.
func (f files) places() []string {
	settings := []string{"log.dirs=" + f.path("disk/data"), "barnabas.remote.storage.url=file://" + filepath.ToSlash(f.path("bucket")),
		"barnabas.audit.log.file=" + f.path("audit/audit.log"), "barnabas.audit.key.file=" + f.path("audit.key")}
	if f.has("cluster.key") {
		settings = append(settings, "barnabas.encryption.key.file="+f.path("cluster.key"))
	}
	return settings
}

// commandLine returns the arguments with which a command finds the node's settings.
func (f files) commandLine(more ...string) []string {
	args := []string{f.path("server.properties")}
	for _, setting := range append(f.places(), more...) {
		args = append(args, "--override", setting)
	}
	return args
}

// unpack returns a copy of the files in an archive, with their modes and times.
func unpack(t *testing.T, archive string) files {
	t.Helper()
	dir := files(t.TempDir())
	packed, err := os.ReadFile(archive)
	must(t, err)
	unzipped, err := gzip.NewReader(bytes.NewReader(packed))
	must(t, err)
	for entries := tar.NewReader(unzipped); ; {
		header, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		must(t, err)
		path, info := dir.path(header.Name), header.FileInfo()
		if info.IsDir() {
			must(t, os.MkdirAll(path, info.Mode().Perm()))
			continue
		}
		content, err := io.ReadAll(entries)
		must(t, err)
		must(t, os.WriteFile(path, content, info.Mode().Perm()))
		must(t, os.Chtimes(path, header.ModTime, header.ModTime))
	}
}

// start runs this tree's node on the files. Its clock begins at the moment at which the earlier node has ended. Otherwise
// offsets, transactions and deleted topics would expire, and the tests would fail on some later day.
func (f files) start(t *testing.T) *server {
	t.Helper()
	text, err := os.ReadFile(f.path("ended"))
	must(t, err)
	ended, err := time.Parse(time.RFC3339Nano, string(text))
	must(t, err)
	// Clients and the share coordinator take timestamps from the system's clock. The node must not reject them as lying in its future.
	const anyTimestamp = "log.message.timestamp.after.max.ms=9223372036854775807"
	c, err := config.Load(config.Options{File: f.path("server.properties"), SecureListeners: true, Overrides: append(f.places(),
		"listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "barnabas.http.listeners=HTTP://127.0.0.1:0", anyTimestamp)})
	must(t, err)
	n, err := node.Open(t.Context(), node.Options{Config: c, Clock: clock.StartingAt(ended), NoSync: true, Extensions: extensions.All{},
		Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))})
	must(t, err)
	t.Cleanup(func() { must(t, n.Close(context.Background())) })
	addresses := n.Broker().Addresses()
	return &server{address: addresses["PLAINTEXT"], loginAddress: addresses["SASL_PLAINTEXT"], registry: "http://" + n.HTTPAddress("HTTP")}
}

// server has the addresses of a running node.
type server struct {
	address      string // here every client is a super user
	loginAddress string // with SCRAM
	registry     string
}

func (s *server) client(t *testing.T, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(s.address), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.FetchMaxWait(100 * time.Millisecond), kgo.MetadataMinAge(50 * time.Millisecond), kgo.DisableClientMetrics(),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond })}, options...)...)
	must(t, err)
	t.Cleanup(client.Close)
	return client
}

// run runs a command of this tree against the node, and returns its standard output.
func (s *server) run(t *testing.T, args ...string) string {
	t.Helper()
	return run(t, map[string]string{"BARNABAS_BOOTSTRAP": s.address, "BARNABAS_REGISTRY": s.registry}, args...)
}

func run(t *testing.T, environment map[string]string, args ...string) string {
	t.Helper()
	out, errs, code := tryToRun(environment, args...)
	if code != 0 {
		t.Fatalf("barnabas %s: exit code %d\n%s%s", strings.Join(args, " "), code, out, errs)
	}
	return out
}

func tryToRun(environment map[string]string, args ...string) (stdout, stderr string, code int) {
	var out, errs bytes.Buffer
	streams := cli.Streams{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Getenv: func(name string) string { return environment[name] }}
	code = cli.Run(args, streams, nodecmd.Commands(args, streams, "test")...)
	return out.String(), errs.String(), code
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
