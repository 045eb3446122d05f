package log

import (
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/protocol"
)

const threeDays = 72 * time.Hour

// testHistory builds the batches of a log, one record each.
type testHistory struct {
	t       *testing.T
	batches [][]byte
}

func (h *testHistory) batch(id int64, sequence int32, age time.Duration) []byte {
	b, err := protocol.AppendBatch(nil, protocol.BatchOptions{BaseOffset: int64(len(h.batches)), Producer: &protocol.Producer{ID: id, BaseSequence: sequence}},
		protocol.Record{Timestamp: time.Now().Add(-age).UnixMilli(), Value: []byte("x")})
	noError(h.t, err)
	return b
}

// addProducers adds one batch of each of count producers. Their ids fall, so that the latest is not the highest.
func (h *testHistory) addProducers(count int, age time.Duration) {
	for range count {
		h.batches = append(h.batches, h.batch(1<<30-int64(len(h.batches)), 0, age))
	}
}

// addBackfill adds five batches with old timestamps for each of count producers, which take turns.
func (h *testHistory) addBackfill(count int, age time.Duration) (offsets []int64) {
	for i := range 5 * count {
		offsets = append(offsets, int64(len(h.batches)))
		h.batches = append(h.batches, h.batch(int64(100+i%count), int32(i/count), age))
	}
	return offsets
}

// copyTo appends the history as a follower, and returns the most producers that the log had.
func (h *testHistory) copyTo(l *Log, isCatchingUp bool) (most int) {
	for part := range slices.Chunk(h.batches, 100) {
		_, err := l.AppendAsFollower(slices.Concat(part...), l.LeaderEpoch())
		noError(h.t, err)
		if isCatchingUp {
			l.MarkCopied(int64(len(h.batches)))
		}
		most = max(most, producersOf(l).Live.ProducerCount())
	}
	return most
}

// wantDuplicates sends the batches at these offsets again.
func (h *testHistory) wantDuplicates(l *Log, offsets ...int64) {
	h.t.Helper()
	for _, offset := range offsets {
		retry := slices.Clone(h.batches[offset])
		clear(retry[:8]) // a client sends the base offset 0
		if info, err := appendAsLeader(l, retry, AppendOptions{RequestVersion: 9}); err != nil || !info.Duplicate || info.FirstOffset != offset {
			h.t.Fatalf("the retry of offset %d gets offset %d, duplicate %t, error %v", offset, info.FirstOffset, info.Duplicate, err)
		}
	}
}

// The history has an open transaction, an active producer, many expired ones, and a backfill with the oldest timestamps of all.
func TestHistoryKeepsLatestProducersAndDropsExpiredOnes(t *testing.T) {
	h := &testHistory{t: t, batches: [][]byte{transactionalBatch(t, 0, 1, 0)}}
	h.addProducers(1, time.Hour)
	h.addProducers(6*replay.MaxHistoryProducers, threeDays)
	retries := append(h.addBackfill(200, 10*threeDays), 1)
	h.addProducers(500, threeDays)
	for _, way := range []string{"a kill", "a kill after a snapshot", "a clean stop", "a new leader", "a mirror", "a truncation"} {
		t.Run(way, func(t *testing.T) {
			h.t = t
			dir := t.TempDir()
			m := testManager(t, dir, nil)
			l := testLog(t, m, configWith(func(c *Config) { c.Mirror = way == "a mirror" }))
			most := h.copyTo(l, way == "a new leader")
			switch way {
			case "a kill", "a kill after a snapshot":
				if way != "a kill" {
					producersOf(l).TakeSnapshot()
				}
				m.RunProgress()
				kill(m)
			case "a clean stop":
				mustClose(t, m)
			case "a truncation":
				_, err := truncateTo(l, l.LogEndOffset()-1)
				noError(t, err)
				most = len(l.ActiveProducers())
			}
			if way == "a kill" || way == "a kill after a snapshot" || way == "a clean stop" {
				// A node that starts has not compared its clock yet.
				l = testManager(t, dir, func(o *ManagerOptions) { o.ExpiryTime = func() time.Time { return time.UnixMilli(0) } }).Get(testPartition)
				most = len(l.ActiveProducers())
			}
			if most > 2*replay.MaxHistoryProducers+2 {
				t.Errorf("the log has %d producers", most)
			}
			if first, err := l.FirstOpenTransaction(); first != 0 || err != nil || l.ActiveProducers()[0].TxnStartOffset != 0 {
				t.Errorf("the open transaction is at %d, error %v", first, err)
			}
			h.wantDuplicates(l, retries...)
			if info := mustAppend(t, l, (&testHistory{t: t}).batch(100, 5, threeDays)); info.Duplicate {
				t.Error("the next batch of the backfill is not stored")
			}
		})
	}
}

