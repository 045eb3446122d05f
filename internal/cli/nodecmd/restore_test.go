package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore/s3store"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// site is three nodes with an object store.
type site struct {
	t                *testing.T
	files            [3]string
	broker, registry string
	nodes            [3]*node.Node
	environ          []string // if it is set, the nodes start as in a container
}

func newSite(t *testing.T, shared string) *site {
	s := &site{t: t}
	voters := []string{peers.HoldAddress(t), peers.HoldAddress(t), peers.HoldAddress(t)}
	for i := range s.files {
		dir := t.TempDir()
		s.files[i], s.broker, s.registry = filepath.Join(dir, "server.properties"), peers.HoldAddress(t), peers.HoldAddress(t)
		own := testkit.QuorumNode(i+1, "broker,controller", voters, "log.dirs="+filepath.Join(dir, "data"),
			"barnabas.http.listeners=HTTP://"+s.registry, "listeners=PLAINTEXT://"+s.broker+",CONTROLLER://"+voters[i])
		s.must(os.WriteFile(s.files[i], fmt.Appendf(nil, `%s
barnabas.cluster.secret=the secret of the cluster of a test
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
controlled.shutdown.enable=false
share.coordinator.state.topic.num.partitions=1
offsets.topic.num.partitions=2
transaction.state.log.num.partitions=1
group.initial.rebalance.delay.ms=0
remote.log.manager.task.interval.ms=200
barnabas.remote.storage.copy.interval.ms=200
barnabas.remote.storage.snapshot.interval.ms=300
barnabas.remote.storage.checkpoint.interval.ms=300
barnabas.remote.storage.verify.delay.ms=100
barnabas.remote.storage.delete.delay.ms=1000
%s`, strings.Join(own, "\n"), shared), 0o600))
	}
	t.Cleanup(s.stop)
	return s
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) config(i int) *config.Config {
	c, err := config.Load(config.Options{File: s.files[i], SecureListeners: true, MapEnvironment: s.environ != nil, Environ: s.environ})
	s.must(err)
	return c
}

// start returns when all replicas are in sync.
func (s *site) start() {
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	s.t.Cleanup(cancel)
	var errs [3]error
	var starting sync.WaitGroup
	for i := range s.nodes {
		c := s.config(i)
		s.must(formatForContainer(c))
		starting.Go(func() {
			s.nodes[i], errs[i] = node.Open(ctx, node.Options{Config: c, Extensions: extensions.All{}, NoSync: true})
		})
	}
	starting.Wait()
	s.must(errors.Join(errs[:]...))
	testkit.Eventually(s.t, "all replicas", func() bool {
		return !slices.ContainsFunc(slices.Collect(s.image().Topics()), func(t *metadata.Topic) bool {
			return slices.ContainsFunc(t.Partitions, func(p *metadata.Partition) bool { return len(p.ISR) < len(p.Replicas) })
		})
	}, testkit.Within(2*time.Minute), testkit.Every(50*time.Millisecond))
}

func (s *site) image() *metadata.Image { return s.nodes[2].Store().Image() }

func (s *site) stop() {
	var stopping sync.WaitGroup
	for _, n := range s.nodes {
		if n != nil {
			stopping.Go(func() { n.Close(context.Background()) })
		}
	}
	stopping.Wait()
}

func (s *site) client(opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(s.broker), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(50*time.Millisecond))...)
	s.must(err)
	s.t.Cleanup(c.Close)
	return c
}

// restore runs the command on the second node, which would not found a cluster by itself.
func (s *site) restore(flags ...string) (output string, code int) {
	var out strings.Builder
	args, streams := append([]string{"cluster", "restore", s.files[1]}, flags...), cli.Streams{Stdout: &out, Stderr: &out, Getenv: os.Getenv}
	code = cli.Run(args, streams, Commands(args, streams, "test")...)
	return out.String(), code
}

// awaitOutput repeats a command until it succeeds and prints a text.
func (s *site) awaitOutput(text, line string) {
	testkit.Eventually(s.t, line, func() error {
		var out strings.Builder
		code := cli.Run(strings.Fields(line+" -b "+s.broker), cli.Streams{Stdout: &out, Stderr: &out, Getenv: os.Getenv})
		if code != 0 || !strings.Contains(out.String(), text) {
			return errors.New(out.String())
		}
		return nil
	}, testkit.Within(2*time.Minute), testkit.Every(200*time.Millisecond))
}

// values returns the committed records of a partition.
func (s *site) values(topic string, partition int32) (values []string) {
	c := s.client()
	testkit.Eventually(s.t, "the records of "+topic, func() bool {
		ends, err := kadm.NewClient(c).ListEndOffsets(s.t.Context(), topic)
		end, found := ends.Lookup(topic, partition)
		values = nil
		return err == nil && found && end.Err == nil && nil == records.Read(s.t.Context(), c, []records.Range{{Topic: topic, Partition: partition, End: end.Offset}},
			records.ReadOptions{Committed: true, Timeout: time.Second}, func(read []*kgo.Record) error {
				for _, r := range read {
					values = append(values, string(r.Value))
				}
				return nil
			})
	}, testkit.Within(2*time.Minute), testkit.Every(50*time.Millisecond))
	return values
}

