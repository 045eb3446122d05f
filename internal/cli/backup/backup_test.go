package backup

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, b *brokertest.Broker, opts ...kgo.Opt) *Cluster {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(b.Address()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return time.Millisecond }))...)
	must(t, err)
	t.Cleanup(client.Close)
	return &Cluster{Client: client, Timeout: time.Minute, Registry: func() (*sr.Client, error) { return nil, nil }}
}

func create(t *testing.T, c *Cluster, name string, partitions int32, settings map[string]string) {
	t.Helper()
	must(t, c.createTopic(t.Context(), &Topic{Name: name, Partitions: partitions, Replicas: 1}, settings))
}

func save(t *testing.T, c *Cluster, topics ...string) *os.Root {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "backup")
	_, _, err := Save(t.Context(), c, dir, SaveOptions{Topics: topics})
	must(t, err)
	root, err := os.OpenRoot(dir)
	must(t, err)
	t.Cleanup(func() { root.Close() })
	return root
}

func offsetsOf(t *testing.T, c *Cluster, name string) []Offset {
	t.Helper()
	topic := &Topic{Name: name}
	lacks, _ := c.readOffsets(t.Context(), []*Topic{topic})
	must(t, IncompleteError("the test lacks", lacks))
	must(t, c.addEndsTo(t.Context(), []*Topic{topic})[0])
	return topic.Offsets
}

// readAll returns the records of a topic, ordered by partition and offset.
func readAll(t *testing.T, c *Cluster, topic string) (all []*kgo.Record) {
	t.Helper()
	ranges, err := c.stableOffsetRanges(t.Context(), topic)
	must(t, err)
	must(t, c.readRecords(t.Context(), ranges, records.ReadOptions{Committed: true}, func(r *kgo.Record) error {
		all = append(all, r)
		return nil
	}))
	slices.SortStableFunc(all, func(a, b *kgo.Record) int { return int(a.Partition - b.Partition) })
	return all
}

// afterResponse is a hook that runs once, before the client sees a response of one API.
type afterResponse struct {
	key kmsg.Key

	mu sync.Mutex
	do func()
}

func (a *afterResponse) arm(do func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.do = do
}

func (a *afterResponse) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if key == int16(a.key) && a.do != nil {
		a.do()
		a.do = nil
	}
}

// Keys are written again after the first fetch, and compaction removes their old records before the reader comes to them.
func TestCompactionDuringAReadLosesNoKey(t *testing.T) {
	const keys = 3000
	for name, transfer := range map[string]func(t *testing.T, source, target *Cluster, compactDuringRead func()) *Plan{
		"backup": func(t *testing.T, source, target *Cluster, compactDuringRead func()) *Plan {
			compactDuringRead()
			plan, err := PlanRestore(t.Context(), target, save(t, source, "accounts"), RestoreOptions{})
			must(t, err)
			return plan
		},
		"copy": func(t *testing.T, source, target *Cluster, compactDuringRead func()) *Plan {
			plan, err := PlanCopy(t.Context(), source, target, CopyOptions{Topics: []string{"accounts"}, Max: -1, Replicas: -1})
			must(t, err)
			compactDuringRead()
			return plan
		},
	} {
		t.Run(name, func(t *testing.T) {
			broker := brokertest.Start(t, "log.cleaner.backoff.ms=20")
			hook := &afterResponse{key: kmsg.Fetch}
			source, writer, target := connect(t, broker, kgo.WithHooks(hook)), connect(t, broker), connect(t, brokertest.Start(t))
			create(t, writer, "accounts", 1, map[string]string{"cleanup.policy": "compact", "segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0"})
			write := func(first, end int) error {
				var batch []*kgo.Record
				for i := first; i < end; i++ {
					batch = append(batch, &kgo.Record{Topic: "accounts", Key: fmt.Append(nil, i), Value: make([]byte, 1000)})
				}
				return writer.Client.ProduceSync(t.Context(), batch...).FirstErr()
			}
			must(t, write(0, keys))
			compact := func() {
				if err := write(2000, keys+1500); err != nil { // the new keys close the segments
					t.Error(err)
					return
				}
				err := testkit.Poll(t.Context(), "compaction", func() error {
					var remains error
					err := writer.readRecords(t.Context(), []records.Range{{Topic: "accounts", Start: 2000, End: 2001}}, records.ReadOptions{FixedEnd: true},
						func(*kgo.Record) error { remains = errors.New("offset 2000 still has a record"); return nil })
					if err != nil {
						return testkit.Permanent(err)
					}
					return remains
				}, testkit.Within(2*time.Minute))
				if err != nil {
					t.Error(err)
				}
			}
			_, err := transfer(t, source, target, func() { hook.arm(compact) }).Execute(t.Context())
			must(t, err)
			found := map[string]bool{}
			for _, r := range readAll(t, target, "accounts") {
				found[string(r.Key)] = true
			}
			for i := range keys {
				if !found[fmt.Sprint(i)] {
					t.Fatalf("the key %d is missing; the target has %d keys", i, len(found))
				}
			}
		})
	}
}

