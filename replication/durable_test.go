package replication

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func durableSettings(d log.Durability) func(string) TopicSettings {
	config := log.DefaultConfig()
	config.Durable = d
	return func(string) TopicSettings { return TopicSettings{Log: config, MinInSyncReplicas: 1} }
}

// barnabas.durable decides which acknowledgements wait for the disk of the leader.
func TestAcknowledgedRecordsAreOnDiskOrOnAnotherReplica(t *testing.T) {
	for _, tt := range []struct {
		name    string
		durable log.Durability
		isr     []int32
		want    bool
	}{
		{"off, alone", log.DurableOff, []int32{1}, false},
		{"auto, alone", log.DurableAuto, []int32{1}, true},
		{"auto, with a follower in sync", log.DurableAuto, []int32{1, 2}, false},
		{"on, alone", log.DurableOn, []int32{1}, true},
		{"on, with a follower in sync", log.DurableOn, []int32{1, 2}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := testManager(t, 1)
			m.Apply([]Command{command(1, 1, 0, 0, tt.isr...)}, durableSettings(tt.durable))
			p := m.Get(testTopic.Topic, 0)
			info := appendTo(t, p, "a record")
			ack := Acknowledgement{LeaderEpoch: info.LeaderEpoch, Offset: info.LastOffset + 1}
			if p.CanAcknowledge(ack) == tt.want {
				t.Errorf("acknowledged at once: %v", !tt.want)
			}
			acknowledged := false
			p.When(ack, func(err error) { acknowledged = err == nil })
			l, err := p.Log()
			if err != nil || !acknowledged {
				t.Fatalf("acknowledged: %v, %v", acknowledged, err)
			}
			if synced := l.DurableOffset() == 1; synced != tt.want {
				t.Errorf("on the disk: %v", synced)
			}
		})
	}
}

// With auto, records are acknowledged while they are in the memory of two brokers. When one of the two leaves, the other one syncs them.
func TestLastReplicaInSyncSyncsWhatWasAcknowledged(t *testing.T) {
	m := testManager(t, 1)
	settings := durableSettings(log.DurableAuto)
	m.Apply([]Command{command(1, 1, 0, 0, 1, 2)}, settings)
	p := m.Get(testTopic.Topic, 0)
	appendTo(t, p, "a record")
	l, err := p.Log()
	if err != nil || l.DurableOffset() != 0 {
		t.Fatalf("durable below %d, %v", l.DurableOffset(), err)
	}
	m.Apply([]Command{command(1, 1, 0, 1, 1)}, settings)
	if l.DurableOffset() != 1 {
		t.Errorf("durable below %d", l.DurableOffset())
	}
}

// Records that were acknowledged without a sync are synced as soon as the role or the settings would require it.
func TestEarlierRecordsAreSyncedWhenTheRuleBeginsToApply(t *testing.T) {
	auto, off := durableSettings(log.DurableAuto), durableSettings(log.DurableOff)
	for _, tt := range []struct {
		name   string
		change func(*Manager)
	}{
		{"auto is turned on", func(m *Manager) { m.Configure(auto) }},
		{"on is turned on", func(m *Manager) { m.Configure(durableSettings(log.DurableOn)) }},
		{"an unclean election makes it the only replica in sync", func(m *Manager) {
			m.Apply([]Command{command(2, 1, 1, 1, 2)}, off)
			m.Get(testTopic.Topic, 0).log.Load().SetConfig(auto("").Log)
			m.Apply([]Command{command(1, 1, 2, 2, 1)}, auto)
		}},
	} {
		m := testManager(t, 1)
		m.Apply([]Command{command(1, 1, 0, 0, 1)}, off)
		p := m.Get(testTopic.Topic, 0)
		appendTo(t, p, "a record")
		tt.change(m)
		if synced := p.log.Load().DurableOffset(); synced != 1 {
			t.Errorf("%s: durable below %d", tt.name, synced)
		}
	}
}

