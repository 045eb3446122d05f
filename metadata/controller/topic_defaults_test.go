package controller

import (
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// defaultsCluster has the topic t, and a controller that leaves the replicas and the minimum to itself.
type defaultsCluster struct {
	t     *testing.T
	c     *Controller
	image *metadata.Image
}

var allBrokers = metadata.ConfigResource{Type: metadata.BrokerResource}

func newDefaultsCluster(t *testing.T, brokers int32) *defaultsCluster {
	d := &defaultsCluster{t: t, image: metadata.EmptyImage(),
		c: New(Options{ChoosesReplicas: true, ChoosesMinISR: true, KeepsDeletedTopics: true, UndeleteWindow: 1 << 50, LocalBroker: -1})}
	for id := range brokers {
		d.register(id, 0)
	}
	records, _ := d.c.CreateTopics(d.image, metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "t", Partitions: 1, ReplicationFactor: -1}}})
	d.apply(records...)
	return d
}

func (d *defaultsCluster) apply(records ...metadata.Record) {
	d.t.Helper()
	draft := metadata.NewDraft(d.image)
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			d.t.Fatal(err)
		}
	}
	d.image, _ = draft.Finish(d.image.Version() + 1)
}

// register adds a broker whose file has a minimum, or 0 for none.
func (d *defaultsCluster) register(id int32, minISR int) {
	features := append(metadata.ReplicaDefaults{HasMinISR: minISR > 0}.Ranges(), metadata.StaticMinISRRange(max(1, minISR)))
	d.apply(&metadata.BrokerRecord{Broker: metadata.Broker{ID: id, Epoch: 1, Features: features}})
}

// alter sets the minimum of a resource, or deletes it for "".
func (d *defaultsCluster) alter(r metadata.ConfigResource, value string) {
	d.t.Helper()
	change := metadata.ConfigChange{Name: minISRKey, Value: &value}
	if value == "" {
		change = metadata.ConfigChange{Name: minISRKey, Op: metadata.ConfigDelete}
	}
	records, results := d.c.IncrementalAlterConfigs(d.image, metadata.IncrementalAlterConfigs{
		Alterations: []metadata.ConfigAlteration{{Resource: r, Changes: []metadata.ConfigChange{change}}}})
	if results[0].Err != nil {
		d.t.Fatal(results[0].Err)
	}
	d.apply(records...)
}

func (d *defaultsCluster) replaceByRetention() {
	records, _ := d.c.AlterConfigs(d.image, metadata.AlterConfigs{Replacements: []metadata.ConfigReplacement{
		{Resource: topicResource("t"), Entries: []metadata.ConfigEntry{{Name: "retention.ms", Value: new("1")}}}}})
	d.apply(records...)
}

func (d *defaultsCluster) setPartition(replicas, adding, isr []int32) {
	d.apply(&metadata.PartitionChangeRecord{TopicID: d.image.Topic("t").ID, Replicas: replicas, Adding: &adding, ISR: isr, Leader: &isr[0]})
	d.keep()
}

func (d *defaultsCluster) keep() {
	d.t.Helper()
	d.apply(d.c.KeepDefaults(d.image)...)
	if again := d.c.KeepDefaults(d.image); len(again) > 0 {
		d.t.Fatalf("a second pass has %d records", len(again))
	}
}

func (d *defaultsCluster) reassign(isGrowth bool, replicas ...int32) error {
	records, results := d.c.AlterPartitionReassignments(d.image, metadata.AlterReassignments{IsGrowth: isGrowth,
		Reassignments: []metadata.Reassignment{{TopicPartition: protocol.TopicPartition{Topic: "t"}, Replicas: replicas}}})
	d.apply(records...)
	return results[0].Err
}

func (d *defaultsCluster) expect(when, stored string, isDefault bool) {
	d.t.Helper()
	got, has := d.image.Config(metadata.TopicResource, "t")[minISRKey], d.image.HasDefaultMinISR(d.image.Topic("t"))
	if got != stored || has != isDefault {
		d.t.Errorf("%s: the minimum is %q, as a default: %t; want %q, %t", when, got, has, stored, isDefault)
	}
	if _, isChosen := d.image.ChosenConfig("t")[minISRKey]; isChosen != (stored != "" && !isDefault) {
		d.t.Errorf("%s: the chosen settings are %v", when, d.image.ChosenConfig("t"))
	}
}

