package mirror

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

var (
	firstSeed = flag.Uint64("seed", rand.Uint64N(1<<40), "the first history")
	seeds     = flag.Uint64("seeds", 1000, "the number of histories")
)

const tombstoneLife = 100

// modelLog is a log of either side. A batch is only a header: its CRC is its identity, BaseSequence its key, and
// MaxTimestamp the time of a tombstone or 0.
type modelLog struct {
	batches    []protocol.RecordBatch
	start, end int64
	epochs     log.LeaderEpochCache
	compacted  bool
	epoch      int32 // of its leader, while it is the source
}

func (m *modelLog) LocalStartOffset() int64                  { return m.start }
func (m *modelLog) LogStartOffset() int64                    { return m.start }
func (m *modelLog) HighWatermark() int64                     { return m.end }
func (m *modelLog) LogEndOffset() int64                      { return m.end }
func (m *modelLog) LatestEpoch() int32                       { return m.epochs.LatestEpoch() }
func (m *modelLog) EndOffsetForEpoch(e int32) (int32, int64) { return m.epochs.EndOffsetFor(e, m.end) }
func (m *modelLog) bounds() (int64, int64, error)            { return m.start, m.end, nil }

func (m *modelLog) leaderEpoch() int32 { return m.epoch }

func (m *modelLog) openProducers() (ids []int64) {
	for _, h := range m.batches {
		if h.IsTransactional() && !h.IsControl() {
			ids = append(ids, h.ProducerID)
		}
	}
	return ids
}

func (m *modelLog) hasRecordsFrom(offset int64) (bool, error) {
	return slices.ContainsFunc(m.from(offset), func(h protocol.RecordBatch) bool { return !h.IsControl() }), nil
}

// from returns the batches that have an offset or a later one.
func (m *modelLog) from(offset int64) []protocol.RecordBatch {
	return slices.DeleteFunc(slices.Clone(m.batches), func(h protocol.RecordBatch) bool { return h.NextOffset() <= offset })
}

// countFrom returns the number of records from an offset on.
func (m *modelLog) countFrom(offset int64) (count int64) {
	for _, h := range m.from(offset) {
		count += h.NextOffset() - max(h.BaseOffset, offset)
	}
	return count
}

const marker = 0x30 // the attributes

func (m *modelLog) fillHole(to, _ int64) error {
	m.add(protocol.RecordBatch{BaseOffset: to - 1, LeaderEpoch: m.LatestEpoch(), Attributes: marker, RecordCount: 1})
	return nil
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

func (m *modelLog) batchAt(offset int64) (h protocol.RecordBatch, ok bool, err error) {
	if batches := m.from(offset); len(batches) > 0 {
		return batches[0], true, nil
	}
	return h, false, nil
}

func (m *modelLog) add(h protocol.RecordBatch) {
	h.Magic, h.Length = 2, protocol.BatchOverhead-protocol.BatchLogOverhead
	m.batches, m.end = append(m.batches, h), h.NextOffset()
	if h.LeaderEpoch >= 0 {
		m.epochs.AssignEntry(log.EpochEntry{Epoch: h.LeaderEpoch, StartOffset: h.BaseOffset})
	}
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
	m.batches = nil
	m.start, m.end = offset, offset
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

// fetch responds as a broker does. The last batch may be truncated.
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
		if h.IsControl() {
			continue
		}
		values[h.BaseSequence] = h.CRC
		if h.MaxTimestamp > 0 {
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
		isOldTombstone := h.MaxTimestamp > 0 && nowMs-h.MaxTimestamp > tombstoneLife
		return newest[h.BaseSequence] != h.CRC || (isOldTombstone && h.NextOffset() < m.end)
	})
}

// history is a source, a copy, and what happens to them.
type history struct {
	*rand.Rand
	source, target *modelLog
	copier         copier
	nowMs, cleanTo int64
	isHarmless     bool // nothing happens for which the copy may stop

	// A group has committed the source's log start offset. offsetsReadMs is when the copy has read that offset, and
	// heldStart is its value then.
	offsetsReadMs, heldStart int64
	ownEpoch                 int32 // the last one in which a copy was writable
}

// write appends a batch as a client does.
func (h *history) write(l *modelLog, epoch int32) {
	count := 1 + h.Int32N(2)
	b := protocol.RecordBatch{BaseOffset: l.end, LeaderEpoch: epoch, CRC: h.Uint32(), LastOffsetDelta: count - 1, RecordCount: count,
		BaseSequence: h.Int32N(6)}
	if h.IntN(3) == 0 {
		b.MaxTimestamp = math.MaxInt64 // its life begins with the next compaction
	}
	l.add(b)
}

