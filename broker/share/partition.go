package share

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// sharedPartitions holds the states of share groups in the partitions that this broker leads, and the sessions in which
// their members read them.
type sharedPartitions struct {
	h *Handlers

	mu         sync.Mutex // lock order: before sharedPartition.mu
	partitions map[sharestate.Key]*sharedPartition
	readers    map[sharestate.Key]int // the number of sessions that include each partition
	sessions   map[shareMember]*shareSession
	places     limit.FairShare[limit.Client] // counts the sessions of each client
	held       limit.Pool                    // the memory of the partitions in the sessions of each client
}

// newSharedPartitions returns an empty table whose sessions together use at most about memory bytes.
func newSharedPartitions(h *Handlers, memory *mempool.Account) *sharedPartitions {
	return &sharedPartitions{h: h, held: limit.Pool{Memory: memory}, partitions: map[sharestate.Key]*sharedPartition{},
		readers: map[sharestate.Key]int{}, sessions: map[shareMember]*shareSession{}}
}

// sharedPartition is the state of one share group in one partition, in memory while members read it.
//
// The method load reads the stored state. After that, each change is first applied to the state machine in memory (the field
// core), and then sent to the share coordinator, one request at a time. If the state in memory can no longer be used, for
// example because another broker leads the partition, the field err is set, and the next request loads the state again.
type sharedPartition struct {
	h           *Handlers
	key         sharestate.Key
	hosted      *replication.Partition
	leaderEpoch int32 // in which the state was loaded; it stays valid while [replication.Partition.LeadsSince] is true for it

	ready      chan struct{} // closed once core or err is set
	slowAt     time.Time     // fetches wait for the load until this time; a later load wakes them
	wasFetched atomic.Bool   // at least one fetch has requested records since the state was loaded

	mu          sync.Mutex
	err         error // why this copy of the state can no longer be used, or nil
	epoch       int32 // the state epoch, which is raised when the group's offsets are reset
	core        *locks.Partition
	resets      bool         // the stored state is being reset; see sharedPartition.adaptToLogBounds
	unsaved     []shareWrite // the changes for the next request to the share coordinator
	storing     bool         // a request to store changes is in progress, or waits for its retry
	isArchiving bool         // a goroutine writes dead letters; see startArchivingLocked
	timer       clock.Timer  // fires when the next record lock or delay ends
	timerMs     int64        // when the timer is due; 0 if it is not running

	skip adminapi.Skip // the last records that were deleted before their first delivery; guarded by mu

	unreadMs int64 // since when the timer has found the partition in no session, or 0; guarded by sharedPartitions.mu
}

// loadWait is how long the load of a state may hold up the other partitions of a fetch.
const loadWait = 2 * time.Second

// get returns the state of a group in a partition. If it is not in memory, get starts to load it. The channel
// sharedPartition.ready is closed when the load is done.
func (s *sharedPartitions) get(key sharestate.Key) (*sharedPartition, error) {
	topic := s.h.Image().TopicByID(key.Topic)
	if topic == nil {
		return nil, protocol.ErrUnknownTopicID
	}
	hosted := s.h.Replicas.Get(topic.Name, key.Partition)
	if hosted == nil {
		if int(key.Partition) < len(topic.Partitions) && key.Partition >= 0 {
			return nil, protocol.ErrNotLeaderOrFollower
		}
		return nil, protocol.ErrUnknownTopicOrPartition
	}
	if !hosted.IsOf(topic.ID) {
		return nil, protocol.ErrUnknownTopicID
	}
	_, role, err := hosted.Leader(-1)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	p := s.partitions[key]
	// Loading the state again drops the locks of all members, so their records are delivered a second time. That is necessary only if
	// another broker may have led in between, and not at each new leader epoch.
	isNew := p == nil || p.hosted != hosted || !hosted.LeadsSince(p.leaderEpoch) || p.unusableError() != nil
	if isNew {
		slowAt := time.Now().Add(loadWait)
		if p != nil && p.hasLoadTimedOut() {
			slowAt = p.slowAt
		}
		p = &sharedPartition{h: s.h, key: key, hosted: hosted, leaderEpoch: role.LeaderEpoch, ready: make(chan struct{}), slowAt: slowAt}
		s.partitions[key] = p
	}
	s.mu.Unlock()
	if isNew {
		p.load()
	}
	return p, nil
}

