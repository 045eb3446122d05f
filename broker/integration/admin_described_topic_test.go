package integration

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// MirrorMaker 2 copies each setting that is neither a default nor from a broker's file, and Apache Kafka rejects our own keys.
func TestInheritedOwnKeysHaveTrueValuesAndAreNotMirrored(t *testing.T) {
	b := fixture.StartWithKey(t)
	client := fixture.NewClient(t, b)
	admin := kadm.NewClient(client)
	set := func(kind kmsg.ConfigResourceType, name, key, value string) {
		t.Helper()
		req := fixture.AlterationOf(kind, name, kmsg.IncrementalAlterConfigOpSet, key, value)
		if got := fixture.Call[*kmsg.IncrementalAlterConfigsResponse](t, client, req).Resources[0]; got.ErrorCode != 0 {
			t.Fatalf("%s=%s: %+v", key, value, got)
		}
	}
	describe := func(topic string) []kmsg.DescribeConfigsResponseResourceConfig {
		req := ops.ConfigsRequest(kmsg.ConfigResourceTypeTopic, []string{topic})
		req.IncludeSynonyms = true
		return fixture.Call[*kmsg.DescribeConfigsResponse](t, client, req).Resources[0].Configs
	}
	want := func(topic, key, value string, source, origin kmsg.ConfigSource) {
		t.Helper()
		all := describe(topic)
		e := all[slices.IndexFunc(all, func(e kmsg.DescribeConfigsResponseResourceConfig) bool { return e.Name == key })]
		if *e.Value != value || e.Source != source || ops.OriginOf(&e) != origin {
			t.Errorf("%s has %s=%s from %v, in truth %v; want %s from %v, in truth %v", topic, key, *e.Value, e.Source, ops.OriginOf(&e), value, source, origin)
		}
	}
	const skipped, ofCluster, ofTopic = kmsg.ConfigSourceStaticBrokerConfig, kmsg.ConfigSourceDynamicDefaultBrokerConfig, kmsg.ConfigSourceDynamicTopicConfig

	set(kmsg.ConfigResourceTypeBroker, "", "barnabas.durable", "auto")
	set(kmsg.ConfigResourceTypeBroker, "", "barnabas.encryption", "true")
	set(kmsg.ConfigResourceTypeBroker, "", "log.retention.ms", "5000000")
	created, err := admin.CreateTopic(t.Context(), 1, 1, nil, "orders")
	if err != nil {
		t.Fatal(err)
	}
	for key, c := range created.Configs {
		if strings.HasPrefix(key, "barnabas.") && c.Source != skipped {
			t.Errorf("the response of CreateTopics has %s from %v", key, c.Source)
		}
	}
	want("orders", "barnabas.durable", "auto", skipped, ofCluster)
	want("orders", "barnabas.encryption", "true", skipped, ofCluster)
	want("orders", "retention.ms", "5000000", ofCluster, ofCluster)
	want("jobs", "barnabas.encryption", "true", ofTopic, ofTopic)

	set(kmsg.ConfigResourceTypeBroker, "", "barnabas.encryption", "false")
	want("orders", "barnabas.encryption", "true", skipped, ofTopic)

	described := map[string]*string{}
	for _, e := range describe("orders") {
		described[e.Name] = e.Value
	}
	if _, err := admin.CreateTopic(t.Context(), 1, 1, described, "again"); err != nil {
		t.Fatal(err)
	}
	want("again", "barnabas.encryption", "true", ofTopic, ofTopic)
	want("again", "barnabas.durable", "auto", ofTopic, ofTopic)
}
