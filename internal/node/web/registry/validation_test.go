package registry_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/protocol"
)

func kafkaClient(t testing.TB, b *brokertest.Broker, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(b.Address()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func createTopic(t testing.TB, c *kgo.Client, name string, partitions int32, settings ...string) {
	t.Helper()
	configs := map[string]*string{}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		configs[key] = &value
	}
	if _, err := kadm.NewClient(c).CreateTopic(t.Context(), partitions, 1, configs, name); err != nil {
		t.Fatal(err)
	}
}

func withID(id int) []byte { return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), 2) }

func TestRecordsNeedASchemaOfTheirSubject(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	ctx, schemas, admin := t.Context(), client(t, b, ""), kafkaClient(t, b)
	createTopic(t, admin, "t", 1, "confluent.value.schema.validation=true", "confluent.key.schema.validation=true")
	for i, subject := range []string{"t-key", "t-value", "other-value"} {
		if _, err := schemas.RegisterSchema(ctx, subject, avro([]string{`"int"`, `"long"`, `"string"`}[i]), -1, -1); err != nil {
			t.Fatal(err)
		}
	}
	for name, opts := range map[string][]kgo.Opt{
		"zstd":         {kgo.ProducerBatchCompression(kgo.ZstdCompression())},
		"message sets": {kgo.MaxVersions(kversion.V0_10_2()), kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.GzipCompression())},
	} {
		c := kafkaClient(t, b, opts...)
		for i, tt := range []struct {
			key, value []byte
			want       error
		}{
			{withID(1), withID(2), nil},
			{nil, nil, nil},
			{withID(2), withID(2), kerr.InvalidRecord},
			{nil, withID(3), kerr.InvalidRecord},
			{nil, withID(99), kerr.InvalidRecord},
			{nil, []byte{}, kerr.InvalidRecord},
			{[]byte("a text"), withID(2), kerr.InvalidRecord},
			{withID(1), append(withID(2), make([]byte, 1000)...), nil},
		} {
			if err := c.ProduceSync(ctx, &kgo.Record{Topic: "t", Key: tt.key, Value: tt.value}).FirstErr(); !errors.Is(err, tt.want) {
				t.Errorf("%s, record %d: %v, want %v", name, i, err, tt.want)
			}
		}
	}

	// Requests that arrive together are checked too, and the response names the record.
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Value: withID(2)}, protocol.Record{Offset: 1, Value: withID(3)})
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range producePipelined(t, b, batch, 5) {
		if p.ErrorCode != kerr.InvalidRecord.Code || len(p.ErrorRecords) != 1 || p.ErrorRecords[0].RelativeOffset != 1 ||
			!strings.Contains(*p.ErrorMessage, "t-value has no schema with the id 3") {
			t.Errorf("%+v", p)
		}
	}
	if ends, err := kadm.NewClient(admin).ListEndOffsets(ctx, "t"); err != nil || ends["t"][0].Offset != 6 {
		t.Errorf("the topic ends at %+v, %v", ends, err)
	}

	write := func(what string, want error) {
		t.Helper()
		if err := admin.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: withID(2)}).FirstErr(); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", what, err, want)
		}
	}
	_, err = schemas.DeleteSubject(ctx, "t-value", sr.SoftDelete)
	write(fmt.Sprint("after a deletion, ", err), nil)
	_, err = schemas.DeleteSubject(ctx, "t-value", sr.HardDelete)
	write(fmt.Sprint("after a permanent deletion, ", err), kerr.InvalidRecord)
	_, err = kadm.NewClient(admin).AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: "confluent.value.schema.validation"}}, "t")
	write(fmt.Sprint("without the setting, ", err), nil)
}

// The records have no ids. A response that says so shows that they were decompressed.
func TestSizeLimitsComeBeforeTheCheckOfSchemas(t *testing.T) {
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{Codec: protocol.CodecGzip}, protocol.Record{Value: bytes.Repeat([]byte("x"), 100_000)})
	if err != nil {
		t.Fatal(err)
	}
	for limit, want := range map[string]*kerr.Error{"max.message.bytes=100": kerr.MessageTooLarge, "max.decompressed.message.bytes=1000": kerr.InvalidRecord} {
		b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
		createTopic(t, kafkaClient(t, b), "t", 1, "confluent.value.schema.validation=true", limit)
		if p := producePipelined(t, b, batch, 1)[0]; p.ErrorCode != want.Code || len(p.ErrorRecords) > 0 {
			t.Errorf("%s: %+v", limit, p)
		}
	}
}

// producePipelined sends several requests for the topic t in one write.
func producePipelined(t *testing.T, b *brokertest.Broker, batch []byte, count int) (responses []kmsg.ProduceResponseTopicPartition) {
	conn, err := net.Dial("tcp", b.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	r := &kmsg.ProduceRequest{Version: 8, Acks: 1, TimeoutMillis: 60_000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}}
	if _, err := conn.Write(bytes.Repeat(kmsg.NewRequestFormatter().AppendRequest(nil, r, 1), count)); err != nil {
		t.Fatal(err)
	}
	for range count {
		var size uint32
		err := binary.Read(conn, binary.BigEndian, &size)
		frame, response := make([]byte, max(size, 4)), kmsg.ProduceResponse{Version: 8}
		_, readErr := io.ReadFull(conn, frame)
		if err := errors.Join(err, readErr); err != nil {
			t.Fatal(err)
		}
		if err := response.ReadFrom(frame[4:]); err != nil {
			t.Fatal(err)
		}
		responses = append(responses, response.Topics[0].Partitions[0])
	}
	return responses
}

func TestSchemaOfAnotherBrokerIsAcceptedAtOnce(t *testing.T) {
	brokers := brokertest.StartCluster(t, 2, "barnabas.http.listeners=HTTP://127.0.0.1:0", "offsets.topic.replication.factor=1")
	c := kafkaClient(t, brokers[0], kgo.RecordPartitioner(kgo.ManualPartitioner()))
	createTopic(t, c, "t", 2, "confluent.value.schema.validation=true")
	brokertest.AwaitMetadata(t, brokers...)
	for i := range 6 {
		var id int
		err := retryWhileUnavailable(t, func() (err error) {
			id, err = client(t, brokers[i%2], "").RegisterSchema(t.Context(), "t-value", avro(fmt.Sprintf(`{"type":"int","n":%d}`, i)), -1, -1)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		brokertest.AwaitMetadata(t, brokers...) // a loaded machine may take more than a second to learn of the topic _schemas
		for partition := range int32(2) {
			if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: partition, Value: withID(id)}).FirstErr(); err != nil {
				t.Errorf("id %d, partition %d: %v", id, partition, err)
			}
		}
	}
}
