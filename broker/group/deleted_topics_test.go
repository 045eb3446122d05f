package group

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// A commit looks at its topics before it comes to the group; the topic may be deleted in
// between, and made anew.
func TestCommitThatADeletionOvertakesIsRejected(t *testing.T) {
	for _, tt := range []struct {
		version       int16
		transactional bool
		want          protocol.ErrorCode
	}{
		{0, false, protocol.ErrUnknownTopicOrPartition}, {5, false, protocol.ErrUnknownTopicOrPartition},
		{10, false, protocol.ErrUnknownTopicID}, {3, true, protocol.ErrUnknownTopicOrPartition}, {6, true, protocol.ErrUnknownTopicID},
	} {
		t.Run(fmt.Sprint("v", tt.version, " ", tt.transactional), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				storage := newMemoryStorage(1)
				c := testCoordinator(t, storage, Config{})
				overtaken := func(name string, id protocol.UUID) Topic {
					topic := anyTopic(name, id)
					if topic.Name == "orders" {
						c.TopicsDeleted([]Topic{topic})
					}
					return topic
				}
				var codes []int16
				if tt.transactional {
					req := kmsg.NewPtrTxnOffsetCommitRequest()
					req.Version, req.Group, req.TransactionalID, req.ProducerID = tt.version, "g", "t", 5
					for _, name := range []string{"orders", "kept"} {
						topic := kmsg.TxnOffsetCommitRequestTopic{Topic: name, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 7}}}
						copy(topic.TopicID[:], name)
						req.Topics = append(req.Topics, topic)
					}
					s := &slot[kmsg.TxnOffsetCommitResponse]{t: t}
					c.TxnOffsetCommit(testContext, req, overtaken, s.set)
					for _, topic := range s.get().Topics {
						codes = append(codes, topic.Partitions[0].ErrorCode)
					}
					c.TransactionCompleted(0, 5, true)
				} else {
					req := kmsg.NewPtrOffsetCommitRequest()
					req.Version, req.Group, req.Generation = tt.version, "g", -1
					for _, name := range []string{"orders", "kept"} {
						topic := kmsg.OffsetCommitRequestTopic{Topic: name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 7}}}
						copy(topic.TopicID[:], name)
						req.Topics = append(req.Topics, topic)
					}
					s := &slot[kmsg.OffsetCommitResponse]{t: t}
					c.OffsetCommit(testContext, req, overtaken, s.set)
					for _, topic := range s.get().Topics {
						codes = append(codes, topic.Partitions[0].ErrorCode)
					}
				}
				if codes[0] != int16(tt.want) || codes[1] != 0 {
					t.Errorf("codes %v, want %d and 0", codes, tt.want)
				}
				version := int16(5)
				if tt.version == 0 {
					version = 0
				}
				if o, _, _ := fetch(t, c, version, "g", "orders", 0, false); o != -1 {
					t.Error("offset of the deleted topic:", o)
				}
				if o, _, _ := fetch(t, c, version, "g", "kept", 0, false); o != 7 {
					t.Error("offset of the other topic:", o)
				}
			})
		})
	}
}

// A topic that was deleted and made anew while the partition was being read.
func TestDeletionWhileLoadingComesBeforeCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := newMemoryStorage(1)
		c := testCoordinator(t, storage, Config{})
		commit(t, c, 5, "g", "", -1, "orders", 5).get()
		c.Close()
		storage.loadGate = make(chan struct{})
		c = New(Options{Storage: storage})
		defer c.Close()
		c.BecomeLeader(0, 1)
		c.TopicsDeleted([]Topic{{Name: "orders", ID: protocol.UUID{1}}})
		close(storage.loadGate)
		if err := c.WaitLoaded(t.Context()); err != nil {
			t.Fatal(err)
		}
		if o, _, code := fetch(t, c, 5, "g", "orders", 0, true); o != -1 || code != 0 {
			t.Error(o, code)
		}
	})
}

// remade finds every topic as anyTopic does, but with another id: it was deleted and made again.
func remade(name string, id protocol.UUID) Topic {
	topic := anyTopic(name, id)
	topic.ID[15]++
	return topic
}

