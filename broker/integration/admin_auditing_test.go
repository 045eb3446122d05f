package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

func TestADenialIsRecordedWithTheCommandThatWouldAllowIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	w := fixture.Dial(t, brokertest.Start(t, fixture.AuthorizerOption, "barnabas.audit.log.file="+path))
	for range 5 {
		w.Call(sweep.Request(protocol.KeyDeleteRecords, 2, "orders"))
	}
	found := fixture.AuditEvents(t, path)
	if len(found) != 1 {
		t.Fatalf("%d events, want 1: %+v", len(found), found)
	}
	e := found[0]
	grant := "" // none is suggested for the anonymous user
	if e.Kind != audit.Authorization || e.Outcome != audit.Denied || e.Principal != "User:ANONYMOUS" || e.API != "DeleteRecords" ||
		e.Operation != "Delete" || e.Resource != "Topic:LITERAL:orders" || e.Rule != "DefaultDeny" || e.Grant != grant || e.Peer != "127.0.0.1" {
		t.Errorf("%+v", e)
	}
}

// Producers, consumers and monitoring tools all begin with Describe on a topic. A guess would let a producer read, or a consumer write.
func TestRecordedGrantOnATopicAllowsOnlyWhatWasDenied(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, fixture.AuthorizerOption, "barnabas.audit.log.file="+path,
		"listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_app="secret";`)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Address("SASL_PLAINTEXT")), kgo.SASL(plain.Auth{User: "app", Pass: "secret"}.AsMechanism()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	topics := []string{"asked", "creatable"}
	for _, topic := range topics {
		req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}, AllowAutoTopicCreation: topic == "creatable"}
		if _, err := client.SeedBrokers()[0].Request(t.Context(), req); err != nil {
			t.Fatal(err)
		}
	}
	var grants []string
	testkit.Eventually(t, "both denials are recorded", func() bool {
		grants = nil
		for _, e := range fixture.AuditEvents(t, path) {
			if e.Outcome == audit.Denied && e.Principal == "User:app" {
				grants = append(grants, e.Grant)
			}
		}
		return len(grants) == len(topics)
	})
	for i, topic := range topics {
		if want := "barnabas acl create --allow-principal User:app --operation Describe --topic " + topic; grants[i] != want {
			t.Errorf("got %q, want %q", grants[i], want)
		}
	}
}

// While all brokers are fenced, as at the first start of a cluster, no topic can be created. The audit topic must exist
// nevertheless when a broker serves.
func TestNewClusterCreatesItsAuditTopic(t *testing.T) {
	t.Parallel()
	alone := brokertest.Start(t,
		"listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0", "controller.listener.names=CONTROLLER", "barnabas.audit.topic=audit")
	for _, b := range append(brokertest.StartCluster(t, 3, "barnabas.audit.topic=audit"), alone) {
		if inspect.Store(b).Image().Topic("audit") == nil {
			t.Errorf("broker %d serves without the topic", inspect.Broker(b).NodeID)
		}
	}
}

// The topic has one partition, so one broker leads it. The others record what they do all the same, also after another has taken
// over, and with barnabas.audit.fail.closed they do nothing before it is recorded.
func TestAllBrokersWriteToTheAuditTopic(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3, "barnabas.audit.topic=audit", "barnabas.audit.fail.closed=true", "num.partitions=1")
	brokertest.AwaitMetadata(t, brokers...)
	leader := inspect.Store(brokers[0]).Image().Topic("audit").Partitions[0].Leader
	var want []string
	create := func(b *brokertest.Broker, topic string) {
		t.Helper()
		req := kmsg.NewPtrCreateTopicsRequest()
		req.SetVersion(5)
		req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: 1, ReplicationFactor: 1}}
		if resp := fixture.Dial(t, b).Call(req).(*kmsg.CreateTopicsResponse); resp.Topics[0].ErrorCode != 0 {
			t.Errorf("%s: %v", topic, protocol.ErrorCode(resp.Topics[0].ErrorCode))
		}
		want = append(want, fmt.Sprint(inspect.Broker(b).NodeID, " begun ", topic), fmt.Sprint(inspect.Broker(b).NodeID, " succeeded ", topic))
	}
	for n, b := range brokers {
		create(b, fmt.Sprint("first-", n))
	}
	brokers[leader-1].Stop()
	left := slices.Delete(slices.Clone(brokers), int(leader-1), int(leader))
	for n, b := range left {
		create(b, fmt.Sprint("second-", n))
	}
	client := fixture.NewClient(t, left[0], kgo.ConsumeTopics("audit"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var found []string
	for len(found) < len(want) && ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			var e audit.Event
			if err := json.Unmarshal(r.Value, &e); err != nil {
				t.Error(err)
			} else if e.Kind == audit.Administration {
				found = append(found, fmt.Sprintf("%d %s %s", e.Node, e.Outcome, strings.TrimPrefix(e.Changes[0].Resource, "Topic:")))
			}
		})
	}
	slices.Sort(found)
	slices.Sort(want)
	if !slices.Equal(found, want) {
		t.Errorf("on record are %q, not %q", found, want)
	}
}

