package replication

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

var testTopic = protocol.TopicPartition{Topic: "t"}

// testManager returns a manager of broker 1 with logs of its own.
func testManager(t testing.TB, brokerID int32) *Manager {
	t.Helper()
	logs, err := log.OpenManager(context.Background(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: brokerID, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	m := NewManager(Options{BrokerID: brokerID, Logs: logs})
	t.Cleanup(func() {
		m.Close()
		logs.Close(context.Background())
	})
	return m
}

// What a power cut has left of a topic's id can belong to a deleted topic of the same name. The leader has the records of a replica that
// is not in sync, so it begins anew, unless the checkpoint has its id. One that is in sync may be the last.
func TestReplicaWithUnreadableTopicIDBeginsAnew(t *testing.T) {
	for _, tt := range []struct {
		name     string
		isr      []int32
		isListed bool
		want     int64
	}{{"not in sync", []int32{2, 3}, false, 0}, {"in sync", []int32{1}, false, 1}, {"not in sync, but listed", []int32{2, 3}, true, 1}} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			open := func() (*Manager, *log.Manager) {
				logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{dir}, NodeID: 1, NoBackground: true})
				if err != nil {
					t.Fatal(err)
				}
				return NewManager(Options{BrokerID: 1, Logs: logs}), logs
			}
			m, logs := open()
			appendTo(t, mustApply(t, m, command(1, 1, 0, 0, 1)), "a")
			m.Close()
			logs.Close(t.Context())
			if err := os.WriteFile(filepath.Join(dir, "t-0", log.PartitionMetadataName), []byte("version: 0\ntopic_id: AQAA"), 0o644); err != nil {
				t.Fatal(err)
			}
			if !tt.isListed {
				os.Remove(filepath.Join(dir, log.RecoveryPointCheckpointName))
			}
			m, logs = open()
			defer logs.Close(t.Context())
			defer m.Close()
			again := command(2, 1, 1, 1, tt.isr...)
			again.IsNew = false
			l, err := mustApply(t, m, again).Log()
			if err != nil {
				t.Fatal(err)
			}
			if end := l.LogEndOffset(); end != tt.want {
				t.Errorf("the log ends at %d, want %d", end, tt.want)
			}
			if id := l.TopicID(); id != again.TopicID {
				t.Errorf("topic id %v", id)
			}
			if kept, _ := filepath.Glob(filepath.Join(dir, "*-stray", "*.log")); len(kept) != 1-int(tt.want) {
				t.Errorf("segments set aside: %v", kept)
			}
		})
	}
}

func testSettings(string) TopicSettings {
	return TopicSettings{Log: log.DefaultConfig(), MinInSyncReplicas: 1}
}

// command is a role of the test topic on replicas 1, 2 and 3.
func command(leader, brokerID, leaderEpoch, partitionEpoch int32, isr ...int32) Command {
	c := Command{
		TopicPartition: testTopic, TopicID: protocol.UUID{1}, Action: BecomeFollower, Leader: leader, LeaderEpoch: leaderEpoch,
		PartitionEpoch: partitionEpoch, Replicas: []int32{1, 2, 3}, ISR: isr, IsNew: true,
	}
	if leader == brokerID {
		c.Action = BecomeLeader
	}
	return c
}

func mustApply(t testing.TB, m *Manager, commands ...Command) *Partition {
	t.Helper()
	if errs := m.Apply(commands, testSettings); errs != nil {
		t.Fatal(errs)
	}
	return m.Get(testTopic.Topic, testTopic.Partition)
}

func testBatch(t testing.TB, value string) []byte {
	t.Helper()
	b, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1}, protocol.Record{Timestamp: 1, Value: []byte(value)})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func appendTo(t testing.TB, p *Partition, value string) log.AppendInfo {
	t.Helper()
	info, err := p.Append(testBatch(t, value), -1, log.AppendOptions{LeaderEpoch: -1, RequestVersion: 9})
	if err != nil {
		t.Fatal(err)
	}
	return info
}