// A replica that is in sync knows that its producers write now, whatever their timestamps.
func TestReplicaInSyncKeepsEveryProducerOfABackfill(t *testing.T) {
	p, h := newLimitedProducers(t, 4*replay.MaxHistoryProducers), &testHistory{t: t}
	l := p.logs[0]
	h.addProducers(100, threeDays)
	h.copyTo(l, true)
	h.addProducers(3*replay.MaxHistoryProducers, threeDays)
	(&testHistory{t: t, batches: h.batches[100:]}).copyTo(l, false)
	p.pass(1)
	h.wantDuplicates(l, 100)
}

// All logs share one bound, of which a log with a backfill gets more than an equal part if other logs need less.
func TestStartBoundsExpiredProducersOfAllLogs(t *testing.T) {
	const most, busy, quiet = 4000, 16, 48
	fsys := newFaultyFS()
	m, logs := openPartitions(t, fsys, 1+busy+quiet, func(o *ManagerOptions) { o.NoBackground = true })
	backfill, old := &testHistory{t: t}, &testHistory{t: t}
	retries := backfill.addBackfill(3*most/replay.HistoryDivisor/len(logs), threeDays)
	backfill.copyTo(logs[0], false)
	old.addProducers(500, threeDays)
	for _, l := range logs[1 : 1+busy] {
		old.copyTo(l, false)
	}
	m.RunProgress()
	kill(m)

	m = testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.NodeID, o.BootID, o.MaxProducers = fsys, 0, m.opts.BootID, most })
	count := 0
	for _, l := range m.currentLogs() {
		count += len(l.ActiveProducers())
	}
	if added := m.opts.ProducerState.Added(); count > most/replay.HistoryDivisor*5/4 || added != count {
		t.Errorf("the logs have %d producers, and %d count against new ones", count, added)
	}
	backfill.wantDuplicates(m.Get(filesOf(logs[0]).Partition), retries...)
	for _, l := range logs[1 : 1+busy] {
		old.wantDuplicates(m.Get(filesOf(l).Partition), 499-replay.MinHistoryProducers, 499)
	}
}

func TestHistoryDoesNotMakeNewProducersWait(t *testing.T) {
	const most = 1600
	for name, tt := range map[string]struct {
		age   time.Duration
		count int
		leads bool
	}{
		"expired":               {age: threeDays, count: 4 * most},
		"idle":                  {age: time.Hour, count: 4 * most},
		"idle, at a new leader": {age: time.Hour, count: most * 7 / 8, leads: true},
	} {
		t.Run(name, func(t *testing.T) {
			p, h := newLimitedProducers(t, most), &testHistory{t: t}
			l := p.logs[0]
			h.addProducers(tt.count, tt.age)
			retries := h.addBackfill(10, tt.age)
			noError(t, l.BecomeFollower(1))
			if peak := h.copyTo(l, true); peak > 2*replay.MaxHistoryProducers {
				t.Errorf("the copy takes %d producers before the first census", peak)
			}
			if tt.leads {
				h.wantDuplicates(l, 0)
				p.pass(1)
				h.wantDuplicates(l, 0) // no new producer needs the memory yet
			}
			p.pass(1)
			if admitted := p.add(1, "ann", 1000, most*3/4); admitted != most*3/4 {
				t.Errorf("%d of %d new producers are admitted", admitted, most*3/4)
			}
			if isReported := !p.ProducerUsage().Forgot.IsZero(); isReported != (tt.age == time.Hour) {
				t.Errorf("usage: %+v", p.ProducerUsage())
			}
			h.wantDuplicates(l, retries...)
		})
	}
}