func TestAdministrativeChangesAreRecordedWithoutSecrets(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, "barnabas.audit.log.file="+path, "barnabas.audit.topic=audit", "barnabas.audit.fail.closed=true")
	w := fixture.Dial(t, b)
	scram := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	up := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
	up.Name, up.Mechanism, up.Iterations, up.Salt, up.SaltedPassword = "alice", 1, 4096, []byte("hidden-salt"), []byte("hidden-password")
	scram.Upsertions = append(scram.Upsertions, up)
	w.Call(scram)
	alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
	res := kmsg.NewIncrementalAlterConfigsRequestResource()
	res.ResourceType, res.ResourceName = kmsg.ConfigResourceTypeBroker, "1"
	secret, plain := "hidden-key-password", "hidden-odd"
	for name, value := range map[string]*string{"ssl.key.password": &secret, "some.odd.key": &plain} {
		c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		c.Name, c.Value = name, value
		res.Configs = append(res.Configs, c)
	}
	alter.Resources = append(alter.Resources, res)
	w.Call(alter)

	found := fixture.AuditEvents(t, path)
	if len(found) != 4 || found[0].Outcome != audit.Begun || found[1].Outcome != audit.Succeeded || found[2].Outcome != audit.Begun {
		t.Fatalf("%d events: %+v", len(found), found)
	}
	if c := found[1].Changes; len(c) != 1 || c[0].Resource != "User:alice" || !strings.Contains(c[0].What, "iterations=4096") {
		t.Errorf("%+v", found[1])
	}
	text, _ := os.ReadFile(path)
	if strings.Contains(string(text), "hidden") {
		t.Errorf("a secret is in %s", text)
	}

	client, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.ConsumeTopics("audit"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	// Entries about coverage are written in the background, so the two sinks may have them at different places.
	isCoverage := func(line string) bool { return strings.Contains(line, `"kind":"coverage"`) }
	var records []string
	for len(records) < len(found) {
		fetches := client.PollFetches(t.Context())
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		fetches.EachRecord(func(r *kgo.Record) { records = append(records, string(r.Value)) })
		records = slices.DeleteFunc(records, isCoverage)
	}
	if lines := slices.DeleteFunc(strings.Split(strings.TrimSpace(string(text)), "\n"), isCoverage); !slices.Equal(records, lines) {
		t.Errorf("the topic has %s, the file has %s", records, lines)
	}
}

func TestUnrecordedChangeIsRejectedWhenAuditFailsClosed(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d")
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	b := brokertest.Start(t, "barnabas.audit.log.file="+filepath.Join(dir, "audit.log"), "barnabas.audit.fail.closed=true")
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the audit log to fail", func() bool { return inspect.Broker(b).Audit.Record(audit.Event{}) != nil })
	w := fixture.Dial(t, b)
	w.Send(sweep.Request(protocol.KeyCreateTopics, 5, "orders"))
	if _, _, err := w.Receive(); err == nil {
		t.Error("the request got a response")
	}
	if inspect.Store(b).Image().Topic("orders") != nil {
		t.Error("the topic is there")
	}
	w = fixture.Dial(t, b)
	w.Send(abortByHand("orders"))
	if _, _, err := w.Receive(); err == nil {
		t.Error("a transaction is ended")
	}
	w = fixture.Dial(t, b)
	fixture.AutoCreateTopic(w, "on-demand")
	if inspect.Store(b).Image().Topic("on-demand") != nil {
		t.Error("a topic is made on demand")
	}
}

