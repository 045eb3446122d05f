package log

import (
	"sync"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/protocol"
)

// GroupAppend holds the arguments and results of one [Log.Append] within a call of [Log.AppendGroup].
type GroupAppend struct {
	Records []byte
	Options AppendOptions

	Info AppendInfo
	Err  error

	result    protocol.ValidateResult
	appending bool // the records passed validation and there are batches to append
}

// validators is a pool of *protocol.Validator. A validator has no buffers after its Release.
var validators = sync.Pool{New: func() any { return new(protocol.Validator) }}

// maxGroupBytes limits the total size of the batches that are combined into one write.
const maxGroupBytes = 64 << 10

// AppendGroup appends the elements of group in order, with the same results as [Log.Append]. Batches that end up adjacent
// in the segment are written with a single pwrite, under one acquisition of the lock. For small batches the system call
// costs several times as much as copying their bytes.
func (l *Log) AppendGroup(group []GroupAppend) {
	cfg := l.config.Load()
	now := l.manager.nowMs()
	v := validators.Get().(*protocol.Validator)
	defer validators.Put(v)
	defer v.Release()
	for len(group) > 0 {
		n := l.validateAppendGroup(v, group, cfg, now)
		l.appendValidated(group[:n], cfg, now)
		group = group[n:]
	}
}

// validateAppendGroup validates appends from the start of the group and returns how many it has validated. It stops after
// the first one whose records v has rewritten: they are in v's own memory, which the next call overwrites.
func (l *Log) validateAppendGroup(v *protocol.Validator, group []GroupAppend, cfg *Config, nowMs int64) int {
	for i := range group {
		a := &group[i]
		a.Err = l.validateAppend(v, a, cfg, nowMs)
		a.appending = a.Err == nil && len(a.result.Batches) > 0
		if !a.appending {
			a.Info = l.emptyAppendInfo()
		}
		if a.result.Rewritten {
			return i + 1
		}
	}
	return len(group)
}

func (l *Log) appendValidated(group []GroupAppend, cfg *Config, nowMs int64) {
	if probe := &l.location.Load().dir.probe; probe.isOverdue.Load() {
		defer probe.appends.Add(-1)
		if probe.appends.Add(1) > maxBlockedPerDir {
			l.rejectAsStalled(group)
			return
		}
	}
	w := groupWriter{log: l, cfg: cfg, nowMs: nowMs, count: len(group)}
	if len(group) > 1 {
		w.scratch = l.manager.groupBuffers.Get().(*[]byte)
		defer l.manager.groupBuffers.Put(w.scratch)
	}
	if !l.lockForAppend() {
		l.rejectAsStalled(group)
		return
	}
	if cfg.Cipher != nil {
		// Any number of appends can wait for the lock, so only its holder takes a buffer.
		w.sealed = freelist.GetBytes(sealedSize(group))
		defer func() { freelist.PutBytes(w.sealed) }()
	}
	for w.at = range group {
		a := &group[w.at]
		if a.appending && w.writeErr == nil {
			a.Err = w.append(a)
		}
		if a.Err != nil && a.Options.Origin == OriginClient { // the producer's next batch may be in this group
			l.manager.NoteRejected(l.partition, l.TopicID(), a.Records, a.Err)
		}
	}
	w.at = len(group)
	_ = w.write() // the error is in w.writeErr
	if w.writeErr != nil {
		// The producers' state includes batches that were not written, so it must be loaded again.
		l.producers, l.producersLost = nil, true
		w.writeErr = l.fail("append", w.writeErr)
	}
	mustSync := w.appended && w.writeErr == nil && l.mustSyncLocked(cfg)
	l.mu.Unlock()
	for i := range group {
		a := &group[i]
		if w.writeErr != nil && i >= w.from && a.appending && a.Err == nil {
			a.Err = w.writeErr
			l.manager.NoteRejected(l.partition, l.TopicID(), a.Records, a.Err)
		}
		switch {
		case !a.appending:
		case a.Err != nil:
			a.Err, a.Info = l.fail("append", a.Err), l.emptyAppendInfo()
		case !a.Info.Duplicate:
			a.Info.MustSync = mustSync
		}
	}
}

// sealedSize returns the size of the batches of a group when they are sealed.
func sealedSize(group []GroupAppend) (size int) {
	for i := range group {
		size += len(group[i].result.Batches) + protocol.SealOverhead
	}
	return size
}

// groupWriter gathers batches that follow each other in the active segment. Gathered batches already have their
// offsets, and the producers' state already includes them. If they cannot be written, that state is discarded and
// loaded again.
type groupWriter struct {
	log      *Log
	cfg      *Config
	nowMs    int64
	count    int // appends in the group; the slice is not kept here, so that it can stay on the stack
	at       int // index in the group of the current append
	from     int // index in the group; the results of all appends before it are final
	segment  *segment
	bytes    []byte  // the gathered batches: a single batch in place, or several copied to scratch
	end      int64   // log end offset after the gathered batches
	gathered int     // number of gathered batches
	scratch  *[]byte // nil in a group of one
	sealed   []byte  // the sealed batches of the group; nil unless the topic is encrypted
	appended bool
	writeErr error
}

