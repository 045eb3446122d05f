package log

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

func TestLogAcceptsOnlyWhatFitsItsRole(t *testing.T) {
	l := testLog(t, testManager(t, t.TempDir(), nil), nil)
	lead := func(epoch int32) error {
		_, err := l.Append(testBatch(t, 1, 10, 1), AppendOptions{RequestVersion: 9, LeaderEpoch: epoch})
		return err
	}
	leadGroup := func(epoch int32) error {
		group := []GroupAppend{{Records: testBatch(t, 1, 10, 1), Options: AppendOptions{RequestVersion: 9, LeaderEpoch: epoch}}}
		l.AppendGroup(group)
		return group[0].Err
	}
	follow := func(epoch int32) error {
		b := testBatch(t, 1, 10, 1)
		protocol.SetBatchOffset(b, l.LogEndOffset(), 0)
		_, err := l.AppendAsFollower(b, epoch)
		return err
	}
	truncate := func(epoch int32) error {
		_, err := l.TruncateTo(max(0, l.LogEndOffset()-1), epoch)
		return err
	}
	restart := func(epoch int32) error { return l.TruncateFullyAndStartAt(l.LogEndOffset(), epoch) }
	raise := func(epoch int32) error {
		before := l.HighWatermark()
		if !l.RaiseHighWatermark(l.LogEndOffset(), epoch) && before < l.LogEndOffset() {
			return ErrStaleLeaderEpoch
		}
		return nil
	}
	leader, follower := []func(int32) error{lead, leadGroup}, []func(int32) error{follow, truncate, follow, restart}
	for _, role := range []struct {
		name    string
		take    func() error
		epoch   int32
		accepts []func(int32) error
		rejects []func(int32) error
	}{
		{"no role", func() error { return nil }, -1, follower, leader},
		{"leader of epoch 0", func() error { _, err := l.BecomeLeader(0); return err }, 0, leader, follower},
		{"follower in epoch 3", func() error { return l.BecomeFollower(3) }, 3, follower, leader},
		{"leader of epoch 4", func() error { _, err := l.BecomeLeader(4); return err }, 4, leader, follower},
		{"leader of epoch 6", func() error { _, err := l.BecomeLeader(6); return err }, 6, leader, follower},
	} {
		if err := role.take(); err != nil {
			t.Fatal(role.name, err)
		}
		for i, do := range append(role.accepts, raise) {
			for _, epoch := range []int32{max(role.epoch-1, -1), role.epoch + 1} {
				if epoch == role.epoch {
					continue
				}
				if end := l.LogEndOffset(); (!errors.Is(do(epoch), ErrStaleLeaderEpoch) && i < len(role.accepts)) || l.LogEndOffset() != end {
					t.Errorf("%s: operation %d was accepted for epoch %d", role.name, i, epoch)
				}
			}
			if err := do(role.epoch); err != nil {
				t.Errorf("%s: operation %d: %v", role.name, i, err)
			}
		}
		for i, do := range role.rejects {
			if err := do(role.epoch); !errors.Is(err, ErrStaleLeaderEpoch) || !errors.Is(err, protocol.ErrNotLeaderOrFollower) {
				t.Errorf("%s: operation %d of the other role: %v", role.name, i, err)
			}
		}
	}
	if _, err := l.BecomeLeader(5); !errors.Is(err, ErrStaleLeaderEpoch) {
		t.Error("became the leader of an earlier epoch:", err)
	}
	if err := l.BecomeFollower(5); !errors.Is(err, ErrStaleLeaderEpoch) {
		t.Error("became a follower in an earlier epoch:", err)
	}
}

func TestAppendsAndRoleChangesExcludeEachOther(t *testing.T) {
	l := testLog(t, testManager(t, t.TempDir(), nil), nil)
	batch := testBatch(t, 1, 100, 1)
	if _, err := l.BecomeLeader(0); err != nil {
		t.Fatal(err)
	}
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					l.Append(bytes.Clone(batch), AppendOptions{RequestVersion: 9, LeaderEpoch: l.LeaderEpoch()})
				}
			}
		})
	}
	for epoch := int32(1); epoch < 400; epoch += 2 {
		if err := l.BecomeFollower(epoch); err != nil {
			t.Fatal(err)
		}
		end := l.LogEndOffset()
		if _, err := l.TruncateTo(max(0, end-1), epoch); err != nil {
			t.Fatal(err)
		}
		if l.LogEndOffset() > end {
			t.Fatalf("the log of a follower grew from %d to %d", end, l.LogEndOffset())
		}
		if start, err := l.BecomeLeader(epoch + 1); err != nil || start != max(0, end-1) {
			t.Fatalf("became leader at %d: %v", start, err)
		}
	}
	close(stop)
	wg.Wait()
	if _, err := checkEpochOrder(l); err != nil {
		t.Error(err)
	}
}

// checkEpochOrder reads the log, checks that the leader epochs of its batches ascend, and returns the number of
// batches.
func checkEpochOrder(l *Log) (batches int, err error) {
	last := int32(-1)
	for next := l.LocalStartOffset(); next < l.LogEndOffset(); {
		data, err := l.ReadLocal(next, 1<<20, UpToLogEnd, true)
		if err != nil {
			return batches, err
		}
		b, err := data.Region.AppendStored(nil)
		data.Region.Release()
		for len(b) > 0 && err == nil {
			var h protocol.RecordBatch
			if h, err = protocol.ParseRecordBatch(b); err != nil {
				return batches, err
			}
			if h.LeaderEpoch < last {
				return batches, protocol.Errorf(protocol.ErrUnknownServerError, "the batch at offset %d has leader epoch %d after %d", h.BaseOffset, h.LeaderEpoch, last)
			}
			last, b = h.LeaderEpoch, b[h.Size():]
			batches++
		}
		next = data.NextOffset
	}
	return batches, nil
}

