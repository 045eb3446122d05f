//go:build nodesim

package history

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type position struct {
	partition int32
	offset    int64
}

func (p position) String() string { return fmt.Sprint(p.partition, "@", p.offset) }

func positionOf(r *kgo.Record) position { return position{r.Partition, r.Offset} }

// transaction is what a producer has asked for.
type transaction struct {
	writes    []*write
	mayCommit bool
}

// write is a record that an application has sent.
type write struct {
	id          int // its index in topic.writes; the value begins with it, and a tombstone has it in a header
	partition   int32
	key, value  []byte
	transaction *transaction // may be nil
	copies      int          // its positions in topic.log

	isAcknowledged bool
}

// topic is the model of a topic: what clients have sent, and what the cluster has told any of them.
type topic struct {
	world           *world
	site            *site
	name            string
	maxCopies       int  // of one write
	isOrdered       bool // one idempotent producer writes at a time
	hasLargeRecords bool // a few have up to 200 kB, and so span many sectors
	writes          []*write
	// log has the records that were acknowledged or read. Invariant: a position never changes or loses its record.
	log map[position]*write
}

// createTopic takes settings of the topic, and flags of the command.
func (s *site) createTopic(name string, options ...string) *topic {
	line := "topic create --if-not-exists " + name
	for _, option := range options {
		if !strings.HasPrefix(option, "--") {
			line += " --config"
		}
		line += " " + option
	}
	s.command(line)
	t := &topic{world: s.world, site: s, name: name, maxCopies: 1, log: map[position]*write{}}
	s.world.topics = append(s.world.topics, t)
	return t
}

func (t *topic) newWrite(partition int32) *write {
	id, padding := len(t.writes), rand.N(oneOf(10, 10, 500))
	if t.hasLargeRecords && oneIn(10) {
		padding = rand.N(oneOf(5000, 20_000, 200_000))
	}
	next := &write{id: id, partition: partition, value: fmt.Appendf(nil, "%d of %s%s", id, t.name, strings.Repeat(".", padding))}
	t.writes = append(t.writes, next)
	return next
}

func (t *topic) recordOf(of *write) *kgo.Record {
	r := &kgo.Record{Topic: t.name, Partition: of.partition, Key: of.key, Value: of.value}
	if of.value == nil {
		r.Headers = []kgo.RecordHeader{{Key: strconv.Itoa(of.id)}}
	}
	return r
}

// writeOf returns the write of a record that was read, and checks that it is unchanged.
func (t *topic) writeOf(r *kgo.Record) *write {
	text, _, _ := strings.Cut(string(r.Value), " ")
	if r.Value == nil && len(r.Headers) > 0 {
		text = r.Headers[0].Key
	}
	id, err := strconv.Atoi(text)
	if err != nil || id >= len(t.writes) {
		t.world.fail("%s %v has %q, which no client has sent", t.name, positionOf(r), r.Value)
	}
	sent := t.writes[id]
	if sent.partition != r.Partition || !bytes.Equal(sent.key, r.Key) || !bytes.Equal(sent.value, r.Value) {
		t.world.fail("%s %v has %q=%q, but %q=%q was sent to partition %d", t.name, positionOf(r), r.Key, r.Value, sent.key, sent.value, sent.partition)
	}
	return sent
}

// place records that the cluster has given a write a position.
func (t *topic) place(at position, placed *write) {
	earlier := t.log[at]
	switch {
	case earlier == placed:
		return
	case earlier != nil:
		t.world.fail("%s %v was write %d, and is now write %d", t.name, at, earlier.id, placed.id)
	case placed.copies == t.maxCopies:
		t.world.fail("%s %v is copy %d of write %d", t.name, at, placed.copies+1, placed.id)
	case placed.transaction != nil && !placed.transaction.mayCommit:
		t.world.fail("%s %v shows write %d, whose transaction is open or aborted", t.name, at, placed.id)
	}
	t.world.count("records")
	t.log[at] = placed
	placed.copies++
}

// observe checks a record that a reader of committed records has got.
func (t *topic) observe(r *kgo.Record) *write {
	read := t.writeOf(r)
	t.place(positionOf(r), read)
	return read
}

// acknowledge records that a producer has got the position of a write with acks=all.
func (t *topic) acknowledge(at position, acknowledged *write) {
	acknowledged.isAcknowledged = true
	t.place(at, acknowledged)
}

