package lifecycle

import "github.com/barnabas-broker/barnabas/metadata"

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
	if n.opts.Clustered && !n.opts.Directed {
		n.opts.Logs.NoteBrokerEpoch(epoch)
	}
}

// replicaLogs lists this broker's logs for its registration. It must be called before the broker creates the logs that it lacks.
func (n *Node) replicaLogs() []metadata.ReplicaLog {
	if !n.opts.Clustered || n.opts.Directed {
		return nil
	}
	logs := []metadata.ReplicaLog{}
	for l := range n.opts.Logs.Logs() {
		if l.Err() != nil {
			continue
		}
		end := metadata.LogEnd{LeaderEpoch: l.LatestEpoch(), Offset: l.LogEndOffset()}
		logs = append(logs, metadata.ReplicaLog{TopicID: l.TopicID(), Partition: l.Partition().Partition, End: end})
	}
	return logs
}
