package ledger

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// lastKey marks the end of each partition of the table.
const lastKey = "last"

// Librdkafka is a group that copies the input with librdkafka, whose epoch stays the same from one transaction to the next. Each
// transaction also commits offsets, and writes values and tombstones to a compacted table. Members abort, crash, exceed their
// timeout, and go on after they were fenced. The copy equals the input, also for a reader during the faults, and the table equals
// its model.
type Librdkafka struct {
	base
	input        *Input
	protocol     string
	topic, table string
	random       *rand.Rand

	stop    context.CancelFunc
	running sync.WaitGroup
	watched atomic.Int64 // records that the reader has seen
	newest  atomic.Int64 // when it has seen the last one, in Unix nanoseconds

	mu     sync.Mutex
	events map[string]int // the lines that members have printed
}

// NewLibrdkafka returns a ledger for a group of the classic or the consumer protocol.
func NewLibrdkafka(input *Input, protocol string, random *rand.Rand) *Librdkafka {
	topic := "librdkafka-" + protocol
	return &Librdkafka{input: input, protocol: protocol, topic: topic, table: topic + "-table", random: random, events: map[string]int{}}
}

// Start implements [Ledger].
func (l *Librdkafka) Start() error {
	c := l.input.c
	cache, err := peers.OpenCache(nil)
	if err != nil {
		return err
	}
	if err := errors.Join(c.CreateTopic(l.topic, partitionCount, nil), c.CreateTopic(l.table, partitionCount, nil)); err != nil {
		return err
	}
	if err := c.WaitFor("frequent compaction", l.compactOften); err != nil {
		return err
	}
	var ctx context.Context
	ctx, l.stop = context.WithCancel(c.Context())
	l.running.Go(func() {
		if err := l.watch(ctx); err != nil {
			c.Fail(err)
		}
	})
	for i := range memberCount {
		own := rand.New(rand.NewSource(l.random.Int63()))
		l.running.Go(func() {
			for ctx.Err() == nil {
				if err := l.member(ctx, cache, i, own.Int63()); err != nil && ctx.Err() == nil {
					c.Fail(err)
					return
				}
			}
		})
	}
	return nil
}

// compactOften makes tombstones and markers expire within one fault, in the table and in the topics of the coordinators.
func (l *Librdkafka) compactOften(ctx context.Context) error {
	admin := l.input.c.Admin
	if err := errors.Join(admin.FindGroupCoordinators(ctx, l.topic).Error(), admin.FindTxnCoordinators(ctx, l.topic).Error()); err != nil {
		return err
	}
	results, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{
		{Name: "cleanup.policy", Value: new("compact")}, {Name: "min.cleanable.dirty.ratio", Value: new("0.05")},
		{Name: "segment.ms", Value: new("5000")}, {Name: "delete.retention.ms", Value: new("5000")},
	}, l.table, "__consumer_offsets", "__transaction_state")
	for _, result := range results {
		err = errors.Join(err, result.Err)
	}
	return err
}

// member runs one process until it exits.
func (l *Librdkafka) member(ctx context.Context, cache *peers.Cache, number int, seed int64) error {
	packages, err := cache.Librdkafka()
	if err != nil {
		return err
	}
	id := fmt.Sprint(l.topic, "-", number)
	logFile, err := os.OpenFile(filepath.Join(l.input.c.Dir, id+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer logFile.Close()
	cmd := exec.CommandContext(ctx, "python3", filepath.Join(cache.Root, "tests/faults/internal/ledger/python/copier.py"),
		strings.Join(l.input.c.Addresses(), ","), l.protocol, id, words, l.topic, l.table, fmt.Sprint(seed))
	cmd.Env, cmd.Stderr = append(os.Environ(), "PYTHONPATH="+packages), logFile
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	for lines := bufio.NewScanner(output); lines.Scan(); {
		l.mu.Lock()
		l.events[lines.Text()]++
		l.mu.Unlock()
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("librdkafka has an unexpected error: %w; see %s", err, logFile.Name())
	}
	return nil
}

// watch reads the copy while it is written. The input gives its numbers to the partitions in turn.
func (l *Librdkafka) watch(ctx context.Context) error {
	client, err := kgo.NewClient(l.input.c.ClientOptions("reader-"+l.topic, kgo.ConsumeTopics(l.topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	if err != nil {
		return err
	}
	defer client.Close()
	var read [partitionCount]int
	for ctx.Err() == nil {
		for _, r := range client.PollFetches(ctx).Records() {
			want := read[r.Partition]*partitionCount + int(r.Partition)
			if !strings.HasSuffix(string(r.Value), fmt.Sprint(" ", want)) {
				return fmt.Errorf("%s-%d has %q at offset %d, and the next number is %d", l.topic, r.Partition, r.Value, r.Offset, want)
			}
			read[r.Partition]++
			l.watched.Add(1)
			l.newest.Store(time.Now().UnixNano())
		}
	}
	return nil
}

// Silent implements [Ledger].
func (l *Librdkafka) Silent(since time.Time) string {
	if l.newest.Load() > since.UnixNano() {
		return ""
	}
	return l.topic + " "
}

// Finish implements [Ledger].
func (l *Librdkafka) Finish() error {
	total := len(slices.Concat(l.input.records[:]...))
	err := l.input.c.WaitFor("the copy in "+l.topic, func(context.Context) error {
		if watched := l.watched.Load(); watched < int64(total) {
			return fmt.Errorf("%d of %d records can be read", watched, total)
		}
		return nil
	})
	l.stop()
	l.running.Wait()
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(l.input.c.ClientOptions(l.table)...)
	if err != nil {
		return err
	}
	defer client.Close()
	for partition := range int32(partitionCount) {
		client.Produce(context.Background(), &kgo.Record{Topic: l.table, Partition: partition, Key: []byte(lastKey), Value: []byte(lastKey)}, nil)
	}
	if err := flush(client); err != nil {
		return err
	}
	return l.ReadAgain()
}

// ReadAgain implements [Ledger].
func (l *Librdkafka) ReadAgain() error {
	return errors.Join(l.input.compareCopy(l.topic), l.compareTable())
}

// compareTable compares the table with its model: the numbers of the input share 600 keys, and two of seven delete theirs.
func (l *Librdkafka) compareTable() error {
	want, got := map[string]string{}, map[string]string{} // a deleted key is empty or missing
	for partition, values := range l.input.records {
		for i, value := range values {
			number := i*partitionCount + partition
			if number%7 < 2 {
				value = ""
			}
			want[fmt.Sprint(number%600)] = value
		}
	}
	left := partitionCount
	if err := readTopics(l.input.c, []string{l.table}, func(r *kgo.Record) error {
		got[string(r.Key)] = string(r.Value)
		if string(r.Key) == lastKey {
			left--
		}
		return nil
	}, missing(&left), kgo.FetchIsolationLevel(kgo.ReadCommitted())); err != nil {
		return err
	}
	for key, value := range want {
		if got[key] != value {
			return fmt.Errorf("%s has %q for key %s, and the input gives %q", l.table, got[key], key, value)
		}
	}
	return nil
}

// Topics implements [Ledger].
func (l *Librdkafka) Topics() map[string]int { return map[string]int{l.topic: partitionCount} }

func (l *Librdkafka) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var events []string
	for _, event := range slices.Sorted(maps.Keys(l.events)) {
		events = append(events, fmt.Sprint(event, " ", l.events[event]))
	}
	return fmt.Sprintf("copied by a %s group of librdkafka: %s", l.protocol, strings.Join(events, ", "))
}