// abortByHand sends the request of kafka-transactions.sh abort.
func abortByHand(topic string) kmsg.Request {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.SetVersion(1)
	m := kmsg.NewWriteTxnMarkersRequestMarker()
	m.ProducerID, m.ProducerEpoch = 7, 2
	m.Topics = []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: []int32{0}}}
	req.Markers = append(req.Markers, m)
	return req
}

func TestTransactionsEndedByHandAreRecorded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, "barnabas.audit.log.file="+path, "barnabas.audit.fail.closed=true")
	fixture.CreateTopic(t, b, "orders")
	before := len(fixture.AuditEvents(t, path))
	fixture.Dial(t, b).Call(abortByHand("orders"))
	found := fixture.AuditEvents(t, path)[before:]
	if len(found) != 2 || found[0].Outcome != audit.Begun || found[1].API != "WriteTxnMarkers" || len(found[1].Changes) != 1 ||
		found[1].Changes[0].Resource != "Topic:orders-0" || found[1].Changes[0].What != "abort the transaction of producer 7, epoch 2" {
		t.Errorf("%+v", found)
	}
}

func TestATopicMadeOnDemandIsRecorded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, "barnabas.audit.log.file="+path, "barnabas.audit.fail.closed=true")
	fixture.AutoCreateTopic(fixture.Dial(t, b), "on-demand")
	if inspect.Store(b).Image().Topic("on-demand") == nil {
		t.Fatal("the topic is not there")
	}
	found := fixture.AuditEvents(t, path)
	if len(found) != 2 || found[0].Outcome != audit.Begun || found[1].Outcome != audit.Succeeded || found[1].API != "Metadata" ||
		len(found[1].Changes) != 1 || found[1].Changes[0].Resource != "Topic:on-demand" {
		t.Errorf("%+v", found)
	}
}

func TestTopicsOfStreamsGroupsAreRecorded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, "barnabas.audit.log.file="+path, "barnabas.audit.fail.closed=true")
	w := fixture.Dial(t, b)
	fixture.CreateTopic(t, b, "words")
	find := kmsg.NewPtrFindCoordinatorRequest() // makes the offsets topic
	find.CoordinatorKey = "app"
	w.Call(find)
	before := len(fixture.AuditEvents(t, path))
	join := fixture.JoinStreams("app", "words", "app-counts-changelog")
	testkit.Eventually(t, "the coordinator to create the internal topic", func() bool {
		if inspect.Store(b).Image().Topic("app-counts-changelog") != nil {
			return true
		}
		w.Call(join)
		return false
	})
	found := fixture.AuditEvents(t, path)[before:]
	if len(found) != 2 || found[0].Outcome != audit.Begun || found[1].Outcome != audit.Succeeded || found[1].API != "StreamsGroupHeartbeat" ||
		len(found[1].Changes) != 1 || found[1].Changes[0].Resource != "Topic:app-counts-changelog" {
		t.Errorf("%+v", found)
	}
}

func TestChangesOfShareGroupsAreRecorded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	w := fixture.Dial(t, brokertest.Start(t, "barnabas.audit.log.file="+path))
	alter, remove := kmsg.NewPtrAlterShareGroupOffsetsRequest(), kmsg.NewPtrDeleteShareGroupOffsetsRequest()
	alter.GroupID, remove.GroupID = "jobs", "jobs"
	alter.Topics = []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "t", Partitions: make([]kmsg.AlterShareGroupOffsetsRequestTopicPartition, 1)}}
	remove.Topics = []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: "t"}}
	w.Call(alter)
	w.Call(remove)
	found := fixture.AuditEvents(t, path)
	if len(found) != 2 || len(found[0].Changes) != 1 || found[0].Changes[0].Resource != "Group:jobs" ||
		len(found[1].Changes) != 1 || found[1].Changes[0].Resource != "Group:jobs" {
		t.Errorf("%+v", found)
	}
}

