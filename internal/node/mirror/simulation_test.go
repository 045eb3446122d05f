package mirror

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

var (
	firstSeed = flag.Uint64("seed", rand.Uint64N(1<<40), "the first history")
	seeds     = flag.Uint64("seeds", 1000, "the number of histories")
	planted   = flag.Bool("planted", false, "plant bugs in the copier, which the simulation must catch")
)

const tombstoneLife = 100

// modelLog is a log of either side. A batch is only a header: its CRC is its identity, BaseSequence its key, and MaxTimestamp the time
// of a tombstone or 0.
type modelLog struct {
	batches    []protocol.RecordBatch
	start, end int64
	epochs     log.LeaderEpochCache
	compacted  bool
}

func (m *modelLog) LocalStartOffset() int64                  { return m.start }
func (m *modelLog) HighWatermark() int64                     { return m.end }
func (m *modelLog) LogEndOffset() int64                      { return m.end }
func (m *modelLog) LatestEpoch() int32                       { return m.epochs.LatestEpoch() }
func (m *modelLog) EndOffsetForEpoch(e int32) (int32, int64) { return m.epochs.EndOffsetFor(e, m.end) }
func (m *modelLog) bounds() (int64, int64, error)            { return m.start, m.end, nil }

func (m *modelLog) hasOpenTransaction(id int64) bool {
	return slices.ContainsFunc(m.batches, func(h protocol.RecordBatch) bool { return h.ProducerID == id && h.IsTransactional() })
}

func (m *modelLog) endOfEpoch(e int32) (int32, int64, error) {
	found, end := m.EndOffsetForEpoch(e)
	return found, end, nil
}

func (m *modelLog) tombstoneLifeMs() (int64, error) {
	if m.compacted {
		return tombstoneLife, nil
	}
	return math.MaxInt64, nil
}

func (m *modelLog) lastBatch() (h protocol.RecordBatch, ok bool, err error) {
	if len(m.batches) == 0 || m.batches[len(m.batches)-1].NextOffset() < m.end {
		return h, false, nil
	}
	return m.batches[len(m.batches)-1], true, nil
}

func (m *modelLog) add(h protocol.RecordBatch) {
	h.Magic, h.Length = 2, protocol.BatchOverhead-protocol.BatchLogOverhead
	m.batches, m.end = append(m.batches, h), h.NextOffset()
	m.epochs.Assign(h.LeaderEpoch, h.BaseOffset)
}

func (m *modelLog) append(batches []byte, _ int64) error {
	for b := range slices.Chunk(batches, protocol.BatchOverhead) {
		h, err := protocol.ParseRecordBatch(b)
		if err != nil || h.BaseOffset < m.end {
			return protocol.ErrCorruptMessage
		}
		m.add(h)
	}
	return nil
}

func (m *modelLog) restartAt(offset int64) error {
	m.batches, m.start, m.end = nil, offset, offset
	m.epochs.Clear()
	return nil
}

func (m *modelLog) raiseStart(offset int64) error {
	m.start, m.batches = offset, slices.DeleteFunc(m.batches, func(h protocol.RecordBatch) bool { return h.NextOffset() <= offset })
	m.epochs.TruncateFromStart(offset)
	return nil
}

func (m *modelLog) truncate(offset int64) {
	m.end, m.batches = offset, slices.DeleteFunc(m.batches, func(h protocol.RecordBatch) bool { return h.NextOffset() > offset })
	m.epochs.TruncateFromEnd(offset)
}

// fetch answers as a broker does. The last batch may be cut.
func (m *modelLog) fetch(offset int64, lastEpoch int32, maxBytes int) *kmsg.FetchResponseTopicPartition {
	a := kmsg.NewFetchResponseTopicPartition()
	a.HighWatermark, a.LogStartOffset = m.end, m.start
	switch found, end := m.EndOffsetForEpoch(lastEpoch); {
	case lastEpoch >= 0 && offset >= m.start && (found < lastEpoch || end < offset):
		a.DivergingEpoch.Epoch, a.DivergingEpoch.EndOffset = found, end
	case offset < m.start || offset > m.end:
		a.ErrorCode = int16(protocol.ErrOffsetOutOfRange)
	default:
		for _, h := range m.batches {
			if h.NextOffset() > offset {
				a.RecordBatches = h.AppendHeader(a.RecordBatches)
			}
		}
		a.RecordBatches = a.RecordBatches[:min(maxBytes, len(a.RecordBatches))]
	}
	return &a
}

