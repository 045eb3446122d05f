package lifecycle

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// dirMoves moves replicas between the data directories of this broker (KIP-113). A move copies the current log to a future
// log. When the future log has caught up, it replaces the current one. Each move has a goroutine. The semaphore
// dirMoves.slots limits how many moves copy at the same time; the other moves wait.
//
// A move is wanted while this broker does not host the replica yet, then waits for a slot, then copies, and ends with the swap.
// Until the swap, clients and followers use only the current log, so a failed or cancelled move just deletes the future log.
//
// Invariant: a partition has at most one move. Its goroutine removes its entry from moves only if it has not been cancelled,
// because after a cancellation the entry and the future log may belong to the next move.
type dirMoves struct {
	n       *Node
	slots   chan struct{}
	limiter pace.Limiter

	mu    sync.Mutex
	moves map[protocol.TopicPartition]context.CancelFunc

	// wanted has the directories that were requested for replicas that this broker does not host yet. As in Apache Kafka, a
	// restart forgets them. wantedMu is never held together with mu.
	wantedMu sync.Mutex
	wanted   map[protocol.TopicPartition]string
}

// maxWantedDirs limits dirMoves.wanted. Further requests get the same response but are not remembered; tools repeat them anyway.
const maxWantedDirs = 10_000

func newDirMoves(n *Node, threads int) *dirMoves {
	return &dirMoves{n: n, slots: make(chan struct{}, max(threads, 1)), moves: map[protocol.TopicPartition]context.CancelFunc{},
		wanted: map[protocol.TopicPartition]string{}}
}

// start begins to move a partition's log to a data directory. If a move to another directory is under way, start cancels
// it.
func (m *dirMoves) start(tp protocol.TopicPartition, dir string) error {
	known, err := m.n.opts.Logs.DirError(dir)
	if err != nil {
		return protocol.ErrKafkaStorageError
	}
	if !known {
		return protocol.ErrLogDirNotFound
	}
	// A request for the directory that has the log cancels a move, and adds nothing there.
	if l := m.n.opts.Logs.Get(tp); m.n.opts.Logs.IsCordoned(dir) && (l == nil || l.DataDir() != dir) {
		m.wantedMu.Lock()
		defer m.wantedMu.Unlock()
		if m.wanted[tp] == dir {
			delete(m.wanted, tp)
		}
		return protocol.ErrInvalidReplicaAssignment
	}
	m.wantedMu.Lock()
	delete(m.wanted, tp)
	partition := m.n.Replicas.Get(tp.Topic, tp.Partition) // under the lock, so that startPendingMoves cannot miss the entry
	if partition == nil && len(m.wanted) < maxWantedDirs {
		m.wanted[protocol.TopicPartition{Topic: strings.Clone(tp.Topic), Partition: tp.Partition}] = strings.Clone(dir)
	}
	m.wantedMu.Unlock()
	switch {
	case partition == nil && m.n.Image().Partition(tp) == nil:
		return protocol.ErrUnknownTopicOrPartition
	case partition == nil:
		return protocol.ErrReplicaNotAvailable
	}
	if _, err := partition.Log(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.startLocked(tp, dir)
}

// startPendingMoves begins the moves that were requested before this broker hosted the replicas.
func (m *dirMoves) startPendingMoves() {
	m.wantedMu.Lock()
	wanted := maps.Clone(m.wanted)
	m.wantedMu.Unlock()
	for tp, dir := range wanted {
		if m.n.Replicas.Get(tp.Topic, tp.Partition) == nil {
			continue
		}
		if err := m.start(tp, dir); err != nil {
			m.n.Logger.Warn("cannot move a new replica to the data directory that was requested for it",
				"topic", tp.Topic, "partition", tp.Partition, "dir", dir, "err", err)
		}
	}
}

func (m *dirMoves) startLocked(tp protocol.TopicPartition, dir string) error {
	if stop := m.moves[tp]; stop != nil {
		if future := m.n.opts.Logs.Future(tp); future != nil && future.DataDir() == dir {
			return nil
		}
		stop()
		delete(m.moves, tp)
		if err := m.n.opts.Logs.DeleteFuture(tp); err != nil && !errors.Is(err, log.ErrUnknownLog) {
			return err
		}
	}
	// Get the log from the log manager and not from the partition, which still refers to the old log for a moment at the end
	// of a move.
	if l := m.n.opts.Logs.Get(tp); l == nil {
		return protocol.ErrReplicaNotAvailable
	} else if l.DataDir() == dir {
		return nil
	}
	future, err := m.n.opts.Logs.CreateFuture(tp, dir)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(m.n.Ctx)
	m.moves[tp] = cancel
	m.n.wg.Add(1)
	go func() {
		defer m.n.wg.Done()
		defer cancel()
		m.run(ctx, tp, future)
	}()
	return nil
}

// restartUnfinished restarts the moves that the previous process did not finish. It deletes the unfinished copy and begins a new one.
// To continue the old copy, the broker would first have to compare it with the current log, which takes about as long as
// copying.
//
// In a ZooKeeper cluster, this broker hosts no replicas until the controller's first command arrives. Until then resume
// skips the moves of replicas that are assigned to this broker. It is called again after that command.
func (m *dirMoves) restartUnfinished() {
	for future := range m.n.opts.Logs.Futures() {
		if err := m.resumeMove(future); err != nil {
			tp := future.Partition()
			m.n.Logger.Warn("cannot resume the move of a log to another data directory",
				"topic", tp.Topic, "partition", tp.Partition, "dir", future.DataDir(), "err", err)
		}
	}
}

func (m *dirMoves) resumeMove(future *log.Log) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	tp, dir := future.Partition(), future.DataDir()
	if m.moves[tp] != nil || m.n.opts.Logs.Future(tp) != future {
		return nil // this process has begun the move itself
	}
	isHosted := m.n.Replicas.Get(tp.Topic, tp.Partition) != nil
	if p := m.n.Image().Partition(tp); !isHosted && m.n.IsDirected() && p != nil && p.HasReplica(m.n.NodeID) {
		return nil
	}
	if err := m.n.opts.Logs.DeleteFuture(tp); err != nil {
		return err
	}
	if !isHosted {
		return protocol.ErrReplicaNotAvailable
	}
	return m.startLocked(tp, dir)
}