func TestResetIsRecordedByItsEffect(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, "barnabas.audit.log.file="+path, "barnabas.audit.fail.closed=true")
	fixture.CreateTopic(t, b, "orders")
	// The application has the client id of Java's AdminClient, and the tool has that of an application.
	reads := kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"orders": {0: kgo.NewOffset().AtStart()}})
	app := fixture.NewClient(t, b, kgo.ClientID("adminclient-1"), reads, kgo.DefaultProduceTopic("orders"))
	for range 9 {
		if err := app.ProduceSync(t.Context(), kgo.StringRecord("order")).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	for read := 0; read < 9; {
		read += app.PollFetches(t.Context()).NumRecords()
	}
	member := fixture.NewClient(t, b, kgo.ConsumerGroup("members"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	if err := member.CommitRecords(t.Context(), member.PollRecords(t.Context(), 1).Records()...); err != nil {
		t.Fatal(err)
	}
	member.LeaveGroup()
	tool := fixture.NewClient(t, b, kgo.ClientID("consumer-1"))
	ownTool := fixture.NewClient(t, b, kgo.ClientID("barnabas"))
	for _, step := range []struct {
		name    string
		client  *kgo.Client
		group   string
		offset  int64
		entries int // 2 if the first precedes the commit
	}{
		{"a first commit of fetched records", app, "assigns", 2, 0},
		{"a further commit", app, "assigns", 4, 0},
		{"a move past what was fetched", tool, "assigns", 5, 1},
		{"another on that connection", tool, "assigns", 6, 1},
		{"no move", tool, "assigns", 6, 0},
		{"a move forward by a known tool", ownTool, "assigns", 7, 2},
		{"a move back", tool, "assigns", 1, 2},
		{"a move back by the application", app, "assigns", 0, 2},
		{"a first commit to a group of members", app, "members", 3, 2},
		{"a further commit of fetched records there", app, "members", 4, 0},
	} {
		before, offsets := len(fixture.AuditEvents(t, path)), kadm.Offsets{}
		offsets.AddOffset("orders", 0, step.offset, -1)
		if err := kadm.NewClient(step.client).CommitAllOffsets(t.Context(), step.group, offsets); err != nil {
			t.Fatal(err)
		}
		var found []audit.Event
		testkit.Eventually(t, step.name, func() bool {
			found = fixture.AuditEvents(t, path)[before:]
			return len(found) >= step.entries
		})
		want := fmt.Sprint("set offset of orders-0 to ", step.offset)
		if len(found) != step.entries || slices.ContainsFunc(found, func(e audit.Event) bool { return e.Changes[0].What != want }) {
			t.Errorf("%s: %+v", step.name, found)
		}
	}
}

// If a request names more resources than one audit record can hold, several records have them.
func TestARequestWithMoreThanARecordHoldsIsOnRecord(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, "barnabas.audit.log.file="+path, "barnabas.audit.topic=audit", "barnabas.audit.fail.closed=true")
	req := kmsg.NewPtrDeleteGroupsRequest()
	for i := range 6000 {
		req.Groups = append(req.Groups, fmt.Sprintf("%s%04d", strings.Repeat("g", 200), i))
	}
	fixture.Dial(t, b).Call(req) // there are no such groups
	found := fixture.AuditEvents(t, path)
	named := map[audit.Outcome]map[string]bool{}
	for _, e := range found {
		for _, c := range e.Changes {
			if named[e.Outcome] == nil {
				named[e.Outcome] = map[string]bool{}
			}
			named[e.Outcome][c.Resource] = true
		}
	}
	if len(named[audit.Begun]) != len(req.Groups) || len(named[audit.Failed]) != len(req.Groups) {
		t.Errorf("%d groups about to be deleted, %d that failed", len(named[audit.Begun]), len(named[audit.Failed]))
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.ConsumeTopics("audit"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for records := 0; records < len(found); {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("%d records of %d: %v", records, len(found), err)
		}
		records += fetches.NumRecords()
	}
}
