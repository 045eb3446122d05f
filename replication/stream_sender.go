package replication

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// streamFrameBytes is the size at which a frame is complete. It is also the most that one partition adds to a frame, unless a
	// single batch is larger.
	streamFrameBytes = 256 << 10
	// streamInlineBytes is the size below which records are copied into the frame. For so few bytes, one write is cheaper than
	// sendfile.
	streamInlineBytes = 8 << 10
	// highWatermarkDelay is how long a new high watermark waits for a frame with records, before it is sent in a frame of its
	// own.
	highWatermarkDelay = 100 * time.Millisecond
	// maxSubscriptions bounds the subscriptions of all streams of a leader. Each takes about 250 bytes.
	maxSubscriptions = 1 << 20
)

// StreamSender is the leader's end of a replica stream (docs/decisions/0010-replica-stream.md). One follower subscribes to
// partitions on the stream. The sender pushes their records as soon as they are appended, and passes the follower's
// acknowledgements on to the partitions. It relies on TCP for flow control: it builds the next frame when the connection has
// taken the previous frame.
//
// A stream serves only followers that are in sync. If the follower leaves the ISR, the logs diverge, the leader epoch ends or a
// read fails, the subscription ends, and the follower continues with Fetch.
//
// One goroutine calls Receive. Another goroutine, the sending goroutine, calls either Run, or NextFrame and HighWatermarkDue.
// Close must be called after both have finished.
type StreamSender struct {
	// Constant after NewStreamSender.
	manager     *Manager
	follower    int32
	brokerEpoch int64
	id          int64
	wake        chan struct{} // signaled when NextFrame may have something to send
	signal      func()        // signals wake; made once, so that a wait allocates no function
	feed        Feed

	unreleased atomic.Int64 // the number of subscriptions that have not been released

	// Used only by Receive.
	byNumber   map[uint32]*subscription
	lastSerial int64
	// peak is the highest value of unreleased so far. maxSubscriptions limits the peaks and not the current numbers, because a Go map
	// keeps its memory after its entries are deleted.
	peak int64

	mu        sync.Mutex      // a leaf
	requested []*subscription // subscriptions that were made or cancelled since the last frame
	isPinged  bool

	// Used only by the goroutine that sends.
	queue       []*subscription              // subscriptions that may have something to send, in the order of service
	early       map[*subscription]struct{}   // subscriptions for a leader epoch that this broker does not know yet
	active      map[*Partition]*subscription // at most one subscription for each partition
	applied     int64                        // streamSenders.applied when the early subscriptions were last queued
	uncommitted int                          // the number of subscriptions for which isUncommitted is true
	sentAt      time.Time                    // when NextFrame last ran, even if it had nothing to send
	frame       StreamFrame
	compressor  streamCompressor
	taken       []*FeedEntry // memory for Feed.Take
}

// subscription is a follower's request for the records of one partition in one leader epoch. It goes through these states:
//
//  1. Early: this broker has not received the command for that epoch yet. The field partition is nil.
//  2. Active: the [leader] state machine has accepted it. It stays active until the state machine replaces or ends it.
//  3. Ended: nothing more is sent.
//  4. Released: the follower has cancelled it, and the sender has forgotten it.
type subscription struct {
	id          subscriptionID           // constant
	asked       protocol.FollowerMessage // constant
	partition   atomic.Pointer[Partition]
	entry       *FeedEntry   // set before partition
	next        atomic.Int64 // the offset of the first record that has not been sent
	isCancelled atomic.Bool

	// Used only by the goroutine that sends.
	highWatermark, logStart int64 // as last sent; -1 before the first message
	isUncommitted           bool  // records have been sent, but no high watermark that covers them yet
	isQueued                bool  // Invariant: true while it is in StreamSender.queue
	isEnded, isReleased     bool
}

// StreamFrame is a frame from a leader. It is valid until the next call of NextFrame. The caller must release its regions.
type StreamFrame struct {
	Bytes   []byte          // begins with the size of the whole frame, which includes the regions
	Records []StreamRecords // one for each message that has records
	size    int64
}

// StreamRecords describes the records of one partition in a frame.
type StreamRecords struct {
	Partition *Partition
	Size      int64      // in bytes, as they are stored
	Region    log.Region // empty if the records were copied into StreamFrame.Bytes
	At        int        // the position in StreamFrame.Bytes at which the region belongs
}

