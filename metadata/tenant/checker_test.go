package tenant_test

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

var clusterDefault = metadata.ConfigResource{Type: metadata.BrokerResource}

func topicResource(name string) metadata.ConfigResource {
	return metadata.ConfigResource{Type: metadata.TopicResource, Name: name}
}

// cluster is a controller with the metadata of three brokers.
type cluster struct {
	t          *testing.T
	static     *config.Config
	controller *controller.Controller
	image      *metadata.Image
}

func newCluster(t *testing.T, overrides ...string) *cluster {
	settings := settingsOf(t, overrides...)
	c := &cluster{t: t, static: settings.Current(), image: metadata.EmptyImage()}
	c.controller = controller.New(controller.Options{Schema: &config.Schema{Current: settings.Current}, TenantSettings: settings})
	for id := range int32(3) {
		c.apply([]metadata.Record{&metadata.BrokerRecord{Broker: metadata.Broker{ID: id + 1, Epoch: 1}}})
	}
	return c
}

func (c *cluster) apply(records []metadata.Record) {
	c.t.Helper()
	draft := metadata.NewDraft(c.image)
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			c.t.Fatal(err)
		}
	}
	c.image, _ = draft.Finish(c.image.Version() + 1)
}

// changesOf reads key=value, key+=value, key-=value, and a key alone, which is deleted.
func changesOf(settings ...string) (changes []metadata.ConfigChange) {
	for _, s := range settings {
		key, value, hasValue := strings.Cut(s, "=")
		change := metadata.ConfigChange{Name: strings.TrimRight(key, "+-"), Value: &value}
		switch {
		case !hasValue:
			change.Op = metadata.ConfigDelete
		case strings.HasSuffix(key, "+"):
			change.Op = metadata.ConfigAppend
		case strings.HasSuffix(key, "-"):
			change.Op = metadata.ConfigSubtract
		}
		changes = append(changes, change)
	}
	return changes
}

func entriesOf(settings ...string) (entries []metadata.ConfigEntry) {
	for _, change := range changesOf(settings...) {
		if change.Op == metadata.ConfigSet {
			entries = append(entries, metadata.ConfigEntry{Name: change.Name, Value: change.Value})
		}
	}
	return entries
}

func (c *cluster) alter(r metadata.ConfigResource, settings ...string) error {
	records, results := c.controller.IncrementalAlterConfigs(c.image, metadata.IncrementalAlterConfigs{
		Alterations: []metadata.ConfigAlteration{{Resource: r, Changes: changesOf(settings...)}}})
	c.apply(records)
	return results[0].Err
}

func (c *cluster) create(name string, partitions int32, replicas int16, settings ...string) error {
	records, results := c.controller.CreateTopics(c.image, metadata.CreateTopics{
		Topics: []metadata.NewTopic{{Name: name, Partitions: partitions, ReplicationFactor: replicas, Configs: entriesOf(settings...)}}})
	c.apply(records)
	return results[0].Err
}

func (c *cluster) grow(name string, count int32) error {
	records, results := c.controller.CreatePartitions(c.image, metadata.CreatePartitions{Topics: []metadata.NewPartitions{{Topic: name, Count: count}}})
	c.apply(records)
	return results[0].Err
}

func (c *cluster) reassign(name string, replicas ...int32) error {
	records, results := c.controller.AlterPartitionReassignments(c.image, metadata.AlterReassignments{
		Reassignments: []metadata.Reassignment{{TopicPartition: protocol.TopicPartition{Topic: name}, Replicas: replicas}}})
	c.apply(records)
	return results[0].Err
}

func (c *cluster) allowed(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Errorf("rejected: %v", err)
	}
}

func (c *cluster) rejected(err error, message string) {
	c.t.Helper()
	if !errors.Is(err, protocol.ErrPolicyViolation) || !strings.Contains(err.Error(), message) {
		c.t.Errorf("got %v, want POLICY_VIOLATION with %q", err, message)
	}
}

func TestDeletedFilesCannotOutlastALimit(t *testing.T) {
	const day = "file.delete.delay.ms=86400000"
	c := newCluster(t)
	c.allowed(c.create("full.old", 1, 1, day))
	c.allowed(c.alter(clusterDefault, tenant.RulesKey+"=full. max.stored.bytes=1MB, brief. max.retention.ms=30d, few. max.topics=5"))

	c.rejected(c.create("full.a", 1, 1, day), "Rule max.stored.bytes=1048576 for prefix 'full.': topic 'full.a' would keep deleted files")
	c.allowed(c.create("few.a", 1, 1, day))
	c.allowed(c.create("brief.a", 1, 1, "file.delete.delay.ms=0"))
	c.allowed(c.alter(topicResource("brief.a"), "file.delete.delay.ms=60000"))
	c.rejected(c.alter(topicResource("brief.a"), "file.delete.delay.ms=60001"), "Rule max.retention.ms")
	c.allowed(c.alter(topicResource("full.old"), "segment.ms=1000"))
	c.rejected(c.alter(topicResource("full.old"), day+"0"), "at most 86400000")
}