// values returns the newest batch of each key that is not deleted.
func (m *modelLog) values() map[int32]uint32 {
	values := map[int32]uint32{}
	for _, h := range m.batches {
		if values[h.BaseSequence] = h.CRC; h.MaxTimestamp > 0 {
			delete(values, h.BaseSequence)
		}
	}
	return values
}

// compact keeps the newest batch of each key, unless that is an old tombstone and not the last batch.
func (m *modelLog) compact(nowMs int64) {
	newest := map[int32]uint32{}
	for _, h := range m.batches {
		newest[h.BaseSequence] = h.CRC
	}
	m.batches = slices.DeleteFunc(m.batches, func(h protocol.RecordBatch) bool {
		return newest[h.BaseSequence] != h.CRC || h.MaxTimestamp > 0 && nowMs-h.MaxTimestamp > tombstoneLife && h.NextOffset() < m.end
	})
}

// history is a source, a copy, and what happens to them.
type history struct {
	*rand.Rand
	source, target modelLog
	copier         copier
	nowMs, cleanTo int64
	epoch          int32
	isHarmless     bool // nothing happens for which the copy may stop
}

func (h *history) step() error {
	s := &h.source
	switch event := h.IntN(30); {
	case event < 10:
		count := 1 + h.Int32N(2)
		b := protocol.RecordBatch{BaseOffset: s.end, LeaderEpoch: h.epoch, CRC: h.Uint32(), LastOffsetDelta: count - 1, RecordCount: count, BaseSequence: h.Int32N(6)}
		if h.IntN(3) == 0 {
			b.MaxTimestamp = math.MaxInt64 // its life begins with the next compaction
		}
		s.add(b)
	case event == 10:
		h.restartSource(1)
	case event == 11 && !h.isHarmless && len(s.batches) > 0:
		if to := s.batches[h.IntN(len(s.batches))].BaseOffset; to >= max(h.cleanTo, s.start) {
			s.truncate(to)
			if s.compacted || h.IntN(2) == 0 {
				h.epoch++ // otherwise it has lost its tail without an election
			}
			h.restartSource(0)
		}
	case event < 14 && s.compacted:
		for i := range s.batches {
			s.batches[i].MaxTimestamp = min(s.batches[i].MaxTimestamp, h.nowMs)
		}
		s.compact(h.nowMs)
		h.cleanTo = s.end
	case event == 14 && s.compacted:
		h.target.compact(0)
	case event == 14:
		if to := s.start + h.Int64N(s.end-s.start+1); !h.isHarmless || to <= h.target.end || h.target.end == 0 {
			s.raiseStart(to)
		}
	case event == 15 && !h.isHarmless:
		h.nowMs += h.Int64N(3 * tombstoneLife)
	case event == 16: // another broker leads the copy
		h.copier = copier{safeMs: max(h.copier.safeMs, h.copier.currentMs)}
	case event > 22:
		return h.fetch(h.IntN(4 * protocol.BatchOverhead))
	}
	return nil
}

func (h *history) restartSource(elections int32) {
	h.epoch += elections
	h.source.epochs.Assign(h.epoch, h.source.end)
	h.copier.compared = false
}

func (h *history) fetch(maxBytes int) error {
	s, t := &h.source, &h.target
	hasHole := t.LatestEpoch() >= 0 && s.start > t.end
	offset, epoch := h.copier.position(t)
	a := s.fetch(offset, epoch, maxBytes)
	err := h.copier.step(t, s, a, h.nowMs)
	if d, ok := errors.AsType[*divergence](err); ok && !h.isHarmless {
		return h.recopy(d)
	}
	if err == nil && hasHole {
		err = errors.New("a hole was not reported")
	}
	if err != nil || a.ErrorCode != 0 || !h.copier.compared {
		return err
	}
	h.copier.confirm(t, h.nowMs)
	if !s.compacted && (t.start != min(s.start, t.end) || !slices.Equal(t.batches, s.batches[:min(len(t.batches), len(s.batches))])) {
		return fmt.Errorf("the copy (%d to %d: %v) is no prefix of the source (%d to %d: %v)", t.start, t.end, t.batches, s.start, s.end, s.batches)
	}
	if t.end == s.end && !maps.Equal(t.values(), s.values()) {
		return errors.New("the copy has other values than the source")
	}
	return nil
}

