package fetch

import (
	"errors"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// earlyFollowerHold is how long a follower's fetch waits if it names a leader epoch that this broker does not know yet. If
// this broker rejected the fetch at once, an Apache Kafka follower would back off for a whole second.
const earlyFollowerHold = 100 * time.Millisecond

// checkFollower rejects a fetch from a broker that is not a replica of the partition, or that has a stale broker epoch.
func (f *fetch) checkFollower(image *metadata.Image, p *fetchPartition, role *replication.Role) error {
	if f.replicaID == role.Leader || !slices.Contains(role.Replicas, f.replicaID) {
		if p.currentLeaderEpoch >= 0 {
			return protocol.ErrUnknownLeaderEpoch // the follower may know a newer assignment than this broker
		}
		return protocol.ErrNotLeaderOrFollower
	}
	if broker := image.Broker(f.replicaID); broker != nil && f.replicaEpoch >= 0 && f.replicaEpoch < broker.Epoch {
		return protocol.ErrNotLeaderOrFollower
	}
	return nil
}

// shouldDelayFollowerError reports whether a follower's fetch should wait instead of getting err now. That is so for up to
// earlyFollowerHold if the follower knows a newer leader epoch than this broker. If the result is true, shouldDelayFollowerError has set
// f.held.
func (f *fetch) shouldDelayFollowerError(err error) bool {
	if !f.replica || f.isLastRead.Load() || !errors.Is(err, protocol.ErrUnknownLeaderEpoch) || time.Now().After(f.holdUntil) {
		return false
	}
	f.held.Store(true)
	return true
}

// reportFollowerOffset reports a follower's fetch offset to the partition, once per request. This may raise the high watermark, so
// reportFollowerOffset also updates the offsets in the response.
func (f *fetch) reportFollowerOffset(partition *replication.Partition, l *log.Log, role *replication.Role, p *fetchPartition, res *fetchResult) {
	if p.noted {
		return
	}
	p.noted = true
	err := partition.NoteFetch(role.LeaderEpoch, replication.FollowerFetch{
		Broker: f.replicaID, BrokerEpoch: f.replicaEpoch, Offset: p.fetchOffset, LogStartOffset: p.logStartOffset,
		Received: f.r.Received,
	})
	if err == nil {
		f.c.Follower.Store(f.replicaID + 1)
		f.setResponseOffsets(&res.out, l)
	}
}

// setResponseOffsets puts the log's present offsets into a partition's response. A follower gets the local start offset as the log start
// offset, because it copies only the records on the leader's disk.
func (f *fetch) setResponseOffsets(out *protocol.FetchResponsePartition, l *log.Log) {
	out.HighWatermark, out.LastStableOffset, out.LogStartOffset = l.HighWatermark(), l.LastStableOffset(), l.LocalStartOffset()
	if !f.replica {
		out.LogStartOffset = l.LogStartOffset()
	}
}

// mustEndFollowerWait reports whether a follower's fetch must stop waiting because this broker has just become the leader of a
// partition. The waiting fetch does not include that partition, and the follower can add it only in its next request. See
// hurriedWait.
func (f *fetch) mustEndFollowerWait() bool {
	now := time.Now()
	return now.UnixNano() < f.h.hurryUntil.Load() && now.Sub(f.r.Received) >= hurriedWait
}

// hasFollowerSession reports whether the request belongs to the session of a follower.
func (f *fetch) hasFollowerSession() bool { return f.session != nil && f.session.isOfFollower() }
