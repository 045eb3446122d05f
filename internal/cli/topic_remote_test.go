package cli_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

func TestOperatorSeesRemoteBytesAndFailures(t *testing.T) {
	data, store := "log.dirs="+t.TempDir(), t.TempDir()
	b := brokertest.Start(t, data, "barnabas.remote.storage.url=file://"+store, "barnabas.remote.storage.copy.interval.ms=1",
		"barnabas.remote.storage.checkpoint.interval.ms=100", "barnabas.remote.storage.snapshot.interval.ms=100", "remote.log.manager.task.interval.ms=20")
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "old", "-p", "1", "-c", "remote.storage.enable=true")
	o.run(0, "produce", "old", "one")
	o.await(`71 B in the object store .* newest checkpoint: (\d+s ago)`, "topic", "describe", "old")
	o.expect("invalid to disable", o.run(1, "config", "delete", "topic", "old", "remote.storage.enable"))

	o.run(0, "config", "set", "cluster", "barnabas.tenant.rules=old max.topics=5")
	stored := fmt.Sprintf(`tenant_stored_bytes{prefix="old"} %d\n`, 2*(71+log.SegmentOverhead)) // the segment and its copy
	for _, sample := range []string{`remotelogsizebytes{topic="old"} 71\n`, `remotecopylagbytes 0\n`, `remotecopybytes_total [1-9]`, stored} {
		testkit.Eventually(t, sample, func() bool {
			var w prom.Samples
			inspect.Node(b).WriteMetrics(w.Writer(), true)
			return regexp.MustCompile(sample).Match(w.Bytes())
		}, testkit.Every(20*time.Millisecond))
	}

	hasIncident := func() bool {
		return slices.ContainsFunc(inspect.Node(b).Problems(), func(p string) bool { return strings.HasPrefix(p, "Tiered storage fails") })
	}
	if err := os.Rename(store, store+"-away"); err != nil {
		t.Fatal(err)
	}
	o.run(0, "produce", "old", "two")
	testkit.Eventually(t, "the incident", func() bool { b.Advance(time.Minute); return hasIncident() }, testkit.Every(20*time.Millisecond))
	if err := os.Rename(store+"-away", store); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the end of the incident", func() bool { return !hasIncident() }, testkit.Every(20*time.Millisecond))

	b.Stop()
	b = brokertest.Start(t, data)
	testkit.Eventually(t, "the incident of a broker without a store", hasIncident, testkit.Every(20*time.Millisecond))
}

// startTiered starts a broker whose tiered records leave the disk at once.
func startTiered(t *testing.T, options ...string) *brokertest.Broker {
	const key = "barnabas.remote.storage."
	return brokertest.Start(t, append(options, key+"new.topics=true", key+"copy.interval.ms=1", key+"checkpoint.interval.ms=50",
		key+"verify.delay.ms=20", "remote.log.manager.task.interval.ms=20", "log.local.retention.bytes=0")...)
}

func awaitOffload(t *testing.T, b *brokertest.Broker, topic string) {
	t.Helper()
	l := inspect.Broker(b).Parts().Logs.Get(protocol.TopicPartition{Topic: topic})
	testkit.Eventually(t, "the records to leave the local disk", func() error {
		if size := l.Size(); size > 0 {
			return fmt.Errorf("%d bytes remain; incidents: %q", size, inspect.Node(b).Problems())
		}
		return nil
	})
}

func TestOperatorReplacesALostStore(t *testing.T) {
	data := "log.dirs=" + t.TempDir()
	b := startTiered(t, data, "barnabas.remote.storage.url=file://"+t.TempDir())
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "old", "-p", "1")
	o.run(0, "topic", "create", "state", "-p", "1", "-c", "cleanup.policy=compact")
	o.run(0, "produce", "old", "one")
	awaitOffload(t, b, "old")
	o.expect("state: owned", o.run(0, "remote", "status"))
	o.expect("topics are tiered", o.run(1, "remote", "leave", "-x"))
	b.Stop()

	b = startTiered(t, data, "barnabas.remote.storage.url=file://"+t.TempDir())
	o = newOperator(t, []*brokertest.Broker{b})
	o.run(0, "produce", "old", "two")
	o.expect("state: other-store", o.run(1, "remote", "status"))
	o.expect("takes the empty store", o.run(0, "remote", "take-over"))
	o.expect("state: other-store", o.run(1, "remote", "status"))
	o.run(0, "remote", "take-over", "-x")
	o.expect("owns the store already", o.run(0, "remote", "take-over", "-x"))
	awaitOffload(t, b, "old")
	o.await(`would pass over 1 offset in 1 partition, about \d+ B.*:\n.*\nold +0 +0 +(0)`, "remote", "accept-loss", "old")
	o.expect("consumers stop before lost records", o.run(1, "remote", "status"))

	// The error waits, although the consumer has asked for no wait.
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.MaxVersions(kversion.V2_8_0()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	fetch, began := kmsg.NewPtrFetchRequest(), time.Now()
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = 1000
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "old", Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	resp, err := fetch.RequestWith(t.Context(), client.SeedBrokers()[0])
	if err != nil || resp.Topics[0].Partitions[0].ErrorCode != int16(protocol.ErrKafkaStorageError) || time.Since(began) < 400*time.Millisecond {
		t.Errorf("after %v: %+v, %v", time.Since(began), resp, err)
	}

	o.expect("cannot read topic olt", o.run(1, "remote", "accept-loss", "old", "olt", "-x"))
	o.expect("consumers stop before lost records", o.run(1, "remote", "status"))
	o.expect("no records of these topics", o.run(0, "remote", "accept-loss", "state", "-x"))
	o.run(0, "remote", "accept-loss", "old", "-x")
	if out := o.run(0, "consume", "old", "--from-beginning", "--exit"); !strings.HasPrefix(out, "two") {
		t.Errorf("a consumer gets %q", out)
	}
	o.run(0, "topic", "delete", "old", "--execute")
	o.run(0, "remote", "leave", "-x")
	o.expect("state: left", o.run(0, "remote", "status"))
}

