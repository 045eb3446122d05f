package log

import (
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A power cut leaves a producer snapshot, but not the batches below it. Others take their offsets.
func TestSnapshotOfLostBatchesStaysRemovedAfterPowerCut(t *testing.T) {
	fsys := newFaultyFS()
	clock := newTestClock()
	clock.now = time.UnixMilli(1)
	options := func(o *ManagerOptions) { o.NoBackground, o.Now = true, clock.Now }
	m, logs := openPartitions(t, fsys, 1, options)
	l := logs[0]
	appendDurably(t, l)
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	m.RunCheckpoint()
	size := l.Size()
	for _, batch := range [][]byte{transactionalBatch(t, 0, 7, 0), transactionalBatch(t, 0, 7, 1)} {
		mustAppend(t, l, batch)
		if err := producersOf(l).Live.TakeSnapshot(); err != nil {
			t.Fatal(err)
		}
	}
	fsys.disk.SyncAll(l.Dir())
	kill(m)
	fsys.damage(t, filesOf(l).Segments().Active().Path(l.Dir(), segment.LogSuffix), func(b []byte) []byte { return b[:size] })

	r := rand.New(rand.NewPCG(1, 1))
	fsys = fsys.cutPower(r)
	m, logs = openPartitions(t, fsys, 1, options)
	for range 3 {
		appendDurably(t, logs[0])
	}
	kill(m)
	m, logs = openPartitions(t, fsys.cutPower(r), 1, options)
	defer kill(m)
	if producers := logs[0].ActiveProducers(); len(producers) > 0 {
		t.Errorf("the log has no batch of %+v", producers)
	}
}

// A start finds no producer, because the only one has expired. Then a truncation opens its transaction again.
func TestTransactionReopenedByTruncationOutlastsKill(t *testing.T) {
	dir := t.TempDir()
	m := testManager(t, dir, nil)
	l := testLog(t, m, nil)
	if _, err := l.AppendAsFollower(slices.Concat(transactionalBatch(t, 0, 1, 0), markerAt(1, 1, false)), replica.NoLeaderEpoch); err != nil {
		t.Fatal(err)
	}
	m.RunProducerExpiration()
	if err := m.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	m = testManager(t, dir, nil)
	l = m.Get(testPartition)
	if _, err := truncateTo(l, 1); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, testBatch(t, 1, 10, 1))
	m.RunProgress()
	kill(m)
	l = testManager(t, dir, nil).Get(testPartition)
	l.RaiseHighWatermark(2, replica.NoLeaderEpoch)
	if l.LastStableOffset() != 0 {
		t.Errorf("the last stable offset is %d, behind an open transaction", l.LastStableOffset())
	}
}

func TestStraySnapshotsGoButTheOneOfACleanShutdown(t *testing.T) {
	for _, tt := range []struct {
		snapshots, bases, left []int64
	}{
		{[]int64{0, 3, 5, 8, 9}, []int64{0, 5}, []int64{0, 5, 9}},
		{[]int64{0, 3, 5}, []int64{0, 5}, []int64{0, 5}},
		{[]int64{1, 3}, []int64{5}, nil},
		{[]int64{1, 7}, []int64{0}, []int64{7}},
	} {
		dir := t.TempDir()
		for _, offset := range tt.snapshots {
			if err := os.WriteFile(filepath.Join(dir, producer.SnapshotName(offset)), nil, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		m := producer.NewStateManager(protocol.TopicPartition{}, dir, OS{}, &ProducerStateConfig{}, slog.New(slog.DiscardHandler))
		if err := m.ListSnapshots(); err != nil {
			t.Fatal(err)
		}
		var segments segment.List
		for _, base := range tt.bases {
			segments = append(segments, segment.New(base, 0))
		}
		if err := replay.RemoveStraySnapshots(m, segments); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(m.Snapshots(), tt.left) {
			t.Errorf("of %v with segments %v are left %v", tt.snapshots, tt.bases, m.Snapshots())
		}
	}
}
