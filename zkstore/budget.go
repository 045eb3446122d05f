package zkstore

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The controller's checks limit what is in the image. This file limits what clients add only to ZooKeeper: the offsets of
// OffsetCommit v0, and change notifications.

// MaxDefaultBudget limits a budget that comes from a broker's memory. ZooKeeper holds all znodes in its heap, and Apache Kafka's
// start script gives it 512 MiB.
const MaxDefaultBudget metadata.Budget = 256 << 20

// Budget returns the budget of this node; see [metadata.BudgetOf].
//
// Brokers that write at the same time can each use the remaining room. No budget limits the notifications of changes
// that need a permission on the cluster, or the empty znodes that deleted quotas leave.
//
// All clients share the limits on v0 offsets and on recent changes.
func (s *Store) Budget() metadata.Budget { return s.opts.Controller.Budget }

// semaphore limits concurrent work to its capacity.
type semaphore chan struct{}

func (s semaphore) acquire(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return protocol.ErrRequestTimedOut
	}
}

func (s semaphore) release() { <-s }

// maxNotifications keeps the list of the notifications below one znode within the 4 MiB that Apache Kafka's brokers can read,
// also with the extra quarter for shortened tokens.
const maxNotifications = 100_000

// changeSubject is what the recent changes are counted for.
type changeSubject struct {
	dir           string // of the notifications
	name          string // a topic, or the owner of a token
	shortensToken bool
}

// recentChanges counts the changes that this broker has admitted while notifications were scarce. It starts again after each
// notificationAge.
type recentChanges struct {
	mu     sync.Mutex
	since  time.Time
	counts map[changeSubject]int64
}

// admit counts changes of a subject, or returns POLICY_VIOLATION. stored is the number of notifications in its directory.
//
// Each change leaves a notification for notificationAge, even if the metadata does not grow. It cannot be purged earlier: a
// broker of Apache Kafka that misses one never sees its change. Any subject may use the first half of the limit. It gets so
// little of the second half that it cannot fill it, even through hundreds of brokers.
func (r *recentChanges) admit(budget metadata.Budget, stored int64, subject changeSubject, changes int64) error {
	limit := min(int64(budget)/2048, maxNotifications)
	if stored < limit/2 {
		return nil
	}
	maxSubjects, perSubject := limit, max(limit/1024, 4)
	if subject.shortensToken {
		limit += limit / 4
	}
	if stored >= limit {
		return protocol.Errorf(protocol.ErrPolicyViolation, "ZooKeeper holds %d notifications of recent changes in %s, and the metadata budget "+
			"allows no more. Try again in %.0f minutes.", stored, subject.dir, notificationAge.Minutes())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.since) > notificationAge || int64(len(r.counts)) > maxSubjects {
		r.since, r.counts = time.Now(), map[changeSubject]int64{}
	}
	if r.counts[subject] >= perSubject {
		return protocol.Errorf(protocol.ErrPolicyViolation, "'%s' has too many recent changes for the metadata budget. Try again in %.0f minutes.",
			subject.name, notificationAge.Minutes())
	}
	r.counts[subject] += changes
	return nil
}

func countNotifications(session *session, dir string) int64 {
	_, stat, _ := session.peek(dir) // the write that follows reports a failure
	if stat == nil {
		return 0
	}
	return int64(stat.NumChildren)
}

// admitTokenChange applies [recentChanges.admit] to the owner of a token.
func (s *Store) admitTokenChange(owner string, shortens bool) error {
	if s.Budget() == 0 {
		return nil
	}
	stored := countNotifications(s.currentSession.Load(), tokenChangesPath)
	return s.recentChanges.admit(s.Budget(), stored, changeSubject{dir: tokenChangesPath, name: owner, shortensToken: shortens}, 1)
}