// A follower whose log diverges from its leader's finds the diverging offset in several steps (KIP-279).
func TestFollowerFindsWhereItsLogParts(t *testing.T) {
	for _, tt := range []struct {
		name             string
		follower, leader []int64 // epochs and where they begin
		followerEnd      int64
		leaderEnd        int64
		want             int64
	}{
		{"nothing to cut", []int64{0, 0}, []int64{0, 0}, 10, 20, 10},
		{"records that no follower copied", []int64{0, 0}, []int64{0, 0, 1, 10}, 15, 20, 10},
		{"leaders changed twice in the meantime", []int64{0, 0, 1, 10}, []int64{0, 0, 2, 8}, 15, 20, 8},
		{"an epoch that only the follower has", []int64{0, 0, 1, 10, 3, 20}, []int64{0, 0, 1, 10, 2, 15, 4, 18}, 30, 30, 15},
		{"epochs take turns", []int64{1, 0, 3, 10, 5, 20}, []int64{1, 0, 2, 5, 4, 12, 6, 22}, 30, 30, 5},
		{"an older epoch than the leader knows", []int64{0, 0}, []int64{3, 5}, 10, 20, 5},
		{"the leader knows no epochs", []int64{0, 0}, nil, 10, 20, 4},
	} {
		follower, leader := testLog(t, testManager(t, t.TempDir(), nil), nil), cacheOf(t, tt.leader...)
		cache := cacheOf(t, tt.follower...)
		filesOf(follower).Epochs.Store(cache)
		private[atomic.Int64](filesOf(follower), "logEndOffset").Store(tt.followerEnd)
		filesOf(follower).StoreHighWatermark(4)
		for step := 0; ; step++ {
			epoch, end := leader.EndOffsetFor(cache.LatestEpoch(), tt.leaderEnd)
			if (epoch == cache.LatestEpoch() && end >= follower.LogEndOffset()) || step == 10 {
				break
			}
			to := follower.DivergingOffset(epoch, end)
			cache.TruncateFromEnd(to)
			private[atomic.Int64](filesOf(follower), "logEndOffset").Store(to)
			if end < 0 {
				break
			}
		}
		if got := follower.LogEndOffset(); got != tt.want {
			t.Errorf("%s: truncated to %d, want %d", tt.name, got, tt.want)
		}
	}
}

// A leader learns that records are replicated at the moment when the log becomes a follower's and is truncated. The
// high watermark must not rise above the new end, and later calls for the old epoch must not raise it.
func TestHighWatermarkDoesNotPassATruncation(t *testing.T) {
	l := testLog(t, testManager(t, t.TempDir(), nil), nil)
	batch := testBatch(t, 1, 10, 1)
	for epoch := int32(0); epoch < 300; epoch += 2 {
		for range 4 {
			if _, err := appendAsLeader(l, bytes.Clone(batch), AppendOptions{RequestVersion: 9, LeaderEpoch: epoch}); err != nil {
				t.Fatal(err)
			}
		}
		end := l.LogEndOffset()
		var wg sync.WaitGroup
		wg.Go(func() { l.RaiseHighWatermark(end, epoch) })
		wg.Go(func() {
			if err := l.BecomeFollower(epoch + 1); err != nil {
				t.Error(err)
			}
			if _, err := l.TruncateTo(end-2, epoch+1); err != nil {
				t.Error(err)
			}
		})
		wg.Wait()
		if l.HighWatermark() > end-2 || l.RaiseHighWatermark(end, epoch) {
			t.Fatalf("epoch %d: the high watermark is %d in a log that was truncated to %d", epoch, l.HighWatermark(), end-2)
		}
	}
}

func TestFollowerKnowsManyProducersOfOneAppend(t *testing.T) {
	l := testLog(t, testManager(t, t.TempDir(), nil), nil)
	l.BecomeFollower(0)
	const producers, rounds = 40, 3
	var batches []byte
	for i := range producers * rounds {
		var err error
		batches, err = protocol.AppendBatch(batches, protocol.BatchOptions{
			BaseOffset: int64(i), Producer: &protocol.Producer{ID: int64(i % producers), BaseSequence: int32(i / producers)},
		}, protocol.Record{Value: []byte("v"), Timestamp: 1})
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := l.AppendAsFollower(batches, 0); err != nil {
		t.Fatal(err)
	}
	active := l.ActiveProducers()
	if len(active) != producers {
		t.Errorf("%d producers are known, want %d", len(active), producers)
	}
	for _, p := range active {
		if p.LastSequence != rounds-1 {
			t.Errorf("producer %d has last sequence %d, want %d", p.ProducerID, p.LastSequence, rounds-1)
		}
	}
}

// cacheOf returns a cache with the given pairs of an epoch and its start offset.
func cacheOf(t *testing.T, pairs ...int64) *LeaderEpochCache {
	t.Helper()
	c := &LeaderEpochCache{}
	for pair := range slices.Chunk(pairs, 2) {
		c.AssignEntry(EpochEntry{Epoch: int32(pair[0]), StartOffset: pair[1]})
	}
	return c
}