func TestDefaultMinimumOutlastsItsRemoval(t *testing.T) {
	d, topic := newDefaultsCluster(t, 3), topicResource("t")
	d.expect("new", "2", true)
	d.replaceByRetention()
	d.expect("after AlterConfigs", "2", true)
	d.alter(topic, "")
	d.expect("after a deletion", "2", true)
	d.alter(topic, "2")
	d.expect("the same value from a user", "2", false)
	d.alter(topic, "3")
	d.setPartition([]int32{0, 1, 2}, nil, []int32{0})
	d.replaceByRetention()
	d.expect("without the user's higher value", "2", true)
	d.alter(topic, "1")
	d.alter(topic, "")
	d.expect("without the user's 1, in an outage", "", true)
	d.setPartition([]int32{0, 1, 2}, nil, []int32{0, 1})
	d.expect("after the outage", "2", true)
}

func TestValueOfBrokersOverridesTheDefaultMinimum(t *testing.T) {
	d := newDefaultsCluster(t, 3)
	d.alter(allBrokers, "3")
	d.expect("with a value of the cluster", "", true)
	d.setPartition([]int32{0, 1, 2}, nil, []int32{0})
	d.alter(allBrokers, "")
	d.expect("without it", "2", true)
	d.alter(allBrokers, "1")
	d.alter(allBrokers, "")
	d.keep()
	d.expect("without a value of 1, in an outage", "", true)

	d.register(0, 3)
	d.keep()
	d.expect("one file has a value", "3", true)
	d.register(1, 3)
	d.register(2, 3)
	d.keep()
	d.expect("all files have it", "", true)

	d = newDefaultsCluster(t, 3)
	for id := range int32(3) {
		d.apply(&metadata.RemoveBrokerRecord{ID: id, Epoch: 1})
	}
	d.keep()
	d.expect("no broker is registered", "2", true)
}

func TestDefaultMinimumFollowsTheReplicas(t *testing.T) {
	d, all := newDefaultsCluster(t, 1), []int32{0, 1, 2}
	d.register(1, 0)
	d.register(2, 0)
	wanted := func() int { return d.image.Marks(d.image.Topic("t").ID).Replicas }
	d.setPartition(all, []int32{2}, []int32{0, 1})
	d.expect("the third replica is being added", "", true)
	if wanted() != 3 {
		t.Errorf("the topic is to get %d replicas", wanted())
	}
	d.setPartition(all, nil, []int32{0})
	d.expect("one replica is in sync", "", true)
	d.setPartition(all, nil, []int32{0, 2})
	d.expect("two are in sync", "2", true)
	d.setPartition(all, nil, []int32{0})
	d.expect("one has left again", "2", true)
	d.setPartition([]int32{0, 1}, nil, []int32{0, 1})
	d.expect("two replicas", "", true)
	if wanted() != 0 {
		t.Errorf("a topic that has had its replicas is to get %d", wanted())
	}
}

func TestOperatorsReassignmentEndsGrowth(t *testing.T) {
	d := newDefaultsCluster(t, 1)
	d.register(1, 0)
	d.register(2, 0)
	if err := d.reassign(true, 0, 1); err != nil {
		t.Fatal(err)
	}
	d.setPartition([]int32{0, 1}, nil, []int32{0, 1})
	if err := d.reassign(true, 0, 2); err == nil {
		t.Error("a step that was planned for other replicas removes one")
	}
	if err := d.reassign(false, 0, 1); err != nil {
		t.Fatal(err)
	}
	if err := d.reassign(true, 0, 1, 2); err == nil || !slices.Equal(d.image.Topic("t").Partitions[0].Replicas, []int32{0, 1}) {
		t.Errorf("the topic grows after an operator has chosen its replicas: %v", err)
	}
}