// limitTopicSettings applies [recentChanges.admit] to the topics for which a decision sets a value. It returns the decision
// without the records of the rejected topics. The caller must hold mu.
func (s *Store) limitTopicSettings(m *metadata.Image, records []metadata.Record, results []metadata.ConfigResult) ([]metadata.Record, []metadata.ConfigResult) {
	values := map[metadata.ConfigResource]int64{} // each counts, because its deletion can leave another notification
	for _, record := range records {
		if r, ok := record.(*metadata.ConfigRecord); ok && r.Resource.Type == metadata.TopicResource && r.Value != nil {
			values[r.Resource]++
		}
	}
	if s.Budget() == 0 || len(values) == 0 {
		return records, results
	}
	stored, rejected := countNotifications(s.session, configChangesPath), rejections{}
	for topic, count := range values {
		err := s.recentChanges.admit(s.Budget(), stored, changeSubject{dir: configChangesPath, name: topic.Name}, count)
		if err != nil {
			rejected[topic] = err
		}
	}
	for i := range results {
		rejectConfig(&results[i], rejected)
	}
	return rejected.dropRecords(m, records), results
}

// offsetsBudget limits the znodes below consumersPath to an eighth of the budget.
//
// Every broker and old consumers write there, so only a walk of the znodes gives their size. A broker adds at most a sixteenth
// of the limit, or one commit, before it walks them again. That bounds by how much all brokers together can exceed the limit.
type offsetsBudget struct {
	// creating is held from the check of new znodes until they exist. It guards the other fields.
	creating   semaphore
	measured   int64
	measuredAt time.Time // zero before the first walk
	added      int64     // by this broker since then
}

// remeasureInterval is the least time between two walks that rejected commits cause.
const remeasureInterval = time.Minute

// znodeBytes returns about what a znode with little data takes in ZooKeeper's heap.
func znodeBytes(path string) int64 { return 320 + int64(len(path)) }

// groupOffsetsBytes returns the size of the two znodes that each group has above its topics.
func groupOffsetsBytes(group string) int64 { return 2 * znodeBytes(groupOffsetsPath(group)) }

// admitOffsets counts new znodes of a group, or returns INVALID_COMMIT_OFFSET_SIZE. The caller must hold offsets.creating.
func (s *Store) admitOffsets(session *session, group string, more int64) error {
	b, limit := &s.offsets, int64(s.opts.Controller.Budget)/8
	if limit == 0 {
		return nil
	}
	isDue := b.measuredAt.IsZero() || b.added+more > limit/16
	if b.measured+more > limit {
		isDue = time.Since(b.measuredAt) > remeasureInterval // an operator may have deleted groups
	} else if b.measured+b.added+more > limit {
		isDue = true // added counts parents that existed already
	}
	if isDue {
		size, err := measureOffsets(session, limit)
		if err != nil {
			return err
		}
		b.measured, b.measuredAt, b.added = size, time.Now(), 0
	}
	if b.measured+b.added+more <= limit {
		b.added += more
		return nil
	}
	if isDue { // the response has no message
		s.logger.Warn("rejecting OffsetCommit v0 for new partitions: delete unused groups below the znode in ZooKeeper, or raise the setting",
			"znode", consumersPath, "setting", metadata.BudgetKey,
			"group", group[:min(len(group), 200)], "bytes", b.measured, "limit", limit)
	}
	return protocol.ErrInvalidCommitOffsetSize
}

// measureOffsets returns the size of the offsets below consumersPath. It stops above limit, and skips what it may not read.
func measureOffsets(session *session, limit int64) (int64, error) {
	groups, err := session.list(consumersPath)
	if err != nil {
		return 0, err
	}
	var size atomic.Int64
	err = parallel(len(groups), func(i int) error {
		if size.Add(groupOffsetsBytes(groups[i])) > limit {
			return nil
		}
		dir := groupOffsetsPath(groups[i])
		topics, err := session.list(dir)
		if err != nil && !isUnusable(wrapAuthorizationError(dir, err)) {
			return err
		}
		for _, path := range joinPaths(dir, topics) {
			_, stat, err := session.peek(path)
			if err != nil && !isUnusable(wrapAuthorizationError(path, err)) {
				return err
			}
			if stat != nil {
				size.Add(int64(1+stat.NumChildren) * znodeBytes(path))
			}
		}
		return nil
	})
	return size.Load(), err
}
