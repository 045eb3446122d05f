package cli_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
)

// If a partition is offline, commands show the other partitions, name the offline one and exit with 1.
func TestOfflinePartitionDoesNotHideOthers(t *testing.T) {
	dir := t.TempDir()
	b := brokertest.Start(t, "log.dirs="+dir)
	run := func(stdin string, command ...string) (stdout, stderr string, code int) {
		var out, errs bytes.Buffer
		code = cli.Run(command, cli.Streams{Stdin: strings.NewReader(stdin), Stdout: &out, Stderr: &errs, Getenv: func(name string) string {
			return map[string]string{"BARNABAS_BOOTSTRAP": b.Address()}[name]
		}})
		return out.String(), errs.String(), code
	}
	for _, command := range [][]string{{"topic", "create", "t", "-p", "2"}, {"produce", "t", "--partition", "0"}, {"produce", "t", "--partition", "1"}} {
		if _, stderr, code := run("hello\n", command...); code != 0 {
			t.Fatal(stderr)
		}
	}
	b.Stop()
	if err := os.RemoveAll(filepath.Join(dir, "t-0")); err != nil {
		t.Fatal(err)
	}
	b.Restart()
	saved := filepath.Join(t.TempDir(), "backup")
	for _, tt := range []struct{ command, want string }{
		{"topic offsets t", "t              1      0    1        1"},
		{"topic offsets t --at latest", "t              1       1"},
		{"consume t --from-beginning --exit", "hello"},
		{"consume t --from-beginning --max 1", "hello"},
		{"consume t --from-beginning --exit --group g", "hello"},
		{"cluster producers t", "t              1 "},
		{"backup " + saved + " t", "t               2        1"},
		{"kafka-get-offsets.sh --topic t --bootstrap-server " + b.Address(), "t:1:1"},
	} {
		stdout, stderr, code := run("", strings.Fields(tt.command)...)
		if !strings.Contains(stdout, tt.want) || strings.Count(stderr, "t-0") != 1 || code != 1 {
			t.Errorf("%s exits with %d and prints\n%s%s", tt.command, code, stdout, stderr)
		}
	}
	if stdout, stderr, code := run("", "restore", saved, "t", "--as", "rest", "-x"); !strings.Contains(stdout, "restored 1 record") ||
		!strings.Contains(stderr, "the backup lacks the records of t-0") || code != 0 {
		t.Errorf("the restore: exit code %d, %s%s", code, stdout, stderr)
	}
	if stdout, stderr, code := run("", "consume", "t", "-p", "0", "--exit"); stdout != "" || !strings.Contains(stderr, "t-0") || code != 1 {
		t.Errorf("the partition alone: exit code %d, %s%s", code, stdout, stderr)
	}
}
