package simulation

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// checker checks the cluster's guarantees. Unlike any node, it sees the whole state at once.
type checker struct {
	cluster   *Cluster
	batches   map[uint32]*batch // by CRC
	topic     protocol.UUID     // the topic's present id; nothing is promised of earlier ones
	topics    map[protocol.UUID]bool
	histories []*history // by partition
	elections int
}

// history is what has been committed in one partition, and where it is.
type history struct {
	partition   int32
	committed   []recordID      // by offset
	leaders     map[int32]int32 // by leader epoch, the broker that committed records in it
	newestEpoch int32           // the newest epoch that has a leader
	replicas    []replicaCopy   // by broker
	// Records below this offset have been deleted at a leader. They can come back after a kill, since a log start offset is written to the
	// disk once a minute, and leader epochs are forgotten with them. Nothing is promised of them, as on Apache Kafka.
	deletable      int64
	offloaded      int64                    // records below this offset were in the object store when they left a log
	checkedObjects []*metadata.RemoteObject // the entries of the remote log at its last check

	hasJoined    []bool // by broker: its replica has been in the ISR since it was assigned
	hasSpareCopy bool   // see noteSpareCopy
}

// recordID names a record that a producer made: the leader epoch in which it was written, CRC of its
// batch and place in it.
type recordID uint64

func newRecordID(leaderEpoch int32, crc uint32, i int64) recordID {
	return recordID(leaderEpoch)<<40 | recordID(crc)<<8 | recordID(i)
}

func (r recordID) leaderEpoch() int32 { return int32(r >> 40) }
func (r recordID) crc() uint32        { return uint32(r >> 8) }

// replicaCopy is what the checker knows of one replica's log.
type replicaCopy struct {
	life          int
	offline       time.Duration // since when the log cannot be read, and what is known of it is older; 0 if it can
	role          *replication.Role
	records       []recordID // by offset
	highWatermark int64      // up to which they were compared with what is committed
}

func newChecker(c *Cluster) *checker {
	k := &checker{cluster: c, batches: map[uint32]*batch{}, topics: map[protocol.UUID]bool{}}
	k.begin()
	return k
}

// begin forgets the records of a topic that was deleted.
func (k *checker) begin() {
	k.histories = nil
	brokers := len(k.cluster.brokers)
	for n := range int32(partitions) {
		k.histories = append(k.histories, &history{partition: n, leaders: map[int32]int32{}, newestEpoch: -1, replicas: make([]replicaCopy, brokers),
			hasJoined: make([]bool, brokers)})
	}
}

// register remembers a batch that is about to be sent. It returns false if another has the same checksum, by which the checker identifies
// batches. That happens in one of some thousand histories.
func (k *checker) register(b *batch) bool {
	b.crc = crcOf(b.bytes)
	if k.batches[b.crc] != nil {
		return false
	}
	k.batches[b.crc] = b
	return true
}

// crcPosition is where the checksum is in a batch.
const crcPosition = 17

func crcOf(batch []byte) uint32 { return binary.BigEndian.Uint32(batch[crcPosition:]) }

func (k *checker) fail(format string, args ...any) { k.cluster.world.fail(format, args...) }

// look compares what has changed on a broker.
func (k *checker) look(b *broker) {
	b.disk.troubles.ignored = true
	defer func() { b.disk.troubles.ignored = false }()
	for _, h := range k.histories {
		p := b.replicas.Get(topicName, h.partition)
		if p == nil || p.TopicID != k.topic {
			continue // what it had still counts as a copy: a leader may not have heard yet that the replica is deleted
		}
		replica := &h.replicas[b.index]
		if err := p.Err(); err != nil {
			if !b.ailed {
				k.fail("broker %d has no log of partition %d: %v", b.id, h.partition, err)
			}
			if replica.offline == 0 {
				replica.offline = k.cluster.world.now
				k.commitLast(b, h, replica, p)
			}
			continue
		}
		l, _ := p.Log()
		if replica.life != b.life || replica.offline > 0 {
			*replica = replicaCopy{life: b.life}
		}
		end, role := l.LogEndOffset(), p.Role()
		k.checkLocalStart(h, l)
		if end == int64(len(replica.records)) && l.HighWatermark() == replica.highWatermark && role == replica.role {
			continue
		}
		if end < int64(len(replica.records)) {
			k.cluster.world.logf("broker %d: partition %d is truncated from %d to %d", b.id, h.partition, len(replica.records), end)
			replica.records = replica.records[:end]
			replica.highWatermark = min(replica.highWatermark, end)
		}
		replica.records = k.readLog(h, l, replica.records)
		k.checkEpochs(b, h, l, replica.records)
		if role.Leader == b.id && role.LeaderEpoch > h.newestEpoch {
			h.newestEpoch = role.LeaderEpoch
			k.elections++
			k.compare(b, h, replica, int64(len(h.committed)), "is elected")
		}
		replica.role = role
		k.commit(b, h, replica, l.HighWatermark())
	}
}

