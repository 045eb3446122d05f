//go:build nodesim

package history

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func runClassicGroup(w *world)  { runGroup(w, "classic", false) }
func runConsumerGroup(w *world) { runGroup(w, "consumers", true) }

// runGroup: members that commit after each poll skip no record, and get none again that the group has committed.
func runGroup(w *world, name string, hasServerAssignor bool) {
	t := w.east.createTopic(name)
	g := t.newGroup(hasServerAssignor)
	for i := range oneOf(2, 3) {
		w.startApplication(fmt.Sprint(name, "-", i+1), func(p *process) {
			g.consume(p, func() bool { return !w.hasFaults() || !oneIn(30) })
		})
	}
	w.await("the group "+name, all(t.startWriter(writer{}).checkDone, g.checkHasAll))
	t.audit()
}

func memberOptions(group string, t *topic, hasServerAssignor bool) []kgo.Opt {
	options := []kgo.Opt{kgo.ConsumerGroup(group), kgo.ConsumeTopics(t.name), kgo.SessionTimeout(sessionTimeout), kgo.RebalanceTimeout(sessionTimeout)}
	if hasServerAssignor {
		return append(options, kgo.ServerSideBalancer())
	}
	return append(options, kgo.Balancers(oneOf(kgo.CooperativeStickyBalancer(), kgo.RangeBalancer())))
}

// group is the model of a consumer group. It has the name of its topic.
type group struct {
	*topic
	options   []kgo.Opt
	processed map[position]bool
	committed map[int32]int64 // the last commit that was acknowledged
	// doubtful are the commits of which a request got no response. It may take effect after a later commit.
	doubtful map[position]bool
	rewinds  []position // commits of a member with a new id that moved the group back; no later commit need follow
}

func (t *topic) newGroup(hasServerAssignor bool) *group {
	return &group{topic: t, options: memberOptions(t.name, t, hasServerAssignor), processed: map[position]bool{}, committed: map[int32]int64{},
		doubtful: map[position]bool{}}
}

// member is one client of a group.
type member struct {
	*group
	process *process
	next    map[int32]kgo.EpochOffset // what it has to commit
	floor   map[int32]int64           // group.committed when it got its last partitions
	began   map[int32]int64           // the offset at which it began each partition
	beganAs map[int32]string          // its member id then
	breaks  int                       // connections that have ended

	lacksTopic bool // the coordinator has not known the topic's id
}

// OnBrokerDisconnect implements kgo.HookBrokerDisconnect.
func (m *member) OnBrokerDisconnect(kgo.BrokerMetadata, net.Conn) { m.breaks++ }

// consume is a member until goesOn returns false. It then leaves the group.
func (g *group) consume(p *process, goesOn func() bool) {
	for !g.consumeWithOneClient(p, goesOn) {
		g.world.count("restarts for an unknown topic id")
	}
}

// consumeWithOneClient returns false if the coordinator has not known a new topic for three seconds. franz-go then gives up its partitions.
func (g *group) consumeWithOneClient(p *process, goesOn func() bool) bool {
	m := &member{group: g, process: p, next: map[int32]kgo.EpochOffset{}, began: map[int32]int64{}, beganAs: map[int32]string{}}
	forget := func(_ context.Context, _ *kgo.Client, lost map[string][]int32) {
		for _, partition := range lost[g.name] {
			delete(m.next, partition)
		}
	}
	c := g.site.newClient(p, append([]kgo.Opt{kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { m.floor = maps.Clone(g.committed) }),
		kgo.OnOffsetsFetched(m.checkStart), kgo.OnPartitionsRevoked(forget), kgo.OnPartitionsLost(forget), kgo.WithHooks(m)}, g.options...)...)
	defer c.Close()
	for !m.lacksTopic && goesOn() {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		for _, r := range c.PollFetches(ctx).Records() {
			g.observe(r)
			g.processed[positionOf(r)] = true
			m.next[r.Partition] = kgo.EpochOffset{Epoch: r.LeaderEpoch, Offset: r.Offset + 1}
		}
		cancel()
		think()
		if len(m.next) > 0 {
			m.commit(c)
		}
		c.AllowRebalance()
	}
	return !m.lacksTopic
}

