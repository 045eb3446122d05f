package replication

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// StreamConnection is a follower's connection to a leader's [StreamSender]. Receive and Send may run at the same time.
type StreamConnection interface {
	// Receive returns the next frame without its size. The bytes are valid until the next call. It fails if no byte arrives
	// for Options.StreamTimeout.
	Receive() ([]byte, error)
	// Send sends whole frames, and does not keep the bytes.
	Send(frames []byte) error
	// IsExpiring reports whether the leader will close the connection soon, because its login expires.
	IsExpiring() bool
	// Close makes Receive and Send fail. It may be called more than once.
	Close() error
}

// followerFrameBytes is the size at which a follower begins a new frame. It is far below any socket.request.max.bytes.
const followerFrameBytes = 8 << 10

// streamReceiver is the follower's end of a replica stream. It subscribes to partitions whose replicas here are in sync, appends
// the records that arrive, and acknowledges them. If anything goes wrong with a partition, the receiver gives it back to a
// fetcher: only fetchers truncate, catch up, obey throttles and join the ISR. When the connection ends, all partitions are given
// back, and the receiver is not used again.
//
// It runs three goroutines. The first reads frames, appends their records and acknowledges them. The second sends all other
// messages: subscriptions, acknowledgements after a sync, and pings. The third raises log start offsets, because that needs a
// write to the disk, which must not delay the frames.
//
// Lock order: mu, then fetcherSet.mu and the locks of partitions. changeQueue.mu and syncedMu are leaves.
type streamReceiver struct {
	// Constant after the connection is open.
	manager     *Manager
	source      Source
	conn        StreamConnection
	brokerEpoch int64         // as reported to the leader
	fetchers    int           // Options.Fetchers when it was opened
	startsWake  chan struct{} // signaled when startsDue gets an entry
	changeQueue

	syncedMu sync.Mutex
	synced   []syncResult // completed syncs that sendChanges has yet to report

	// mu serializes the three goroutines, and is held while they append and send. So a partition that has been given back gets no
	// further append, and messages are sent in the order in which they were created.
	mu         sync.Mutex
	partitions map[*Partition]*streamedPartition
	byNumber   map[uint32]*streamedPartition
	lastNumber uint32
	decoder    streamDecoder                   // the number of its histories is constant
	startsDue  map[*streamedPartition]struct{} // partitions whose log start offsets must be raised to the leader's
	out        []byte                          // frames to send
	frameStart int                             // position of the last frame in out
	hasHeard   bool                            // a frame has arrived since the last tick
}

// streamedPartition is the receiver's state for one partition in one leader epoch.
//
// Invariant: the receiver acknowledges no offset above the field end, which only the receiver's own appends raise. The log end offset
// would not be safe to acknowledge: after a new command, the log may end with records from another leader.
type streamedPartition struct {
	*Partition
	leaderEpoch int32
	number      uint32 // the number of its subscription; 0 while it waits for a sync before it subscribes
	isAccepted  bool   // the leader has sent a message for it
	hasConsumer bool   // a consumer has waited for it on this broker since the last tick

	end             int64 // the log end offset after this receiver's last append
	syncing, synced int64 // the offsets up to which a sync has been requested, and has completed
	acknowledged    int64 // the offset last reported to the leader
	logStart        int64 // the log start offset last reported to the leader
	leaderStart     int64 // the log start offset in the leader's last message
	isRaisingStart  bool  // the log has a start offset that is not on the disk yet, and must not be reported
}

type syncResult struct {
	partition *streamedPartition
	offset    int64
	err       error
}

