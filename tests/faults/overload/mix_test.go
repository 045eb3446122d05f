//go:build peers

package overload

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

// targetCodec is the codec of a topic that compresses anew.
type targetCodec struct {
	settings   map[string]string
	plainBytes int // how much a group of producers writes to it; a slow codec gets less
}

var targetCodecs = []targetCodec{
	{map[string]string{"compression.type": "gzip"}, 60 << 20},
	{map[string]string{"compression.type": "snappy"}, 100 << 20},
	{map[string]string{"compression.type": "lz4"}, 100 << 20},
	{map[string]string{"compression.type": "zstd"}, 100 << 20},
	{map[string]string{"compression.type": "zstd", "compression.zstd.level": "12"}, 6 << 20},
	{map[string]string{"compression.type": "uncompressed"}, 40 << 20},
}

// run is one seed. Only the test's goroutine uses random.
type run struct {
	t        *testing.T
	ctx      context.Context // ends with the first failure
	fail     context.CancelCauseFunc
	random   *rand.Rand
	limitMiB int
	began    time.Time

	tls      *tls.Config // of clients; nil without TLS
	isTiered bool
	target   targetCodec

	cluster    *cluster.Cluster
	containers [2]*container
	unwatch    [2]func() // ends the watch of a broker that runs
}

func pick[T any](r *run, choices ...T) T { return choices[r.random.IntN(len(choices))] }

// scaled returns an amount for 256 MiB, and half as much again for each further 256 MiB.
func (r *run) scaled(amount int) int { return amount * (256 + r.limitMiB) / 512 }

// must ends the test after an error. If a broker was killed, that is the cause of all other errors.
func (r *run) must(err error) {
	r.t.Helper()
	if cause := context.Cause(r.ctx); cause != nil {
		err = cause
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// runMix runs a random mix of ordinary work against two brokers with a small memory limit. No broker may be killed for its memory,
// also not when it starts again after a kill, or when it catches up.
//
// The seed chooses TLS, encryption, tiering, the codecs, the sizes of batches, the numbers of clients and the moment of the kill. Each
// third seed runs the brokers with GOMAXPROCS=64. The amount of work is fixed, so a slow machine only takes longer.
//
// Broker 1 has the metadata, and leads all partitions at first.
func runMix(t *testing.T, limitMiB int, seed uint64) {
	r := &run{t: t, random: rand.New(rand.NewPCG(seed, 0)), limitMiB: limitMiB, began: time.Now()}
	r.ctx, r.fail = context.WithCancelCause(t.Context())
	r.start(seed%3 == 0)
	first, second := r.cluster.Nodes()[0], r.cluster.Nodes()[1]

	// Broker 2 is stopped while the history is written, so that it has to catch up later.
	r.unwatch[1]()
	r.must(second.Stop(cluster.WaitTimeout))
	r.burst(nil, r.produce(archiveTopic, mixPartitions, pick(r, protocol.CodecGzip, protocol.CodecSnappy, protocol.CodecLZ4), pick(r, 1<<20, 3<<20), 1<<30),
		r.produce(tieredTopic, 3*mixPartitions, protocol.CodecNone, 1<<20, 1<<30))
	r.burst(nil, r.randomWork(), r.randomWork(), r.randomWork())

	// The uploads of that history, the catching up and the clients now compete for the memory.
	if r.isTiered {
		changed, err := r.cluster.Admin.AlterTopicConfigs(r.ctx, []kadm.AlterConfig{{Name: "remote.storage.enable", Value: new("true")},
			{Name: "local.retention.ms", Value: new("1000")}}, tieredTopic)
		r.must(err)
		r.must(changed[0].Err)
	}
	r.startNode(second)
	r.burst(nil, r.randomWork(), r.randomWork(), r.randomWork())

	// The clients whose requests the kill interrupts all retry at the new process.
	victim := pick(r, first, first, second)
	r.burst(func() {
		r.unwatch[victim.ID-1]()
		victim.Kill()
		r.startNode(victim)
	}, r.randomWork(), r.randomWork(), r.randomWork())

	r.must(r.cluster.WaitForReplicas())
	if r.isTiered {
		r.must(r.cluster.WaitFor("the uploads and their verification", func(context.Context) error {
			if files := first.Partitions(fmt.Sprintf("%s-*/%020d.log", tieredTopic, 0)); len(files) > 0 {
				return fmt.Errorf("%d first segments are still on the disk", len(files))
			}
			return nil
		}))
	}
	r.burst(nil, r.fetch(tieredTopic, r.scaled(40), 11), r.randomWork())
}

// start starts the brokers, and creates the topics.
func (r *run) start(hasManyProcessors bool) {
	dir, isEncrypted := workdir.New(r.t), pick(r, false, true)
	r.isTiered, r.target = pick(r, false, true, true), pick(r, targetCodecs...)
	settings := map[string]string{"message.max.bytes": "8000000", "log.cleaner.backoff.ms": "500", "log.retention.check.interval.ms": "500",
		"log.initial.task.delay.ms": "0", "log.segment.delete.delay.ms": "0"}
	if r.isTiered {
		bucket := filepath.Join(dir, "bucket")
		r.must(os.Mkdir(bucket, 0o700))
		maps.Copy(settings, map[string]string{"barnabas.remote.storage.url": "file://" + bucket, "remote.log.manager.task.interval.ms": "300",
			"barnabas.remote.storage.copy.interval.ms": "1000", "barnabas.remote.storage.verify.delay.ms": "1000"})
	}
	if pick(r, false, true) {
		maps.Copy(settings, r.issueCertificate(dir))
	}
	r.t.Logf("TLS %v, encryption %v, tiering %v, 64 processors %v, %v", r.tls != nil, isEncrypted, r.isTiered, hasManyProcessors, r.target.settings)
	for i := range r.containers {
		r.containers[i] = newContainer(r.t, int64(r.limitMiB)<<20)
	}
	r.cluster = cluster.NewForTest(r.t, cluster.Options{Dir: dir, Brokers: 2, Voters: 1, Program: *program, SparePorts: 1, Encrypted: isEncrypted,
		Config: settings, Configure: func(n *cluster.Node, options *peers.BrokerOptions) error {
			r.containers[n.ID-1].confine(options)
			if hasManyProcessors {
				options.Env = append(options.Env, "GOMAXPROCS=64")
			}
			if r.tls == nil {
				options.Config["barnabas.console.listener"] = "HTTP://" + n.SpareAddress(0)
				return nil
			}
			options.Config["listeners"] += ",SSL://" + n.SpareAddress(0)
			options.Config["advertised.listeners"] += ",SSL://" + n.SpareAddress(0)
			options.Config["listener.security.protocol.map"] += ",SSL:SSL"
			return nil
		}})
	for _, n := range r.cluster.Nodes() {
		r.startNode(n)
	}
	r.must(r.cluster.Connect())
	r.createTopics()
}

// issueCertificate returns the settings of the brokers for TLS, and prepares the clients.
func (r *run) issueCertificate(dir string) map[string]string {
	ca, err := tlsconf.NewDevCA("test CA", nil)
	r.must(err)
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: []string{"127.0.0.1"}, Server: true, Validity: 24 * time.Hour})
	r.must(err)
	file := filepath.Join(dir, "server.pem")
	r.must(os.WriteFile(file, pair.Joined(), 0o600))
	r.tls = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	r.tls.RootCAs.AppendCertsFromPEM(ca.Certificate())
	return map[string]string{"ssl.keystore.type": "PEM", "ssl.keystore.location": file}
}

