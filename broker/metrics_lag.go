package broker

import (
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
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
	lags := b.lagsOf(offsets)
	b.addBacklogs(lags)
	write := func(l *Lag, n int64) {
		if n >= 0 {
			w.Int(n, "consumergroup", l.Group, "topic", l.Topic, "partition", strconv.Itoa(int(l.Partition)))
		}
	}
	for i := range lags {
		write(&lags[i], lags[i].Records)
	}
	w.Gauge("barnabas_consumergroup_lag_seconds", "Age of the first record that a group of any kind has not processed, on the broker that "+
		"coordinates the group. 0 if no record is left. Missing if the age is not known.")
	for i := range lags {
		write(&lags[i], lags[i].Backlog.Seconds())
	}
}

// Lag is how far a group is behind in one partition.
type Lag struct {
	group.CommittedOffset // in a share group, Offset counts the finished records above the start offset too

	IsShared bool  // the group is a share group
	Records  int64 // -1 if it is not known
	Backlog  adminapi.Backlog
	Reader   group.Reader // set only by ObserveGroups

	first adminapi.LogOffset // the first offset that the group has not processed
}

// EachLag reports the lag of every group that this broker coordinates, of whatever kind, in each of its partitions. A figure that
// is not known is -1. It may wait for other brokers.
func (b *Broker) EachLag(each func(groupID string, partition protocol.TopicPartition, records, seconds int64)) {
	lags := b.lagsOf(b.groups.CommittedOffsets())
	b.addBacklogs(lags)
	for i := range lags {
		l := &lags[i]
		each(l.Group, l.first.TopicPartition, l.Records, l.Backlog.Seconds())
	}
}

// lagsOf returns the lags of the committed offsets and of all share groups, without backlogs. It reads the high watermarks last:
// one that was read before a commit would make the lag appear too small.
func (b *Broker) lagsOf(offsets []group.CommittedOffset) []Lag {
	lags, ends, image := make([]Lag, 0, len(offsets)), map[protocol.TopicPartition]int64{}, b.Image()
	add := func(o group.CommittedOffset, start int64, isShared bool) {
		if tp := (protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}); image.Partition(tp) != nil {
			first := adminapi.LogOffset{TopicPartition: tp, Offset: start}
			if isShared {
				first = adminapi.SharedLogOffset(o.Group, tp, start, o.Offset-start)
			}
			lags = append(lags, Lag{CommittedOffset: o, IsShared: isShared, Records: -1, first: first})
			ends[tp] = -1
		}
	}
	for _, o := range offsets {
		if o.Offset >= 0 { // some clients commit -1 for "no offset"
			add(o, o.Offset, false)
		}
	}
	for _, p := range b.shares.Positions(lagTimeout) {
		add(p.CommittedOffset, p.StartOffset, true)
	}
	b.lagEnds.fillHighWatermarks(b, ends)
	for i := range lags {
		l := &lags[i]
		if end := ends[l.first.TopicPartition]; end >= 0 && l.Offset >= 0 {
			l.Records = max(0, end-l.Offset)
		}
	}
	return lags
}

// addBacklogs asks the leaders once for each offset at which a group is behind, or has a known consumer.
func (b *Broker) addBacklogs(lags []Lag) {
	backlogs := map[adminapi.LogOffset]adminapi.Backlog{}
	for i := range lags {
		if lags[i].Records > 0 || lags[i].Reader.Key != 0 {
			backlogs[lags[i].first] = adminapi.Backlog{}
		}
	}
	b.backlogs.Fill(backlogs)
	for i := range lags {
		l := &lags[i]
		isOffsetKnown := l.Offset >= 0 || !l.IsShared
		if isOffsetKnown {
			l.Backlog = backlogs[l.first]
		}
		if l.Records == 0 {
			l.Backlog.AgeSeconds = 0
			l.Backlog.State = adminapi.BacklogEmpty
		}
	}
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
			b.offsets.Search(brokerclient.OffsetSearch{Partition: tp, Timestamp: log.TimestampLatest, IsForLag: true, Done: func(end int64, err error) {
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
