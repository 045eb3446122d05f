package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"golang.org/x/sync/errgroup"
)

// ledPartition is a partition that this broker leads.
// It is a view for one pass, and the leadership may end during that pass. The controller and the log then reject its
// leader epoch.
type ledPartition struct {
	id  metadata.PartitionID
	log *log.Log
	*leadership
}

// leadership is what a leader remembers during one leader epoch. Losing it costs some requests, and no record.
//
// It has no lock. A task gives each partition to one goroutine at a time, and waits for all of them before its next
// step.
type leadership struct {
	leaderEpoch int32

	// Used only by UploadOnce.
	timer    uploadTimer
	readBack int64                  // the segments below this offset were read again, or are of an earlier leader
	oldest   *metadata.RemoteObject // the one that retention deletes next, if a manifest lists it; may be nil
	// smallUploads counts the small remote segments since a time, at most CopyInterval ago.
	smallUploads int
	smallSince   time.Time

	hasHadTurn bool // UploadOnce sets it, and clears it when all partitions have had their turn

	downloaded downloadMark // used only by TrimLeadersOnce

	// Used only by BackUpOnce.
	backedUpAt    time.Time   // the last pass that has handled the partition
	caughtUpAt    time.Time   // the backup had all committed records then
	matchesBackup bool        // the log is known to continue the backup
	held          *heldBackup // may be nil
	// After errOutrun, nothing is uploaded for the pause.
	outrunAt    time.Time
	outrunPause time.Duration

	// Used only by MaintainOnce.
	pending   *rewrite  // may be nil
	checkedAt time.Time // the last comparison with the store; at first a random time within the interval
	rebuiltAt time.Time // the last search for lost records in earlier metadata snapshots
	// The last sample of the scrub, and whether it has found a new failure.
	scrubbedAt      time.Time
	hasFailedSample bool

	// Shared by the tasks.
	needsCheck        atomic.Bool  // a task or a consumer has missed an object
	needsFullBackup   atomic.Bool  // the store has lost a part of the backup
	checkedGeneration atomic.Int32 // of the last comparison with the store
}

// ledPartitions returns the partitions that this broker leads, of the topics for which isWanted is true.
func (m *Manager) ledPartitions(isWanted func(image *metadata.Image, topic string) bool) (led []ledPartition) {
	image := m.image.Load()
	m.forgetEndedLeaderships(image)
	for t := range image.Topics() {
		if !isWanted(image, t.Name) || t.IsFailedMirror() { // a command may be truncating the latter
			continue
		}
		isTiered := image.IsTiered(t.Name)
		for n, p := range t.Partitions {
			if p.Leader != m.opts.NodeID {
				continue
			}
			// The log gets its role and its settings a moment after the manager gets the image.
			l := m.opts.Logs.Get(protocol.TopicPartition{Topic: t.Name, Partition: int32(n)})
			isReady := l != nil && l.Err() == nil && l.TopicID() == t.ID && l.LeadsIn(p.LeaderEpoch)
			if !isReady || l.Config().RemoteStorage != isTiered {
				continue
			}
			remote := image.RemoteLog(idOf(l))
			if t.IsMirror() && !remote.Exists && l.LocalStartOffset() == l.LogEndOffset() {
				continue // its first batch decides where the log starts
			}
			// The last case is a topic that no longer wants its backup, which backUp then removes.
			usesStore := isTiered || isBackedUp(t.Name, l.Config()) || len(remote.Objects) > 0
			if usesStore {
				led = append(led, ledPartition{id: idOf(l), log: l, leadership: m.leadershipOf(&remote, p.LeaderEpoch)})
			}
		}
	}
	return led
}

// The arguments of ledPartitions.
func tieredTopics(image *metadata.Image, topic string) bool   { return image.IsTiered(topic) }
func untieredTopics(image *metadata.Image, topic string) bool { return !image.IsTiered(topic) }
func allTopics(*metadata.Image, string) bool                  { return true }

// leadershipOf returns the leadership of a partition, which it begins if the epoch is new.
func (m *Manager) leadershipOf(remote *metadata.RemoteLog, leaderEpoch int32) *leadership {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l := m.leaderships[remote.PartitionID]; l != nil && l.leaderEpoch == leaderEpoch {
		return l
	}
	now := m.opts.Now()
	l := &leadership{leaderEpoch: leaderEpoch, readBack: remote.EndOffset()}
	// The timer runs from the last upload, so that frequent elections do not hold it back.
	l.timer.last = now
	if remote.CompleteMs > 0 {
		l.timer.last = time.UnixMilli(remote.CompleteMs)
	}
	l.caughtUpAt = time.UnixMilli(remote.CompleteMs)
	// A random phase spreads the checks, and gives each partition its share of them however often its leader changes.
	l.checkedAt = now.Add(-time.Duration(m.random() % int64(max(1, m.opts.Settings().CheckInterval))))
	if m.leaderships == nil {
		m.leaderships = map[metadata.PartitionID]*leadership{}
	}
	m.leaderships[remote.PartitionID] = l
	return l
}

