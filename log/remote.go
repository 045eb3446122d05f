package log

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"

	"github.com/barnabas-broker/barnabas/protocol"
)

// A tiered partition (KIP-405) keeps its older records in an object store, as remote segments. Its log on the disk has only the newer
// records, from [Log.LocalStartOffset] on. Replication covers only these local records. Clients see the remote segments and the local log
// as one log, through the methods in this file. In the other files of this package, "log start offset" usually means the local start
// offset.

// Remote is the object store as the logs see it. Apart from ReadCopy, no method blocks, and all may be called with a log's lock held.
type Remote interface {
	// Offsets returns zeros for a partition that is not tiered.
	Offsets(l *Log) RemoteOffsets
	// Epochs returns the leader epochs of the remote segments in a new slice.
	Epochs(l *Log) []EpochEntry
	// MaxTimestamp returns the largest timestamp of the remote segments, or -1. It may be that of a deleted record.
	MaxTimestamp(l *Log) int64
	// Block returns a part of a remote segment: the first [RemoteBlock] that ends above offset and has a timestamp of at least
	// minTimestamp. It returns nil if there is none. reader is the principal for which the memory of the download is counted.
	//
	// If the block must be downloaded first, the error is a [PendingError]. If the store fails, or has lost records between offset and the
	// block, the error is [ErrRemoteUnavailable].
	Block(l *Log, offset, minTimestamp int64, reader string) (*RemoteBlock, error)
	// ReadCopy is [Log.ReadRemoteCopy].
	ReadCopy(ctx context.Context, l *Log, wanted OffsetRange) (Copy, error)
}

// ReadRemoteCopy downloads a part of the wanted offsets for a repair of this log, from its remote segments or its backup. Offsets that the
// object store has lost are left out, as a replica leaves out its damage. After an error, the store may still have them.
func (l *Log) ReadRemoteCopy(ctx context.Context, wanted OffsetRange) (Copy, error) {
	if r := l.manager.remote.Load(); r != nil {
		return (*r).ReadCopy(ctx, l, wanted)
	}
	return Copy{}, nil
}

// AnyTimestamp is the minTimestamp that a consumer's fetch passes to [Remote.Block]. It matches every block. It also shows that the reader
// is a consumer, which will probably read the following blocks too.
const AnyTimestamp = math.MinInt64

// RemoteOffsets says which records of a partition are in the object store: those from Start to below End.
type RemoteOffsets struct {
	// Exists says that the metadata has a start offset for the partition, which is Start. It is false until the leader first writes that
	// metadata. Until then, the log start offset is the local start offset.
	Exists bool
	Start  int64 // the records below it are deleted
	End    int64
	// Next is the lowest offset that a new record may get. It is normally End. If the records after End are lost, and an operator has
	// accepted the loss, Next is the offset after these records.
	Next int64
}

// RemoteBlock is a part of a remote segment. It holds whole batches, with the same bytes as in the leader's log. It is valid until Release
// is called.
type RemoteBlock struct {
	Object    string
	Batches   []byte
	EndOffset int64
	Aborted   []AbortedTxn // all aborted transactions that overlap Batches, and perhaps others
	// LaterTimestamp is the largest timestamp of all later blocks, or -1. It is not set for [AnyTimestamp].
	LaterTimestamp int64
	// NextOffset is the offset that the consumer will fetch next. The log sets it before it calls Release, so that the [Remote] can
	// recognize that fetch as the continuation of this one.
	NextOffset int64
	Release    func()
}

// ErrRemoteUnavailable is what clients get if the object store fails, or has lost the records. They retry it, and learn nothing
// about the store.
var ErrRemoteUnavailable error = &protocol.Error{Code: protocol.ErrKafkaStorageError, Message: "The records are in the object store, which cannot be read now."}

// ErrGapBeforeLog is a special case of [ErrRemoteUnavailable]. [Remote.Block] returns it if no block matches, and records are missing
// between the last remote segment and the local start offset.
var ErrGapBeforeLog = fmt.Errorf("%w", ErrRemoteUnavailable)

// PendingError says that records are on their way from the object store. The caller asks again when Ready is closed.
type PendingError struct{ Ready <-chan struct{} }