// invalidate makes the next request reload a state that is in memory. It is called when the stored state has been reset.
func (s *sharedPartitions) invalidate(key sharestate.Key) {
	s.mu.Lock()
	p := s.partitions[key]
	s.mu.Unlock()
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = protocol.ErrNotLeaderOrFollower
		p.notifyWatchersLocked()
	}
}

// load reads the stored state.
func (p *sharedPartition) load() {
	loaded := func(state locks.State, err error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.err = err
		if err == nil {
			p.epoch, p.core = state.Epoch, locks.NewPartition(state)
			p.startArchivingLocked()
		}
		close(p.ready)
		if !time.Now().Before(p.slowAt) {
			p.notifyWatchersLocked()
		}
	}
	p.h.readShareState(p.key, p.leaderEpoch, func(state locks.State, err error) {
		if err != nil || state.StartOffset >= 0 {
			loaded(state, err)
			return
		}
		l, err := p.hosted.LeaderSince(p.leaderEpoch) // the group has no offset yet
		if err != nil {
			loaded(state, err)
			return
		}
		p.h.shareResetOffset(p.key.Group, l.Partition(), func(offset int64, err error) {
			state.StartOffset = offset
			if err != nil {
				loaded(state, err)
				return
			}
			// The offset is stored before the first read, so that the group gets all records from this offset, even if
			// another broker becomes the leader.
			u := sharestate.Update{Write: locks.Write{StartOffset: offset}, StateEpoch: state.Epoch, LeaderEpoch: p.leaderEpoch}
			p.h.writeShareState(p.key, u, func(err error) { loaded(state, err) })
		})
	})
}

// unusableError returns why this copy of the state can no longer be used. It is nil while the state is being loaded.
func (p *sharedPartition) unusableError() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

func (p *sharedPartition) hasLoadTimedOut() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core == nil && errors.Is(p.err, protocol.ErrCoordinatorNotAvailable)
}

func (p *sharedPartition) isLoaded() bool {
	select {
	case <-p.ready:
		return true
	default:
		return false
	}
}

