package registry

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Log is the topic that stores the schemas, with a single partition. At most one goroutine at a time reads, and one appends.
// An error of type [Error] is permanent; after any other error a retry may succeed.
type Log interface {
	// ID returns an id that changes whenever the topic is replaced, or zero if it does not exist. It asks no other
	// broker, and may be called at any time.
	ID() protocol.UUID
	// End returns that id, and the offset up to which the topic's records are replicated. With an error, an offset above 0 is
	// a lower bound.
	End(ctx context.Context) (topic protocol.UUID, end int64, err error)
	// Read returns replicated batches, starting with the one that contains the given offset, and the leader's high
	// watermark. The last batch may be incomplete. Read returns no batches if compaction has removed all remaining records,
	// or if the leader is new and its high watermark has not caught up yet.
	Read(ctx context.Context, from int64) (batches []byte, end int64, err error)
	// Append appends a batch as a producer does, and returns when it is replicated. It creates the topic if it does not
	// exist.
	Append(ctx context.Context, batch []byte) error
	// DeleteRetention returns the topic's delete.retention.ms: the minimum time for which compaction keeps tombstones.
	DeleteRetention() time.Duration
}

// producerID is the producer id under which all brokers write to the topic; see [Store.change]. The cluster assigns ids
// to producers from 0 upwards, and will never reach this one.
const producerID = 0x53_4348_454d_4153

const (
	retryPause     = 20 * time.Millisecond
	requestTimeout = 10 * time.Second // time limit of one request, including all waiting
	leaderChange   = 3 * time.Second  // time allowed for a new leader to take over the partition
	rereadPause    = 10 * time.Second // between two attempts to read a damaged topic
	// minReread is the minimum time for which the topic must have gone unread before it is reread from the start, even if
	// delete.retention.ms is shorter. See Store.readNewRecords.
	minReread = 10 * time.Minute
)

// Store keeps a State up to date from the topic, and writes to the topic.
type Store struct {
	log    Log
	logger *slog.Logger

	mu     sync.RWMutex // guards the field state; a writer must also hold Store.turn
	state  *State
	loaded bool // the State has been up to date at least once; also guarded by mu
	// loadedFrom is the topic that the State was read from; also guarded by mu.
	loadedFrom protocol.UUID

	// These two channels are locks that a request can stop waiting for when its context ends. A channel holds a value while
	// it is locked. Lock order: writing, then turn.
	writing chan struct{} // held during Store.change, which calls Log.Append
	turn    chan struct{} // guards the fields below, and calls of the other Log methods

	begun   atomic.Int64              // number of catchUp calls started
	glanced atomic.Pointer[time.Time] // when RemoveKnown last checked for changes; see trustedFor

	ended   int64 // sequence number of the last completed catchUp; calls cut short by their context do not count
	outcome error // the result of that call
	topic   protocol.UUID
	// a State being rebuilt from the start of the topic, which replaces the field state once it has caught up; otherwise
	// nil
	loading *State
	next    int64     // offset of the next record to apply
	fresh   time.Time // when the topic was last read to its end, or when a reread from the start began
	// behind is when the topic's end offset was first seen below Store.next. It is zero if the end offset is not below.
	behind   time.Time
	damaged  time.Time // when a batch was found that cannot be read
	producer protocol.Producer
	written  []*pendingWrite // the batches sent by the current change, which applyBatch watches for; entries may be nil
	buffer   protocol.RecordsBuffer
	skipped  int // number of invalid records skipped
}

// pendingWrite is a batch that was sent to the leader. Whether it was appended is known when the topic has been read further.
type pendingWrite struct {
	producer protocol.Producer
	batch    []byte
	content  []byte // the keys and values of the records; see appendCanonicalRecord
	isIn     bool   // the topic contains this batch, or another broker's with the same content and sequence number
}