// The leader epochs of batches never go back, and nothing is appended after the leadership
// has ended.
func TestAppendsExcludeRoleChanges(t *testing.T) {
	m := testManager(t, 1)
	p := mustApply(t, m, command(1, 1, 0, 0, 1))
	record := testBatch(t, "a record")
	stop := make(chan struct{})
	var appending sync.WaitGroup
	for range 4 {
		appending.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					p.Append(bytes.Clone(record), 1, log.AppendOptions{LeaderEpoch: -1, RequestVersion: 9})
				}
			}
		})
	}
	l, err := p.Log()
	if err != nil {
		t.Fatal(err)
	}
	late := 0
	for epoch := int32(1); epoch < 1000; epoch += 2 {
		mustApply(t, m, command(2, 1, epoch, epoch, 2))
		end := l.LogEndOffset()
		for range 200 {
			if l.LogEndOffset() != end {
				late++
				break
			}
		}
		mustApply(t, m, command(1, 1, epoch+1, epoch+1, 1))
	}
	close(stop)
	appending.Wait()
	if late > 0 {
		t.Errorf("the log of a follower grew by a client's records %d times", late)
	}
	last := int32(-1)
	for _, b := range batches(t, l) {
		if b.LeaderEpoch < last {
			t.Fatalf("the batch at offset %d has leader epoch %d, the one before it %d", b.BaseOffset, b.LeaderEpoch, last)
		}
		last = b.LeaderEpoch
	}
}

// batches returns the headers of all batches in a log.
func batches(t testing.TB, l *log.Log) []protocol.RecordBatch {
	t.Helper()
	var all []protocol.RecordBatch
	for next := l.LocalStartOffset(); next < l.LogEndOffset(); {
		data, err := l.ReadLocal(next, 1<<20, log.UpToLogEnd, true)
		if err != nil {
			t.Fatal(err)
		}
		b, err := data.Region.AppendStored(nil)
		data.Region.Release()
		if err != nil {
			t.Fatal(err)
		}
		for len(b) > 0 {
			h, err := protocol.ParseRecordBatch(b)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, h)
			b = b[h.Size():]
		}
		next = data.NextOffset
	}
	return all
}

func TestWaitingWriterFailsWhenLeadershipEnds(t *testing.T) {
	m := testManager(t, 1)
	p := mustApply(t, m, command(1, 1, 0, 0, 1, 2))
	info := appendTo(t, p, "v")
	ack := Acknowledgement{LeaderEpoch: info.LeaderEpoch, Offset: info.LastOffset + 1, Replicated: true}
	reported := make(chan error, 2)
	p.When(ack, func(err error) { reported <- err })
	mustApply(t, m, command(2, 1, 1, 1, 2))
	p.When(ack, func(err error) { reported <- err }) // this one comes after the end
	for range 2 {
		select {
		case err := <-reported:
			if !errors.Is(err, protocol.ErrNotLeaderOrFollower) {
				t.Errorf("got %v", err)
			}
		default:
			t.Fatal("the leadership has ended, and a writer waits on")
		}
	}
	// The same offset, reached in a later epoch, says nothing of the record that was there.
	mustApply(t, m, command(1, 1, 2, 2, 1))
	if p.CanAcknowledge(ack) {
		t.Error("a record of an earlier leadership is acknowledged")
	}
}

func TestLeadershipEndsWhereAnotherBrokerMayHaveLed(t *testing.T) {
	m := testManager(t, 1)
	for _, step := range []struct {
		leader, epoch int32
		since         []int32 // the epochs since which broker 1 then leads
	}{{1, 0, []int32{0}}, {1, 1, []int32{0, 1}}, {1, 3, []int32{3}}, {2, 4, nil}, {1, 5, []int32{5}}} {
		p := mustApply(t, m, command(step.leader, 1, step.epoch, step.epoch, 1, 2))
		for epoch := range int32(7) {
			want := slices.Contains(step.since, epoch)
			if _, err := p.LeaderSince(epoch); p.LeadsSince(epoch) != want || (err == nil) != want {
				t.Errorf("in epoch %d, asked for epoch %d: LeadsSince is %t, and LeaderSince returns %v", step.epoch, epoch, !want, err)
			}
		}
	}
}

func TestManagerRejectsOldCommands(t *testing.T) {
	m := testManager(t, 1)
	first := command(1, 1, 5, 5, 1)
	first.ControllerEpoch = 3
	p := mustApply(t, m, first)
	oldController, oldLeader := command(2, 1, 6, 6, 2), command(2, 1, 4, 6, 2)
	oldController.ControllerEpoch, oldLeader.ControllerEpoch = 2, 3
	errs := m.Apply([]Command{oldController, oldLeader}, testSettings)
	if len(errs) != 2 || errs[0] != protocol.ErrStaleControllerEpoch || errs[1] != protocol.ErrFencedLeaderEpoch {
		t.Errorf("errors %v", errs)
	}
	oldState := command(1, 1, 5, 4, 1, 2, 3)
	oldState.ControllerEpoch = 3
	mustApply(t, m, oldState)
	if r := p.Role(); r.Leader != 1 || r.LeaderEpoch != 5 || len(r.ISR) != 1 {
		t.Errorf("role %+v", r)
	}
}

