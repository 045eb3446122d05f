package share

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// deadLetterBatchSize is the approximate maximum size of a batch of dead letters. A single large record can exceed it.
const deadLetterBatchSize = 256 << 10

// deadLetter is the record for one offset that was given up.
type deadLetter struct {
	offset int64
	own    []protocol.Header // the headers that the broker adds

	// The copy of the original record, if there is one.
	key, value []byte
	headers    []protocol.Header
}

func (l deadLetter) hasCopy() bool  { return l.key != nil || l.value != nil || l.headers != nil }
func (l deadLetter) lacksKey() bool { return l.key == nil }

func (l deadLetter) size() int {
	size := len(l.key) + len(l.value)
	for _, h := range slices.Concat(l.headers, l.own) {
		size += len(h.Key) + len(h.Value)
	}
	return size
}

// deadLetterWriter is one attempt to write the pending dead letters of a source partition to one partition of the queue. It reads the
// log once, and fills each batch from any number of source batches. It archives records as soon as their batch is replicated, so
// the next attempt does not repeat them.
type deadLetterWriter struct {
	p       *sharedPartition
	to      protocol.TopicPartition
	copies  bool // copy the key, value and headers of the original records
	pending []locks.DeadLetters
	codecs  protocol.CodecUser

	next        int64               // the first offset that was not read
	unread      []locks.DeadLetters // the ranges of pending that end at or after next
	unsent      []deadLetter
	unsentBytes int
}

func (w *deadLetterWriter) write() error {
	w.unread = w.pending
	for w.seek(w.next) {
		if err := w.readNext(); err != nil {
			return err
		}
	}
	return w.flush()
}

// seek moves to the first pending record at or after an offset, and reports whether there is one. It never moves back.
func (w *deadLetterWriter) seek(offset int64) bool {
	for len(w.unread) > 0 && w.unread[0].Last < offset {
		w.unread = w.unread[1:]
	}
	if len(w.unread) == 0 {
		return false
	}
	w.next = max(w.next, offset, w.unread[0].First)
	return true
}

// readNext adds the dead letters for one read of the log. A record that was deleted or given up while it waited gets one without a copy.
func (w *deadLetterWriter) readNext() error {
	from := w.next
	records, err := w.readLog()
	isLost := errors.Is(err, protocol.ErrOffsetOutOfRange) || errors.Is(err, protocol.ErrCorruptMessage)
	if len(records) == 0 && err != nil && !isLost {
		return err
	}
	for len(records) > 0 && w.seek(w.next) {
		_, _, size, err := protocol.PeekBatch(records)
		if err != nil || size > len(records) {
			break // the read ended in the middle of a batch
		}
		isIntact, err := w.addBatch(records[:size])
		if err != nil {
			return err
		}
		if !isIntact {
			break
		}
		records = records[size:]
	}
	if w.next == from {
		return w.add(w.nextLetter(nil))
	}
	return nil
}

// readLog reads beyond the high watermark, which may be too low on a new leader. The records were committed before their delivery.
func (w *deadLetterWriter) readLog() ([]byte, error) {
	ctx, cancel := context.WithTimeout(w.p.h.Ctx, deadLetterTimeout)
	defer cancel()
	for {
		l, err := w.p.hosted.LeaderSince(w.p.leaderEpoch)
		if err != nil {
			return nil, protocol.ErrNotLeaderOrFollower
		}
		data, err := l.ReadForClient(w.next, deadLetterBatchSize, log.UpToLogEnd, true, "")
		if log.AwaitPending(ctx, err) {
			continue
		}
		if err != nil || data.Region.Size() == 0 {
			return nil, err
		}
		records, err := data.Region.AppendOpened(nil)
		data.Region.Release()
		return records, err
	}
}

// errEnoughLetters ends a walk whose dead letters fill several batches of the queue.
var errEnoughLetters = errors.New("enough dead letters for one walk")

// addBatch adds the dead letters for the pending records of a source batch. Offsets that compaction has removed get none.
//
// A walk holds memory that producers wait for, and a write to the queue can need that memory too. So the walk only collects
// dead letters, and they are sent after it. If they take much memory, a further walk continues behind them.
func (w *deadLetterWriter) addBatch(batch []byte) (isIntact bool, sendErr error) {
	h, err := protocol.ParseBatch(batch)
	for hasMore := err == nil && !h.IsControl(); hasMore && h.LastOffset() >= w.next; hasMore = errors.Is(err, errEnoughLetters) {
		var letters []deadLetter
		letters, err = w.collect(batch, &h)
		for _, letter := range letters {
			if err := w.add(letter); err != nil {
				return false, err
			}
		}
	}
	if err != nil && !errors.Is(err, errEnoughLetters) {
		return false, nil
	}
	w.next = max(w.next, h.NextOffset())
	return true, nil
}

