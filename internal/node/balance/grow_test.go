package balance

import (
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// growingCluster returns three brokers with the topics t0, t1 and so on, which want three replicas. Each has one partition of the
// given size, on the brokers that are listed for it.
func growingCluster(t *testing.T, size int64, assignments ...[]int32) (*metadata.Image, []Growth, map[protocol.TopicPartition]map[int32]int64) {
	records := []metadata.Record{}
	for id := range int32(3) {
		records = append(records, &metadata.BrokerRecord{Broker: metadata.Broker{ID: id, Epoch: 1}})
	}
	sizes := map[protocol.TopicPartition]map[int32]int64{}
	for i, replicas := range assignments {
		name, id := fmt.Sprint("t", i), protocol.UUID{1 + byte(i)}
		only := &metadata.Partition{Replicas: replicas, ISR: replicas}
		records = append(records, &metadata.TopicRecord{Name: name, ID: id}, &metadata.PartitionsRecord{TopicID: id, Partitions: []*metadata.Partition{only}})
		sizes[protocol.TopicPartition{Topic: name}] = map[int32]int64{0: size}
	}
	draft := metadata.NewDraft(metadata.EmptyImage())
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := draft.Finish(1)
	var topics []Growth
	for topic := range image.Topics() {
		topics = append(topics, Growth{Topic: topic, Replicas: 3})
	}
	return image, topics, sizes
}

// The copies of one step are limited, and can take hours. A dead disk loses the records of a topic that still has one replica.
func TestGrowthBeginsWithTheFewestReplicas(t *testing.T) {
	image, topics, sizes := growingCluster(t, stepBytes, []int32{0, 1}, []int32{0, 2}, []int32{0}, []int32{0})
	var got []string
	for _, m := range Grow(image, topics, &Room{Sizes: sizes, Free: map[int32][]int64{1: {1 << 50}, 2: {1 << 50}}}) {
		got = append(got, m.Topic)
	}
	if want := []string{"t2", "t3"}; !slices.Equal(got, want) {
		t.Errorf("the first step adds replicas to %v, want %v", got, want)
	}
}

func TestGrowthWaitsForRoom(t *testing.T) {
	const size, plenty = 100 << 20, 1 << 40
	image, topics, sizes := growingCluster(t, size, slices.Repeat([][]int32{{0}}, 4)...)
	free := map[int32][]int64{1: {plenty}, 2: {plenty}}
	tenant := TenantRoom{Owns: func(topic string) bool { return topic != "t3" }, Bytes: size * 3 / 2}
	for name, tt := range map[string]struct {
		room Room
		want [3]int // the replicas that each broker gets
	}{
		"room":             {Room{Sizes: sizes, Free: free}, [3]int{0, 2, 2}},
		"one small disk":   {Room{Sizes: sizes, Free: map[int32][]int64{1: {3 * size}, 2: {plenty}}}, [3]int{0, 1, 3}},
		"full and unknown": {Room{Sizes: sizes, Free: map[int32][]int64{1: {size}}}, [3]int{}},
		"unknown sizes":    {Room{Free: free}, [3]int{}},
		"tenant":           {Room{Sizes: sizes, Free: free, Limits: []TenantRoom{tenant}}, [3]int{0, 1, 1}},
	} {
		var got [3]int
		for _, m := range Grow(image, topics, &tt.room) {
			for _, id := range m.Added() {
				got[id]++
			}
		}
		if got != tt.want {
			t.Errorf("%s: the brokers get %v replicas, want %v", name, got, tt.want)
		}
	}
}