// fetchAs returns the offset of orders-0 that a client gets, by name in each way of asking. That of version 0 is one of its own.
func fetchAs(t *testing.T, c *Coordinator, topics TopicLookup) int64 {
	t.Helper()
	named, all := kmsg.NewPtrOffsetFetchRequest(), kmsg.NewPtrOffsetFetchRequest()
	named.Version, named.Group, named.Topics = 7, "g", []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}}
	all.Version, all.Group = 7, "g"
	s := &slot[kmsg.OffsetFetchResponse]{t: t}
	c.OffsetFetch(testContext, named, nil, topics, s.set)
	offset := s.get().Topics[0].Partitions[0].Offset
	s = &slot[kmsg.OffsetFetchResponse]{t: t}
	c.OffsetFetch(testContext, all, nil, topics, s.set)
	if listed := len(s.get().Topics) > 0; listed != (offset >= 0) {
		t.Errorf("the offset is %d, and is listed: %v", offset, listed)
	}
	named.Version = 0
	s = &slot[kmsg.OffsetFetchResponse]{t: t}
	c.OffsetFetch(testContext, named, nil, topics, s.set)
	if old := s.get().Topics[0].Partitions[0].Offset; old != offset {
		t.Errorf("the offset is %d, and %d for version 0", offset, old)
	}
	return offset
}

// A topic is deleted while __consumer_offsets has too few replicas in sync, so its offsets cannot be removed. They are not given out
// any more, and are removed later.
func TestOffsetsOfDeletedTopicAreRemovedWhenThatIsPossible(t *testing.T) {
	for _, ids := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			storage := newMemoryStorage(1)
			topics := fixedTopics{1, map[string]int32{"orders": 10, "kept": 10}}
			c := testCoordinator(t, storage, Config{TopicIDs: ids, Topics: func() Topics { return topics }})
			commit(t, c, 5, "g", "", -1, "orders", 1000).get()
			commit(t, c, 0, "g", "", -1, "orders", 1000).get()
			commit(t, c, 5, "other", "", -1, "kept", 7).get()

			fail := func(err error) {
				storage.mu.Lock()
				defer storage.mu.Unlock()
				storage.fail = err
			}
			fail(protocol.ErrNotEnoughReplicas)
			c.TopicsDeleted([]Topic{anyTopic("orders", protocol.UUID{})})
			for _, lookup := range []TopicLookup{anyTopic, remade} {
				if o := fetchAs(t, c, lookup); o != -1 {
					t.Errorf("with ids %v, the group begins at offset %d of the new topic", ids, o)
				}
			}
			fail(nil)
			time.Sleep(time.Hour)
			c.Close()
			c = testCoordinator(t, storage, Config{})
			if o := fetchAs(t, c, anyTopic); o != -1 {
				t.Errorf("with ids %v, the offset %d is still there after an hour", ids, o)
			}
			if o, _, _ := fetch(t, c, 7, "other", "kept", 0, true); o != 7 {
				t.Errorf("the offset of another topic is %d", o)
			}
		})
	}
}

// A topic is deleted while its group has no coordinator: the old one has crashed and the new one is not elected yet.
func TestOffsetsOfTopicThatIsDeletedWithoutCoordinator(t *testing.T) {
	for _, again := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			storage := newMemoryStorage(1)
			topics := fixedTopics{1, map[string]int32{"orders": 10, "kept": 10}}
			cfg := Config{TopicIDs: true, Topics: func() Topics { return topics }}
			c := testCoordinator(t, storage, cfg)
			commit(t, c, 5, "g", "", -1, "orders", 1000).get()
			commit(t, c, 0, "g", "", -1, "orders", 1000).get()
			commit(t, c, 5, "other", "", -1, "kept", 7).get()
			c.Close()

			lookup := anyTopic
			if again {
				lookup = remade
			} else {
				topics.counts = map[string]int32{"kept": 10}
			}
			c = testCoordinator(t, storage, cfg)
			if o := fetchAs(t, c, lookup); again && o != -1 {
				t.Errorf("the group begins at offset %d of the new topic", o)
			}
			time.Sleep(time.Hour)
			if o := fetchAs(t, c, anyTopic); !again && o != -1 {
				t.Errorf("the offset %d is still there an hour after the topic was deleted", o)
			}
			if o, _, _ := fetch(t, c, 7, "other", "kept", 0, true); o != 7 {
				t.Errorf("the offset of another topic is %d", o)
			}
		})
	}
}

// Records of version 3 have no topic id. The coordinator that took the commit still knows it. The next coordinator knows
// only the name, and removes the offset if no topic has that name.
func TestOffsetsOfDeletedTopicWithoutStoredTopicID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := newMemoryStorage(1)
		topics := fixedTopics{1, map[string]int32{"orders": 10}}
		cfg := Config{TopicIDs: true, TopicIDsInMemoryOnly: true, Topics: func() Topics { return topics }}
		c := testCoordinator(t, storage, cfg)
		commit(t, c, 5, "g", "", -1, "orders", 1000).get()
		commit(t, c, 0, "g", "", -1, "orders", 1000).get()
		if o := fetchAs(t, c, remade); o != -1 {
			t.Errorf("the group begins at offset %d of the new topic", o)
		}
		c.Close()

		cfg.Topics = func() Topics { return fixedTopics{} }
		c = testCoordinator(t, storage, cfg)
		if o := fetchAs(t, c, remade); o != 1000 {
			t.Errorf("the offset is %d after a load, although its record has no topic id", o)
		}
		time.Sleep(time.Hour)
		if o := fetchAs(t, c, anyTopic); o != -1 {
			t.Errorf("the offset %d is still there an hour after the topic was deleted", o)
		}
	})
}

