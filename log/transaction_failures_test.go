package log

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Transactions are written while disk space or descriptors are lacking for a moment: at each operation on the disk,
// that one fails, or that one and the two after it. Producers and coordinators try again. In the end each record is in
// the log once, and read_committed consumers learn of all aborted transactions, also after a kill.
func TestTransactionsSurviveAShortageAtEveryDiskOperation(t *testing.T) {
	for _, shortage := range []struct {
		name string
		fail func(f *faultyFS, n int)
	}{
		{"full once", func(f *faultyFS, n int) { f.failAfter(n, 1, syscall.ENOSPC) }},
		{"full three times", func(f *faultyFS, n int) { f.failAfter(n, 3, syscall.ENOSPC) }},
		{"no descriptor once", func(f *faultyFS, n int) { f.failOpensAfter(n, 1, syscall.EMFILE) }},
		{"no descriptor three times", func(f *faultyFS, n int) { f.failOpensAfter(n, 3, syscall.EMFILE) }},
	} {
		for _, role := range []string{"leader", "follower"} {
			t.Run(shortage.name+", "+role, func(t *testing.T) {
				for n, failed := 1, true; failed && !t.Failed(); n++ {
					synctest.Test(t, func(t *testing.T) { // repetitions wait
						h := &shortageHistory{t: t, label: fmt.Sprintf("failed at operation %d", n), fs: newFaultyFS(), clock: newTestClock(), follows: role == "follower"}
						h.open()
						shortage.fail(h.fs, n)
						h.writeTransactions()
						failed = h.fs.repair()
						h.check("then")
						kill(h.m)
						h.open()
						h.check("after a kill")
					})
				}
			})
		}
	}
}

type shortageHistory struct {
	t       *testing.T
	label   string
	fs      *faultyFS
	clock   *testClock
	follows bool

	m       *Manager
	l       *Log
	end     int64 // where the log should end
	aborted []AbortedTransaction
}

func (h *shortageHistory) open() {
	h.m = testManager(h.t, "/data", func(o *ManagerOptions) {
		o.FS, o.Now, o.ProducerState = h.fs, h.clock.Now, producersNeverExpire()
		o.Config = configWith(func(c *Config) { c.SegmentSize, c.IndexInterval, c.RetentionAge = 600, 100, -1 })
	})
	h.l = testLog(h.t, h.m, nil)
}

func producersNeverExpire() *ProducerStateConfig {
	c := &ProducerStateConfig{}
	c.ExpirationMs.Store(1 << 60)
	return c
}

func (h *shortageHistory) writeTransactions() {
	for i := range int32(12) {
		producer, first, commit := int64(1+i%2), h.end, i%3 == 0
		h.write(transactionalBatch(h.t, 0, producer, i/2), OriginClient)
		h.write(protocol.AppendEndTxnBatch(nil, producer, 0, 1, protocol.EndTxnMarker{Commit: commit}), OriginCoordinator)
		if !commit {
			h.aborted = append(h.aborted, AbortedTransaction{ProducerID: producer, FirstOffset: first})
		}
		h.m.RunUrgent()
		h.m.RunProgress()
	}
}

// write tries until a batch is in the log.
func (h *shortageHistory) write(b []byte, origin AppendOrigin) {
	var err error
	for range 20 {
		if h.follows {
			err = h.copy(b)
		} else {
			_, err = appendAsLeader(h.l, slices.Clone(b), AppendOptions{RequestVersion: 11, Origin: origin})
		}
		if err == nil || h.l.LogEndOffset() > h.end {
			h.end++
			return
		}
		h.clock.advance(2 * time.Second)
	}
	h.t.Fatalf("%s: the batch at %d cannot be written: %v, %v", h.label, h.end, err, h.l.Err())
}

func (h *shortageHistory) copy(b []byte) error {
	if err := h.l.BecomeFollower(0); err != nil {
		return err
	}
	protocol.SetBatchOffset(b, h.end, 0)
	_, err := h.l.AppendAsFollower(b, 0)
	if errors.As(err, new(*replica.OutOfOrderOffsetsError)) {
		h.t.Fatalf("%s: %v", h.label, err)
	}
	return err
}

func (h *shortageHistory) check(when string) {
	l := h.l
	producersOf(l).SetHighWatermark(l.LogEndOffset())
	if l.Err() != nil || l.LogEndOffset() != h.end || l.LastStableOffset() != h.end {
		h.t.Fatalf("%s, %s: the log ends at %d, the last stable offset is %d, want %d; %v", h.label, when, l.LogEndOffset(), l.LastStableOffset(), h.end, l.Err())
	}
	for at := int64(0); at < h.end; at += 2 {
		read, err := l.ReadLocal(at, 1, UpToLastStable, true)
		if err != nil {
			h.t.Fatal(err)
		}
		read.Region.Release()
		aborted := slices.ContainsFunc(h.aborted, func(a AbortedTransaction) bool { return a.FirstOffset == at })
		if reported := len(read.AbortedTransactions) > 0; reported != aborted {
			h.t.Fatalf("%s, %s: readers at %d get %v, aborted are %v", h.label, when, at, read.AbortedTransactions, h.aborted)
		}
	}
}
