package group

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func newKeptHistory(t *testing.T, seed uint64) *keptHistory {
	h := &keptHistory{t: t, random: rand.New(rand.NewPCG(seed, 0)), image: metadata.EmptyImage(), want: map[protocol.UUID]int64{}}
	h.cfg = Config{TopicIDs: true, Image: func() *metadata.Image { return h.image }}.withDefaults()
	h.note("seed", seed)
	h.reload()
	return h
}

// lower repeats the event until it succeeds, while writes fail and coordinators change.
func (h *keptHistory) lower(id protocol.UUID, end int64) {
	ends := func(_ string, asked protocol.UUID, _ int32) (coordinator.LogEnd, bool) {
		return coordinator.LogEnd{Offset: end, IsDeleted: h.image.DeletedTopic(id) != nil}, asked == id
	}
	for range 100 {
		h.note("lower", id[0], "to", end)
		var results []error
		h.step(lowerEvent{ends, func(err error) { results = append(results, err) }})
		for len(results) == 0 {
			h.complete([]protocol.ErrorCode{protocol.None, protocol.None, protocol.ErrNotEnoughReplicas}[h.random.IntN(3)])
		}
		if results[0] == nil {
			h.want[id] = min(h.want[id], end)
			return
		}
		[]func(){h.endTransaction, h.reload, h.drain, func() { h.complete(protocol.None) }}[h.random.IntN(4)]()
	}
	h.t.Fatalf("the offsets are never lowered:\n%s", strings.Join(h.trace, ""))
}

func TestLoweredOffsetsOfDeletedTopicsStayLowered(t *testing.T) {
	for seed := range uint64(2000) {
		h := newKeptHistory(t, seed)
		for range 80 {
			h.act()
			if deleted := h.image.SortedDeletedTopics(); len(deleted) > 0 && h.random.IntN(8) == 0 {
				h.lower(deleted[h.random.IntN(len(deleted))].Topic.ID, h.random.Int64N(h.next))
			}
			h.check()
		}
	}
}

func TestTransactionCannotRaiseALoweredOffset(t *testing.T) {
	for seed := range uint64(20) {
		h := newKeptHistory(t, seed)
		h.next = 3
		h.changeTopic(nil)
		id := h.image.Topic("orders").ID
		h.commit(id, false)
		h.next = 9
		h.commit(id, true)
		h.drain()
		h.lower(id, 5)
		want := h.want[id]
		h.endTransaction()
		h.want[id] = want
		h.check()
		h.reload()
		h.check()
	}
}

func TestOffsetOfTheOldestCommitIsLowered(t *testing.T) {
	h := newKeptHistory(t, 1)
	h.next = 1
	h.changeTopic(nil)
	topic := h.image.Topic("orders")
	o := partitionOffset{partition: keptPartition, topicID: topic.ID, offset: offsetAndMetadata{offset: 9, metadata: "done: 11", expireTimestampMs: -1}}
	h.step(zooKeeperCommitEvent{groupID: "g", offsets: []partitionOffset{o}, done: func() {}})
	h.drain()
	h.changeTopic(topic)
	h.lower(topic.ID, 5)
	h.reload()
	h.apply(&metadata.UndeleteTopicRecord{Name: "orders", ID: topic.ID, LeaderEpoch: 1})
	h.drain()
	if got := h.core.fetchZooKeeperOffset("g", keptPartition, topic.ID); got.offset != 5 || got.metadata != "" {
		t.Errorf("the offset is %+v", got)
	}
}
