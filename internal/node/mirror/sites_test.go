package mirror_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/client/mirrorctl"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

var waitTimeout = flag.Duration("wait-timeout", time.Minute, "how long a test waits for a state")

// site is a cluster of a test. The numbers of rules in the tests are those of docs/decisions/0009-mirror.md.
type site struct {
	*brokertest.Broker
	t      *testing.T
	client *kgo.Client
	admin  *kadm.Client
	// catchesUp says that the method topic waits for the changes that other brokers have made.
	catchesUp bool
}

func startSite(t *testing.T, options ...string) *site {
	s := &site{Broker: brokertest.Start(t, append(options, "auto.create.topics.enable=false", "offsets.topic.num.partitions=3")...), t: t}
	s.client = s.connect()
	s.admin = kadm.NewClient(s.client)
	bootstrap := s.Bootstrap()
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		// The timeout is short, because the test may have stopped this site.
		args := []string{"mirror", "describe", "-o", "json", "-b", bootstrap, "--timeout", "2s"}
		cli.Run(args, cli.Streams{Stdout: t.Output(), Stderr: t.Output(), Getenv: func(string) string { return "" }})
	})
	return s
}

// startPair starts a source with the topic orders, and an empty target.
func startPair(t *testing.T, targetOptions ...string) (source, target *site) {
	t.Parallel()
	source, target = startSite(t), startSite(t, targetOptions...)
	source.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1})
	return source, target
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func contains(t *testing.T, text, want string) {
	t.Helper()
	if !strings.Contains(text, want) {
		t.Fatalf("%q is not in:\n%s", want, text)
	}
}

// hasRow checks that a line of a table begins with these cells.
func hasRow(t *testing.T, text, cells string) {
	t.Helper()
	for line := range strings.Lines(text) {
		if strings.HasPrefix(strings.Join(strings.Fields(line), " ")+" ", cells+" ") {
			return
		}
	}
	t.Fatalf("no row begins with %q in:\n%s", cells, text)
}

func (s *site) connect(options ...kgo.Opt) *kgo.Client {
	client := must(kgo.NewClient(append(options, kgo.SeedBrokers(s.Addresses()...), adminapi.ClientOption(), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.ProducerBatchCompression(kgo.NoCompression()))...))
	s.t.Cleanup(client.Close)
	return client
}

func (s *site) try(line string) (output string, ok bool) {
	var out bytes.Buffer
	code := cli.Run(append(strings.Fields(line), "-b", s.Bootstrap(), "--timeout", "1m"),
		cli.Streams{Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }})
	return out.String(), code == 0
}

func (s *site) run(line string) string {
	s.t.Helper()
	out, ok := s.try(line)
	s.t.Logf("$ barnabas %s\n%s", line, out)
	equal(s.t, "success", ok, true)
	return out
}

func (s *site) rejects(line, reason string) {
	s.t.Helper()
	out, ok := s.try(line)
	contains(s.t, out, reason)
	equal(s.t, "success", ok, false)
}

func createLine(source *site, more string) string {
	return "mirror create m --from " + source.Bootstrap() + " --refresh 50ms --wait 1m -x " + more
}

// withinTimeout applies -wait-timeout, which TestPlantedBugsAreCaught shortens.
func withinTimeout() testkit.Option { return testkit.Within(*waitTimeout) }

func (s *site) awaitIncident(text string) {
	s.t.Helper()
	testkit.Eventually(s.t, text, func() bool { return strings.Contains(fmt.Sprint(inspect.Node(s.Broker).Watch().Open()), text) }, withinTimeout())
}

// awaitPrinted waits until the output of a command has a text.
func (s *site) awaitPrinted(line, text string) {
	s.t.Helper()
	testkit.Eventually(s.t, text, func() bool {
		out, _ := s.try(line)
		return strings.Contains(out, text)
	}, withinTimeout())
}

func (s *site) awaitDescribed(text string) {
	s.t.Helper()
	s.awaitPrinted("mirror describe", text)
}

// change sends one change of the topic orders to the controller, as a command does that is then interrupted.
func (s *site) change(op metadata.MirrorOp, values map[int32]int64) {
	s.changeTopic("orders", op, values)
}

func (s *site) changeTopic(name string, op metadata.MirrorOp, values map[int32]int64) {
	topic := metadata.MirrorTopicChange{Name: name, Version: s.topic(name).Mirror.Version, Values: values}
	command := mirrorctl.Command{MirrorChange: metadata.MirrorChange{Op: op, Topics: []metadata.MirrorTopicChange{topic}}}
	must((&mirrorctl.Client{Kafka: s.client, Name: "m", Timeout: time.Minute}).Send(s.t.Context(), command))
}

// pause returns when no fetcher runs any more.
func (s *site) pause() {
	s.run("mirror pause m")
	testkit.Eventually(s.t, "the pause", func() bool {
		out, _ := s.try("mirror describe -o json")
		return !strings.Contains(out, `"compared": true`)
	}, withinTimeout())
}

