package log

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A transaction index has no checksum in its file, and a missing file looks like a segment without aborts. A wrong index would let
// consumers take aborted records for committed ones, or drop committed ones. So [index.Txn] keeps checksums in memory and verifies all
// that it reads, and the recovery point checkpoint carries them over a restart. An index that fails is rebuilt from the batches of its
// segment before it is used. A checksum that is merely out of date, as after a crash, costs one needless rebuild.

// txnChecksumPrefix, a segment's base offset, a colon and a topic name make the name of the checkpoint entry for [index.Txn.Checksum].
const txnChecksumPrefix = checkpoint.OwnPrefix + "aborts:"

// appendTxnChecksums appends the log's entries for the recovery point checkpoint. A segment without aborts has none.
func (l *Log) appendTxnChecksums(entries []checkpoint.PartitionOffset) []checkpoint.PartitionOffset {
	for _, s := range *l.segments.Load() {
		if x := s.txnIndex.Load(); x != nil {
			if sum := x.Checksum(); sum != 0 {
				entries = append(entries, txnChecksumEntry(l.partition, s.baseOffset, sum))
			}
		}
	}
	return entries
}

func txnChecksumEntry(tp protocol.TopicPartition, base, sum int64) checkpoint.PartitionOffset {
	return checkpoint.PartitionOffset{Partition: withPrefix(fmt.Sprintf("%s%d:", txnChecksumPrefix, base), tp), Offset: sum}
}

// txnChecksums are the stored checksums of one log's transaction indexes, by base offset.
type txnChecksums map[int64]int64

// parseTxnChecksums finds the checksums among our entries of a checkpoint.
func parseTxnChecksums(own map[protocol.TopicPartition]int64) map[protocol.TopicPartition]txnChecksums {
	all := map[protocol.TopicPartition]txnChecksums{}
	for name, sum := range own {
		rest, isChecksum := strings.CutPrefix(name.Topic, txnChecksumPrefix)
		number, topic, _ := strings.Cut(rest, ":")
		base, err := strconv.ParseInt(number, 10, 64)
		if !isChecksum || err != nil {
			continue
		}
		name.Topic = topic
		if all[name] == nil {
			all[name] = txnChecksums{}
		}
		all[name][base] = sum
	}
	return all
}

// hasBetween reports whether a segment with aborts began above the offset from and below to.
func (sums txnChecksums) hasBetween(from, to int64) bool {
	for base := range sums {
		if from < base && base < to {
			return true
		}
	}
	return false
}

// checkTxnIndexes compares the transaction indexes with their stored checksums. It runs after the replay of the producers, which has added
// the entries that a crash has lost.
func (r *logLoad) checkTxnIndexes() error {
	for _, s := range r.segments {
		sum, isStored := r.txnChecksums[s.baseOffset]
		isRebuilt := slices.Contains(r.damagedTxnIndexes, s.baseOffset) || (r.lostMemory && s.baseOffset >= r.recoveryPoint)
		if !isStored || isRebuilt {
			continue
		}
		s.txnIndex.CompareAndSwap(nil, index.OpenTxn(r.log.fs(), s.path(r.dir, txnIndexSuffix)))
		if err := s.txnIndex.Load().Expect(sum); err != nil {
			return err
		}
	}
	return nil
}

// rebuildTxnIndex replaces x, the transaction index of s, which has failed its check. The caller must not hold l.mu. The result is nil
// if the caller should read the segment's index again.
func (l *Log) rebuildTxnIndex(s *segment, x *index.Txn) error {
	l.txnReplayMu.Lock()
	defer l.txnReplayMu.Unlock()
	end, truncations, err := l.beginTxnIndexRebuild(s, x)
	if end < 0 || err != nil {
		return err
	}
	// The markers in damaged batches cannot be read. That is stored first, so that no reader and no crash finds the new index without it.
	if err := l.doubtAbortsIn(s.baseOffset, end); err != nil {
		return err
	}
	damage := l.damage.Load()
	replayed, err := l.replayTxns(s.baseOffset, end)
	if err != nil {
		return err
	}
	// Without a snapshot at the segment's beginning, the replay has passed the damage of earlier segments too.
	if err := l.doubtAbortsIn(replayed.from, end); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	hasGrown := s == l.segments.Load().active() && s.size.Load() > 0
	if l.Err() != nil || l.isSegmentGone(s) || s.txnIndex.Load() != x || hasGrown || l.truncations.Load() != truncations || l.damage.Load() != damage {
		return errSegmentGone
	}
	l.undecided.Store(nil) // an entry that has outlasted its marker is lost now, and decides its transaction no longer
	return l.replaceTxnIndexLocked(s, slices.DeleteFunc(replayed.aborted, func(t AbortedTxn) bool { return t.LastOffset < s.baseOffset }))
}

