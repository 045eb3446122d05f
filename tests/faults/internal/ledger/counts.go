package ledger

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

const (
	streamsVersion  = "4.4.0"
	instanceCount   = 2
	counts          = "counts"
	instanceMinLife = 10 * time.Second // of which a part is its start
)

// Counts is a Kafka Streams application that counts the words of the input with exactly_once_v2, and whose instances are killed. Every count
// comes once and in order.
type Counts struct {
	base
	input    *Input
	protocol string
	random   *rand.Rand

	running, calm  context.Context // instances are killed until calm is over
	stop, endKills context.CancelFunc
	instances      sync.WaitGroup
	classPath      string
	crashes        atomic.Int64
	newest         atomic.Int64 // when a committed count was last read, in Unix nanoseconds
}

// NewCounts returns a ledger for Kafka Streams with the classic or the streams group protocol.
func NewCounts(input *Input, protocol string, random *rand.Rand) *Counts {
	return &Counts{input: input, protocol: protocol, random: random}
}

// InstallCounts compiles the application, and returns its class path.
func InstallCounts(cache *peers.Cache) (string, error) {
	return cache.JavaStreams(streamsVersion, "tests/faults/internal/ledger/java/WordCount.java")
}

// Start implements [Ledger].
func (l *Counts) Start() error {
	cache, err := peers.OpenCache(nil)
	if err != nil {
		return err
	}
	if l.classPath, err = InstallCounts(cache); err != nil {
		return err
	}
	if err := l.input.c.CreateTopic(counts, partitionCount, nil); err != nil {
		return err
	}
	l.running, l.stop = context.WithCancel(l.input.c.Context())
	l.calm, l.endKills = context.WithCancel(l.input.c.Context())
	if l.input.c.Planned {
		l.endKills()
		if err := l.watch(); err != nil {
			return err
		}
	}
	for i := range instanceCount {
		own := rand.New(rand.NewSource(l.random.Int63()))
		l.instances.Go(func() {
			for l.running.Err() == nil {
				if err := l.instance(i, own); err != nil {
					l.input.c.Fail(err)
					return
				}
			}
		})
	}
	return nil
}

// watch notes when counts are committed, for as long as the application runs.
func (l *Counts) watch() error {
	client, err := kgo.NewClient(l.input.c.ClientOptions("reader-"+counts, kgo.ConsumeTopics(counts), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	if err != nil {
		return err
	}
	l.instances.Go(func() {
		defer client.Close()
		for l.running.Err() == nil {
			if client.PollFetches(l.running).NumRecords() > 0 {
				l.newest.Store(time.Now().UnixNano())
			}
		}
	})
	return nil
}

// Silent implements [Ledger]. Instances that are killed may be silent for long.
func (l *Counts) Silent(since time.Time) string {
	if !l.input.c.Planned || l.newest.Load() > since.UnixNano() {
		return ""
	}
	return counts + " "
}

// Finish implements [Ledger].
func (l *Counts) Finish() error {
	l.endKills()
	defer l.instances.Wait()
	defer l.stop()
	return l.compare()
}

// ReadAgain implements [Ledger].
func (l *Counts) ReadAgain() error { return l.compare() }

func (l *Counts) compare() error {
	want, got, left := map[string]int{}, map[string]int{}, 0
	for _, list := range l.input.records {
		left += len(list)
		for _, value := range list {
			word, _, _ := strings.Cut(value, " ")
			want[word]++
		}
	}
	return readTopics(l.input.c, []string{counts}, func(r *kgo.Record) error {
		left--
		word := string(r.Key)
		got[word]++
		if count, _ := strconv.Atoi(string(r.Value)); count != got[word] || count > want[word] {
			return fmt.Errorf("%s: offset %d of partition %d says that %s has come %s times, after %d, and it has come %d times",
				counts, r.Offset, r.Partition, word, r.Value, got[word]-1, want[word])
		}
		return nil
	}, missing(&left), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
}

// instance runs the application until it is killed.
func (l *Counts) instance(number int, random *rand.Rand) error {
	dir := filepath.Join(l.input.c.Dir, fmt.Sprint("streams-", number))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.CommandContext(l.running, "java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=info",
		"-Dorg.slf4j.simpleLogger.showDateTime=true", "-cp", l.classPath, "WordCount", strings.Join(l.input.c.Addresses(), ","), l.protocol, dir, words, counts)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	killed := make(chan struct{})
	kill := time.AfterFunc(instanceMinLife+time.Duration(random.Int63n(int64(50*time.Second))), func() {
		if l.calm.Err() == nil {
			l.crashes.Add(1)
			close(killed)
			cmd.Process.Kill()
		}
	})
	defer kill.Stop()
	err = cmd.Wait()
	select {
	case <-killed:
		return nil
	default:
	}
	if l.running.Err() != nil {
		return nil
	}
	return fmt.Errorf("the Streams application has ended by itself: %w; see %s", err, log.Name())
}

// Topics implements [Ledger].
func (l *Counts) Topics() map[string]int { return map[string]int{counts: partitionCount} }

func (l *Counts) String() string {
	return fmt.Sprintf("counted by Kafka Streams, %s protocol: %d crashes of instances", l.protocol, l.crashes.Load())
}
