package nodecmd

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
)

func (n *watched) passInterval() { n.server.Broker().Clients.Advance(time.Now()) }

func (n *watched) writer(id string) *kgo.Client {
	return n.client(kgo.ClientID(id), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DisableIdempotentWrite(), kgo.ProducerLinger(0))
}

func (n *watched) writeJob(client *kgo.Client, bytes int) error {
	return client.ProduceSync(n.t.Context(), &kgo.Record{Topic: "jobs", Value: make([]byte, bytes)}).FirstErr()
}

func expectMatch(t *testing.T, pattern, text string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(text) {
		t.Errorf("%s does not match\n%s", pattern, text)
	}
}

func TestEveryToolNamesTheBusyClient(t *testing.T) {
	t.Parallel()
	n := newWatched(t, "barnabas.console.listener=HTTP://127.0.0.1:0")
	startWatched(t, n)
	n.command(0, "topic create jobs")
	writer := n.writer("backfill-job")
	command := func(line string) func() string { return func() string { return n.command(0, line) } }
	for pattern, show := range map[string]func() string{
		`LAST ERROR\nbackfill-job +User:ANONYMOUS +127.0.0.1 .*iB .* kgo `: command("client list"),
		`LAST ERROR\nbackfill-job `:                                        command("top -n 1"),
		`^\[\s+{[^}]*"backfill-job"[^}]*}\s+\]`:                            command("client list fill -o json"),
		`iB +0 B\n\n.*\nbackfill-job .* writes`:                            command("topic describe jobs"),
		`<tbody>\s*<tr><td>backfill-job`:                                   func() string { return n.consolePage("/clients?q=job") },
		`q=backfill-job.*writes`:                                           func() string { return n.consolePage("/topics/jobs") },
		`kafka_server_produce_byte_rate{client_id="backfill-job",user="ANONYMOUS"} [1-9]`: func() string {
			var out prom.Samples
			n.server.WriteMetrics(out.Writer(), true)
			return string(out.Bytes())
		},
	} {
		testkit.Eventually(t, pattern, func() error {
			if err := n.writeJob(writer, 200_000); err != nil {
				return err
			}
			n.passInterval()
			if text := show(); !regexp.MustCompile(pattern).MatchString(text) {
				return fmt.Errorf("got\n%s", text)
			}
			return nil
		})
	}
	n.client(kgo.ClientID("indexer"), kgo.ConsumeTopics("jobs")).PollFetches(t.Context())
	expectMatch(t, `indexer .* reads`, n.command(0, "topic describe jobs"))
}

func TestUseOfTopicsSurvivesARestart(t *testing.T) {
	t.Parallel()
	n := newWatched(t)
	startWatched(t, n)
	list := func(duration string) (found struct{ Unused, Unknown []ops.TopicUse }) {
		if err := json.Unmarshal([]byte(n.command(0, "topic list -o json --unused "+duration)), &found); err != nil {
			t.Fatal(err)
		}
		return found
	}
	n.command(0, "topic create idle jobs _schemas")
	n.command(0, "produce jobs one")
	if got := list("30d"); len(got.Unused) != 0 || len(got.Unknown) != 1 || got.Unknown[0].Name != "idle" {
		t.Fatalf("new topics: %+v", got)
	}
	n.await("both topics to be unused", func() bool { return len(list("1ms").Unused) == 2 })
	before := list("1ms").Unused
	n.command(0, "consume jobs --offset 0 -p 0 --max 1")
	n.stop()
	startWatched(t, n)
	n.await("both topics to be unused", func() bool { return len(list("1ms").Unused) == 2 })
	after := list("1ms").Unused
	if after[0] != before[0] || after[1].KnownSince != before[1].KnownSince || !after[1].LastUsed.After(before[1].LastUsed) {
		t.Errorf("before the read and the restart: %+v; after: %+v", before, after)
	}
	n.command(2, "topic list --unused 0")
}

// Kafka Connect, for example, keeps its connectors in a topic that may get no record for months.
func TestTopicWithAWaitingConsumerIsUsed(t *testing.T) {
	t.Parallel()
	n := newWatched(t)
	startWatched(t, n)
	n.command(0, "topic create idle session sessionless shared")
	for topic, option := range map[string]kgo.Opt{"session": kgo.ClientID("app"), "sessionless": kgo.DisableFetchSessions(), "shared": kgo.ShareGroup("g")} {
		go n.client(option, kgo.ConsumeTopics(topic)).PollFetches(t.Context())
	}
	n.await("only the topic without a consumer to be unused", func() bool {
		var found struct{ Unused []ops.TopicUse }
		err := json.Unmarshal([]byte(n.command(0, "topic list -o json --unused 1ms")), &found)
		return err == nil && len(found.Unused) == 1 && found.Unused[0].Name == "idle"
	})
}

