//go:build unix

package testbroker_test

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/testbroker"
)

// ending selects how TestOfAnApplication ends.
const ending = "TESTBROKER_ENDING"

// TestOfAnApplication runs only in a process that TestBrokerEndsWithTheTestProcess starts.
func TestOfAnApplication(t *testing.T) {
	kill := func() { syscall.Kill(os.Getpid(), syscall.SIGKILL) }
	var b *testbroker.Broker
	switch os.Getenv(ending) {
	case "":
		t.Skip("this is a part of TestBrokerEndsWithTheTestProcess")
	case "kill during the start":
		// The broker reads two files during its start. Both are pipes, and opening a pipe blocks until its other end is opened. So the
		// first one shows that the broker is starting, and the second one blocks it for good.
		first, second := filepath.Join(os.Getenv("HOME"), "first"), filepath.Join(os.Getenv("HOME"), "second")
		syscall.Mkfifo(first, 0o600)
		syscall.Mkfifo(second, 0o600)
		go func() {
			os.WriteFile(first, []byte("a=1"), 0)
			kill()
		}()
		testbroker.Start(t, "config.providers=file", "config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider",
			"num.partitions=${file:"+first+":a}${file:"+second+":b}")
	case "shared broker":
		b = open(t, "barnabas.log.level=INFO")
		b.RecordRequests(t)
	case "kill of a cluster":
		b = testbroker.Start(t, "brokers=3", "barnabas.log.level=DEBUG")
	default:
		b = testbroker.Start(t)
	}
	responds(b.Address())
	switch os.Getenv(ending) {
	case "failure", "shared broker":
		t.Fatal("on purpose")
	case "panic":
		panic("on purpose")
	case "panic of a goroutine":
		go panic("on purpose")
		time.Sleep(time.Hour)
	case "timeout":
		time.Sleep(time.Hour)
	case "kill", "kill of a cluster":
		kill()
	}
}

func TestBrokerEndsWithTheTestProcess(t *testing.T) {
	const log, request = `level=INFO msg="loaded logs"`, `client "app" to broker 1: ApiVersions v0`
	for name, want := range map[string][]string{
		"success":               {"PASS"},
		"failure":               {"Log of the broker:", log, request},
		"shared broker":         {log, request},
		"panic":                 {"panic: on purpose", log, request},
		"panic of a goroutine":  {"panic: on purpose"},
		"timeout":               {"test timed out", "TestOfAnApplication is about to time out"},
		"kill":                  nil,
		"kill of a cluster":     nil,
		"kill during the start": nil,
	} {
		name, want := name, want
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			data := t.TempDir()
			out := runApplication(t, name, data)
			for _, text := range want {
				if !strings.Contains(out, text) {
					t.Errorf("the output lacks %q:\n%s", text, out)
				}
			}
			if name == "success" && (strings.Contains(out, log) || strings.Contains(out, request)) {
				t.Errorf("a test that passes prints:\n%s", out)
			}
			if left, _ := os.ReadDir(data); len(left) > 0 && name != "kill during the start" {
				t.Errorf("the broker has left %v", left)
			}
		})
	}
}

// runApplication runs TestOfAnApplication, waits until the broker has exited too, and returns the test's output.
func runApplication(t *testing.T, name, data string) string {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	// The test process and the broker inherit one end of this pipe. The other end gets EOF when both have exited.
	exited, inherited, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer exited.Close()
	cmd := exec.Command(self, "-test.run=^TestOfAnApplication$", "-test.v", "-test.timeout=2m")
	if name == "timeout" {
		cmd.Args = append(cmd.Args, "-test.timeout=2s")
	}
	cmd.Env = append(os.Environ(), ending+"="+name, "TMPDIR="+data, "HOME="+t.TempDir())
	cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{inherited}, &syscall.SysProcAttr{Setpgid: true}
	out, err := cmd.CombinedOutput()
	inherited.Close()
	if wasKilled := strings.Contains(fmt.Sprint(err), "killed"); wasKilled != strings.HasPrefix(name, "kill") {
		t.Errorf("the test process has ended with %v:\n%s", err, out)
	}
	exited.SetReadDeadline(time.Now().Add(30 * time.Second))
	if _, err := io.ReadAll(exited); err != nil {
		syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		t.Errorf("the broker has outlived the test process: %v", err)
	}
	return string(out)
}
