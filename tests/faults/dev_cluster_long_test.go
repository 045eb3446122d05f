//go:build long

package faults

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// freeBase returns a port p for which p to p+2, p+100 to p+102 and p+200 to p+202 are free.
func freeBase(t *testing.T) int {
	for range 100 {
		base, free := 20000+rand.IntN(10000), true
		for _, p := range []int{0, 1, 2, 100, 101, 102, 200, 201, 202} {
			l, err := net.Listen("tcp", fmt.Sprintf("localhost:%d", base+p))
			if err != nil {
				free = false
				break
			}
			l.Close()
		}
		if free {
			return base
		}
	}
	t.Fatal("no free ports")
	return 0
}

// lines collects what a program prints, for others to wait for.
type lines struct {
	mu   sync.Mutex
	seen []string
}

func (l *lines) read(r io.Reader) {
	s := bufio.NewScanner(r)
	for s.Scan() {
		l.mu.Lock()
		l.seen = append(l.seen, s.Text())
		l.mu.Unlock()
	}
}

func (l *lines) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.seen)
}

// waitFor returns the first line that has text in it.
func (l *lines) waitFor(t *testing.T, text string) string {
	t.Helper()
	var found string
	testkit.Eventually(t, fmt.Sprintf("a line with %q", text), func() error {
		all := l.all()
		for _, line := range all {
			if strings.Contains(line, text) {
				found = line
				return nil
			}
		}
		return fmt.Errorf("the output ends with:\n%s", strings.Join(all[max(0, len(all)-20):], "\n"))
	}, testkit.Within(2*time.Minute), testkit.Every(50*time.Millisecond))
	return found
}

func start(t *testing.T, output *lines, program string, args ...string) (*exec.Cmd, io.WriteCloser) {
	t.Helper()
	cmd := exec.Command(program, args...)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	r, w := io.Pipe()
	cmd.Stdout, cmd.Stderr = w, w
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go output.read(r)
	t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		cmd.Wait()
		w.Close()
	})
	return cmd, in
}

// What make cluster starts serves kcat and a consumer group of the Java client through the loss and the return of each broker in turn.
func TestDevClusterServesThroughTheLossOfEachBroker(t *testing.T) {
	tools.Need(t, "java", "mvn", "kcat")
	cache := peers.CacheFor(t)
	program, err := cache.Barnabas()
	if err != nil {
		t.Fatal(err)
	}
	jars, err := cache.Jars("4.4.0")
	if err != nil {
		t.Fatal(err)
	}
	classPath, err := cache.ToolClassPath(jars)
	if err != nil {
		t.Fatal(err)
	}
	dir, base := t.TempDir(), freeBase(t)
	bootstrap := fmt.Sprintf("localhost:%d,localhost:%d,localhost:%d", base, base+1, base+2)
	cluster := &lines{}
	start(t, cluster, program, "dev-cluster", "-dir", dir, "-port", fmt.Sprint(base))
	cluster.waitFor(t, "brokers run on this machine")
	if out, err := exec.Command(program, "topic", "create", "orders", "-p", "6", "--bootstrap-server", bootstrap).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	consumed, produced := &lines{}, &lines{}
	sent := 0
	t.Cleanup(func() {
		if t.Failed() {
			for _, args := range [][]string{{"cluster", "status"}, {"topic", "describe", "orders"}, {"group", "describe", "readers"}} {
				out, _ := exec.Command(program, append(args, "--bootstrap-server", bootstrap, "--timeout", "20s")...).CombinedOutput()
				t.Logf("%v\n%s", args, out)
			}
			t.Logf("%d sent; kcat:\n%s", sent, strings.Join(produced.all(), "\n"))
		}
	})
	start(t, consumed, "java", slices.Concat(peers.ToolJVM, []string{"-cp", classPath, "org.apache.kafka.tools.consumer.ConsoleConsumer",
		"--bootstrap-server", bootstrap, "--topic", "orders", "--group", "readers", "--from-beginning"})...)
	producer, in := start(t, produced, "kcat", "-b", bootstrap, "-t", "orders", "-P", "-X", "acks=all", "-X", "enable.idempotence=true", "-X", "linger.ms=5")
	send := func(d time.Duration) {
		for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
			fmt.Fprintf(in, "order %d.\n", sent)
			sent++
		}
		fmt.Fprintln(in, strings.Repeat("-", 2048)) // kcat 1.7 reads blocks, and sends nothing of one before it is full
	}
	send(time.Second)
	consumed.waitFor(t, "order 0.")
	for id := 1; id <= 3; id++ {
		file := filepath.Join(dir, fmt.Sprintf("broker-%d.properties", id))
		if out, err := exec.Command("pkill", "-KILL", "-f", "start "+file).CombinedOutput(); err != nil {
			t.Fatalf("kill broker %d: %v %s", id, err, out)
		}
		_, again, _ := strings.Cut(cluster.waitFor(t, fmt.Sprintf("Broker %d has exited. Start it again:", id)), "again: ")
		first := sent
		send(3 * time.Second)
		consumed.waitFor(t, fmt.Sprintf("order %d.", first)) // without the broker
		restarted := &lines{}
		command := strings.Fields(again)
		start(t, restarted, command[0], command[1:]...)
		restarted.waitFor(t, "Kafka Server started")
		first = sent
		send(time.Second)
		consumed.waitFor(t, fmt.Sprintf("order %d.", first))
		if out, err := exec.Command(program, "cluster", "status", "--wait", "1m", "--bootstrap-server", bootstrap).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	in.Close()
	if err := producer.Wait(); err != nil {
		t.Errorf("kcat: %v\n%s", err, strings.Join(produced.all(), "\n"))
	}
	consumed.waitFor(t, fmt.Sprintf("order %d.", sent-1))
	time.Sleep(time.Second) // other partitions
	got := map[string]bool{}
	for _, line := range consumed.all() {
		got[line] = true
	}
	for i := range sent {
		if !got[fmt.Sprintf("order %d.", i)] {
			t.Errorf("order %d of %d is lost", i, sent)
		}
	}
}