// A topic is deleted while a share group has no coordinator.
func TestShareGroupForgetsTopicThatIsDeletedWithoutCoordinator(t *testing.T) {
	s := newSharers(t, map[string]int32{"jobs": 2, "kept": 1})
	s.core.cfg.TopicIDs = true
	s.beat(&client{id: "a", names: []string{"jobs", "kept"}})
	s.topics = fixedTopics{2, map[string]int32{"kept": 1}}
	s.reload()
	s.step(expireOffsetsEvent{})
	if n := len(s.core.shares["g"].initialized); n != 3 {
		t.Errorf("%d partitions are left of 3 after the first look, which may come before the metadata", n)
	}
	s.step(expireOffsetsEvent{})
	if left := s.core.shares["g"].initializedPartitions(); len(left) != 1 || left[0].Topic != "kept" {
		t.Errorf("left are %v", left)
	}
}

// The value is one of Apache Kafka 4.4.0: version 4, with the topic's id in a tagged field.
func TestOffsetValueHasTopicID(t *testing.T) {
	o := offsetAndMetadata{offset: 7, commitTimestampMs: 1, expireTimestampMs: -1, leaderEpoch: 3, metadata: "m", topicID: protocol.UUID{1, 15: 2}}
	wire := "0004" + "0000000000000007" + "00000003" + "026d" + "0000000000000001" + "010010" + "01000000000000000000000000000002"
	value := appendOffsetValue(nil, &o)
	if got := hex.EncodeToString(value); got != wire {
		t.Errorf("%s, want %s", got, wire)
	}
	if again, err := parseOffsetValue(value); err != nil || again != o {
		t.Errorf("%+v came back as %+v, %v", o, again, err)
	}
}

func TestDeletedTopicsAreBounded(t *testing.T) {
	var d deletedTopics
	id := func(i int) (id protocol.UUID) { binary.BigEndian.PutUint32(id[:], uint32(i)); return id }
	for i := range deletedTopicsMax + 10 {
		d.add(id(i + 1))
		d.add(id(i + 1))
	}
	if len(d.ids) != deletedTopicsMax || len(d.order) != deletedTopicsMax {
		t.Error(len(d.ids), len(d.order))
	}
	offsets := []partitionOffset{{topicID: id(10)}, {topicID: id(11)}, {topicID: id(deletedTopicsMax + 10)}, {}}
	d.markRejected(offsets, protocol.ErrUnknownTopicOrPartition)
	for i, want := range []protocol.ErrorCode{0, 3, 3, 0} {
		if offsets[i].code != want {
			t.Errorf("offset %d: %v, want %v", i, offsets[i].code, want)
		}
	}
}

// A broker learns at once that a topic was deleted and created again, and that it coordinates a group. The coordinator before
// knew the new topic already, and a transaction has written an offset of it.
func TestOpenTransactionKeepsOffsetOfNewTopic(t *testing.T) {
	for _, hasOld := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			storage := newMemoryStorage(1)
			cfg := Config{TopicIDs: true, Topics: func() Topics { return fixedTopics{} }}
			c := testCoordinator(t, storage, cfg)
			if hasOld {
				commit(t, c, 5, "g", "", -1, "orders", 1000).get()
			}
			req := kmsg.NewPtrTxnOffsetCommitRequest()
			req.Version, req.Group, req.TransactionalID, req.ProducerID = 3, "g", "t", 5
			req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 7}}}}
			written := &slot[kmsg.TxnOffsetCommitResponse]{t: t}
			c.TxnOffsetCommit(testContext, req, remade, written.set)
			wantCode(t, "commit", protocol.ErrorCode(written.get().Topics[0].Partitions[0].ErrorCode), protocol.None)
			c.Close()

			c = testCoordinator(t, storage, cfg)
			c.TopicsDeleted([]Topic{anyTopic("orders", protocol.UUID{})})
			synctest.Wait()
			c.TransactionCompleted(0, 5, true)
			asked := kmsg.NewPtrOffsetFetchRequest()
			asked.Version, asked.Group, asked.Topics = 7, "g", []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}}
			response := &slot[kmsg.OffsetFetchResponse]{t: t}
			c.OffsetFetch(testContext, asked, nil, remade, response.set)
			if o := response.get().Topics[0].Partitions[0].Offset; o != 7 {
				t.Errorf("with an offset of the old topic %v: the transaction has committed 7, and the group has %d", hasOld, o)
			}
		})
	}
}
