package health

import (
	"reflect"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestAdviceForOneReplicaRaisesMinISROnlyWithThree(t *testing.T) {
	c, err := config.Load(config.Options{Overrides: []string{"log.dirs=" + t.TempDir(), "default.replication.factor=3"}})
	if err != nil {
		t.Fatal(err)
	}
	w := &Watch{Sources: Sources{Config: func() *config.Config { return c }}}
	for brokers, raises := range map[int32]bool{2: false, 3: true} {
		id := protocol.UUID{1}
		only := &metadata.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1, Directories: []protocol.UUID{{2}}}
		records := []metadata.Record{&metadata.TopicRecord{Name: "orders", ID: id}, &metadata.PartitionsRecord{TopicID: id, Partitions: []*metadata.Partition{only}}}
		for broker := range brokers {
			records = append(records, &metadata.BrokerRecord{Broker: metadata.Broker{ID: broker}})
		}
		draft := metadata.NewDraft(metadata.EmptyImage())
		for _, r := range records {
			if err := draft.Apply(r); err != nil {
				t.Fatal(err)
			}
		}
		image, _ := draft.Finish(1)
		found := w.findFewReplicas(image)
		if len(found) != 1 || strings.Contains(found[0].Advice, "`barnabas config set topic orders min.insync.replicas=2`") != raises {
			t.Errorf("with %d brokers: %+v", brokers, found)
		}
	}
}

func TestWeakTopicsLeaveOutWhatSomeoneHasChosen(t *testing.T) {
	draft := metadata.NewDraft(metadata.EmptyImage())
	for i, topic := range []struct {
		name     string
		replicas int
		minISR   string
		marks    metadata.TopicMarks
	}{
		{name: "growing", replicas: 2, marks: metadata.TopicMarks{MinISR: 1, Replicas: 3}},
		{name: "old-single", replicas: 1},
		{name: "old-pair", replicas: 2},
		{name: "old-three", replicas: 3},
		{name: "chosen-pair", replicas: 2, marks: metadata.TopicMarks{MinISR: 1}},
		{name: "chosen-one", replicas: 3, minISR: "1"},
		{name: "safe", replicas: 3, minISR: "2", marks: metadata.TopicMarks{MinISR: 2}},
	} {
		id, replicas := protocol.UUID{byte(1 + i)}, []int32{0, 1, 2}[:topic.replicas]
		records := []metadata.Record{&metadata.TopicRecord{Name: topic.name, ID: id}, topic.marks.Record(id),
			&metadata.PartitionsRecord{TopicID: id, Partitions: []*metadata.Partition{{Replicas: replicas, ISR: replicas}}}}
		if topic.minISR != "" {
			resource := metadata.ConfigResource{Type: metadata.TopicResource, Name: topic.name}
			records = append(records, &metadata.ConfigRecord{Resource: resource, Name: metadata.MinISRKey, Value: &topic.minISR})
		}
		for _, r := range records {
			if err := draft.Apply(r); err != nil {
				t.Fatal(err)
			}
		}
	}
	image, _ := draft.Finish(1)
	for chosen, want := range map[metadata.ReplicaDefaults]weakTopics{
		{}:                           {growing: []string{"growing"}, single: []string{"old-single"}, pair: []string{"old-pair"}, unprotected: []string{"old-three"}},
		{Factor: 1, HasMinISR: true}: {},
	} {
		if got := sortWeakTopics(image, 3, chosen); !reflect.DeepEqual(got, want) {
			t.Errorf("with %+v: got %+v, want %+v", chosen, got, want)
		}
	}
}
