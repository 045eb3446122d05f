//go:build peers

package conformance

import (
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/tests/compat/internal/wire"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Types of acknowledgements.
const (
	shareAccept  = 1
	shareRelease = 2
	shareRenew   = 4
)

// shareWorker is a member of a share group in a conversation of many steps. Its requests are not compared, because brokers
// divide the same records into other ranges. The script notes what the worker has seen.
type shareWorker struct {
	*shareMember
	conn         *Conn
	topic        string
	topicID      [16]byte
	partitions   int32
	sessionEpoch int32
	adjust       func(*kmsg.ShareFetchRequest) // changes each fetch
}

// shareRecord is a record that a worker has acquired.
type shareRecord struct {
	partition          int32
	offset, deliveries int64
}

// shareWorker creates a topic and a group that begins at its start, and joins the group. The settings of the group are pairs of a
// key and a value.
func (t *T) shareWorker(partitions int32, settings ...string) *shareWorker {
	t.offsetsTopic()
	w := &shareWorker{shareMember: t.shareMember("g", "AAAAAAAAAAAAAAAAAAAAAQ"), conn: t.on("worker"), partitions: partitions}
	w.adjust = func(*kmsg.ShareFetchRequest) {}
	w.topic, w.topicID = t.topic("t", partitions)
	t.quiet(func() {
		for pair := range slices.Chunk(append(settings, "share.auto.offset.reset", "earliest"), 2) {
			if code := t.do(alterConfig(32, w.group, 0, pair[0], &pair[1])).int("Responses[0].ErrorCode"); code != 0 {
				t.fail("set %s: error %d", pair[0], code)
			}
		}
	})
	t.settle()
	w.join(w.topic)
	return w
}

// fill writes batches of the same records to a partition.
func (w *shareWorker) fill(partition int32, batches, perBatch int, value string) {
	for range batches {
		w.t.fill(w.topic, partition, records(slices.Repeat([]string{value}, perBatch)...))
	}
}

// call sends a request of the session.
func (w *shareWorker) call(req kmsg.Request) (a *Response) {
	w.t.quiet(func() {
		w.do(w.heartbeat())
		a = w.conn.send(req).responseWithin(time.Minute)
	})
	if code := a.int("ErrorCode"); code != 0 {
		w.t.fail("request %d of the share session: error %d", w.sessionEpoch, code)
	}
	w.sessionEpoch++
	return a
}

func listAt(tree any, path string) wire.List {
	list, _ := wire.At(tree, path).(wire.List)
	return list
}

// fetch sends one ShareFetch, and returns the acquired records and the throttle time.
func (w *shareWorker) fetch() (got []shareRecord, throttleMs int64) {
	req := shareFetch(w.shareMember, w.sessionEpoch, w.topicID)
	req.MaxRecords, req.BatchSize = 500, 500
	for n := int32(1); w.sessionEpoch == 0 && n < w.partitions; n++ {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: n})
	}
	w.adjust(req)
	a := w.call(req)
	for _, p := range listAt(a.Tree, "Responses[0].Partitions") {
		partition := int32(wire.At(p, "PartitionIndex").(int64))
		for _, r := range listAt(p, "AcquiredRecords") {
			for offset := wire.At(r, "FirstOffset").(int64); offset <= wire.At(r, "LastOffset").(int64); offset++ {
				got = append(got, shareRecord{partition: partition, offset: offset, deliveries: wire.At(r, "DeliveryCount").(int64)})
			}
		}
	}
	return got, a.int("ThrottleTimeMs")
}

// poll fetches until it has records. The script must know that some are left.
func (w *shareWorker) poll() []shareRecord {
	for range 30 {
		if got, _ := w.fetch(); len(got) > 0 {
			return got
		}
	}
	w.t.fail("the member gets no records")
	return nil
}

