package node

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// leaveInterval is how often a stopping broker checks whether it can safely stop.
	leaveInterval = 500 * time.Millisecond
	// controllerPatience is how long a stopping broker keeps waiting if no controller responds.
	controllerPatience = 10 * time.Second
)

// awaitOthers delays this broker's shutdown while stopping would make partitions unavailable because their other replicas
// are out of sync. Tools that replace brokers one at a time, such as Kubernetes, therefore never take two down at once,
// even if they do not check the other brokers. It gives up after barnabas.shutdown.wait.ms, and returns immediately if all
// other brokers are stopping too. It does not protect against two brokers that begin to stop at the same moment.
func (n *Node) awaitOthers(ctx context.Context) {
	patience := n.Config().Broker().Network.ShutdownWait
	if patience <= 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	said, answered := false, time.Now()
	for {
		// Send the heartbeat first, because it brings the image up to date. An older image can show a broker as in sync that
		// has already stopped.
		attempt, cancel := context.WithTimeout(ctx, shutdownSilence)
		result, err := n.heartbeat(attempt, func(h *metadata.BrokerHeartbeat) { h.Leaving = true })
		cancel()
		if err == nil {
			answered = time.Now()
		}
		image := n.Image()
		tp, needed := neededFor(image, n.NodeID, func(topic string) int {
			return n.Config().TopicMinInsyncReplicas(image.Config(metadata.TopicResource, topic))
		})
		// After a failed heartbeat the image may be old, so ask again while other brokers are alive.
		if !needed && (err == nil || n.isLast()) {
			return
		}
		if needed && !said {
			said = true
			n.Logger.Warn("delaying the shutdown: other replicas of this broker's partitions are not in sync", "partition", tp.String(), "atMost", patience.String())
		}
		// Stop waiting if the other brokers are stopping too, or if no controller has responded for a while. Without a
		// controller, which is normal when a whole cluster is shut down, there is no way to know whether the other brokers
		// will return.
		if result.OthersLeave || time.Since(answered) > controllerPatience {
			return
		}
		select {
		case <-ctx.Done():
			if needed {
				n.Logger.Warn("shutting down although partitions will become unavailable", "partition", tp.String())
			}
			return
		case <-time.After(leaveInterval):
		}
	}
}

// neededFor returns a partition for which it is worth delaying the broker's shutdown: the partition would become
// unavailable to acks=all producers if the broker stopped now, but not if all other replicas were in sync.
func neededFor(image *metadata.Image, broker int32, minISR func(topic string) int) (protocol.TopicPartition, bool) {
	for t := range image.Topics() {
		for i, p := range t.Partitions {
			if !p.InISR(broker) || len(p.Replicas) == 1 {
				continue
			}
			left := 0 // the number of live in-sync replicas other than this broker
			for _, id := range p.ISR {
				if b := image.Broker(id); id != broker && b != nil && !b.Fenced && !b.InControlledShutdown {
					left++
				}
			}
			if others := len(p.Replicas) - 1; left < others && left < max(1, min(minISR(t.Name), others)) {
				return protocol.TopicPartition{Topic: t.Name, Partition: int32(i)}, true
			}
		}
	}
	return protocol.TopicPartition{}, false
}