// streamSenders holds the open streams on which this broker sends as a leader.
type streamSenders struct {
	subscriptions atomic.Int64 // the sum of the peaks of all streams
	applied       atomic.Int64 // counts the calls of Manager.Apply that have ended
	histories     atomic.Int64 // the number of compression histories of all streams; see stream_compressor.go
	count         atomic.Int64 // the length of open

	mu     sync.Mutex // a leaf
	lastID int64
	open   map[*StreamSender]struct{}
}

// retryEarly makes all streams try again to activate their early subscriptions. Manager.Apply calls it after new commands.
func (all *streamSenders) retryEarly() {
	all.applied.Add(1)
	all.mu.Lock()
	defer all.mu.Unlock()
	for s := range all.open {
		s.signal()
	}
}

// NewStreamSender returns the leader's end of a stream that a follower has opened. The caller has authorized the follower.
func (m *Manager) NewStreamSender(follower int32, brokerEpoch int64) *StreamSender {
	s := &StreamSender{
		manager: m, follower: follower, brokerEpoch: brokerEpoch, wake: make(chan struct{}, 1), feed: Feed{Follower: follower},
		byNumber: map[uint32]*subscription{}, early: map[*subscription]struct{}{}, active: map[*Partition]*subscription{},
		compressor: streamCompressor{all: &m.senders, rules: m.opts.Compression, pieces: &m.pieces, follower: follower,
			topics: map[protocol.UUID]*compressedTopic{}},
	}
	s.signal = func() { signal(s.wake) }
	m.senders.mu.Lock()
	defer m.senders.mu.Unlock()
	m.senders.lastID++
	s.id = m.senders.lastID
	m.senders.open[s] = struct{}{}
	m.senders.count.Store(int64(len(m.senders.open)))
	return s
}

// Close ends all subscriptions, and notifies the partitions that the follower has closed its connection.
func (s *StreamSender) Close() {
	all := &s.manager.senders
	all.mu.Lock()
	delete(all.open, s)
	all.count.Store(int64(len(all.open)))
	all.mu.Unlock()
	all.subscriptions.Add(-s.peak)
	all.histories.Add(-int64(len(s.compressor.histories)))
	s.feed.Close()
	s.manager.noteDisconnected(s.follower, s.id)
}

var errTooManySubscriptions = errors.New("the replica streams of this broker have too many subscriptions")