func TestFailingLoginsAreNamedWithoutSecrets(t *testing.T) {
	t.Parallel()
	for user, pattern := range map[string]string{
		"billing": `a wrong password for PLAIN.* client "invoices" of "User:billing" at 127.0.0.1`,
		"hunter2": `an unknown user.* client "invoices" at 127.0.0.1`,
	} {
		n := newWatched(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN", "connection.failed.authentication.delay.ms=0",
			"inter.broker.listener.name=SASL_PLAINTEXT", "sasl.mechanism.inter.broker.protocol=PLAIN",
			`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_billing="hunter2";`)
		startWatched(t, n)
		client := n.client(kgo.ClientID("invoices"), kgo.SASL(plain.Auth{User: user, Pass: "hunter3"}.AsMechanism()))
		a := n.advice(incident.KindFailing, n.passInterval, func() { client.Ping(t.Context()) })
		expectMatch(t, pattern, a.Text())
		if rows := n.server.Broker().Clients.Clients(time.Now()); len(rows) > 0 || strings.Contains(fmt.Sprint(a.Incident), "hunter") {
			t.Errorf("clients: %+v; incident: %+v", rows, a.Incident)
		}
		client.Close()
		n.says(`INFO Resolved: A client keeps failing: .*client "invoices"`, n.passInterval)
	}
}

func TestRecordThatIsTooLargeIsNamed(t *testing.T) {
	t.Parallel()
	n := newWatched(t)
	startWatched(t, n)
	n.command(0, "topic create jobs -c max.message.bytes=1000")
	writer := n.writer("uploader")
	a := n.advice(incident.KindFailing, n.passInterval, func() { n.writeJob(writer, 2000) })
	expectMatch(t, `MESSAGE_TOO_LARGE in Produce on topic "jobs" .* 20\d\d bytes .* 1000.* client "uploader"`, a.Text())
	resp, err := (&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker,
		ResourceName: fmt.Sprint(n.server.NodeID()), ConfigNames: []string{incident.ListName}}}}).RequestWith(t.Context(), writer)
	if text, _ := json.Marshal(resp); !strings.Contains(string(text), "uploader") {
		t.Errorf("DescribeConfigs has %s, %v", text, err)
	}
	n.command(0, "config set topic jobs max.message.bytes=5000")
	testkit.Eventually(t, "the record to fit", func() error { return n.writeJob(writer, 2000) })
}

func TestClientThatReconnectsForEachRecordIsNamed(t *testing.T) {
	t.Parallel()
	n := newWatched(t)
	startWatched(t, n)
	n.command(0, "topic create jobs")
	a := n.advice(incident.KindReconnects, n.passInterval, func() {
		for range 5 {
			writer := n.writer("webhook")
			n.writeJob(writer, 1)
			writer.Close()
		}
	})
	expectMatch(t, `client "webhook" of "User:ANONYMOUS" at 127.0.0.1`, a.Text())
	a.run("client list", 0, "webhook", "kgo")
}

// With acks=0, the broker closes the connection at each record that it rejects.
func TestClientIsNotBlamedForConnectionsThatTheBrokerCloses(t *testing.T) {
	t.Parallel()
	n := newWatched(t)
	startWatched(t, n)
	n.command(0, "topic create jobs --config cleanup.policy=compact")
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Value: []byte("no key")})
	if err != nil {
		t.Fatal(err)
	}
	frame := kmsg.NewRequestFormatter(kmsg.FormatterClientID("profiles")).AppendRequest(nil, &kmsg.ProduceRequest{Version: 7,
		Topics: []kmsg.ProduceRequestTopic{{Topic: "jobs", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}}, 1)
	for range 8 {
		for range 5 {
			conn, err := net.Dial("tcp", n.address())
			if err != nil {
				t.Fatal(err)
			}
			conn.Write(frame)
			io.Copy(io.Discard, conn)
			conn.Close()
		}
		n.passInterval()
		n.check()
	}
	n.advice(incident.KindFailing)
	for _, i := range n.watch.Open() {
		if i.Kind == incident.KindReconnects {
			t.Error(i.Text())
		}
	}
}

func TestProducersThatFenceEachOtherAreNamed(t *testing.T) {
	t.Parallel()
	n := newWatched(t, "transaction.state.log.num.partitions=1")
	startWatched(t, n)
	blue, green := n.writer("blue"), n.writer("green")
	a := n.advice(incident.KindFailing, n.passInterval, func() {
		blue, green = green, blue
		start := kmsg.InitProducerIDRequest{TransactionalID: new("payments"), TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}
		if old, err := start.RequestWith(t.Context(), blue); err == nil {
			start.RequestWith(t.Context(), green)
			blue.Request(t.Context(), &kmsg.EndTxnRequest{TransactionalID: "payments", ProducerID: old.ProducerID, ProducerEpoch: old.ProducerEpoch, Commit: true})
		}
	})
	expectMatch(t, `PRODUCER_FENCED in EndTxn on transactional id "payments" .*newer producer.* for client "blue" .* client "green"`, a.Text())
}
