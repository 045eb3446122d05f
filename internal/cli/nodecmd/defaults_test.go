package nodecmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
)

var defaultsSeed = flag.Uint64("defaults-seed", 0, "the seed of the tests of safe defaults; a new one unless it is given")

func newDefaultsRand(t *testing.T) *rand.Rand {
	seed := *defaultsSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed: -defaults-seed %d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

const testSecret = "barnabas.cluster.secret=the secret of the cluster of a test"

// newUnchosenNode returns a node of a quorum whose settings choose no replicas and no minimum.
func newUnchosenNode(t *testing.T, id int, roles string, voters []string) *watched {
	settings := testkit.QuorumNode(id, roles, voters, testSecret)
	return newWatched(t, slices.DeleteFunc(settings, func(s string) bool { return strings.Contains(s, "replica") })...)
}

func TestDefaultsStaySafeOnRaft(t *testing.T) {
	t.Parallel()
	r, voters := newDefaultsRand(t), []string{peers.HoldAddress(t)}
	brokers := []*watched{newUnchosenNode(t, 2, "broker", voters), newUnchosenNode(t, 3, "broker", voters)}
	if r.IntN(2) == 0 {
		brokers = slices.Insert(brokers, 0, newUnchosenNode(t, 1, "broker,controller", voters))
	} else {
		startWatched(t, newUnchosenNode(t, 1, "controller", voters))
		brokers = append(brokers, newUnchosenNode(t, 4, "broker", voters))
		r.Shuffle(len(brokers), func(i, j int) { brokers[i], brokers[j] = brokers[j], brokers[i] })
	}
	checkDefaultsStaySafe(t, r, brokers)
}

// defaultsRun creates and changes topics through the first broker, which always runs.
type defaultsRun struct {
	t     *testing.T
	r     *rand.Rand
	first *watched
	admin *kadm.Client

	mu     sync.Mutex
	topics []string
}

// checkDefaultsStaySafe starts three brokers one after another, and stops one for a while. In each state it creates topics in each way,
// and changes their settings, without leaving a choice of replicas or of a minimum.
func checkDefaultsStaySafe(t *testing.T, r *rand.Rand, brokers []*watched) {
	d := &defaultsRun{t: t, r: r, first: brokers[0], topics: []string{"declared"}}
	for _, b := range brokers {
		b.options = append(b.options, "barnabas.apply.files="+d.declare("declared"), "offsets.topic.num.partitions=2")
	}
	startWatched(t, d.first)
	d.admin = kadm.NewClient(d.first.client())
	d.awaitTopic("declared")
	ctx, stopWriter := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	defer writing.Wait()
	defer stopWriter()
	writer := d.first.client(kgo.DisableIdempotentWrite(), kgo.RecordRetries(1), kgo.ProducerLinger(0), kgo.MetadataMinAge(100*time.Millisecond))
	writing.Go(func() { d.write(ctx, writer) })

	d.createAndChange()
	_ = d.admin.FindGroupCoordinators(t.Context(), "g") // the offsets get their topic now, or when there are enough brokers
	startWatched(t, brokers[1])
	if r.IntN(2) == 0 {
		d.createAndChange()
	}
	startWatched(t, brokers[2])
	d.createAndChange()
	d.awaitSafety()

	down := brokers[1+r.IntN(2)]
	down.stop()
	d.createAndChange()
	startWatched(t, down)
	d.awaitSafety()
}

// declare returns a file for apply with one topic.
func (d *defaultsRun) declare(topic string) string {
	path := filepath.Join(d.t.TempDir(), "topics.yaml")
	d.must(os.WriteFile(path, []byte("topics: [{name: "+topic+", partitions: 2}]"), 0o600))
	return path
}

func (d *defaultsRun) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *defaultsRun) image() *metadata.Image { return d.first.server.Store().Image() }

func (d *defaultsRun) awaitTopic(name string) {
	testkit.Eventually(d.t, "the topic "+name, func() bool { return d.image().Topic(name) != nil }, testkit.Within(2*time.Minute))
}