// isIdle reports whether the state can be dropped from memory: nothing is locked, delayed, being stored or being archived.
func (p *sharedPartition) isIdle() bool {
	if !p.isLoaded() {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isIdleLocked()
}

func (p *sharedPartition) isIdleLocked() bool {
	// Ignore the record locks of a copy that has failed, because they never expire.
	return !p.storing && !p.isArchiving && (p.core == nil || p.err != nil || p.core.Deadline() == 0)
}

// invalidateIfIdle makes the next request load an idle partition again. The share coordinator may be on another broker, and
// does not notify this one when a state has been reset.
func (p *sharedPartition) invalidateIfIdle() {
	if !p.isLoaded() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil || !p.isIdleLocked() {
		return
	}
	p.err = protocol.ErrCoordinatorNotAvailable
	p.notifyWatchersLocked()
}

// verifyEpochIfBusy does for a partition that is not idle what invalidateIfIdle does for an idle one. It asks the share coordinator for the
// stored state's epoch and, if that is higher or the state was deleted, makes the next request load the state again. It calls done in any case. If
// the coordinator does not respond, the state stays in memory; if it is stale, the coordinator rejects its next write.
func (p *sharedPartition) verifyEpochIfBusy(done func()) {
	p.h.callShareCoordinator(shareStateCall{api: protocol.KeyReadShareGroupStateSummary, key: p.key, once: true, done: func(a shareStateResult, err error) {
		defer done()
		p.mu.Lock()
		defer p.mu.Unlock()
		isCurrent := a.found && a.summary.StateEpoch <= p.epoch
		if err != nil || p.err != nil || isCurrent {
			return
		}
		p.err = protocol.ErrCoordinatorNotAvailable
		p.notifyWatchersLocked()
	}})
}

func shareLimits(s *config.GroupSettings) locks.Limits {
	return locks.Limits{Deliveries: s.ShareDeliveryCountLimit, Records: s.SharePartitionMaxRecordLocks, LockMs: s.ShareRecordLockDuration.Milliseconds(),
		BackoffMs: s.ShareRetryBackoff.Milliseconds(), MaxBackoffMs: s.ShareMaxRetryBackoff.Milliseconds()}
}

// nowMs returns the time that is used for record locks: the milliseconds since the handlers were created, plus one so that
// it is never 0.
func (h *Handlers) nowMs() int64 { return h.Clock.Now().Sub(h.started).Milliseconds() + 1 }

// changeAndStore calls f to change p.core, and stores the Write that f returns. The optional callback done is called when the Write
// is stored, or with the error.
func (p *sharedPartition) changeAndStore(f func(core *locks.Partition, limits locks.Limits) (*locks.Write, error), done func(error)) {
	settings := p.h.GroupSettings(p.key.Group)
	limits := shareLimits(&settings)
	limits.HasDeadLetters = p.h.hasDeadLetterQueue(&settings)
	<-p.ready
	p.mu.Lock()
	if p.err != nil {
		err := p.err
		p.mu.Unlock()
		if done != nil {
			done(err)
		}
		return
	}
	w, err := f(p.core, limits)
	p.armExpiryTimerLocked()
	p.wakeLocked(limits)
	if w == nil || err != nil {
		p.mu.Unlock()
		if done != nil {
			done(err)
		}
		return
	}
	p.unsaved = append(p.unsaved, shareWrite{w, done, time.Now()})
	isFirst := !p.storing
	p.storing = true
	p.mu.Unlock()
	if isFirst {
		p.storePendingChanges(0)
	}
}

const (
	// maxTimerMs is the longest wait of the timer, so that a long delay follows a change of the group's settings.
	maxTimerMs = 30_000
	// keepUnreadMs is how long a partition that is in no session keeps its delays and unsaved changes. That covers the restart of a
	// worker. Without a limit, the partitions of deleted groups would stay in memory for as long as a client chooses.
	keepUnreadMs = 60_000
)

// armExpiryTimerLocked sets the timer to the time at which the next record lock or delay ends.
func (p *sharedPartition) armExpiryTimerLocked() {
	at := p.core.Deadline()
	if at == 0 || (p.timerMs != 0 && p.timerMs <= at) {
		return
	}
	nowMs := p.h.nowMs()
	at = min(at, nowMs+maxTimerMs)
	d := time.Duration(at-nowMs) * time.Millisecond
	p.timerMs = at
	if p.timer == nil {
		p.timer = p.h.Clock.AfterFunc(d, p.tick)
	} else {
		p.timer.Reset(d)
	}
}

// tick releases the records whose lock has expired, and wakes the fetches for those whose delay has ended.
func (p *sharedPartition) tick() {
	p.mu.Lock()
	p.timerMs = 0
	p.mu.Unlock()
	if p.h.Ctx.Err() != nil {
		return
	}
	isAbandoned := p.measureUnreadMs() >= keepUnreadMs
	p.changeAndStore(func(core *locks.Partition, limits locks.Limits) (*locks.Write, error) {
		if isAbandoned {
			limits.BackoffMs = 0
		}
		return core.Tick(p.h.nowMs(), limits), nil
	}, nil)
	p.dropIdle()
}

// measureUnreadMs returns for how long its calls have found this copy of the state in no session.
func (p *sharedPartition) measureUnreadMs() int64 {
	s, nowMs := p.h.shared, p.h.nowMs()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readers[p.key] > 0 && s.partitions[p.key] == p {
		p.unreadMs = 0
		return 0
	}
	p.unreadMs = cmp.Or(p.unreadMs, nowMs)
	return nowMs - p.unreadMs
}

func (p *sharedPartition) dropIdle() {
	p.h.shared.mu.Lock()
	defer p.h.shared.mu.Unlock()
	p.h.shared.dropIdleLocked(p.key)
}

// wakeLocked wakes the sessions if records may be available now, or if the state has to be loaded again.
func (p *sharedPartition) wakeLocked(limits locks.Limits) {
	if _, ok := p.core.Next(limits); ok || p.err != nil {
		p.notifyWatchersLocked()
	}
}

// shareReadsUpTo returns how far a share group reads the log.
func shareReadsUpTo(s *config.GroupSettings) log.UpTo {
	if s.ShareReadCommitted {
		return log.UpToLastStable
	}
	return log.UpToHighWatermark
}

// addAvailableBytes is [request.AddReadableBytes] from the first available record. It returns [log.EnoughBytes] if acquire has
// something else to do than to read the local log.
func (p *sharedPartition) addAvailableBytes(sum, maxBytes int64, settings *config.GroupSettings) int64 {
	p.mu.Lock()
	isUsable := p.err == nil && !p.resets
	from, ok := p.core.Next(shareLimits(settings))
	p.mu.Unlock()
	l, err := p.hosted.LeaderSince(p.leaderEpoch)
	switch {
	case !isUsable || err != nil:
		return log.EnoughBytes
	case !ok:
		return sum
	case from < l.LocalStartOffset() || from > l.LogEndOffset():
		return log.EnoughBytes
	}
	return request.AddReadableBytes(sum, l, from, shareReadsUpTo(settings), maxBytes)
}

// acquiredRecords holds the records that a member has acquired.
type acquiredRecords struct {
	records []byte
	batches []locks.Batch
	// isNearLimit is true if the first available record is near the delivery limit. It has not been acquired if the response has
	// other records.
	isNearLimit bool
	throttle    time.Duration // if not 0, the records exceed the client's quota and have not been acquired
}

// acquire locks records for the member that has sent r, charges them to its quota and returns them. It returns none if none are
// available.
func (p *sharedPartition) acquire(r *network.Request, a locks.Acquisition, maxBytes int, settings *config.GroupSettings) (got acquiredRecords, err error) {
	limits, upTo := shareLimits(settings), shareReadsUpTo(settings)
	for {
		p.mu.Lock()
		if p.err != nil {
			defer p.mu.Unlock()
			return acquiredRecords{}, p.err
		}
		if p.resets {
			p.mu.Unlock()
			return acquiredRecords{}, protocol.ErrCoordinatorNotAvailable
		}
		from, ok := p.core.Next(limits)
		deliveries := p.core.NextDeliveries()
		p.mu.Unlock()
		mustWait := a.HasOthers && limits.IsNearLimit(deliveries)
		if !ok || mustWait {
			return acquiredRecords{isNearLimit: mustWait}, nil
		}
		l, err := p.hosted.LeaderSince(p.leaderEpoch)
		if err != nil {
			return acquiredRecords{}, err
		}
		readBytes := maxBytes
		if limits.IsLastAttempt(deliveries) {
			readBytes = 1 // the first batch has the one record
		}
		data, err := l.ReadForClient(from, readBytes, upTo, true, r.Session.Principal.Name)
		if errors.Is(err, protocol.ErrOffsetOutOfRange) {
			p.adaptToLogBounds(l)
			if from >= l.LogStartOffset() && from <= l.LogEndOffset() {
				return acquiredRecords{}, nil // not replicated yet
			}
			continue
		}
		if err != nil {
			return acquiredRecords{}, err
		}
		if data.Region.Size() == 0 {
			return acquiredRecords{}, nil
		}
		records, err := data.Region.AppendOpened(nil)
		data.Region.Release()
		if len(records) == 0 {
			p.h.LogDamage(err, p.hosted.Topic, p.key.Partition, from)
			return acquiredRecords{}, err
		}
		found, places, err := batchOffsetRanges(records, data.AbortedTransactions, settings.ShareReadCommitted)
		if err != nil {
			return acquiredRecords{}, err
		}
		a.NowMs, a.From = p.h.nowMs(), from
		p.changeAndStore(func(core *locks.Partition, _ locks.Limits) (w *locks.Write, _ error) {
			if _, ok := core.Next(limits); !ok {
				return nil, nil // other members have acquired the records since they were read
			}
			if p.h.HasFetchQuotas() {
				if batches := core.Preview(a, found, limits); len(batches) > 0 {
					got.throttle = request.TakeFetchQuota(r, 1, len(trimToAcquired(records, found, places, batches)))
				}
			}
			if got.throttle == 0 {
				got.batches, w = core.Acquire(a, found, limits)
			}
			return w, nil
		}, nil)
		if got.throttle > 0 {
			return got, nil
		}
		if len(got.batches) > 0 {
			got.isNearLimit = limits.IsNearLimit(got.batches[0].Deliveries - 1)
			got.records = trimToAcquired(records, found, places, got.batches)
			p.countDeliveries(got.batches)
			p.hosted.Traffic.BytesOut.Add(int64(len(got.records)))
			p.h.Metrics.BytesOut.Add(int64(len(got.records)))
			return got, nil
		}
	}
}

// adaptToLogBounds adapts the state when the log has lost records: at its start through retention, or at its end because a replica
// that lacked them was elected leader.
func (p *sharedPartition) adaptToLogBounds(l *log.Log) {
	p.mu.Lock()
	if p.core == nil || p.resets {
		p.mu.Unlock()
		return
	}
	end := l.LogEndOffset()
	if p.core.StartOffset() > end {
		p.resets = true
		p.mu.Unlock()
		p.rewindStoredState(end)
		return
	}
	if from, to := p.core.EndOffset(), l.LogStartOffset(); from < to {
		p.skip = adminapi.Skip{From: from, To: to, AtMs: time.Now().UnixMilli()}
	}
	p.core.LogStartsAt(l.LogStartOffset())
	lost := p.core.EndOffset() > end
	p.mu.Unlock()
	if lost {
		p.changeAndStore(func(core *locks.Partition, _ locks.Limits) (*locks.Write, error) {
			return core.LogEndsAt(l.LogEndOffset()), nil
		}, nil)
	}
}

// rewindStoredState moves the stored state back to an offset below its start offset. An ordinary write cannot lower the start offset, so
// reset initializes the state again. The next request then reloads it.
func (p *sharedPartition) rewindStoredState(offset int64) {
	p.h.callShareCoordinator(shareStateCall{api: protocol.KeyInitializeShareGroupState, key: p.key, epoch: p.epoch, startOffset: offset,
		done: func(shareStateResult, error) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.err = protocol.ErrNotLeaderOrFollower
			p.notifyWatchersLocked()
		}})
}