func TestOlderTopicMayChangeButNotGetWorse(t *testing.T) {
	c, old := newCluster(t), topicResource("shop.old")
	c.allowed(c.create("shop.old", 4, 2, "retention.ms=5000", "min.insync.replicas=2", "compression.type=lz4"))
	c.allowed(c.alter(clusterDefault, tenant.RulesKey+"=shop. min.replicas=3 min.insync.replicas=3 max.partitions=2 max.retention.ms=1s locked=compression.type"))

	c.allowed(c.alter(old, "segment.ms=1000", "compression.type= lz4"))
	c.allowed(c.alter(old, "retention.ms=4000", "cleanup.policy+=compact"))
	c.rejected(c.alter(old, "retention.ms=4001"), "Rule max.retention.ms=1000 for prefix 'shop.': topic 'shop.old' would have retention.ms=4001.")
	c.rejected(c.alter(old, "cleanup.policy-=delete"), "forever")
	c.rejected(c.alter(old, "cleanup.policy="), "forever")
	c.rejected(c.alter(old, "min.insync.replicas"), "would have min.insync.replicas=1")
	c.rejected(c.alter(old, "compression.type"), "locked=compression.type")
	c.rejected(c.grow("shop.old", 5), "min.replicas=3")

	c.rejected(c.reassign("shop.old", 1), "replication factor of 1")
	c.allowed(c.reassign("shop.old", 1, 2, 3))
	c.allowed(c.reassign("shop.old")) // a cancellation returns to two replicas
	c.allowed(c.reassign("shop.old", 3, 1))
}

func TestLockCoversKeysThatOverrideTheSetting(t *testing.T) {
	c := newCluster(t)
	c.allowed(c.alter(clusterDefault, tenant.RulesKey+"=* locked=segment.bytes locked=message.timestamp.after.max.ms"))
	c.rejected(c.create("a", 1, 1, "internal.segment.bytes=100"), "locked=segment.bytes")
	c.rejected(c.create("a", 1, 1, "message.timestamp.difference.max.ms=99999999999"), "locked=message.timestamp.after.max.ms")
	c.allowed(c.create("a", 1, 1, "segment.bytes=+1073741824"))
	c.allowed(c.create("b", 1, 1))
	c.allowed(c.alter(clusterDefault, "log.segment.bytes=2000000"))
}

func TestRequiredValueHoldsOnEveryWay(t *testing.T) {
	const key = "unclean.leader.election.enable"
	c := newCluster(t, "barnabas.audit.log.file=/audit")
	c.allowed(c.create("a.old", 1, 1))
	c.allowed(c.alter(clusterDefault, tenant.RulesKey+"=a. required=barnabas.audit.access=TRUE required="+key+"=false, b. required=segment.bytes=2000000"))
	const audited = "barnabas.audit.access=true"
	c.rejected(c.create("a.new", 1, 1), "Rule required=barnabas.audit.access=true for prefix 'a.': topic 'a.new' would have barnabas.audit.access=false")
	c.rejected(c.create("a.new", 1, 1, audited, key+"=true"), key+"=true")
	c.allowed(c.create("a.new", 1, 1, audited))
	c.rejected(c.alter(topicResource("a.new"), "barnabas.audit.access"), "required=")
	c.rejected(c.alter(clusterDefault, key+"=true"), key+"=true")
	c.rejected(c.create("b.new", 1, 1, "segment.bytes=2000000", "internal.segment.bytes=100"), "internal.segment.bytes")

	// A topic that is older than the rule can be changed, and can come to keep the rule.
	c.allowed(c.alter(topicResource("a.old"), "retention.ms=5"))
	c.allowed(c.alter(topicResource("a.old"), audited))
	c.rejected(c.alter(topicResource("a.old"), "barnabas.audit.access=false"), "required=")
}

