package producer

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/logtest"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// producerReplay appends batches to nothing but the producer state, as a log would.
type producerReplay struct {
	manager       *StateManager
	end           int64
	highWatermark int64
	aborted       []index.AbortedTxn
}

func newProducerReplay(t *testing.T) *producerReplay {
	config := &Config{}
	config.ExpirationMs.Store(86400000)
	tp := protocol.TopicPartition{Topic: "t", Partition: 0}
	return &producerReplay{manager: NewStateManager(tp, t.TempDir(), vfs.OS{}, config, slog.New(slog.DiscardHandler))}
}

func (r *producerReplay) AppendAbortedTxn(txn index.AbortedTxn) error {
	r.aborted = append(r.aborted, txn)
	return nil
}

func (r *producerReplay) lastStableOffset() int64 {
	if offset, ok := r.manager.FirstUnstableOffset(); ok {
		return min(offset, r.highWatermark)
	}
	return r.highWatermark
}

// do runs one line of a trace and returns what became of it.
func (r *producerReplay) do(f []string) string {
	n := func(i int) int64 {
		v, err := strconv.ParseInt(f[i], 10, 64)
		if err != nil {
			panic(err)
		}
		return v
	}
	var result string
	switch f[0] {
	case "watermark":
		r.highWatermark = n(1)
		r.manager.OnHighWatermark(r.highWatermark)
		return fmt.Sprintf("lso %d", r.lastStableOffset())
	case "marker":
		batch := logtest.MarkerBatch(r.end, n(1), int16(n(2)), int32(n(3)), f[4] == "commit", n(5))
		result = r.append(OriginCoordinator, batch)
	case "data":
		h := protocol.RecordBatch{
			BaseOffset: r.end, Magic: 2, ProducerID: n(1), ProducerEpoch: int16(n(2)), BaseSequence: int32(n(3)),
			LastOffsetDelta: int32(n(4)) - 1, RecordCount: int32(n(4)), BaseTimestamp: n(6), MaxTimestamp: n(6), Length: 49,
		}
		if f[5] == "true" {
			h.Attributes |= logtest.AttributeTransactional
		}
		origin := OriginClient
		if f[7] == "coordinator" {
			origin = OriginCoordinator
		}
		result = r.append(origin, h.AppendHeader(nil))
	}
	return fmt.Sprintf("%s lso %d", result, r.lastStableOffset())
}

func (r *producerReplay) append(origin Origin, batch []byte) string {
	h, err := protocol.ParseRecordBatch(batch)
	if err != nil {
		panic(err)
	}
	duplicate, found, err := r.manager.Prepare(origin, &h, batch)
	var code protocol.ErrorCode
	switch {
	case errors.As(err, &code):
		return "error " + code.Error()
	case err != nil:
		return err.Error()
	case found:
		return fmt.Sprintf("duplicate %d %d %d", duplicate.FirstOffset, duplicate.LastOffset, duplicate.Timestamp)
	}
	r.end = h.NextOffset()
	r.manager.SetArrival(func() time.Time { return time.UnixMilli(h.MaxTimestamp) })
	if err := r.manager.Commit(r.end, r); err != nil {
		return err.Error()
	}
	return fmt.Sprintf("ok %d", h.BaseOffset)
}

// rejectFinishedDuplicate changes Apache Kafka's result where ours differs on purpose; see [StateManager.FindDuplicate].
func rejectFinishedDuplicate(ask []string, apache string, markers map[string]int) string {
	result := strings.Fields(apache)
	offset, _ := strconv.Atoi(result[1])
	switch {
	case ask[0] == "marker" && result[0] == "ok":
		markers[ask[1]] = offset
	case result[0] == "duplicate" && ask[5] == "true" && offset < markers[ask[1]]:
		return "error OUT_OF_ORDER_SEQUENCE_NUMBER lso " + result[len(result)-1]
	}
	return apache
}

func TestNewRecordsAreNoDuplicateOfAbortedOnes(t *testing.T) {
	r := newProducerReplay(t)
	for _, step := range [][2]string{
		{"data 1 0 0 1 true 1000 client", "ok 0"},
		{"data 1 0 0 1 true 1000 client", "duplicate 0"},
		{"marker 1 0 0 abort 2000", "ok 1"},
		{"data 1 0 0 1 true 3000 client", "error OUT_OF_ORDER_SEQUENCE_NUMBER"},
		{"data 1 0 1 1 true 3000 client", "ok 2"},
		{"data 1 0 1 1 true 3000 client", "duplicate 2"},
		{"data 1 0 0 1 true 3000 client", "error OUT_OF_ORDER_SEQUENCE_NUMBER"},
	} {
		if got := r.do(strings.Fields(step[0])); !strings.HasPrefix(got, step[1]) {
			t.Fatalf("%s: got %s, want %s", step[0], got, step[1])
		}
	}
}

// TestProducerStateMatchesApache replays appends that Apache Kafka accepted or rejected.
func TestProducerStateMatchesApache(t *testing.T) {
	for name, fsys := range logtest.GoldenCases(t, "../../testdata", "producers") {
		t.Run(name, func(t *testing.T) {
			b, err := fs.ReadFile(fsys, "meta.txt")
			if err != nil {
				t.Fatal(err)
			}
			r := newProducerReplay(t)
			markers := map[string]int{} // the offset of each producer's last one
			for line := range strings.Lines(string(b)) {
				ask, want, _ := strings.Cut(strings.TrimSpace(line), " -> ")
				want = rejectFinishedDuplicate(strings.Fields(ask), want, markers)
				if got := r.do(strings.Fields(ask)); got != want {
					t.Fatalf("%s:\n got  %s\n want %s", ask, got, want)
				}
			}
			names, _ := fs.Glob(fsys, "t-0/*.snapshot")
			last, err := fs.ReadFile(fsys, names[len(names)-1])
			if err != nil {
				t.Fatal(err)
			}
			entries, err := ParseSnapshot(last)
			if err != nil {
				t.Fatal(err)
			}
			if got := AppendSnapshot(nil, entries); !bytes.Equal(got, last) {
				t.Errorf("snapshot written again as % x, was % x", got, last)
			}
			if got := r.manager.snapshotEntries(); !slices.Equal(got, entries) {
				t.Errorf("state at the end\n got  %+v\n want %+v", got, entries)
			}
			want, err := fs.ReadFile(fsys, "t-0/00000000000000000000.txnindex")
			if err != nil {
				t.Fatal(err)
			}
			var got []byte
			for _, txn := range r.aborted {
				got = index.AppendAbortedTxn(got, txn)
			}
			if !bytes.Equal(got, want) {
				t.Errorf("transaction index is\n % x, Apache's\n % x", got, want)
			}
		})
	}
}