// postSchema registers a schema or looks it up, and waits until it has the id 1.
func (s *site) postSchema(path string) {
	testkit.Eventually(s.t, "the schema", func() bool {
		resp, err := http.Post("http://"+s.registry+path, "application/json", strings.NewReader(`{"schema":"\"string\""}`))
		s.must(err)
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return strings.Contains(string(body), `"id":1`)
	}, testkit.Within(2*time.Minute), testkit.Every(50*time.Millisecond))
}

// fill creates one of all that a restore brings back, and leaves a transaction open.
func (s *site) fill() {
	ctx, c := s.t.Context(), s.client()
	admin := kadm.NewClient(c)
	for topic, configs := range map[string]map[string]*string{"orders": {"remote.storage.enable": new("true")},
		"prices": {"cleanup.policy": new("compact")}, "plain": nil} {
		_, err := admin.CreateTopic(ctx, 3, 3, configs, topic)
		s.must(err)
	}
	_, err := admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "a password of a test"}})
	s.must(err)
	_, err = admin.CreateACLs(ctx, kadm.NewACLs().Allow("User:alice").Topics("orders").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead))
	s.must(err)
	s.postSchema("/subjects/orders-value/versions")
	s.must(c.ProduceSync(ctx, &kgo.Record{Topic: "plain"}).FirstErr())
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, 5, 0)
	offsets.AddOffset("orders", 1, 1<<40, 0)
	offsets.AddOffset("plain", 0, 1, 0)
	testkit.Eventually(s.t, "the commit", func() bool { return admin.CommitAllOffsets(ctx, "billing", offsets) == nil },
		testkit.Within(2*time.Minute), testkit.Every(50*time.Millisecond))

	s.awaitOutput("", "group reset-offsets workers --share -t plain --to-latest -x")

	// An open transaction holds back the backup of committed offsets.
	testkit.Eventually(s.t, "the backup of the commit", func() bool {
		ends, err := admin.ListEndOffsets(ctx, metadata.OffsetsTopic, metadata.ShareStateTopic)
		hasAll := err == nil && ends.Error() == nil
		ends.Each(func(end kadm.ListedOffset) {
			image := s.image()
			l := image.RemoteLog(metadata.PartitionID{TopicID: image.Topic(end.Topic).ID, Partition: end.Partition})
			hasAll = hasAll && l.EndOffset() >= end.Offset
		})
		return hasAll
	}, testkit.Within(2*time.Minute), testkit.Every(50*time.Millisecond))
	open := s.client(kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Minute))
	s.must(open.BeginTransaction())
	s.must(open.ProduceSync(ctx, &kgo.Record{Topic: "prices", Key: []byte("a"), Value: []byte("open")}).FirstErr())
	s.must(c.ProduceSync(ctx, &kgo.Record{Topic: "prices", Key: []byte("b"), Value: []byte("kept")}).FirstErr())
}

// hasCheckpointOfAll reports whether the store has all that fill has made, and some records of each partition of orders.
func (s *site) hasCheckpointOfAll() bool {
	r, err := node.NewRestore(s.t.Context(), s.config(0), s3store.Open)
	s.must(err)
	contents, err := r.Inspect(s.t.Context())
	ends, listErr := kadm.NewClient(s.client()).ListEndOffsets(s.t.Context(), "orders", "prices",
		metadata.OffsetsTopic, metadata.ShareStateTopic, metadata.SchemasTopic)
	hasAll := errors.Join(err, listErr, ends.Error()) == nil
	ends.Each(func(end kadm.ListedOffset) {
		if end.Topic == "orders" {
			end.Offset = 30
		}
		if hasAll {
			l := contents.Image.RemoteLog(metadata.PartitionID{TopicID: s.image().Topic(end.Topic).ID, Partition: end.Partition})
			hasAll = l.EndOffset() >= end.Offset
		}
	})
	return hasAll
}

// stopUnderLoad returns the times at which the records of orders were acknowledged. Each has its offset as its value.
func (s *site) stopUnderLoad() (acknowledged [3][]time.Time) {
	c := s.client()
	var producing sync.WaitGroup
	for p := range acknowledged {
		producing.Go(func() {
			for c.ProduceSync(s.t.Context(), &kgo.Record{Topic: "orders", Partition: int32(p), Value: fmt.Append(nil, len(acknowledged[p]))}).FirstErr() == nil {
				acknowledged[p] = append(acknowledged[p], time.Now())
			}
		})
	}
	time.Sleep(2 * time.Second) // the command states its bound in whole seconds
	testkit.Eventually(s.t, "a checkpoint", s.hasCheckpointOfAll, testkit.Within(2*time.Minute), testkit.Every(50*time.Millisecond))
	s.stop()
	c.Close()
	producing.Wait()
	return acknowledged
}