// checkLocalStart checks that a log has deleted only records that a client has deleted, or that the object store has.
func (k *checker) checkLocalStart(h *history, l *log.Log) {
	start := l.LocalStartOffset()
	if k.cluster.tiered != nil && start > max(h.deletable, h.offloaded) {
		k.cluster.tiered.noteOffloaded(h, start)
	}
	if start > max(h.deletable, h.offloaded) {
		k.fail("%v begins at offset %d, records below %d may be deleted", l.Partition(), start, max(h.deletable, h.offloaded))
	}
}

// readLog adds the records of a log from the end of those known. Those that may be deleted count as right.
func (k *checker) readLog(h *history, l *log.Log, records []recordID) []recordID {
	start := l.LocalStartOffset()
	k.checkLocalStart(h, l)
	if int64(len(records)) < start {
		records = append(records, h.committed[len(records):start]...)
	}
	for int64(len(records)) < l.LogEndOffset() {
		data, err := l.ReadLocal(int64(len(records)), 1<<20, log.UpToLogEnd, true)
		if err != nil {
			k.fail("%v cannot be read: %v", l.Partition(), err)
		}
		b, err := data.Region.AppendOpened(nil)
		data.Region.Release()
		if err != nil {
			k.fail("%v cannot be read from %d to %d: %v", l.Partition(), len(records), l.LogEndOffset(), err)
		}
		if len(b) == 0 { // the log ends in a gap
			k.checkMissing(h, int64(len(records)), l.LogEndOffset())
			records = append(records, h.committed[len(records):l.LogEndOffset()]...)
		}
		records = k.identify(h, b, int64(len(records)), records)
	}
	copy(records, h.committed[:max(h.deletable, start)])
	return records
}

// identify appends the ids of the records in batches, from an offset on. Records that may be missing count as there.
func (k *checker) identify(h *history, batches []byte, from int64, records []recordID) []recordID {
	for len(batches) > 0 {
		header, data := k.firstBatch(batches)
		batches = batches[len(data):]
		if header.BaseOffset > from {
			k.checkMissing(h, from, header.BaseOffset)
			records = append(records, h.committed[from:header.BaseOffset]...)
			from = header.BaseOffset
		}
		sent := k.batches[header.CRC]
		if sent == nil || !bytes.Equal(sent.bytes[crcPosition:], data[crcPosition:]) { // the leader sets the bytes before the checksum
			k.fail("offset %d of partition %d has records that no producer sent", header.BaseOffset, h.partition)
		}
		for i := from - header.BaseOffset; i < int64(sent.count); i++ {
			records = append(records, newRecordID(header.LeaderEpoch, sent.crc, i))
			from++
		}
	}
	return records
}

// checkMissing checks that the records from one offset up to another were deleted, or that an operator has accepted their loss.
func (k *checker) checkMissing(h *history, from, to int64) {
	for offset := max(from, h.deletable); offset < to; offset++ {
		if !k.cluster.losses.isAccepted(h, offset) {
			k.fail("offset %d of partition %d is missing", offset, h.partition)
		}
	}
}

// firstBatch returns the header and the bytes of the first of batches.
func (k *checker) firstBatch(batches []byte) (header protocol.RecordBatch, data []byte) {
	header, err := protocol.ParseRecordBatch(batches)
	if err == nil {
		data = batches[:header.Size()]
		err = protocol.CheckBatchCRC(data)
	}
	if err != nil {
		k.fail("damaged records: %v", err)
	}
	return header, data
}

// checkEpochs compares what a log says of its leader epochs with its records. Followers find out by it where
// their logs part.
func (k *checker) checkEpochs(b *broker, h *history, l *log.Log, records []recordID) {
	known := h.deletable
	if !l.LeadsIn(l.LeaderEpoch()) {
		known = max(known, h.offloaded) // only a leader uses the epochs of the copies
	}
	for end := len(records); int64(end) > known; {
		epoch := records[end-1].leaderEpoch()
		if found, at := l.EndOffsetForEpoch(epoch); found != epoch || at != int64(end) {
			k.fail("broker %d finds leader epoch %d of partition %d to end at offset %d, as epoch %d; it ends at %d", b.id, epoch, h.partition, at, found, end)
		}
		end, _ = slices.BinarySearchFunc(records[:end], epoch, func(r recordID, epoch int32) int { return int(r.leaderEpoch()) - int(epoch) })
	}
}

