package controller

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
)

// replicaPlacer places replicas like KRaft's striped placer: round-robin over racks, and round-robin over the brokers within a
// rack. Unfenced brokers come before fenced ones, and the first replica, the preferred leader, is never on a fenced
// broker. Leaders are spread evenly over brokers and over racks. A broker that stops or is demoted counts as fenced. A
// broker that an operator has drained (see [metadata.DrainedBrokersKey]) gets no replicas, nor does one whose
// data directories are all cordoned.
type replicaPlacer struct {
	rng      *rand.Rand
	racks    []*placerRack
	offset   int // index of the rack that gets the next partition's first replica
	epoch    int // partitions placed since the last shuffle
	brokers  int
	unfenced int
	// These brokers are left out.
	drained, cordoned []int32
}

type placerRack struct {
	name             string
	fenced, unfenced placerList
}

// placerList returns each of its brokers at most once per partition placed (one value of replicaPlacer.epoch). For each partition
// it starts one broker later in the list.
type placerList struct {
	brokers              []int32
	index, offset, epoch int
}

func (l *placerList) next(epoch int) int32 {
	if len(l.brokers) == 0 {
		return metadata.NoLeader
	}
	if l.epoch != epoch {
		l.epoch, l.index = epoch, 0
		l.offset = (l.offset + 1) % len(l.brokers)
	}
	if l.index >= len(l.brokers) {
		return metadata.NoLeader
	}
	b := l.brokers[(l.index+l.offset)%len(l.brokers)]
	l.index++
	return b
}

func (l *placerList) shuffle(rng *rand.Rand) {
	rng.Shuffle(len(l.brokers), func(i, j int) { l.brokers[i], l.brokers[j] = l.brokers[j], l.brokers[i] })
}

func newPlacer(m *metadata.Image, rng *rand.Rand) *replicaPlacer {
	p := &replicaPlacer{rng: rng}
	byName := map[string]*placerRack{}
	drained := m.DrainedBrokers()
	for _, b := range m.Brokers() {
		if slices.Contains(drained, b.ID) {
			p.drained = append(p.drained, b.ID)
			continue
		}
		if m.IsCordoned(b) {
			p.cordoned = append(p.cordoned, b.ID)
			continue
		}
		rack := byName[b.Rack]
		if rack == nil {
			rack = &placerRack{name: b.Rack}
			byName[b.Rack] = rack
			p.racks = append(p.racks, rack)
		}
		p.brokers++
		if b.Fenced || b.InControlledShutdown || b.Demotion != nil {
			rack.fenced.brokers = append(rack.fenced.brokers, b.ID)
		} else {
			rack.unfenced.brokers = append(rack.unfenced.brokers, b.ID)
			p.unfenced++
		}
	}
	slices.SortFunc(p.racks, func(a, b *placerRack) int { return strings.Compare(a.name, b.name) })
	for _, rack := range p.racks {
		for _, list := range []*placerList{&rack.fenced, &rack.unfenced} {
			if len(list.brokers) > 0 {
				list.offset = rng.IntN(len(list.brokers))
			}
		}
	}
	if len(p.racks) > 0 {
		p.offset = rng.IntN(len(p.racks))
	}
	return p
}

// rejectionReason returns the reason why replicationFactor replicas cannot be placed, or "" if they can. A drained broker is treated
// as if it had already left. It is not used even if there are too few other brokers, because the operator could not remove
// it once it had replicas again. Apache Kafka treats a broker whose directories are all cordoned in the same way.
func (p *replicaPlacer) rejectionReason(replicationFactor int) string {
	switch {
	case replicationFactor <= 0:
		return fmt.Sprintf("Invalid replication factor %d: the replication factor must be positive.", replicationFactor)
	case len(p.cordoned) > 0 && (p.unfenced == 0 || replicationFactor > p.brokers):
		return fmt.Sprintf("The target replication factor of %d cannot be reached because only %d broker(s) can get replicas, of which %d are not fenced. "+
			"The brokers %v have all their log directories cordoned (%s).", replicationFactor, p.brokers, p.unfenced, p.cordoned, metadata.CordonedDirsKey)
	case p.unfenced == 0 && len(p.drained) > 0:
		return "All brokers are currently fenced or drained" + p.drainedHint()
	case p.unfenced == 0:
		return "All brokers are currently fenced."
	case replicationFactor > p.brokers && len(p.drained) > 0:
		return fmt.Sprintf("The target replication factor of %d cannot be reached because only %d broker(s) are registered that are not drained%s",
			replicationFactor, p.brokers, p.drainedHint())
	case replicationFactor > p.brokers:
		return fmt.Sprintf("The target replication factor of %d cannot be reached because only %d broker(s) are registered.",
			replicationFactor, p.brokers)
	}
	return ""
}

// drainedHint returns the end of an error message. It lists the drained brokers and the command that undrains them.
func (p *replicaPlacer) drainedHint() string {
	ids := make([]string, len(p.drained))
	for i, id := range p.drained {
		ids[i] = strconv.Itoa(int(id))
	}
	return fmt.Sprintf(" (drained: %s). \"%s\" gives drained brokers replicas again.", strings.Join(ids, ","), metadata.UndrainCommand)
}

// place returns the replicas for one new partition. The caller must have validated replicationFactor with the check
// method.
func (p *replicaPlacer) place(replicationFactor int) []int32 {
	// After as many partitions as there are unfenced brokers, shuffle, so that the same replica sets do not repeat. With
	// one broker there is nothing to shuffle.
	if p.epoch == p.unfenced && p.unfenced > 1 {
		p.rng.Shuffle(len(p.racks), func(i, j int) { p.racks[i], p.racks[j] = p.racks[j], p.racks[i] })
		for _, rack := range p.racks {
			rack.fenced.shuffle(p.rng)
			rack.unfenced.shuffle(p.rng)
		}
		p.epoch = 0
	}
	if p.offset == len(p.racks) {
		p.offset = 0
	}
	replicas := make([]int32, 0, replicationFactor)
	first := p.offset
	for {
		if b := p.racks[first].unfenced.next(p.epoch); b >= 0 {
			replicas = append(replicas, b)
			break
		}
		first = (first + 1) % len(p.racks)
	}
	for rack := p.offset; len(replicas) < replicationFactor; rack = (rack + 1) % len(p.racks) {
		if rack == first {
			first = -1 // this rack has its first replica already; skip it once
			continue
		}
		b := p.racks[rack].unfenced.next(p.epoch)
		if b < 0 {
			b = p.racks[rack].fenced.next(p.epoch)
		}
		if b >= 0 {
			replicas = append(replicas, b)
		}
	}
	p.epoch++
	p.offset++
	return replicas
}