func (s *site) topic(name string) *metadata.Topic {
	if s.catchesUp {
		must(0, inspect.Store(s.Broker).CatchUp(s.t.Context()))
	}
	return inspect.Store(s.Broker).Image().Topic(name)
}

func (s *site) setting(key string) string {
	return inspect.Store(s.Broker).Image().Config(metadata.TopicResource, "orders")[key]
}

// write writes one batch for each value, which is also its key.
func (s *site) write(values ...string) { s.writeTo("orders", values...) }

func (s *site) writeTo(topic string, values ...string) {
	for _, v := range values {
		must(s.client.ProduceSync(s.t.Context(), &kgo.Record{Topic: topic, Key: []byte(v), Value: []byte(v)}).First())
	}
}

// send writes one batch of a producer to a site with one broker.
func (s *site) send(p protocol.Producer, timestamp int64, count int) (offset int64, code protocol.ErrorCode) {
	var b protocol.BatchBuilder
	b.Reset(nil, protocol.BatchOptions{Producer: &p})
	for range count {
		must(0, b.Append(timestamp, []byte("k"), []byte("v")))
	}
	req := &kmsg.ProduceRequest{Acks: -1, Topics: []kmsg.ProduceRequestTopic{{Topic: "orders", TopicID: s.topic("orders").ID,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Records: must(b.Finish())}}}}}
	response := must(req.RequestWith(s.t.Context(), s.client.SeedBrokers()[0])).Topics[0].Partitions[0]
	return response.BaseOffset, protocol.ErrorCode(response.ErrorCode)
}

func (s *site) beginTransaction() *kgo.Client { return s.beginTransactionIn("orders") }

func (s *site) beginTransactionIn(topic string) *kgo.Client {
	client := s.connect(kgo.TransactionalID("t"), kgo.TransactionTimeout(10*time.Minute))
	must(0, client.BeginTransaction())
	must(client.ProduceSync(s.t.Context(), &kgo.Record{Topic: topic, Key: []byte("open")}).First())
	return client
}

func (s *site) commit(group string, offset int64) {
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, offset, 0)
	must(0, s.admin.CommitAllOffsets(s.t.Context(), group, offsets))
}

func (s *site) committed(group string) int64 {
	all, _ := s.admin.FetchOffsets(s.t.Context(), group)
	o, _ := all.Lookup("orders", 0)
	return o.At
}

func (s *site) awaitOffset(group string, offset int64) {
	s.t.Helper()
	testkit.Eventually(s.t, fmt.Sprint("the offset ", offset, " of ", group), func() bool { return s.committed(group) == offset }, withinTimeout())
}

// startOf and endOf return offsets of partition 0, or -1 if its leader does not respond.
func (s *site) startOf(topic string) int64 { return s.listed(s.admin.ListStartOffsets, topic) }
func (s *site) endOf(topic string) int64   { return s.listed(s.admin.ListEndOffsets, topic) }

func (s *site) listed(list func(context.Context, ...string) (kadm.ListedOffsets, error), topic string) int64 {
	all, _ := list(s.t.Context(), topic)
	if o, ok := all.Lookup(topic, 0); ok && o.Err == nil {
		return o.Offset
	}
	return -1
}

func (s *site) deleteRecords(before int64) { s.deleteRecordsOf("orders", before) }

func (s *site) deleteRecordsOf(topic string, before int64) {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, before, -1)
	must(0, must(s.admin.DeleteRecords(s.t.Context(), offsets)).Error())
}

// countRequests counts the recorded requests of an API.
func (s *site) countRequests(api string) int {
	return len(slices.DeleteFunc(s.Requests(), func(r brokertest.Request) bool { return r.API != api }))
}

func logOf(b *brokertest.Broker) *log.Log {
	return inspect.Broker(b).Parts().Logs.Get(protocol.TopicPartition{Topic: "orders"})
}

// contentOf returns the id, the offsets and the batches of a replica of orders-0.
func contentOf(b *brokertest.Broker) string {
	l := logOf(b)
	if l == nil {
		return ""
	}
	content := fmt.Append(nil, l.TopicID(), l.LocalStartOffset(), l.HighWatermark(), l.LogEndOffset())
	l.EachBatch(0, func(batch []byte) error {
		content = append(content, batch...)
		return nil
	})
	return string(content)
}

// awaitEqual waits until all replicas of both sites are equal.
func (s *site) awaitEqual(source *site) {
	s.t.Helper()
	testkit.Eventually(s.t, "equal replicas", func() bool {
		want := contentOf(source.Broker)
		return !slices.ContainsFunc(append(s.Brokers(), source.Brokers()...), func(b *brokertest.Broker) bool { return contentOf(b) != want })
	}, withinTimeout())
}

// filesIn returns the content of all files below dir.
func filesIn(dir string) (content string) {
	must(0, filepath.WalkDir(dir, func(name string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			file := must(os.Open(name))
			defer file.Close()
			content += string(must(io.ReadAll(io.LimitReader(file, 1<<20))))
		}
		return err
	}))
	return content
}