// Receive processes a frame from the follower, without its size. After an error the connection must be closed.
func (s *StreamSender) Receive(frame []byte) error {
	now := s.manager.opts.Now()
	for r := protocol.NewReader(frame); r.Remaining() > 0; {
		m, err := protocol.ReadFollowerMessage(&r)
		if err != nil {
			return err
		}
		sub := s.byNumber[m.Subscription]
		switch {
		case m.Kind == protocol.StreamPing:
			s.request(nil)
		case m.Kind == protocol.StreamGrant:
			s.compressor.granted.Store(m.Histories)
		// A subscription must have an unused number, and an acknowledgement or a cancellation must have a known number.
		case (m.Kind == protocol.StreamSubscribe) != (sub == nil):
			err = fmt.Errorf("a message of kind %d does not fit subscription %d", m.Kind, m.Subscription)
		case m.Kind == protocol.StreamSubscribe:
			err = s.add(&m)
		case m.Kind == protocol.StreamAcknowledge:
			err = s.acknowledge(sub, &m, now)
		default:
			delete(s.byNumber, m.Subscription)
			sub.isCancelled.Store(true)
			s.request(sub)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *StreamSender) add(m *protocol.FollowerMessage) error {
	if s.unreleased.Add(1) > s.peak {
		s.peak++
		if s.manager.senders.subscriptions.Add(1) > maxSubscriptions {
			return errTooManySubscriptions
		}
	}
	if m.LeaderEpoch < 0 || m.MaxBytes <= 0 {
		return fmt.Errorf("subscription %d has the leader epoch %d and a limit of %d bytes", m.Subscription, m.LeaderEpoch, m.MaxBytes)
	}
	s.lastSerial++
	sub := &subscription{id: subscriptionID{stream: s.id, serial: s.lastSerial}, asked: *m, highWatermark: -1, logStart: -1}
	s.byNumber[m.Subscription] = sub
	s.request(sub)
	return nil
}

// request hands a subscription to the goroutine that sends. nil stands for a ping.
func (s *StreamSender) request(sub *subscription) {
	s.mu.Lock()
	if sub == nil {
		s.isPinged = true
	} else {
		s.requested = append(s.requested, sub)
	}
	s.mu.Unlock()
	s.signal()
}

// acknowledge passes an acknowledgement on. The partition ignores it if the subscription has ended.
func (s *StreamSender) acknowledge(sub *subscription, m *protocol.FollowerMessage, now time.Time) error {
	p := sub.partition.Load()
	if p == nil || m.Offset > sub.next.Load() {
		return fmt.Errorf("subscription %d acknowledges offset %d, which was not sent", m.Subscription, m.Offset)
	}
	sub.entry.wakesForHighWatermark.Store(m.WantsHighWatermark)
	p.stepLeader(sub.asked.LeaderEpoch, s.eventOf(acknowledged, sub, m, now), 0)
	return nil
}

func (s *StreamSender) eventOf(kind eventKind, sub *subscription, m *protocol.FollowerMessage, now time.Time) event {
	return event{
		kind: kind, now: now, broker: s.follower, brokerEpoch: s.brokerEpoch, offset: m.Offset, logStart: m.LogStartOffset,
		subscription: sub.id,
	}
}

// Run passes frames to send until ctx ends or send fails. The function send blocks while the connection is full.
func (s *StreamSender) Run(ctx context.Context, send func(*StreamFrame) error) error {
	// The timer fires when a delayed high watermark is due. Each frame postpones that time, but the timer is not reset for each
	// frame. If it fires too early, it is set again.
	var isTimerSet atomic.Bool
	expired := make(chan struct{}, 1)
	timer := time.AfterFunc(time.Hour, func() {
		isTimerSet.Store(false)
		signal(expired)
	})
	defer timer.Stop()
	slice := s.manager.opts.Scheduler.Begin()
	for {
		isDue := true
		slice.Pause()
		select {
		case <-ctx.Done():
			return nil
		case <-s.wake:
		case <-expired:
			due := s.HighWatermarkDue()
			isDue = !due.IsZero() && !s.manager.opts.Now().Before(due)
		}
		slice.Resume(0)
		if isDue {
			if frame := s.NextFrame(); frame != nil {
				if err := send(frame); err != nil {
					return err
				}
			}
		}
		if due := s.HighWatermarkDue(); !due.IsZero() && isTimerSet.CompareAndSwap(false, true) {
			timer.Reset(due.Sub(s.manager.opts.Now()))
		}
	}
}

// HighWatermarkDue returns the latest time at which NextFrame must be called, so that the follower learns of new high watermarks.
// It returns the zero time if the follower already knows that all its records are committed.
func (s *StreamSender) HighWatermarkDue() time.Time {
	if s.uncommitted == 0 {
		return time.Time{}
	}
	return s.sentAt.Add(highWatermarkDelay)
}

// NextFrame returns the next frame, or nil if there is nothing to send. A frame has the changes of all partitions, as far as they
// fit. So the new high watermark of one partition is sent together with the records of any other partition.
func (s *StreamSender) NextFrame() *StreamFrame {
	hasBacklog := len(s.queue) > 0
	isPinged := s.queueChanges()
	s.sentAt = s.manager.opts.Now()
	s.compressor.begin(s.sentAt, hasBacklog)
	f := &s.frame
	clear(f.Records)
	// Large compressed messages can make the frame's buffer grow beyond its usual size. Drop such a buffer. Otherwise each stream could
	// keep one, and no memory pool would account for it.
	if cap(f.Bytes) > 2*streamFrameBytes {
		f.Bytes = nil
	}
	*f = StreamFrame{Bytes: append(f.Bytes[:0], 0, 0, 0, 0), Records: f.Records[:0]}

	// A partition that has more to send goes to the end of the queue, and waits for the next frame.
	looked := 0
	for waiting := len(s.queue); looked < waiting && f.size+s.compressor.size < streamFrameBytes; looked++ {
		sub := s.queue[looked]
		sub.isQueued = false
		s.look(sub)
	}
	s.queue = slices.Delete(s.queue, 0, looked)
	if len(s.queue) > 0 {
		s.signal()
	}
	// Wake the sending goroutine as soon as any subscribed partition has grown since queueChanges.
	s.feed.Notify(Wait(nil, log.UpToLogEnd, 1, s.signal))

	if s.compressor.size > 0 {
		s.compressor.finish(f, s.manager.opts.Now)
	}
	if f.size == 0 && !isPinged {
		return nil
	}
	binary.BigEndian.PutUint32(f.Bytes, uint32(f.size))
	return f
}

// queueChanges queues the subscriptions that the follower, a command or their partitions have changed. It reports whether the
// follower has sent a ping.
func (s *StreamSender) queueChanges() (isPinged bool) {
	s.mu.Lock()
	requested, isPinged := s.requested, s.isPinged
	s.requested, s.isPinged = nil, false
	s.mu.Unlock()

	// If commands have been applied, try the early subscriptions again. We read the counter before activate looks up the partitions. So
	// if a command is applied just after a lookup, the counter differs again at the next frame, and that frame repeats the lookup.
	if applied := s.manager.senders.applied.Load(); applied != s.applied {
		s.applied = applied
		bySerial := func(a, b *subscription) int { return cmp.Compare(a.id.serial, b.id.serial) }
		requested = append(slices.SortedFunc(maps.Keys(s.early), bySerial), requested...) // a fixed order keeps simulations deterministic
	}
	for _, sub := range requested {
		s.enqueue(sub)
	}
	s.taken = s.feed.Take(s.taken[:0])
	for _, entry := range s.taken {
		s.enqueue(entry.Owner.(*subscription))
	}
	clear(s.taken)
	return isPinged
}

func (s *StreamSender) enqueue(sub *subscription) {
	if !sub.isQueued {
		sub.isQueued = true
		s.queue = append(s.queue, sub)
	}
}

// look advances one subscription: it releases, activates or ends the subscription as needed, and adds its new records and offsets
// to the frame.
func (s *StreamSender) look(sub *subscription) {
	if sub.isCancelled.Load() {
		s.release(sub)
		return
	}
	if sub.isEnded {
		return
	}
	var err error
	if sub.partition.Load() == nil {
		delete(s.early, sub)
		err = s.activate(sub)
	}
	if err == nil {
		err = s.addMessage(sub)
	}
	switch {
	case errors.Is(err, errEarlySubscription):
		s.early[sub] = struct{}{}
	case err != nil:
		s.endAndNotify(sub, err)
	}
}

func (s *StreamSender) endAndNotify(sub *subscription, reason error) {
	s.manager.opts.Logger.Debug("ending a subscription", "topicId", sub.asked.TopicID, "partition", sub.asked.Partition,
		"broker", s.follower, "reason", reason)
	s.end(sub)
	s.frame.addHeader(protocol.LeaderMessage{Subscription: sub.asked.Subscription, IsEnd: true}, 0)
}

func (s *StreamSender) end(sub *subscription) {
	sub.isEnded = true
	s.setUncommitted(sub, false)
	delete(s.early, sub)
	if p := sub.partition.Load(); p != nil && s.active[p] == sub {
		delete(s.active, p)
		sub.entry.Remove()
	}
}

func (s *StreamSender) release(sub *subscription) {
	if sub.isReleased {
		return
	}
	sub.isReleased = true
	s.end(sub)
	s.unreleased.Add(-1)
}

func (s *StreamSender) setUncommitted(sub *subscription, isUncommitted bool) {
	switch {
	case isUncommitted && !sub.isUncommitted:
		s.uncommitted++
	case !isUncommitted && sub.isUncommitted:
		s.uncommitted--
	}
	sub.isUncommitted = isUncommitted
}

// addHeader adds the header of a message whose batches have the given size. The caller adds the batches.
func (f *StreamFrame) addHeader(m protocol.LeaderMessage, size int64) {
	before := len(f.Bytes)
	f.Bytes = m.AppendHeader(f.Bytes, int32(size))
	f.size += int64(len(f.Bytes)-before) + size
}
