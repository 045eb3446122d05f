package main

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// started is what the command prints.
type started struct {
	Bootstrap, Control string
	Listeners, Brokers map[string]string
}

// testBroker starts the command with its data below a directory, and returns what it prints.
func testBroker(t *testing.T, dir string, command ...string) (cmd *exec.Cmd, stdin io.Closer, printed started) {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for i := range command {
		if rest, ok := strings.CutPrefix(command[i], "barnabas"); ok && !strings.HasPrefix(rest, ".") { // not a key
			command[i] = program + rest
		}
	}
	cmd = exec.Command(command[0], command[1:]...)
	cmd.Env, cmd.Stderr = append(os.Environ(), asProgram+"=1", "TMPDIR="+dir, "GORACE=atexit_sleep_ms=0"), os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	line, err := bufio.NewReader(out).ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, &printed)
	}
	if err != nil || printed.Control == "" {
		t.Fatalf("%v: %s", err, line)
	}
	return cmd, in, printed
}

// awaitEmpty waits until the broker has removed its data.
func awaitEmpty(t *testing.T, dir string) {
	t.Helper()
	testkit.Eventually(t, "the broker to remove its data", func() bool {
		left, _ := filepath.Glob(filepath.Join(dir, "*"))
		return len(left) == 0
	})
}

func TestTestBrokerEndsWithItsInput(t *testing.T) {
	dir := t.TempDir()
	killed, _, _ := testBroker(t, dir, "barnabas", "test-broker")
	killed.Process.Kill()
	killed.Wait()
	cmd, stdin, printed := testBroker(t, dir, "barnabas", "test-broker", "--override", "num.partitions=2",
		"--override", "barnabas.http.listeners=HTTP://127.0.0.1:0") // removes what the other has left
	if address := printed.Listeners["HTTP"]; printed.Listeners["PLAINTEXT"] != printed.Bootstrap || address == "" || strings.HasSuffix(address, ":0") {
		t.Errorf("listeners: %v", printed.Listeners)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(printed.Bootstrap), kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: 1}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if used, _ := filepath.Glob(filepath.Join(dir, "*")); len(used) != 1 {
		t.Errorf("directories are %v", used)
	}
	stdin.Close()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	awaitEmpty(t, dir)
}

func TestTestBrokerRunsACluster(t *testing.T) {
	dir := t.TempDir()
	cmd, stdin, printed := testBroker(t, dir, "barnabas", "test-broker", "--brokers", "3", "--as", "2.8")
	if b := printed.Brokers; len(b) != 3 || printed.Bootstrap != b["1"]+","+b["2"]+","+b["3"] {
		t.Errorf("%+v", printed)
	}
	for _, request := range [][2]string{{"/topics", `{"topics":[{"name":"orders","records":[{"value":"one"}]}]}`},
		{"/events", `{"event":"newLeader","topic":"orders"}`}} {
		resp, err := http.Post(printed.Control+request[0], "application/json", strings.NewReader(request[1]))
		if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode >= http.StatusMultipleChoices {
			t.Errorf("%s: %s", request[0], text)
		}
	}
	stdin.Close()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	awaitEmpty(t, dir)
}

func TestTestBrokerEndsWithItsParent(t *testing.T) {
	dir := t.TempDir()
	shell, _, _ := testBroker(t, dir, "sh", "-c", "barnabas test-broker < /dev/null & wait")
	shell.Process.Kill()
	awaitEmpty(t, dir)
}

func TestTestBrokerRejectsOtherDirectories(t *testing.T) {
	for _, key := range []string{"log.dirs", "log.dir", "metadata.log.dir", "zookeeper.connect",
		"process.roles", "controller.quorum.voters", "controller.quorum.bootstrap.servers"} {
		var errors strings.Builder
		if code := run([]string{"test-broker", "--override", key + "=/var/lib/barnabas"}, io.Discard, &errors); code != 2 || !strings.Contains(errors.String(), key) {
			t.Errorf("%s: exit code %d, %s", key, code, &errors)
		}
	}
}
