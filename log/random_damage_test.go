package log

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// TestRandomDamageIsRepaired damages one log several times, mostly in the same segment, with starts, reads and some repairs in between.
// No read may return another batch than the source has, and in the end each read succeeds. A history costs a hundredth of one in the
// simulation of whole nodes, so this test reaches rare pairs of faults. The flags are those of the explorer.
func TestRandomDamageIsRepaired(t *testing.T) {
	count := cmp.Or(*exploreCount, 300)
	if testing.Short() {
		count /= 10
	}
	first := cmp.Or(*exploreSeed, 1)
	for seed := first; seed < first+uint64(count); seed++ {
		t.Run(fmt.Sprint("-explore.seed=", seed), func(t *testing.T) {
			h := newDamageHistory(t, seed)
			h.rechecks = seed%2 == 1
			h.run()
		})
	}
}

// A change of the histories gives these seeds others.
func TestRandomDamageThatOnceFailed(t *testing.T) {
	for name, seed := range map[string]uint64{
		"a repair that settles nothing must keep the entry of a damaged marker": 13956,
		"a lost segment behind an unreadable one has an abort marker":           5652,
		"a partial repair leaves offsets without bytes behind itself":           5618,
		"the repair of an abort marker passes earlier damage":                   9466,
		"the rebuild of an index passes the damage of an earlier segment":       16061,
		"the index of a later segment has joined two transactions":              8893,
		"a start must not resume at a lowered base offset behind zeros":         18138,
		"a raised base offset must not excuse its neighbor's epoch":             15859,
		"a partial repair keeps batches with wrong base offsets":                15939,
		"a wrong base offset lies before a wrong length":                        23991,
		"the index that a repair has written is lost at the next power cut":     25331,
		"the size of a copy leads to a kept batch with a wrong base offset":     44176,
		"a kept batch with a wrong base offset follows its own copy":            42368,
		"a wrong base offset fits between two holes":                            50895,
		"two kept batches with wrong base offsets confirm each other":           57265,
		"kept bytes must not shift the batch with a wrong base offset":          4759,
		"a start without the last snapshot passes a damaged commit marker":      7158,
		"a kept batch has the base offset of the copy":                          9060,
		"a lowered base offset fits between two other holes":                    9825,
		"a raised base offset lies in a segment that is lost later":             10382,
		"a damaged batch must not confirm the base offset of its neighbor":      24094,
	} {
		t.Run(name, func(t *testing.T) { newDamageHistory(t, seed).run() })
	}
}

type damageHistory struct {
	t               *testing.T
	random          *rand.Rand
	replica, source *repairedReplica
	batches         [][]byte
	offsets         []int64 // at which the batches begin, and the log end offset
	isAborted       map[int]bool
	isCompacted     bool
	hasWrongEpoch   bool
	rechecks        bool // the background check looks at the listed damage after each repair
	needsList       bool // only the list of damage shows that a repair has not corrected the transaction indexes

	// No checksum covers a base offset. In a compacted log a wrong one can pass for a gap, so such a log gets no small change of one.
	movesOffsets bool
}

