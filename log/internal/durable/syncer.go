package durable

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/journal"
)

// syncer makes the logs of one data directory durable for the callers of [State.QueueSync]. It works in rounds. A round takes all queued
// logs, and writes their new batches to one frame of the directory's [journal], so that they share one sync. A log that cannot use the
// journal syncs its own files beside the rounds.
//
// While a round waits for the disk, the next logs gather in the queue. On a fast disk they wait for the end of that round. On a slow disk
// that would add up to a whole sync to each write, so there the next round begins earlier; see [nextRoundDelay]. Rounds notify their waiters
// in the order in which they began.
//
// No goroutine runs while no log waits.
type syncer struct {
	dir      *Shared
	hasQueue atomic.Bool // queue is not empty; changed with mu held

	mu           sync.Mutex // may be locked while a log's lock is held, but not the other way round
	queue        []*State
	rounds       int           // how many rounds are under way
	isCollecting bool          // the newest round is still taking its logs, and has no place in the journal yet
	began        time.Time     // when the newest round began
	ended        chan struct{} // closed when the newest round has notified its waiters
	syncTime     time.Duration // how long the last write and sync of a frame took
	timer        *time.Timer   // not nil while it waits to begin an overlapping round
	closed       bool

	running sync.WaitGroup // counts the goroutines of rounds, and of logs that sync their own files
	slots   chan struct{}  // semaphore that limits the latter syncs
}

// syncState says what the syncer does for a log. Frames that are under way do not count, because a log can be in several of them.
type syncState uint8

const (
	syncIdle     syncState = iota
	syncQueued             // the log is in the syncer's queue
	syncOwnFiles           // it syncs its own files, and is queued again afterwards if necessary
)

// Rounds overlap only if a sync takes at least this long. Otherwise smaller rounds would cost more CPU time than they save latency.
const minOverlappedSync = time.Millisecond

// nextRoundDelay returns how long after the newest round the next one may begin. ok is false if it has to wait for the end of a round.
//
// Overlapping rounds are spread over the time of a sync. If they began as soon as they could, a burst would use up all of them, and the writes
// after it would wait as if there were only one. The spacing also adapts to a volume that limits its operations: syncs then take longer, so
// fewer rounds begin.
func nextRoundDelay(rounds int, syncTime time.Duration) (delay time.Duration, ok bool) {
	switch {
	case rounds == 0:
		return 0, true
	case rounds >= journal.MaxRounds, syncTime < minOverlappedSync:
		return 0, false
	}
	return syncTime / (journal.MaxRounds - 2), true
}

// enqueue queues a log for the next round. The caller holds the log's lock. It returns false if the syncer is closed.
func (s *syncer) enqueue(l *State) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.queue = append(s.queue, l)
	s.hasQueue.Store(true)
	return true
}

// Start begins a round if one is due. Without background work, it runs the round itself.
func (s *syncer) Start() {
	if !s.hasQueue.Load() {
		return
	}
	s.mu.Lock()
	runsHere := s.dir.NoBackground && s.claimRoundLocked()
	if !s.closed { // otherwise close has taken care of the queue
		s.startRoundLocked()
	}
	s.mu.Unlock()
	if runsHere {
		s.runRounds()
	}
}

// startRoundLocked begins a round in a new goroutine, if one is due.
func (s *syncer) startRoundLocked() {
	if !s.dir.NoBackground && s.claimRoundLocked() {
		s.running.Go(s.runRounds)
	}
}

// claimRoundLocked reports whether a round is due. The caller must then run it. If the round is due later, it sets the timer.
func (s *syncer) claimRoundLocked() bool {
	if len(s.queue) == 0 || s.isCollecting {
		return false
	}
	delay, ok := nextRoundDelay(s.rounds, s.syncTime)
	if !ok || (delay > 0 && s.timer != nil) {
		return false
	}
	if left := delay - time.Since(s.began); delay > 0 && left > 0 {
		s.timer = time.AfterFunc(left, s.onTimer)
		return false
	}
	s.rounds++
	s.isCollecting, s.began = true, time.Now()
	return true
}

func (s *syncer) onTimer() {
	s.mu.Lock()
	s.timer = nil
	s.mu.Unlock()
	s.Start()
}