func (h *history) step() error {
	s := h.source
	switch event := h.IntN(32); {
	case event < 10:
		h.write(s, s.epoch)
	case event == 10:
		h.restartSource(1)
	case event == 11 && !h.isHarmless && len(s.batches) > 0:
		if to := s.batches[h.IntN(len(s.batches))].BaseOffset; to >= max(h.cleanTo, s.start) {
			s.truncate(to)
			if s.compacted || h.IntN(2) == 0 {
				s.epoch++ // otherwise it has lost its tail without an election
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
		s.raiseStart(s.start + h.Int64N(s.end-s.start+1))
	case event == 15 && !h.isHarmless:
		h.nowMs += h.Int64N(3 * tombstoneLife)
	case event == 16: // another broker leads the copy
		h.copier = copier{safeMs: max(h.copier.safeMs, h.copier.caughtUpMs)}
	case event == 17 && !s.compacted:
		h.copyOffsets()
	case event == 18 && h.IntN(4) == 0:
		return h.failOver()
	case event > 24:
		return h.fetch(h.IntN(4 * protocol.BatchOverhead))
	}
	return nil
}

func (h *history) copyOffsets() {
	h.nowMs++
	h.offsetsReadMs, h.heldStart = h.nowMs, h.source.start
}

func (h *history) restartSource(elections int32) {
	h.source.epoch += elections
	h.source.epochs.AssignEntry(log.EpochEntry{Epoch: h.source.epoch, StartOffset: h.source.end})
	h.copier.reconnect()
}

// failOver makes the copy writable for a while. Then the failover is undone, or the sites change places.
func (h *history) failOver() error {
	t := h.target
	h.ownEpoch = max(h.ownEpoch, h.source.epoch) + 1000
	t.epochs.AssignEntry(log.EpochEntry{Epoch: h.ownEpoch, StartOffset: t.end})
	if h.IntN(2) == 0 {
		t.add(protocol.RecordBatch{BaseOffset: t.end, LeaderEpoch: h.ownEpoch, Attributes: marker, RecordCount: 1, BaseSequence: -1})
	}
	writes := h.IntN(2) * h.IntN(4)
	for range writes {
		h.write(t, h.ownEpoch)
	}
	if writes > 0 && !t.compacted && h.IntN(2) == 0 {
		t.raiseStart(t.end) // as Kafka Streams does
	}
	isUndone := h.isHarmless || h.IntN(2) == 0
	if !isUndone {
		t.epoch = h.ownEpoch
		if t.compacted {
			t.compact(0) // docs/reference/mirrors.md says what a source that has not done so yet can cause
		}
		h.source, h.target = h.target, h.source
		h.copier, h.cleanTo = copier{}, h.source.end
		h.copyOffsets()
	}
	if t.start < t.end {
		t.truncate(t.end) // a log that becomes a mirror forgets an epoch without batches
	}
	wasEmptied := isUndone && t.start == t.end
	truncation, err := h.recopy(false)
	switch {
	case err != nil:
		return err
	case h.isHarmless && !t.compacted && truncation.Anew:
		return errors.New("a rehearsal needs a new copy")
	case h.isHarmless && writes == 0 && truncation.HasOnlyCopy:
		return errors.New("a failover without writes cannot be undone without files")
	case wasEmptied && t.start > h.source.start:
		return errors.New("what a rehearsal has deleted is not copied again")
	}
	return nil
}

func (h *history) fetch(maxBytes int) error {
	s, t := h.source, h.target
	start, end, epoch := t.start, t.end, t.LatestEpoch()
	offset, lastEpoch := h.copier.position(t)
	a := s.fetch(offset, lastEpoch, maxBytes)
	now := conditions{nowMs: h.nowMs, limit: math.MaxInt64, offsetsReadMs: h.offsetsReadMs}
	hasNotedSkip := false
	now.beforeSkip = func() { hasNotedSkip = true }
	err := h.copier.step(t, s, a, now)
	d, hasDiverged := errors.AsType[*divergence](err)
	if !h.isHarmless && (hasDiverged || err == errStaleKeys) {
		_, err := h.recopy(!hasDiverged || d.anew)
		return err
	}
	if epoch >= 0 && t.start > start {
		return errors.New("a response has removed records")
	}
	if err != nil || a.ErrorCode != 0 || !h.copier.compared || h.copier.skipTo > 0 {
		return err
	}
	copied := t.countFrom(end)
	h.copier.confirm(t, h.nowMs, now)

	first := max(s.start, t.start)
	ours, theirs := t.from(first), s.from(first)
	isBehindHole := s.start > end && len(s.batches) > 0 && s.batches[0].BaseOffset > end
	hasPassedHole := epoch >= 0 && isBehindHole && t.end > end
	switch {
	case !s.compacted && !slices.Equal(ours, theirs[:min(len(ours), len(theirs))]):
		return fmt.Errorf("the copy (%d to %d: %v) is no prefix of the source (%d to %d: %v)", t.start, t.end, t.batches, s.start, s.end, s.batches)
	case !s.compacted && hasPassedHole && h.copier.lastHole.from != end:
		return errors.New("a hole was not reported")
	case t.end-end > copied && !hasNotedSkip:
		return errors.New("the copy has passed removed offsets, and the offsets of groups do not wait")
	case epoch >= 0 && t.start > max(start, h.heldStart):
		return errors.New("the log start offset has overtaken the offset of a group")
	case s.compacted && t.end == s.end && !maps.Equal(t.values(), s.values()):
		return errors.New("the copy has other values than the source")
	}
	return nil
}

// undo makes the copy follow the source again. It returns an error if that removes the only copy of a record without
// saving it.
func (h *history) recopy(anew bool) (mirrorapi.Truncation, error) {
	s, t := h.source, h.target
	truncation, err := planTruncation(t, s, truncationRules{isCompacted: s.compacted})
	truncation.Anew = truncation.Anew || anew
	before := t.from(s.start)
	h.copier.reconnect()
	switch {
	case truncation.Anew:
		t.restartAt(0)
		h.copier = copier{}
	case truncation.Empty:
		t.restartAt(truncation.Offset)
	default:
		t.truncate(truncation.Offset)
	}
	isLost := func(b protocol.RecordBatch) bool {
		return !b.IsControl() && !slices.Contains(t.batches, b) && !slices.Contains(s.batches, b)
	}
	isSaved := truncation.Anew || truncation.HasOnlyCopy
	switch {
	case err != nil:
		return truncation, err
	case t.LatestEpoch() > s.epoch:
		return truncation, errors.New("the copy keeps an epoch that the source does not have")
	case !isSaved && slices.ContainsFunc(before, isLost):
		return truncation, errors.New("the only copy of a record is given up without a file")
	}
	return truncation, nil
}

func (h *history) run() error {
	for range 300 {
		if err := h.step(); err != nil {
			return err
		}
	}
	for range 10 {
		h.copyOffsets()
		if err := h.fetch(math.MaxInt); err != nil {
			return err
		}
	}
	if s, t := h.source, h.target; t.end != s.end || t.start < s.start || !h.copier.compared {
		return fmt.Errorf("the copy has the offsets %d to %d, and the source %d to %d", t.start, t.end, s.start, s.end)
	}
	return nil
}

func TestSimulatedCopyIsAPrefixOrSaysSo(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		h := &history{Rand: rand.New(rand.NewPCG(seed, 0)), nowMs: 1000, isHarmless: seed%5 == 0}
		h.source, h.target = &modelLog{compacted: seed%2 == 0}, &modelLog{compacted: seed%2 == 0}
		h.restartSource(0)
		if err := h.run(); err != nil {
			t.Fatalf("-seed %d: %v", seed, err)
		}
	}
}

// Rule 7.
func TestLostMarkerOfAnOpenTransactionStopsTheCopy(t *testing.T) {
	const transactional = 0x10
	for name, last := range map[string]protocol.RecordBatch{
		"emptied": {BaseOffset: 2, ProducerID: 2, Attributes: marker},
		"removed": {BaseOffset: 3, ProducerID: -1, RecordCount: 1},
	} {
		source, target := modelLog{compacted: true}, modelLog{}
		source.add(protocol.RecordBatch{BaseOffset: 0, ProducerID: 1, Attributes: marker})
		source.add(protocol.RecordBatch{BaseOffset: 1, ProducerID: 2, Attributes: transactional, RecordCount: 1})
		var c copier
		now := conditions{nowMs: 1, limit: math.MaxInt64, hasStaleKeys: true, beforeSkip: func() {}}
		if err := c.step(&target, &source, source.fetch(0, -1, math.MaxInt), now); err != nil {
			t.Fatal(err)
		}
		source.add(last)
		now.nowMs += 2 * tombstoneLife
		err := c.step(&target, &source, source.fetch(2, 0, math.MaxInt), now)
		if d, ok := errors.AsType[*divergence](err); !ok || !d.anew || target.end != 2 {
			t.Errorf("%s: the copy ends at %d: %v", name, target.end, err)
		}
	}
}
