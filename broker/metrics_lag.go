package broker

import (
	"iter"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/backlog"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/share"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// lagTimeout is how long a scrape waits for share coordinators. Prometheus gives up after 10 s.
const lagTimeout = 3 * time.Second

// maxLagScrapes limits how many scrapes may wait for the same leader at once. Without a limit they would pile up behind a
// leader that never responds. It leaves room for the scrapes of two listeners, the watch for incidents and the console.
const maxLagScrapes = 10

// lagBatch is how many lags a walk holds at a time. Each batch costs a round of requests to the leaders.
const lagBatch = 4096

// endOffsetCache finds the high watermarks of partitions, whichever broker leads them. Only the leader knows the high
// watermark: this broker may have no replica, or one that is behind.
type endOffsetCache struct {
	mu sync.Mutex
	// waiting counts, for each leader, the scrapes that wait for its response.
	waiting map[int32]int
}

// writeConsumerLagMetrics writes committed offsets and how far groups are behind, under the names of
// kafka_exporter, so that dashboards and alerts made for it work. The series of a family must be adjacent, so each family reads
// the offsets again.
//
// So a scrape is no snapshot: if a commit arrives between two reads, a group's offset and its lag do not match.
func (b *Broker) writeConsumerLagMetrics(w *exposition.Writer) {
	var labels []string // reused, because a list of arguments would be allocated for each series
	write := func(o *group.CommittedOffset, n int64) {
		labels = append(labels[:0], "consumergroup", o.Group, "partition", strconv.Itoa(int(o.Partition)), "topic", o.Topic)
		w.Int(n, labels...)
	}
	w.Gauge("kafka_consumergroup_current_offset", "Offset that a group has committed, on the broker that coordinates the group.")
	for o := range b.groups.CommittedOffsets() {
		if w.Err() != nil {
			return
		}
		write(&o, o.Offset)
	}
	w.Gauge("kafka_consumergroup_members", "Members of a group that has committed offsets, on the broker that coordinates the group.")
	for g := range b.groups.MemberCounts() {
		if w.Err() != nil {
			return
		}
		labels = append(labels[:0], "consumergroup", g.Group)
		w.Int(int64(g.Members), labels...)
	}
	w.Gauge("kafka_consumergroup_lag", "Records between a group's committed offset and the high watermark of the partition's leader, "+
		"or records that a share group has not finished, on the broker that coordinates the group. "+
		"Missing while the leader or the share coordinator does not respond.")
	walk := b.newLagWalk()
	writeKnown := func(lags iter.Seq[*Lag], figure func(*Lag) int64) {
		for l := range lags {
			if w.Err() != nil {
				return
			}
			if n := figure(l); n >= 0 {
				write(&l.CommittedOffset, n)
			}
		}
	}
	writeKnown(walk.inBatches(walk.positions, walk.readEnds, walk.addRecords), func(l *Lag) int64 { return l.Records })
	w.Gauge("barnabas_consumergroup_lag_seconds", "Age of the first record that a group of any kind has not processed, on the broker that "+
		"coordinates the group. It is at most the time since the record arrived, if the leader knows that. 0 if no record is left. Missing if the age is not known.")
	writeKnown(walk.inBatches(walk.positions, walk.addRecords, walk.addBacklogs), func(l *Lag) int64 { return l.Backlog.Seconds() })
}

// Lag is how far a group is behind in one partition.
type Lag struct {
	group.CommittedOffset // in a share group, Offset counts the finished records above the start offset too

	IsShared bool  // the group is a share group
	Records  int64 // -1 if it is not known
	Backlog  adminapi.Backlog
	Reader   group.Reader // set only by ObserveGroups
	// HasBegun is true if the reader has started since the last call of ObserveGroups. It has then got the offset BeganAt.
	HasBegun bool
	BeganAt  int64

	first adminapi.LogOffset // the first offset that the group has not processed
}

// EachLag reports the lag of every group that this broker coordinates, of whatever kind, in each of its partitions. A figure that
// is not known is -1. It may wait for other brokers.
func (b *Broker) EachLag(each func(groupID string, partition protocol.TopicPartition, records, seconds int64)) {
	walk := b.newLagWalk()
	for l := range walk.inBatches(walk.positions, walk.readEnds, walk.addRecords, walk.addBacklogs) {
		each(l.Group, l.first.TopicPartition, l.Records, l.Backlog.Seconds())
	}
}

// newLag returns the lag of an offset, with no figure known yet.
func newLag(o group.CommittedOffset) Lag {
	tp := protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}
	return Lag{CommittedOffset: o, Records: -1, first: adminapi.LogOffset{TopicPartition: tp, Offset: o.Offset}}
}