// runRounds runs the round that the caller has claimed, and each further one that is due when the last has ended.
func (s *syncer) runRounds() {
	for isDue := true; isDue; {
		s.runRound()
		s.mu.Lock()
		s.rounds--
		isDue = s.claimRoundLocked()
		s.mu.Unlock()
	}
}

func (s *syncer) runRound() {
	s.mu.Lock()
	logs, previous, ended := s.queue, s.ended, make(chan struct{})
	s.queue, s.ended = nil, ended
	s.hasQueue.Store(false)
	s.mu.Unlock()
	defer close(ended)

	records, others, left := takeRecords(logs)
	var frame *journal.Frame
	if len(records) > 0 {
		frame = reserveFrame(s.dir.Journal, records)
	}
	if frame == nil {
		// The logs' cursors have moved behind batches that no frame has, for example because the journal is full. They are reset before
		// the next round can begin. Otherwise that round could write later batches of these logs, and a start would take that for proof
		// that the ones before were synced.
		for i := range records {
			records[i].log.endJournaling(&records[i], false)
		}
	}
	s.mu.Lock()
	s.queue, s.isCollecting = append(left, s.queue...), false
	s.hasQueue.Store(len(s.queue) > 0)
	s.startRoundLocked()
	s.mu.Unlock()
	for _, l := range others {
		s.syncOwnFiles(l)
	}

	isWritten := frame != nil && s.commit(frame)
	if previous != nil {
		<-previous
	}
	for i := range records {
		if frame != nil {
			records[i].log.endJournaling(&records[i], isWritten)
		}
		records[i].log.NotifyWaiters(nil)
	}
}

// takeRecords sorts queued logs into those that go into the next frame, others that have to sync their own files, and those that are left for
// the next round because the frame is full.
func takeRecords(logs []*State) (records []pendingRecord, others, left []*State) {
	records = make([]pendingRecord, 0, len(logs))
	size := int64(0)
	for i, l := range logs {
		if size >= journal.MaxRoundSize {
			return records, others, logs[i:]
		}
		l.Files.Mu.Lock()
		if t, ok := l.takeRecordLocked(); ok {
			l.syncState = syncIdle
			records, size = append(records, t), size+journal.RecordSize+t.size()
		} else {
			l.syncState = syncOwnFiles
			others = append(others, l)
		}
		l.Files.Mu.Unlock()
	}
	return records, others, nil
}

// commit writes and syncs a frame, measures the time for that, and reports whether it has succeeded.
func (s *syncer) commit(frame *journal.Frame) bool {
	began := time.Now()
	defer s.dir.Journal.StartUpkeep(frame)
	if err := s.dir.Journal.Commit(frame); err != nil {
		s.dir.WarnRateLimited("write the journal", err)
		return false
	}
	if !s.dir.NoBackground {
		s.mu.Lock()
		s.syncTime = time.Since(began)
		s.mu.Unlock()
	}
	return true
}

// syncOwnFiles syncs the segments of a log in a goroutine of its own, and notifies the log's waiters. The rounds do not wait for that.
func (s *syncer) syncOwnFiles(l *State) {
	run := func() {
		err := l.Files.Err()
		if l.DurableOffset() < l.Files.LogEndOffset() {
			s.slots <- struct{}{}
			err = l.SyncBatches()
			<-s.slots
		}
		l.Files.Mu.Lock()
		l.syncState = syncIdle
		l.Files.Mu.Unlock()
		if err != nil {
			failure := l.Files.Fail("sync", err)
			if s.dir.Flusher.postponeIfTemporary(l, err) {
				return // the waiters keep waiting
			}
			err = failure
		}
		l.NotifyWaiters(err)
		s.dir.Journal.OnOwnSync(l)
	}
	if s.dir.NoBackground {
		run()
	} else {
		s.running.Go(run)
	}
}

// close serves the logs that are queued, and waits for that. Later waiters get [datadir.ErrClosed].
func (s *syncer) close() {
	s.mu.Lock()
	s.closed = true
	s.startRoundLocked()
	if s.timer != nil {
		s.timer.Stop()
	}
	s.mu.Unlock()
	s.running.Wait()
}
