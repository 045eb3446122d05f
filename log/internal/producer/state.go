package producer

import (
	"cmp"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// producerBatchesKept is how many batches are remembered for each producer. An idempotent producer may have that many batches in
// flight, and may retry any of them.
const producerBatchesKept = 5

// Config is shared by the state managers of all partitions of a broker. Its values change while the broker runs.
type Config struct {
	ExpirationMs atomic.Int64 // producer.id.expiration.ms

	added atomic.Int64
}

// Added returns how many producers all partitions have added since the last census. A census is the periodic count of the
// producers in all logs, see [StateManager.TakeCensus].
func (c *Config) Added() int { return int(c.added.Load()) }

// SubtractCounted lowers [Config.Added] by count, because a census has now counted these producers.
func (c *Config) SubtractCounted(count int) { c.added.Add(-int64(count)) }

// completedTxn is a transaction whose marker has been appended.
type completedTxn struct {
	ProducerID  int64
	FirstOffset int64 // offset of the transaction's first data batch
	LastOffset  int64 // offset of the transaction's marker
	Aborted     bool
}

// DuplicateBatch is what the log remembers of a batch that its producer sent again.
type DuplicateBatch struct {
	FirstOffset int64
	LastOffset  int64
	Timestamp   int64
}

// Active is one producer that the partition remembers, as DescribeProducers
// shows it.
type Active struct {
	ProducerID       int64
	ProducerEpoch    int16
	LastSequence     int32 // -1 if no data batch is known
	LastTimestamp    int64
	CoordinatorEpoch int32 // -1 if no marker was seen
	TxnStartOffset   int64 // first offset of its open transaction, or -1
}

// LastRecord identifies the batch that compaction must keep for an active producer. That is the batch that ends at LastDataOffset. If
// LastDataOffset is -1, it is the producer's transaction marker with the epoch ProducerEpoch.
type LastRecord struct {
	LastDataOffset int64
	ProducerEpoch  int16
}

// AbortedTxnAppender receives the aborted transactions that an append completes. For normal appends it writes them to the
// transaction index of the active segment.
type AbortedTxnAppender interface {
	AppendAbortedTxn(index.AbortedTxn) error
}

// AbortedTxnList collects aborted transactions in memory.
type AbortedTxnList []index.AbortedTxn

// AppendAbortedTxn implements [AbortedTxnAppender].
func (l *AbortedTxnList) AppendAbortedTxn(t index.AbortedTxn) error {
	*l = append(*l, t)
	return nil
}

// StateManager remembers the idempotent and transactional producers of one partition: their epochs, their last batches, and their
// open transactions.
//
// An append changes the state in two steps, so that a rejected or failed append leaves no trace. The caller first passes each
// batch to [StateManager.Prepare], which checks it. Then it calls [StateManager.Commit] to apply the changes, or
// [StateManager.Discard] to drop them.
//
// A manager is not safe for concurrent use; the lock of its log guards it. A partition that has never seen a producer needs no
// memory beyond this struct.
type StateManager struct {
	partition protocol.TopicPartition
	dir       string
	fs        vfs.FS
	config    *Config
	logger    *slog.Logger

	table              *producerTable // nil until the first producer is seen
	snapshots          []int64        // offsets of the snapshot files, ascending
	endOffset          int64          // one past the last offset that the state reflects
	lastSnapshotOffset int64
	mirrored           MirroredRange // from the options of the latest append
}

// producerTable is separate from the manager, so that partitions without producers need no memory for it.
type producerTable struct {
	producers map[int64]*producer
	removed   int // how many entries were deleted from that map since it was allocated; see shrink

	historyEnd int64 // this replica loaded the batches below this offset from its disk, or copied them to catch up; see HistoryLimit
	// countAfterDrop is the lowest size that the map producers has had since PassHistory last searched it for old producers. PassHistory
	// searches again only when the map has grown well beyond that size.
	countAfterDrop int

	// Both lists are sorted by first offset.
	ongoing      []openTxn
	unreplicated []openTxn // transactions whose marker is not yet below the high watermark

	// The changes that Prepare has collected and Commit will apply. The slices are reused across appends.
	pending   []pendingProducer
	places    map[int64]int // index into pending by producer id; built only when pending is long
	started   []openTxn
	completed []completedTxn
}

type openTxn struct {
	producerID  int64
	firstOffset int64
	lastOffset  int64 // offset of the marker, or -1 while the transaction is ongoing
}

// batchMetadata is what is remembered of one batch: 24 bytes.
type batchMetadata struct {
	lastOffset   int64
	timestamp    int64
	lastSequence int32
	offsetDelta  int32
}

func metadataOf(h *protocol.RecordBatch) batchMetadata {
	return batchMetadata{lastOffset: h.LastOffset(), timestamp: h.MaxTimestamp, lastSequence: h.LastSequence(), offsetDelta: h.LastOffsetDelta}
}

func (b batchMetadata) firstOffset() int64 { return b.lastOffset - int64(b.offsetDelta) }

func (b batchMetadata) firstSequence() int32 {
	return decrementSequence(b.lastSequence, b.offsetDelta)
}

// decrementSequence is the reverse of protocol.IncrementSequence: before 0 comes 2147483647.
func decrementSequence(sequence, by int32) int32 {
	if sequence < by {
		return 1<<31 - 1 - (by - sequence) + 1
	}
	return sequence - by
}

// IsLaterSequence reports whether sequence comes after other. Sequences wrap around to 0, so "after" means ahead by less than
// 2^30.
func IsLaterSequence(sequence, other int32) bool {
	ahead := decrementSequence(sequence, other)
	return ahead > 0 && ahead < 1<<30
}

// seconds is a time that takes half the memory of a time.Duration.
type seconds uint32

// producer is the state of one producer id: 160 bytes, one allocation.
type producer struct {
	owner            Owner
	quietSince       seconds // Time.Monotonic of the first census after its last write, rounded up; 0 until that census
	arrivedAt        seconds // when its last batch was appended, since 1970; 0 if it was loaded from the disk
	lastTimestamp    int64
	txnFirstOffset   int64 // first offset of the producer's open transaction, or -1
	coordinatorEpoch int32 // -1 if no marker was seen
	epoch            int16 // -1 if nothing was seen
	batchCount       uint8
	oldestBatch      uint8 // index of the oldest entry in batches, which is a ring buffer
	batches          [producerBatchesKept]batchMetadata
}

func newProducer() producer {
	return producer{lastTimestamp: -1, txnFirstOffset: -1, coordinatorEpoch: -1, epoch: -1}
}

func (p *producer) batch(i int) batchMetadata {
	return p.batches[(int(p.oldestBatch)+i)%producerBatchesKept]
}

func (p *producer) lastBatch() (batchMetadata, bool) {
	if p.batchCount == 0 {
		return batchMetadata{}, false
	}
	return p.batch(int(p.batchCount) - 1), true
}

// lastSequence returns the last sequence number of the producer's newest batch, or -1.
func (p *producer) lastSequence() int32 {
	if b, ok := p.lastBatch(); ok {
		return b.lastSequence
	}
	return -1
}

// lastDataOffset returns the last offset of the producer's newest batch, or -1.
func (p *producer) lastDataOffset() int64 {
	if b, ok := p.lastBatch(); ok {
		return b.lastOffset
	}
	return -1
}

func (p *producer) addBatch(b batchMetadata) {
	if p.batchCount == producerBatchesKept {
		p.batches[p.oldestBatch] = b
		p.oldestBatch = (p.oldestBatch + 1) % producerBatchesKept
		return
	}
	p.batches[(int(p.oldestBatch)+int(p.batchCount))%producerBatchesKept] = b
	p.batchCount++
}

// setEpoch sets the producer's epoch. If the epoch changes, the batches of the old epoch are forgotten.
func (p *producer) setEpoch(epoch int16) {
	if p.epoch != epoch {
		p.epoch, p.batchCount, p.oldestBatch = epoch, 0, 0
	}
}

// update applies the changes of an append, which were collected in next.
func (p *producer) update(next *producer) {
	p.owner, p.quietSince, p.arrivedAt = next.owner, 0, next.arrivedAt
	p.setEpoch(next.epoch)
	for i := range int(next.batchCount) {
		p.addBatch(next.batch(i))
	}
	p.coordinatorEpoch, p.txnFirstOffset, p.lastTimestamp = next.coordinatorEpoch, next.txnFirstOffset, next.lastTimestamp
}

// pendingProducer is the state that a producer will have once the append is written. That state is in the field `next`. It starts as a copy
// of the current state without the batches, and collects the batches of this append.
type pendingProducer struct {
	producerID   int64
	known        *producer // its current state, nil if new
	knownEpoch   int16     // epoch in the current state, or -1
	lastSequence int32     // last sequence number in the current state, or -1
	next         producer
}

// NewStateManager returns the manager of a partition whose directory is dir. It reads no files. The manager learns which
// snapshots exist from [StateManager.SetSnapshots] or [StateManager.ListSnapshots].
func NewStateManager(partition protocol.TopicPartition, dir string, fsys vfs.FS, config *Config, logger *slog.Logger) *StateManager {
	return &StateManager{partition: partition, dir: dir, fs: fsys, config: config, logger: logger}
}

// EndOffset is one past the last offset that the state reflects.
func (m *StateManager) EndOffset() int64 { return m.endOffset }

// SetEndOffset says that the state reflects the log up to offset.
func (m *StateManager) SetEndOffset(offset int64) { m.endOffset = offset }

// SetDir notifies the manager that its directory was renamed.
func (m *StateManager) SetDir(dir string) { m.dir = dir }

// IsEmpty reports whether no producer is known and no transaction marker is still waiting to be replicated.
func (m *StateManager) IsEmpty() bool {
	return m.table == nil || (len(m.table.producers) == 0 && len(m.table.unreplicated) == 0)
}

// ProducerCount is the number of producer ids remembered.
func (m *StateManager) ProducerCount() int {
	if m.table == nil {
		return 0
	}
	return len(m.table.producers)
}

func (b batchMetadata) hasSequencesOf(h *protocol.RecordBatch) bool {
	return b.lastSequence == h.LastSequence() && b.firstSequence() == h.BaseSequence
}

// FindDuplicate looks for a remembered batch with the same producer id, epoch and sequences as h.
//
// Unlike in Apache Kafka, a transactional batch is never a duplicate of a batch whose transaction has ended. After an abort,
// librdkafka 2.16 can reuse the sequences of an aborted batch for different records. If these counted as a duplicate, they would
// be acknowledged without being written, and would be missing from their committed transaction.
func (m *StateManager) FindDuplicate(h *protocol.RecordBatch) (DuplicateBatch, bool) {
	if m.table == nil {
		return DuplicateBatch{}, false
	}
	p := m.table.producers[h.ProducerID]
	if p == nil || p.epoch != h.ProducerEpoch {
		return DuplicateBatch{}, false
	}
	for i := range int(p.batchCount) {
		b := p.batch(i)
		isInOpenTxn := 0 <= p.txnFirstOffset && p.txnFirstOffset <= b.lastOffset
		if h.IsTransactional() && !isInOpenTxn {
			continue
		}
		if b.hasSequencesOf(h) && !m.mirrored.mayBeOtherProducer(b, h) {
			return DuplicateBatch{FirstOffset: b.firstOffset(), LastOffset: b.lastOffset, Timestamp: b.timestamp}, true
		}
	}
	return DuplicateBatch{}, false
}

// Prepare checks one batch of an append against the producer's state and the batches prepared before it, and keeps the
// resulting changes for Commit. h is the batch's header with the offset and timestamps that it will be written with.
// batch is the whole batch and is read only if h is a control batch. A batch without a producer id is ignored.
//
// If the batch is a client's retry of a stored batch, Prepare returns the stored batch, true and no error. The caller must not write the
// batch again, and must respond with the stored batch's offsets. After an error or a retry, all prepared changes are discarded. An error
// has the Kafka error code that the producer must get.
func (m *StateManager) Prepare(origin Origin, h *protocol.RecordBatch, batch []byte) (DuplicateBatch, bool, error) {
	if !h.HasProducerID() {
		return DuplicateBatch{}, false, nil
	}
	if origin == OriginClient {
		if d, ok := m.FindDuplicate(h); ok {
			m.Discard()
			return d, true, nil
		}
	}
	if err := m.prepare(origin, h, batch); err != nil {
		m.Discard()
		return DuplicateBatch{}, false, err
	}
	return DuplicateBatch{}, false, nil
}

func (m *StateManager) prepare(origin Origin, h *protocol.RecordBatch, batch []byte) error {
	if !h.IsControl() {
		return m.prepareData(origin, h, m.pendingFor(h.ProducerID))
	}
	if h.RecordCount <= 0 {
		return nil // compaction has emptied it: the whole transaction is gone from the log
	}
	marker, err := parseEndTxnMarker(h, batch)
	if err != nil {
		return err
	}
	return m.prepareMarker(origin, h, marker, m.pendingFor(h.ProducerID))
}

// pendingFor returns the prepared state of a producer. At the first call in an append, it creates that from the current state.
func (m *StateManager) pendingFor(producerID int64) *pendingProducer {
	if m.table == nil {
		m.table = &producerTable{producers: make(map[int64]*producer, 1)}
	}
	t := m.table
	if i := t.pendingIndex(producerID); i >= 0 {
		return &t.pending[i]
	}
	if t.places != nil {
		t.places[producerID] = len(t.pending)
	}
	t.pending = append(t.pending, pendingProducer{producerID: producerID, knownEpoch: -1, lastSequence: -1})
	p := &t.pending[len(t.pending)-1]
	if p.known = t.producers[producerID]; p.known == nil {
		p.next = newProducer()
		return p
	}
	p.knownEpoch, p.lastSequence = p.known.epoch, p.known.lastSequence()
	p.next = *p.known
	p.next.batchCount, p.next.oldestBatch = 0, 0
	return p
}

// pendingIndex returns the index of a producer in pending, or -1.
func (t *producerTable) pendingIndex(producerID int64) int {
	if len(t.pending) < 16 {
		for i := range t.pending {
			if t.pending[i].producerID == producerID {
				return i
			}
		}
		return -1
	}
	if t.places == nil {
		t.places = make(map[int64]int, 2*len(t.pending))
		for i := range t.pending {
			t.places[t.pending[i].producerID] = i
		}
	}
	if i, ok := t.places[producerID]; ok {
		return i
	}
	return -1
}

// prepareData checks a batch that is not a control batch, and adds it to the producer's prepared state p.
func (m *StateManager) prepareData(origin Origin, h *protocol.RecordBatch, p *pendingProducer) error {
	if err := m.checkEpoch(origin, h, p); err != nil {
		return err
	}
	if origin == OriginClient {
		err := m.checkSequence(h, p)
		if err != nil && !m.mirrored.allowsGap(h, p) && !m.mirrored.allowsRepeat(h, p) {
			return err
		}
	}
	p.next.setEpoch(h.ProducerEpoch)
	p.next.addBatch(metadataOf(h))
	p.next.lastTimestamp = h.MaxTimestamp
	switch {
	case p.next.txnFirstOffset >= 0 && !h.IsTransactional():
		return protocol.Errorf(protocol.ErrInvalidTxnState,
			"Expected transactional write from producer %d at offset %d in partition %s", p.producerID, h.BaseOffset, m.partition)
	case p.next.txnFirstOffset < 0 && h.IsTransactional():
		p.next.txnFirstOffset = h.BaseOffset
		m.table.started = append(m.table.started, openTxn{producerID: p.producerID, firstOffset: h.BaseOffset, lastOffset: -1})
	}
	return nil
}

// checkEpoch rejects an epoch older than the latest known one. Since Kafka 2.7 the error is INVALID_PRODUCER_EPOCH,
// from which a transactional producer recovers by aborting, and not the fatal PRODUCER_FENCED.
func (m *StateManager) checkEpoch(origin Origin, h *protocol.RecordBatch, p *pendingProducer) error {
	if h.ProducerEpoch >= p.next.epoch || origin == OriginReplication {
		return nil
	}
	return protocol.Errorf(protocol.ErrInvalidProducerEpoch,
		"Epoch of producer %d at offset %d in %s is %d, which is smaller than the last seen epoch %d",
		p.producerID, h.BaseOffset, m.partition, h.ProducerEpoch, p.next.epoch)
}

// checkSequence accepts the sequence that follows the producer's last one, and sequence 0 in a new epoch. It accepts any sequence
// from an unknown producer, because the partition may have forgotten that producer's earlier batches. For such a producer,
// package replica keeps the batches in order.
func (m *StateManager) checkSequence(h *protocol.RecordBatch, p *pendingProducer) error {
	if h.ProducerEpoch != p.next.epoch {
		if h.BaseSequence != 0 && p.next.epoch != -1 {
			return protocol.Errorf(protocol.ErrOutOfOrderSequenceNumber,
				"Invalid sequence number for new epoch of producer %d at offset %d in partition %s: %d (request epoch), %d (seq. number), %d (current producer epoch)",
				p.producerID, h.BaseOffset, m.partition, h.ProducerEpoch, h.BaseSequence, p.next.epoch)
		}
		return nil
	}
	// Find the producer's last sequence in this epoch. A batch that was prepared in the same append is newer than the current
	// state.
	last := int32(-1)
	if p.next.batchCount > 0 {
		last = p.next.lastSequence()
	} else if h.ProducerEpoch == p.knownEpoch {
		last = p.lastSequence
	}
	if p.knownEpoch == -1 || int64(h.BaseSequence) == int64(last)+1 || (h.BaseSequence == 0 && last == 1<<31-1) {
		return nil
	}
	return protocol.Errorf(protocol.ErrOutOfOrderSequenceNumber,
		"Out of order sequence number for producer %d at offset %d in partition %s: %d (incoming seq. number), %d (current end sequence number)",
		p.producerID, h.BaseOffset, m.partition, h.BaseSequence, last)
}

// prepareMarker checks a commit or abort marker, and ends the open transaction in the producer's prepared state p.
func (m *StateManager) prepareMarker(origin Origin, h *protocol.RecordBatch, marker endTxnMarker, p *pendingProducer) error {
	if err := m.checkEpoch(origin, h, p); err != nil {
		return err
	}
	if p.next.coordinatorEpoch > marker.CoordinatorEpoch && origin != OriginReplication {
		return protocol.Errorf(protocol.ErrTransactionCoordinatorFenced,
			"Invalid coordinator epoch for producerId %d at offset %d in partition %s: %d (zombie), %d (current)",
			p.producerID, h.BaseOffset, m.partition, marker.CoordinatorEpoch, p.next.coordinatorEpoch)
	}
	// A marker of a transaction that wrote nothing here does not move the last stable offset and needs no entry in the
	// transaction index.
	if p.next.txnFirstOffset >= 0 {
		m.table.completed = append(m.table.completed, completedTxn{
			ProducerID: p.producerID, FirstOffset: p.next.txnFirstOffset, LastOffset: h.BaseOffset, Aborted: !marker.Commit,
		})
	}
	p.next.setEpoch(h.ProducerEpoch)
	p.next.coordinatorEpoch, p.next.txnFirstOffset, p.next.lastTimestamp = marker.CoordinatorEpoch, -1, marker.timestamp
	return nil
}

// SetArrival records when the prepared batches have arrived. It calls now only if there are any.
func (m *StateManager) SetArrival(now func() time.Time) {
	if m.table == nil || len(m.table.pending) == 0 {
		return
	}
	arrivedAt := seconds(now().Unix())
	for i := range m.table.pending {
		m.table.pending[i].next.arrivedAt = arrivedAt
	}
}

// Commit applies the prepared changes. endOffset is one past the last offset of the append. If the append aborts transactions, Commit
// passes each of them to the appender `aborted`, which may be nil. If the appender fails, Commit still applies all changes, and returns the
// error.
func (m *StateManager) Commit(endOffset int64, aborted AbortedTxnAppender) error {
	m.endOffset = endOffset
	t := m.table
	if t == nil || len(t.pending) == 0 {
		return nil
	}
	for i := range t.pending {
		p := &t.pending[i]
		if p.known != nil {
			p.known.update(&p.next)
		} else {
			next := p.next
			t.producers[p.producerID] = &next
			m.config.added.Add(1)
		}
	}
	for _, txn := range t.started {
		insertTxn(&t.ongoing, txn)
	}
	var err error
	for _, txn := range t.completed {
		if txn.Aborted && aborted != nil {
			appendErr := aborted.AppendAbortedTxn(index.AbortedTxn{
				ProducerID: txn.ProducerID, FirstOffset: txn.FirstOffset, LastOffset: txn.LastOffset,
				LastStableOffset: t.lastStableOffset(txn),
			})
			err = cmp.Or(err, appendErr)
		}
		t.markTxnUnreplicated(txn)
	}
	m.Discard()
	return err
}

// Discard forgets what has been prepared.
func (m *StateManager) Discard() {
	t := m.table
	if t == nil {
		return
	}
	if len(t.producers) == 0 && len(t.ongoing) == 0 && len(t.unreplicated) == 0 {
		m.table = nil
		return
	}
	// A follower's append may hold batches of many producers. Free large slices, so that an idle log uses little memory.
	if cap(t.pending) > 4 {
		t.pending = nil
		t.places = nil
		t.started = nil
		t.completed = nil
		return
	}
	clear(t.pending)
	t.pending, t.started, t.completed = t.pending[:0], t.started[:0], t.completed[:0]
}

// insertTxn inserts txn into a list sorted by first offset. It searches from the end, where new transactions usually go.
func insertTxn(txns *[]openTxn, txn openTxn) {
	i := len(*txns)
	for i > 0 && (*txns)[i-1].firstOffset > txn.firstOffset {
		i--
	}
	*txns = slices.Insert(*txns, i, txn)
}

// lastStableOffset returns what the last stable offset will be once the marker of txn is replicated. That is the first offset of the oldest
// other transaction that is open at the marker. If there is none, it is the offset after the marker.
//
// On a follower, the same append can also begin transactions after the marker. These do not count, because they may be truncated again.
func (t *producerTable) lastStableOffset(txn completedTxn) int64 {
	for i := range t.ongoing {
		if t.ongoing[i].firstOffset != txn.FirstOffset {
			return min(t.ongoing[i].firstOffset, txn.LastOffset+1)
		}
	}
	return txn.LastOffset + 1
}

// markTxnUnreplicated moves a completed transaction from the list ongoing to the list unreplicated. There it keeps holding back
// the last stable offset until its marker is below the high watermark.
func (t *producerTable) markTxnUnreplicated(txn completedTxn) {
	for i, o := range t.ongoing {
		if o.firstOffset == txn.FirstOffset && o.producerID == txn.ProducerID {
			t.ongoing = slices.Delete(t.ongoing, i, i+1)
			o.lastOffset = txn.LastOffset
			insertTxn(&t.unreplicated, o)
			return
		}
	}
}

// FirstUnstableOffset is the first offset of the oldest transaction that is open, or
// whose marker is not yet below the high watermark.
func (m *StateManager) FirstUnstableOffset() (int64, bool) {
	t := m.table
	switch {
	case t == nil || (len(t.ongoing) == 0 && len(t.unreplicated) == 0):
		return 0, false
	case len(t.ongoing) == 0:
		return t.unreplicated[0].firstOffset, true
	case len(t.unreplicated) == 0:
		return t.ongoing[0].firstOffset, true
	}
	return min(t.ongoing[0].firstOffset, t.unreplicated[0].firstOffset), true
}

// FirstOpenTransaction returns the first offset of the oldest transaction that has no marker, or -1.
func (m *StateManager) FirstOpenTransaction() int64 {
	if m.table == nil || len(m.table.ongoing) == 0 {
		return -1
	}
	return m.table.ongoing[0].firstOffset
}

// OnHighWatermark drops the completed transactions whose markers are now replicated.
func (m *StateManager) OnHighWatermark(highWatermark int64) {
	if m.table == nil || len(m.table.unreplicated) == 0 {
		return
	}
	m.table.unreplicated = slices.DeleteFunc(m.table.unreplicated, func(txn openTxn) bool { return txn.lastOffset < highWatermark })
	// A replay of the log adds every transaction since the last snapshot to this list, so its array can be very large. Copy the
	// few remaining entries, so that the array can be freed.
	if left := m.table.unreplicated; cap(left) > 64 && len(left) < cap(left)/4 {
		m.table.unreplicated = append([]openTxn(nil), left...)
	}
}

// OnLogStart is called when the log start offset has risen to logStartOffset. Producers whose records are gone stay
// known until they expire.
func (m *StateManager) OnLogStart(logStartOffset int64) {
	m.OnHighWatermark(logStartOffset)
	m.endOffset = max(m.endOffset, logStartOffset)
	newest, _ := m.LatestSnapshot()
	m.lastSnapshotOffset = cmp.Or(newest, logStartOffset)
}

// RemoveExpired forgets the producers that have not written for producer.id.expiration.ms
// and have no open transaction, and returns how many.
//
// The time counts from the later of a producer's last timestamp and the arrival of its last batch. Clients choose the timestamps, and
// those of a backfill are old. By them alone, we would forget a producer between a batch and its retry, and store the batch twice.
func (m *StateManager) RemoveExpired(nowMs int64) int {
	if m.table == nil {
		return 0
	}
	before := len(m.table.producers)
	expirationMs := m.config.ExpirationMs.Load()
	for id, p := range m.table.producers {
		if p.txnFirstOffset >= 0 || nowMs-p.lastTimestamp < expirationMs {
			continue
		}
		if p.arrivedAt == 0 {
			// The arrival is not stored on the disk, and may have been just before the load. So the producer gets the time for a retry.
			p.arrivedAt = seconds(max(0, nowMs-max(0, expirationMs-RetryWindow.Milliseconds())) / 1000)
		}
		if nowMs-int64(p.arrivedAt)*1000 >= expirationMs {
			delete(m.table.producers, id)
		}
	}
	removed := before - len(m.table.producers)
	m.shrink(removed)
	return removed
}

// ActiveProducers lists the producers remembered, by ascending id.
func (m *StateManager) ActiveProducers() []Active {
	if m.table == nil {
		return nil
	}
	list := make([]Active, 0, len(m.table.producers))
	for id, p := range m.table.producers {
		list = append(list, Active{
			ProducerID: id, ProducerEpoch: p.epoch, LastSequence: p.lastSequence(), LastTimestamp: p.lastTimestamp,
			CoordinatorEpoch: p.coordinatorEpoch, TxnStartOffset: p.txnFirstOffset,
		})
	}
	slices.SortFunc(list, func(a, b Active) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	return list
}

// LastRecords returns, for each active producer, the batch that compaction must keep.
func (m *StateManager) LastRecords() map[int64]LastRecord {
	if m.table == nil {
		return nil
	}
	last := make(map[int64]LastRecord, len(m.table.producers))
	for id, p := range m.table.producers {
		last[id] = LastRecord{LastDataOffset: p.lastDataOffset(), ProducerEpoch: p.epoch}
	}
	return last
}

// HasProducer reports whether anything of a producer is remembered.
func (m *StateManager) HasProducer(producerID int64) bool {
	return m.table != nil && m.table.producers[producerID] != nil
}

// HasOpenTransaction reports whether the producer has a transaction open here in this epoch.
func (m *StateManager) HasOpenTransaction(producerID int64, epoch int16) bool {
	if m.table == nil {
		return false
	}
	p := m.table.producers[producerID]
	return p != nil && p.txnFirstOffset >= 0 && p.epoch == epoch
}

// Origin identifies the source of a batch. The source determines which checks the batch must pass.
type Origin int8

const (
	// OriginClient is a producer's request. Duplicates are detected, and sequence numbers and epochs are checked.
	OriginClient Origin = iota
	// OriginCoordinator is a group or transaction coordinator of this broker: its
	// batches carry no sequences, only epochs are checked.
	OriginCoordinator
	// OriginReplication is a batch that is copied from the leader or replayed from this log. It was checked when it was
	// first written, so its sequence numbers and epochs are not checked again.
	OriginReplication
)
