package node

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

// readAtUse are the keys that the broker reads from its configuration whenever it needs
// them, so no other package has to be notified of a change.
var readAtUse = []string{
	"errors.deadletterqueue.auto.create.topics.enable", "errors.deadletterqueue.topic.name.prefix",
	"barnabas.shutdown.wait.ms", "log.message.downconversion.enable", "min.insync.replicas",
	"transaction.partition.verification.enable", "replica.alter.log.dirs.io.max.bytes.per.second",
	"barnabas.replica.stream.compression.enable",
	"leader.replication.throttled.rate", "follower.replication.throttled.rate", "barnabas.reassignment.bytes.per.second", "barnabas.catch.up.gently",
	"barnabas.demote.slow.brokers", "barnabas.client.racks", "barnabas.client.racks.consumers",
	"barnabas.balance", "barnabas.balance.replace.after.ms", // by balance.Balancer, at each step
	"unclean.leader.election.enable", "barnabas.drained.brokers", tenant.RulesKey, metadata.UndeleteWindowKey, // by the controller, in the metadata
	"remote.fetch.max.wait.ms", "remote.list.offsets.request.timeout.ms",
	"remote.log.manager.copy.max.bytes.per.second", "remote.log.manager.fetch.max.bytes.per.second",
	"group.consumer.assignment.interval.ms", "group.share.assignment.interval.ms", "group.streams.assignment.interval.ms", // by the coordinator
	"num.replica.fetchers",      // by the fetchers, after each response
	"metric.reporters",          // by cruisecontrol.Reporter, at each step
	"barnabas.scram.users.used", // at the start, in the metadata
	// The connection limits take them over with every alteration; broker tests that.
	"max.connection.creation.rate", "max.connections", "max.connections.per.ip", "max.connections.per.ip.overrides",
}

// This test alters every key that can be altered for all brokers and that the table marks as
// supported. The package that uses the key must then have the new value, and the old one again
// once the key is deleted.
func TestAlteredKeysTakeEffect(t *testing.T) {
	c, err := config.Load(config.Options{Overrides: []string{"listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=" + t.TempDir(), "barnabas.admin.listener="}})
	if err != nil {
		t.Fatal(err)
	}
	ctx := context.Background()
	s, err := Open(ctx, Options{Config: c})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(ctx)
	if out, err := s.store.CreateTopics(ctx,
		metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "t", Partitions: 1, ReplicationFactor: 1}}}); err != nil || out[0].Err != nil {
		t.Fatal(err, out)
	}
	inForce := func() string {
		o := s.logs.Cleaner().Options()
		return fmt.Sprintf("%+v %d %d %d %g %v %d %d %d", *s.logs.Get(protocol.TopicPartition{Topic: "t"}).Config(),
			o.Threads, o.DedupeBufferSize, o.IOBufferSize, o.MaxBytesPerSecond, o.Backoff, s.producerState.ExpirationMs.Load(), s.logs.FlushThreads(),
			s.logs.CheckRate())
	}
	read := func() string {
		c := s.broker.Config()
		stored := s.store.Image().Config(metadata.BrokerResource, "")
		return fmt.Sprint(c.Broker().Tiering, c.Broker().CruiseControl, c.Broker().ClientRacks, c.Broker().RackConsumers, c.GroupSettings(nil)) +
			fmt.Sprintf("%s %+v %+v %+v %+v %d %t",
				stored["barnabas.drained.brokers"]+stored[metadata.UsedScramSeedsKey]+stored[tenant.RulesKey]+stored[metadata.UndeleteWindowKey], c.Broker().Network,
				c.Broker().Replication, c.Broker().Transaction, c.Broker().ShareState, c.TopicMinInsyncReplicas(nil), c.TopicDownConversion(nil))
	}
	values := map[string]string{
		"compression.gzip.level": "5", "compression.lz4.level": "5", "compression.type": "zstd",
		"log.cleanup.policy": "compact", "log.message.timestamp.type": "LogAppendTime",
		"log.retention.bytes": "1000000", "log.retention.ms": "1000000", "log.flush.interval.ms": "1000", "log.roll.ms": "1000000", "log.roll.jitter.ms": "1000",
		"max.connections.per.ip.overrides": "127.0.0.1:5", "errors.deadletterqueue.topic.name.prefix": "dead.",
		"barnabas.drained.brokers": "7", "barnabas.durable": "off", "barnabas.client.racks": "10.1.0.0/16=a", "barnabas.client.racks.consumers": "User:a",
		"log.local.retention.bytes": "1000", "log.local.retention.ms": "1000", "log.remote.copy.lag.bytes": "1000",
		metadata.UsedScramSeedsKey: "v1", tenant.RulesKey: "shop. max.topics=1", "metric.reporters": config.CruiseControlReporter,
	}
	walked := 0
	for _, k := range config.Keys(config.ScopeBroker) {
		if k.Dynamic != config.ClusterWide || k.Tier != config.TierHonoured {
			continue
		}
		if k.Name == metadata.UsedApplyEntriesKey { // TestStartAppliesEachEntryOnce reads it
			continue
		}
		if k.Name == config.PrincipalGroupsKey || k.Name == config.PasswordMinLengthKey { // package broker tests them
			continue
		}
		if k.Name == metadata.EncryptionKey { // it needs a key, and cannot be taken back; package cli tests it
			continue
		}
		walked++
		look := inForce
		for _, name := range readAtUse {
			if name == k.Name {
				look = read
			}
		}
		value := values[k.Name]
		if value == "" {
			value = another(k)
		}
		codec, isLevel := strings.CutPrefix(strings.TrimSuffix(k.Name, ".level"), "compression.")
		if isLevel && codec != "type" {
			alter(t, s, "compression.type", &codec) // levels count for their codec alone
		}
		before := look()
		alter(t, s, k.Name, &value)
		if look() == before {
			t.Errorf("%s=%s is accepted and changes nothing", k.Name, value)
		}
		alter(t, s, k.Name, nil)
		if after := look(); after != before {
			t.Errorf("%s is deleted and what was in force is not again:\n%s\n%s", k.Name, before, after)
		}
		if isLevel && codec != "type" {
			alter(t, s, "compression.type", nil)
		}
	}
	if walked < 35 {
		t.Errorf("%d keys were walked", walked)
	}
}

// another returns a valid value that is not the default.
func another(k *config.Key) string {
	if n, err := strconv.ParseFloat(k.Default, 64); err == nil {
		if n > 1000 {
			return strconv.FormatInt(int64(min(n, 1<<40)/2), 10)
		}
		if strings.Contains(k.Default, ".") {
			return strconv.FormatFloat(n/2, 'g', -1, 64)
		}
		return strconv.FormatInt(int64(n)*2+min(1, int64(1/(n+1))), 10)
	}
	if on, err := strconv.ParseBool(k.Default); err == nil {
		return strconv.FormatBool(!on)
	}
	for _, value := range k.Valid.Values {
		if value != k.Default {
			return value
		}
	}
	return ""
}

func alter(t *testing.T, s *Node, name string, value *string) {
	t.Helper()
	entry := metadata.ConfigChange{Name: name, Value: value}
	if value == nil {
		entry.Op = metadata.ConfigDelete
	}
	out, err := s.store.IncrementalAlterConfigs(context.Background(), metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{
		{Resource: metadata.ConfigResource{Type: metadata.BrokerResource}, Changes: []metadata.ConfigChange{entry}}}})
	if err != nil || out[0].Err != nil {
		t.Fatal(name, err, out)
	}
}