// collect returns the next dead letters of a source batch, also after an error.
func (w *deadLetterWriter) collect(batch []byte, h *protocol.RecordBatch) (letters []deadLetter, err error) {
	size := 0
	err = w.codecs.WalkRecords(batch, h, 0, func(r *protocol.Record) error {
		if !w.seek(r.Offset) || r.Offset != w.next {
			return nil
		}
		letter := w.nextLetter(r)
		letters, size = append(letters, letter), size+letter.size()
		if size > 4*deadLetterBatchSize {
			return errEnoughLetters
		}
		return nil
	})
	return letters, err
}

// nextLetter returns the dead letter for the offset w.next, and moves on. r is nil if the record cannot be read.
func (w *deadLetterWriter) nextLetter(r *protocol.Record) deadLetter {
	letter, d := deadLetter{offset: w.next}, w.unread[0]
	w.next++
	reason := "Offset delivery count exceeded the threshold."
	if d.Rejected {
		reason = "Offset rejected by client."
	}
	for _, f := range [][2]string{
		{"topic", w.p.hosted.Topic}, {"partition", strconv.Itoa(int(w.p.key.Partition))}, {"offset", strconv.FormatInt(letter.offset, 10)},
		{"group", w.p.key.Group}, {"delivery.count", strconv.Itoa(int(d.Deliveries))}, {"message", reason},
	} {
		letter.own = append(letter.own, protocol.Header{Key: []byte("__dlq.errors." + f[0]), Value: []byte(f[1])})
	}
	if w.copies && r != nil {
		letter.key, letter.value = bytes.Clone(r.Key), bytes.Clone(r.Value)
		for _, h := range r.AppendHeaders(nil) {
			letter.headers = append(letter.headers, protocol.Header{Key: bytes.Clone(h.Key), Value: bytes.Clone(h.Value)})
		}
	}
	return letter
}

// add adds a dead letter to the next batch of the queue.
func (w *deadLetterWriter) add(letter deadLetter) error {
	size := letter.size()
	if w.unsentBytes+size > deadLetterBatchSize {
		if err := w.flush(); err != nil {
			return err
		}
	}
	w.unsent = append(w.unsent, letter)
	w.unsentBytes += size
	return nil
}

func (w *deadLetterWriter) flush() error {
	letters := w.unsent
	w.unsent, w.unsentBytes = nil, 0
	if len(letters) == 0 {
		return nil
	}
	return w.send(letters)
}

// send writes dead letters as one batch, and archives their records. A dead letter that the queue rejects costs no other its place.
func (w *deadLetterWriter) send(letters []deadLetter) error {
	err := w.produce(letters)
	if isTemporary(err) {
		return err
	}
	w.p.countDeadLetters(int64(len(letters)), err)
	first, last := letters[0], letters[len(letters)-1]
	isTooLarge := errors.Is(err, protocol.ErrMessageTooLarge) || errors.Is(err, protocol.ErrRecordListTooLarge)
	needsKeys := errors.Is(err, protocol.ErrInvalidRecord) && slices.ContainsFunc(letters, deadLetter.lacksKey) // a compacted queue
	switch {
	case isTooLarge && len(letters) > 1:
		half := len(letters) / 2
		if err := w.send(letters[:half]); err != nil {
			return err
		}
		return w.send(letters[half:])
	case isTooLarge && first.hasCopy():
		return w.send([]deadLetter{{offset: first.offset, own: first.own}})
	case err != nil:
		w.p.reportLostDeadLetters(w.to.Topic, first.offset, last.offset, err)
	}
	if needsKeys {
		if keyed := slices.DeleteFunc(letters, deadLetter.lacksKey); len(keyed) > 0 {
			return w.send(keyed)
		}
	}
	w.p.archive(w.pending, last.offset)
	return nil
}

func (w *deadLetterWriter) produce(letters []deadLetter) error {
	var builder protocol.BatchBuilder
	builder.Reset(nil, protocol.BatchOptions{})
	nowMs := w.p.h.Clock.Now().UnixMilli()
	for _, l := range letters {
		if err := builder.Append(nowMs, l.key, l.value, slices.Concat(l.headers, l.own)...); err != nil {
			return err
		}
	}
	batch, err := builder.Finish()
	if err != nil {
		return err
	}
	return w.p.h.produceToLeader(w.to, batch)
}