// run copies records until the connection fails or ctx ends. If the stream becomes outdated (see isOutdated), run opens a new
// stream, keeps copying until that is open, and returns it as successor.
func (r *streamReceiver) run(ctx context.Context) (successor *streamReceiver, err error) {
	ctx, stop := context.WithCancelCause(ctx)
	var helpers sync.WaitGroup
	helpers.Go(func() {
		var bufferBytes int64
		defer func() { r.manager.opts.Buffers.Add(-bufferBytes) }()
		slice := r.manager.opts.Scheduler.Begin()
		for ctx.Err() == nil {
			slice.Pause()
			frame, err := r.conn.Receive()
			slice.Resume(len(frame))
			r.manager.opts.Buffers.Add(int64(cap(frame)) - bufferBytes)
			bufferBytes = int64(cap(frame))
			if err == nil {
				err = r.receive(frame)
			}
			if err != nil {
				stop(err)
			}
		}
	})
	helpers.Go(func() {
		for ctx.Err() == nil {
			select {
			case <-ctx.Done():
			case <-r.startsWake:
				if err := r.followLogStarts(); err != nil {
					stop(err)
				}
			}
		}
	})
	context.AfterFunc(ctx, func() { _ = r.conn.Close() })
	// All streams tick at the same moments, so that an idle broker wakes once for them, and not once for each other broker.
	period := r.manager.StreamTickPeriod()
	untilTick := func() time.Duration { return time.Until(time.Now().Truncate(period).Add(period)) }
	timer := time.NewTimer(untilTick())
	defer timer.Stop()
	replace := sync.OnceFunc(func() {
		helpers.Go(func() {
			next, err := r.manager.fetchers.dialStream(ctx, r.source)
			successor = next
			stop(err)
		})
	})
	for ctx.Err() == nil {
		var err error
		select {
		case <-ctx.Done():
		case <-r.wake:
			err = r.sendChanges()
		case <-timer.C:
			timer.Reset(untilTick())
			err = r.tick()
		}
		if err != nil {
			stop(err)
		} else if r.isOutdated() {
			replace()
		}
	}
	stop(nil)
	helpers.Wait()
	return successor, context.Cause(ctx)
}

// StreamTickPeriod returns how often a follower checks each of its streams. On a quiet stream, it sends a ping in every second
// period.
func (m *Manager) StreamTickPeriod() time.Duration {
	return min(logStartsPeriod, m.opts.StreamTimeout/4)
}

// isOutdated reports whether the stream must be replaced. That is so if its login is about to expire, or if the broker epoch,
// num.replica.fetchers or the number of histories for this leader has changed.
func (r *streamReceiver) isOutdated() bool {
	opts := &r.manager.opts
	hasOtherShare := r.fetchers != opts.Fetchers() || len(r.decoder.histories) != r.manager.historiesFor(r.source.Broker)
	return r.conn.IsExpiring() || r.brokerEpoch != opts.BrokerEpoch() || hasOtherShare
}

// tick reports log start offsets that retention has raised, and gives back partitions whose logs have failed. If no frame has
// arrived since the last tick, it sends a ping, to which the leader responds with a frame.
func (r *streamReceiver) tick() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var changed []*streamedPartition
	for _, p := range r.partitions {
		p.hasConsumer = false
		l, err := p.Log()
		if err != nil || l.Err() != nil || l.LocalStartOffset() != p.logStart {
			changed = append(changed, p)
		} else if p.isAccepted && l.LeaderEpoch() == p.leaderEpoch {
			r.noteLeaderStart(p, l) // raising the start offset may have failed earlier, or be possible now that the topic is no longer tiered
		}
	}
	slices.SortFunc(changed, compareStreamed)
	for _, p := range changed {
		r.report(p)
	}
	if !r.hasHeard {
		r.put(protocol.FollowerMessage{Kind: protocol.StreamPing})
	}
	r.hasHeard = false
	return r.flush()
}