// watchedConnection sees the requests of a follower.
type watchedConnection struct {
	LeaderConnection
	fetch func(*kmsg.FetchRequest)
}

func (c watchedConnection) Fetch(ctx context.Context, r *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	c.fetch(r)
	return c.LeaderConnection.Fetch(ctx, r)
}

// A fetch reports to the leader what the follower has, and the leader acknowledges that. So with barnabas.durable=on it must be on the disk before.
// With auto, the same holds for a follower outside the ISR, because the fetch may let it join and replace the other replicas.
func TestDurableFollowerNamesOnlySyncedOffsets(t *testing.T) {
	t.Run("on", func(t *testing.T) { checkFollowerNamesOnlySyncedOffsets(t, log.DurableOn, metadata.ReplicaMirror{}) })
	t.Run("auto", func(t *testing.T) { checkFollowerNamesOnlySyncedOffsets(t, log.DurableAuto, metadata.ReplicaMirror{}) })
	t.Run("a mirror stops", func(t *testing.T) {
		checkFollowerNamesOnlySyncedOffsets(t, log.DurableOff, metadata.ReplicaMirror{State: metadata.MirrorSwitching})
	})
}

func checkFollowerNamesOnlySyncedOffsets(t *testing.T, durable log.Durability, mirror metadata.ReplicaMirror) {
	leads := testManager(t, 1)
	leads.opts.IsEligible = func(int32, int64) bool { return false } // it stays alone in sync
	p := mustApply(t, leads, command(1, 1, 0, 0, 1))
	appendTo(t, p, "a record")
	c := &testCluster{t: t, rand: rand.New(rand.NewPCG(1, 1)), alive: [4]bool{false, true, true, false}}
	c.brokers[1] = &testBroker{manager: leads}
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 2}) // syncs in the background
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(context.Background())
	named := make(chan int64, 1000)
	follows := NewManager(Options{BrokerID: 2, Logs: logs, FetchMaxWait: time.Millisecond, Connect: func(context.Context, int32) (LeaderConnection, error) {
		return watchedConnection{&testConnection{cluster: c, from: 2, to: 1}, func(r *kmsg.FetchRequest) {
			for _, topic := range r.Topics {
				for _, asked := range topic.Partitions {
					if l := logs.Get(testTopic); l == nil || asked.FetchOffset > l.DurableOffset() {
						t.Errorf("the follower names offset %d before it has synced it", asked.FetchOffset)
					}
					named <- asked.FetchOffset
				}
			}
		}}, nil
	}})
	defer follows.Close()
	follow := command(1, 2, 0, 0, 1)
	follow.Mirror = mirror
	follows.Apply([]Command{follow}, durableSettings(durable))
	deadline := time.After(time.Minute)
	for sent := int64(1); sent < 30; {
		select {
		case offset := <-named:
			if offset == sent {
				appendTo(t, p, "another record")
				sent++
			}
		case <-deadline:
			t.Fatalf("the follower does not get beyond %d records", sent)
		}
	}
}

// A fetch of an earlier leader epoch has raised the high watermark, but proves no sync.
func TestFollowersConfirmAnOffsetInEachLeaderEpoch(t *testing.T) {
	m := testManager(t, 1)
	for epoch := range int32(2) {
		p := mustApply(t, m, command(1, 1, epoch, epoch, 1, 2))
		if epoch == 0 {
			appendTo(t, p, "a record")
		}
		before := p.FollowersHaveFetched(epoch, 1)
		p.stepLeader(epoch, event{kind: fetched, broker: 2, brokerEpoch: -1, offset: 1}, 0)
		if after := p.FollowersHaveFetched(epoch, 1); before || !after || p.FollowersHaveFetched(epoch-1, 1) {
			t.Errorf("epoch %d: %v before the fetch, %v after it", epoch, before, after)
		}
	}
}