// NewStore returns a store that reads the topic on the first request.
func NewStore(log Log, memory *mempool.Account, logger *slog.Logger) *Store {
	return &Store{log: log, logger: logger, state: newState(memory), writing: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
}

// View calls fn with the current State, which may be older than the topic; see Refresh. fn must not keep the State.
func (s *Store) View(fn func(*State)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	fn(s.state)
}

func acquireLock(ctx context.Context, lock chan struct{}) error {
	select {
	case lock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Refresh returns when the State contains everything that was written before the call, on any broker. It tries again
// after errors until ctx ends, because errors are usual while the partition's leader changes.
func (s *Store) Refresh(ctx context.Context) error {
	for {
		err := s.readToEnd(ctx)
		if err == nil || isNonRetriable(err) {
			return err
		}
		if ended := pace.Sleep(ctx, retryPause); ended != nil {
			return errors.Join(err, ended)
		}
	}
}

// readToEnd reads the topic to its end. If another goroutine starts and finishes such a read while this call waits for the
// lock, readToEnd returns that result instead of reading again.
func (s *Store) readToEnd(ctx context.Context) error {
	before := s.begun.Load()
	if err := acquireLock(ctx, s.turn); err != nil {
		return err
	}
	defer func() { <-s.turn }()
	if s.ended > before {
		return s.outcome
	}
	return s.catchUp(ctx)
}

// IsLoaded reports whether the State has been up to date at some time, and its topic has not been replaced since. Only
// then do its ids mean the correct schemas.
func (s *Store) IsLoaded() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.loaded && s.loadedFrom == s.log.ID()
}

// Close waits for the write and the read that are under way, until ctx ends. No other method may be called afterwards.
func (s *Store) Close(ctx context.Context) {
	if acquireLock(ctx, s.writing) == nil {
		_ = acquireLock(ctx, s.turn)
	}
}

// isNonRetriable reports whether another attempt would fail too.
func isNonRetriable(err error) bool {
	var e *Error
	return errors.As(err, &e)
}

// errBehind means that the topic ends before the offset that was read last. Either a new leader does not know yet how
// much is replicated, or records are lost.
var errBehind = errors.New("the leader's log ends before the offset that was already read")

// catchUp reads the topic to its end. The caller holds the lock s.turn.
func (s *Store) catchUp(ctx context.Context) error {
	number := s.begun.Add(1)
	err := s.readNewRecords(ctx)
	if ctx.Err() == nil || err == nil {
		s.ended, s.outcome = number, err
	}
	return err
}

func (s *Store) readNewRecords(ctx context.Context) error {
	if time.Since(s.damaged) < rereadPause {
		return errDamaged
	}
	began := time.Now()
	topic, end, unproven := s.log.End(ctx)
	if unproven != nil && end <= s.next { // an isolated leader still loads the schemas that it has
		return unproven
	}
	switch {
	case topic != s.topic:
		s.scheduleReread(topic, false)
	case end < s.next:
		if s.behind.IsZero() {
			s.behind = time.Now()
		}
		if time.Since(s.behind) <= leaderChange {
			return errBehind
		}
		s.logger.Error("records of the schemas topic are lost; the schemas in them are gone", "offset", end, "nextOffset", s.next)
		s.scheduleReread(topic, true) // clients may have written records with the lost ids
	case s.next > 0 && time.Since(s.fresh) > max(s.log.DeleteRetention()/2, minReread):
		// The topic has not been read for a long time. Compaction may have removed tombstones that the State has not seen.
		s.scheduleReread(topic, false)
	}
	s.behind = time.Time{}
	for s.next < end {
		batches, known, err := s.log.Read(ctx, s.next)
		if errors.Is(err, protocol.ErrCorruptMessage) {
			return s.noteDamage(err)
		} else if errors.Is(err, log.ErrDamaged) {
			return errDamaged // without a pause: the read costs nothing, and succeeds as soon as the repair is done
		} else if err != nil {
			return err
		}
		if len(batches) == 0 {
			if known < end {
				return errBehind // the records are there, but this leader does not know yet that they are replicated
			}
			s.next = end
			break
		}
		if err := s.applyAll(batches); errors.Is(err, errIncomplete) {
			return err
		} else if err != nil {
			return s.noteDamage(err)
		}
	}
	s.fresh = began
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.loading != nil {
		s.state, s.loading = s.loading, nil
		s.countMemory()
	}
	s.loaded, s.loadedFrom = true, s.topic
	return unproven
}

func (s *Store) noteDamage(err error) error {
	s.logger.Error("the schemas topic cannot be read further, and no schema can be registered", "offset", s.next, "err", err)
	s.damaged = time.Now()
	return errDamaged
}

var errIncomplete = errors.New("the fetch from the schemas topic returned no complete batch")

var errDamaged = errorf(codeStoreFailed, "The topic %s is damaged; the broker's log says more", TopicName)

// scheduleReread arranges for the topic to be reread from its beginning. Requests see the old State until the end is reached.
// isLost means that the topic has lost records; see State.inheritIDs.
func (s *Store) scheduleReread(topic protocol.UUID, isLost bool) {
	next := newState(s.state.memory)
	for _, earlier := range []*State{s.state, s.loading} {
		if earlier != nil && topic == s.topic {
			next.inheritIDs(earlier, isLost)
		}
	}
	s.loading = next
	s.topic = topic
	s.next = 0
	s.producer = protocol.Producer{}
	s.fresh = time.Now()
}

// applyAll applies the complete batches in b.
func (s *Store) applyAll(b []byte) error {
	before := s.next
	for {
		_, magic, size, err := protocol.PeekBatch(b)
		if err != nil || size > len(b) {
			break
		}
		if magic != 2 {
			return fmt.Errorf("a batch has the old format %d", magic)
		}
		if err := s.applyBatch(b[:size]); err != nil {
			return fmt.Errorf("a batch cannot be read: %w", err)
		}
		b = b[size:]
	}
	if s.next == before {
		return errIncomplete
	}
	return nil
}

func (s *Store) applyBatch(b []byte) error {
	h, err := protocol.ParseRecordBatch(b)
	if err != nil {
		return err
	}
	if h.LastOffset() < s.next {
		return nil
	}
	if err := protocol.CheckBatchCRC(b); err != nil {
		return err
	}
	var content []byte
	var records []protocol.Record // all or none are applied
	if !h.IsControl() && h.RecordCount > 0 {
		err = protocol.WalkRecords(b, &h, &s.buffer, func(r *protocol.Record) error {
			if s.written != nil && h.ProducerID == producerID {
				content = appendCanonicalRecord(content, r.Key, r.Value)
			}
			if r.Offset >= s.next {
				records = append(records, protocol.Record{Offset: r.Offset, Timestamp: r.Timestamp, Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)})
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	s.applyRecords(records)
	s.next = h.NextOffset()
	if h.ProducerID != producerID {
		return nil
	}
	for _, w := range s.written {
		if w != nil && w.producer.Epoch == h.ProducerEpoch && w.producer.BaseSequence == h.BaseSequence {
			w.isIn = bytes.Equal(w.content, content)
		}
	}
	s.producer = protocol.Producer{ID: producerID, Epoch: h.ProducerEpoch, BaseSequence: protocol.IncrementSequence(h.LastSequence(), 1)}
	return nil
}

func (s *Store) applyRecords(records []protocol.Record) {
	state := s.loading
	if state == nil {
		state = s.state
		s.mu.Lock()
		defer s.mu.Unlock()
	}
	for _, r := range records {
		if err := state.apply(r.Key, r.Value, r.Timestamp); err != nil {
			s.skipped++
			if s.skipped <= 10 {
				s.logger.Warn("skipping a record of the schemas topic", "offset", r.Offset, "err", err)
			}
		}
	}
	s.countMemory()
}

// countMemory updates the account. While the topic is reread, there are two states.
func (s *Store) countMemory() {
	bytes := s.state.size + s.state.goneSize
	if s.loading != nil {
		bytes += s.loading.size + s.loading.goneSize
	}
	s.state.memory.Set(int64(bytes))
}

// appendCanonicalRecord appends a record in an unambiguous form, so that different records have different contents.
func appendCanonicalRecord(dst, key, value []byte) []byte {
	dst = append(binary.AppendUvarint(dst, uint64(len(key))), key...)
	if value == nil {
		return append(dst, 0)
	}
	return append(binary.AppendUvarint(append(dst, 1), uint64(len(value))), value...)
}

// change writes the records that decide returns for the newest State. It writes nothing if decide returns an error or no
// records. It may call decide several times. decide must not keep the State.
//
// Several brokers may call change at the same time, and each one decides from what it has read. Without protection, two
// schemas could get the same id. So all brokers write as one idempotent producer, and each uses the sequence number
// after the last one that it has read. The leader appends only one batch with each number. The broker that loses the race
// gets the error that its batch is a duplicate or out of order. It continues reading, finds the other batch in the place of its
// own, and decides again.
func (s *Store) change(ctx context.Context, decide func(*State) ([]record, error)) error {
	if err := acquireLock(ctx, s.writing); err != nil {
		return err
	}
	defer func() { <-s.writing }()
	var sent sentBatches
	var failed error
	for {
		w, over, err := s.prepareBatch(ctx, decide, &sent)
		if over || isNonRetriable(err) {
			return err
		}
		if err == nil {
			failed = s.log.Append(ctx, w.batch)
			switch {
			case isNonRetriable(failed):
				return failed
			case failed == nil: // the batch was appended, or the leader treated it as a duplicate of another batch
				sent.rejected++
				continue
			case errors.Is(failed, protocol.ErrOutOfOrderSequenceNumber), errors.Is(failed, protocol.ErrInvalidProducerEpoch):
				sent.rejected++
			}
		}
		if ended := pace.Sleep(ctx, retryPause); ended != nil {
			return errors.Join(failed, err, ended)
		}
	}
}

// sentBatches tracks the batches that one call of Store.change has sent to the leader.
type sentBatches struct {
	change, fence *pendingWrite // the most recent batch of each kind; nil if none
	rejected      int           // how many batches in a row were not appended, with nothing new in the topic
	read          int64         // offset up to which the topic was read
}

// maxRejected is how many batches in a row may be rejected before Store.fencingBatch starts a new producer epoch.
const maxRejected = 3

// prepareBatch reads the topic, calls decide with the newest State, and returns the batch to write. The result over is true if no
// further attempt is needed: decide returned an error or no records, or a batch sent earlier has appeared in the topic.
func (s *Store) prepareBatch(ctx context.Context, decide func(*State) ([]record, error), sent *sentBatches) (w *pendingWrite, over bool, err error) {
	if err := acquireLock(ctx, s.turn); err != nil {
		return nil, false, err
	}
	defer func() { <-s.turn }()
	defer func() {
		// Register the batches now, because another request may read them from the topic before the next call of begin.
		s.written = nil
		if !over {
			s.written = []*pendingWrite{sent.change, sent.fence}
		}
	}()
	err = s.catchUp(ctx)
	if sent.change != nil && sent.change.isIn {
		return nil, true, nil
	}
	if s.next > sent.read {
		sent.read, sent.rejected = s.next, 0
	}
	if err != nil {
		return nil, false, err
	}
	if sent.rejected > maxRejected {
		w, err = s.fencingBatch(sent.rejected - maxRejected)
		sent.fence = w
		return w, err != nil, err
	}
	records, err := s.decide(decide)
	if err != nil || len(records) == 0 {
		return nil, true, err
	}
	w, err = newPendingWrite(s.producer, records...)
	sent.change = w
	return w, err != nil, err
}

func (s *Store) decide(decide func(*State) ([]record, error)) ([]record, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return decide(s.state)
}

// fencingBatch returns a no-op batch with a new producer epoch, in which sequence numbers restart at 0. It is needed when the
// leader keeps rejecting the sequence number that follows the last one in the topic. That happens if the leader has a batch
// that is not replicated yet, or remembers a batch that is no longer in the topic. A batch with a new epoch is appended
// regardless of what precedes it. It must therefore not carry the change itself, which might conflict with an earlier batch
// that this broker has not read.
func (s *Store) fencingBatch(attempt int) (*pendingWrite, error) {
	epoch := int(s.producer.Epoch) + 1<<min(attempt-1, 15) // the leader may remember a later epoch
	return newPendingWrite(protocol.Producer{Epoch: int16(min(epoch, math.MaxInt16))},
		record{key: mustEncode(subjectKey{KeyType: "NOOP", Subject: nil, Magic: 0})})
}

// maxUncompressedBytes is the size above which a batch is compressed. With its escapes, a schema of 1 MiB is longer than the
// default max.message.bytes, which applies to the compressed batch. Every client can read gzip.
const maxUncompressedBytes = 512 << 10

func newPendingWrite(producer protocol.Producer, records ...record) (w *pendingWrite, err error) {
	w = &pendingWrite{producer: producer}
	w.producer.ID = producerID
	now := time.Now().UnixMilli()
	list := make([]protocol.Record, len(records))
	for i, r := range records {
		list[i] = protocol.Record{Offset: int64(i), Timestamp: now, Key: r.key, Value: r.value}
		w.content = appendCanonicalRecord(w.content, r.key, r.value)
	}
	options := protocol.BatchOptions{Producer: &w.producer}
	if len(w.content) > maxUncompressedBytes {
		options.Codec = protocol.CodecGzip
	}
	w.batch, err = protocol.AppendBatch(nil, options, list...)
	return w, err
}