func (r *run) createTopics() {
	req := &kmsg.CreateTopicsRequest{TimeoutMillis: 60_000}
	for name, settings := range map[string]map[string]string{logsTopic: nil, archiveTopic: nil, tieredTopic: nil, recompressedTopic: r.target.settings,
		compactedTopic: {"cleanup.policy": "compact", "segment.ms": "1000", "max.compaction.lag.ms": "1000", "min.cleanable.dirty.ratio": "0.01"}} {
		topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
		for p := range int32(mixPartitions) {
			topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: []int32{1, 2}})
		}
		for key, value := range settings {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
		}
		req.Topics = append(req.Topics, topic)
	}
	admin, err := kgo.NewClient(r.cluster.ClientOptions("admin")...)
	r.must(err)
	defer admin.Close()
	resp, err := req.RequestWith(r.ctx, admin)
	r.must(err)
	for _, topic := range resp.Topics {
		r.must(kerr.ErrorForCode(topic.ErrorCode))
	}
}

// startNode starts a broker, and watches its memory until unwatch is called or the test ends.
func (r *run) startNode(n *cluster.Node) {
	limit := r.containers[n.ID-1]
	if n.Broker == nil {
		r.must(n.Start())
	} else {
		r.must(n.StartOnly()) // the watch must see the recovery, and a failure of the other broker must end the wait
	}
	ctx, cancel := context.WithCancel(r.ctx)
	process, done := n.Process, make(chan struct{})
	go func() {
		defer close(done)
		peakBytes, err := limit.watch(ctx, process)
		r.t.Logf("broker %d had a peak of %d MiB", n.ID, peakBytes>>20)
		if err != nil {
			err = fmt.Errorf("broker %d: %w", n.ID, err)
			r.fail(err)
			r.cluster.Fail(err)
		}
	}()
	r.unwatch[n.ID-1] = func() {
		cancel()
		<-done
	}
	r.t.Cleanup(r.unwatch[n.ID-1])
	r.must(r.cluster.WaitFor(fmt.Sprint("broker ", n.ID, " to listen"), func(context.Context) error {
		conn, err := net.Dial("tcp", n.Addr)
		if err == nil {
			conn.Close()
		}
		return err
	}))
}

// burst runs all the work at once, and waits for it. If interrupt is not nil, it is called when some clients have finished.
func (r *run) burst(interrupt func(), all ...work) {
	var connected, finished sync.WaitGroup
	var left atomic.Int64
	begin, isDue := make(chan struct{}), make(chan struct{})
	total := 0
	for _, w := range all {
		r.t.Logf("%.1f s: %d clients %s", time.Since(r.began).Seconds(), w.clients, w.name)
		total += w.clients
	}
	left.Store(int64(1 + r.random.IntN(total/2+1)))
	defer finished.Wait()
	defer func() {
		if r.t.Failed() {
			r.fail(nil) // the clients would retry for minutes
		}
	}()
	for _, w := range all {
		for i := range w.clients {
			connected.Add(1)
			finished.Go(func() {
				c := &application{run: r}
				defer c.disconnect()
				c.connect() // the first request tries again
				connected.Done()
				<-begin
				if err := w.run(c, i); err != nil {
					r.fail(fmt.Errorf("a client that should %s: %w", w.name, err))
				}
				if left.Add(-1) == 0 {
					close(isDue)
				}
			})
		}
	}

	// The clients share the broker's processors here, so they would arrive one after the other. Real ones have their own
	// machines. So the broker is paused while they begin.
	connected.Wait()
	first := r.cluster.Nodes()[0]
	first.Signal(syscall.SIGSTOP)
	close(begin)
	time.Sleep(200 * time.Millisecond)
	first.Signal(syscall.SIGCONT)
	if interrupt != nil {
		<-isDue
		r.must(nil)
		interrupt()
	}
	finished.Wait()
	r.must(nil)
}