// The balancer replaces a lost broker by itself, and a drain moves the replicas of all topics. Neither chooses a number of replicas.
func TestReplacementOfABrokerDoesNotEndGrowth(t *testing.T) {
	down := &metadata.BrokerRecord{Broker: metadata.Broker{ID: 1, Epoch: 1, Fenced: true}}
	drained := &metadata.ConfigRecord{Resource: allBrokers, Name: metadata.DrainedBrokersKey, Value: new("1")}
	for name, tt := range map[string]struct {
		state  []metadata.Record
		adding []int32
		target []int32
		want   int
	}{
		"a broker that is down":                 {[]metadata.Record{down}, nil, []int32{0, 2}, 3},
		"a broker that went down while copying": {[]metadata.Record{down}, []int32{1}, []int32{0, 2}, 3},
		"a drained broker":                      {[]metadata.Record{drained}, nil, []int32{0, 2}, 3},
		"a running broker":                      {nil, nil, []int32{0, 2}, 0},
		"fewer replicas":                        {[]metadata.Record{down}, nil, []int32{0}, 0},
		"a cancellation":                        {[]metadata.Record{down}, []int32{1}, nil, 0},
	} {
		d := newDefaultsCluster(t, 1)
		d.register(1, 0)
		d.register(2, 0)
		d.setPartition([]int32{0, 1}, tt.adding, []int32{0})
		d.apply(tt.state...)
		if err := d.reassign(false, tt.target...); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := d.image.Marks(d.image.Topic("t").ID).Replicas; got != tt.want {
			t.Errorf("%s: the topic grows to %d replicas, want %d", name, got, tt.want)
		}
	}
}

// An earlier controller changes the setting, and leaves the mark as it is.
func TestChangesOfAControllerWithoutMarks(t *testing.T) {
	d := newDefaultsCluster(t, 3)
	store := func(value *string) {
		d.apply(&metadata.ConfigRecord{Resource: topicResource("t"), Name: minISRKey, Value: value})
		d.keep()
	}
	store(nil)
	d.expect("removed", "2", true)
	store(new("1"))
	d.expect("set", "1", false)
	store(new("2"))
	d.alter(allBrokers, "3")
	d.expect("a value without a mark", "2", false)
	d.alter(allBrokers, "")
	store(nil)
	d.replaceByRetention()
	d.alter(topicResource("t"), "")
	d.keep()
	d.expect("a topic without a mark", "", false)
}

func TestStoredMinimumIsTheTopicsOwnUnderApache(t *testing.T) {
	d := newDefaultsCluster(t, 3)
	d.c = d.c.UnderApache()
	d.alter(allBrokers, "3")
	d.expect("with a value of the cluster", "2", true)
	d.alter(topicResource("t"), "")
	d.expect("after a deletion", "", false)
}

func TestMirrorTopicGrowsToTheReplicasOfItsSource(t *testing.T) {
	d := newDefaultsCluster(t, 1)
	for factor, want := range map[int16]int16{-1: 3, 1: 0} {
		made := new(droppedTopic).newTopic(d.image, &metadata.Mirror{ReplicationFactor: factor}, metadata.MirrorTopicChange{Name: "m", Partitions: 1, Replicas: 3})
		if made.ReplicationFactor != 1 || made.GrowsTo != want {
			t.Errorf("with the mirror's factor %d: %+v", factor, made)
		}
	}
}

func TestMarksLastAsLongAsTheirTopic(t *testing.T) {
	d := newDefaultsCluster(t, 3)
	id := d.image.Topic("t").ID
	records, _ := d.c.DeleteTopics(d.image, []metadata.TopicRef{{ID: id}})
	d.apply(records...)
	deleted := d.image
	d.image = metadata.EmptyImage()
	d.apply(slices.Collect(deleted.Records())...)
	if d.image.Marks(id).MinISR != 2 {
		t.Errorf("a snapshot gives a topic that can be undeleted the marks %+v", d.image.Marks(id))
	}
	d.apply(&metadata.PurgeTopicRecord{ID: id})
	if names := d.image.ConfigNames(metadata.EncryptedNamesResource); len(names) > 0 {
		t.Errorf("marks remain in %v", names)
	}
}
