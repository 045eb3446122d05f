package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// wire is a hook that counts requests and the bytes of their responses. It can hold responses back, as a long link does.
type wire struct {
	mu       sync.Mutex
	requests map[kmsg.Key]int
	received map[kmsg.Key]int
	held     map[kmsg.Key]context.Context
	release  map[kmsg.Key]context.CancelFunc
}

// overlapping is how many requests a held API needs in flight.
const overlapping = 4

// reset clears the counts. The responses of the given APIs then wait until several of their requests are in flight.
func (w *wire) reset(t *testing.T, held ...kmsg.Key) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.requests, w.received = map[kmsg.Key]int{}, map[kmsg.Key]int{}
	w.held, w.release = map[kmsg.Key]context.Context{}, map[kmsg.Key]context.CancelFunc{}
	for _, key := range held {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second)
		w.held[key], w.release[key] = ctx, cancel
		t.Cleanup(func() {
			if ctx.Err() == context.DeadlineExceeded {
				t.Errorf("each %s has waited for the response to the one before", key.Name())
			}
		})
	}
}

func (w *wire) OnBrokerWrite(_ kgo.BrokerMetadata, number int16, _ int, _, _ time.Duration, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	key := kmsg.Key(number)
	w.requests[key]++
	if w.release[key] != nil && w.requests[key] == overlapping {
		w.release[key]()
	}
}

func (w *wire) OnBrokerRead(_ kgo.BrokerMetadata, number int16, bytes int, _, _ time.Duration, _ error) {
	w.mu.Lock()
	w.received[kmsg.Key(number)] += bytes
	held := w.held[kmsg.Key(number)]
	w.mu.Unlock()
	if held != nil {
		<-held.Done()
	}
}

func (w *wire) count(key kmsg.Key) (requests, bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.requests[key], w.received[key]
}

func connectWithWire(t *testing.T, b *brokertest.Broker) (*Cluster, *wire) {
	w := new(wire)
	w.reset(t)
	return connect(t, b, kgo.WithHooks(w), kgo.RequestTimeoutOverhead(time.Minute)), w
}

func TestSmallTopicsShareTheirRoundTrips(t *testing.T) {
	t.Parallel()
	const topics, sets = 70, 2
	b := brokertest.Start(t)
	source, toSource := connectWithWire(t, b)
	var declared []brokertest.Topic
	var written []*kgo.Record
	var committed kadm.Offsets
	for n := range topics {
		name := fmt.Sprint("orders-", n)
		declared = append(declared, brokertest.Topic{Name: name, Partitions: 1})
		written = append(written, &kgo.Record{Topic: name, Value: []byte(name)}, &kgo.Record{Topic: name, Key: []byte{}})
		committed.Add(kadm.Offset{Topic: name, At: int64(n % 3), LeaderEpoch: -1})
	}
	b.CreateTopics(declared...)
	must(t, source.Client.ProduceSync(t.Context(), written...).FirstErr())
	must(t, source.admin().CommitAllOffsets(t.Context(), "all", committed))

	checkReads := func(what string) {
		t.Helper()
		for _, key := range []kmsg.Key{kmsg.Metadata, kmsg.ListOffsets, kmsg.OffsetFetch, kmsg.Fetch} {
			if sent, _ := toSource.count(key); sent > topics/2 {
				t.Errorf("%s of %d topics sends %s %d times", what, topics, key.Name(), sent)
			}
		}
	}
	execute := func(plan *Plan, target *Cluster, toTarget *wire) {
		t.Helper()
		// A broker takes these requests one after another, and each costs it a round trip to the controller, also as a mere check.
		checks, _ := toTarget.count(kmsg.CreateTopics)
		toTarget.reset(t, kmsg.Produce)
		done, err := plan.Execute(t.Context())
		must(t, err)
		if creations, _ := toTarget.count(kmsg.CreateTopics); checks != sets || creations != sets {
			t.Errorf("%d sets of topics are checked with %d requests, and created with %d", sets, checks, creations)
		}
		if len(done.Topics) != topics || slices.ContainsFunc(done.Topics, func(r TopicReport) bool { return r.Records != 2 || r.Groups != 1 }) {
			t.Errorf("the report is %+v", done.Topics)
		}
		fetched, err := target.admin().FetchOffsets(t.Context(), "all")
		must(t, err)
		for n, topic := range declared {
			got := readAll(t, target, topic.Name)
			if len(got) != 2 || string(got[0].Value) != topic.Name || got[0].Key != nil || got[1].Key == nil || got[1].Value != nil {
				t.Errorf("%s has %v", topic.Name, got)
			}
			if o, isCommitted := fetched.Lookup(topic.Name, 0); !isCommitted || o.At != int64(n%3) {
				t.Errorf("the offset in %s is %+v", topic.Name, o)
			}
		}
	}

	toSource.reset(t)
	dir := save(t, source, "orders-*")
	checkReads("a backup")
	target, toTarget := connectWithWire(t, brokertest.Start(t))
	plan, err := PlanRestore(t.Context(), target, dir, RestoreOptions{})
	must(t, err)
	execute(plan, target, toTarget)

	// A second run asks for the group's offset in each topic. It must not get those of all topics each time.
	toTarget.reset(t)
	_, err = PlanRestore(t.Context(), target, dir, RestoreOptions{})
	must(t, err)
	if _, bytes := toTarget.count(kmsg.OffsetFetch); bytes > topics*200 {
		t.Errorf("a second restore reads %d bytes for %d offsets", bytes, topics)
	}

	toSource.reset(t)
	target, toTarget = connectWithWire(t, brokertest.Start(t))
	plan, err = PlanCopy(t.Context(), source, target, CopyOptions{Topics: []string{"orders-*"}, Max: -1, Groups: true, Replicas: -1})
	must(t, err)
	execute(plan, target, toTarget)
	checkReads("a copy")
}