func TestClusterComesBackFromItsStore(t *testing.T) {
	for _, hasKey := range []bool{false, true} {
		t.Run(fmt.Sprint("key=", hasKey), func(t *testing.T) {
			store, key := t.TempDir(), filepath.Join(t.TempDir(), "key")
			shared := "barnabas.remote.storage.url=file://" + store + "\n"
			keys.CreateFile(key)
			if hasKey {
				shared += "barnabas.encryption=true\nbarnabas.encryption.key.file=" + key
			}
			old, restored := newSite(t, shared), newSite(t, shared)
			if !hasKey { // containers keep their variables after a restore
				old.environ = []string{"CLUSTER_ID=shop"}
				restored.environ = old.environ
			}
			old.start()
			if id := old.image().ClusterID(); (id == "shop") == hasKey {
				t.Fatalf("the new cluster has the id %s", id)
			}
			old.fill()
			acknowledged := old.stopUnderLoad()
			if out, code := restored.restore("--execute", "--override", "barnabas.remote.storage.checkpoint.interval.ms=600000"); code == 0 ||
				!strings.Contains(out, "may still run") {
				t.Fatalf("beside a living cluster: %s", out)
			}
			if out, code := old.restore("--execute", "--take-over"); code == 0 || !strings.Contains(out, "is not empty") {
				t.Fatalf("over the data of a node: %s", out)
			}
			if plan, _ := restored.restore("--take-over"); !strings.Contains(plan, `"billing" is beyond`) || !strings.Contains(plan, `"workers" is beyond`) {
				t.Errorf("the plan lacks a group: %s", plan)
			}
			out, code := restored.restore("--execute", "--take-over")
			t.Log(out)
			if code != 0 || strings.Contains(out, "MISSING") == hasKey {
				t.FailNow()
			}
			if out, code := newSite(t, shared).restore("--execute"); code == 0 || !strings.Contains(out, "a restore has been made") {
				t.Fatalf("on a second node: %s", out)
			}
			restored.start()
			restored.checkRecords(out, acknowledged)
			restored.awaitOutput("total lag 1", "group describe workers")
			restored.postSchema("/subjects/orders-value")
			if image := restored.image(); len(slices.Collect(image.ACLs())) != 1 || (len(slices.Collect(image.ScramCredentials())) == 1) != hasKey ||
				image.NextProducerID() <= old.image().NextProducerID() || image.ClusterID() == old.image().ClusterID() {
				t.Error("ACLs, users, producer ids or the cluster id are wrong")
			}
			if hasKey {
				restored.checkOldClusterDeletesNothing(old)
			}
		})
	}
}

func (s *site) checkRecords(plan string, acknowledged [3][]time.Time) {
	_, line, _ := strings.Cut(plan, "\norders")
	line, _, _ = strings.Cut(line, "\n")
	bound, err := time.Parse(time.RFC3339, line[strings.LastIndex(line, " ")+1:])
	s.must(err)
	for p, times := range acknowledged {
		values := s.values("orders", int32(p))
		s.t.Logf("orders-%d has %d of %d records", p, len(values), len(times))
		for offset, at := range times {
			if (offset < len(values) && values[offset] != fmt.Sprint(offset)) || (offset >= len(values) && at.Before(bound)) {
				s.t.Fatalf("offset %d from %v is wrong or missing", offset, at)
			}
		}
	}
	if values := s.values("prices", 0); !slices.Equal(values, []string{"kept"}) {
		s.t.Errorf("the compacted topic has %q", values)
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	defer cancel()
	s.must(s.client().ProduceSync(ctx, &kgo.Record{Topic: "orders", Partition: 1, Value: []byte("new")},
		&kgo.Record{Topic: "plain", Value: []byte("new")}).FirstErr())
	member := s.client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders", "plain"), kgo.DisableAutoCommit())
	for wanted := map[string]string{"orders0": "5", "orders1": "new", "plain0": "new"}; len(wanted) > 0; s.must(ctx.Err()) {
		member.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			name := fmt.Sprint(r.Topic, r.Partition)
			if value, isFirst := wanted[name]; isFirst && value != string(r.Value) {
				s.t.Errorf("the group goes on in %s with %q, not %q", name, r.Value, value)
			}
			delete(wanted, name)
		})
	}
}

func (s *site) checkOldClusterDeletesNothing(old *site) {
	old.start()
	_, err := kadm.NewClient(old.client()).DeleteTopic(s.t.Context(), "orders")
	s.must(err)
	before, round := old.image().BucketOwnership(), s.image().BucketOwnership().Round
	testkit.Eventually(s.t, "three sweeps", func() bool { return s.image().BucketOwnership().Round >= round+3 },
		testkit.Within(2*time.Minute), testkit.Every(50*time.Millisecond))
	if out, _ := s.restore(); strings.Contains(out, "lacks") || !strings.Contains(out, "\norders") || old.image().BucketOwnership().Revision != before.Revision {
		s.t.Errorf("the old cluster has worked in the store: %s", out)
	}
}