// forgetEndedLeaderships drops the state of the partitions that are deleted or have a later leader epoch. What they had
// uploaded and not yet committed becomes garbage.
func (m *Manager) forgetEndedLeaderships(image *metadata.Image) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.leaderships, func(id metadata.PartitionID, l *leadership) bool {
		p := image.TopicByID(id.TopicID).Partition(id.Partition)
		return p == nil || p.LeaderEpoch > l.leaderEpoch
	})
}

// requestCheck makes the leader compare a partition with the store soon, if this broker is the leader.
func (m *Manager) requestCheck(id metadata.PartitionID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l := m.leaderships[id]; l != nil {
		l.needsCheck.Store(true)
	}
}

// newChange returns a change of the remote log from which it was planned.
// The end offset of that remote log is a condition of the change, so an append that arrives twice is rejected.
func (p ledPartition) newChange(planned *metadata.RemoteLog, r metadata.RemoteLogRecord) metadata.RemoteLogChange {
	r.PartitionID = p.id
	return metadata.RemoteLogChange{RemoteLogRecord: r, LeaderEpoch: p.leaderEpoch, PreviousEnd: planned.EndOffset()}
}

// commit asks the controller for one change.
// After nil, this broker's image has the change. After a timeout the change may still take effect, so a caller never
// deletes its objects.
func (m *Manager) commit(ctx context.Context, change metadata.RemoteLogChange) error {
	results, err := m.opts.Metadata.ChangeRemoteLogs(ctx, []metadata.RemoteLogChange{change})
	if err != nil {
		return err
	}
	return results[0]
}

// forEach works on some partitions at a time, in a random order. It returns one of the errors.
//
// It shuffles led in place, so that partitions that keep failing do not always end the pass before the same others. A
// loss asks for a check of its partition. Work that was overtaken is no failure, because the next pass plans anew.
func (m *Manager) forEach(led []ledPartition, threads int, work func(ledPartition) error) error {
	shuffle(led, m.opts.Rand())
	return inParallel(led, threads, func(p ledPartition) error {
		err := work(p)
		if isLoss(err) {
			p.needsCheck.Store(true)
		}
		if err != nil && !isOvertaken(err) {
			return fmt.Errorf("%s: %w", partitionPrefix(p.id), err)
		}
		return nil
	})
}

// forSmallRequests returns how many requests without a large body run at a time, for a setting that is meant for large
// ones. A small request costs a round trip and no memory. A setting of 1 keeps all requests in sequence.
func forSmallRequests(threads int) int {
	if threads <= 1 {
		return 1
	}
	return 6 * threads // with the default of 10, the client of the store keeps all these connections open
}

func shuffle[T any](items []T, seed uint64) {
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(items), func(i, j int) { items[i], items[j] = items[j], items[i] })
}

// maxFailuresInRow ends a pass, so that a store that hangs does not keep retention waiting for a deadline of each
// partition.
const maxFailuresInRow = 20

// inParallel calls work for each item, unless too many calls in a row fail. It returns the first error in their order.
// After an error, some items may not have been tried.
func inParallel[T any](items []T, threads int, work func(T) error) error {
	errs := make([]error, len(items))
	var failures atomic.Int64
	var g errgroup.Group
	g.SetLimit(max(1, threads))
	for i, item := range items {
		g.Go(func() error {
			if failures.Load() >= maxFailuresInRow {
				return nil
			}
			errs[i] = work(item)
			switch {
			case errs[i] == nil:
				failures.Store(0)
			case errors.Is(errs[i], errOutrun): // a producer causes it, and not the store
			default:
				failures.Add(1)
			}
			return nil
		})
	}
	_ = g.Wait() // the errors are in errs
	return cmp.Or(errs...)
}

// isOvertaken reports whether work has failed only because the partition has changed since it began.
func isOvertaken(err error) bool {
	for _, change := range [...]error{protocol.ErrNotLeaderOrFollower, protocol.ErrUnknownTopicOrPartition,
		protocol.ErrInvalidUpdateVersion, protocol.ErrOffsetOutOfRange, log.ErrClosed} {
		if errors.Is(err, change) {
			return true
		}
	}
	return false
}