func newDamageHistory(t *testing.T, seed uint64) *damageHistory {
	h := &damageHistory{t: t, random: rand.New(rand.NewPCG(seed, 0)), offsets: []int64{0}, isAborted: map[int]bool{}}
	h.movesOffsets = h.random.IntN(2) == 0
	h.isCompacted = !h.movesOffsets && h.random.IntN(3) == 0
	maxRecords, hasTransactions := 1+h.random.IntN(2), h.random.IntN(2) == 0
	var open [2][]int // the batches of each producer's transaction
	var sequences [2]int32
	for i := 0; i < 16 || len(open[0])+len(open[1]) > 0; i++ {
		base, epoch, p := h.offsets[i], int32(i/7), h.random.IntN(2)
		records := make([]protocol.Record, 1+h.random.IntN(maxRecords))
		for k := range records {
			records[k] = protocol.Record{Key: []byte{byte(i), byte(k)}, Timestamp: 1000 + base}
		}
		opts := protocol.BatchOptions{BaseOffset: base, LeaderEpoch: epoch}
		if len(open[p]) > 0 && (i >= 16 || h.random.IntN(2) == 0) {
			commits := h.random.IntN(2) == 0
			for _, earlier := range open[p] {
				h.isAborted[earlier] = !commits
			}
			marker := protocol.AppendEndTxnBatch(nil, int64(p), 0, 1000+base, protocol.EndTxnMarker{Commit: commits})
			binary.BigEndian.PutUint64(marker, uint64(base))
			binary.BigEndian.PutUint32(marker[12:], uint32(epoch))
			h.batches, h.offsets, open[p] = append(h.batches, marker), append(h.offsets, base+1), nil
			continue
		}
		if hasTransactions && i < 16 {
			opts.Producer, opts.Transactional = &protocol.Producer{ID: int64(p), BaseSequence: sequences[p]}, true
			open[p], sequences[p] = append(open[p], i), sequences[p]+int32(len(records))
		}
		b, err := protocol.AppendBatch(nil, opts, records...)
		noError(t, err)
		h.batches, h.offsets = append(h.batches, b), append(h.offsets, base+int64(len(records)))
	}
	h.replica, h.source = newRepairedReplica(t, h.isCompacted, h.batches...), newRepairedReplica(t, h.isCompacted, h.batches...)
	noError(t, filesOf(h.replica.Log).DataDir.RecoveryPoints.Store())
	return h
}

func (h *damageHistory) run() {
	r, favorite := h.replica, h.random.Int64N(h.offsets[len(h.batches)])
	rounds, hasDied := 1+h.random.IntN(3), false
	for round := range rounds {
		segments, disk, boot := filesOf(r.Log).Segments(), r.fsys.disk, filesOf(r.Log).BootID
		ending := h.random.IntN(3)
		if hasDied {
			ending, hasDied = 1+h.random.IntN(2), false
		}
		switch ending {
		case 0:
			h.t.Log("clean stop")
			mustClose(h.t, managerOf(r.Log))
		case 1:
			h.t.Log("power cut")
			disk, boot = disk.AfterPowerCut(h.random.Uint64()), fmt.Sprint("boot-", round+2)
		default:
			h.t.Log("kill")
		}
		r.fsys = faultyOn(disk.AfterKill())
		for range 1 + h.random.IntN(3) {
			i := h.random.IntN(len(segments))
			if h.random.IntN(3) > 0 {
				i = max(segments.Floor(favorite), 0)
			}
			// The loss of a log's last batches can take its only evidence with it. The simulation has the cases in which it does not.
			if i < len(segments)-1 && segments[i+1].BaseOffset < h.offsets[len(h.batches)] {
				h.injure(segments[i].BaseOffset, segments[i+1].BaseOffset)
			}
		}
		if h.random.IntN(3) == 0 {
			h.loseSideFile()
		}
		r.start(r.fsys.disk, boot)
		h.t.Log("start with the holes", holesOf(r.Log))
		for range h.random.IntN(6) {
			h.read(h.random.IntN(len(h.batches)))
			if h.random.IntN(2) == 0 {
				h.repairOne(h.random.IntN(2) == 0)
			}
		}
		if round < rounds-1 && len(r.Damage()) > 0 && h.random.IntN(3) == 0 {
			r.fsys.dieAfter(1 + h.random.IntN(30))
			hole := holesOf(r.Log)[0]
			h.t.Logf("interrupted repair of %v: %v", hole, r.repairFrom(h.source, hole))
			hasDied, h.needsList = true, true
		}
	}
	for i, repairs := 0, 0; i < len(h.batches); {
		switch {
		case h.read(i):
			i++
		case repairs > 40:
			h.t.Fatalf("the repairs do not end: %+v", r.Damage())
		default:
			h.repairOne(false)
			repairs++
		}
	}
	if len(r.Damage()) == 0 {
		r.want(h.batches...) // Apache Kafka would cut the log off at any bad bytes that are left between the batches
	}
}

