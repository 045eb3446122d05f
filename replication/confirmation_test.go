package replication

import (
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// steppedLeader returns a partition on the replicas 1, 2 and 3 that broker 1 leads in epoch 5. The test sends its requests.
func steppedLeader(t *testing.T, opts Options, isr ...int32) (*Manager, *Partition) {
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 1, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	opts.BrokerID, opts.Logs, opts.NoBackground = 1, logs, true
	m := NewManager(opts)
	t.Cleanup(func() {
		m.Close()
		logs.Close(context.Background())
	})
	return m, mustApply(t, m, command(1, 1, 5, 0, isr...))
}

func TestConfirmationNeedsAllWitnessesOrTheStore(t *testing.T) {
	type response struct {
		from, epoch int32
		err         error
	}
	const none = metadata.NoLeaderEpoch
	for _, tt := range []struct {
		name             string
		responses        []response
		isDone, isProven bool
	}{
		{"both witnesses", []response{{2, 5, nil}, {3, 4, nil}}, true, true},
		{"one witness", []response{{2, 5, nil}}, false, false},
		{"a later epoch", []response{{2, 5, nil}, {3, 6, nil}}, true, false},
		{"a witness without the replica", []response{{2, 5, nil}, {3, none, nil}}, false, false},
		{"the store for a failed witness", []response{{2, 0, io.EOF}, {StoreWitness, 5, nil}}, true, true},
		{"a later epoch in the store", []response{{2, none, nil}, {StoreWitness, 6, nil}}, true, false},
		{"a deleted topic", []response{{2, none, nil}, {StoreWitness, none, nil}}, true, false},
		{"the next controller", []response{{2, 0, io.EOF}, {StoreWitness, 0, io.EOF}, {StoreWitness, 5, nil}}, true, true},
		{"a failed store", []response{{2, 0, io.EOF}, {3, 5, nil}, {StoreWitness, 0, io.EOF}}, false, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m, p := steppedLeader(t, Options{Now: func() time.Time { return time.Unix(1, 0) }}, 1, 2, 3)
			c := m.BeginConfirmation(p, nil, p)
			for _, r := range tt.responses {
				m.NextWitnessRequest(r.from).HandleResponse([]int32{r.epoch}, r.err)
			}
			if c.IsDone() != tt.isDone || (c.Check(p, 5) == nil) != tt.isProven || c.Check(p, 3) == nil {
				t.Errorf("done: %v, result: %v", c.IsDone(), c.Check(p, 5))
			}
		})
	}
}

func TestLaterConfirmationsShareTheNextRequest(t *testing.T) {
	m, p := steppedLeader(t, Options{}, 1, 2)
	first := m.BeginConfirmation(p)
	underWay := m.NextWitnessRequest(2)
	second, third := m.BeginConfirmation(p), m.BeginConfirmation(p)
	underWay.HandleResponse([]int32{5}, nil)
	if !first.IsDone() || second.IsDone() {
		t.Fatal("a response must count exactly for the confirmations from before its request")
	}
	m.NextWitnessRequest(2).HandleResponse([]int32{5}, nil)
	if second.Check(p, 5) != nil || third.Check(p, 5) != nil {
		t.Error("one entry of one request has not confirmed both")
	}
}

func TestProofCountsOnlyForRequestsThatArrivedBeforeIt(t *testing.T) {
	now := time.Now()
	m, p := steppedLeader(t, Options{Now: func() time.Time { return now }}, 1, 2)
	began := now
	m.BeginConfirmation(p)
	now = now.Add(time.Millisecond)
	m.NextWitnessRequest(2).HandleResponse([]int32{5}, nil)
	for arrived, want := range map[time.Time]error{began.Add(-1): nil, began: ErrUnproven, now: ErrUnproven} {
		if got := m.BeginConfirmationFor(arrived, p).Check(p, 5); got != want {
			t.Errorf("%v after the proof began: %v, want %v", arrived.Sub(began), got, want)
		}
	}
}

// The controller also begins epochs in which the leader stays, and a witness can learn of one first.
func TestLaterEpochIsNoSuccessorAtFirst(t *testing.T) {
	now := time.Now()
	m, p := steppedLeader(t, Options{Now: func() time.Time { return now }}, 1, 2)
	attempt := func() error {
		c := m.BeginConfirmation(p)
		m.NextWitnessRequest(2).HandleResponse([]int32{6}, nil)
		return c.Check(p, 5)
	}
	if err := attempt(); err != ErrUnproven {
		t.Errorf("at first: %v", err)
	}
	now = now.Add(metadataDelay)
	if err := attempt(); err != protocol.ErrNotLeaderOrFollower {
		t.Errorf("without new metadata: %v", err)
	}
	mustApply(t, m, command(1, 1, 6, 1, 1, 2))
	if err := attempt(); err != nil {
		t.Errorf("as the leader of that epoch: %v", err)
	}
}