func TestUnreadableTopicCostsNoFetchForEachPartition(t *testing.T) {
	t.Parallel()
	const partitions = 20
	b := brokertest.Start(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true")
	source, toSource := connectWithWire(t, b)
	b.CreateTopics(brokertest.Topic{Name: "denied", Partitions: partitions}, brokertest.Topic{Name: "open", Partitions: 1})
	written := []*kgo.Record{{Topic: "open"}}
	for p := range int32(partitions) {
		written = append(written, &kgo.Record{Topic: "denied", Partition: p})
	}
	must(t, source.Client.ProduceSync(t.Context(), written...).FirstErr())
	all := ACL{ResourceType: "Topic", ResourceName: "denied", PatternType: "Literal", Principal: "User:*", Permission: "Allow", Operation: "All", Host: "*"}
	read := all
	read.Permission, read.Operation = "Deny", "Read"
	must(t, source.createACLs(t.Context(), []ACL{all, read}))
	dir := filepath.Join(t.TempDir(), "backup")
	m, _, err := Save(t.Context(), source, dir, SaveOptions{Topics: []string{"denied", "open"}})
	must(t, err)
	open := m.Topics[slices.IndexFunc(m.Topics, func(t Topic) bool { return t.Name == "open" })]
	_, err = os.Stat(filepath.Join(dir, open.File))
	if err != nil || open.Records != 1 || len(m.Lacks) != partitions {
		t.Errorf("the backup has %+v, and %d lacks: %v", open, len(m.Lacks), err)
	}
	if fetches, _ := toSource.count(kmsg.Fetch); fetches > partitions/4 {
		t.Errorf("%d fetches for %d partitions", fetches, partitions)
	}
}

// Each fetch is a round trip, and a copy reads its records twice.
func TestCopyOfOnePartitionNeedsNoFetchForEachMegabyte(t *testing.T) {
	t.Parallel()
	const halfMegabytes = 28
	b := brokertest.Start(t)
	source, toSource := connectWithWire(t, b)
	source.Timeout = time.Hour // so that no fetch counts as slow
	b.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1})
	for range halfMegabytes {
		must(t, source.Client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: make([]byte, 500_000)}).FirstErr())
	}
	plan, err := PlanCopy(t.Context(), source, connect(t, brokertest.Start(t)), CopyOptions{Topics: []string{"orders"}, Max: -1, Replicas: -1})
	must(t, err)
	done, err := plan.Execute(t.Context())
	must(t, err)
	if fetches, _ := toSource.count(kmsg.Fetch); fetches > 2*4 || done.Topics[0].Records != halfMegabytes {
		t.Errorf("%d fetches for %d records", fetches, done.Topics[0].Records)
	}
}

func TestTopicThatCannotBeCreatedLeavesTheOthersInTheReport(t *testing.T) {
	t.Parallel()
	const topics = 40 // more than are written at once
	source, target := startSmall(t), connect(t, startSmall(t))
	var declared []brokertest.Topic
	for n := range topics {
		declared = append(declared, brokertest.Topic{Name: fmt.Sprintf("orders-%02d", n), Partitions: 1})
	}
	source.CreateTopics(declared...)
	plan, err := planners["backup"](t, connect(t, source), target)
	must(t, err)
	create(t, target, "orders-00", 1, nil)
	done, err := plan.Execute(t.Context())
	if !errors.Is(err, kerr.TopicAlreadyExists) || done.IsComplete {
		t.Errorf("the restore ends with %v", err)
	}
	there, err := target.metadata(t.Context())
	must(t, err)
	reported := []string{"orders-00"}
	for _, topic := range done.Topics {
		if topic.Created {
			reported = append(reported, topic.Topic)
		}
	}
	if present := nonInternalTopics(there.Topics); !slices.Equal(reported, present) {
		t.Errorf("the target has %v, and the report explains %v", present, reported)
	}
}
