//go:build nodesim

package history

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// majorityTime is how long a majority may take to lead again once its nodes have started: an election of Raft, a session of the
// broker that is away, and a few heartbeats.
const majorityTime = 30 * time.Second

// absence is a blackout after which one of three brokers stays away until the other two serve all partitions.
type absence struct {
	site  *site
	topic *topic       // gets records until the instant of the blackout
	fault *faultPeriod // of the blackout itself
	began time.Time
}

// blackOutWithAbsence reports false if it has not cut the power, because the site was not healthy.
func (s *site) blackOutWithAbsence() bool {
	w := s.world
	if len(s.brokers) != 3 || s.replicas() != 3 {
		return false
	}
	a := &absence{site: s, fault: w.faults[len(w.faults)-1]}
	if !a.awaitCalm() {
		return false
	}
	a.topic = s.createTopic(fmt.Sprint("majority-", len(w.topics)))
	isCut := false
	defer func() { isCut = true }()
	for _, m := range s.brokers {
		go a.writeUntil(m, &isCut)
	}
	// Each partition that exists now has its logs on all disks after this pause.
	before := s.image()
	time.Sleep(2 * time.Second)
	order := someOf(3, s.brokers)
	first, second, away := order[0], order[1], order[2]
	// Raft relies on the disks of its voters, so only another broker's disk loses writes that it has synced.
	older, isForgetful := first.disk.Synced(), !slices.Contains(s.voters, first) && !oneIn(4)
	time.Sleep(between(500*time.Millisecond, 3*time.Second))
	oneOf(func() {}, s.stallDisks)()
	if a.isDisturbed() || s.checkInSync() != nil {
		return false
	}
	isCut = true
	w.note("FAULT blackout of %s; %s stays away", s.name, away)
	w.count("blackouts")
	// The second broker is at times later than its session, so that the controller has only the word of the first for a while.
	delays := map[*machine]time.Duration{first: oneOf(rand.N(3*time.Second), rand.N(3*time.Second), 13*time.Second)}
	delays[second] = oneOf(rand.N(3*time.Second), delays[first]+15*time.Second)
	var down sync.WaitGroup
	defer down.Wait()
	mayReturn := make(chan struct{})
	defer close(mayReturn)
	for _, m := range s.machines {
		connect := m.losePower()
		down.Go(func() {
			m.take("no power at", delays[m], func() {
				time.Sleep(delays[m])
				if m == away {
					<-mayReturn
				}
			})
			connect()
		})
	}
	if isForgetful {
		w.note("FAULT the disk of %s has lost its last writes", first)
		w.count("blackouts with a disk that loses synced writes")
		first.disk = older
	}
	time.Sleep(max(delays[first], delays[second]))
	a.awaitMajority(before, away)
	return true
}

// awaitCalm waits for a moment at which no earlier fault has an effect, and reports whether there was one.
func (a *absence) awaitCalm() bool {
	s := a.site
	isUnfit := func(m *machine) bool { return !m.isSound() || s.image().IsDemoted(m.id) }
	for range 20 {
		a.began = time.Now()
		if !a.isDisturbed() && s.checkInSync() == nil && !slices.ContainsFunc(s.machines, isUnfit) {
			return true
		}
		time.Sleep(time.Second)
	}
	return false
}

// isDisturbed reports whether there has been another fault since the calm moment. The majority then need not get anywhere in time.
func (a *absence) isDisturbed() bool {
	return slices.ContainsFunc(a.site.world.faults, func(f *faultPeriod) bool {
		return f != a.fault && (f.ended.IsZero() || f.ended.After(a.began))
	})
}

func (a *absence) writeUntil(m *machine, isOver *bool) {
	p := m.newProbe()
	defer p.process.kill()
	for !*isOver {
		for at, acknowledged := range p.produce(a.topic, -1) {
			a.topic.acknowledge(at, acknowledged)
		}
		time.Sleep(rand.N(300 * time.Millisecond))
	}
}

// awaitMajority checks that the partitions of an image get leaders without a broker, and that those serve all acknowledged records.
func (a *absence) awaitMajority(before *metadata.Image, away *machine) {
	w := a.site.world
	for deadline := time.Now().Add(majorityTime); !a.isDisturbed(); time.Sleep(500 * time.Millisecond) {
		err := a.checkLeaders(before, away)
		if err == nil {
			err = a.checkRecords()
		}
		if err == nil {
			w.count("blackouts after which a majority leads")
			return
		}
		if time.Now().After(deadline) && !a.isDisturbed() {
			w.fail("while %s is away: %v", away, err)
		}
	}
}

func (a *absence) checkLeaders(before *metadata.Image, away *machine) error {
	image := a.site.image()
	if image.IsAlive(away.id) {
		return errors.New("it is not fenced")
	}
	for t := range before.Topics() {
		for i := range t.Partitions {
			if p := image.Partition(protocol.TopicPartition{Topic: t.Name, Partition: int32(i)}); p != nil && p.Leader == metadata.NoLeader {
				return fmt.Errorf("%s-%d has no leader; its ISR is %v, and its lists are %+v", t.Name, i, p.ISR, p.Eligible)
			}
		}
	}
	return nil
}

func (a *absence) checkRecords() error {
	t, known := a.topic, maps.Clone(a.topic.log)
	for partition := range t.world.Partitions {
		p := a.site.brokers[0].newProbe()
		if !p.goToLeader(t.name, partition) {
			return fmt.Errorf("%s-%d has no leader", t.name, partition)
		}
		records, err := p.readAll(t.name, partition, t.end(partition))
		if err != nil {
			return fmt.Errorf("%s-%d at %s: %w", t.name, partition, p.broker, err)
		}
		for _, r := range records {
			t.observe(r)
			delete(known, positionOf(r))
		}
	}
	for at, lost := range known {
		t.world.fail("the majority has lost write %d at %s %v", lost.id, t.name, at)
	}
	return nil
}