// checkISR checks that no replica that lacks committed records can be elected.
func (k *checker) checkISR(h *history) {
	p := k.partition(h.partition)
	if p == nil {
		return
	}
	committed := int64(len(h.committed))
	for _, id := range slices.Concat(p.ISR, eligibleLeaders(p)) {
		b := k.cluster.broker(id)
		if r := &h.replicas[b.index]; !b.lossy && committed > 0 && (int64(len(r.records)) < committed || r.records[committed-1] != h.committed[committed-1]) {
			k.fail("broker %d is in sync or eligible in partition %d with %d records, %d are committed", id, h.partition, len(r.records), committed)
		}
	}
}

// compare holds a replica against what is committed, up to an offset.
func (k *checker) compare(b *broker, h *history, r *replicaCopy, to int64, when string) {
	if int64(len(r.records)) < to {
		k.fail("broker %d %s in partition %d with %d records, %d are committed", b.id, when, h.partition, len(r.records), len(h.committed))
	}
	for offset := range to {
		if r.records[offset] != h.committed[offset] {
			k.fail("broker %d %s in partition %d with record %x at offset %d, committed is %x", b.id, when, h.partition, r.records[offset], offset, h.committed[offset])
		}
	}
}

// commit takes in that a broker believes everything below the high watermark to be committed.
func (k *checker) commit(b *broker, h *history, r *replicaCopy, highWatermark int64) {
	if highWatermark > int64(len(r.records)) {
		k.fail("broker %d has a high watermark of %d in partition %d and %d records", b.id, highWatermark, h.partition, len(r.records))
	}
	known := int64(len(h.committed))
	for offset := r.highWatermark; offset < min(highWatermark, known); offset++ {
		if r.records[offset] != h.committed[offset] {
			k.fail("broker %d has record %x at offset %d of partition %d, below its high watermark; committed is %x", b.id, r.records[offset], offset,
				h.partition, h.committed[offset])
		}
	}
	r.highWatermark = highWatermark
	if highWatermark <= known {
		return
	}
	if r.role.Leader != b.id {
		k.fail("broker %d follows in partition %d and has a high watermark of %d, beyond %d of all leaders", b.id, h.partition, highWatermark, known)
	}
	k.leads(b, h, r.role.LeaderEpoch)
	h.committed = append(h.committed, r.records[known:highWatermark]...)
	k.checkISR(h)
}

// commitLast takes in what a leader has committed in the step in which its log has failed. Its followers may hear of that.
func (k *checker) commitLast(b *broker, h *history, r *replicaCopy, p *replication.Partition) {
	l, err := p.Log()
	isKnown := err == nil && r.life == b.life && r.role == p.Role() && l.HighWatermark() <= int64(len(r.records))
	if isKnown && r.role.Leader == b.id {
		k.commit(b, h, r, l.HighWatermark())
	}
}

// leads takes in that a broker commits or acknowledges in a leader epoch.
func (k *checker) leads(b *broker, h *history, leaderEpoch int32) {
	if other, ok := h.leaders[leaderEpoch]; ok && other != b.id {
		k.fail("brokers %d and %d both lead partition %d in epoch %d", other, b.id, h.partition, leaderEpoch)
	}
	h.leaders[leaderEpoch] = b.id
}

// acknowledge checks the acknowledgement that a producer with acks=all gets.
func (k *checker) acknowledge(b *broker, p *replication.Partition, sent *batch, info *log.AppendInfo) {
	k.look(b)
	if p.TopicID != k.topic {
		return
	}
	h := k.histories[p.Partition]
	k.leads(b, h, info.LeaderEpoch)
	for i := range int64(sent.count) {
		if offset := info.FirstOffset + i; offset >= int64(len(h.committed)) || h.committed[offset].crc() != sent.crc || h.committed[offset]&0xff != recordID(i) {
			k.fail("broker %d acknowledges batch %x at offset %d of partition %d, which is not committed there", b.id, sent.crc, info.FirstOffset, h.partition)
		}
	}
	copies := 0
	for i := range h.replicas {
		// A follower that has lost its copy since it proved to have it counts: it will be taken out of the ISR.
		if records := h.replicas[i].records; k.cluster.brokers[i].lossy ||
			(int64(len(records)) > info.LastOffset && records[info.LastOffset] == h.committed[info.LastOffset]) {
			copies++
		}
	}
	if copies < k.cluster.minInSync && !info.Duplicate {
		k.fail("broker %d acknowledges batch %x of partition %d, which %d replicas have", b.id, sent.crc, h.partition, copies)
	}
}