func TestManagerStopsAndDeletes(t *testing.T) {
	m := testManager(t, 1)
	appendTo(t, mustApply(t, m, command(1, 1, 0, 0, 1)), "kept")
	stop := command(1, 1, -1, 0)
	stop.Action = Stop
	if p := mustApply(t, m, stop); p != nil {
		t.Fatal("a stopped partition is found")
	}
	p := mustApply(t, m, command(1, 1, 1, 1, 1))
	if l, err := p.Log(); err != nil || l.LogEndOffset() != 1 {
		t.Fatalf("the log did not survive: %v", err)
	}
	stop.Action, stop.TopicDeleted = StopAndDelete, true
	mustApply(t, m, stop)
	if _, err := p.Log(); !errors.Is(err, protocol.ErrUnknownTopicOrPartition) {
		t.Errorf("a deleted partition returns %v", err)
	}
	if m.opts.Logs.Get(testTopic) != nil || m.GetByID(protocol.UUID{1}, 0) != nil {
		t.Error("the log or the topic id is still there")
	}
}

// Topics of a cluster that was made by an old version have no id; an upgrade gives them one.
func TestManagerHostsTopicsWithoutID(t *testing.T) {
	m := testManager(t, 1)
	c := command(1, 1, 0, 0, 1)
	c.TopicID = protocol.UUID{}
	appendTo(t, mustApply(t, m, c), "kept")
	p := mustApply(t, m, command(1, 1, 1, 1, 1))
	l, err := p.Log()
	if err != nil {
		t.Fatal(err)
	}
	if l.LogEndOffset() != 1 || l.TopicID() != (protocol.UUID{1}) || m.GetByID(protocol.UUID{1}, 0) != p {
		t.Errorf("log end offset %d, topic id %v", l.LogEndOffset(), l.TopicID())
	}
}

// Followers cannot fetch from a log that has failed. They must stay in the ISR, or none of them could lead in its place.
func TestLeaderWhoseLogFailedKeepsItsFollowersInTheISR(t *testing.T) {
	for _, isLate := range []bool{false, true} { // the log fails after the leader has made up its mind
		logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir(), t.TempDir()}, NodeID: 1, NoBackground: true})
		if err != nil {
			t.Fatal(err)
		}
		defer logs.Close(context.Background())
		now := start
		m := NewManager(Options{BrokerID: 1, Logs: logs, NoBackground: true, Now: func() time.Time { return now }})
		defer m.Close()
		p := mustApply(t, m, command(1, 1, 0, 0, 1, 2, 3))
		appendTo(t, p, "a")
		l, err := p.Log()
		if err != nil {
			t.Fatal(err)
		}
		now = now.Add(time.Minute)
		if isLate {
			m.RunTick()
		}
		logs.FailDir(l.DataDir(), syscall.EIO)
		m.RunTick()
		if r := m.NextISRRequest(); r != nil {
			t.Errorf("the leader asks for %+v", r.Partitions)
		}
		if failed := slices.Collect(m.Failed()); !slices.Equal(failed, []*Partition{p}) {
			t.Errorf("%d partitions have failed", len(failed))
		}
	}
}

func TestHandOverWaitsForTheFollowers(t *testing.T) {
	m := testManager(t, 1)
	p := mustApply(t, m, command(1, 1, 0, 0, 1, 2))
	appendTo(t, p, "v")
	over, cancel := context.WithCancel(context.Background())
	cancel()
	if behind := m.PrepareHandOver(over); len(behind) != 1 {
		t.Errorf("%v are behind", behind)
	}
	if _, err := p.Append(testBatch(t, "late"), 1, log.AppendOptions{LeaderEpoch: -1, RequestVersion: 9}); !errors.Is(err, protocol.ErrNotLeaderOrFollower) {
		t.Errorf("a record is taken while the leadership moves: %v", err)
	}
	if err := p.NoteFetch(0, FollowerFetch{Broker: 2, BrokerEpoch: 5, Offset: 1}); err != nil {
		t.Fatal(err)
	}
	if behind := m.PrepareHandOver(context.Background()); len(behind) != 0 {
		t.Errorf("%v are behind", behind)
	}
	mustApply(t, m, command(1, 1, 1, 1, 1, 2))
	appendTo(t, p, "in the next leader epoch")
}

