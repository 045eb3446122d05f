package coordinator

import (
	"context"

	"github.com/barnabas-broker/barnabas/protocol"
)

// LogEnd is where a log ends after an operator's step. New records get the offsets from there on, so no group may stay beyond it.
type LogEnd struct {
	Offset          int64
	NextLeaderEpoch int32 // no earlier leader takes a new record
	IsDeleted       bool  // the step is an undelete
}

// LogEnds returns the end of a partition, or false if the step leaves it alone. The name counts only if the id is zero. It must not block.
type LogEnds func(name string, id protocol.UUID, partition int32) (LogEnd, bool)

// Beyond is the position of a group that lies beyond a [LogEnd].
type Beyond struct {
	Group       string
	TopicID     protocol.UUID
	Partition   int32
	Offset, End int64
}

// DoAll sends an event to each partition that this broker leads, and waits until each has called done once. It returns the partitions.
// A partition that is not active is left out if maySkip allows that, and is an error otherwise.
func (r *Runtime[M, W]) DoAll(ctx context.Context, newEvent func(done func(error)) any, maySkip func(*Partition[M, W]) bool) (covered []int32, _ error) {
	partitions := r.Partitions()
	results := make(chan error, len(partitions))
	for _, p := range partitions {
		if code := p.Do(newEvent(func(err error) { results <- err })); code == protocol.None {
			covered = append(covered, p.id)
		} else if !maySkip(p) {
			return nil, code
		}
	}
	for range covered {
		select {
		case err := <-results:
			if err != nil {
				return nil, err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return covered, nil
}

// ActivePartitions returns the partitions that [Runtime.DoAll] would cover now.
func (r *Runtime[M, W]) ActivePartitions() (ids []int32) {
	for _, p := range r.Partitions() {
		p.mu.Lock()
		if p.errorCodeLocked() == protocol.None {
			ids = append(ids, p.id)
		}
		p.mu.Unlock()
	}
	return ids
}
