package integration

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// produceBurst sends a request with one record for each of the topics, all in one write to the socket. The broker appends such
// requests together if they are for the same partition.
func produceBurst(w *fixture.Wire, topics ...string) (results []kmsg.ProduceResponseTopicPartition) {
	w.T.Helper()
	var frames []byte
	var req kmsg.Request
	first := w.CorrelationID + 1
	for _, topic := range topics {
		req = fixture.ProduceOf(topic, -1, fixture.OneRecord(w.T, "k", "v"))
		frames = append(frames, w.Frame(req)...)
	}
	if _, err := w.Conn.Write(frames); err != nil {
		w.T.Fatal(err)
	}
	for id := first; id <= w.CorrelationID; id++ {
		results = append(results, w.ResponseTo(req, id).(*kmsg.ProduceResponse).Topics[0].Partitions[0])
	}
	return results
}

func (b *bobsBroker) logEndOffset(topic string) int64 {
	b.t.Helper()
	plog, err := inspect.Broker(b.Broker).Replicas.Get(topic, 0).Log()
	if err != nil {
		b.t.Fatal(err)
	}
	return plog.LogEndOffset()
}

func (b *bobsBroker) configure(kind kmsg.ConfigResourceType, name, key, value string) {
	b.t.Helper()
	resp := b.alice.Call(fixture.AlterationOf(kind, name, kmsg.IncrementalAlterConfigOpSet, key, value)).(*kmsg.IncrementalAlterConfigsResponse)
	b.wantCode(key, resp.Resources[0].ErrorCode, protocol.None)
}

// wantBurstsRejected checks that bob's pipelined requests for a topic get the response of a single one, and store nothing. His
// requests for the topic "open" between them must succeed.
func (b *bobsBroker) wantBurstsRejected(topic string, want protocol.ErrorCode) {
	b.t.Helper()
	end, next := b.logEndOffset(topic), b.logEndOffset("open")
	var rejected []kmsg.ProduceResponseTopicPartition
	for _, burst := range [][]string{slices.Repeat([]string{topic}, 5), {"open", "open", topic, "open", topic, topic, "open", "open"}} {
		for i, got := range produceBurst(b.bob, burst...) {
			switch {
			case burst[i] == topic:
				rejected = append(rejected, got)
			case got.ErrorCode != 0 || got.BaseOffset != next:
				b.t.Fatalf("request %d of %q gets %+v, want the offset %d", i, burst, got, next)
			default:
				next++
			}
		}
	}

	// The single request comes last, because its rejection would clear what the connection has cached.
	single := produceBurst(b.bob, topic)[0]
	b.wantCode("a single request for "+topic, single.ErrorCode, want)
	for i, got := range rejected {
		if (got.ErrorMessage == nil) == (single.ErrorMessage == nil) {
			got.ErrorMessage = single.ErrorMessage // that of a full tenant has its size, which the broker measures again
		}
		if !reflect.DeepEqual(got, single) {
			b.t.Errorf("pipelined request %d for %s gets %+v, and a single one %+v", i, topic, got, single)
			break
		}
	}
	if got := b.logEndOffset(topic); got != end {
		b.t.Errorf("%d rejected records of %s are stored", got-end, topic)
	}
	if got := b.logEndOffset("open"); got != next {
		b.t.Errorf("beside %s, the other log ends at %d, want %d", topic, got, next)
	}
}

// Pipelined requests are appended together, and a connection caches its last partition with the settings of the topic. Neither may
// let records pass a rule that rejects a single request.
func TestPipelinedProduceIsRejectedAsSingleOne(t *testing.T) {
	auditDir := t.TempDir()
	b := startBobsCoordinator(t, "barnabas.audit.log.file="+filepath.Join(auditDir, "audit.log"), "barnabas.audit.fail.closed=true")
	node := inspect.Broker(b.Broker)
	b.allow(acl.Write, acl.Topic("open"), acl.Topic(metadata.OffsetsTopic))
	b.wantBurstsRejected("hidden", protocol.ErrTopicAuthorizationFailed)
	b.wantBurstsRejected(metadata.OffsetsTopic, protocol.ErrInvalidTopicException)

	// Each of these rules begins to apply between two bursts of one connection.
	for _, tt := range []struct {
		topic string
		begin func()
		want  protocol.ErrorCode
	}{
		{"revoked", func() { b.revoke(acl.Write, acl.Topic("revoked")) }, protocol.ErrTopicAuthorizationFailed},
		{"full.orders", func() {
			b.configure(kmsg.ConfigResourceTypeBroker, "", tenant.RulesKey, "full. max.stored.bytes=0")
			testkit.Eventually(t, "the tenant to be full", func() bool { return node.FullTenants.Load().Rejection("full.orders") != nil })
		}, protocol.ErrPolicyViolation},
		{"validated", func() {
			b.configure(kmsg.ConfigResourceTypeTopic, "validated", "confluent.value.schema.validation", "true")
		}, protocol.ErrInvalidRecord},
		{"audited", func() { // the last, because the audit log stays broken
			b.configure(kmsg.ConfigResourceTypeTopic, "audited", metadata.AuditAccessKey, "true")
			if err := os.Rename(auditDir, filepath.Join(t.TempDir(), "moved")); err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, "the audit log to fail", func() bool { return node.Audit.Record(audit.Event{}) != nil })
		}, protocol.ErrKafkaStorageError},
	} {
		fixture.CreateTopic(t, b.Broker, tt.topic)
		b.allow(acl.Write, acl.Topic(tt.topic))
		for _, got := range produceBurst(b.bob, tt.topic, tt.topic, tt.topic) {
			b.wantCode(tt.topic+" before the rule", got.ErrorCode, protocol.None)
		}
		tt.begin()
		b.wantBurstsRejected(tt.topic, tt.want)
	}
}

// In versions 3 to 6, an unknown codec fails the whole request, but only if the partition exists. That must not reveal a hidden topic.
func TestUnknownCodecRevealsNoHiddenTopic(t *testing.T) {
	b := startBobsBroker(t)
	produce := func(topic string) int16 {
		const codecByte, unknownCodec = 22, 7
		batch := fixture.OneRecord(t, "k", "v")
		batch[codecByte] |= unknownCodec
		req := fixture.ProduceOf(topic, -1, batch)
		req.Version = 6
		return b.bob.Call(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
	}
	b.wantCode("a missing topic", produce("missing"), protocol.ErrTopicAuthorizationFailed)
	b.wantCode("a hidden topic", produce("hidden"), protocol.ErrTopicAuthorizationFailed)
	b.allow(acl.Write, acl.Topic("hidden"))
	b.wantCode("with Write", produce("hidden"), protocol.ErrUnknownServerError)
}