// append adds a batch to the pending write, or writes it immediately if it must be written alone or is the only one left.
func (w *groupWriter) append(a *GroupAppend) error {
	l, r := w.log, &a.result
	if err := l.checkRoleLocked(true, a.Options.LeaderEpoch); err != nil {
		return err
	}
	if err := l.location.Load().dir.checkRoomForAppend(a.Options.Origin); err != nil {
		return err
	}
	producers, err := l.producersLocked()
	if err != nil {
		return err
	}
	w.assignOffsets(r, a.Options.LeaderEpoch)
	if w.sealed != nil {
		w.seal(r)
	}
	if w.gathered > 0 && !w.fitsPendingWrite(r) {
		if err := w.write(); err != nil {
			return err
		}
	}
	first := r.FirstOffset
	if err := l.noteEpochLocked(r.Header.LeaderEpoch, first); err != nil {
		return err
	}
	if w.gathered == 0 {
		if w.segment, err = l.segmentForAppendLocked(w.cfg, int64(len(r.Batches)), first, r.LastOffset, r.MaxTimestamp, w.nowMs); err != nil {
			return err
		}
	}
	a.Info = AppendInfo{
		FirstOffset: first, LastOffset: r.LastOffset, LogAppendTime: r.LogAppendTimeMs, LogStartOffset: l.LogStartOffset(),
		MaxTimestamp: r.MaxTimestamp, RecordCount: int(r.RecordCount), Size: len(r.Batches), LeaderEpoch: a.Options.LeaderEpoch,
	}
	if w.gathered == 0 && w.segment.size.Load() == 0 {
		a.Info.Overhead = newSegmentFootprint(producers)
	}
	producers.SetMirrored(a.Options.Mirrored)
	duplicate, isDuplicate, err := producers.Prepare(a.Options.Origin, &r.Header, r.Batches)
	if err != nil {
		return err
	}
	if isDuplicate {
		a.Info.setDuplicate(duplicate)
		return nil
	}
	if err := l.checkTransactionLocked(producers, &r.Header, &a.Options); err != nil {
		producers.Discard()
		return err
	}
	if err := l.checkFirstBatchLocked(producers, &r.Header, &a.Options); err != nil {
		producers.Discard()
		return err
	}
	if r.Header.HasProducerID() && !l.producersSeen.Load() {
		l.producersSeen.Store(true)
	}
	if w.mustWriteAlone(r) || (w.gathered == 0 && w.at == w.count-1) {
		if err := l.writeLocked(w.segment, w.cfg, r.Batches, r.LastOffset); err != nil {
			producers.Discard()
			return err
		}
		if r.Header.IsControl() {
			l.voidVerificationsLocked(&r.Header, a.Options.TransactionVersion)
		}
		w.appended, w.from = true, w.at+1
		return l.commitProducerStateLocked(producers, r.LastOffset+1)
	}
	w.appended = true
	w.gather(r)
	return l.commitProducerStateLocked(producers, r.LastOffset+1)
}

func (w *groupWriter) assignOffsets(r *protocol.ValidateResult, leaderEpoch int32) {
	first := w.log.logEndOffset.Load()
	if w.gathered > 0 {
		first = w.end
	}
	r.Assign(first, leaderEpoch)
}

// seal replaces a batch with its sealed form.
func (w *groupWriter) seal(r *protocol.ValidateResult) {
	start := len(w.sealed)
	w.sealed = protocol.AppendSealed(w.sealed, r.Batches, w.log.partition.Partition, w.cfg.Cipher)
	r.Batches = w.sealed[start:]
	r.Header, _ = protocol.ParseRecordBatch(r.Batches) // cannot fail: the batch is valid
}

// mustWriteAlone reports whether a batch must be written alone, and before the producers' state includes it. A transactional or
// control batch can also change the last stable offset and the transaction index, and readers must not see those changes
// before the batch is in the log.
func (w *groupWriter) mustWriteAlone(r *protocol.ValidateResult) bool {
	return r.Header.IsTransactional() || r.Header.IsControl()
}

// fitsPendingWrite reports whether a batch can go into the same write as the batches gathered so far. If in doubt, it returns false.
func (w *groupWriter) fitsPendingWrite(r *protocol.ValidateResult) bool {
	s, size := w.segment, int64(len(w.bytes)+len(r.Batches))
	if size > maxGroupBytes || w.mustWriteAlone(r) || s.size.Load() == 0 {
		return false
	}
	_, x, err := w.log.openForAppendLocked(s)
	if err != nil || int64(max(x.offsets.Count(), x.times.Count())+w.gathered+1) >= w.cfg.MaxIndexSize/index.TimeEntrySize-1 {
		return false
	}
	roll, err := w.log.shouldRollLocked(s, w.cfg, size, r.LastOffset, r.MaxTimestamp, w.nowMs)
	return err == nil && !roll
}

func (w *groupWriter) gather(r *protocol.ValidateResult) {
	switch w.gathered {
	case 0:
		w.bytes = r.Batches
	case 1:
		*w.scratch = append(append((*w.scratch)[:0], w.bytes...), r.Batches...)
		w.bytes = *w.scratch
	default:
		*w.scratch = append(*w.scratch, r.Batches...)
		w.bytes = *w.scratch
	}
	w.gathered++
	w.end = r.LastOffset + 1
}

// write writes the gathered batches to the segment.
func (w *groupWriter) write() error {
	if w.gathered == 0 || w.writeErr != nil {
		return w.writeErr
	}
	w.writeErr = w.log.writeLocked(w.segment, w.cfg, w.bytes, w.end-1)
	w.bytes, w.gathered = nil, 0
	if w.writeErr == nil {
		w.from = w.at
	}
	return w.writeErr
}

// setDuplicate fills in the offsets of a batch that the log has already.
func (i *AppendInfo) setDuplicate(d producer.DuplicateBatch) {
	i.Duplicate, i.Size, i.RecordCount = true, 0, 0
	i.FirstOffset, i.LastOffset, i.LogAppendTime = d.FirstOffset, d.LastOffset, d.Timestamp
}
