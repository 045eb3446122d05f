package replica

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/repair"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A tiered partition (KIP-405) keeps its older records in an object store, as remote segments. Its log on the disk has only the newer
// records, from [Log.LocalStartOffset] on. Replication covers only these local records. Clients see the remote segments and the local log
// as one log, through the methods in this file and [Log.OffsetForClient]. In the other files of this package, "log start offset" usually means the local start
// offset.

// Remote is the object store as the logs see it. Apart from ReadCopy, no method blocks, and all may be called with a log's lock held.
type Remote interface {
	// Offsets returns zeros for a partition that is not tiered.
	Offsets(l *Log) RemoteOffsets
	// Epochs returns the leader epochs of the remote segments in a new slice.
	Epochs(l *Log) []checkpoint.EpochEntry
	// MaxTimestamp returns the largest timestamp of the remote segments, or -1. It may be that of a deleted record.
	MaxTimestamp(l *Log) int64
	// Block returns a part of a remote segment: the first [RemoteBlock] that ends above offset and has a timestamp of at least
	// minTimestamp. It returns nil if there is none. reader is the principal for which the memory of the download is counted.
	//
	// If the block must be downloaded first, the error is a [PendingError]. If the store fails, or has lost records between offset and the
	// block, the error is [ErrRemoteUnavailable].
	Block(l *Log, offset, minTimestamp int64, reader string) (*RemoteBlock, error)
	// ReadCopy is [Log.ReadRemoteCopy].
	ReadCopy(ctx context.Context, l *Log, wanted segment.OffsetRange) (repair.Copy, error)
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
	Aborted   []index.AbortedTxn // all aborted transactions that overlap Batches, and perhaps others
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

// WakeReaders wakes the fetches that wait for this log, by calling [Shared].OnRetention. It is called if
// their result may have changed without an append, for example because the start offset has risen.
func (l *Log) WakeReaders() {
	if notify := l.node.OnRetention.Load(); notify != nil {
		(*notify)(l.files.Partition)
	}
}

// remotePart returns the object store, and the range of this log's offsets that is stored there. The Remote is nil if the broker has no
// object store. The offsets are zero if the metadata has no remote log for the partition; see RemoteOffsets.Exists.
func (l *Log) remotePart() (Remote, RemoteOffsets) {
	if r := l.node.Remote.Load(); r != nil {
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
	if start, isHigher := l.SetLeaderStart(leaderStart); isHigher {
		return l.RaiseLocalStartOffset(start)
	}
	return false, nil
}

// SetLeaderStart is the first half of [Log.FollowLeaderStart], and does no I/O. It returns the offset below which the follower
// may delete its records, and whether that is above its local start offset.
func (l *Log) SetLeaderStart(leaderStart int64) (start int64, isHigher bool) {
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
	q := segment.ReadRequest{Offset: offset, MaxBytes: int64(maxBytes), UpTo: segment.UpToLogEnd, MinOneBatch: minOneBatch, TrustsNothing: isCatchingUp}
	data, err := l.readLocal(q)
	if err != nil && offset < data.LogStartOffset && offset >= l.LogStartOffset() {
		err = protocol.ErrOffsetMovedToTieredStorage
	}
	return data, err
}

// ReadForClient is like [Log.ReadLocal], but also serves the offsets that are only in the object store, from [Log.LogStartOffset] on. If
// the records have not been downloaded yet, the error is a [PendingError]. The result then has no records, but its high watermark and other
// offsets are valid. reader is the principal for which the memory of a download is counted.
//
// maxBytes limits the size of the decrypted batches, as [segment.Region.AppendOpened] returns them. So the region of an encrypted topic
// can be larger than maxBytes.
func (l *Log) ReadForClient(offset int64, maxBytes int, upTo segment.UpTo, minOneBatch bool, reader string) (FetchData, error) {
	data, err := l.readLocal(segment.ReadRequest{Offset: offset, MaxBytes: int64(maxBytes), Sizes: segment.OpenedSizes, UpTo: upTo, MinOneBatch: minOneBatch})
	localStart := data.LogStartOffset
	store, remote := l.remotePart()
	data.LogStartOffset = remote.earliest(localStart)
	// Read from the object store only if the offset lies between the log start offset and the local start offset.
	switch {
	case err != nil && !errors.Is(err, protocol.ErrOffsetOutOfRange):
		return data, err
	case offset < remote.Start:
		data.Region.Release()
		return data, &OffsetOutOfRangeError{Partition: l.files.Partition, Asked: offset, LogStart: data.LogStartOffset, End: l.LogEndOffset()}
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
		block = &RemoteBlock{Batches: l.files.AppendAsStored(nil, segment.LossBatch(localStart-1), localStart-1), Release: func() {}}
	}
	err = l.readBlock(block, &data, int64(maxBytes), upTo, minOneBatch)
	return data, err
}

// readBlock sets data.Region to the batches of block that the read asks for, beginning at data.FirstOffset. The region takes over the
// block, and releases it later. If there are no such batches, readBlock releases the block itself.
func (l *Log) readBlock(block *RemoteBlock, data *FetchData, maxBytes int64, upTo segment.UpTo, minOneBatch bool) error {
	o, limit := l.files.OpenBlock(block.Object, block.Batches, block.Release), data.HighWatermark
	if upTo == segment.UpToLastStable {
		limit = data.LastStableOffset
	}
	defer o.File.Release()
	var from, to, opened, firstBase int64
	for to < int64(len(block.Batches)) {
		h, err := block.header(to)
		if err != nil {
			return err
		}
		if h.LastOffset < data.FirstOffset {
			from = h.End()
		} else if h.BaseOffset >= limit || (opened+h.OpenedSize() > maxBytes && (to > from || !minOneBatch)) {
			break
		} else {
			if to == from {
				firstBase = h.BaseOffset
			}
			data.NextOffset = h.LastOffset + 1
			opened += h.OpenedSize()
		}
		to = h.End()
	}
	block.NextOffset = max(data.FirstOffset, data.NextOffset)
	if to == from {
		return nil
	}
	data.Region, data.IsRemote = o.Region(from, to-from), true
	// If records were lost and an operator has accepted that, the batches can begin above the requested offset. An aborted transaction
	// whose marker lies in that hole must not be listed. The consumer would never see the marker, so it would skip the producer's later
	// records as aborted too.
	first := max(data.FirstOffset, firstBase)
	for _, t := range block.Aborted {
		if upTo == segment.UpToLastStable && t.LastOffset >= first && t.FirstOffset < data.NextOffset {
			data.AbortedTransactions = append(data.AbortedTransactions, AbortedTransaction{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset})
		}
	}
	return nil
}

func (b *RemoteBlock) header(pos int64) (segment.Header, error) {
	h, err := segment.ParseHeader(b.Batches[pos:], pos)
	if err == nil && h.End() > int64(len(b.Batches)) {
		err = protocol.ErrBatchTruncated
	}
	if err != nil {
		return h, &segment.CorruptBatchError{Path: b.Object, Pos: pos, Err: err}
	}
	return h, nil
}

// epochsWithRemote returns the leader epochs of the remote segments, followed by those of the log.
func (l *Log) epochsWithRemote() *checkpoint.EpochCache {
	all := new(checkpoint.EpochCache)
	var local []checkpoint.EpochEntry
	if c, err := l.files.EpochCache(); err == nil {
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
	l.files.Logger.Warn("the log of the new leader begins again after the records in the object store, as is normal after a restore",
		"partition", l.files.Partition, "logEndOffset", l.LogEndOffset(), "offset", remote.Next)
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
	data, err := l.ReadLocal(offset, segment.HeaderPeekSize, segment.UpToLogEnd, false)
	defer data.Region.Release()
	if err != nil || data.Region.Size() == 0 {
		return false, err
	}
	b, err := data.Region.AppendStored(nil)
	if err != nil {
		return false, err
	}
	h, err := segment.ParseHeader(b, 0)
	return err == nil && h.BaseOffset <= offset && h.Epoch != epoch, err
}
