package rest_test

import (
	"crypto/md5"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
)

func TestConsumerFindsTheSchemaInAHeader(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0", "num.partitions=1")
	c := caller{t: t, url: "http://" + b.Address("HTTP")}
	c.do("POST", "/subjects/t-value/versions", "application/json", `{"schema":"\"long\""}`, 200, "")
	producer, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	guid := md5.Sum([]byte(`"long"`))
	r := &kgo.Record{Topic: "t", Value: []byte("\x9e\x1f"), Headers: []kgo.RecordHeader{{Key: "__value_schema_id", Value: append([]byte{1}, guid[:]...)}}}
	if err := producer.ProduceSync(t.Context(), r).FirstErr(); err != nil {
		t.Fatal(err)
	}
	instance := c.newInstance("g", `{"format":"avro","auto.offset.reset":"earliest","auto.commit.enable":false}`)
	c.do("POST", instance+"/assignments", jsonV2, `{"partitions":[{"topic":"t","partition":0}]}`, 204, "")
	if got := c.read(instance, "application/vnd.kafka.avro.v2+json", 1); !slices.Equal(got, []string{"1999"}) {
		t.Errorf("got %s", got)
	}
}
