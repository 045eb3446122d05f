package lifecycle

import (
	"math"
	"slices"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// previousEpoch returns the broker epoch in which this broker has stopped cleanly, so that it has lost no records, or -1.
func (n *Node) previousEpoch() int64 {
	known := n.Image().Broker(n.NodeID)
	switch {
	case known == nil || !n.opts.Logs.WasClean():
		return -1
	case n.opts.Clustered:
		// A clean stop alone proves nothing. The process may have started after a power cut and ended before it registered, or
		// the directories may have been restored from an older copy.
		return n.opts.Logs.StoppedEpoch()
	}
	return known.Epoch
}

// setEpoch notes the broker epoch of a registration.
func (n *Node) setEpoch(epoch int64) {
	n.epoch.Store(epoch)
	if n.opts.Clustered && !n.IsDirected() {
		n.opts.Logs.SetBrokerEpoch(epoch)
	}
}

// replicaLogs lists this broker's logs for its registration. It must be called before the broker creates the logs that it lacks.
func (n *Node) replicaLogs() []metadata.ReplicaLog {
	if !n.opts.Clustered || n.IsDirected() {
		return nil
	}
	logs, syncedEpochs := []metadata.ReplicaLog{}, n.opts.Logs.SyncedEpochs()
	for l := range n.opts.Logs.Logs() {
		if l.Err() != nil {
			continue
		}
		described := describeLog(l)
		described.SyncedEpoch, described.IsEndUnknown = syncedEpochs[l], l.IsEndUnknown()
		logs = append(logs, described)
	}
	// A log that is left out counts as gone, and a shorter one could then lead. So these count as the longest until the next start.
	for tp, id := range n.opts.Logs.UnloadedLogs() {
		logs = append(logs, metadata.ReplicaLog{TopicID: id, Partition: tp.Partition, End: metadata.LogEnd{LeaderEpoch: math.MaxInt32}})
	}
	return logs
}

// unlistedLogs returns the logs for [metadata.BrokerHeartbeat.Logs].
func (n *Node) unlistedLogs() (logs []metadata.ReplicaLog) {
	image := n.Image()
	// The epochs of a log may have to be read from its disk, and a heartbeat must not wait for that.
	isStalled := n.opts.Logs.DiskProgress().Stall >= n.limits().Suspect()
	if n.logsListed.Load() == image || n.IsDirected() || isStalled {
		return nil
	}
	for topic := range image.Topics() {
		for i, p := range topic.Partitions {
			if p.Leader != metadata.NoLeader || !p.HasReplica(n.NodeID) || p.InISR(n.NodeID) {
				continue
			}
			if p.Eligible != nil && slices.Contains(p.Eligible.Leaders, n.NodeID) {
				continue // it is elected without a report
			}
			l := n.opts.Logs.Get(protocol.TopicPartition{Topic: topic.Name, Partition: int32(i)})
			if l != nil && l.Err() == nil && l.TopicID() == topic.ID {
				logs = append(logs, describeLog(l))
			}
		}
	}
	if len(logs) == 0 {
		n.logsListed.Store(image)
	}
	return logs
}

func describeLog(l *log.Log) metadata.ReplicaLog {
	end := metadata.LogEnd{LeaderEpoch: l.LatestEpoch(), Offset: l.IntactEnd()}
	if end.Offset < l.LogEndOffset() {
		end.LeaderEpoch = l.EpochForOffset(end.Offset - 1)
	}
	// With no id, a log that has lost its partition.metadata would count as gone, and a shorter one could lead.
	return metadata.ReplicaLog{TopicID: l.ProbableTopicID(), Partition: l.Partition().Partition, End: end, IsShort: l.IsShort()}
}