// end returns the offset behind the last known record of a partition.
func (t *topic) end(partition int32) (end int64) {
	for at := range t.log {
		if at.partition == partition {
			end = max(end, at.offset+1)
		}
	}
	return end
}

// audit checks that each replica has all known records, in their order, and transactions as a whole.
func (t *topic) audit() {
	t.readReplicas(func(m *machine, partition int32, records []*kgo.Record) {
		t.checkMarkers(m, records)
		has, last := map[position]bool{}, -1
		for _, r := range records {
			id := t.observe(r).id
			if t.isOrdered && id < last {
				t.world.fail("%s %v has write %d behind write %d", t.name, positionOf(r), id, last)
			}
			has[positionOf(r)], last = true, id
		}
		for at, known := range t.log {
			if at.partition == partition && !has[at] {
				t.world.fail("%s has lost write %d at %s %v", m, known.id, t.name, at)
			}
		}
	})
	for _, each := range t.writes {
		if txn := each.transaction; txn != nil && each.copies != txn.writes[0].copies {
			t.world.fail("%s has only one of the writes %d and %d of a transaction", t.name, each.id, txn.writes[0].id)
		}
	}
}

// checkMarkers checks that an offset lies between two transactions of a producer. Without its marker, the first would end as the
// second does, which shows only if that one aborts.
func (t *topic) checkMarkers(m *machine, records []*kgo.Record) {
	for i := 1; i < len(records); i++ {
		first, next := records[i-1], records[i]
		isAdjacent := first.ProducerID == next.ProducerID && first.Offset+1 == next.Offset
		if isAdjacent && t.writeOf(first).transaction != t.writeOf(next).transaction {
			t.world.fail("%s has lost the marker behind %s %v", m, t.name, positionOf(first))
		}
	}
}

// readReplicas calls visit with the committed records of each replica. Only the leader of a tiered topic has them all.
func (t *topic) readReplicas(visit func(m *machine, partition int32, records []*kgo.Record)) {
	t.world.awaitFor(healTime, "the replicas of "+t.name, t.site.checkInSync)
	for partition := range t.world.Partitions {
		t.world.await(fmt.Sprint("the audit of ", t.name, "-", partition), func() error {
			image := t.site.image()
			state := image.Topic(t.name).Partitions[partition]
			for _, id := range state.Replicas {
				if id != state.Leader && image.IsTiered(t.name) {
					continue
				}
				m := t.site.machine(id)
				records, err := m.newProbe().readAll(t.name, partition, t.end(partition))
				if err != nil {
					return fmt.Errorf("%s: %w", m, err)
				}
				visit(m, partition, records)
			}
			return nil
		})
	}
}

// readAll returns the committed records of a replica. It fails if they end before the given offset, or at an open transaction.
func (p *probe) readAll(topic string, partition int32, end int64) (records []*kgo.Record, _ error) {
	defer p.process.kill()
	asked := kmsg.NewFetchRequestTopicPartition()
	asked.Partition, asked.PartitionMaxBytes = partition, oneOf[int32](5000, 1<<20)
	for {
		resp, ok := p.call(&kmsg.FetchRequest{Version: 11, ReplicaID: -1, MaxBytes: 1 << 20, IsolationLevel: 1, SessionEpoch: -1, MinBytes: 1, MaxWaitMillis: 500,
			Topics: []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}}).(*kmsg.FetchResponse)
		if !ok || len(resp.Topics) == 0 {
			return nil, errors.New("no response")
		}
		got := &resp.Topics[0].Partitions[0]
		options := kgo.ProcessFetchPartitionOpts{Topic: topic, Partition: partition, Offset: asked.FetchOffset, IsolationLevel: kgo.ReadCommitted()}
		fetched, next := kgo.ProcessFetchPartition(options, got, kgo.DefaultDecompressor(), nil)
		records = append(records, fetched.Records...)
		switch err := errors.Join(kerr.ErrorForCode(got.ErrorCode), fetched.Err); {
		case err != nil:
			return nil, fmt.Errorf("at offset %d: %w", asked.FetchOffset, err)
		case next >= max(end, got.HighWatermark):
			return records, nil
		case next == asked.FetchOffset:
			return nil, fmt.Errorf("nothing follows offset %d; the known end is %d, and the high watermark %d", next, end, got.HighWatermark)
		}
		asked.FetchOffset = next
	}
}