// injure damages the segment with the offsets from base up to end, while the replica is down.
func (h *damageHistory) injure(base, end int64) {
	r := h.replica
	path := r.Dir() + "/" + segment.FileName(base, segment.LogSuffix)
	f, err := r.fsys.disk.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return // it is lost already
	}
	info, err := f.Stat()
	noError(h.t, err)
	var starts []int64
	for i, pos := slices.Index(h.offsets, base), int64(0); i < len(h.batches) && pos+int64(len(h.batches[i])) <= info.Size(); i++ {
		starts, pos = append(starts, pos), pos+int64(len(h.batches[i]))
	}
	if len(starts) == 0 {
		return
	}
	start := starts[h.random.IntN(len(starts))]
	inside := start + h.random.Int64N(protocol.BatchOverhead+8)
	flip := func(pos int64, bits int) {
		// If two neighbors contradict the leader epochs, the epochs pass for incomplete.
		isEpoch := 12 <= pos-start && pos-start < 16
		if (isEpoch && h.hasWrongEpoch) || (pos == start+7 && !h.movesOffsets) {
			return
		}
		h.hasWrongEpoch = h.hasWrongEpoch || isEpoch
		b, bit := []byte{0}, byte(1)<<h.random.IntN(bits)
		h.t.Logf("segment %d: flip %#x of byte %d of the batch at position %d", base, bit, pos-start, start)
		if _, err := f.ReadAt(b, pos); err != nil {
			return
		}
		f.WriteAt([]byte{b[0] ^ bit}, pos)
		// A batch that now ends with its segment, and whose followers are lost, is like one behind a gap that compaction has left.
		header := make([]byte, segment.HeaderPeekSize)
		n, _ := f.ReadAt(header, start)
		if moved, err := segment.ParseHeader(header[:n], start); err == nil && pos < start+8 && moved.LastOffset+1 == end {
			h.t.Log("that is undone")
			f.WriteAt(b, pos)
		}
	}
	switch h.random.IntN(10) {
	case 0, 1, 2:
		flip(start+7, 4)
	case 3:
		flip(start+h.random.Int64N(protocol.BatchMagicPos+1), 8)
	case 4:
		flip(inside, 8)
	case 5:
		// Zeros fill whole sectors, so they are longer than a header.
		size := min(protocol.BatchOverhead+h.random.Int64N(100), info.Size()-inside)
		h.t.Logf("segment %d: %d zeros at %d", base, size, inside)
		f.WriteAt(make([]byte, size), inside)
	case 6:
		size := []int64{0, start, inside}[h.random.IntN(3)]
		h.t.Logf("segment %d: shortened to %d", base, size)
		f.Truncate(size)
	case 7:
		h.t.Logf("segment %d: unreadable", base)
		noError(h.t, r.fsys.disk.MakeUnreadable(path, 0, 512))
	default:
		lost := [][]string{{segment.LogSuffix}, segment.Suffixes, {segment.IndexSuffix}, {segment.IndexSuffix, segment.TimeIndexSuffix}}[h.random.IntN(4)]
		h.t.Logf("segment %d: %v removed", base, lost)
		r.remove(base, lost...)
	}
	f.Sync()
}

// loseSideFile removes a file of the log that has no records. The leader epochs stay: they are the only evidence of some other losses.
func (h *damageHistory) loseSideFile() {
	r := h.replica
	entries, err := r.fsys.disk.ReadDir(r.Dir())
	noError(h.t, err)
	name := entries[h.random.IntN(len(entries))].Name()
	if h.random.IntN(2) == 0 {
		name = segment.DamageFileName
	}
	isEvidence := name == "leader-epoch-checkpoint" || (name == segment.DamageFileName && h.needsList)
	if !strings.HasSuffix(name, segment.LogSuffix) && !isEvidence && r.fsys.disk.Remove(r.Dir()+"/"+name) == nil {
		h.t.Log(name, "removed")
		r.fsys.disk.SyncNames()
	}
}