// checkRejection checks an error that a producer gets.
func (k *checker) checkRejection(b *broker, p *replication.Partition, sent *batch, err error) {
	if sent.producer.sending != sent || p.TopicID != k.topic || sent.topics != k.cluster.topics {
		return // it came late, and no caller waits for it
	}
	if newest := k.partition(p.Partition); newest.Leader == b.id && newest.LeaderEpoch == p.Role().LeaderEpoch &&
		errors.Is(err, protocol.ErrOutOfOrderSequenceNumber) {
		k.fail("broker %d has forgotten batches of producer %d in partition %d: %v", b.id, sent.producer.number, p.Partition, err)
	}
}

// partition is the state of a partition in the newest metadata.
func (k *checker) partition(n int32) *metadata.Partition {
	return k.cluster.quorum.newest().Partition(protocol.TopicPartition{Topic: topicName, Partition: n})
}

// read checks what a consumer gets.
func (k *checker) read(b *broker, p *replication.Partition, offset int64, records []byte) {
	k.look(b)
	if p.TopicID != k.topic {
		return
	}
	h := k.histories[p.Partition]
	if start := b.image().RemoteLog(metadata.PartitionID{TopicID: p.TopicID, Partition: p.Partition}).StartOffset; offset < start {
		k.fail("broker %d lets a consumer read offset %d of partition %d, and knows that those below %d are deleted", b.id, offset, h.partition, start)
	}
	for i, r := range k.identify(h, records, offset, nil) {
		if at := offset + int64(i); at >= int64(len(h.committed)) || (h.committed[at] != r && at >= h.deletable) {
			k.fail("broker %d lets a consumer read record %x at offset %d of partition %d, which is not committed", b.id, r, at, h.partition)
		}
	}
}

// metadataChanged follows the topic's life.
func (k *checker) metadataChanged(d *metadata.Delta) {
	for _, t := range d.TopicsDeleted {
		if t.ID == k.topic {
			k.topic = protocol.UUID{}
			k.cluster.topics++
			k.begin()
		}
	}
	for _, t := range d.TopicsCreated {
		if k.topics[t.ID] {
			k.fail("the topic has the id of an earlier one")
		}
		k.topic, k.topics[t.ID] = t.ID, true
	}
	for _, h := range k.histories {
		k.checkISR(h)
		k.checkReassignment(h)
		k.checkNewReplicas(h)
		k.noteSpareCopy(h)
		if k.cluster.losses != nil {
			k.cluster.losses.checkChange(h)
		} else if k.cluster.tiered != nil {
			k.cluster.tiered.checkRemoteLog(h)
		}
	}
	if k.cluster.gray != nil {
		k.cluster.gray.checkVerdicts(d.Before, d.After)
	}
	k.cluster.faults.cutIfLast()
}

// checkReassignment checks that a reassignment that has just completed leaves only replicas that are in sync. An old
// replica that stays need not be, if each removed one has a successor in the ISR and the partition can commit records.
func (k *checker) checkReassignment(h *history) {
	images := k.cluster.quorum.images
	before := images[len(images)-2].Partition(protocol.TopicPartition{Topic: topicName, Partition: h.partition})
	now := k.partition(h.partition)
	if before == nil || now == nil || !before.IsReassigning() || now.IsReassigning() {
		return
	}
	cancelled := len(now.Replicas) == len(before.Replicas)-len(before.Adding) && !slices.ContainsFunc(before.Adding, now.HasReplica) &&
		!slices.ContainsFunc(before.Removing, func(id int32) bool { return !now.HasReplica(id) })
	// A new target can complete the reassignment at once, and keep a replica that the earlier target would have removed.
	removed := slices.DeleteFunc(slices.Clone(before.Removing), now.HasReplica)
	isReplaced := len(before.Adding) >= len(removed) && !slices.ContainsFunc(before.Adding, func(id int32) bool { return !now.InISR(id) })
	isSafe := len(now.ISR) == len(now.Replicas) || (isReplaced && len(now.ISR) >= k.cluster.minInSync)
	if !cancelled && !isSafe {
		k.fail("the reassignment of partition %d ends with replicas %v, of which only %v are in sync", h.partition, now.Replicas, now.ISR)
	}
}

