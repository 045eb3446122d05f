//go:build peers

// Package tiering has real clients read a tiered partition across the border between the object store and the disk.
package tiering

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const (
	topic       = "tiered"
	recordCount = 240
	beginning   = -2 // in place of a time
	committed   = "read_committed"
)

// partition is a tiered partition and what was written to it.
type partition struct {
	ctx     context.Context
	cache   *peers.Cache
	addr    string
	records []*kgo.Record
	aborted map[int64]bool // by offset
}

func TestClientsReadAcrossBorder(t *testing.T) {
	p := startBroker(t)
	p.write(t)
	border := p.awaitBorder(t)
	times := []int64{beginning}
	for _, i := range []int{1, border / 2, border - 1, border, recordCount - 5} {
		times = append(times, p.records[i].Timestamp.UnixMilli()-int64(i%2))
	}
	// Each reader returns the lines of the records from each time to the end.
	for name, read := range map[string]func(*testing.T, string, []int64) string{"Java": p.readWithJava,
		"librdkafka": p.readWithKcat, "franz-go": p.readWithFranzGo} {
		for _, isolation := range []string{committed, "read_uncommitted"} {
			t.Run(name+"/"+isolation, func(t *testing.T) {
				got, want := strings.Split(read(t, isolation, times), "\n"), strings.Split(p.expected(isolation, times), "\n")
				for i := range min(len(got), len(want)) { // both end with an empty line
					if got[i] != want[i] {
						t.Fatalf("line %d is %.40q, want %.40q", i, got[i], want[i])
					}
				}
			})
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startBroker(t *testing.T) *partition {
	cache := peers.CacheFor(t)
	config, err := cache.TieringSettings(peers.Barnabas, t.TempDir())
	check(t, err)
	keyFile := filepath.Join(t.TempDir(), "key")
	_, err = keys.CreateFile(keyFile)
	check(t, err)
	config["barnabas.encryption.key.file"] = keyFile
	broker := cluster.Start(t, cluster.Options{Brokers: 1, Standalone: true, Config: config}).Nodes()[0]
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	t.Cleanup(cancel)
	return &partition{ctx: ctx, cache: cache, addr: broker.Addr, aborted: map[int64]bool{}}
}

func (p *partition) client(t *testing.T, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(p.addr), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	check(t, err)
	t.Cleanup(client.Close)
	return client
}

// write has four producers take turns. Two have one transaction each that spans all objects and the border, of which the first is
// aborted. The others abort every other of their transactions, which span a few objects or a part of one.
func (p *partition) write(t *testing.T) {
	_, err := kadm.NewClient(p.client(t)).CreateTopic(p.ctx, 1, 1,
		map[string]*string{"remote.storage.enable": new("true"), "segment.bytes": new("4096"), "local.retention.bytes": new("20000")}, topic)
	check(t, err)
	producers := []struct {
		length  int // of its transactions
		commits bool
		client  *kgo.Client
		open    []int64
	}{{length: recordCount / 4}, {length: 10}, {length: 2}, {length: recordCount / 4, commits: true}}
	first := time.Now().Add(30 * time.Minute) // later than the markers, which a search by time finds too
	for i := range recordCount {
		w := &producers[i%len(producers)]
		if w.client == nil {
			w.client = p.client(t, kgo.TransactionalID(fmt.Sprint("producer-", i)), kgo.TransactionTimeout(10*time.Minute))
		}
		if w.open == nil {
			check(t, w.client.BeginTransaction())
		}
		r := &kgo.Record{Topic: topic, Value: fmt.Append(nil, i, strings.Repeat("x", 200)), Timestamp: first.Add(time.Duration(i) * time.Second)}
		check(t, w.client.ProduceSync(p.ctx, r).FirstErr())
		p.records, p.aborted[r.Offset] = append(p.records, r), !w.commits
		if w.open = append(w.open, r.Offset); len(w.open) == w.length {
			check(t, w.client.EndTransaction(p.ctx, kgo.TransactionEndTry(w.commits)))
			w.open, w.commits = nil, !w.commits
		}
	}
}

// awaitBorder waits until most records have left the disk, and returns the index of the first local one.
func (p *partition) awaitBorder(t *testing.T) int {
	admin := kadm.NewClient(p.client(t))
	var border int
	testkit.Eventually(t, "the deletion of local segments", func() bool {
		starts, err := admin.ListLocalLogStartOffsets(p.ctx, topic)
		check(t, err)
		border = slices.IndexFunc(p.records, func(r *kgo.Record) bool { return r.Offset >= starts[topic][0].Offset })
		return border > recordCount*5/8
	}, testkit.Within(8*time.Minute))
	t.Logf("%d of %d records are only in the object store", border, recordCount)
	return border
}

func line(r *kgo.Record) string {
	return fmt.Sprintf("%d %d %s\n", r.Offset, r.Timestamp.UnixMilli(), r.Value)
}

func (p *partition) expected(isolation string, times []int64) string {
	var out strings.Builder
	for _, from := range times {
		for _, r := range p.records {
			if r.Timestamp.UnixMilli() >= from && (isolation != committed || !p.aborted[r.Offset]) {
				out.WriteString(line(r))
			}
		}
	}
	return out.String()
}

func (p *partition) run(t *testing.T, program string, args ...string) string {
	var said strings.Builder
	cmd := exec.CommandContext(p.ctx, program, args...)
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", program, err, &said)
	}
	return string(out)
}

func (p *partition) readWithJava(t *testing.T, isolation string, times []int64) string {
	classPath, err := p.cache.JavaStreams(peers.Apache44.Version(), "tests/compat/tiering/testdata/ReadFromTimes.java")
	check(t, err)
	args := slices.Concat(peers.ToolJVM, []string{"-cp", classPath, "ReadFromTimes", p.addr, topic, isolation})
	for _, from := range times {
		args = append(args, fmt.Sprint(from))
	}
	return p.run(t, "java", args...)
}

func (p *partition) readWithKcat(t *testing.T, isolation string, times []int64) (out string) {
	kcat, err := p.cache.Kcat()
	check(t, err)
	for _, from := range times {
		start := fmt.Sprint("s@", from)
		if from == beginning {
			start = "beginning"
		}
		out += p.run(t, kcat, "-C", "-e", "-b", p.addr, "-t", topic, "-o", start, "-f", "%o %T %s\n",
			"-X", "isolation.level="+isolation, "-X", "fetch.wait.max.ms=50")
	}
	return out
}

// readWithFranzGo fetches less than an object at a time.
func (p *partition) readWithFranzGo(t *testing.T, isolation string, times []int64) string {
	var out strings.Builder
	for _, from := range times {
		start, level := kgo.NewOffset().AfterMilli(from), kgo.ReadUncommitted()
		if from == beginning {
			start = kgo.NewOffset().AtStart()
		}
		if isolation == committed {
			level = kgo.ReadCommitted()
		}
		client := p.client(t, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(start), kgo.FetchIsolationLevel(level), kgo.FetchMaxPartitionBytes(1000))
		for last := int64(-1); last < p.records[recordCount-1].Offset; {
			fetches := client.PollFetches(p.ctx)
			check(t, fetches.Err())
			for _, r := range fetches.Records() {
				last = r.Offset
				out.WriteString(line(r))
			}
		}
	}
	return out.String()
}
