package fetch

import (
	"errors"
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// inlineRegion is the size below which a region (a byte range of a log file) is copied into the response instead of being sent
// by sendfile. For so few bytes, a single write of everything is cheaper.
const inlineRegion = 8 << 10

// maxInline limits how many bytes of small regions are copied into one response for a consumer. Further regions are sent by sendfile.
const maxInline = 1 << 20

// readAllPartitions reads f.partitions into f.results, and discards the results of an earlier read. It reports whether the response
// should be sent now, for example because there are enough bytes or a partition has an error.
func (f *fetch) readAllPartitions() bool {
	f.results = f.results[:0]
	f.held.Store(false)
	f.r.Scratch, f.lacksCopyMemory, f.remoteBlockBytes = f.r.Scratch[:0], false, 0
	f.confirming, f.lacksProof, f.recordedTopic = nil, false, ""
	image := f.h.Image()
	// A request without partitions normally gets its response at once. There are two exceptions, which wait. One is an incremental fetch:
	// its list is empty because all partitions of the session are quiet. The other is any request in a follower's session.
	enough := len(f.partitions) == 0 && (f.session == nil || (f.full && !f.hasFollowerSession()))
	left, got, found := f.maxBytes, int64(0), int64(0)
	isPending := false
	for i := range f.partitions {
		f.results = append(f.results, fetchResult{})
		res := &f.results[i]
		// The first partition that has records returns at least one batch, even if that exceeds the size limits (KIP-74).
		err := f.readPartition(image, &f.partitions[i], res, left, got == 0 && !f.hardLimit)
		if errors.Is(err, log.ErrClosed) {
			// The log may have been moved to another data directory since it was found.
			res.region.Release()
			err = f.readPartition(image, &f.partitions[i], res, left, got == 0 && !f.hardLimit)
		}
		leader := int32(-1)
		if err != nil && f.redirects {
			leader, err = f.redirectToLeader(image, &f.partitions[i], res, err)
		}
		damage, isDamaged := errors.AsType[*log.DamageError](err)
		switch {
		case isDamaged && !f.replica && leader < 0:
			f.awaitRepair(&f.partitions[i], res, damage)
		case errors.Is(err, log.ErrRemoteUnavailable):
			// The object store is unavailable. We delay this error like an empty response. Otherwise the consumer would ask again at
			// once, while the object store needs time to recover.
			f.failPartition(&f.partitions[i], res, err)
			isPending, res.isBlocked = true, true
		case errors.Is(err, errUnconfirmed):
			// We delay this error too, because the leadership may be confirmed before the wait ends.
			f.failPartition(&f.partitions[i], res, err)
		case err != nil:
			f.failPartition(&f.partitions[i], res, err)
			enough = enough || !f.shouldDelayFollowerError(err)
		case res.out.DivergingEpoch != nil, res.out.PreferredReadReplica >= 0, res.isRemote:
			enough = true
		}
		if leader >= 0 {
			res.out.PreferredReadReplica, enough = leader, true
		}
		if res.source != nil {
			found++
		}
		size := int64(max(0, res.out.RecordsSize))
		// An empty batch must not count. A consumer may get it with each request, and would then never get a first batch that exceeds
		// its limits from a later partition.
		if res.hasEmptyBatch {
			size = 0
		}
		got += size
		isPending = isPending || res.pending != nil
		// If the request's MaxBytes is negative, the first partition that is really read must see the negative value; see
		// handleNegativeSizeLimit. The max below would replace that value by 0, so we skip it for a partition that is unknown or not
		// authorized.
		if !res.rejected {
			left = max(0, left-size)
		}
	}
	f.h.Metrics.Fetches.Add(found)
	if isPending && got == 0 {
		f.waitForPending()
	}
	if f.lacksCopyMemory {
		f.noteNoConversionMemory()
	}
	// If memory is short, we send the records that we have, even if they are fewer than the client's minimum.
	return enough || got >= f.minBytes || (f.lacksCopyMemory && got > 0)
}

// awaitRepair makes a consumer wait at damaged records. The partition gets no error, because clients pause after an error, and some
// pass it to the application. It gets no offsets either, from which a client might conclude that the records are gone. The end of the
// repair wakes the fetch, so the consumer loses no further time.
func (f *fetch) awaitRepair(p *fetchPartition, res *fetchResult, damage *log.DamageError) {
	res.region.Release()
	res.out, res.from, res.to = emptyResponse(p), 0, 0
	res.pending, res.isBlocked = damage.Changed(), true
	f.setAbortedTransactions(&res.out, nil)
}

// emptyResponse returns a partition's response without records, offsets or an error.
func emptyResponse(p *fetchPartition) protocol.FetchResponsePartition {
	return protocol.FetchResponsePartition{Partition: p.key.partition, HighWatermark: -1, LastStableOffset: -1, LogStartOffset: -1, PreferredReadReplica: -1}
}

// readPartition reads one partition into res. left is how many bytes of records the response still has room for. If minOneBatch is true,
// the first batch is returned even if it is larger. The result usually refers to a region of the log file. Records are copied only if
// they are few, or if they cannot be sent as they are stored. After an error, the caller must release res.region.
func (f *fetch) readPartition(image *metadata.Image, p *fetchPartition, res *fetchResult, left int64, minOneBatch bool) error {
	res.out = emptyResponse(p)
	partition, err := f.authorizeAndFindPartition(image, p)
	if err != nil {
		// Apache Kafka checks its metadata before the first read, and puts the partitions that fail this check at the end of the
		// response. A partition that fails only after a wait keeps its place.
		res.rejected = f.waiter == nil && err != protocol.ErrInconsistentTopicID //nolint:errorlint // the bare code is meant
		return err
	}
	res.source = partition
	partition.Traffic.Fetches.Add(1)
	replicaOf := partition.Leader
	if !f.replica && f.r.Version >= 11 {
		replicaOf = partition.Replica // from v11 on, a consumer may read from a follower (KIP-392)
	}
	l, role, err := replicaOf(max(p.currentLeaderEpoch, -1))
	if err != nil {
		return err
	}
	if f.replica {
		if err := f.checkFollower(image, p, role); err != nil {
			return err
		}
		if !slices.Contains(role.ISR, f.replicaID) && f.h.sending.Wait(partition.TopicPartition, time.Now()) > 0 {
			left, minOneBatch = 0, false // throttled (KIP-73): send only offsets, no records
		}
	}
	// Clients older than v10 cannot decompress zstd (KIP-110).
	if f.r.Version < 10 && f.topicIsZstd(l) {
		return protocol.ErrUnsupportedCompressionType
	}
	// A follower sends a consumer back to the leader if the follower may be outdated. A leader may send it to a nearer follower.
	defersToLeader := f.redirects && role.Leader != f.h.NodeID
	if defersToLeader && partition.SendsConsumersBack() {
		return errAskLeader
	}
	if f.redirectToFollower(image, partition, l, p, res) {
		return nil
	}
	// A position beyond our log may be valid at a newer leader that we do not know of. Before the code below reports a divergence or
	// OFFSET_OUT_OF_RANGE, we must be sure that there is no such leader.
	if !f.replica && p.isBeyond(l) {
		if reason := f.checkBeyondEnd(partition, role, res); reason != nil {
			res.isBlocked = true
			return f.withhold(p, res, reason)
		}
	}
	if res.out.DivergingEpoch, err = replication.DivergingEpoch(l, p.lastFetchedEpoch, p.fetchOffset); err != nil {
		return err
	}
	if res.out.DivergingEpoch != nil {
		if defersToLeader {
			return errAskLeader
		}
		f.setResponseOffsets(&res.out, l)
		return nil
	}
	most := int(min(int64(p.partitionMaxBytes), left, math.MaxInt32))
	if most < 0 {
		return f.handleNegativeSizeLimit(l, p, res)
	}
	// Clients of v0–v2 must not get more bytes than their limit. We still read the whole first batch, because it has to be converted.
	// downConvert then truncates the result at the limit. The truncated message tells the client that it must ask for more bytes.
	data, err := f.readLog(l, p, res, most, minOneBatch || (f.hardLimit && most > 0))
	if err != nil {
		return err
	}
	res.nextOffset = data.NextOffset
	res.out.HighWatermark, res.out.LastStableOffset, res.out.LogStartOffset = data.HighWatermark, data.LastStableOffset, data.LogStartOffset
	if f.replica {
		f.reportFollowerOffset(partition, l, role, p, res)
	}
	f.setAbortedTransactions(&res.out, data.AbortedTransactions)
	if data.FirstBatchTooBig && !f.hardLimit {
		// The first batch does not fit, because other partitions have filled the response. A part of it would be useless.
		// Apache leaves out the aborted transactions then, too.
		data.Region.Release()
		res.out.AbortedTransactions = nil
	}
	res.region = data.Region
	res.out.RecordsSize = int(res.region.Size())
	res.isAtEnd = res.out.RecordsSize == 0 && p.fetchOffset >= f.readLimit(l, &data)
	// An empty response with a high watermark tells the consumer that it has read everything. A leader needs a proof for that.
	if res.isAtEnd && !f.replica {
		if reason := partition.CheckFetchedEnd(role, data.HighWatermark); reason != nil {
			return f.withhold(p, res, reason)
		}
	}
	// Finally, decide how the records are sent. They are converted for an old client, and copied if they are few or if they cannot be
	// sent as they are stored. In all other cases the connection sends them directly from the region.
	if f.r.Version <= 3 && res.region.Size() > 0 {
		return f.readDownConverted(l, p, res, data.NextOffset, most, minOneBatch)
	}
	if f.reserveInline(int(res.region.Size())) {
		return f.copyRegion(res)
	}
	if (res.region.IsEncrypted() && !f.replica) || (data.IsRemote && !f.reserveRemoteBlock(res)) {
		return f.copyLargeRegion(l, p, res, minOneBatch)
	}
	return nil
}

// reserveInline reports whether a region of size bytes should be copied into the response; see inlineRegion. If so, and if the client is
// a consumer, it has reserved the memory for the copy.
func (f *fetch) reserveInline(size int) bool {
	if size == 0 || size >= inlineRegion {
		return false
	}
	return f.replica || (len(f.r.Scratch) < maxInline && f.r.ReserveInline(size))
}

// readLimit returns the offset up to which the client may read.
func (f *fetch) readLimit(l *log.Log, data *log.FetchData) int64 {
	switch f.upTo {
	case log.UpToHighWatermark:
		return data.HighWatermark
	case log.UpToLastStable:
		return data.LastStableOffset
	}
	return l.LogEndOffset()
}

// handleNegativeSizeLimit completes the read of a partition whose size limit is negative. As in Apache Kafka, the response is empty if
// there are no records to read, and an error otherwise.
func (f *fetch) handleNegativeSizeLimit(l *log.Log, p *fetchPartition, res *fetchResult) error {
	data, err := f.readLog(l, p, res, 1, true)
	if err != nil {
		return err
	}
	found := data.Region.Size() > 0
	data.Region.Release()
	if found {
		return protocol.ErrUnknownServerError
	}
	res.out.HighWatermark, res.out.LastStableOffset, res.out.LogStartOffset = data.HighWatermark, data.LastStableOffset, data.LogStartOffset
	f.setAbortedTransactions(&res.out, nil)
	return nil
}

// setAbortedTransactions sets the aborted transactions of the records that were read. Only clients with isolation level
// read_committed get this list, which may be empty.
func (f *fetch) setAbortedTransactions(out *protocol.FetchResponsePartition, aborted []log.AbortedTransaction) {
	if f.upTo != log.UpToLastStable {
		return
	}
	out.AbortedTransactions = make([]protocol.AbortedTransaction, len(aborted))
	for i, a := range aborted {
		out.AbortedTransactions[i] = protocol.AbortedTransaction{ProducerID: a.ProducerID, FirstOffset: a.FirstOffset}
	}
}

// authorizeAndFindPartition checks the client's permission, finds the partition's replica on this broker, and records the access in the
// audit log if the topic requires that. The permission comes first, so that a client without it cannot find out which topic names exist.
func (f *fetch) authorizeAndFindPartition(image *metadata.Image, p *fetchPartition) (*replication.Partition, error) {
	name := p.name
	if (f.session != nil && f.session.usesIDs) || f.r.Version >= 13 {
		// p.name is the name that the topic id had when the client first requested it. If the topic has been deleted since, we continue
		// with that name. The lookup below then fails, because no topic has the name, or because a new topic with another id has it.
		if topic := image.TopicByID(p.key.id); topic != nil {
			name = topic.Name
			p.name = name // the name may have been unknown until now, and fetch.park looks the partition up by name
		} else if name == "" {
			return nil, protocol.ErrUnknownTopicID
		}
	}
	if f.replica {
		if !f.h.Authorize(f.r, acl.ClusterAction, acl.Cluster()) {
			return nil, protocol.ErrTopicAuthorizationFailed
		}
	} else if !f.h.Authorize(f.r, acl.Read, acl.Topic(name)) {
		return nil, protocol.ErrTopicAuthorizationFailed
	}
	partition, err := f.h.HostedPartition(name, p.key.partition)
	if err != nil {
		return nil, err
	}
	if f.r.Version >= 13 && !partition.IsOf(p.key.id) {
		return nil, protocol.ErrInconsistentTopicID
	}
	// A read may have hundreds of partitions of a topic, usually in a row. The audit log knows only topics, so the first one is enough.
	if name != f.recordedTopic {
		if err := f.h.AuditAccess(f.r, image, f.operation(), name); err != nil {
			return partition, err
		}
		f.recordedTopic = name
	}
	return partition, nil
}

// topicIsZstd reports whether the topic has compression.type=zstd.
func (f *fetch) topicIsZstd(l *log.Log) bool {
	c := l.Config()
	return !c.ProducerCodec && c.Compression == protocol.CodecZstd
}

// copyRegion copies res.region into the request's scratch buffer, and releases the region. If the topic is encrypted, a consumer gets the
// batches decrypted, and a follower gets them as they are stored. If a batch cannot be decrypted, the consumer gets the batches before it
// now, and the error with its next fetch.
func (f *fetch) copyRegion(res *fetchResult) (err error) {
	res.from = len(f.r.Scratch)
	if f.replica {
		f.r.Scratch, err = res.region.AppendStored(f.r.Scratch)
	} else {
		f.r.Scratch, err = res.region.AppendOpened(f.r.Scratch)
	}
	res.region.Release()
	res.to = len(f.r.Scratch)
	res.out.RecordsSize = res.to - res.from
	if res.to > res.from {
		return nil
	}
	return err
}

// copyLargeRegion is like copyRegion, for a large region that sendfile cannot send because it is encrypted or comes from the object
// store. It reserves memory for the copy, and copies fewer batches if memory is short.
//
// A client concludes from an empty response that there are no records (KIP-74). So if minOneBatch is true, copyLargeRegion copies at
// least one batch, even if the client has used up its share of the memory. That fails if the batch is too large, or if the broker has no
// memory left at all. A fetch that may still wait then tries once more after starvedWait. Any other fetch gets KAFKA_STORAGE_ERROR, which
// clients retry.
func (f *fetch) copyLargeRegion(l *log.Log, p *fetchPartition, res *fetchResult, minOneBatch bool) error {
	if _, err := f.reserveRegion(l, p, res, 0); err != nil {
		return err
	}
	if res.region.Size() == 0 && minOneBatch {
		if _, err := f.readFewer(l, p, res, inlineRegion); err != nil {
			return err
		}
		if size := res.region.Size(); size > maxInline+inlineRegion || !f.r.ReserveFirstBatch(size) {
			res.region.Release()
			mayWait := !f.isLastRead.Load() && f.minBytes > 0 && !res.isRemote
			if mayWait {
				return nil
			}
			return protocol.Errorf(protocol.ErrKafkaStorageError, "no memory is left to copy a batch of %d bytes", size)
		}
	}
	f.r.GrowScratch(int(res.region.Size()))
	return f.copyRegion(res)
}

// reserveRegion reserves the memory for a copy of res.region. If there is too little memory, it sets f.lacksCopyMemory, and replaces the region
// with a shorter or an empty one.
//
// The argument next is the offset after the region's records. reserveRegion returns it unchanged, unless it has read a shorter region. It
// then returns the offset after that region.
func (f *fetch) reserveRegion(l *log.Log, p *fetchPartition, res *fetchResult, next int64) (int64, error) {
	size := res.region.Size()
	granted := f.r.ReserveConverted(size)
	if granted == size {
		return next, nil
	}
	f.lacksCopyMemory, res.out.RecordsSize = true, 0
	res.region.Release()
	if granted == 0 {
		return next, nil
	}
	next, err := f.readFewer(l, p, res, int(granted))
	f.r.HoldConverted(f.remoteBlockBytes + int64(len(f.r.Scratch)) + res.region.Size()) // a single batch may be larger than what was granted
	return next, err
}

// readFewer reads a partition again, with the lower size limit most. It returns at least one batch, even if that batch is larger. The
// caller must have released res.region.
func (f *fetch) readFewer(l *log.Log, p *fetchPartition, res *fetchResult, most int) (next int64, err error) {
	data, err := f.readLog(l, p, res, most, true)
	res.region, res.nextOffset = data.Region, data.NextOffset
	f.setAbortedTransactions(&res.out, data.AbortedTransactions)
	return data.NextOffset, err
}

// maxEmptyReads limits how often one fetch reads further batches because down-conversion left no records.
const maxEmptyReads = 10_000

// overflow is the header of a fake message that claims to be larger than any response. A client that receives it asks for more bytes next
// time. Apache Kafka sends it whenever conversion leaves no records. We first try the following batches, and send it only after
// maxEmptyReads such attempts.
var overflow = [...]byte{255, 255, 255, 255, 255, 255, 255, 255, 127, 255, 255, 255}

// readDownConverted down-converts the records for a client of Fetch v0–v3. Control records do not exist in the old formats and are
// dropped. If no records are left, readDownConverted continues with the following batches, because an empty response would not let
// the client advance its offset.
//
// It moves p.fetchOffset past the batches that left no records. Otherwise a fetch that waits afterwards would count those batches as
// available data, and convert them again. The change does not affect later requests, because these versions have no sessions.
func (f *fetch) readDownConverted(l *log.Log, p *fetchPartition, res *fetchResult, next int64, most int, minOneBatch bool) error {
	if !f.h.Config().TopicDownConversion(f.h.Image().Config(metadata.TopicResource, p.name)) {
		return protocol.ErrUnsupportedVersion
	}
	for range maxEmptyReads {
		// If memory is short, reserveRegion shortens the region. We must not lower the size limit (the variable most) to match, because
		// downConvert truncates responses of v0–v2 at that limit. If it truncated the first message, the client would wrongly conclude
		// that the message exceeds its fetch size.
		var err error
		if next, err = f.reserveRegion(l, p, res, next); err != nil || res.region.Size() == 0 {
			return err
		}
		if err := f.downConvert(l, p, res, most); err != nil || res.to > res.from {
			return err
		}
		p.fetchOffset = next
		data, err := f.readLog(l, p, res, most, minOneBatch || f.hardLimit)
		if err != nil {
			return nil // the next fetch gets the error if it persists
		}
		if data.FirstBatchTooBig || data.Region.Size() == 0 {
			data.Region.Release()
			return nil
		}
		res.region, next = data.Region, data.NextOffset
	}
	res.region.Release() // it was not converted, and must not be sent
	f.r.Scratch = append(f.r.Scratch, overflow[:min(len(overflow), most)]...)
	res.to = len(f.r.Scratch)
	res.out.RecordsSize = res.to - res.from
	return nil
}

// starvedWait is how long a fetch waits if it has found records, but there is no memory to convert or copy them. The fetch then reads
// once more and responds. Without the wait, the client would get an empty response at once, and repeat its fetch as fast as it can.
const starvedWait = 100 * time.Millisecond

// noteNoConversionMemory is called after a read that lacked the memory to convert or copy records. If the fetch is then parked, it waits
// for starvedWait, or until its deadline if that is earlier. The records that its partitions already have do not end this wait.
func (f *fetch) noteNoConversionMemory() {
	f.held.Store(true)
	if f.holdUntil = time.Now().Add(starvedWait); f.deadline.Before(f.holdUntil) {
		f.holdUntil = f.deadline
	}
}

// downConvert converts the records of a region to the message format for a client of Fetch v0–v3: magic 0 up to v1, magic
// 1 for v2 and v3.
func (f *fetch) downConvert(l *log.Log, p *fetchPartition, res *fetchResult, most int) error {
	defer res.region.Release()
	defer func() { f.r.HoldConverted(int64(len(f.r.Scratch))) }()
	magic := int8(0)
	if f.r.Version >= 2 {
		magic = 1
	}
	stored := network.GetBuffer(int(res.region.Size()))
	defer network.PutBuffer(stored)
	batches, readErr := res.region.AppendOpened(stored[:0])
	from := len(f.r.Scratch)
	scratch, err := f.appendConverted(request.Codecs(f.r, l), batches, magic, p.fetchOffset)
	if err != nil {
		return err
	}
	// If a part of the region could be read and converted, the client gets that part now, and the error with its next fetch.
	if readErr != nil && len(scratch) == from {
		return readErr
	}
	if f.hardLimit && len(scratch)-from > most {
		scratch = scratch[:from+most]
	}
	f.h.Metrics.FetchConversion.Add(1)
	f.r.Scratch, res.from, res.to = scratch, from, len(scratch)
	res.out.RecordsSize = res.to - res.from
	return nil
}

// appendConverted appends the converted batches to the request's scratch buffer, and returns the result. The caller has
// reserved memory for their stored size, but small records grow to several times that. appendConverted reserves the
// difference as it goes, and leaves out the remaining batches if there is no more memory.
func (f *fetch) appendConverted(codecs protocol.CodecUser, batches []byte, magic int8, offset int64) ([]byte, error) {
	scratch := f.r.Scratch
	from, reserved := len(scratch), len(scratch)+len(batches)
	for len(batches) > 0 {
		if over := int64(len(scratch) - reserved); over > 0 {
			if f.r.ReserveConverted(over) < over {
				f.lacksCopyMemory = true
				break
			}
			reserved = len(scratch)
		}
		_, _, size, err := protocol.PeekBatch(batches)
		if err != nil || size > len(batches) {
			size = len(batches) // DownConvert distinguishes a truncated batch from a damaged one
		}
		longer, err := codecs.DownConvert(scratch, batches[:size], magic, offset)
		if errors.Is(err, protocol.ErrUnsupportedCompressionType) && len(scratch) > from {
			break // the next fetch gets the error
		}
		if err != nil {
			return nil, err
		}
		scratch, batches = longer, batches[size:]
	}
	return scratch, nil
}

// reportFailure counts and logs the error of a read.
func (f *fetch) reportFailure(p *fetchPartition, res *fetchResult, err error) {
	if res.source != nil {
		f.h.Metrics.CountFailedFetch(res.source, err)
	}
	f.h.Sockets.ReportFault(err, "api", "Fetch", "topic", p.name, "partition", p.key.partition)
	if level, ok := request.LogLevelOf(request.CodeOf(err)); ok {
		f.h.LimitedLogger("", p.name).Log(f.h.Ctx, level, "fetch failed", "topic", p.name, "partition", p.key.partition, "err", err)
	}
	f.h.LogDamage(err, p.name, p.key.partition, p.fetchOffset)
}

// failPartition turns an error into a partition's response.
func (f *fetch) failPartition(p *fetchPartition, res *fetchResult, err error) {
	res.region.Release()
	f.reportFailure(p, res, err)
	code := request.CodeOf(err)
	// Clients up to v5 do not know KAFKA_STORAGE_ERROR. They get an error that makes them refresh their metadata and retry.
	if code == protocol.ErrKafkaStorageError && f.r.Version <= 5 {
		code = protocol.ErrNotLeaderOrFollower
	}
	f.r.Explain(code, network.Names{Topic: p.name, TopicID: p.key.id}, err)
	aborted := res.out.AbortedTransactions
	unread := code == protocol.ErrUnknownTopicOrPartition || code == protocol.ErrUnknownTopicID || code == protocol.ErrTopicAuthorizationFailed
	// As in Apache Kafka, the list of aborted transactions is empty instead of null if the partition is unknown or not authorized at the
	// first read. This does not apply to a partition that was deleted while the request waited.
	if unread && f.waiter == nil {
		aborted = []protocol.AbortedTransaction{}
	}
	res.out = protocol.FetchResponsePartition{
		Partition: p.key.partition, ErrorCode: code, HighWatermark: -1, LastStableOffset: -1, LogStartOffset: -1,
		PreferredReadReplica: -1, AbortedTransactions: aborted,
	}
	if code == protocol.ErrUnsupportedCompressionType || code == protocol.ErrUnsupportedVersion {
		res.out.RecordsSize, res.out.AbortedTransactions = -1, []protocol.AbortedTransaction{}
	}
	res.from, res.to = 0, 0
	// Name the present leader (KIP-951). We skip that if the leadership is unconfirmed, because this broker's metadata may be outdated.
	isMisdirected := code == protocol.ErrNotLeaderOrFollower || code == protocol.ErrFencedLeaderEpoch
	if f.r.Version >= 16 && isMisdirected && !errors.Is(err, errUnconfirmed) {
		f.h.AddLeaderHint(f.r, p.name, p.key.partition, &res.out.CurrentLeader, &f.resp.NodeEndpoints)
	}
}

// dropRegions releases the regions of the last read. A region keeps its segment file open until it is released.
func (f *fetch) dropRegions() {
	for i := range f.results {
		f.results[i].region.Release()
	}
}