func TestOutdatedLeaderLearnsOfItsSuccessorAndGetsNoProof(t *testing.T) {
	m, p := steppedLeader(t, Options{IsOutdated: func(string) bool { return true }, LeaseDuration: time.Hour}, 1, 2, 3)
	m.RenewConfirmations()
	m.NextWitnessRequest(2).HandleResponse([]int32{5}, nil)
	m.NextWitnessRequest(3).HandleResponse([]int32{5}, nil)
	if p.isRecentlyConfirmed(5) {
		t.Error("it has a proof")
	}
	m.RenewConfirmations()
	m.NextWitnessRequest(2).noteLeaders([]protocol.LeaderIDAndEpoch{{LeaderID: 3, LeaderEpoch: 6}})
	if got := p.Successor(5); got == nil || got.LeaderID != 3 || p.Successor(6) != nil {
		t.Errorf("its successor is %v", got)
	}
}

func TestStoreIsAskedAtOnceIfItIsNearer(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		witness, store time.Duration
		isExact        bool
		wantRequests   int // of five confirmations
	}{
		{witness: 80 * ms, store: ms, isExact: true, wantRequests: 4},
		{witness: 80 * ms, store: 70 * ms, isExact: true, wantRequests: 1},
		{witness: 2 * ms, store: ms, isExact: true},
		{witness: 80 * ms, store: ms},
	} {
		now, requests := time.Now(), 0
		m, p := steppedLeader(t, Options{Now: func() time.Time { return now }, IsStoreExact: func() bool { return tt.isExact }}, 1, 2)
		for range 5 {
			m.BeginConfirmation(p)
			toWitness, toStore := m.NextWitnessRequest(2), m.NextWitnessRequest(StoreWitness)
			now = now.Add(tt.store)
			if toStore != nil {
				requests++
				toStore.HandleResponse([]int32{5}, nil)
			}
			now = now.Add(tt.witness - tt.store)
			toWitness.HandleResponse([]int32{5}, nil)
		}
		if requests != tt.wantRequests {
			t.Errorf("%+v: %d requests to the store", tt, requests)
		}
	}
}

func TestStoreIsAskedAtOnceWhileAWitnessIsSilent(t *testing.T) {
	now := time.Now()
	m, p := steppedLeader(t, Options{Now: func() time.Time { return now }}, 1, 2)
	m.BeginConfirmation(p)
	silent := m.NextWitnessRequest(2)
	now = now.Add(slowWitness)
	m.BeginConfirmation(p)
	if m.NextWitnessRequest(StoreWitness) == nil {
		t.Error("the store is not asked")
	}
	silent.HandleResponse([]int32{5}, nil)
	m.BeginConfirmation(p)
	if m.NextWitnessRequest(StoreWitness) != nil {
		t.Error("the store is still asked after the response")
	}
}

func TestWitnessesAreTheReplicasThatCouldBeElected(t *testing.T) {
	for _, tt := range []struct {
		isr, proposed []int32
		hasEligible   bool
		want          []int32
	}{
		{isr: []int32{1, 2}, hasEligible: true, want: []int32{2}},
		{isr: []int32{1, 2}, proposed: []int32{1, 2, 3}, want: []int32{2, 3}},
		{isr: []int32{1, 2, 3}, proposed: []int32{1, 2}, want: []int32{2, 3}},
		{isr: []int32{1}, hasEligible: true, want: []int32{2, 3}},
		{isr: []int32{1}},
	} {
		l := leader{self: 1, isr: tt.isr, proposed: tt.proposed, minInSync: 2, followers: []follower{{broker: 2}, {broker: 3}}}
		if got := l.witnesses(tt.hasEligible); !slices.Equal(got, tt.want) {
			t.Errorf("%+v: %v", tt, got)
		}
	}
}

func TestFetchAndAcksOneFollowTheLease(t *testing.T) {
	hasLease, now := true, time.Now()
	m, p := steppedLeader(t, Options{HasLease: func() bool { return hasLease }, LeaseDuration: time.Second, Now: func() time.Time { return now }}, 1, 2)
	expect := func(when string, signalsEnd, acknowledges bool) {
		t.Helper()
		if end, alone := p.CheckFetchedEnd(p.Role(), 0) == nil, p.MayAcknowledgeAlone(p.Role().LeaderEpoch); end != signalsEnd || alone != acknowledges {
			t.Errorf("%s: signals the end: %v, acknowledges alone: %v", when, end, alone)
		}
	}
	renew := func(witnessed int32) {
		m.RenewConfirmations()
		m.NextWitnessRequest(2).HandleResponse([]int32{witnessed}, nil)
	}
	expect("with a lease", true, true)
	hasLease = false
	expect("without one", false, false)
	renew(5)
	expect("confirmed", true, false)
	p.setMinInSyncReplicas(3)
	expect("confirmed, and below the minimum", true, true)
	now = now.Add(time.Second)
	expect("confirmed long ago", false, false)
	p.setMinInSyncReplicas(1)
	hasLease = true
	renew(6)
	expect("refuted", false, false)
	appendTo(t, p, "the previous leader may have committed this")
	mustApply(t, m, command(1, 1, 7, 1, 1, 2))
	expect("elected again", false, true)
}