func (m *dirMoves) run(ctx context.Context, tp protocol.TopicPartition, future *log.Log) {
	select {
	case m.slots <- struct{}{}:
		defer func() { <-m.slots }()
	case <-ctx.Done():
		return
	}
	slice := m.n.opts.Scheduler.Begin()
	swapped, err := CopyAndSwap(ctx, m.n.Replicas, m.n.opts.Logs, future, func(size int) {
		slice.Yield()
		m.throttle(ctx, size)
	})
	if swapped {
		m.n.dirsAssigned.Store(nil)
	}
	if swapped && err != nil {
		m.n.Logger.Error("cannot delete a log that was moved to another data directory", "topic", tp.Topic, "partition", tp.Partition, "err", err)
		err = nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if ctx.Err() != nil {
		return // the entry in m.moves and the future log may belong to a newer move by now
	}
	delete(m.moves, tp)
	if err != nil {
		m.n.Logger.Error("cannot move a log to another data directory", "topic", tp.Topic, "partition", tp.Partition, "err", err)
		if err := m.n.opts.Logs.DeleteFuture(tp); err != nil && !errors.Is(err, log.ErrUnknownLog) {
			m.n.Logger.Warn("cannot delete the incomplete copy of a log", "topic", tp.Topic, "partition", tp.Partition, "err", err)
		}
		return
	}
	m.n.Logger.Info("moved a log to another data directory", "topic", tp.Topic, "partition", tp.Partition, "dir", future.DataDir())
}

// copyChunk is the maximum number of bytes that one step of a move copies.
const copyChunk = 1 << 20

// lastChunks is the maximum number of steps that run at the end of a move while appends are blocked.
const lastChunks = 4

// CopyAndSwap copies a partition's current log to the future log until both have the same records, and then replaces the current
// log with the future log. It runs the last steps inside Partition.Replace, which blocks appends. If too many records are left for
// lastChunks steps, it lets appends continue and tries again.
//
// It calls afterChunk with the size in bytes of each chunk that it has copied while appends go on. If ctx ends, a later call
// continues the move. Only one call may run for a partition at a time. An error after a swap means that the old log could
// not be deleted.
func CopyAndSwap(ctx context.Context, replicas *replication.Manager, logs *log.Manager, future *log.Log, afterChunk func(size int)) (swapped bool, err error) {
	tp := future.Partition()
	var buf []byte
	for ctx.Err() == nil {
		partition := replicas.Get(tp.Topic, tp.Partition)
		if partition == nil || !partition.IsOf(future.TopicID()) {
			return false, protocol.ErrUnknownTopicOrPartition
		}
		current, err := partition.Log()
		if err != nil {
			return false, err
		}
		buf, err = copyNextBatches(current, future, buf[:0])
		if damage, ok := errors.AsType[*log.DamageError](err); ok {
			// The move goes on after the repair. It also looks again from time to time, because the log may be deleted or replaced.
			_ = pace.SleepUnlessWoken(ctx, time.Second, damage.Changed()) // the loop checks ctx
			continue
		} else if err != nil {
			return false, err
		}
		if len(buf) > 0 {
			afterChunk(len(buf))
			continue
		}
		// The swap flushes the future log while appends wait, so most of it is flushed before.
		if err := future.Flush(); err != nil {
			return false, err
		}
		swapped, err := partition.Replace(func(taken func(*log.Log)) error {
			// Copy what was appended since the last step. Replace keeps further appends waiting.
			for range lastChunks {
				if buf, err = copyNextBatches(current, future, buf[:0]); err != nil {
					return err
				}
				if len(buf) == 0 {
					break
				}
			}
			if future.LogEndOffset() < current.LogEndOffset() || ctx.Err() != nil {
				return nil
			}
			_, err := logs.SwapFuture(tp, taken)
			return err
		})
		if swapped || err != nil {
			return swapped, err
		}
	}
	return false, ctx.Err()
}

// copyNextBatches copies the next batches from the current log to the future log. It returns them, or an empty slice if the
// future log has caught up. It first removes from the future log what the current log has lost by truncation or deletion.
func copyNextBatches(current, future *log.Log, buf []byte) ([]byte, error) {
	truncations := current.Truncations()
	if err := future.TruncateDiverging(current); err != nil {
		return buf, err
	}
	if start := current.LocalStartOffset(); future.LogEndOffset() < start {
		if err := future.RestartCopyOf(current, start); err != nil {
			return buf, err
		}
	}
	size := min(copyChunk, current.Config().SegmentSize) // one append must fit into a segment
	data, err := current.ReadVerified(future.LogEndOffset(), int(size), log.UpToLogEnd)
	var outside *log.OffsetOutOfRangeError
	if errors.As(err, &outside) && outside.Asked < outside.LogStart {
		return copyNextBatches(current, future, buf) // the log start offset has moved up since it was read
	}
	if err == nil {
		buf, err = data.Region.AppendStored(buf)
		data.Region.Release()
	}
	if current.Truncations() != truncations {
		// The log was truncated, so the batches just read may not continue the records in the future log. Discard them. If
		// they were appended, the last leader epochs of both logs would agree and TruncateDiverging could no longer detect
		// the difference.
		return copyNextBatches(current, future, buf[:0])
	}
	if err != nil || len(buf) == 0 {
		return buf, err
	}
	_, err = future.AppendFetched(buf, data.LogStartOffset, future.LeaderEpoch())
	return buf, err
}

// throttle keeps all moves together below replica.alter.log.dirs.io.max.bytes.per.second.
func (m *dirMoves) throttle(ctx context.Context, size int) {
	// Pay fails only when ctx ends, which also stops the move.
	_ = m.limiter.Pay(ctx, int64(size), func() float64 { return float64(m.n.Config().Broker().Replication.AlterLogDirsThrottledRate) })
}
