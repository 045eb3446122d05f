//go:build long

package moves

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// jvm runs one of the programs in the folder java at one site. A line of its input names a file of properties, with which it starts
// its application. The next line stops that application, and so on. It replies to each line with "done". The process stays, because
// twenty starts of a JVM would take most of the test's time.
type jvm struct {
	t        *testing.T
	dir      string // its working directory, with its log
	commands io.Writer
	replies  chan struct{}
	ended    chan struct{}
}

func startJVM(t *testing.T, dir, classPath string, optionsMainAndArgs ...string) *jvm {
	check(t, os.MkdirAll(dir, 0o755))
	log, err := os.Create(filepath.Join(dir, "log"))
	check(t, err)
	defer log.Close()
	cmd := exec.Command("java", slices.Concat(peers.ToolJVM, []string{
		"-XX:-UsePerfData", "-Djava.io.tmpdir=" + dir, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
		"--add-opens=java.base/java.util=ALL-UNNAMED", "--add-opens=java.base/java.lang=ALL-UNNAMED", // for Flink
		"-cp", classPath}, optionsMainAndArgs)...)
	cmd.Dir, cmd.Stderr = dir, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	j := &jvm{t: t, dir: dir, replies: make(chan struct{}, 1), ended: make(chan struct{})}
	j.commands, err = cmd.StdinPipe()
	check(t, err)
	output, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	go func() {
		defer close(j.ended)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			if lines.Text() == "done" {
				j.replies <- struct{}{}
			}
		}
		cmd.Wait()
	}()
	t.Cleanup(func() {
		cmd.Process.Kill()
		<-j.ended
		if t.Failed() {
			t.Logf("the end of %s:\n%s", log.Name(), endOfFile(log.Name()))
		}
	})
	return j
}

// start starts the application with the settings of all the maps.
func (j *jvm) start(settings ...map[string]string) {
	path := filepath.Join(j.dir, "application.properties")
	writeProperties(j.t, path, settings...)
	j.send(path)
}

// stop stops the application, and returns when it has closed its clients.
func (j *jvm) stop() { j.send("") }

func (j *jvm) send(line string) {
	fmt.Fprintln(j.commands, line)
	select {
	case <-j.replies:
	case <-j.ended:
		j.checkRuns()
	case <-time.After(*waitTimeout):
		j.t.Fatalf("the JVM in %s has not replied", j.dir)
	}
}

func (j *jvm) checkRuns() {
	select {
	case <-j.ended:
		j.t.Fatalf("the JVM in %s has ended", j.dir)
	default:
	}
}

func writeProperties(t *testing.T, path string, settings ...map[string]string) {
	var text strings.Builder
	for _, part := range settings {
		for _, key := range slices.Sorted(maps.Keys(part)) {
			fmt.Fprintf(&text, "%s=%s\n", key, part[key])
		}
	}
	check(t, os.WriteFile(path, []byte(text.String()), 0o600))
}

func withPrefix(prefix string, settings map[string]string) map[string]string {
	prefixed := map[string]string{}
	for key, value := range settings {
		prefixed[prefix+key] = value
	}
	return prefixed
}

func endOfFile(path string) string {
	data, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	return string(data[max(0, len(data)-3000):])
}
