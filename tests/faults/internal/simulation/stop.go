package simulation

import (
	"context"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
)

// The limits of the steps of a clean stop. A broker that reaches one goes on with the next step.
const (
	shutdownWait    = 5 * time.Second // barnabas.shutdown.wait.ms
	handOverTime    = 300 * time.Millisecond
	shutdownTimeout = 3 * time.Second
)

// stopCleanly is SIGTERM, for one broker or for two at the same moment.
func (f *faults) stopCleanly() (made bool) {
	for range 1 + f.cluster.world.rand.IntN(2) {
		b := f.victim()
		if b == nil || !b.serving || b.stopping {
			continue
		}
		made, b.stopping = true, true
		b.world.logf("broker %d is asked to stop", b.id)
		if b.world.chance(4) {
			b.handOver() // barnabas.shutdown.wait.ms is 0
		} else {
			b.requestStop(b.world.now + shutdownWait)
		}
	}
	return made
}

// requestStop is Node.awaitPermissionToStop.
func (b *broker) requestStop(deadline time.Duration) {
	h := b.newHeartbeat()
	h.AsksToStop, b.askedToStopIn = true, b.epoch
	command(b, time.Second, func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, metadata.BrokerHeartbeatResult, error) {
		b.heard = b.world.now
		records, result, err := c.Heartbeat(m, h)
		if result.MayStop {
			b.cluster.checker.checkPermissionToStop(b, m)
		}
		return records, result, err
	}, func(r metadata.BrokerHeartbeatResult, err error) {
		b.world.logf("broker %d asks whether it may stop: %+v, %v", b.id, r, err)
		if (err == nil && r.MayStop) || b.world.now >= deadline {
			b.handOver()
			return
		}
		b.after(heartbeatInterval, func() { b.requestStop(deadline) })
	})
}

// checkPermissionToStop checks a decision that was made on the image m. Each partition keeps as many replicas in sync as it needs,
// or all its other ones. Brokers that have got the permission before do not count. If all brokers stop, nothing is promised.
func (k *checker) checkPermissionToStop(b *broker, m *metadata.Image) {
	isActive := func(id int32) bool { return m.IsAlive(id) && !m.Broker(id).InControlledShutdown }
	othersStay := slices.ContainsFunc(k.cluster.brokers, func(other *broker) bool {
		return isActive(other.id) && other.askedToStopIn != m.Broker(other.id).Epoch
	})
	topic := m.Topic(topicName)
	if !isActive(b.id) || !othersStay || topic == nil {
		return
	}
	for i, p := range topic.Partitions {
		remaining := slices.DeleteFunc(slices.Clone(p.ISR), func(id int32) bool { return id == b.id || !isActive(id) })
		if p.InISR(b.id) && len(remaining) < min(k.cluster.minInSync, len(p.Replicas)-1) {
			k.fail("broker %d may stop, though only %v of the replicas %v of partition %d stay in sync", b.id, remaining, p.Replicas, i)
		}
	}
}

// handOver is Node.Resign. The broker rejects records, gives its followers some time, and asks for the controlled shutdown.
func (b *broker) handOver() {
	ended, cancel := context.WithCancel(context.Background())
	cancel() // the simulation cannot block, so it waits by a timer
	b.replicas.PrepareHandOver(ended)
	b.after(b.world.between(0, handOverTime), func() {
		b.wantsShutdown = true
		b.after(shutdownTimeout, b.exit)
		b.heartbeat()
	})
}

// exit ends a clean stop. Often the machine is then turned off without a sync, which must not lose anything.
func (b *broker) exit() {
	b.world.logf("broker %d stops cleanly", b.id)
	b.replicas.Close()
	err := b.logs.Close(context.Background())
	if err != nil && !b.ailed {
		b.world.fail("broker %d cannot close its logs: %v", b.id, err)
	}
	b.kill()
	if b.isClean = !b.ailed; b.isClean && b.world.chance(2) {
		b.world.logf("the machine of broker %d is turned off", b.id)
		b.boots++
		b.disk.cutPower(b.world.rand)
	}
	if f := b.cluster.faults; !f.over {
		f.restart(b)
		return
	}
	b.world.after(0, b.start)
}
