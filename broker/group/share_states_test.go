package group

import (
	"errors"
	"strconv"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

// shareStateKeeper stands for the share coordinators, which keep the states of share groups.
type shareStateKeeper struct {
	*sharers
	states map[topicPartition]int32 // their epochs
}

func newShareStateKeeper(t *testing.T, partitions int32) *shareStateKeeper {
	return &shareStateKeeper{newSharers(t, map[string]int32{"jobs": partitions}), map[topicPartition]int32{}}
}

// work changes the states of the first partitions that the group has asked for. The coordinator of the others is offline.
func (k *shareStateKeeper) work(w *shareStateChange, most int) (errs []error) {
	for i := range w.partitions {
		p := w.partitions[i].key()
		switch epoch, exists := k.states[p]; {
		case i >= most:
			errs = append(errs, protocol.ErrCoordinatorNotAvailable)
			continue
		case w.remove:
			delete(k.states, p)
		case exists && epoch > w.epoch:
			errs = append(errs, protocol.ErrFencedStateEpoch)
			continue
		default:
			k.states[p] = w.epoch
		}
		errs = append(errs, nil)
	}
	return errs
}

// workAll does all that the group has asked for, and what follows from it.
func (k *shareStateKeeper) workAll(most int) {
	for len(k.sharers.work) > 0 {
		w := k.sharers.work[0]
		k.sharers.work = k.sharers.work[1:]
		k.step(shareStateChangedEvent{work: w, errs: k.work(w, most)})
	}
}

func (k *shareStateKeeper) beat(m *client) {
	k.send(m)
	k.workAll(100)
}

// crash has another broker take over. What the group has asked for may have been done.
func (k *shareStateKeeper) crash() {
	k.sharers.work = nil
	k.core.shares["g"].unsaved = true // reload does not compare then
	k.reload()
}

// The states of a share group are removed, with the group or by themselves. The coordinator of one state is offline, or that of the group stops
// before the end. Each partition that a member gets afterwards must have a state, and a repeated removal leaves none.
func TestShareMembersGetNoPartitionWithoutState(t *testing.T) {
	for _, whole := range []bool{true, false} {
		for _, crash := range []bool{true, false} {
			for _, again := range []bool{true, false} {
				k := newShareStateKeeper(t, 2)
				a := &client{id: "a", names: []string{"jobs"}}
				k.beat(a)
				a.epoch = epochLeave
				k.beat(a)

				var outcome error
				remove := func() {
					outcome = errors.New("no response")
					if whole {
						k.step(deleteGroupEvent{groupID: "g", done: func(c protocol.ErrorCode) {
							outcome = nil
							if c != protocol.None {
								outcome = c
							}
						}})
						return
					}
					k.step(shareOffsetsEvent{groupID: "g", remove: true, partitions: k.core.partitionsWithState(k.core.shares["g"]), done: func(err error, errs []error) {
						outcome = errors.Join(append(errs, err)...)
					}})
				}
				remove()
				if crash {
					k.work(k.sharers.work[0], 1)
					k.crash()
				} else {
					k.workAll(1)
					if outcome == nil {
						t.Errorf("whole group %v: the removal is said to have succeeded", whole)
					}
				}
				if again {
					remove()
					k.workAll(100)
					if outcome != nil || len(k.states) > 0 || (whole && k.core.shares["g"] != nil) {
						t.Errorf("whole group %v, crash %v: the second removal gets %v and leaves %d states", whole, crash, outcome, len(k.states))
					}
				}
				b := &client{id: "b", names: []string{"jobs"}}
				for range 10 {
					k.beat(b)
				}
				if len(b.owned) != 2 {
					t.Fatalf("the member has %d partitions", len(b.owned))
				}
				for p := range b.owned {
					if _, ok := k.states[p]; !ok {
						t.Errorf("whole group %v, crash %v, again %v: the member is to read jobs-%d, which has no state", whole, crash, again, p.partition)
					}
				}
			}
		}
	}
}

// Nothing is removed if that cannot be written down before: the group goes on where it was.
func TestShareStatesStayIfRemovalCannotBeWritten(t *testing.T) {
	k := newShareStateKeeper(t, 2)
	a := &client{id: "a", names: []string{"jobs"}}
	k.beat(a)
	a.epoch = epochLeave
	k.beat(a)
	k.fails = true
	code := protocol.None
	k.step(deleteGroupEvent{groupID: "g", done: func(c protocol.ErrorCode) { code = c }})
	k.fails = false
	if len(k.sharers.work) > 0 || code != protocol.ErrCoordinatorNotAvailable || len(k.core.shares["g"].initialized) != 2 {
		t.Errorf("the removal gets %v, and the group has %d partitions", code, len(k.core.shares["g"].initialized))
	}
}

// Offsets are set while records of __consumer_offsets cannot be written, and the coordinator stops. The states must not have a higher epoch
// than the group has then: it could not begin them again.
func TestShareStatesAreNotAheadOfTheirGroup(t *testing.T) {
	k := newShareStateKeeper(t, 2)
	a := &client{id: "a", names: []string{"jobs"}}
	k.beat(a)
	a.epoch = epochLeave
	k.beat(a)
	partitions := k.core.shares["g"].initializedPartitions()
	set := func() (outcome error) {
		k.step(shareOffsetsEvent{groupID: "g", partitions: partitions, done: func(err error, errs []error) { outcome = errors.Join(append(errs, err)...) }})
		k.workAll(100)
		return outcome
	}
	k.fails = true
	for range 3 {
		if set() == nil {
			t.Error("offsets are said to be set, and nothing can be written")
		}
	}
	k.fails = false
	k.crash()
	if err := set(); err != nil {
		t.Errorf("the next coordinator cannot set offsets: %v", err)
	}
}

// Leaders of partitions may still write states of a group that was deleted. The states of its successor must reject that.
func TestShareStatesOfASuccessorHaveAHigherEpoch(t *testing.T) {
	for _, crash := range []bool{false, true} {
		k := newShareStateKeeper(t, 1)
		last := int32(0)
		for range 3 {
			a := &client{id: "a", names: []string{"jobs"}}
			k.beat(a)
			for p := range a.owned {
				if k.states[p] <= last || k.states[p] > a.epoch {
					t.Errorf("crash %v: the state has epoch %d after %d, its member %d", crash, k.states[p], last, a.epoch)
				}
				last = k.states[p]
			}
			a.epoch = epochLeave
			k.beat(a)
			before := k.core.shares["g"].allRecords()
			k.step(deleteGroupEvent{groupID: "g", done: func(protocol.ErrorCode) {}})
			k.workAll(100)
			if crash {
				k.core = newCore(k.core.cfg, protocol.NewUUID, &Stats{})
				l := &loader{core: k.core}
				for _, r := range append(before, newShareGroup("g").tombstones()...) {
					if err := l.loadRecord(r.key, r.value, -1); err != nil {
						t.Fatal(err)
					}
				}
				l.activateGroups(eventTime{k.nowMs, k.nowMs})
			}
		}
	}
}

func TestDeletedShareGroupIsForgottenAfter256Deletions(t *testing.T) {
	for later, isRemembered := range map[int]bool{255: true, 256: false} {
		k := newShareStateKeeper(t, 1)
		old := &client{id: "a", names: []string{"jobs"}}
		k.beat(old)
		oldEpoch := old.epoch
		old.epoch = epochLeave
		k.beat(old)
		k.step(deleteGroupEvent{groupID: "g", done: func(protocol.ErrorCode) {}})
		k.workAll(100)
		for i := range later {
			k.core.dropShareGroup(k.core.createShareGroup(strconv.Itoa(i)))
		}
		successor := &client{id: "b", names: []string{"jobs"}}
		k.beat(successor)
		if successor.epoch == 0 || (successor.epoch > oldEpoch) != isRemembered {
			t.Errorf("after %d deletions, epoch %d follows epoch %d", later, successor.epoch, oldEpoch)
		}
	}
}

// A call that has failed may still reach the share coordinator. Only a higher epoch keeps it from undoing the next one (KAFKA-20910).
func TestEachChangeOfShareOffsetsHasAHigherEpoch(t *testing.T) {
	s := newSharers(t, map[string]int32{"jobs": 1})
	id, _ := s.topics.Topic("jobs")
	last := int32(0)
	for _, fails := range []bool{true, false, false} {
		s.step(shareOffsetsEvent{groupID: "g", partitions: []SharedPartition{{Topic: "jobs", TopicID: id}}, done: func(error, []error) {}})
		if s.work[0].epoch <= last {
			t.Errorf("epoch %d follows epoch %d", s.work[0].epoch, last)
		}
		last, s.workFails = s.work[0].epoch, fails
		s.finishWork()
	}
}