func TestTakeOverFromABackupLeavesOutNothingUnasked(t *testing.T) {
	disk, backup, store := t.TempDir(), t.TempDir(), "barnabas.remote.storage.url=file://"+t.TempDir()
	b := startTiered(t, "log.dirs="+disk, store)
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "old", "-p", "1")
	o.run(0, "produce", "old", "one")
	awaitOffload(t, b, "old")
	b.Stop()
	if err := os.CopyFS(backup, os.DirFS(disk)); err != nil {
		t.Fatal(err)
	}
	b = startTiered(t, "log.dirs="+disk, store)
	newOperator(t, []*brokertest.Broker{b}).run(0, "produce", "old", "two")
	awaitOffload(t, b, "old")
	b.Stop()

	o = newOperator(t, []*brokertest.Broker{startTiered(t, "log.dirs="+backup, store)})
	o.expect("newer records of 1 partitions", o.run(1, "remote", "take-over", "--force", "-x"))
	o.expect("generation: 1", o.run(1, "remote", "status"))
	o.expect("records after the ends of its logs", o.run(0, "remote", "take-over", "--force", "--leave-out-newer", "-x"))
	o.expect("generation: 2", o.run(0, "remote", "status"))
}

func TestNewTopicsAreTieredButNotCompactedOrInternalOnes(t *testing.T) {
	b := brokertest.Start(t, "barnabas.remote.storage.url=file://"+t.TempDir(), "barnabas.remote.storage.new.topics=true",
		"auto.create.topics.enable=true", "log.local.retention.ms=3600000", "log.local.retention.bytes=1000000")
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "plain")
	o.run(0, "topic", "create", "brief", "-c", "retention.ms=1000", "-c", "retention.bytes=1000")
	o.run(0, "topic", "create", "compacted", "-c", "cleanup.policy=compact")
	o.run(0, "topic", "create", "both", "-c", "cleanup.policy=delete, compact")
	o.run(0, "topic", "create", "local", "-c", "remote.storage.enable=false")
	o.expect("retention.ms", o.run(1, "topic", "create", "invalid", "-c", "retention.ms=soon"))
	o.expect("must not be more", o.run(1, "topic", "create", "invalid", "-c", "retention.ms=1", "-c", "local.retention.ms=2"))

	client, err := kgo.NewClient(kgo.SeedBrokers(b.Address()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	internal := []string{metadata.OffsetsTopic, metadata.TransactionStateTopic, metadata.ShareStateTopic, metadata.SchemasTopic}
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = true
	for _, name := range append(internal, "on-demand") {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	if _, err := req.RequestWith(t.Context(), client); err != nil {
		t.Fatal(err)
	}

	o.run(0, "config", "set", "cluster", "log.cleanup.policy=compact")
	brokertest.AwaitMetadata(t, b)
	o.run(0, "topic", "create", "compacted-by-default")
	o.run(0, "topic", "create", "deleting", "-c", "cleanup.policy=delete")

	brokertest.AwaitMetadata(t, b)
	image, tiered := inspect.Store(b).Image(), []string{"plain", "brief", "on-demand", "deleting"}
	for _, name := range slices.Concat(tiered, internal, []string{"compacted", "both", "local", "compacted-by-default"}) {
		settings := image.Config(metadata.TopicResource, name)
		if image.Topic(name) == nil || config.IsTiered(settings) != slices.Contains(tiered, name) {
			t.Errorf("%s exists: %v, with %v", name, image.Topic(name) != nil, settings)
		}
	}
}

func TestRemoteStatusFailsWhileUploadsDo(t *testing.T) {
	store := t.TempDir()
	b := startTiered(t, "barnabas.remote.storage.url=file://"+store)
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "old", "-p", "1")
	testkit.Eventually(t, "the first checkpoint", func() bool { return inspect.Node(b).Store().Image().BucketOwnership().Newest.Key != "" })
	if err := os.WriteFile(store+"/v1/data", nil, 0o600); err != nil { // no folder can be made there, and the claims are still listed
		t.Fatal(err)
	}
	o.run(0, "produce", "old", "one")
	testkit.Eventually(t, "the incident", func() bool {
		b.Advance(time.Minute)
		return len(inspect.Node(b).Problems()) > 0
	}, testkit.Every(20*time.Millisecond))
	status := o.run(1, "remote", "status")
	o.expect("state: owned", status)
	o.expect(": Tiered storage fails", status)
}

func TestPlansShowWhatOnlyTheStoreHas(t *testing.T) {
	b := startTiered(t, "barnabas.remote.storage.url=file://"+t.TempDir())
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "old", "-p", "1")
	o.run(0, "produce", "old", "one", "two")
	awaitOffload(t, b, "old")
	plan := o.run(0, "topic", "delete-records", "old", "--all")
	o.expect("old 0 0 1 2 2 ", strings.Join(strings.Fields(plan), " "))
	o.expect("warning: deleting remote records frees no disk", plan)

	disable := []string{"topic", "alter", "old", "-c", "remote.storage.enable=false", "-c", "remote.log.delete.on.disable=true"}
	o.expect("old 0 0 1 2 2 ", strings.Join(strings.Fields(o.run(1, disable...)), " "))
	o.expect("the change drops ", o.run(1, "config", "set", "topic", "old", "retention.bytes=10"))
	o.expect("one", o.run(0, "consume", "old", "--from-beginning", "--exit"))
	o.expect("the change drops 2 offsets", o.run(0, append(disable, "-x")...))
}