// The target rejects batches, and loses responses to batches that it has written. The restore is run until it succeeds.
func TestInterruptedRestoreLosesAndDoublesNoRecord(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	source := connect(t, brokertest.Start(t), kgo.ProducerBatchMaxBytes(1500))
	create(t, source, "orders", 3, map[string]string{"max.message.bytes": "2000", "message.timestamp.before.max.ms": "3600000"})
	var batch []*kgo.Record
	for i := range 600 {
		batch = append(batch, &kgo.Record{Topic: "orders", Partition: random.Int32N(3), Value: []byte(strings.Repeat("x", 100*(i%3))), // many are equal
			Headers: []kgo.RecordHeader{{Key: "\xff"}}})
	}
	must(t, source.Client.ProduceSync(t.Context(), batch...).FirstErr())
	_, err := source.commitOffsets(t.Context(), "orders", []Offset{{Group: "billing", Partition: 1, Offset: 50, Metadata: "note"}})
	must(t, err)
	dir := save(t, source, "orders")

	broker := brokertest.Start(t)
	target := connect(t, broker)
	broker.AddRule(brokertest.Rule{API: "Produce", Count: 1, Delay: time.Millisecond})
	broker.AddRule(brokertest.Rule{API: "Produce", Count: 1, Error: "INVALID_RECORD"})
	broker.AddRule(brokertest.Rule{API: "Produce", Count: 6, Probability: 0.15, Seed: seed, Error: "INVALID_RECORD"})
	broker.AddRule(brokertest.Rule{API: "Produce", Count: 3, Probability: 0.1, Seed: seed + 1, Error: "INVALID_RECORD", After: true})
	broker.AddRule(brokertest.Rule{API: "Produce", Count: 3, Probability: 0.1, Seed: seed + 2, Cut: true, After: true})
	broker.AddRule(brokertest.Rule{API: "OffsetCommit", Count: 1, Error: "GROUP_AUTHORIZATION_FAILED"})
	runs := 0
	for isDone := false; !isDone; runs++ {
		target = connect(t, broker) // as a new process, it has no cached metadata
		plan, err := PlanRestore(t.Context(), target, dir, RestoreOptions{})
		must(t, err)
		_, err = plan.Execute(t.Context())
		isDone = err == nil
		if runs > 12 {
			t.Fatal(err)
		}
	}
	state := func(c *Cluster) string {
		var b strings.Builder
		for _, r := range readAll(t, c, "orders") {
			fmt.Fprintln(&b, r.Partition, r.Offset, r.Timestamp.UnixMilli(), len(r.Value), r.Headers)
		}
		settings, err := c.topicSettings(t.Context(), "orders", nil)
		must(t, err)
		return fmt.Sprint(offsetsOf(t, c, "orders"), settings, b.String())
	}
	if got, want := state(target), state(source); got != want || runs < 3 {
		t.Errorf("after %d runs the target has\n%s\nand the source\n%s", runs, got, want)
	}
}

// The producers of a deleted topic go on as soon as it exists.
func TestRestoredGroupSkipsNoRecordsOfOtherProducers(t *testing.T) {
	broker, hook := brokertest.Start(t), &afterResponse{key: kmsg.InitProducerID}
	source, target, producer := connect(t, brokertest.Start(t)), connect(t, broker, kgo.WithHooks(hook)), connect(t, broker)
	create(t, source, "orders", 1, nil)
	create(t, source, "payments", 1, nil)
	must(t, source.Client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}, &kgo.Record{Topic: "orders"}).FirstErr())
	_, err := source.commitOffsets(t.Context(), "orders", []Offset{{Group: "billing", Offset: 2}})
	must(t, err)
	plan, err := PlanRestore(t.Context(), target, save(t, source, "orders"), RestoreOptions{})
	must(t, err)
	hook.arm(func() {
		if err := producer.Client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
			t.Error(err)
		}
	})
	done, err := plan.Execute(t.Context())
	if err == nil || !strings.Contains(err.Error(), "at the same time") || len(done.Topics) != 2 {
		t.Errorf("the restore of %d topics ended with %v", len(done.Topics), err)
	}
	if offsets := offsetsOf(t, target, "orders"); !slices.Equal(offsets, []Offset{{Group: "billing"}}) {
		t.Errorf("offsets %v", offsets)
	}
}