// acknowledge acknowledges each record as kindOf says.
func (w *shareWorker) acknowledge(got []shareRecord, kindOf func(shareRecord) int8) {
	req := shareAcknowledge(w.shareMember, w.sessionEpoch, w.topicID, 0, 0, 0)
	var partitions []kmsg.ShareAcknowledgeRequestTopicPartition
	for i, r := range got {
		if i == 0 || got[i-1].partition != r.partition {
			partitions = append(partitions, kmsg.ShareAcknowledgeRequestTopicPartition{Partition: r.partition})
		}
		p := &partitions[len(partitions)-1]
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
			FirstOffset: r.offset, LastOffset: r.offset, AcknowledgeTypes: []int8{kindOf(r)}})
	}
	req.Topics[0].Partitions = partitions
	for _, p := range listAt(w.call(req).Tree, "Responses[0].Partitions") {
		if code := wire.At(p, "ErrorCode").(int64); code != 0 {
			w.t.fail("acknowledge: error %d", code)
		}
	}
}

func (w *shareWorker) accept(got []shareRecord) {
	w.acknowledge(got, func(shareRecord) int8 { return shareAccept })
}

func (w *shareWorker) release(got []shareRecord) {
	w.acknowledge(got, func(shareRecord) int8 { return shareRelease })
}

// closeSession ends the session. The next fetch opens another.
func (w *shareWorker) closeSession([]shareRecord) {
	w.call(shareFetch(w.shareMember, -1, w.topicID))
	w.sessionEpoch = 0
}

// drain reads count records of one partition until each is accepted or has had its last delivery, and notes the deliveries. It
// calls fail for those that have the bad record, and accepts the others. fail returns how many records it has accepted.
func (w *shareWorker) drain(count int, limit, bad int64, fail func(got []shareRecord) (accepted int)) {
	var deliveries []string
	for count > 0 {
		got := w.poll()
		first, last := got[0], got[len(got)-1]
		deliveries = append(deliveries, sprintf("%d-%d x%d", first.offset, last.offset, first.deliveries))
		if first.offset > bad || last.offset < bad {
			w.accept(got)
			count -= len(got)
			continue
		}
		accepted := fail(got)
		if first.deliveries == limit {
			accepted = len(got)
		}
		count -= accepted
	}
	w.t.note("deliveries", strings.Join(deliveries, ", "))
	w.fill(0, 1, 1, "job")
	w.t.note("only a new record comes after them", sprintf("%v", w.poll()))
}

// acceptingNone makes a function for shareWorker.drain of one that gives back all records.
func acceptingNone(giveBack func([]shareRecord)) func([]shareRecord) int {
	return func(got []shareRecord) int {
		giveBack(got)
		return 0
	}
}