// checkLeaders checks that another replica leads soon after a leader has died, if there is one that works.
func (k *checker) checkLeaders() {
	c := k.cluster
	if c.quorum.leader == nil || !c.isWell(c.quorum.leader) {
		return
	}
	for _, h := range k.histories {
		p := k.partition(h.partition)
		if p == nil || p.Leader == metadata.NoLeader {
			continue
		}
		leader := c.broker(p.Leader)
		if offline := h.replicas[leader.index].offline; offline > 0 && h.replicas[leader.index].life == leader.life &&
			leader.up && !leader.paused && c.network.connected(&leader.host, &c.quorum.leader.host) &&
			c.world.now-max(offline, leader.disturbed, c.quorum.since) > sessionTimeout+2*time.Second &&
			slices.ContainsFunc(p.ISR, func(id int32) bool { return id != leader.id && c.isWell(c.broker(id)) }) {
			k.fail("partition %d is led by broker %d, whose log has been out of service for %v", h.partition, leader.id, c.world.now-offline)
		}
		dead := c.world.now - max(leader.disturbed, leader.heard, c.quorum.since)
		if !leader.up && dead > sessionTimeout+2*time.Second && slices.ContainsFunc(p.ISR, func(id int32) bool { return c.isWell(c.broker(id)) }) {
			k.fail("partition %d is led by broker %d, which has been dead for %v", h.partition, leader.id, dead)
		}
	}
}

// finish checks that everything works again after the faults.
func (k *checker) finish() {
	for _, h := range k.histories {
		p := k.partition(h.partition)
		if p == nil {
			k.fail("partition %d is not there", h.partition)
		}
		if len(p.ISR) != len(p.Replicas) || p.Leader == metadata.NoLeader || p.IsReassigning() {
			k.fail("partition %d does not recover: leader %d, replicas %v, in sync %v", h.partition, p.Leader, p.Replicas, p.ISR)
		}
		for _, id := range p.Replicas {
			k.checkReplica(k.cluster.broker(id), h)
		}
		k.checkSequences(h)
	}
	for _, p := range k.cluster.producers {
		if p.sending != nil {
			k.fail("producer %d gets no response for batch %x in partition %d", p.number, p.sending.crc, p.sending.partition)
		}
	}
}

// checkReplica reads a whole log again.
func (k *checker) checkReplica(b *broker, h *history) {
	p := b.replicas.Get(topicName, h.partition)
	if p == nil {
		k.fail("broker %d does not have partition %d", b.id, h.partition)
	}
	l, _ := p.Log()
	if err := p.Err(); err != nil {
		k.fail("the log of partition %d on broker %d does not come back: %v", h.partition, b.id, err)
	}
	if records := k.readLog(h, l, nil); !slices.Equal(records, h.committed) || l.HighWatermark() != l.LogEndOffset() {
		k.fail("broker %d has %d records in partition %d, high watermark %d; %d are committed", b.id, len(records), h.partition, l.HighWatermark(), len(h.committed))
	}
	k.checkReadable(b, p, l)
}

// checkReadable reads a whole log as a consumer does, also the part that only the object store has.
func (k *checker) checkReadable(b *broker, p *replication.Partition, l *log.Log) {
	for offset := l.LogStartOffset(); offset < l.HighWatermark(); {
		data, err := k.cluster.readForClient(l, offset)
		if err != nil {
			k.fail("%v cannot be read from offset %d: %v", l.Partition(), offset, err)
		}
		if data.Region.Size() == 0 && k.cluster.losses != nil { // the partition ends with an accepted loss
			k.checkMissing(k.histories[p.Partition], offset, l.HighWatermark())
			return
		}
		batches, err := data.Region.AppendOpened(nil)
		data.Region.Release()
		if err != nil || data.NextOffset == offset {
			k.fail("%v cannot be read from offset %d: %v", l.Partition(), offset, err)
		}
		k.read(b, p, offset, batches)
		offset = data.NextOffset
	}
}

// checkSequences finds lost and repeated batches of idempotent producers.
func (k *checker) checkSequences(h *history) {
	next := make([]int32, producers)
	if k.cluster.topics > 0 {
		for i := range next {
			next[i] = -1 // the first batches may have gone to the topic before, whose leader had not heard of its end
		}
	}
	for offset := 0; offset < len(h.committed); {
		b := k.batches[h.committed[offset].crc()]
		if b.producer.idempotent && b.topics == k.cluster.topics {
			if expected := next[b.producer.number]; expected >= 0 && b.sequence != expected {
				k.fail("partition %d has sequence %d of producer %d at offset %d instead of %d",
					h.partition, b.sequence, b.producer.number, offset, next[b.producer.number])
			}
			next[b.producer.number] = b.sequence + b.count
		}
		offset += int(b.count)
	}
}
