package fetch

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// A response that says where a partition ends needs a confirmation of the leadership; see docs/decisions/0018-confirmed-leadership.md.

// errUnconfirmed makes clients of all versions look for the leader, and try again.
var errUnconfirmed = fmt.Errorf("%w: this broker cannot prove where the partition ends", protocol.ErrNotLeaderOrFollower)

// mayDescribe reports whether the client may learn the offsets of a topic. It logs no denial. A wait would reveal a hidden topic.
func (h *Handlers) mayDescribe(r *network.Request, topic string) bool {
	return !h.Decide(r, acl.ClusterAction, acl.Cluster()).Denied() || h.Decide(r, acl.Describe, acl.Topic(topic)).Allowed
}

// mayDependOnEnd reports whether later records could change the result of ListOffsets for a timestamp.
func mayDependOnEnd(timestamp int64) bool {
	return timestamp >= 0 || timestamp == log.TimestampLatest || timestamp == log.TimestampMax
}

func (h *Handlers) confirmForListOffsets(r *network.Request, req *kmsg.ListOffsetsRequest) *replication.Confirmation {
	var partitions []*replication.Partition
	for _, t := range req.Topics {
		if r.ByFollower || !h.mayDescribe(r, t.Topic) {
			continue
		}
		for _, p := range t.Partitions {
			if mayDependOnEnd(p.Timestamp) {
				partitions = append(partitions, h.Replicas.Get(t.Topic, p.Partition))
			}
		}
	}
	return h.ConfirmLeaderships(r, partitions)
}

func (h *Handlers) confirmForEpochEnds(r *network.Request, req *kmsg.OffsetForLeaderEpochRequest) *replication.Confirmation {
	var partitions []*replication.Partition
	for _, t := range req.Topics {
		if r.ByFollower || !h.mayDescribe(r, t.Topic) {
			continue
		}
		for _, asked := range t.Partitions {
			if p := h.Replicas.Get(t.Topic, asked.Partition); p != nil && asked.LeaderEpoch >= p.Role().LeaderEpoch {
				partitions = append(partitions, p)
			}
		}
	}
	return h.ConfirmLeaderships(r, partitions)
}

// mayRejectOffset reports whether a consumer may get OFFSET_OUT_OF_RANGE for an offset beyond the end. If it has the offset from the next
// leader, it would then repeat or skip records. A request waits for one confirmation of all its partitions.
func (f *fetch) mayRejectOffset(partition *replication.Partition) bool {
	role := partition.Role()
	if role.Leader != f.h.NodeID {
		return partition.HasLease(role.LeaderEpoch)
	}
	if f.confirmation == nil {
		var beyondEnd []*replication.Partition
		for i := range f.partitions {
			asked := &f.partitions[i]
			p := f.h.Replicas.Get(asked.name, asked.key.partition)
			if p == nil || !f.h.Decide(f.r, acl.Read, acl.Topic(asked.name)).Allowed {
				continue
			}
			if l, err := p.Log(); err == nil && asked.fetchOffset > l.LogEndOffset() {
				beyondEnd = append(beyondEnd, p)
			}
		}
		f.confirmation = f.h.Replicas.Confirm(f.r.Context(), beyondEnd...)
	}
	return f.confirmation.Proves(partition, role.LeaderEpoch)
}
