//go:build long

package mirror_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// application is one client library with a consumer for each group protocol and an idempotent producer, which all run through the
// move. For each line "FROM TO" of its input it makes a transactional producer. For each number it then writes NAME-iNUMBER with the
// first producer, and NAME-tNUMBER in a transaction, of which every third is aborted. It prints "written" after that, and
// "GROUP VALUE" for each record that it reads.
type application = io.Writer

var libraries = []string{"java", "librdkafka", "franz"}

// lines counts what the applications print.
type lines struct {
	mu     sync.Mutex
	counts map[string]int
}

func (l *lines) add(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts[line]++
}

func (l *lines) count(line string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts[line]
}

func startApplications(t *testing.T, cache *peers.Cache, address string, protocols []string, out *lines) application {
	classPath := must(cache.JavaStreams(peers.Apache44.Version(), "tests/compat/mirror/clients/Moving.java"))
	all := []io.Writer{startFranzGo(t, address, protocols, out)}
	for _, command := range [][]string{slices.Concat([]string{"java"}, peers.ToolJVM,
		[]string{"-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", classPath, "Moving"}), {"python3", "clients/moving.py"}} {
		cmd := exec.CommandContext(t.Context(), command[0], append(command[1:], address, strings.Join(protocols, ","))...)
		cmd.Env, cmd.Stderr = append(os.Environ(), "PYTHONPATH="+must(cache.Librdkafka())), t.Output()
		all = append(all, must(cmd.StdinPipe()))
		printed := bufio.NewScanner(must(cmd.StdoutPipe()))
		must(0, cmd.Start())
		t.Cleanup(func() { cmd.Wait() })
		go func() {
			for printed.Scan() {
				out.add(printed.Text())
			}
		}()
	}
	return io.MultiWriter(all...)
}

func connect(t *testing.T, address string, options ...kgo.Opt) *kgo.Client {
	client := must(kgo.NewClient(append(options, kgo.SeedBrokers(address), kgo.WithContext(t.Context()), kgo.MetadataMinAge(100*time.Millisecond))...))
	t.Cleanup(client.Close)
	return client
}

func consume(t *testing.T, address, name string, out *lines, options ...kgo.Opt) {
	client := connect(t, address,
		append(options, kgo.ConsumeTopics(topics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(500*time.Millisecond))...)
	go func() {
		for t.Context().Err() == nil {
			client.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { out.add(name + " " + string(r.Value)) })
		}
	}()
}

func startFranzGo(t *testing.T, address string, protocols []string, out *lines) application {
	for _, name := range protocols {
		options := []kgo.Opt{kgo.ConsumerGroup("franz-" + name), kgo.AutoCommitInterval(200 * time.Millisecond)}
		if name == "consumer" {
			options = append(options, kgo.ServerSideBalancer())
		}
		consume(t, address, "franz-"+name, out, options...)
	}
	in, commands := io.Pipe()
	t.Cleanup(func() { commands.Close() })
	ctx, idempotent := t.Context(), connect(t, address)
	go func() {
		for from, to := 0, 0; ; out.add("written") {
			if _, err := fmt.Fscanln(in, &from, &to); err != nil {
				return
			}
			transactional := connect(t, address, kgo.TransactionalID("franz"))
			for i := from; i < to; i++ {
				err := errors.Join(
					idempotent.ProduceSync(ctx, &kgo.Record{Topic: topics[1], Key: fmt.Append(nil, i%5), Value: fmt.Append(nil, "franz-i", i)}).FirstErr(),
					transactional.BeginTransaction(),
					transactional.ProduceSync(ctx, &kgo.Record{Topic: topics[0], Key: fmt.Append(nil, i), Value: fmt.Append(nil, "franz-t", i)}).FirstErr(),
					transactional.EndTransaction(ctx, i%3 != 0))
				if err != nil && ctx.Err() == nil {
					t.Error(err)
				}
			}
		}
	}()
	return commands
}
