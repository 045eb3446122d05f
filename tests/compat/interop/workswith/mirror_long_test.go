//go:build long

package workswith

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// mirrored is the name of the copy of orders.
const mirrored = "a." + orders

// MirrorMaker copies a topic, its settings and the offsets of a group from cluster a to cluster b, and then follows their changes.
// Partition 0 of the source starts at offset 100, so that offsets differ between the clusters.
func TestMirrorMakerCopiesRecordsSettingsAndOffsets(t *testing.T) {
	cache := peers.CacheFor(t)
	a := startBroker(t, cache, peers.BrokerOptions{})
	b := startBroker(t, cache, peers.BrokerOptions{ClusterID: "bWlycm9yVGFyZ2V0QnJva2"})
	a.createOrders(t, map[string]*string{"retention.ms": new("86400000"), "max.message.bytes": new("500000")})
	p, err := cache.StartMirrorMaker(t.TempDir(), mirrorConfig(a.addr, b.addr))
	check(t, err)
	mirror := watch(t, p)

	testkit.Eventually(t, "partition 0", mirror.whileRunning(func() error { return compareCopy(t, a, b, 0, 400) }), slowly...)
	testkit.Eventually(t, "partition 1", mirror.whileRunning(func() error { return compareCopy(t, a, b, 1, 300) }), slowly...)
	testkit.Eventually(t, "the settings", mirror.whileRunning(func() error {
		return hasSettings(t, b, map[string]string{"retention.ms": "86400000", "max.message.bytes": "500000"})
	}), slowly...)
	testkit.Eventually(t, "the offset", mirror.whileRunning(func() error {
		return b.committed(t, billing, mirrored, 0, 400, 400)
	}), slowly...)

	a.produce(t, 0, 100)
	a.commit(t, 0, 600)
	a.commit(t, 1, 300)
	altered, err := a.admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "retention.ms", Value: new("172800000")}}, orders)
	check(t, err)
	check(t, altered[0].Err)

	testkit.Eventually(t, "the new records", mirror.whileRunning(func() error { return compareCopy(t, a, b, 0, 500) }), slowly...)
	testkit.Eventually(t, "the new settings", mirror.whileRunning(func() error {
		return hasSettings(t, b, map[string]string{"retention.ms": "172800000", "max.message.bytes": "500000"})
	}), slowly...)
	testkit.Eventually(t, "the new offsets", mirror.whileRunning(func() error {
		return errors.Join(b.committed(t, billing, mirrored, 0, 500, 500), b.committed(t, billing, mirrored, 1, 300, 300))
	}), slowly...)
}

// Apache Kafka rejects a topic with a key that only Barnabas has. So MirrorMaker must not copy those that a topic inherits, neither when
// it creates the copy, nor when it follows a change.
func TestMirrorMakerCreatesTopicsOnApacheKafka(t *testing.T) {
	cache := peers.CacheFor(t)
	keyFile := filepath.Join(t.TempDir(), "key")
	_, err := keys.CreateFile(keyFile)
	check(t, err)
	a := startBrokerOf(t, cache, peers.Barnabas, peers.BrokerOptions{Config: map[string]string{"barnabas.encryption.key.file": keyFile}})
	b := startBrokerOf(t, cache, peers.Apache44, peers.BrokerOptions{ClusterID: "bWlycm9yVGFyZ2V0QnJva2",
		Config: map[string]string{"auto.create.topics.enable": "false"}})
	setForCluster := func(key, value string) {
		altered, err := a.admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: key, Value: &value}})
		check(t, err)
		check(t, altered[0].Err)
	}
	setForCluster("barnabas.durable", "off")
	setForCluster("barnabas.encryption", "true")
	a.createOrders(t, map[string]*string{"retention.ms": new("86400000")})
	p, err := cache.StartMirrorMaker(t.TempDir(), mirrorConfig(a.addr, b.addr))
	check(t, err)
	mirror := watch(t, p)

	testkit.Eventually(t, "the settings", mirror.whileRunning(func() error {
		return hasSettings(t, b, map[string]string{"retention.ms": "86400000"})
	}), slowly...)
	testkit.Eventually(t, "partition 0", mirror.whileRunning(func() error { return compareCopy(t, a, b, 0, 400) }), slowly...)
	testkit.Eventually(t, "partition 1", mirror.whileRunning(func() error { return compareCopy(t, a, b, 1, 300) }), slowly...)

	setForCluster("barnabas.encryption", "false") // the topic stays encrypted
	altered, err := a.admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "retention.ms", Value: new("172800000")}}, orders)
	check(t, err)
	check(t, altered[0].Err)
	testkit.Eventually(t, "the new settings", mirror.whileRunning(func() error {
		return hasSettings(t, b, map[string]string{"retention.ms": "172800000"})
	}), slowly...)
}

func mirrorConfig(a, b string) map[string]string {
	config := map[string]string{
		"clusters":                   "a,b",
		"a.bootstrap.servers":        a,
		"b.bootstrap.servers":        b,
		"a->b.enabled":               "true",
		"a->b.topics":                orders,
		"a->b.groups":                billing,
		"sync.group.offsets.enabled": "true",
		"offset.lag.max":             "0",     // an offset at the end of a partition is translated exactly
		"emit.heartbeats.enabled":    "false", // saves a second worker, from b to a
		"b.offset.flush.interval.ms": "1000",
		"b.session.timeout.ms":       "30000",
		"plugin.discovery":           "service_load", // saves a scan of all jars
		"b.plugin.discovery":         "service_load",
	}
	for _, topics := range []string{"", "checkpoints.topic.", "heartbeats.topic.",
		"offset-syncs.topic.", "config.storage.", "offset.storage.", "status.storage."} {
		config[topics+"replication.factor"] = "1"
	}
	for _, job := range []string{"refresh.groups", "emit.checkpoints", "sync.group.offsets", "sync.topic.configs"} {
		config[job+".interval.seconds"] = "2"
	}
	return config
}

// compareCopy returns an error until the copy of a partition has count records. It fails the test if they differ from the source's.
func compareCopy(t *testing.T, a, b *broker, partition int32, count int) error {
	source, errSource := a.read(t, orders, partition, count)
	copies, errCopies := b.read(t, mirrored, partition, count)
	if err := errors.Join(errSource, errCopies); err != nil {
		return err
	}
	if len(source) != count || len(copies) != count {
		t.Fatalf("partition %d has %d records, its copy %d, want %d", partition, len(source), len(copies), count)
	}
	content := func(r *kgo.Record) string {
		return fmt.Sprintf("key %q, value %q (null: %t), headers %q, timestamp %d", r.Key, r.Value, r.Value == nil, r.Headers, r.Timestamp.UnixMilli())
	}
	for i := range source {
		if got, want := content(copies[i]), content(source[i]); got != want {
			t.Fatalf("record %d of partition %d has %s, want %s", i, partition, got, want)
		}
	}
	return nil
}

// hasSettings returns an error unless these are all settings of the copy that are not defaults.
func hasSettings(t *testing.T, b *broker, want map[string]string) error {
	described, err := b.admin.DescribeTopicConfigs(t.Context(), mirrored)
	if err != nil {
		return err
	}
	got := map[string]string{}
	for _, c := range described[0].Configs {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			got[c.Key] = c.MaybeValue()
		}
	}
	if !maps.Equal(got, want) {
		return fmt.Errorf("%s has the settings %v, want %v", mirrored, got, want)
	}
	return nil
}
