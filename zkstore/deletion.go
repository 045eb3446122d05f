package zkstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
)

// deletedTopic is a topic that has been removed from the metadata. Its znodes stay until all other brokers have deleted their
// replicas of it. Otherwise a new topic with the same name would find the old logs.
//
// A deletion has three steps, and a new controller resumes it from the marker:
//
//  1. A marker znode is created under deleteTopicsPath, and the topic leaves the image.
//  2. Each other broker with a replica acknowledges the deletion, and leaves waitsFor. So does a broker that an
//     operator removes; see Store.stopWaitingFor.
//  3. Store.removalLoop removes the topic's znodes, and the marker last. It does not hold Store.mu while it does so.
type deletedTopic struct {
	topic    *metadata.Topic
	began    time.Time
	waitsFor []int32       // guarded by Store.mu
	tried    chan struct{} // closed after the first attempt at step 3
	// topicCzxid is the Czxid of the topic's znode at the first attempt, or 0. Only Store.removalLoop uses it.
	topicCzxid int64
}

// beginDeletion starts to track the deletion of a topic, and records which other brokers have replicas of it.
func (s *Store) beginDeletion(topic *metadata.Topic) {
	d := &deletedTopic{topic: topic, began: time.Now(), tried: make(chan struct{})}
	s.deletions[topic.Name] = d
	if s.opts.Dial == nil {
		return
	}
	seen := map[int32]bool{s.opts.NodeID: true}
	for _, p := range topic.Partitions {
		for _, id := range p.Replicas {
			if !seen[id] {
				seen[id] = true
				d.waitsFor = append(d.waitsFor, id)
			}
		}
	}
}

// deleteMarkedTopics deletes the topics that a tool or an earlier controller has marked for deletion under deleteTopicsPath.
func (s *Store) deleteMarkedTopics() error {
	names, err := s.session.children(deleteTopicsPath)
	if err != nil {
		return err
	}
	if s.opts.NoTopicDeletion {
		for _, name := range names {
			s.logger.Warn("an admin tool requested a topic deletion, but delete.topic.enable is false", "topic", name)
			err = errors.Join(err, s.deleteAsController(markerPath(name)))
		}
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return s.deletions[name] != nil })
	markers, err := s.readMarkers(names)
	if err != nil {
		return err
	}
	var records []metadata.Record
	for i, name := range names {
		t := s.Image().Topic(name)
		if t != nil {
			records = append(records, &metadata.RemoveTopicRecord{ID: t.ID})
		} else {
			t = &metadata.Topic{Name: name}
		}
		s.beginDeletion(t)
		s.deletions[name].stopWaitingFor(markers[i].RemovedBrokers...)
	}
	s.publishAwaitedBrokers()
	if err := s.apply(records); err != nil {
		return err
	}
	s.wakeRemoval()
	return nil
}

// forgetDeletions drops the deletions in progress. The next controller finds them by their markers. The caller must hold mu.
func (s *Store) forgetDeletions() {
	for _, d := range s.deletions {
		d.markTried()
	}
	clear(s.deletions)
	s.awaitedRemovals = nil
	s.publishAwaitedBrokers()
}

// markTried ends the wait of Store.awaitRemoval. The caller must hold Store.mu.
func (d *deletedTopic) markTried() {
	select {
	case <-d.tried:
	default:
		close(d.tried)
	}
}

// awaitRemoval waits for the removal of the znodes of those named topics that wait for no broker, so that a client can delete
// a topic and create it again at once. It returns early if a removal fails or ctx ends.
//
// Thousands of topics may be waiting for their removal, which takes minutes if ZooKeeper is far away. So the named topics move to the
// front.
func (s *Store) awaitRemoval(ctx context.Context, names []string) {
	var waits []chan struct{}
	err := s.withLock(ctx, func() error {
		for _, name := range names {
			if d := s.deletions[name]; d != nil && len(d.waitsFor) == 0 {
				waits = append(waits, d.tried)
				s.awaitedRemovals = append(s.awaitedRemovals, d)
			}
		}
		return nil
	})
	if err != nil {
		return
	}
	for _, tried := range waits {
		select {
		case <-tried:
		case <-ctx.Done():
		case <-s.closing:
		}
	}
}

func (s *Store) wakeRemoval() {
	select {
	case s.removalWake <- struct{}{}:
	default:
	}
}

// maxRemovals is how many topics are removed at the same time. Each has one transaction under way, behind which the other
// requests of the session wait.
const maxRemovals = 4

// removalLoop removes the znodes of deleted topics whose replicas all other brokers have deleted. It runs until the store
// closes.
func (s *Store) removalLoop() {
	var retry <-chan time.Time
	for failures := 0; ; {
		select {
		case <-s.closing:
			return
		case <-s.removalWake:
		case <-retry:
		}
		err := s.removeAcknowledgedDeletions()
		if err == nil {
			failures = 0
			continue
		}
		failures++
		if failures&(failures-1) == 0 {
			s.logger.Warn("what is left of deleted topics cannot be removed from ZooKeeper yet", "failures", failures, "err", err)
		}
		retry = time.After(retryPause(failures))
	}
}

