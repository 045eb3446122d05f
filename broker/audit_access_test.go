package broker_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var auditedTopic = brokertest.Topic{Name: "jobs", Partitions: 1, Configs: map[string]string{"barnabas.audit.access": "true"}}

// produceTogether sends requests in one write, so that the broker appends them together. It returns when all have a response.
func produceTogether(t *testing.T, w *fixture.Wire, topic string) {
	t.Helper()
	if _, err := w.Conn.Write(slices.Repeat(w.Frame(fixture.ProduceRequestOf(topic, fixture.OneRecord(t, "k", "v"))), 3)); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, _, err := w.Receive(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestFirstAccessOfEachConnectionIsRecorded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, "barnabas.audit.log.file="+path)
	b.CreateTopics(auditedTopic, brokertest.Topic{Name: "other", Partitions: 1})
	w := fixture.Dial(t, b)
	for _, topic := range []string{"jobs", "other", "jobs"} {
		w.ProduceTo(topic, 2)
		w.Call(fixture.FetchOf(topic, 0, 1<<20))
	}
	produceTogether(t, fixture.Dial(t, b), "jobs")
	asFollower := fixture.FetchOf("jobs", 0, 1<<20)
	asFollower.ReplicaID = 7
	w.Call(asFollower)
	fixture.WantAccesses(t, path, "Produce Write Topic:jobs", "Fetch Read Topic:jobs", "Produce Write Topic:jobs", "Fetch ClusterAction Topic:jobs")
}

// The setting comes after the session has begun, and the session then moves to another connection.
func TestAccessInFetchSessionIsRecorded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, "barnabas.audit.log.file="+path)
	b.CreateTopics(brokertest.Topic{Name: "jobs", Partitions: 1})
	w := fixture.Dial(t, b)
	w.ProduceTo("jobs", 1)
	req := fixture.FetchOf("jobs", 1, 1<<20)
	req.SessionEpoch, req.MaxWaitMillis = 0, 0
	req.SessionID, req.Topics = w.Call(req).(*kmsg.FetchResponse).SessionID, nil
	next := func(w *fixture.Wire) {
		req.SessionEpoch++
		w.Call(req)
	}
	next(w)
	if err := fixture.SetAuditAccess(t, b, "jobs"); err != nil {
		t.Fatal(err)
	}
	w.ProduceTo("jobs", 1)
	next(w)
	next(w)
	next(fixture.Dial(t, b))
	fixture.WantAccesses(t, path, "Produce Write Topic:jobs", "Fetch Read Topic:jobs", "Fetch Read Topic:jobs")
}

func TestAccessThatCannotBeRecordedIsRejected(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "audit")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "audit.log")
	r := fixture.StartShareReader(t, 1, 0, "barnabas.audit.log.file="+path, "barnabas.audit.fail.closed=true")
	if err := fixture.SetAuditAccess(t, r.Broker, "jobs"); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the audit log to fail",
		func() bool { return inspect.Broker(r.Broker).Audit.Record(audit.Event{}) != nil }, testkit.Every(20*time.Millisecond))
	fetch := func() kmsg.FetchResponseTopicPartition {
		return r.Call(fixture.FetchOf("jobs", 0, 1<<20)).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	}
	if p := fetch(); p.ErrorCode != int16(protocol.ErrKafkaStorageError) || len(p.RecordBatches) > 0 {
		t.Errorf("%+v", p)
	}
	if got := r.Fetch(0); len(got) > 0 {
		t.Errorf("a share consumer got %v", got)
	}
	produceTogether(t, fixture.Dial(t, r.Broker), "jobs")

	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	epoch := int32(0)
	testkit.Eventually(t, "records", func() bool { epoch++; return len(r.Fetch(epoch)) > 0 }, testkit.Every(20*time.Millisecond))
	if p := fetch(); p.HighWatermark != 1 {
		t.Errorf("records were written without an entry: %+v", p)
	}
	fixture.WantAccesses(t, path, "ShareFetch Read Topic:jobs")
}

func TestAuditAccessNeedsAuditLog(t *testing.T) {
	b := brokertest.Start(t)
	b.CreateTopics(brokertest.Topic{Name: "jobs", Partitions: 1})
	if fixture.SetAuditAccess(t, b, "jobs") == nil {
		t.Error("the setting is accepted")
	}
}