func TestSecondOfTwoPlannedRestoresWritesNothing(t *testing.T) {
	source, target := connect(t, brokertest.Start(t)), connect(t, brokertest.Start(t))
	for _, c := range []*Cluster{source, target} {
		create(t, c, "orders", 1, nil)
	}
	must(t, source.Client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	dir := save(t, source, "orders")
	first, err := PlanRestore(t.Context(), target, dir, RestoreOptions{})
	must(t, err)
	second, err := PlanRestore(t.Context(), target, dir, RestoreOptions{})
	must(t, err)
	_, err = first.Execute(t.Context())
	must(t, err)
	_, err = second.Execute(t.Context())
	if n := len(readAll(t, target, "orders")); err == nil || n != 1 {
		t.Errorf("the second restore ended with %v, and the topic has %d records", err, n)
	}
}

func TestOnlyCompactionExplainsAGapInARestoredTopic(t *testing.T) {
	source := []string{"a=1", "b=1", "a=2", "c=", "d=1"} // c= is a tombstone
	for _, tt := range []struct {
		target      string // the offsets that it has
		isCompacted bool
		want        bool
	}{
		{"01234", false, true},
		{"1234", true, true},
		{"124", true, true},
		{"1234", false, false},
		{"0234", true, false}, // b is lost
		{"134", true, false},  // a is lost
		{"0123", true, false}, // the last offset holds something else
	} {
		record := func(offset int) *kgo.Record {
			key, value, _ := strings.Cut(source[offset], "=")
			r := &kgo.Record{Key: []byte(key), Offset: int64(offset)}
			if value != "" {
				r.Value = []byte(value)
			}
			return r
		}
		c := newPrefixCheck(int64(len(source)), true)
		for _, digit := range tt.target {
			c.addTarget(record(int(digit - '0')))
		}
		for offset := range source {
			c.addSource(record(offset))
		}
		if got := c.matches(tt.isCompacted); got != tt.want {
			t.Errorf("%+v: %v", tt, got)
		}
	}
}

func TestRestoreDoesNotShortenTheRetentionOfOtherRecords(t *testing.T) {
	source, target := connect(t, brokertest.Start(t)), connect(t, brokertest.Start(t, "log.retention.hours=168"))
	create(t, target, "empty", 1, nil)
	write := func(topic string, settings map[string]string) {
		create(t, target, topic, 1, settings)
		must(t, target.Client.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr())
	}
	plan := func(retentionMs string) error {
		must(t, source.setBrokerDefaults(t.Context(), map[string]string{"log.retention.ms": retentionMs}, false))
		_, err := PlanRestore(t.Context(), target, save(t, source), RestoreOptions{})
		return err
	}
	write("own", map[string]string{"retention.ms": "-1"})
	must(t, plan("1000"))
	write("orders", nil)
	must(t, plan("-1"))
	must(t, plan("999999999999"))
	if err := plan("1000"); err == nil || !strings.Contains(err.Error(), "records of orders") {
		t.Errorf("the plan ended with %v", err)
	}
}

func TestRestoreSetsTenantRulesAfterTheTopicsThatBreakThem(t *testing.T) {
	source, target := connect(t, brokertest.Start(t)), connect(t, brokertest.Start(t))
	create(t, source, "shop.old", 2, nil)
	must(t, source.setBrokerDefaults(t.Context(), map[string]string{tenant.RulesKey: "shop. max.partitions=1"}, false))
	plan, err := PlanRestore(t.Context(), target, save(t, source), RestoreOptions{})
	must(t, err)
	_, err = plan.Execute(t.Context())
	must(t, err)
	if _, err := target.admin().CreateTopic(t.Context(), 1, 1, nil, "shop.new"); err == nil || !strings.Contains(err.Error(), "POLICY_VIOLATION") {
		t.Errorf("the target has no rules: %v", err)
	}
}

// The default of max.message.bytes is 12 bytes above the least segment.bytes, and a broker rejects a batch above that.
func TestBatchesFitTheSegmentsOfTheTarget(t *testing.T) {
	topic := &transfer{settings: map[string]string{maxMessageBytes: "1048588", "segment.bytes": "1048576"}}
	if size := topic.maxBatchBytes(); size != 1048576 {
		t.Errorf("a batch may have %d bytes", size)
	}
}

// No client can have this principal or this user, so the commands would reject them as new entries.
func TestRestoreAcceptsEntriesWithoutAnEffect(t *testing.T) {
	settings := []string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"}
	source, target := connect(t, brokertest.Start(t, settings...)), connect(t, brokertest.Start(t, settings...))
	acls := []ACL{{ResourceType: "Topic", ResourceName: "pay.*", PatternType: "Literal", Principal: "user:ann", Permission: "Allow", Operation: "Read", Host: "*"}}
	must(t, source.createACLs(t.Context(), acls))
	quota := Quota{Entity: map[string]*string{"user": new("User:ann")}, Values: map[string]float64{"producer_byte_rate": 9}}
	must(t, source.setQuotas(t.Context(), []Quota{quota}, false))
	plan, err := PlanRestore(t.Context(), target, save(t, source), RestoreOptions{})
	must(t, err)
	_, err = plan.Execute(t.Context())
	must(t, err)
	var restored ClusterConfig
	_, err = restored.read(t.Context(), target)
	must(t, err)
	if !slices.Equal(restored.ACLs, acls) || len(restored.Quotas) != 1 || *restored.Quotas[0].Entity["user"] != "User:ann" {
		t.Errorf("the target has %+v", restored)
	}
}
