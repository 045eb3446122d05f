package broker

import (
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// cleanEpochs remembers the latest leader epochs of each partition that have followed each other without a possible loss of committed
// records, as far as this process has seen them.
//
// A position can lie beyond the end of its stamp's epoch without any loss: this broker's metadata may have been behind when it chose the
// stamp, or a client has committed beyond the log just before the leader failed. Without cleanEpochs, an ordinary failover would then
// make a group repeat records.
type cleanEpochs struct {
	mu     sync.RWMutex // a leaf lock
	ranges map[protocol.TopicPartition]epochRange
}

type epochRange struct{ first, last int32 }

// apply notes the changes of leaders.
func (c *cleanEpochs) apply(d *metadata.Delta) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range d.TopicsDeleted {
		for n := range int32(len(t.Partitions)) {
			delete(c.ranges, protocol.TopicPartition{Topic: t.Name, Partition: n})
		}
	}
	for _, p := range d.Partitions {
		tp := p.TopicPartition()
		switch known, isKnown := c.ranges[tp]; {
		case !p.LeaderChanged():
		case !isCleanChange(d, p):
			delete(c.ranges, tp)
		case isKnown && known.last == p.Before.LeaderEpoch:
			c.ranges[tp] = epochRange{known.first, p.After.LeaderEpoch}
		default:
			c.ranges[tp] = epochRange{p.Before.LeaderEpoch, p.After.LeaderEpoch}
		}
	}
}

// isCleanChange reports whether the new leader had all committed records: it was in sync, and has not restarted. If it has lost power and
// is elected before the controller notices, its return begins another epoch, which is not clean.
func isCleanChange(d *metadata.Delta, p metadata.PartitionDelta) bool {
	if p.Before == nil || p.Before.Leader < 0 || p.After.LeaderEpoch != p.Before.LeaderEpoch+1 {
		return false
	}
	leader := p.After.Leader
	before, after := d.Before.Broker(leader), d.After.Broker(leader)
	return before != nil && after != nil && before.Epoch == after.Epoch && slices.Contains(p.Before.ISR, leader)
}

func (c *cleanEpochs) contains(tp protocol.TopicPartition, first, last int32) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	known, isKnown := c.ranges[tp]
	return isKnown && known.first <= first && last <= known.last
}