func (*PendingError) Error() string { return "the object store has not responded yet" }

// Unwrap returns REQUEST_TIMED_OUT, for a caller that has given up.
func (*PendingError) Unwrap() error { return protocol.ErrRequestTimedOut }

// AwaitPending waits for the download if err is a [PendingError], and then returns true: the caller should try again. It returns false if
// ctx ends first, or if err is any other error.
func AwaitPending(ctx context.Context, err error) bool {
	pending, ok := errors.AsType[*PendingError](err)
	if !ok {
		return false
	}
	select {
	case <-pending.Ready:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// SetRemote connects the logs to the object store. It is called before any log gets a role.
func (m *Manager) SetRemote(r Remote) { m.remote.Store(&r) }

// WakeReaders wakes the fetches that wait for this log, by calling the function that was passed to [Manager.OnRetention]. It is called if
// their result may have changed without an append, for example because the start offset has risen.
func (l *Log) WakeReaders() {
	if notify := l.manager.onRetention.Load(); notify != nil {
		(*notify)(l.partition)
	}
}

// remotePart returns the object store, and the range of this log's offsets that is stored there. The Remote is nil if the broker has no
// object store. The offsets are zero if the metadata has no remote log for the partition; see RemoteOffsets.Exists.
func (l *Log) remotePart() (Remote, RemoteOffsets) {
	if r := l.manager.remote.Load(); r != nil {
		return *r, (*r).Offsets(l)
	}
	return nil, RemoteOffsets{}
}

// LogStartOffset is the first offset that clients can read, as in Apache Kafka. It differs from [Log.LocalStartOffset] only for a
// tiered partition.
func (l *Log) LogStartOffset() int64 {
	local := l.LocalStartOffset() // load this first: records reach the object store before they are deleted locally
	_, remote := l.remotePart()
	return remote.earliest(local)
}

func (o RemoteOffsets) earliest(localStart int64) int64 {
	if o.Exists {
		return o.Start
	}
	return localStart
}

// IsRemote reports whether the record at offset is in the object store, according to the metadata. If so, the record's leader epoch is
// known even after the local log has deleted the record.
func (l *Log) IsRemote(offset int64) bool {
	_, remote := l.remotePart()
	return remote.Exists && remote.Start <= offset && offset < remote.End
}

// FollowLeaderStart deletes a follower's records below leaderStart, the leader's local start offset. It reports whether it has deleted any.
//
// In a tiered partition, clients can still read records below leaderStart from the object store. FollowLeaderStart does not delete such
// records. The follower keeps them until this broker has seen them in the object store.
func (l *Log) FollowLeaderStart(leaderStart int64) (bool, error) {
	if start, isHigher := l.NoteLeaderStart(leaderStart); isHigher {
		return l.RaiseLocalStartOffset(start)
	}
	return false, nil
}

// NoteLeaderStart is the first half of [Log.FollowLeaderStart], and does no I/O. It returns the offset below which the follower
// may delete its records, and whether that is above its local start offset.
func (l *Log) NoteLeaderStart(leaderStart int64) (start int64, isHigher bool) {
	if l.leaderStart.Load() != leaderStart {
		l.leaderStart.Store(leaderStart)
	}
	_, deleted := l.UnneededByFollower()
	return deleted, deleted > l.LocalStartOffset()
}

// UnneededByFollower returns two offsets that tell a follower which records it may delete. Below unneeded, the leader has no records on its
// disk, but the object store may have them. Below deleted, clients cannot read the records at all.
//
// The two offsets differ only for a tiered partition, and are at most the high watermark. Both are 0 on a leader, or if the follower has no
// records below unneeded.
func (l *Log) UnneededByFollower() (unneeded, deleted int64) {
	unneeded = min(l.leaderStart.Load(), l.HighWatermark())
	if unneeded <= l.LocalStartOffset() || l.isLeader() {
		return 0, 0
	}
	_, remote := l.remotePart()
	return unneeded, min(unneeded, remote.earliest(unneeded))
}

// ReadForFollower is [Log.ReadLocal] up to the log end offset. If the records at offset are only in the object store, it returns
// OFFSET_MOVED_TO_TIERED_STORAGE.
func (l *Log) ReadForFollower(offset int64, maxBytes int, minOneBatch bool) (FetchData, error) {
	// A follower rejects a bad batch, but cannot tell its leader. If the leader trusted the batch, it would send it again and again until
	// that trust ends. So it verifies all that a follower gets while it catches up. In-sync followers read above the high watermark.
	isCatchingUp := offset < l.HighWatermark()
	data, err := l.readLocal(readRequest{offset: offset, maxBytes: int64(maxBytes), upTo: UpToLogEnd, minOneBatch: minOneBatch, trustsNothing: isCatchingUp})
	if err != nil && offset < data.LogStartOffset && offset >= l.LogStartOffset() {
		err = protocol.ErrOffsetMovedToTieredStorage
	}
	return data, err
}

// ReadForClient is like [Log.ReadLocal], but also serves the offsets that are only in the object store, from [Log.LogStartOffset] on. If
// the records have not been downloaded yet, the error is a [PendingError]. The result then has no records, but its high watermark and other
// offsets are valid. reader is the principal for which the memory of a download is counted.
//
// maxBytes limits the size of the decrypted batches, as [Region.AppendOpened] returns them. So the region of an encrypted topic
// can be larger than maxBytes.
func (l *Log) ReadForClient(offset int64, maxBytes int, upTo UpTo, minOneBatch bool, reader string) (FetchData, error) {
	data, err := l.readLocal(readRequest{offset: offset, maxBytes: int64(maxBytes), sizes: openedSizes, upTo: upTo, minOneBatch: minOneBatch})
	localStart := data.LogStartOffset
	store, remote := l.remotePart()
	data.LogStartOffset = remote.earliest(localStart)
	// Read from the object store only if the offset lies between the log start offset and the local start offset.
	switch {
	case err != nil && !errors.Is(err, protocol.ErrOffsetOutOfRange):
		return data, err
	case offset < remote.Start:
		data.Region.Release()
		return data, &OffsetOutOfRangeError{Partition: l.partition, Asked: offset, LogStart: data.LogStartOffset, End: l.LogEndOffset()}
	case offset >= localStart:
		return data, err
	case offset >= remote.End && !l.isLeader() && (remote.End > 0 || l.Config().RemoteStorage):
		return data, protocol.ErrNotLeaderOrFollower // the leader has uploaded these records, but this broker's metadata does not show that yet
	case offset < data.LogStartOffset:
		return data, err
	case maxBytes <= 0 && !minOneBatch:
		return data, nil
	}
	block, err := store.Block(l, offset, AnyTimestamp, reader)
	if err != nil {
		return data, err
	}
	if block == nil { // the records up to the local start offset are lost, and an operator has accepted that
		local, err := l.ReadForClient(localStart, maxBytes, upTo, minOneBatch, reader)
		if err != nil || local.Region.Size() > 0 {
			return local, err
		}
		// No record follows yet. Without a batch to pass, a consumer would never reach the end offset.
		local.Region.Release()
		block = &RemoteBlock{Batches: l.appendAsStored(nil, LossBatch(localStart-1), localStart-1), Release: func() {}}
	}
	err = l.readBlock(block, &data, int64(maxBytes), upTo, minOneBatch)
	return data, err
}

// readBlock sets data.Region to the batches of block that the read asks for, beginning at data.FirstOffset. The region takes over the
// block, and releases it later. If there are no such batches, readBlock releases the block itself.
func (l *Log) readBlock(block *RemoteBlock, data *FetchData, maxBytes int64, upTo UpTo, minOneBatch bool) error {
	o, limit := l.openBlock(block), data.HighWatermark
	if upTo == UpToLastStable {
		limit = data.LastStableOffset
	}
	var from, to, opened, firstBase int64
	for to < int64(len(block.Batches)) {
		h, err := block.header(to)
		if err != nil {
			o.file.release()
			return err
		}
		if h.lastOffset < data.FirstOffset {
			from = h.end()
		} else if h.baseOffset >= limit || (opened+h.openedSize() > maxBytes && (to > from || !minOneBatch)) {
			break
		} else {
			if to == from {
				firstBase = h.baseOffset
			}
			data.NextOffset = h.lastOffset + 1
			opened += h.openedSize()
		}
		to = h.end()
	}
	block.NextOffset = max(data.FirstOffset, data.NextOffset)
	if to == from {
		return o.file.releaseChecked()
	}
	data.Region, data.IsRemote = Region{file: o.file, pos: from, size: to - from}, true
	if l.Config().Cipher != nil {
		data.Region.encrypted = o
	}
	// If records were lost and an operator has accepted that, the batches can begin above the requested offset. An aborted transaction
	// whose marker lies in that gap must not be listed. The consumer would never see the marker, so it would skip the producer's later
	// records as aborted too.
	first := max(data.FirstOffset, firstBase)
	for _, t := range block.Aborted {
		if upTo == UpToLastStable && t.LastOffset >= first && t.FirstOffset < data.NextOffset {
			data.AbortedTransactions = append(data.AbortedTransactions, AbortedTransaction{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset})
		}
	}
	return nil
}

func (b *RemoteBlock) header(pos int64) (batchHeader, error) {
	h, err := parseBatchHeader(b.Batches[pos:], pos)
	if err == nil && h.end() > int64(len(b.Batches)) {
		err = protocol.ErrBatchTruncated
	}
	if err != nil {
		return h, &CorruptBatchError{Path: b.Object, Pos: pos, Err: err}
	}
	return h, nil
}

// openBlock wraps a block in an openSegment, so that it can be read like a segment's file. The block is released together with the last
// reference to that file.
func (l *Log) openBlock(b *RemoteBlock) *openSegment {
	return &openSegment{log: l, path: b.Object, file: newOpenFile(blockFile{block: b}, nil)}
}

// InMemory returns the bytes of a region from the object store, and the size of the whole block that it keeps in memory. It returns
// nil for any other region. The bytes must not be changed.
func (r *Region) InMemory() (stored []byte, blockSize int64) {
	if r.file != nil {
		if f, ok := r.file.f.(blockFile); ok {
			return f.block.Batches[r.pos:][:r.size], int64(cap(f.block.Batches))
		}
	}
	return nil, 0
}

// blockFile is a File that reads from a block in memory. It implements only the methods that a [Region] calls; the embedded File is nil.
type blockFile struct {
	File
	block *RemoteBlock
}

func (f blockFile) ReadAt(p []byte, pos int64) (int, error) {
	return bytes.NewReader(f.block.Batches).ReadAt(p, pos)
}

func (f blockFile) OS() *os.File { return nil }

func (f blockFile) Close() error {
	f.block.Release()
	return nil
}

// epochsWithRemote returns the leader epochs of the remote segments, followed by those of the log.
func (l *Log) epochsWithRemote() *LeaderEpochCache {
	all := new(LeaderEpochCache)
	var local []EpochEntry
	if c, err := l.epochCache(); err == nil {
		local = c.Entries()
	}
	if store, remote := l.remotePart(); remote.End > 0 {
		for _, e := range store.Epochs(l) {
			// Skip epochs beyond the end of the log. They can exist for a moment, because a mirror truncates its local log first, and its
			// remote segments afterwards.
			if e.Epoch >= 0 && e.StartOffset < l.LogEndOffset() {
				all.AssignEntry(e)
			}
		}
	}
	for _, e := range local {
		all.AssignEntry(e)
	}
	return all
}

// LatestEpochWithRemote is [Log.LatestEpoch], also for a log whose batches are all in the object store.
func (l *Log) LatestEpochWithRemote() int32 {
	if epoch := l.LatestEpoch(); epoch >= 0 {
		return epoch
	}
	return l.epochsWithRemote().LatestEpoch()
}

// continueRemote is called before a replica becomes leader, and makes sure that its log continues the remote segments. After an unclean
// election, a power cut or the loss of a disk, the log may end before the remote segments do, or have different records at the same
// offsets. continueRemote then empties the log, and starts it at the end of the remote segments. Otherwise new records would reuse the
// offsets of uploaded records, and an empty replica would make the uploaded records unreadable.
func (l *Log) continueRemote(leaderEpoch int32) error {
	store, remote := l.remotePart()
	isNewLeadership := leaderEpoch > l.LeaderEpoch() || (leaderEpoch == l.LeaderEpoch() && !l.isLeader())
	if remote.Next <= l.LocalStartOffset() || !isNewLeadership {
		return nil
	}
	if remote.Next <= l.LogEndOffset() {
		epochs := store.Epochs(l)
		if len(epochs) == 0 || remote.End <= l.LocalStartOffset() {
			return nil
		}
		if differs, err := l.hasOtherEpochAt(remote.End-1, epochs[len(epochs)-1].Epoch); !differs {
			return err
		}
	}
	l.manager.opts.Logger.Warn("the log of the new leader begins again after the records in the object store, as is normal after a restore",
		"partition", l.partition, "logEndOffset", l.LogEndOffset(), "offset", remote.Next)
	if err := l.BecomeFollower(leaderEpoch); err != nil {
		return err
	}
	return l.TruncateFullyAndStartAt(remote.Next, leaderEpoch)
}

// hasOtherEpochAt reports whether the log has a batch at offset whose leader epoch is not the given one. The caller deletes records if the
// result is true. So a mismatch in the epoch cache is not enough, and the batch's own header is read to confirm it.
func (l *Log) hasOtherEpochAt(offset int64, epoch int32) (bool, error) {
	if l.EpochForOffset(offset) == epoch {
		return false, nil
	}
	data, err := l.ReadLocal(offset, headerPeekSize, UpToLogEnd, false)
	defer data.Region.Release()
	if err != nil || data.Region.Size() == 0 {
		return false, err
	}
	b, err := data.Region.AppendStored(nil)
	if err != nil {
		return false, err
	}
	h, err := parseBatchHeader(b, 0)
	return err == nil && h.baseOffset <= offset && h.epoch != epoch, err
}

// AbortedTxns returns the aborted transactions that overlap the offset range [first, end). end must not be above the last stable offset.
func (l *Log) AbortedTxns(first, end int64) ([]AbortedTxn, error) {
	txns, err := l.AbortedTxnsIn(first, end)
	if l.segments.Load().floor(first) < 0 { // checked last, because retention can remove a segment at any time
		return nil, fmt.Errorf("%w: offset %d of %v", protocol.ErrOffsetOutOfRange, first, l.partition)
	}
	return txns, err
}

// SegmentAround returns the base offsets of the segment that holds offset and of the next segment. If there is no next segment, next is
// math.MaxInt64.
func (l *Log) SegmentAround(offset int64) (base, next int64) {
	segments := *l.segments.Load()
	i := max(0, segments.floor(offset))
	if i == len(segments)-1 {
		return segments[i].baseOffset, math.MaxInt64
	}
	return segments[i].baseOffset, segments[i+1].baseOffset
}

// SizeFrom returns the size of the batches from offset to the end of the log.
func (l *Log) SizeFrom(offset int64) (int64, error) {
	segments, end, _ := l.segmentsAndEnd()
	if offset >= end {
		return 0, nil
	}
	segments = segments[max(0, segments.floor(offset)):]
	pos, err := l.positionOf(segments[0], offset, segments[0].size.Load(), -1)
	return segments.size() - pos, err
}

// ProducersBelow returns a snapshot of the producers whose last batch lies below offset. It is for a new replica whose log begins at
// offset. That replica never gets the batches of these producers, so it would otherwise not know them.
func (l *Log) ProducersBelow(offset int64) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p, err := l.producersLocked()
	if err != nil {
		return nil, err
	}
	return p.SnapshotBelow(offset), nil
}

// StartWithProducers empties the log and starts it at offset, like [Log.TruncateFullyAndStartAt]. Then it loads the producers in snapshot,
// which is the result of [Log.ProducersBelow] on the log that is being copied.
func (l *Log) StartWithProducers(offset int64, snapshot []byte, leaderEpoch int32) error {
	entries, err := ParseProducerSnapshot(snapshot)
	if err == nil {
		err = l.TruncateFullyAndStartAt(offset, leaderEpoch)
	}
	if err != nil || len(entries) == 0 {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	p, err := l.producersLocked()
	if err != nil || l.LogEndOffset() != offset {
		return err
	}
	l.producersSeen.Store(true)
	if err := p.InstallSnapshot(offset, entries, l.manager.historyLimit()); err != nil {
		return l.fail("write producer snapshot", err)
	}
	return nil
}