// lagWalk finds the lags for one scrape or sample, a batch at a time. Its memory does not grow with the committed offsets.
type lagWalk struct {
	b      *Broker
	shares []share.Position // read once, because that needs the share coordinators
	// ends has the last high watermark that the walk has read of each partition. It still serves when a slow leader has no time left.
	ends         map[protocol.TopicPartition]int64
	endWaits     backlog.WaitBudget
	backlogWaits backlog.Waits

	// Each batch reuses these.
	lags     []Lag
	wanted   map[protocol.TopicPartition]struct{}
	backlogs map[adminapi.LogOffset]adminapi.Backlog
}

func (b *Broker) newLagWalk() *lagWalk {
	return &lagWalk{b: b, shares: b.shares.Positions(lagTimeout), ends: map[protocol.TopicPartition]int64{},
		wanted: map[protocol.TopicPartition]struct{}{}, backlogs: map[adminapi.LogOffset]adminapi.Backlog{}}
}

// positions yields each partition in which a group of any kind has an offset, once.
func (w *lagWalk) positions(yield func(Lag) bool) {
	isShared := map[string]bool{} // a group of another kind can take the id during the walk
	for _, p := range w.shares {
		isShared[p.Group] = true
		if !yield(newSharedLag(p)) {
			return
		}
	}
	for o := range w.b.groups.CommittedOffsets() {
		hasLag := o.Offset >= 0 && !isShared[o.Group] // some clients commit -1 for "no offset"
		if hasLag && !yield(newLag(o)) {
			return
		}
	}
}

func newSharedLag(p share.Position) Lag {
	l := newLag(p.CommittedOffset)
	l.IsShared, l.first = true, adminapi.SharedLogOffset(p.Group, l.first.TopicPartition, p.StartOffset, p.Offset-p.StartOffset)
	return l
}

// inBatches yields the positions whose partitions exist, after the steps have completed their batch. The caller must not keep a lag.
func (w *lagWalk) inBatches(positions iter.Seq[Lag], steps ...func([]Lag)) iter.Seq[*Lag] {
	return func(yield func(*Lag) bool) {
		flush := func() bool {
			lags := w.lags
			w.lags = lags[:0]
			for _, step := range steps {
				step(lags)
			}
			for i := range lags {
				if !yield(&lags[i]) {
					return false
				}
			}
			return true
		}
		image := w.b.Image()
		for l := range positions {
			if image.Partition(l.first.TopicPartition) == nil {
				continue
			}
			if len(w.lags) == lagBatch/32 { // append would allocate five times the size on its way
				w.lags = slices.Grow(w.lags, lagBatch-len(w.lags))
			}
			w.lags = append(w.lags, l)
			if len(w.lags) == lagBatch && !flush() {
				return
			}
		}
		flush()
	}
}

// readEnds reads the high watermarks for each batch anew: one that was read before a commit would make the lag appear too small.
func (w *lagWalk) readEnds(lags []Lag) {
	clear(w.wanted)
	for i := range lags {
		if lags[i].Offset >= 0 {
			w.wanted[lags[i].first.TopicPartition] = struct{}{}
		}
	}
	w.b.lagEnds.fillHighWatermarks(w.b, &w.endWaits, maps.Keys(w.wanted), w.ends)
}

func (w *lagWalk) addRecords(lags []Lag) {
	for i := range lags {
		l := &lags[i]
		if end, ok := w.ends[l.first.TopicPartition]; ok && l.Offset >= 0 {
			l.Records = max(0, end-l.Offset)
		}
	}
}

// addBacklogs asks the leaders once for each offset at which a group is behind, or has a known consumer.
func (w *lagWalk) addBacklogs(lags []Lag) {
	backlogs := w.backlogs
	clear(backlogs)
	for i := range lags {
		if lags[i].Records > 0 || lags[i].Reader.Key != 0 {
			backlogs[lags[i].first] = adminapi.Backlog{}
		}
	}
	w.b.backlogs.Fill(&w.backlogWaits, backlogs)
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

// fillHighWatermarks stores in the map ends the high watermark of each wanted partition. An entry is left unchanged if
// its high watermark cannot be determined.
func (l *endOffsetCache) fillHighWatermarks(b *Broker, waits *backlog.WaitBudget, wanted iter.Seq[protocol.TopicPartition],
	ends map[protocol.TopicPartition]int64) {
	remote := map[int32][]protocol.TopicPartition{}
	image := b.Image()
	for tp := range wanted {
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
	done, sent := make(chan int32, len(remote)), map[int32]int{}
	for leader, partitions := range remote {
		if waits.Left(leader) <= 0 || !l.tryAcquireLeaderSlot(leader) {
			continue
		}
		left := len(partitions)
		sent[leader]++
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
					done <- leader
				}
			}})
		}
	}
	backlog.Await(b.Ctx, waits, sent, done, func(leader int32) int32 { return leader })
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