// beginTxnIndexRebuild returns the offset at which s ends, or -1 if its index needs no rebuild after all. It rolls an active segment, so
// that the batches can be read without the lock.
func (l *Log) beginTxnIndexRebuild(s *segment, x *index.Txn) (end int64, truncations uint32, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.Err() != nil || l.isSegmentGone(s) {
		return -1, 0, errSegmentGone
	}
	if s.txnIndex.Load() != x {
		return -1, 0, nil // another reader has rebuilt it
	}
	// Readers hold no lock, so a file that was just being truncated or renamed may have looked damaged.
	_, err := x.All()
	if !errors.Is(err, index.ErrCorruptTxnIndex) {
		return -1, 0, err
	}
	if l.reportedTxnIndex != x { // on a full disk the rebuild fails, and each fetch tries again
		l.reportedTxnIndex = x
		l.manager.opts.Logger.Warn("transaction index is damaged or out of date, and will be rebuilt", "partition", l.partition, "err", err)
	}
	end = l.LogEndOffset()
	if s == l.segments.Load().active() {
		if _, err := l.rollLocked(l.Config(), end, end, l.manager.nowMs()); err != nil {
			return -1, 0, err
		}
	}
	if segments := *l.segments.Load(); s != segments.active() {
		end = segments[segments.floor(s.baseOffset)+1].baseOffset
	}
	return end, l.truncations.Load(), nil
}

// replaceTxnIndexLocked makes entries the transaction index of s. A reader that uses the old index on the new file sees a mismatch, and
// waits for the lock.
func (l *Log) replaceTxnIndexLocked(s *segment, entries []AbortedTxn) error {
	path := s.path(l.Dir(), txnIndexSuffix)
	x, content := index.NewTxn(l.fs(), path, entries)
	if err := vfs.ReplaceFile(l.fs(), path, content); err != nil {
		return err
	}
	s.txnIndex.Store(x)
	l.location.Load().dir.recoveryPoints.changed.Store(true)
	return nil
}

// clearIntact removes offsets from the list of damage after they have got their original bytes back. A transaction index that was rebuilt
// without those batches lacks their aborts, so it is marked for another rebuild. The lock waits for a rebuild that is running, which would
// otherwise replace the marked index with another incomplete one.
func (l *Log) clearIntact(intact OffsetRange) error {
	l.txnReplayMu.Lock()
	defer l.txnReplayMu.Unlock()
	for _, d := range l.Damage() {
		if d.MayLackAborts && max(d.From, intact.From) < min(d.To, intact.To) {
			if err := l.expireTxnIndexes(d); err != nil {
				return err
			}
		}
	}
	return l.clearDamage(intact.From, intact.To)
}

// expireTxnIndexes marks the indexes that may have been rebuilt without the batches of d. Up to the next snapshot, that of a later segment
// can have joined a transaction whose commit marker was in d with the producer's next one.
func (l *Log) expireTxnIndexes(d Damage) error {
	l.mu.Lock()
	live, err := l.producersLocked()
	if err != nil {
		l.mu.Unlock()
		return err
	}
	segments := *l.segments.Load()
	for _, s := range segments[max(0, segments.floor(d.From)):] {
		if s.baseOffset < d.To {
			s.txnIndex.CompareAndSwap(nil, index.OpenTxn(l.fs(), s.path(l.Dir(), txnIndexSuffix)))
		} else if slices.Contains(live.Snapshots(), s.baseOffset) {
			break
		}
		if x := s.txnIndex.Load(); x != nil {
			x.MarkCorrupt()
		}
	}
	l.mu.Unlock()
	return l.location.Load().dir.recoveryPoints.write()
}

// abortCollector is an [AbortedTxnAppender] that only remembers.
type abortCollector []AbortedTxn

// AppendAbortedTxn implements [AbortedTxnAppender].
func (c *abortCollector) AppendAbortedTxn(t AbortedTxn) error {
	*c = append(*c, t)
	return nil
}

// txnReplay is the result of [Log.replayTxns].
type txnReplay struct {
	from    int64                  // the offset at which it has begun
	state   *producer.StateManager // at its end
	aborted abortCollector
}

// replayTxns follows the transactions from the last snapshot at or below the offset from, up to the offset end. It verifies the batches,
// and passes over those that are damaged.
func (l *Log) replayTxns(from, end int64) (*txnReplay, error) {
	state, offset := l.newProducerState(), l.LocalStartOffset()
	if err := state.ListSnapshots(); err != nil {
		return nil, err
	}
	for _, at := range slices.Backward(state.Snapshots()) {
		if offset <= at && at <= from && state.LoadSnapshot(at, l.manager.historyLimit()) == nil {
			offset = at
			break
		}
	}
	if err := state.CloseVanishedTxns(l.mayHaveBatchOf); err != nil && !isCorruptBatch(err) && !errors.Is(err, ErrDamaged) {
		return nil, err
	}
	replay := &txnReplay{from: offset, state: state}
	apply := func(batch []byte) error {
		h, err := protocol.ParseRecordBatch(batch)
		switch {
		case batch[protocol.BatchMagicPos] < 2:
			return nil
		case err != nil:
			return err
		case h.BaseOffset >= end:
			return errStopScan
		case !h.IsTransactional():
			return nil
		}
		if _, _, err := state.Prepare(OriginReplication, &h, batch); err != nil {
			return err
		}
		err = state.Commit(h.NextOffset(), &replay.aborted)
		state.OnHighWatermark(h.NextOffset())
		return err
	}
	for offset < end {
		err := l.eachBatch(offset, end, (*Region).AppendStored, apply)
		if damage, isDamaged := errors.AsType[*DamageError](err); isDamaged {
			offset = max(damage.To, offset+1)
		} else if err == nil || errors.Is(err, errStopScan) {
			break
		} else {
			return nil, err
		}
	}
	return replay, nil
}
