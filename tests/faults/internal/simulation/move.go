package simulation

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/broker/lifecycle"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// moveLog moves a replica to the other data directory of its broker (KIP-113).
func (f *faults) moveLog() bool {
	b := f.victim()
	if b == nil || !b.serving || len(b.cluster.dirs) == 1 {
		return false
	}
	tp := protocol.TopicPartition{Topic: topicName, Partition: b.world.rand.Int32N(partitions)}
	p := b.replicas.Get(tp.Topic, tp.Partition)
	if p == nil || p.Err() != nil || b.logs.Future(tp) != nil {
		return false
	}
	l, _ := p.Log()
	to := b.cluster.dirs[0]
	if l.DataDir() == to {
		to = b.cluster.dirs[1]
	}
	future, err := b.logs.CreateFuture(tp, to)
	b.world.logf("broker %d begins to move %v to %s: %v", b.id, tp, to, err)
	if err != nil && !b.ailed {
		b.world.fail("broker %d cannot begin to move %v: %v", b.id, tp, err)
	}
	if err == nil {
		b.copyToFuture(future, b.world.between(time.Millisecond, 200*time.Millisecond))
	}
	return err == nil
}

// copyToFuture is the goroutine of a move. It copies one chunk in each event, with pauses of at most the given length.
func (b *broker) copyToFuture(future *log.Log, pause time.Duration) {
	ctx, interrupt := context.WithCancel(context.Background())
	defer interrupt()
	swapped, err := lifecycle.CopyAndSwap(ctx, b.replicas, b.logs, future, func(int) { interrupt() })
	if ctx.Err() != nil {
		b.after(b.world.between(0, pause), func() { b.copyToFuture(future, pause) })
		return
	}
	b.world.logf("broker %d has moved %v: %v, %v", b.id, future.Partition(), swapped, err)
	if swapped {
		b.cluster.faults.made["completed move between directories"]++
		b.cluster.checker.readAgain(b, future.Partition().Partition)
	} else if b.logs.Future(future.Partition()) == future {
		b.logs.DeleteFuture(future.Partition())
	}
}

// abandonMoves deletes the copies that an earlier process has left. A real broker then begins those moves anew.
func (b *broker) abandonMoves() {
	for partition := range int32(partitions) {
		if tp := (protocol.TopicPartition{Topic: topicName, Partition: partition}); b.logs.Future(tp) != nil {
			b.logs.DeleteFuture(tp)
		}
	}
}