// read reads from batch i on, and reports whether that has succeeded.
func (h *damageHistory) read(i int) bool {
	offset := h.offsets[i] + h.random.Int64N(h.offsets[i+1]-h.offsets[i])
	data, err := h.replica.ReadLocal(offset, 1+200*h.random.IntN(3), UpToLastStable, true)
	if errors.Is(err, ErrDamaged) || (err == nil && data.Region.Size() == 0 && len(h.replica.Damage()) > 0) {
		h.t.Logf("read at %d: %v", offset, err)
		return false
	}
	noError(h.t, err)
	defer data.Region.Release()
	got, err := data.Region.AppendStored(nil)
	noError(h.t, err)
	h.t.Logf("read at %d: %s", offset, h.describe(got))
	if len(got) < len(h.batches[i]) || !bytes.HasPrefix(slices.Concat(h.batches[i:]...), got) {
		h.t.Fatalf("a read at %d returns %s; the log has %s", offset, h.describe(got), h.describe(h.replica.stored()))
	}
	// A consumer takes a transaction for aborted from its first offset up to the producer's next abort marker.
	aborts, isAborting := data.AbortedTransactions, map[int64]bool{}
	for ; len(got) > 0; got, i = got[len(h.batches[i]):], i+1 {
		b, err := protocol.ParseRecordBatch(got)
		noError(h.t, err)
		aborts = slices.DeleteFunc(aborts, func(a AbortedTransaction) bool {
			isAborting[a.ProducerID] = isAborting[a.ProducerID] || a.FirstOffset <= b.LastOffset()
			return a.FirstOffset <= b.LastOffset()
		})
		if b.IsControl() {
			isAborting[b.ProducerID] = isAborting[b.ProducerID] && h.batches[i][protocol.BatchOverhead+8] != 0
		} else if isAborting[b.ProducerID] != h.isAborted[i] {
			h.t.Fatalf("after a read at %d, the batch at %d counts as aborted: %v", offset, b.BaseOffset, !h.isAborted[i])
		}
	}
	return true
}

// repairOne repairs a hole, or some of its batches as if the source lacked the others.
func (h *damageHistory) repairOne(isPartial bool) {
	holes := holesOf(h.replica.Log)
	if len(holes) == 0 {
		return
	}
	hole := holes[h.random.IntN(len(holes))]
	if first, last := slices.Index(h.offsets, hole.From), slices.Index(h.offsets, hole.To); isPartial && first >= 0 && last > first {
		first += h.random.IntN(last - first)
		hole = OffsetRange{From: h.offsets[first], To: h.offsets[first+1+h.random.IntN(last-first)]}
	}
	err := h.replica.repairFrom(h.source, hole)
	h.t.Logf("repair of %v: %v", hole, err)
	h.needsList = h.needsList || errors.Is(err, ErrTxnUndecided)
	if !errors.Is(err, ErrRepairOutdated) && !errors.Is(err, ErrTxnUndecided) {
		noError(h.t, err)
	}
	if h.rechecks {
		managerOf(h.replica.Log).recheckDamage()
	}
}

// describe lists the batches of the source that b has, each with its base offset in b and its true one.
func (h *damageHistory) describe(b []byte) (list []string) {
	for pos := range b {
		for i, batch := range h.batches {
			if pos+len(batch) <= len(b) && bytes.Equal(b[pos+protocol.BatchMagicPos:pos+len(batch)], batch[protocol.BatchMagicPos:]) {
				list = append(list, fmt.Sprintf("%d=%d", binary.BigEndian.Uint64(b[pos:]), h.offsets[i]))
			}
		}
	}
	return list
}
