package lifecycle

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// Topic settings that list the throttled replicas.
const (
	leaderThrottledReplicas   = "leader.replication.throttled.replicas"
	followerThrottledReplicas = "follower.replication.throttled.replicas"
)

// replicationThrottle limits the replication traffic of the replicas that an operator has listed (KIP-73): either what this
// broker sends to followers, or what it copies as a follower. Only replicas that are out of sync are delayed, so that those
// in sync stay in sync.
type replicationThrottle struct {
	c        *request.Context
	replicas string                          // the name of the topic setting that lists the throttled replicas
	rate     func(*config.Replication) int64 // bytes per second
	measure  *quota.ReplicationMeter
	// reassigned is not nil if barnabas.reassignment.bytes.per.second applies too. That limit applies to every replica that a
	// reassignment adds. It needs no lists of throttled replicas, which an interrupted admin command would leave behind.
	reassigned *pace.Limiter
}

// SendingThrottle returns the limit on the traffic from this broker to followers.
func SendingThrottle(c *request.Context) replication.Throttle {
	return newReplicationThrottle(c, leaderThrottledReplicas, func(r *config.Replication) int64 { return r.LeaderThrottledRate })
}

// CopyingThrottle returns the limit on the traffic that this broker copies as a follower.
func CopyingThrottle(c *request.Context) replication.Throttle {
	t := newReplicationThrottle(c, followerThrottledReplicas, func(r *config.Replication) int64 { return r.FollowerThrottledRate })
	t.reassigned = new(pace.Limiter)
	return t
}

func newReplicationThrottle(c *request.Context, replicas string, rate func(*config.Replication) int64) *replicationThrottle {
	q := &c.Config().Broker().Quota
	return &replicationThrottle{c: c, replicas: replicas, rate: rate, measure: quota.NewReplicationMeter(q.ReplicationWindowCount, q.ReplicationWindowSize)}
}

// bytesPerSecond returns the rate limit of KIP-73 for a partition, math.MaxInt64 if it is not throttled.
func (t *replicationThrottle) bytesPerSecond(tp protocol.TopicPartition) int64 {
	rate := t.rate(&t.c.Config().Broker().Replication)
	if rate != math.MaxInt64 && !isInThrottledReplicas(t.c.Image().Config(metadata.TopicResource, tp.Topic)[t.replicas], tp.Partition, t.c.NodeID) {
		rate = math.MaxInt64
	}
	return rate
}

// growthRate is the limit for the replicas that the cluster adds by itself, unless barnabas.reassignment.bytes.per.second has one. No
// operator has chosen the time of that copy, so it must leave the disks and the network to the clients.
const growthRate = 50 << 20

// reassignmentRate returns the limit for a replica that a reassignment adds to this broker, and otherwise 0.
func (t *replicationThrottle) reassignmentRate(tp protocol.TopicPartition) int64 {
	if t.reassigned == nil {
		return 0
	}
	// On ZooKeeper, only the controller's image shows a reassignment. The role of a replica shows it on each broker.
	if p := t.c.Replicas.Get(tp.Topic, tp.Partition); p == nil || !slices.Contains(p.Role().Adding, t.c.NodeID) {
		return 0
	}
	rate, image := t.c.Config().Broker().Replication.ReassignmentRate, t.c.Image()
	if topic := image.Topic(tp.Topic); rate == 0 && topic != nil && image.Marks(topic.ID).Replicas > 0 {
		return growthRate
	}
	return rate
}

// Wait implements replication.Throttle.
func (t *replicationThrottle) Wait(tp protocol.TopicPartition, now time.Time) (wait time.Duration) {
	if rate := t.bytesPerSecond(tp); rate != math.MaxInt64 {
		wait = t.measure.Wait(rate, now)
	}
	if rate := t.reassignmentRate(tp); rate > 0 {
		wait = max(wait, t.reassigned.Delay(float64(rate), now))
	}
	return wait
}

// Record implements replication.Throttle.
func (t *replicationThrottle) Record(tp protocol.TopicPartition, bytes int64, now time.Time) {
	if bytes > 0 && t.bytesPerSecond(tp) != math.MaxInt64 {
		t.measure.Record(bytes, now)
	}
	if rate := t.reassignmentRate(tp); rate > 0 {
		t.reassigned.Record(bytes, float64(rate), now)
	}
}

// isInThrottledReplicas reports whether a list like "0:1,2:1" (partition:broker) contains the replica of a partition on a broker. The
// list "*" matches all replicas.
func isInThrottledReplicas(list string, partition, broker int32) bool {
	if strings.TrimSpace(list) == "*" {
		return true
	}
	for entry := range strings.SplitSeq(list, ",") {
		p, id, ok := strings.Cut(strings.TrimSpace(entry), ":")
		if ok && p == strconv.Itoa(int(partition)) && id == strconv.Itoa(int(broker)) {
			return true
		}
	}
	return false
}
