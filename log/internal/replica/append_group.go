package replica

import (
	"fmt"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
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

// validators is a pool of *protocol.Validator. Each validator is released before it is put back, so the pool keeps no large
// buffers.
var validators = sync.Pool{New: func() any { return new(protocol.Validator) }}

// groupBuffers is a pool of *[]byte, for the combined writes.
var groupBuffers = sync.Pool{New: func() any { return new([]byte) }}

// maxGroupBytes limits the total size of the batches that are combined into one write.
const maxGroupBytes = 64 << 10

// AppendGroup appends the elements of group in order, with the same results as [Log.Append]. Batches that end up adjacent
// in the segment are written with a single pwrite, under one acquisition of the lock. For small batches the system call
// costs several times as much as copying their bytes.
func (l *Log) AppendGroup(group []GroupAppend) {
	cfg := l.Config()
	now := l.files.NowMs()
	v := validators.Get().(*protocol.Validator)
	defer validators.Put(v)
	defer v.Release()
	for len(group) > 0 {
		n := l.validateAppendGroup(v, group, cfg, now)
		l.appendValidated(group[:n], cfg, now)
		group = group[n:]
	}
}

// validateAppendGroup validates appends from the start of the group and returns how many it has validated. It stops early after
// an append whose records v has rewritten, for example with another codec. The rewritten batch is in a buffer of v that the next
// validation releases, so the caller must write that batch first.
func (l *Log) validateAppendGroup(v *protocol.Validator, group []GroupAppend, cfg *segment.Config, nowMs int64) int {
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

// appendValidated takes the log's lock, appends the elements of group that have passed validation, and sets their Info and Err.
func (l *Log) appendValidated(group []GroupAppend, cfg *segment.Config, nowMs int64) {
	// If the disk seems to hang, an append may block in a system call that cannot be interrupted. Only a few appends per data
	// directory may take that risk. The others fail at once, so that their clients can look for another leader.
	if probe := &l.files.DataDir.Probe; probe.IsOverdue.Load() {
		defer probe.Appends.Add(-1)
		if probe.Appends.Add(1) > MaxBlockedPerDir {
			l.rejectAsStalled(group)
			return
		}
	}
	w := groupWriter{log: l, cfg: cfg, nowMs: nowMs, count: len(group)}
	if len(group) > 1 {
		w.scratch = groupBuffers.Get().(*[]byte)
		defer groupBuffers.Put(w.scratch)
	}
	if !l.lockForAppend() {
		l.rejectAsStalled(group)
		return
	}
	if cfg.Cipher != nil {
		// Encryption needs a buffer. Any number of appends can wait for the lock, so the buffer is taken only now. Otherwise each
		// waiting append would keep a buffer.
		w.sealed = freelist.GetBytes(sealedSize(group))
		defer func() { freelist.PutBytes(w.sealed) }()
	}
	for w.at = range group {
		a := &group[w.at]
		if a.appending && w.writeErr == nil {
			a.Err = w.append(a)
		}
		if a.Err != nil && a.Options.Origin == producer.OriginClient { // the producer's next batch in this group must not overtake this one
			l.node.RecordRejected(l.files.Partition, l.TopicID(), a.Records, a.Err)
		}
	}
	w.at = len(group)
	_ = w.write() // the error is in w.writeErr
	if w.writeErr != nil {
		// The producer state already includes the gathered batches, but they are not in the log. If the state stayed, their
		// retries would be acknowledged as duplicates. So drop the state; its next use loads it again from the disk.
		l.producers.Live, l.producers.IsLost = nil, true
		w.writeErr = l.files.Fail("append", w.writeErr)
	}
	mustSync := w.appended && w.writeErr == nil && l.mustSyncLocked(cfg)
	l.files.Mu.Unlock()
	// Complete the results. If a combined write has failed, all appends from w.from on fail too: they were part of that write, or
	// were skipped after it.
	for i := range group {
		a := &group[i]
		if w.writeErr != nil && i >= w.from && a.appending && a.Err == nil {
			a.Err = w.writeErr
			l.node.RecordRejected(l.files.Partition, l.TopicID(), a.Records, a.Err)
		}
		switch {
		case !a.appending:
		case a.Err != nil:
			a.Err, a.Info = l.files.Fail("append", a.Err), l.emptyAppendInfo()
		case !a.Info.Duplicate:
			a.Info.MustSync = mustSync
		}
	}
}

// sealedSize returns the total size that the batches of a group will have when they are encrypted.
func sealedSize(group []GroupAppend) (size int) {
	for i := range group {
		size += len(group[i].result.Batches) + protocol.SealOverhead
	}
	return size
}

// groupWriter appends the batches of one group while the log's lock is held. To save system calls, it gathers batches that follow
// each other in the active segment, and writes them together. The gathered batches are called the pending write.
//
// A gathered batch already has its offsets and is already part of the producer state, because the producer's next batch is
// checked against that state. If the pending write fails, appendValidated discards the state.
type groupWriter struct {
	log      *Log
	cfg      *segment.Config
	nowMs    int64
	count    int // appends in the group; the slice is not kept here, so that it can stay on the stack
	at       int // index in the group of the current append
	from     int // index of the first append that fails if the pending write fails
	segment  *segment.Segment
	bytes    []byte  // the gathered batches: the caller's slice for a single batch, or scratch for several
	end      int64   // log end offset after the gathered batches
	gathered int     // number of gathered batches
	scratch  *[]byte // nil if the group has only one append
	sealed   []byte  // the encrypted batches of the group; nil unless the topic is encrypted
	appended bool
	writeErr error
}

// append checks one batch against the state of the log, and adds it to the pending write. It writes the batch directly if the
// batch must be written alone, or if it is the last of the group and nothing is pending. A duplicate is not written: a.Info gets
// the offsets of the original batch.
func (w *groupWriter) append(a *GroupAppend) error {
	l, r := w.log, &a.result
	if err := l.checkRoleLocked(true, a.Options.LeaderEpoch); err != nil {
		return err
	}
	if err := l.files.DataDir.CheckRoomForAppend(a.Options.Origin); err != nil {
		return err
	}
	producers, err := l.producers.StateLocked()
	if err != nil {
		return err
	}
	// Assign the offsets before encrypting, because the encryption authenticates the batch header.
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
	if err := l.files.AssignEpochLocked(r.Header.LeaderEpoch, first); err != nil {
		return err
	}
	// The first batch of a write chooses the segment, and may roll a new one. For later batches, fitsPendingWrite has checked
	// that no roll is needed.
	if w.gathered == 0 {
		if w.segment, err = l.segmentForAppendLocked(w.cfg, int64(len(r.Batches)), first, r.LastOffset, r.MaxTimestamp, w.nowMs); err != nil {
			return err
		}
	}
	a.Info = AppendInfo{
		FirstOffset: first, LastOffset: r.LastOffset, LogAppendTime: r.LogAppendTimeMs, LogStartOffset: l.LogStartOffset(),
		MaxTimestamp: r.MaxTimestamp, RecordCount: int(r.RecordCount), Size: len(r.Batches), LeaderEpoch: a.Options.LeaderEpoch,
	}
	if w.gathered == 0 && w.segment.Size.Load() == 0 {
		a.Info.Overhead = segment.SegmentOverhead + producers.ProducerCount()*producer.SnapshotEntrySize // the segment has a snapshot too
	}
	// Check the producer's epoch and sequence. Prepare only collects the changes to the producer state, so from here on each path
	// must commit or discard them. After an error or a duplicate, Prepare has discarded them itself.
	producers.SetMirrored(a.Options.Mirrored)
	duplicate, isDuplicate, err := producers.Prepare(a.Options.Origin, &r.Header, r.Batches)
	if isDuplicate {
		a.Info.Duplicate, a.Info.Size, a.Info.RecordCount = true, 0, 0
		a.Info.FirstOffset, a.Info.LastOffset, a.Info.LogAppendTime = duplicate.FirstOffset, duplicate.LastOffset, duplicate.Timestamp
		return nil
	}
	err = l.producers.CheckNoRetryOfDamage(&r.Header, a.Options.Origin, err)
	if err == nil {
		err = l.checkTransactionLocked(producers, &r.Header, &a.Options)
	}
	if err == nil {
		err = l.checkFirstBatchLocked(producers, &r.Header, &a.Options)
	}
	if err != nil {
		producers.Discard()
		return err
	}
	if r.Header.HasProducerID() && !l.producers.Seen.Load() {
		l.producers.Seen.Store(true)
	}
	l.recordArrivalLocked(r, w.cfg, w.nowMs)
	if w.mustWriteAlone(r) || (w.gathered == 0 && w.at == w.count-1) {
		if err := l.writeLocked(w.segment, w.cfg, r.Batches, r.LastOffset); err != nil {
			producers.Discard()
			return err
		}
		if r.Header.IsControl() {
			l.voidVerificationsLocked(&r.Header, a.Options.TransactionVersion)
		}
		w.appended, w.from = true, w.at+1
		return l.producers.CommitLocked(producers, r.LastOffset+1)
	}
	// Commit before the batch is written, so that the producer's next batch in this group continues its sequence.
	w.appended = true
	w.gather(r)
	return l.producers.CommitLocked(producers, r.LastOffset+1)
}

// assignOffsets gives a batch the offsets that follow the pending write, or the end of the log if nothing is pending.
func (w *groupWriter) assignOffsets(r *protocol.ValidateResult, leaderEpoch int32) {
	first := w.log.LogEndOffset()
	if w.gathered > 0 {
		first = w.end
	}
	r.Assign(first, leaderEpoch)
}

// seal encrypts the batch of r into w.sealed, and makes r refer to the encrypted batch.
func (w *groupWriter) seal(r *protocol.ValidateResult) {
	start := len(w.sealed)
	w.sealed = protocol.AppendSealed(w.sealed, r.Batches, w.log.files.Partition.Partition, w.cfg.Cipher)
	r.Batches = w.sealed[start:]
	r.Header, _ = protocol.ParseRecordBatch(r.Batches) // cannot fail: the batch is valid
}

// mustWriteAlone reports whether a batch needs a write of its own, before the producer state includes it. That is true for
// transactional and control batches. Adding them to the producer state can change the last stable offset and the transaction
// index, and readers must not see those changes before the batch is in the log.
func (w *groupWriter) mustWriteAlone(r *protocol.ValidateResult) bool {
	return r.Header.IsTransactional() || r.Header.IsControl()
}

// fitsPendingWrite reports whether a batch can go into the same write as the batches gathered so far. It returns false if the
// write would become too large, or if the segment may have to be rolled first. A needless false only costs a system call.
func (w *groupWriter) fitsPendingWrite(r *protocol.ValidateResult) bool {
	s, size := w.segment, int64(len(w.bytes)+len(r.Batches))
	if size > maxGroupBytes || w.mustWriteAlone(r) || s.Size.Load() == 0 {
		return false
	}
	// The gathered batches have no index entries yet. Assume that each of them, and this batch, will add an entry.
	_, x, err := w.log.files.OpenForAppendLocked(s)
	if err != nil || int64(max(x.Offsets.Count(), x.Times.Count())+w.gathered+1) >= w.cfg.MaxIndexSize/index.TimeEntrySize-1 {
		return false
	}
	roll, err := w.log.shouldRollLocked(s, w.cfg, size, r.LastOffset, r.MaxTimestamp, w.nowMs)
	return err == nil && !roll
}

// gather adds a batch to the pending write. It copies nothing until there is a second batch.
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

// write writes the gathered batches to the segment. After a failure it writes nothing more, and keeps returning the same error.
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

const (
	// If a disk hangs, an append blocks in a system call or on the log's mutex, and neither wait can be interrupted. These two limits keep
	// the number of such appends small. They reject nothing if the disk is only busy, because appends then still go into the page cache at
	// once.
	//
	// MaxBlockedPerLog is how many appends may wait on the mutex of one log. Further appends wait in awaitTurnToBlock, which can give up.
	MaxBlockedPerLog = 4
	// MaxBlockedPerDir is how many new appends may run in a data directory while its probe is overdue, that is, has been running for longer
	// than log.ManagerOptions.Overdue.
	MaxBlockedPerDir = 16
	// overdueCheckInterval is how often an append that waits in awaitTurnToBlock checks whether the disk hangs.
	overdueCheckInterval = 250 * time.Millisecond
)

// ErrStalled says that records were not appended because the disk hangs. A client gets KAFKA_STORAGE_ERROR, and then looks up the
// partition's leader again.
var ErrStalled = fmt.Errorf("%w: the disk does not finish its writes", protocol.ErrKafkaStorageError)

// lockForAppend takes the log's lock and returns true. It returns false without the lock if MaxBlockedPerLog appends are already waiting for
// it and the disk seems to hang.
func (l *Log) lockForAppend() bool {
	if l.files.Mu.TryLock() {
		return true
	}
	// A wait for a mutex cannot be given up, so an append needs a place in l.appenders before it may wait.
	select {
	case l.appenders <- struct{}{}:
	default:
		if !l.awaitTurnToBlock() {
			return false
		}
	}
	l.files.Mu.Lock()
	<-l.appenders
	return true
}

// awaitTurnToBlock waits for a place in Log.appenders and returns true. It gives up and returns false if the probe of the data
// directory is overdue.
func (l *Log) awaitTurnToBlock() bool {
	ticker := time.NewTicker(overdueCheckInterval)
	defer ticker.Stop()
	for !l.files.DataDir.Probe.IsOverdue.Load() {
		select {
		case l.appenders <- struct{}{}:
			return true
		case <-ticker.C:
		}
	}
	return false
}

// rejectAsStalled fails with [ErrStalled] all appends of a group that have passed validation.
func (l *Log) rejectAsStalled(group []GroupAppend) {
	for i := range group {
		a := &group[i]
		if a.appending {
			a.Err, a.Info = ErrStalled, l.emptyAppendInfo()
		}
		if a.Err != nil && a.Options.Origin == producer.OriginClient { // the producer's next batch must not overtake this one
			l.node.RecordRejected(l.files.Partition, l.TopicID(), a.Records, a.Err)
		}
	}
}
