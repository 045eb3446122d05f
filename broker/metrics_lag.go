package broker

import (
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// lagTimeout is how long a scrape waits for share coordinators, and then for the leaders of partitions. Prometheus gives up after 10 s.
const lagTimeout = 3 * time.Second

// maxLagScrapes limits how many scrapes may wait for the same leader at once. Without a limit they would pile up behind a
// leader that never responds.
const maxLagScrapes = 4

// endOffsetCache finds the high watermarks of partitions, whichever broker leads them. Only the leader knows the high
// watermark: this broker may have no replica, or one that is behind.
type endOffsetCache struct {
	mu sync.Mutex
	// waiting counts, for each leader, the scrapes that wait for its response.
	waiting map[int32]int
}

// writeConsumerLagMetrics writes committed offsets and how far groups are behind, under the names of
// kafka_exporter, so that dashboards and alerts made for it work.
func (b *Broker) writeConsumerLagMetrics(w *exposition.Writer) {
	offsets := b.groups.CommittedOffsets()
	w.Gauge("kafka_consumergroup_current_offset", "Offset that a group has committed, on the broker that coordinates the group.")
	for i := range offsets {
		o := &offsets[i]
		w.Int(o.Offset, "consumergroup", o.Group, "topic", o.Topic, "partition", strconv.Itoa(int(o.Partition)))
	}
	w.Gauge("kafka_consumergroup_lag", "Records between a group's committed offset and the high watermark of the partition's leader, "+
		"or records that a share group has not finished, on the broker that coordinates the group. "+
		"Missing while the leader or the share coordinator does not respond.")
	b.eachLagOf(offsets, func(groupID string, tp protocol.TopicPartition, lag int64) {
		if lag >= 0 {
			w.Int(lag, "consumergroup", groupID, "topic", tp.Topic, "partition", strconv.Itoa(int(tp.Partition)))
		}
	})
}

// EachLag calls each with the lag of every group that this broker coordinates, of whatever kind, in each of its partitions. The
// lag is -1 if it is not known. EachLag may wait for other brokers.
func (b *Broker) EachLag(each func(groupID string, partition protocol.TopicPartition, lag int64)) {
	b.eachLagOf(b.groups.CommittedOffsets(), each)
}

// eachLagOf is EachLag for a caller that already has the committed offsets.
func (b *Broker) eachLagOf(offsets []group.CommittedOffset, each func(string, protocol.TopicPartition, int64)) {
	committed := len(offsets)
	offsets = append(offsets, b.shares.Positions(lagTimeout)...)
	ends := b.HighWatermarks(offsets)
	for i := range offsets {
		o := &offsets[i]
		tp, lag := protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}, int64(-1)
		isKnown := i < committed || o.Offset >= 0
		if end := ends[tp]; end >= 0 && isKnown {
			lag = max(0, end-o.Offset)
		}
		each(o.Group, tp, lag)
	}
}

// HighWatermarks returns the high watermarks of the partitions of committed offsets; -1 where the leader does not respond. It
// may wait for other brokers. They are read after the offsets: one that was read before the last commit would make the lag
// appear too small.
func (b *Broker) HighWatermarks(offsets []group.CommittedOffset) map[protocol.TopicPartition]int64 {
	ends := map[protocol.TopicPartition]int64{}
	for i := range offsets {
		ends[protocol.TopicPartition{Topic: offsets[i].Topic, Partition: offsets[i].Partition}] = -1
	}
	b.lagEnds.fillHighWatermarks(b, ends)
	return ends
}

// fillHighWatermarks stores in the map ends the high watermark of each partition that is a key of the map. An entry is left unchanged if
// its high watermark cannot be determined.
func (l *endOffsetCache) fillHighWatermarks(b *Broker, ends map[protocol.TopicPartition]int64) {
	remote := map[int32][]protocol.TopicPartition{}
	image := b.Image()
	for tp := range ends {
		switch p := image.Partition(tp); {
		case p == nil || p.Leader < 0:
		case p.Leader != b.NodeID:
			remote[p.Leader] = append(remote[p.Leader], tp)
		default:
			// Skip a partition that this broker has only just begun to lead, because its high watermark may still be too
			// low.
			if here := b.Replicas.Get(tp.Topic, tp.Partition); here != nil && here.IsCaughtUp() {
				if plog, _, err := here.Leader(-1); err == nil {
					ends[tp] = plog.HighWatermark()
				}
			}
		}
	}
	if len(remote) == 0 {
		return
	}
	var mu sync.Mutex
	found := map[protocol.TopicPartition]int64{}
	var all sync.WaitGroup
	for leader, partitions := range remote {
		if !l.tryAcquireLeaderSlot(leader) {
			continue
		}
		left := len(partitions)
		all.Add(1)
		for _, tp := range partitions {
			b.offsets.Search(brokerclient.OffsetSearch{Partition: tp, Timestamp: log.TimestampLatest, Done: func(end int64, err error) {
				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					found[tp] = end
				}
				left--
				if left == 0 {
					l.releaseLeaderSlot(leader)
					all.Done()
				}
			}})
		}
	}
	done := make(chan struct{})
	go func() { // this goroutine cannot leak, because the requests have a timeout
		all.Wait()
		close(done)
	}()
	timeout := time.NewTimer(lagTimeout)
	defer timeout.Stop()
	select {
	case <-done:
	case <-timeout.C:
	}
	mu.Lock()
	defer mu.Unlock()
	maps.Copy(ends, found)
}

func (l *endOffsetCache) tryAcquireLeaderSlot(leader int32) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting == nil {
		l.waiting = map[int32]int{}
	}
	if l.waiting[leader] >= maxLagScrapes {
		return false
	}
	l.waiting[leader]++
	return true
}

func (l *endOffsetCache) releaseLeaderSlot(leader int32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting[leader]--
	if l.waiting[leader] == 0 {
		delete(l.waiting, leader)
	}
}