func TestDefaultsCannotTakeTopicsPastARule(t *testing.T) {
	c := newCluster(t, "log.retention.hours=1")
	broker2 := metadata.ConfigResource{Type: metadata.BrokerResource, Name: "2"}
	c.allowed(c.alter(clusterDefault, tenant.RulesKey+"=shop. max.retention.ms=1h"))
	c.allowed(c.create("shop.a", 1, 1))
	c.rejected(c.alter(clusterDefault, "log.retention.ms=-1"), "forever")
	c.rejected(c.alter(broker2, "log.cleanup.policy=compact"), "forever")

	// Each of the two changes is allowed alone.
	c.allowed(c.alter(topicResource("shop.a"), "retention.ms=1000"))
	_, results := c.controller.IncrementalAlterConfigs(c.image, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{
		{Resource: broker2, Changes: changesOf("log.retention.ms=-1")}, {Resource: topicResource("shop.a"), Changes: changesOf("retention.ms")}}})
	c.allowed(results[0].Err)
	c.rejected(results[1].Err, "forever")

	if err := c.alter(broker2, tenant.RulesKey+"=shop. max.topics=1"); err == nil || !strings.Contains(err.Error(), "only at default cluster level") {
		t.Errorf("rules for one broker: %v", err)
	}
}

// The brokers' files may have any defaults, and a node that is only a controller has other files.
func TestSeparateControllerTrustsOnlyTheMetadata(t *testing.T) {
	c := newCluster(t, "process.roles=controller", "node.id=9", "controller.quorum.voters=9@localhost:9093",
		"listeners=CONTROLLER://localhost:9093", "controller.listener.names=CONTROLLER")
	c.allowed(c.create("shop.old", 1, 1))
	c.allowed(c.alter(clusterDefault, tenant.RulesKey+"=shop. max.retention.ms=30d"))
	c.rejected(c.create("shop.a", 1, 1), "does not read the brokers' files")
	c.rejected(c.create("shop.a", 1, 1, "retention.ms=1000"), "its own cleanup.policy")
	c.allowed(c.create("shop.a", 1, 1, "retention.ms=1000", "cleanup.policy=delete"))
	c.allowed(c.alter(topicResource("shop.old"), "segment.ms=1000"))
	c.rejected(c.alter(topicResource("shop.old"), "retention.ms=-1"), "forever")
	c.rejected(c.alter(topicResource("shop.old"), "retention.ms=9999999999"), "retention.ms")
	c.allowed(c.alter(clusterDefault, "log.retention.ms=1000", "log.cleanup.policy=delete"))
	c.allowed(c.create("shop.b", 1, 1))
}

// The stores for ZooKeeper and for Apache Kafka's controllers have a Controller without TenantSettings.
func TestRulesAreRejectedWhereTheyWouldNotHold(t *testing.T) {
	c := newCluster(t)
	c.allowed(c.alter(clusterDefault, tenant.RulesKey+"=a max.topics=1"))
	c.controller = controller.New(controller.Options{Schema: &config.Schema{Current: func() *config.Config { return c.static }}})
	err := c.alter(clusterDefault, tenant.RulesKey+"+=b max.topics=1")
	if !errors.Is(err, protocol.ErrInvalidConfig) || !strings.Contains(err.Error(), tenant.RulesKey+" needs the controllers of Barnabas") {
		t.Error(err)
	}
	c.allowed(c.alter(clusterDefault, "log.retention.ms=1000"))
	c.allowed(c.alter(clusterDefault, tenant.RulesKey))
}

func TestUnreadableRulesStopChangesUntilTheyAreCorrected(t *testing.T) {
	c := newCluster(t)
	c.apply([]metadata.Record{&metadata.ConfigRecord{Resource: clusterDefault, Name: tenant.RulesKey, Value: new("shop. max.widgets=1")}})
	c.rejected(c.create("any", 1, 1), "max.widgets")
	c.allowed(c.create(metadata.OffsetsTopic, 1, 1))
	c.allowed(c.alter(clusterDefault, "log.retention.ms=1000"))
	c.allowed(c.alter(clusterDefault, tenant.RulesKey+"=shop. max.topics=1"))
	c.allowed(c.create("any", 1, 1))
}