func (d *defaultsRun) createAndChange() {
	ctx := d.t.Context()
	creations := []func(topic string){
		func(topic string) { d.first.command(0, "topic create "+topic+" -p 2") },
		func(topic string) { d.first.command(0, "apply -f "+d.declare(topic)+" --execute") },
		func(topic string) {
			_, err := d.admin.CreateTopic(ctx, 2, -1, map[string]*string{metadata.MinISRKey: new("1")}, topic)
			d.must(err)
			d.awaitTopic(topic)
			d.first.command(0, "config delete topic "+topic+" min.insync.replicas")
		},
		func(topic string) {
			req := kmsg.NewPtrMetadataRequest()
			req.Topics, req.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: &topic}}, true
			_, err := req.RequestWith(ctx, d.first.client())
			d.must(err)
		},
	}
	changes := []func(topic string){
		func(topic string) {
			results, err := d.admin.AlterTopicConfigsState(ctx, []kadm.AlterConfig{{Name: "segment.ms", Value: new("86400000")}}, topic)
			d.must(err)
			d.must(results[0].Err)
		},
		func(topic string) { d.first.command(0, "config delete topic "+topic+" min.insync.replicas") },
		func(topic string) {
			d.first.command(0, "config set topic "+topic+" min.insync.replicas=1")
			d.first.command(0, "apply -f "+d.declare(topic)+" --prune --prefix "+topic+" --execute")
		},
		func(string) {
			d.first.command(0, "config set cluster min.insync.replicas=1")
			d.first.command(0, "config delete cluster min.insync.replicas")
		},
	}
	for _, i := range d.r.Perm(len(creations)) {
		topic := fmt.Sprintf("topic%02d", len(d.topics))
		creations[i](topic)
		d.awaitTopic(topic)
		d.mu.Lock()
		d.topics = append(d.topics, topic)
		d.mu.Unlock()
	}
	for _, i := range d.r.Perm(len(changes)) {
		changes[i](d.topics[d.r.IntN(len(d.topics))])
	}
}

// write reports each write that is rejected for too few replicas, while its topic grows or has two replicas in sync.
func (d *defaultsRun) write(ctx context.Context, client *kgo.Client) {
	mustAccept := func(topic string) bool {
		t := d.image().Topic(topic)
		return t.FewestReplicas() < 3 || !slices.ContainsFunc(t.Partitions, func(p *metadata.Partition) bool { return len(p.ISR) < 2 })
	}
	for i := 0; ctx.Err() == nil; i++ {
		d.mu.Lock()
		topic := d.topics[i%len(d.topics)]
		d.mu.Unlock()
		before := mustAccept(topic)
		err := client.ProduceSync(ctx, &kgo.Record{Topic: topic, Key: fmt.Append(nil, i)}).FirstErr()
		if (errors.Is(err, kerr.NotEnoughReplicas) || errors.Is(err, kerr.NotEnoughReplicasAfterAppend)) && before && mustAccept(topic) {
			d.t.Errorf("a write to %s fails: %v", topic, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// awaitSafety waits until each topic has three replicas in sync, and the minimum 2 as a default.
func (d *defaultsRun) awaitSafety() {
	d.t.Helper()
	topics := append(slices.Clone(d.topics), metadata.OffsetsTopic)
	testkit.Eventually(d.t, "three replicas and a minimum of 2", func() error {
		described, err := d.admin.DescribeTopicConfigs(d.t.Context(), topics...)
		if err != nil {
			return err
		}
		for _, r := range described {
			t := d.image().Topic(r.Name)
			if t == nil || r.Err != nil {
				return fmt.Errorf("%s is missing: %w", r.Name, r.Err)
			}
			for _, p := range t.Partitions {
				if len(p.Replicas) != 3 || len(p.ISR) != 3 || p.IsReassigning() {
					return fmt.Errorf("%s has the partition %+v", r.Name, p)
				}
			}
			c := r.Configs[slices.IndexFunc(r.Configs, func(c kadm.Config) bool { return c.Key == metadata.MinISRKey })]
			if c.MaybeValue() != "2" || c.Source != kmsg.ConfigSourceDefaultConfig {
				return fmt.Errorf("%s has the minimum %s from %s", r.Name, c.MaybeValue(), c.Source)
			}
		}
		return nil
	}, testkit.Within(3*time.Minute), testkit.Every(100*time.Millisecond))
}
