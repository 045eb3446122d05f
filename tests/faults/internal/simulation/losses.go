package simulation

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// losses are the accidents of a bucket, and an operator who follows the advice of the incidents. losses_check.go has the checks.
type losses struct {
	*tiered
	world *world
	// isHasty says that the operator accepts each loss as soon as it is reported. The store then has no other faults, because a list
	// that ends early hides segments until the next search. Otherwise the operator waits until the faults are over.
	isHasty      bool
	lastAccident time.Duration
	partitions   map[metadata.PartitionID]*remoteHistory
}

const (
	// searchTime is how long after the end of the faults each leader has searched the store again.
	searchTime = 20 * time.Second
	// cleanupTime follows the recovery. It is enough for several garbage collections.
	cleanupTime = 10 * time.Second
)

// RunLosses is [Run] for a tiered topic whose bucket loses random objects, or goes back in time. With an even seed, the cluster seals
// its objects with the first of operatorKeys.
func RunLosses(seed uint64, operatorKeys *keys.Source, trace func(line string)) Result {
	w := &world{rand: rand.New(rand.NewPCG(seed, 15)), trace: trace}
	c := newCluster(w, seed%2 == 0)
	c.keepsEligible = true
	if seed%2 == 0 {
		c.operatorKeys, c.quorum.images[0] = operatorKeys, metadata.EmptyImageWith(operatorKeys)
	}
	c.tiered = newTiered(c)
	defer c.tiered.cancel()
	// The limit deletes nothing, but keeps merged segments small, so that most are in manifests.
	c.logConfig.Delete, c.logConfig.RetentionSize = false, 8000<<w.rand.IntN(5)
	c.losses = &losses{tiered: c.tiered, world: w, isHasty: w.chance(2), partitions: map[metadata.PartitionID]*remoteHistory{}}
	c.tiered.store.isFaulty = !c.losses.isHasty
	return c.runToResult(seed)
}

// start plans the accidents, when the other faults begin.
func (s *losses) start() {
	w, f := s.world, s.cluster.faults
	// Frequent deletions of the topic would leave little to lose.
	f.kinds = slices.DeleteFunc(f.kinds, func(kind fault) bool { return kind.name == "topic deletion" })
	f.later(faultTime/8, func() {
		if !s.cluster.isFragile() {
			f.kill() // a superseded upload needs an election
		}
	})
	for range 2 {
		f.later(faultTime*2/3, func() { f.deleteTopic() })
	}
	for range 8 {
		f.later(faultTime, s.uploadSuperseded)
	}
	for range 1 + w.rand.IntN(4) {
		at := w.between(faultTime/4, faultTime-time.Millisecond)
		if w.chance(3) {
			s.planRollback(at)
		} else {
			w.after(at, s.loseSubset)
		}
	}
	s.operate()
}

// planRollback replaces the bucket by an earlier copy. Objects that were deleted in between come back.
func (s *losses) planRollback(at time.Duration) {
	var earlier map[string]storedObject
	s.world.after(s.world.between(0, at), func() { earlier = maps.Clone(s.store.objects) })
	s.world.after(at, func() { s.replaceBucket("rollback of the bucket", earlier) })
}

// loseSubset loses a share of each kind of object, from none to all.
func (s *losses) loseSubset() {
	left, percent := maps.Clone(s.store.objects), map[string]int{}
	for _, key := range slices.Sorted(maps.Keys(left)) {
		kind := strings.Split(key, "/")[1]
		shares := []int{0, 50, 90, 100, 100}
		if s.partitionOf(key) != nil {
			kind, shares = "segment", []int{0, 5, 10, 30, 60, 100}
		}
		if _, isChosen := percent[kind]; !isChosen {
			percent[kind] = shares[s.world.rand.IntN(len(shares))]
		}
		if s.world.rand.IntN(100) < percent[kind] {
			delete(left, key)
		}
	}
	s.replaceBucket("loss of random objects", left)
}

func (s *losses) replaceBucket(accident string, next map[string]storedObject) {
	made := s.cluster.faults.made
	made[accident]++
	s.world.logf("accident: %s", accident)
	for _, key := range slices.Sorted(maps.Keys(s.store.objects)) {
		if _, survives := next[key]; survives {
			continue
		}
		s.world.logf("the store loses %s", key)
		if key == s.cluster.quorum.newest().BucketOwnership().Newest.Key {
			made["lost newest checkpoint"]++
		} else if strings.HasPrefix(key, "v1/owner/") {
			made["lost claim"]++
		}
	}
	for key := range next {
		if _, exists := s.store.objects[key]; !exists {
			s.noteReturn(key)
		}
	}
	s.store.objects, s.lastAccident = next, s.world.now
}

// operate lets the operator look at the cluster through a random broker, again and again.
func (s *losses) operate() {
	c := s.cluster
	s.world.after(s.world.between(0, 2*time.Second), s.operate)
	b := c.brokers[s.world.rand.IntN(len(c.brokers))]
	if !b.up || b.paused || !b.serving {
		return
	}
	m := b.tiering
	run := func(work func(context.Context) error) {
		b.startTask(s.ctx, work, func(err error) { s.world.logf("the operator's command at broker %d ends: %v", b.id, err) })
	}
	run(func(ctx context.Context) error {
		if m.Status(ctx).State != "other-store" {
			return nil
		}
		c.faults.made["takeover of the own store"]++
		return m.TakeOver(ctx, adminapi.RemoteTakeOver{Force: true})
	})
	for _, d := range b.image().SortedDeletedTopics() {
		c.faults.made["purge"]++
		run(func(ctx context.Context) error { return b.purge(ctx, d.Topic.ID, metadata.PurgeRequested) })
	}
	if !s.isHasty && !s.isCalm() {
		return
	}
	for n := range int32(partitions) {
		for _, lost := range b.image().RemoteLog(metadata.PartitionID{TopicID: c.checker.topic, Partition: n}).Lost {
			run(func(ctx context.Context) error {
				return m.AcceptLoss(ctx, adminapi.RemoteLoss{Topic: topicName, Partition: n, OffsetRange: lost})
			})
		}
	}
}

func (s *losses) isCalm() bool {
	return s.cluster.faults.over && s.world.now-s.cluster.faults.endedAt >= searchTime
}

func (b *broker) purge(ctx context.Context, topic protocol.UUID, reason metadata.PurgeReason) error {
	_, err := taskCommand(ctx, b, func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, bool, error) {
		records, err := c.PurgeTopics(m, metadata.PurgeTopics{IDs: []protocol.UUID{topic}, Reason: reason})
		return records, false, err
	})
	return err
}

// deletePurgedObjects is the task of that name in package undelete, for one topic at a time.
func (b *broker) deletePurgedObjects(ctx context.Context) (more bool, _ error) {
	image := b.image()
	if !b.controls || len(image.PurgedTopics()) == 0 {
		return false, nil
	}
	topic := image.PurgedTopics()[0]
	isDone, err := b.tiering.DeleteObjectsOf(ctx, topic, image.Version())
	if isDone {
		err = b.purge(ctx, topic, metadata.PurgeObjectsDeleted)
	}
	return false, err
}