// batchOffsetRanges returns the offset ranges of the record batches that were read. places[i] is the byte position in records at
// which batch i starts. Batches that have no records for the group, such as markers and aborted transactions, are marked
// with Skip.
func batchOffsetRanges(records []byte, aborted []log.AbortedTransaction, readCommitted bool) (found []locks.Range, places []int, err error) {
	ongoing := map[int64]bool{} // producers in an aborted transaction
	// The log lists aborted transactions in the order in which they ended. Sort them by first offset.
	slices.SortFunc(aborted, func(a, b log.AbortedTransaction) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	for at := 0; at < len(records); {
		_, _, size, err := protocol.PeekBatch(records[at:])
		if err != nil {
			return nil, nil, err
		}
		if at+size > len(records) {
			break // the read ended in the middle of a batch
		}
		h, err := protocol.ParseBatch(records[at : at+size])
		if err != nil {
			return nil, nil, err
		}
		r := locks.Range{First: h.BaseOffset, Last: h.LastOffset(), Skip: h.IsControl()}
		if readCommitted && h.IsTransactional() {
			for len(aborted) > 0 && aborted[0].FirstOffset <= r.Last {
				ongoing[aborted[0].ProducerID] = true
				aborted = aborted[1:]
			}
			if h.IsControl() {
				delete(ongoing, h.ProducerID)
			} else if ongoing[h.ProducerID] {
				r.Skip = true
			}
		}
		found, places = append(found, r), append(places, at)
		at += size
	}
	return found, append(places, len(records)), nil
}

// trimToAcquired returns the record bytes without the batches that precede or follow the acquired ones. The arguments found and
// places are the results of batchOffsetRanges.
func trimToAcquired(records []byte, found []locks.Range, places []int, batches []locks.Batch) []byte {
	first := slices.IndexFunc(found, func(r locks.Range) bool { return r.Last >= batches[0].First })
	last := first
	for last+1 < len(found) && found[last+1].First <= batches[len(batches)-1].Last {
		last++
	}
	return records[places[first]:places[last+1]]
}