func (h *history) recopy(d *divergence) error {
	cut, err := planCut(&h.target, &h.source, h.source.compacted)
	switch h.copier.compared = false; {
	case d.anew || cut.Anew:
		h.target.restartAt(0)
		h.copier = copier{}
	case cut.Empty:
		h.target.restartAt(cut.Offset)
	default:
		h.target.truncate(cut.Offset)
	}
	return err
}

func TestSimulatedCopyIsAPrefixOrSaysSo(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		h := &history{Rand: rand.New(rand.NewPCG(seed, 0)), nowMs: 1000, isHarmless: seed%5 == 0}
		h.source.compacted = seed%2 == 0
		var err error
		for range 300 {
			err = cmp.Or(err, h.step())
		}
		for range 10 {
			err = cmp.Or(err, h.fetch(math.MaxInt))
		}
		if err != nil || h.target.end != h.source.end || !h.copier.compared {
			t.Fatalf("-seed %d: the copy ends at %d, the source at %d: %v", seed, h.target.end, h.source.end, err)
		}
	}
}

// Rule 7.
func TestEmptiedMarkerOfAnOpenTransactionStopsTheCopy(t *testing.T) {
	const transactional, marker = 0x10, 0x30
	var source, target modelLog
	source.add(protocol.RecordBatch{BaseOffset: 0, ProducerID: 1, Attributes: marker})
	source.add(protocol.RecordBatch{BaseOffset: 1, ProducerID: 2, Attributes: transactional, RecordCount: 1})
	source.add(protocol.RecordBatch{BaseOffset: 2, ProducerID: 2, Attributes: marker})
	err := new(copier).step(&target, &source, source.fetch(0, -1, math.MaxInt), 1)
	if d, ok := errors.AsType[*divergence](err); !ok || !d.anew || target.end != 2 {
		t.Fatalf("the copy ends at %d: %v", target.end, err)
	}
}

func TestPlantedBugsAreCaught(t *testing.T) {
	if !*planted {
		t.Skip("it compiles the copier once for each bug: make planted-bugs")
	}
	original, err := os.ReadFile("copier.go")
	if err != nil {
		t.Fatal(err)
	}
	for name, bug := range map[string][2]string{
		"the last epoch is not sent":        {"return offset, l.LatestEpoch()", "return offset, -1"},
		"the last batch is not compared":    {"!isSameBatch(&ours, &theirs)", "false"},
		"an empty answer counts as a match": {"if !ok {\n\t\treturn err", "if !ok {\nc.compared = true\nreturn err"},
		"a hole is skipped":                 {"l.LatestEpoch() < 0 && start != end", "start != end"},
		"the log start stays":               {"return l.raiseStart(start)", "return nil"},
		"tombstones are missed":             {"err = c.checkTombstones(source, next, nowMs)", ""},
		"any answer counts as caught up":    {"end >= c.sourceEnd", "true"},
		"a compacted log is truncated":      {"isCompacted && common", "false && common"},
	} {
		dir := t.TempDir()
		changed, overlay := filepath.Join(dir, "copier.go"), filepath.Join(dir, "overlay.json")
		if err := errors.Join(os.WriteFile(changed, bytes.Replace(original, []byte(bug[0]), []byte(bug[1]), 1), 0o600),
			os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {"copier.go": %q}}`, changed), 0o600)); err != nil {
			t.Fatal(err)
		}
		out, _ := exec.Command("go", "test", "-vet=off", "-overlay", overlay, "copier.go", "simulation_test.go", "-run", "Simulated", "-seed", "1", "-seeds", "20000").CombinedOutput()
		if _, found, ok := strings.Cut(string(out), "-seed "); ok {
			t.Logf("%s: caught by seed %s", name, strings.Split(found, "\n")[0])
		} else {
			t.Errorf("%s: not caught\n%s", name, out)
		}
	}
}