// distances returns how far each figure of the prefix "a." is beyond the rules of TestNoCommandMakesATenantWorse. It uses the
// settings that brokers give their logs, and no code of package tenant.
func (c *cluster) distances() map[string]int64 {
	beyond := map[string]int64{"topics": -4, "partitions": -9}
	var brokers []*config.Config
	for id := range 3 {
		b, _ := c.static.WithDynamic(c.image.Config(metadata.BrokerResource, strconv.Itoa(id+1)), c.image.Config(metadata.BrokerResource, ""))
		brokers = append(brokers, b)
	}
	for topic := range c.image.Topics() {
		if topic.Name[0] != 'a' {
			continue
		}
		beyond["topics"]++
		beyond["partitions"] += int64(len(topic.Partitions))
		for i, p := range topic.Partitions {
			beyond[fmt.Sprint("replicas ", topic.ID, i)] = int64(2 - len(p.Replicas) + len(p.Adding))
		}
		own := c.image.Config(metadata.TopicResource, topic.Name)
		for i, b := range brokers {
			retention := b.Topic(own).RetentionAge.Milliseconds()
			if b.Topic(own).RetentionAge < 0 || !b.Topic(own).Delete {
				retention = math.MaxInt64
			}
			beyond[fmt.Sprint("retention ", topic.ID, i)] = retention - 2000
			beyond[fmt.Sprint("in sync ", topic.ID, i)] = int64(2 - b.TopicMinInsyncReplicas(own))
		}
	}
	maps.DeleteFunc(beyond, func(_ string, distance int64) bool { return distance <= 0 })
	return beyond
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// randomCommand returns the records of a command with up to three items.
func (c *cluster) randomCommand(r *rand.Rand) (records []metadata.Record) {
	var create metadata.CreateTopics
	var grow metadata.CreatePartitions
	var alter metadata.IncrementalAlterConfigs
	var replace metadata.AlterConfigs
	var reassign metadata.AlterReassignments
	for range 1 + r.IntN(3) {
		name := pick(r, "a.1", "a.2", "a.3", "a_4", "a_5", "a.6", "b")
		replicas := []int32{1, 2, 3}[r.IntN(3):]
		settings := []string{
			pick(r, "retention.ms", "retention.ms=-1", "retention.ms=1000", "retention.ms=2000", "retention.ms=3000"),
			pick(r, "min.insync.replicas", "min.insync.replicas=1", "min.insync.replicas=2", "min.insync.replicas=3"),
			pick(r, "cleanup.policy", "cleanup.policy=delete", "cleanup.policy=compact", "cleanup.policy+=compact", "cleanup.policy-=delete"),
		}
		topic := metadata.NewTopic{Name: name, Partitions: pick[int32](r, -1, 2, 4), ReplicationFactor: pick[int16](r, -1, 2, 3), Configs: entriesOf(settings...)}
		if r.IntN(3) == 0 {
			topic.Partitions, topic.ReplicationFactor, topic.Assignments = -1, -1, []metadata.ReplicaAssignment{{Brokers: replicas}}
		}
		create.Topics = append(create.Topics, topic)
		grow.Topics = append(grow.Topics, metadata.NewPartitions{Topic: name, Count: 2 + r.Int32N(4)})
		reassign.Reassignments = append(reassign.Reassignments, metadata.Reassignment{
			TopicPartition: protocol.TopicPartition{Topic: name}, Replicas: pick(r, replicas, replicas, nil)})
		replace.Replacements = append(replace.Replacements, metadata.ConfigReplacement{Resource: topicResource(name), Entries: entriesOf(settings...)})
		resource, setting := topicResource(name), pick(r, settings...)
		if r.IntN(2) == 0 {
			resource = metadata.ConfigResource{Type: metadata.BrokerResource, Name: pick(r, "", "2")}
			setting = strings.NewReplacer("retention", "log.retention", "cleanup", "log.cleanup").Replace(setting)
		}
		alter.Alterations = append(alter.Alterations, metadata.ConfigAlteration{Resource: resource, Changes: changesOf(setting)})
	}
	switch r.IntN(10) {
	case 0, 1, 2:
		records, _ = c.controller.CreateTopics(c.image, create)
	case 3:
		records, _ = c.controller.CreatePartitions(c.image, grow)
	case 4:
		records, _ = c.controller.AlterPartitionReassignments(c.image, reassign)
	case 5:
		records, _ = c.controller.AlterConfigs(c.image, replace)
	case 6:
		records, _ = c.controller.DeleteTopics(c.image, []metadata.TopicRef{{Name: create.Topics[0].Name}})
	default:
		records, _ = c.controller.IncrementalAlterConfigs(c.image, alter)
	}
	return records
}

func TestNoCommandMakesATenantWorse(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	r, changes := rand.New(rand.NewPCG(seed, 0)), 0
	for range 4 {
		c := newCluster(t, "min.insync.replicas=2")
		for range 15 { // topics that are older than the rules
			c.apply(c.randomCommand(r))
		}
		c.allowed(c.alter(clusterDefault, tenant.RulesKey+"=a. min.replicas=2 min.insync.replicas=2 max.topics=4 max.partitions=9 max.retention.ms=2s"))
		before := c.distances()
		for range 300 {
			records := c.randomCommand(r)
			if len(records) == 0 {
				continue
			}
			changes++
			c.apply(records)
			after := c.distances()
			for figure, distance := range after {
				if distance > before[figure] {
					t.Fatalf("%s was %d beyond its rule and is %d beyond it", figure, before[figure], distance)
				}
			}
			before = after
		}
	}
	if changes < 40 {
		t.Errorf("only %d commands changed something", changes)
	}
}
