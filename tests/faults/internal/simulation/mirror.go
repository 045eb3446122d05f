package simulation

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
)

// mirrored is the source of a history in which the topic begins as a mirror. The producers write there until a planned move, and then
// to the cluster. The source loses nothing; package mirror has a simulation of its copier for sources that do.
type mirrored struct {
	cluster  *Cluster
	epoch    int32
	batches  [partitions]map[int64][]byte // by base offset
	records  [partitions][]recordID
	moveAt   time.Duration
	hasMoved bool // the producers
}

const mirrorName = "mirror"

func newMirrored(c *Cluster) *mirrored {
	c.logConfig.Compact = false
	return &mirrored{cluster: c, batches: [partitions]map[int64][]byte{{}, {}}, moveAt: c.world.between(faultTime/4, faultTime)}
}

// isMirror reports whether the topic has yet to become writable.
func (c *Cluster) isMirror() bool {
	t := c.quorum.newest().Topic(topicName)
	return c.mirrored != nil && c.topics == 0 && (t == nil || t.IsMirror())
}

// write appends a batch at the source. The producers move between two transactions.
func (m *mirrored) write(b *batch) {
	w, stored, offset := m.cluster.world, slices.Clone(b.bytes), int64(len(m.records[b.partition]))
	if w.chance(100) {
		m.epoch += 1 + w.rand.Int32N(20)
	}
	binary.BigEndian.PutUint64(stored, uint64(offset))
	binary.BigEndian.PutUint32(stored[12:], uint32(m.epoch))
	m.batches[b.partition][offset] = stored
	for i := range int64(b.count) {
		m.records[b.partition] = append(m.records[b.partition], newRecordID(m.epoch, b.crc, i))
	}
	m.hasMoved = w.now > m.moveAt && b.isMarker && b.transaction.partitions == [partitions]bool{}
}

func (b *broker) changeMirror(op metadata.MirrorOp, topics ...metadata.MirrorTopicChange) {
	change := metadata.MirrorChange{Op: op, Topics: topics,
		Mirror: metadata.Mirror{Name: mirrorName, SourceCluster: "source", RefreshMs: 1000, ReplicationFactor: b.cluster.replicas}}
	command(b, time.Second, func(c *controller.Controller, m *metadata.Image, version int64) ([]metadata.Record, []error, error) {
		return c.ChangeMirror(m, change, version)
	}, func(results []error, err error) { b.world.logf("broker %d: mirror %s: %v, %v", b.id, op, results, err) })
}

// operate takes the next step of `barnabas mirror create` or `barnabas mirror promote`.
func (m *mirrored) operate(b *broker) {
	c, image := m.cluster, m.cluster.quorum.newest()
	t, ends, isEqual := image.Topic(topicName), map[int32]int64{}, m.hasMoved
	for _, h := range c.checker.histories {
		ends[h.partition] = int64(len(m.records[h.partition]))
		isEqual = isEqual && len(h.committed) == len(m.records[h.partition])
	}
	switch {
	case image.Mirror(mirrorName) == nil:
		b.changeMirror(metadata.PutMirror)
	case t == nil:
		b.changeMirror(metadata.SyncTopics, metadata.MirrorTopicChange{Name: topicName, ID: c.newID(), Partitions: partitions,
			Settings: map[string]string{"min.insync.replicas": fmt.Sprint(c.minInSync)}})
	case t.Mirror.State == metadata.MirrorSwitching:
		b.changeMirror(metadata.OpenTopics, metadata.MirrorTopicChange{Name: topicName, Version: t.Mirror.Version, Values: ends})
	case isEqual:
		c.faults.made["promotion"]++
		b.changeMirror(metadata.PromoteTopics, metadata.MirrorTopicChange{Name: topicName, Version: t.Mirror.Version, Values: ends})
	}
}

// copyFromSource is a fetch of the mirror for the partitions that the broker leads.
func (b *broker) copyFromSource() {
	m := b.cluster.mirrored
	for n := range int32(partitions) {
		p := b.replicas.Get(topicName, n)
		if p == nil {
			continue
		}
		l, role, err := p.Leader(-1)
		switch {
		case err != nil || role.Mirror.State != metadata.Mirroring:
		case m.epoch >= role.LeaderEpoch:
			b.changeMirror(metadata.RaiseEpochs,
				metadata.MirrorTopicChange{Name: topicName, Version: b.image().Topic(topicName).Mirror.Version, Values: map[int32]int64{n: int64(m.epoch)}})
		default:
			var batches []byte
			for i := range b.world.rand.Int64N(100) {
				batches = append(batches, m.batches[n][l.LogEndOffset()+i]...)
			}
			p.AppendMirrored(role.LeaderEpoch, batches, 0) // the next fetch tries again
		}
	}
}

// checkCommitted checks records that have just been committed: they are the source's, or come after them in a later epoch.
func (m *mirrored) checkCommitted(h *history, from int64) {
	source := m.records[h.partition]
	for offset := from; offset < int64(len(h.committed)) && m.cluster.topics == 0; offset++ {
		r := h.committed[offset]
		if (offset < int64(len(source)) && r != source[offset]) || (offset >= int64(len(source)) && r.leaderEpoch() <= m.epoch) {
			m.cluster.world.fail("partition %d has record %x at offset %d, which does not follow its source", h.partition, r, offset)
		}
	}
}