// compareNames orders partitions. A fixed order keeps simulations deterministic.
func compareNames(a, b *Partition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

func compareStreamed(a, b *streamedPartition) int { return compareNames(a.Partition, b.Partition) }

// noteLeaderStart queues a partition for followLogStarts if the leader's log start offset allows it to delete records.
func (r *streamReceiver) noteLeaderStart(p *streamedPartition, l *log.Log) {
	if _, isHigher := l.SetLeaderStart(p.leaderStart); isHigher {
		r.startsDue[p] = struct{}{}
		signal(r.startsWake)
	}
}

// followLogStarts raises the log start offsets of the partitions in startsDue. It releases mu while it writes the offsets to the disk,
// so that frames are still processed. Offsets that arrive during the write are written together by the next call.
//
// The leader responds to DeleteRecords when its followers have reported the new offset. So an offset is reported only after it is on
// the disk.
func (r *streamReceiver) followLogStarts() error {
	var starts logStartChanges
	r.mu.Lock()
	partitions := slices.SortedFunc(maps.Keys(r.startsDue), compareStreamed)
	clear(r.startsDue)
	for _, p := range partitions {
		p.isRaisingStart = true
		if p.Role().LeaderEpoch == p.leaderEpoch {
			starts.add(p.Partition, p.leaderStart)
		}
	}
	r.mu.Unlock()

	starts.apply()

	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range partitions {
		p.isRaisingStart = false
		if r.partitions[p.Partition] == p {
			r.report(p)
		}
	}
	return r.flush()
}

// sendChanges applies the queued changes of assignments and the completed syncs, and sends the resulting messages to the leader.
func (r *streamReceiver) sendChanges() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	changes := r.takeChanges()
	for _, p := range slices.SortedFunc(maps.Keys(changes), compareNames) {
		r.setEpoch(p, changes[p])
	}

	r.syncedMu.Lock()
	synced := r.synced
	r.synced = nil
	r.syncedMu.Unlock()
	for _, result := range synced {
		switch p := result.partition; {
		case r.partitions[p.Partition] != p:
		case result.err != nil:
			r.giveBack(p)
		default:
			p.synced = max(p.synced, result.offset)
			r.report(p)
		}
	}
	return r.flush()
}

// setEpoch starts following a partition in a leader epoch, or stops following it if leaderEpoch is noLeader.
func (r *streamReceiver) setEpoch(partition *Partition, leaderEpoch int32) {
	if before := r.partitions[partition]; before != nil {
		if before.leaderEpoch == leaderEpoch {
			return
		}
		r.drop(before)
	}
	if leaderEpoch == noLeader {
		return
	}
	p := &streamedPartition{Partition: partition, leaderEpoch: leaderEpoch}
	if l, err := p.Log(); err == nil {
		p.end = l.LogEndOffset()
	}
	r.partitions[partition] = p
	r.report(p)
}

// drop forgets a partition and cancels its subscription. Messages that are still in flight for the subscription are ignored.
func (r *streamReceiver) drop(p *streamedPartition) {
	delete(r.partitions, p.Partition)
	delete(r.startsDue, p)
	if p.number != 0 {
		delete(r.byNumber, p.number)
		r.put(protocol.FollowerMessage{Kind: protocol.StreamCancel, Subscription: p.number})
	}
}

func (r *streamReceiver) giveBack(p *streamedPartition) {
	r.drop(p)
	r.manager.fetchers.giveBack(r, p.Partition, p.leaderEpoch)
}

// report subscribes to a partition if it has no subscription yet, and otherwise acknowledges its new records and log start
// offset. If the records must be on the disk first (see durable.go), report starts a sync, and sendChanges calls it again when
// the sync has completed. Other partitions do not wait for that sync.
func (r *streamReceiver) report(p *streamedPartition) {
	l, err := p.Log()
	if err != nil || l.Err() != nil {
		r.giveBack(p)
		return
	}
	proven := p.end
	if p.mustSyncBeforeReport(l, false) {
		r.startSync(p, l)
		proven = p.synced
	}
	if p.number == 0 {
		if proven == p.end {
			r.subscribe(p, l)
		}
		return
	}
	logStart := l.LocalStartOffset()
	if p.isRaisingStart {
		logStart = p.logStart
	}
	hasNews := proven > p.acknowledged || logStart != p.logStart
	if !p.isAccepted || !hasNews {
		return
	}
	p.acknowledged, p.logStart = max(p.acknowledged, proven), logStart
	r.put(protocol.FollowerMessage{
		Kind: protocol.StreamAcknowledge, Subscription: p.number, Offset: p.acknowledged, LogStartOffset: logStart,
		WantsHighWatermark: p.hasConsumer,
	})
}

func (r *streamReceiver) startSync(p *streamedPartition, l *log.Log) {
	offset := p.end
	if offset <= p.syncing {
		return
	}
	p.syncing = offset
	l.WaitDurable(offset, func(err error) {
		r.syncedMu.Lock()
		r.synced = append(r.synced, syncResult{partition: p, offset: offset, err: err})
		r.syncedMu.Unlock()
		signal(r.wake)
	})
}