func TestHandOverDoesNotWaitForABlockedAppend(t *testing.T) {
	m := testManager(t, 1)
	p := mustApply(t, m, command(1, 1, 0, 0, 1, 2))
	p.gate.RLock() // as an append to a hanging disk holds it
	defer p.gate.RUnlock()
	over, cancel := context.WithCancel(context.Background())
	cancel()
	if behind := m.PrepareHandOver(over); len(behind) != 1 {
		t.Errorf("%v are behind", behind)
	}
	if _, err := p.Append(testBatch(t, "late"), 1, log.AppendOptions{LeaderEpoch: -1, RequestVersion: 9}); !errors.Is(err, protocol.ErrNotLeaderOrFollower) {
		t.Errorf("an append behind the blocked one: %v", err)
	}
}

func TestOutdatedReplicaServesNothing(t *testing.T) {
	m := testManager(t, 1)
	p := mustApply(t, m, command(1, 1, 0, 0, 1, 2))
	m.opts.IsOutdated = func(topic string) bool { return topic == p.Topic }
	_, appendErr := p.Append(testBatch(t, "v"), 1, log.AppendOptions{LeaderEpoch: -1, RequestVersion: 9})
	_, _, readErr := p.Replica(-1)
	if !errors.Is(appendErr, protocol.ErrNotLeaderOrFollower) || !errors.Is(readErr, protocol.ErrNotLeaderOrFollower) {
		t.Errorf("append: %v, read: %v", appendErr, readErr)
	}
	p.adoptISR(&metadata.Partition{Leader: 1, PartitionEpoch: 1, Replicas: []int32{1, 2}, ISR: []int32{1}})
	if isr := p.Role().ISR; len(isr) != 2 {
		t.Errorf("it has taken the ISR %v, which may be newer than its settings", isr)
	}
	m.opts.GetsCommandsByRequest = func() bool { return true }
	p.adoptISR(&metadata.Partition{Leader: 1, PartitionEpoch: 1, Replicas: []int32{1, 2}, ISR: []int32{1}})
	if isr := p.Role().ISR; len(isr) != 1 {
		t.Errorf("it has the ISR %v, and no command will bring the new one", isr)
	}
}

func TestLeaderWithStalledDiskKeepsItsSuccessors(t *testing.T) {
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 1, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(context.Background())
	now, isStalled := start, true
	m := NewManager(Options{BrokerID: 1, Logs: logs, NoBackground: true, Now: func() time.Time { return now },
		BrokerEpoch: func() int64 { return 1 }, HasStalledDisk: func() bool { return isStalled }})
	defer m.Close()
	p := mustApply(t, m, command(1, 1, 0, 0, 1, 2, 3))
	appendTo(t, p, "a")
	now = now.Add(time.Minute)
	m.RunTick()
	if r := m.NextISRRequest(); r != nil {
		t.Errorf("the leader asks for %+v", r.Partitions)
	}

	// The broker begins to withdraw, but stays.
	over, cancel := context.WithCancel(context.Background())
	cancel()
	m.PrepareHandOver(over)
	m.CancelHandOver()
	isStalled = false
	appendTo(t, p, "b")
	if m.NextISRRequest() == nil {
		t.Error("the proposal is lost")
	}
}

// Another log takes the place of the one that a writer has written to, and the followers have its record before it waits for them.
func TestWriterWaitsForTheLogThatTookOver(t *testing.T) {
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir(), t.TempDir()}, NodeID: 1, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(context.Background())
	m := NewManager(Options{BrokerID: 1, Logs: logs, NoBackground: true})
	defer m.Close()
	p := mustApply(t, m, command(1, 1, 0, 0, 1, 2))
	before, _ := p.Log()
	var to string
	for _, d := range logs.Dirs() {
		if d.Path != before.DataDir() {
			to = d.Path
		}
	}
	info := appendTo(t, p, "a")
	future, err := logs.CreateFuture(testTopic, to)
	if err != nil {
		t.Fatal(err)
	}
	data, err := before.ReadLocal(0, 1<<20, log.UpToLogEnd, true)
	if err != nil {
		t.Fatal(err)
	}
	records, err := data.Region.AppendStored(nil)
	data.Region.Release()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := future.AppendAsFollower(records, future.LeaderEpoch()); err != nil {
		t.Fatal(err)
	}
	if moved, err := p.Replace(func(taken func(*log.Log)) error { _, err := logs.SwapFuture(testTopic, taken); return err }); !moved {
		t.Fatal(err)
	}
	if err := p.NoteFetch(0, FollowerFetch{Broker: 2, BrokerEpoch: -1, Offset: 1}); err != nil {
		t.Fatal(err)
	}
	acknowledged := false
	p.whenReplicated(Acknowledgement{LeaderEpoch: info.LeaderEpoch, Offset: 1, Replicated: true}, func(err error) { acknowledged = err == nil })
	if !acknowledged {
		t.Error("the writer waits for ever")
	}
}