// checkStart checks the offsets at which the member begins its new partitions.
func (m *member) checkStart(_ context.Context, c *kgo.Client, resp *kmsg.OffsetFetchResponse) error {
	for _, t := range resp.Groups[0].Topics {
		for _, got := range t.Partitions {
			m.lacksTopic = m.lacksTopic || got.ErrorCode == kerr.UnknownTopicID.Code
			if got.ErrorCode != 0 {
				continue
			}
			at := position{got.Partition, max(0, got.Offset)}
			m.world.note("%s begins at %v", m.process.name, at)
			m.world.count("assignments")
			if at.offset < m.floor[at.partition] && !m.doubtful[at] {
				m.world.fail("%s begins at %v, although the group had committed %d", m.process.name, at, m.floor[at.partition])
			}
			m.began[at.partition] = at.offset
			m.beganAs[at.partition], _ = c.GroupMetadata()
		}
	}
	return nil
}

// commit also checks that a former owner of a partition cannot set the group back.
func (m *member) commit(c *kgo.Client) {
	before, asked, breaks := maps.Clone(m.committed), maps.Clone(m.next), m.breaks
	wasDoubtful := map[int32]bool{}
	for partition, next := range asked {
		at := position{partition, next.Offset}
		wasDoubtful[partition], m.doubtful[at] = m.doubtful[at], true
	}
	offsets := map[string]map[int32]kgo.EpochOffset{m.name: asked}
	c.CommitOffsetsSync(context.Background(), offsets, func(_ *kgo.Client, req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
		if err != nil || len(resp.Topics) == 0 {
			return
		}
		for _, got := range resp.Topics[0].Partitions {
			at := position{got.Partition, asked[got.Partition].Offset}
			m.world.note("%s commits %v: error %d", m.process.name, at, got.ErrorCode)
			m.doubtful[at] = wasDoubtful[at.partition] || m.breaks > breaks
			if got.ErrorCode != 0 {
				continue
			}
			// franz-go can keep its partitions when it joins under a new id, and a classic group does not know who owns which.
			hasRejoined := req.MemberID != m.beganAs[at.partition]
			m.doubtful[at] = m.doubtful[at] || hasRejoined
			if at.offset < before[at.partition] && !hasRejoined && !m.doubtful[position{at.partition, m.began[at.partition]}] {
				m.world.fail("%s commits %v, although the group had committed %d", m.process.name, at, before[at.partition])
			}
			if at.offset < max(before[at.partition], m.committed[at.partition]) && hasRejoined { // the owner may have committed meanwhile
				m.rewinds = append(m.rewinds, at)
			}
			m.committed[at.partition] = at.offset
			delete(m.next, at.partition)
		}
	})
}

// checkHasAll returns nil if the group has processed all records, and the coordinator has their offsets.
func (g *group) checkHasAll() error {
	for at := range g.log {
		if !g.processed[at] {
			return fmt.Errorf("the group %s has not got %v", g.name, at)
		}
	}
	offsets, err := g.fetchOffsets(g.site)
	for partition, offset := range offsets {
		if end := g.end(int32(partition)); offset < end && !slices.Contains(g.rewinds, position{int32(partition), offset}) {
			return fmt.Errorf("the group %s has committed %d of %d in partition %d", g.name, offset, end, partition)
		}
	}
	return err
}

func (g *group) fetchOffsets(s *site) ([]int64, error) {
	for _, m := range s.brokers {
		p := m.newProbe()
		offsets, ok := p.fetchOffsets(g.name, g.name)
		p.process.kill()
		if ok {
			return offsets, nil
		}
	}
	return nil, fmt.Errorf("no broker of %s gives the offsets of %s", s.name, g.name)
}

// work runs a writer and one member for a time, and returns when both have stopped. Records may be left for the next member.
func (g *group) work(d time.Duration, isTransactional bool) {
	end := time.Now().Add(d)
	goesOn := func() bool { return time.Now().Before(end) && g.world.hasFaults() }
	wr := g.startWriter(writer{goesOn: goesOn, isTransactional: isTransactional})
	problem := fmt.Errorf("the member of %s has not left", g.name)
	g.world.startClient("member-of-"+g.name, func(p *process) {
		g.consume(p, goesOn)
		problem = nil
	})
	g.world.await("the work on "+g.name, all(wr.checkDone, func() error { return problem }))
}

// finish runs a writer and one member until the faults have ended and the group has all records, and audits the topic.
func (g *group) finish(isTransactional bool) {
	g.world.startClient("member-of-"+g.name, func(p *process) { g.consume(p, func() bool { return true }) })
	g.world.await("the last work on "+g.name, all(g.startWriter(writer{isTransactional: isTransactional}).checkDone, g.checkHasAll))
	g.audit()
}
