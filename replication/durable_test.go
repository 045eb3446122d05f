package replication

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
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
			if !p.CanAcknowledge(ack) { // without a background, the append has run the sync that it began
				t.Error("not acknowledged at once")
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

// heldSyncs is a disk on which the syncs of records wait for the test. A sync ends with the error that it receives.
type heldSyncs struct {
	*crashfs.Faulty
	isHolding atomic.Bool
	result    chan error
}

// leadWithHeldSyncs returns a partition with barnabas.durable=on that broker 1 leads. It must be called in a bubble of synctest.
func leadWithHeldSyncs(t *testing.T, isr ...int32) (*Partition, *log.Log, *heldSyncs) {
	disk := &heldSyncs{result: make(chan error)}
	disk.Faulty = crashfs.WithFaults(crashfs.New(crashfs.PerDirectory), func(op crashfs.Op) error {
		if op.Kind == crashfs.Sync && disk.isHolding.Load() {
			return <-disk.result
		}
		return nil
	})
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{"/d"}, NodeID: 1, FS: disk})
	if err != nil {
		t.Fatal(err)
	}
	m := NewManager(Options{BrokerID: 1, Logs: logs, NoBackground: true})
	t.Cleanup(func() {
		m.Close()
		logs.Close(context.Background())
	})
	m.Apply([]Command{command(1, 1, 0, 0, isr...)}, durableSettings(log.DurableOn))
	p := m.Get(testTopic.Topic, 0)
	appendTo(t, p, "this record creates the journal")
	synctest.Wait()
	disk.isHolding.Store(true)
	return p, p.log.Load(), disk
}

// No writer waits for a record with acks=0. It is synced all the same, and no consumer gets it before that.
func TestConsumersReadOnlySyncedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, l, disk := leadWithHeldSyncs(t, 1)
		var isWoken atomic.Bool
		Wait([]*Partition{p}, log.UpToHighWatermark, 1, func() { isWoken.Store(true) })
		appendTo(t, p, "a record")
		synctest.Wait()
		if l.HighWatermark() != 1 || isWoken.Load() {
			t.Errorf("before the sync: high watermark %d, consumer woken: %v", l.HighWatermark(), isWoken.Load())
		}
		disk.isHolding.Store(false)
		close(disk.result)
		synctest.Wait()
		if l.HighWatermark() != 2 || !isWoken.Load() {
			t.Errorf("after the sync: high watermark %d, consumer woken: %v", l.HighWatermark(), isWoken.Load())
		}
	})
}

// The leader's sync does not wait for the followers, nor they for it. The commit needs both.
func TestLeaderSyncsWhileFollowersCopy(t *testing.T) {
	for _, isFollowerFirst := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p, l, disk := leadWithHeldSyncs(t, 1, 2)
			info := appendTo(t, p, "a record")
			ack := Acknowledgement{LeaderEpoch: info.LeaderEpoch, Offset: info.LastOffset + 1, Replicated: true}
			var isAcknowledged atomic.Bool
			p.When(ack, func(err error) { isAcknowledged.Store(err == nil) })
			steps := []func(){
				func() {
					disk.isHolding.Store(false)
					close(disk.result)
				},
				func() { p.stepLeader(0, event{kind: fetched, broker: 2, brokerEpoch: -1, offset: ack.Offset}, 0) },
			}
			if isFollowerFirst {
				slices.Reverse(steps)
			}
			synctest.Wait()
			steps[0]()
			synctest.Wait()
			if isAcknowledged.Load() || l.HighWatermark() >= ack.Offset || (l.DurableOffset() == ack.Offset) == isFollowerFirst {
				t.Errorf("follower first: %v; acknowledged: %v, high watermark %d, durable below %d",
					isFollowerFirst, isAcknowledged.Load(), l.HighWatermark(), l.DurableOffset())
			}
			if p.AwaitsOnlyOwnSync(ack) != isFollowerFirst {
				t.Errorf("follower first: %v; AwaitsOnlyOwnSync says the opposite", isFollowerFirst)
			}
			steps[1]()
			synctest.Wait()
			if !isAcknowledged.Load() || l.HighWatermark() != ack.Offset {
				t.Errorf("follower first: %v; acknowledged: %v, high watermark %d", isFollowerFirst, isAcknowledged.Load(), l.HighWatermark())
			}
		})
	}
}

// If the leader's sync fails, the high watermark never reaches the records. Their writers get the error at once.
func TestFailedSyncEndsTheWaitForReplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _, disk := leadWithHeldSyncs(t, 1)
		info := appendTo(t, p, "a record")
		result := make(chan error, 1)
		p.When(Acknowledgement{LeaderEpoch: info.LeaderEpoch, Offset: info.LastOffset + 1, Replicated: true}, func(err error) { result <- err })
		disk.result <- syscall.EIO // of the journal
		for len(result) == 0 {     // then of the log's own file
			select {
			case disk.result <- syscall.EIO:
				synctest.Wait()
			case <-time.After(time.Millisecond):
				t.Fatal("the writer still waits")
			}
		}
		if err := <-result; !errors.Is(err, protocol.ErrKafkaStorageError) {
			t.Errorf("the writer gets %v", err)
		}
	})
}