// removeAcknowledgedDeletions makes one attempt for each deletion that waits for no broker. Until an attempt succeeds, the
// topic stays in s.deletions, so that the store ignores its remaining znodes when it reads ZooKeeper.
func (s *Store) removeAcknowledgedDeletions() error {
	round := removalRound{isTaken: map[*deletedTopic]bool{}}
	s.mu.Lock()
	for _, d := range s.deletions {
		if len(d.waitsFor) == 0 {
			round.ready = append(round.ready, d)
		}
	}
	session := s.session
	s.mu.Unlock()
	if len(round.ready) == 0 {
		return nil
	}
	defer session.noteChange(topicsPath) // another program may have used a name again already
	return parallel(maxRemovals, func(int) (failed error) {
		for {
			d, remover := s.nextRemoval(&round)
			if d == nil {
				return failed
			}
			err := s.finishRemoval(d, remover.remove(d))
			failed = cmp.Or(failed, err)
		}
	})
}

// removalRound is the state of one call of removeAcknowledgedDeletions. Store.mu guards it.
type removalRound struct {
	ready   []*deletedTopic        // those that waited for no broker at the beginning
	isTaken map[*deletedTopic]bool // their attempt has begun
}

// nextRemoval returns the next deletion of a round, or nil at its end. Deletions for which a client waits come first, also if
// they have become ready during the round.
func (s *Store) nextRemoval(round *removalRound) (*deletedTopic, topicRemover) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, queue := range []*[]*deletedTopic{&s.awaitedRemovals, &round.ready} {
		for len(*queue) > 0 {
			last := len(*queue) - 1
			d := (*queue)[last]
			*queue = slices.Delete(*queue, last, last+1)
			// If this broker has stopped being the controller since, the deletion is no longer its task.
			if !round.isTaken[d] && s.deletions[d.topic.Name] == d {
				round.isTaken[d] = true
				return d, topicRemover{s.session, s.fence()}
			}
		}
	}
	return nil, topicRemover{}
}

// finishRemoval records the result of an attempt to remove a topic's znodes.
func (s *Store) finishRemoval(d *deletedTopic, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	d.markTried()
	if err != nil {
		return fmt.Errorf("remove the znodes of the deleted topic %s: %w", d.topic.Name, err)
	}
	if s.deletions[d.topic.Name] == d {
		delete(s.deletions, d.topic.Name)
	}
	return nil
}

// topicRemover removes znodes for as long as one controller epoch lasts.
type topicRemover struct {
	session *session
	fence   *zk.CheckVersionRequest
}

// remove removes a topic's znodes. The topic's own znode, its settings and the marker go last and together, so that an
// interrupted deletion is resumed, and a new topic with the same name loses nothing.
func (r topicRemover) remove(d *deletedTopic) error {
	name := d.topic.Name
	roots := []string{topicsPath + "/" + name, configPath + "/topics/" + name, markerPath(name)}
	stats := make([]*zk.Stat, len(roots))
	err := parallel(len(roots), func(i int) (err error) {
		_, stats[i], err = r.session.peek(roots[i])
		return err
	})
	if err != nil {
		return err
	}
	if topic := stats[0]; topic != nil {
		if d.topicCzxid != 0 && d.topicCzxid != topic.Czxid {
			return nil // the response to the last step was lost, and this is a new topic
		}
		d.topicCzxid = topic.Czxid
		if err := r.removePartitions(roots[0] + "/partitions"); err != nil {
			return err
		}
	}
	var last step
	for i, root := range roots {
		if stats[i] == nil {
			continue
		}
		if stats[i].NumChildren > 0 {
			if err := r.removeChildren(root); err != nil {
				return err
			}
		}
		last = append(last, deletionOf(root)...)
	}
	if len(last) == 0 {
		return nil
	}
	_, err = r.session.commit(r.fence, []step{last})
	return err
}

// removePartitions removes the partitions below dir in batches, on the assumption that each has only its state below it. It
// leaves a batch for which that is not true to removeChildren.
func (r topicRemover) removePartitions(dir string) error {
	numbers, err := r.session.list(dir)
	if err != nil {
		return err
	}
	for chunk := range slices.Chunk(numbers, maxOperations/2) {
		var steps []step
		for _, number := range chunk {
			steps = append(steps, deletionOf(dir+"/"+number+"/state"), deletionOf(dir+"/"+number))
		}
		_, err := r.session.commit(r.fence, steps)
		var rejected *rejectedError
		if err != nil && !isConflict(err) && !errors.As(err, &rejected) {
			return err
		}
	}
	return nil
}

// removeChildren removes all znodes below root, the deepest first.
func (r topicRemover) removeChildren(root string) error {
	var levels [][]string
	for level := []string{root}; len(level) > 0; {
		below := make([][]string, len(level))
		err := parallel(len(level), func(i int) error {
			names, err := r.session.list(level[i])
			below[i] = joinPaths(level[i], names)
			return err
		})
		if err != nil {
			return err
		}
		level = slices.Concat(below...)
		levels = append(levels, level)
	}
	for _, level := range slices.Backward(levels) {
		var steps []step
		for _, path := range level {
			steps = append(steps, deletionOf(path))
		}
		for len(steps) > 0 {
			count := batchLength(steps, r.session.chroot)
			if _, err := r.session.commit(r.fence, steps[:count]); err != nil {
				return err
			}
			steps = steps[count:]
		}
	}
	return nil
}

func joinPaths(dir string, names []string) []string {
	paths := make([]string, len(names))
	for i, name := range names {
		paths[i] = dir + "/" + name
	}
	return paths
}