func TestAuditHeadIsNoSetting(t *testing.T) {
	dir := t.TempDir()
	if _, err := keys.CreateFile(filepath.Join(dir, "key")); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "audit.log")
	b := brokertest.Start(t, "barnabas.audit.log.file="+path, "barnabas.audit.key.file="+filepath.Join(dir, "key"))
	store, cluster := inspect.Store(b), metadata.ConfigResource{Type: metadata.BrokerResource}
	key, before := metadata.AuditHeadKey(2), inspect.Broker(b).Config()
	if _, err := store.IncrementalAlterConfigs(t.Context(), metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{
		{Resource: cluster, Changes: []metadata.ConfigChange{{Name: key, Value: new("new")}}}}}); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the head of the audit log in the metadata",
		func() bool { return store.Image().Config(cluster.Type, "")[metadata.AuditHeadKey(1)] != "" })
	if inspect.Broker(b).Config() != before || len(fixture.AuditEvents(t, path)) > 0 {
		t.Error("a head causes a reload or an entry")
	}

	admin := kadm.NewClient(fixture.NewClient(t, b))
	wantRejected := func(done kadm.AlterConfigsResponses, err error) {
		t.Helper()
		if err != nil || done[0].Err == nil {
			t.Error(done, err)
		}
	}
	wantRejected(admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: key}}))
	wantRejected(admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: key, Value: new("old")}}))
	wantRejected(admin.AlterBrokerConfigsState(t.Context(), []kadm.AlterConfig{{Name: key, Value: new("old")}}))
	if done, err := admin.AlterBrokerConfigsState(t.Context(), []kadm.AlterConfig{{Name: "max.connections", Value: new("99")}}); err != nil || done[0].Err != nil {
		t.Error(done, err)
	}
	if listed, err := admin.DescribeBrokerConfigs(t.Context()); err != nil || len(listed[0].Configs) != 1 {
		t.Error(listed, err)
	}
	// A broker with an old image sends such a replacement.
	if _, err := store.AlterConfigs(t.Context(), metadata.AlterConfigs{Replacements: []metadata.ConfigReplacement{
		{Resource: cluster, Entries: []metadata.ConfigEntry{{Name: key, Value: new("old")}}}}}); err != nil {
		t.Fatal(err)
	}
	if heads := store.Image().Config(cluster.Type, ""); heads[key] != "new" || len(heads) != 2 {
		t.Error(heads)
	}
}

func TestHeadIsNotedBesideConflictingSettings(t *testing.T) {
	store := inspect.Store(brokertest.Start(t))
	set := func(broker, key, value string) metadata.ConfigAlteration {
		return metadata.ConfigAlteration{Resource: metadata.ConfigResource{Type: metadata.BrokerResource, Name: broker},
			Changes: []metadata.ConfigChange{{Name: key, Value: &value}}}
	}
	for _, together := range [][]metadata.ConfigAlteration{
		{set("", "log.cleaner.min.compaction.lag.ms", "900000"), set("1", "log.cleaner.max.compaction.lag.ms", "500000")},
		{set("", metadata.AuditHeadKey(1), "head")},
	} {
		if done, err := store.IncrementalAlterConfigs(t.Context(), metadata.IncrementalAlterConfigs{Alterations: together}); err != nil || done[0].Err != nil {
			t.Fatal(done, err)
		}
	}
}

func TestOwnerOfTopicCannotEndItsAudit(t *testing.T) {
	b := brokertest.Start(t, "barnabas.audit.log.file="+filepath.Join(t.TempDir(), "audit.log"),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true")
	b.CreateTopics(auditedTopic)
	admin := kadm.NewClient(fixture.NewClient(t, b))
	if _, err := admin.CreateACLs(t.Context(),
		kadm.NewACLs().Clusters().Allow("User:admin").Operations(kadm.OpAlter).ResourcePatternType(kadm.ACLPatternLiteral)); err != nil {
		t.Fatal(err)
	}
	off := []kadm.AlterConfig{{Name: metadata.AuditAccessKey, Value: new("false")}}
	admin.AlterTopicConfigs(t.Context(), off, "jobs")
	admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: metadata.AuditAccessKey, Value: new("true")}}, "jobs")
	admin.AlterTopicConfigsState(t.Context(), off, "jobs")
	admin.AlterTopicConfigsState(t.Context(), []kadm.AlterConfig{{Name: "retention.ms", Value: new("5")}}, "jobs")
	byID := &kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: inspect.Store(b).Image().Topic("jobs").ID}}}
	byName := &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"jobs"}}
	for _, req := range []kmsg.Request{byID, byName} {
		if code := fixture.Dial(t, b).Call(req).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode; code != int16(protocol.ErrClusterAuthorizationFailed) {
			t.Errorf("a deletion gets %v", protocol.ErrorCode(code))
		}
	}
	if own := inspect.Store(b).Image().Config(metadata.TopicResource, "jobs"); own[metadata.AuditAccessKey] != "true" || own["retention.ms"] != "5" {
		t.Error(own)
	}
	fixture.StoreACL(t, b, acl.Allow, "User:ANONYMOUS", acl.Alter, acl.Cluster())
	if _, err := admin.DeleteTopic(t.Context(), "jobs"); err != nil {
		t.Errorf("with Alter on the cluster: %v", err)
	}
}