func TestWitnessComparesTopicIDs(t *testing.T) {
	m, p := steppedLeader(t, Options{}, 1)
	asked := []metadata.Leadership{
		{TopicPartition: testTopic, TopicID: p.TopicID},
		{TopicPartition: protocol.TopicPartition{Topic: testTopic.Topic, Partition: 1}, TopicID: p.TopicID},
		{TopicPartition: testTopic, TopicID: protocol.UUID{2}},
	}
	var resp kmsg.OffsetForLeaderEpochResponse
	for _, topic := range encodeWitnessRequest(2, asked).Topics {
		out, _ := m.RespondAsWitness(&topic)
		resp.Topics = append(resp.Topics, out)
	}
	if got := decodeWitnessResponse(asked, &resp); !slices.Equal(got, []protocol.LeaderIDAndEpoch{{LeaderID: 1, LeaderEpoch: 5}, unknownLeader, unknownLeader}) {
		t.Errorf("leader epochs %v", got)
	}
}

// The previous leader may have committed more than a new leader's high watermark shows, so a proof of the leadership is not enough.
func TestEndNeedsAProofAndTheHighWatermarkOfTheEpoch(t *testing.T) {
	m, p := steppedLeader(t, Options{}, 1, 2)
	appendTo(t, p, "the previous leader may have committed this")
	mustApply(t, m, command(1, 1, 7, 1, 1, 2))
	c := m.BeginConfirmation(p)
	if err := c.CheckEnd(p); err != ErrUnproven {
		t.Errorf("without a proof: %v", err)
	}
	m.NextWitnessRequest(2).HandleResponse([]int32{7}, nil)
	if err := c.CheckEnd(p); err != protocol.ErrOffsetNotAvailable {
		t.Errorf("before the follower's fetch: %v", err)
	}
	if err := p.NoteFetch(7, FollowerFetch{Broker: 2, BrokerEpoch: -1, Offset: 1}); err != nil {
		t.Fatal(err)
	}
	if err := c.CheckEnd(p); err != nil {
		t.Errorf("after the follower's fetch: %v", err)
	}
}

// The controller begins an epoch when a follower fails, and writers wait just then. An error would make them write their records again.
func TestLeadershipOutlastsAnEpochOnlyIfNoOtherLiesBetween(t *testing.T) {
	for epoch, want := range map[int32]error{6: nil, 7: protocol.ErrNotLeaderOrFollower} {
		m, p := steppedLeader(t, Options{}, 1, 2, 3)
		appendTo(t, p, "a record")
		var results []error
		wait := func() {
			p.When(Acknowledgement{LeaderEpoch: 5, Offset: 1, Replicated: true}, func(err error) { results = append(results, err) })
		}
		wait()
		mustApply(t, m, command(1, 1, epoch, 1, 1, 2))
		wait()
		if p.IsCaughtUp() != (want == nil) || slices.Contains(results, nil) {
			t.Errorf("epoch %d: knows its end: %t; results before the commit: %v", epoch, p.IsCaughtUp(), results)
		}
		if err := p.NoteFetch(epoch, FollowerFetch{Broker: 2, BrokerEpoch: -1, Offset: 1}); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(results, []error{want, want}) {
			t.Errorf("epoch %d: the writers get %v, want %v", epoch, results, want)
		}
	}
}

// A failover may have made the topic writable at another leader, and producers give up a record at POLICY_VIOLATION.
func TestLeaderOfMirrorWithoutLeaseLetsProducersRetry(t *testing.T) {
	for hasLease, want := range map[bool]error{true: metadata.ErrMirrorTopic, false: protocol.ErrNotLeaderOrFollower} {
		_, p := steppedLeader(t, Options{HasLease: func() bool { return hasLease }}, 1, 2)
		role := *p.Role()
		role.Mirror.State = metadata.MirrorDraining
		if err := p.mayAppend(&role, -1, log.OriginClient); err != want {
			t.Errorf("with a lease: %v: got %v, want %v", hasLease, err, want)
		}
	}
}

func TestLeaseInDoubtRenewsOnlyUsedPartitionsInALargeCluster(t *testing.T) {
	m, p := steppedLeader(t, Options{}, 1, 2, 3)
	isRenewed := func() bool { return m.RenewUsedConfirmations().byOwner[p] != nil }
	if !isRenewed() {
		t.Error("a small cluster leaves out a partition")
	}
	wide := command(1, 1, 5, 0, 1)
	wide.Partition++
	wide.Replicas = []int32{1, 4, 5, 6, 7, 8, 9, 10, 11}
	mustApply(t, m, wide)
	if isRenewed() {
		t.Error("a large cluster renews an unused partition")
	}
	_ = p.CheckFetchedEnd(p.Role(), 0)
	if !isRenewed() {
		t.Error("a partition with a consumer is left out")
	}
}