// shareDeliveryScripts are conversations about which records a member of a share group gets, and when.
var shareDeliveryScripts = []script{
	{"share groups: delivery: a poll with a bad record is released", 78, 1, 0, func(t *T) {
		w := t.shareWorker(1)
		w.fill(0, 4, 10, "job")
		w.drain(40, 5, 7, acceptingNone(w.release))
	}},
	{"share groups: delivery: the records from a bad one on are released", 78, 2, 0, func(t *T) {
		w := t.shareWorker(1)
		w.fill(0, 1, 40, "job")
		w.drain(40, 5, 10, func(got []shareRecord) int {
			w.acknowledge(got, func(r shareRecord) int8 {
				if r.offset < 10 {
					return shareAccept
				}
				return shareRelease
			})
			return int(10 - got[0].offset)
		})
	}},
	{"share groups: delivery: a limit on the records of a poll", 78, 2, 0, func(t *T) {
		w := t.shareWorker(1)
		w.adjust = func(r *kmsg.ShareFetchRequest) { r.ShareAcquireMode, r.MaxRecords = 1, 12 }
		w.fill(0, 1, 16, "job")
		w.drain(16, 5, 3, acceptingNone(w.release))
	}},
	{"share groups: delivery: ten attempts", 78, 2, 0, func(t *T) {
		w := t.shareWorker(1, "share.delivery.count.limit", "10")
		w.fill(0, 2, 32, "job")
		w.drain(64, 10, 21, acceptingNone(w.release))
	}},
	{"share groups: delivery: two attempts", 78, 2, 0, func(t *T) {
		w := t.shareWorker(1, "share.delivery.count.limit", "2")
		w.fill(0, 1, 8, "job")
		w.drain(8, 2, 3, acceptingNone(w.release))
	}},
	{"share groups: delivery: a bad record ends the session", 78, 2, 0, func(t *T) {
		w := t.shareWorker(1, "share.delivery.count.limit", "3")
		w.fill(0, 2, 4, "job")
		w.drain(8, 3, 5, acceptingNone(w.closeSession))
	}},
	{"share groups: delivery: backlogs on four partitions", 78, 1, 0, func(t *T) {
		w := t.shareWorker(4)
		w.adjust = func(r *kmsg.ShareFetchRequest) { r.MaxRecords = 5 }
		for n := range w.partitions { // afterwards all partitions are loaded
			w.fill(n, 1, 1, "job")
			w.accept(w.poll())
		}
		for n := range w.partitions {
			w.fill(n, 40, 5, "job")
		}
		// Apache Kafka rotates the partitions by the epoch of the session, so only the outcome is compared.
		counts := make([]int, w.partitions)
		for total := 0; total < 200; {
			got := w.poll()
			w.accept(got)
			for _, r := range got {
				counts[r.partition]++
			}
			total += len(got)
		}
		t.note("each partition has moved", sprintf("%v", slices.Min(counts) >= 10))
	}},
	{"share groups: delivery: consumer_byte_rate", 78, 1, 0, func(t *T) {
		w := t.shareWorker(1)
		w.adjust = func(r *kmsg.ShareFetchRequest) { r.MaxRecords = 1 }
		w.fill(0, 20, 1, strings.Repeat("x", 3000))
		w.conn.clientID = t.name("worker")
		quota := settleQuota(w.conn.clientID, 1000) // about three records in the window of ten seconds
		quota.Entries[0].Entity[0].Type, quota.Entries[0].Ops[0].Key = "client-id", "consumer_byte_rate"
		t.do(quota)
		t.settle()
		outcome := "not throttled"
		for tries, count := 0, 0; tries < 60 && count < 20; tries++ {
			got, throttleMs := w.fetch()
			if throttleMs > 0 {
				outcome = sprintf("throttled with %d records, after some were delivered: %v", len(got), count > 0)
				break
			}
			count += len(got)
		}
		t.note("quota", outcome)
		quota.Entries[0].Ops[0].Remove = true
		t.do(quota)
	}},
	{"share groups: delivery: the least bytes", 78, 1, 0, func(t *T) {
		w := t.shareWorker(1)
		w.fill(0, 1, 1, "job")
		w.accept(w.poll()) // from here on the partition is loaded
		w.fill(0, 1, 1, "job")
		w.adjust = func(r *kmsg.ShareFetchRequest) { r.MinBytes, r.MaxWaitMillis = 5000, 1000 }
		start := time.Now()
		got, _ := w.fetch()
		t.note("too few bytes", sprintf("%d records, after the wait: %v", len(got), time.Since(start) > 900*time.Millisecond))
		w.fill(0, 1, 1, "job")
		req := shareFetch(w.shareMember, w.sessionEpoch, w.topicID)
		req.MinBytes, req.MaxWaitMillis = 5000, 60_000
		pending := w.conn.send(req)
		w.conn.silent(300 * time.Millisecond)
		w.fill(0, 1, 1, strings.Repeat("x", 5000))
		pending.response()
		req.ShareSessionEpoch++
		req.MinBytes = 0 // there is nothing to wait for
		w.conn.do(req)
	}},
	{"share groups: delivery: renewals are switched off", 79, 2, 0, func(t *T) {
		w := t.shareWorker(1, "share.renew.acknowledge.enable", "false")
		w.fill(0, 1, 1, "job")
		w.poll()
		req := shareAcknowledge(w.shareMember, w.sessionEpoch, w.topicID, 0, 0, shareRenew)
		req.IsRenewAck = true
		w.conn.do(req)
	}},
}
