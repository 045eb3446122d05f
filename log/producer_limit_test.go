package log

import (
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

// A client that uses another producer id for each batch does not use up the memory of the broker, and other producers
// notice nothing.
func TestProducersAreLimited(t *testing.T) {
	fsys := newFaultyFS()
	m, logs := openPartitions(t, fsys, 2, func(o *ManagerOptions) { o.NoBackground, o.MaxProducers = true, 100 })
	defer kill(m)
	write := func(l *Log, id int64, sequence int32, transactional bool) AppendInfo {
		t.Helper()
		producer := protocol.Producer{ID: id, BaseSequence: sequence}
		b, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1, Producer: &producer, Transactional: transactional},
			protocol.Record{Timestamp: 1, Value: []byte("x")})
		if err != nil {
			t.Fatal(err)
		}
		info, err := appendAsLeader(l, b, AppendOptions{RequestVersion: 9})
		if err != nil {
			t.Fatal(err)
		}
		return info
	}
	for id := range int64(20) {
		write(logs[1], id, 0, false)
	}
	write(logs[0], 1, 0, true)
	write(logs[0], 2, 0, false)
	for id := range int64(1000) {
		write(logs[0], 1000+id, 0, false)
		if id%50 == 0 {
			write(logs[0], 3, int32(id/50), false)
			m.RunProducerLimit()
		}
	}
	m.RunProducerLimit()
	if n := len(logs[0].ActiveProducers()) + len(logs[1].ActiveProducers()); n > 100 || n < 80 {
		t.Errorf("%d producers are remembered", n)
	}
	if n := len(logs[1].ActiveProducers()); n != 20 {
		t.Errorf("the other log remembers %d of its 20 producers", n)
	}
	if open := logs[0].ActiveProducers()[0]; open.ProducerID != 1 || open.TxnStartOffset != 0 {
		t.Errorf("the producer with an open transaction is forgotten: %+v", open)
	}
	if !write(logs[0], 3, 19, false).Duplicate {
		t.Error("the last batch of a busy producer is not recognised")
	}
	if write(logs[0], 2, 1, false).Duplicate { // was forgotten, and goes on
		t.Error("a new batch is taken for a duplicate")
	}
}

func TestFairLimit(t *testing.T) {
	for _, tt := range []struct {
		counts []int
		total  int
		want   int
	}{{[]int{100}, 90, 90}, {[]int{100, 10}, 90, 80}, {[]int{50, 10, 50}, 90, 40}, {[]int{0, 0, 500}, 90, 90}, {[]int{30, 30, 31}, 90, 30}} {
		if got := maxMinFairCap(tt.counts, tt.total); got != tt.want {
			t.Errorf("%v limited to %d: %d each, not %d", tt.counts, tt.total, got, tt.want)
		}
	}
}