func (r *streamReceiver) subscribe(p *streamedPartition, l *log.Log) {
	m := protocol.FollowerMessage{
		Kind: protocol.StreamSubscribe, TopicID: p.TopicID, Partition: p.Partition.Partition, LeaderEpoch: p.leaderEpoch,
		LastEpoch: l.LatestEpoch(), Offset: p.end, LogStartOffset: l.LocalStartOffset(), MaxBytes: r.manager.maxAppendBytes(l),
	}
	// A new command may have changed the log during the reads above. Check after them, so that all values in the message describe
	// the log as it was in p.leaderEpoch.
	if l.LogEndOffset() != p.end || l.LeaderEpoch() != p.leaderEpoch {
		r.giveBack(p)
		return
	}
	for p.number == 0 || r.byNumber[p.number] != nil {
		r.lastNumber++
		p.number = r.lastNumber
	}
	r.byNumber[p.number] = p
	p.acknowledged, p.logStart = m.Offset, m.LogStartOffset
	m.Subscription = p.number
	r.put(m)
}

// receive appends the records of a frame, and acknowledges them in one write. After an error the connection must be closed.
func (r *streamReceiver) receive(frame []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hasHeard = true
	received := 0
	err := r.decoder.decode(frame, func(m protocol.LeaderMessage) {
		received += len(m.Batches)
		p := r.byNumber[m.Subscription]
		if p == nil {
			return // it has been cancelled
		}
		if err := r.append(p, &m); err != nil {
			r.manager.opts.Logger.Debug("a partition leaves its stream", "topic", p.Topic, "partition", p.Partition.Partition, "reason", err)
			r.giveBack(p)
			return
		}
		r.report(p)
	})
	r.manager.ReplicationBytesIn.Add(int64(received))
	if err != nil {
		return err
	}
	return r.flush()
}

var (
	errSubscriptionEnded = errors.New("the leader has ended the subscription")
	errLogChanged        = errors.New("the log does not end where the stream has left it")
)

// append applies a message to its partition. If the log has not taken the whole message, append returns an error, and the caller must
// end the subscription. Otherwise records would be lost silently: a log accepts gaps between offsets, so it would take the next message
// although records before it are missing.
func (r *streamReceiver) append(p *streamedPartition, m *protocol.LeaderMessage) error {
	if m.IsEnd {
		return errSubscriptionEnded
	}
	l, err := p.Log()
	if err != nil {
		return err
	}
	if l.LogEndOffset() != p.end {
		return errLogChanged
	}
	// Check for consumers before the append, because the append may wake them and remove them from the list.
	p.hasConsumer = p.hasConsumer || p.waiters.count.Load() > 0
	info, err := p.appendFromLeader(p.leaderEpoch, m.Batches, m.HighWatermark, m.LogStartOffset)
	if err != nil {
		return err
	}
	if info.Size != len(m.Batches) {
		return errLaterEpoch
	}
	p.isAccepted = true
	p.leaderStart = m.LogStartOffset
	r.noteLeaderStart(p, l)
	if info.Size == 0 {
		return nil
	}
	p.end = info.LastOffset + 1
	if t := r.manager.opts.Throttle; t != nil {
		t.Record(p.TopicPartition, int64(info.Size), r.manager.opts.Now())
	}
	return nil
}

// put adds a message to the frames that flush sends.
func (r *streamReceiver) put(m protocol.FollowerMessage) {
	if len(r.out) == 0 || len(r.out)-r.frameStart >= followerFrameBytes {
		r.frameStart = len(r.out)
		r.out = append(r.out, 0, 0, 0, 0)
	}
	r.out = m.AppendTo(r.out)
	binary.BigEndian.PutUint32(r.out[r.frameStart:], uint32(len(r.out)-r.frameStart-4))
}

func (r *streamReceiver) flush() error {
	if len(r.out) == 0 {
		return nil
	}
	err := r.conn.Send(r.out)
	r.out = r.out[:0]
	return err
}
