package replication

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetcher replicates partitions that one other broker leads. It runs in a loop: apply the controller's changes, send a
// fetch for the partitions whose state has changed, and append the records in the response.
//
// Each partition of a fetcher is in one of these states:
//
//   - Fetching: it is in the fetch session.
//   - Delayed: it is left out until its notBefore time, because of an error, a throttle, or a slow sync.
//   - Fenced: it is left out until a command gives it another leader epoch.
//
// Invariant: every partition whose FetchState may have changed since the last request is in the list dirty. A request is built
// from that list alone, so its cost does not depend on the number of quiet partitions.
type fetcher struct {
	manager *Manager
	source  Source
	changeQueue

	// The fields below are used only by the fetcher's goroutine.
	conn       LeaderConnection
	session    FetchSession
	partitions map[*Partition]*followedPartition
	byKey      map[FetchKey]*followedPartition
	// dirty lists the partitions whose state may have changed since the last request, each once. It is not a map, because ranging
	// over a map costs as much as the largest size that the map ever had.
	dirty      []*followedPartition
	delayed    map[*followedPartition]struct{} // partitions that are left out of fetches until their notBefore time
	startsSeen time.Time                       // when detectLogStartChanges last checked all partitions
	logsFailed int64                           // value of log.Manager.Failures at the last check by detectFailedLogs
	failures   int                             // consecutive failures of the connection
	byNames    bool                            // the leader does not support topic ids in Fetch

	// Only a main fetcher uses these; see passOnPartitions.
	passedOnAt   time.Time // when passOnPartitions last ran
	fetchers     int       // Options.Fetchers at that time
	maySkipFetch bool      // see triesStreamFirst

	// Only a catch-up fetcher uses these.
	pace        catchUpPacer
	paced       bool      // the pacer limits the current request
	stepBytes   int64     // size of the records in the last response
	urgentUntil time.Time // see isPaced
}

// followedPartition is the fetcher's state for one partition that it replicates.
type followedPartition struct {
	*Partition
	leaderEpoch   int32
	logStart      int64 // the log start offset last sent to the leader
	inRangeErrors int   // consecutive OFFSET_OUT_OF_RANGE errors for an offset that is inside the leader's log
	noEpochs      bool  // the leader has no leader epochs for this partition
	accepted      bool  // the leader has accepted a fetch offset of this log in leaderEpoch
	// compared is the offset up to which the log is known to match the leader's, or -1 if no comparison is in progress.
	// See compare.go.
	compared  int64
	fenced    bool      // the leader has a newer epoch; wait for the controller's command
	failures  int       // consecutive failures of this partition
	notBefore time.Time // the partition is not fetched before this time
	// lacksCommitted is true if the log ends below the leader's high watermark in the last response. The next fetch then cannot let
	// this replica join the ISR: joining requires reaching the high watermark, which never falls within a leader epoch.
	lacksCommitted bool
	hasCaughtUp    bool // noteCaughtUp has succeeded since the last source check; see recopy.go
	isDirty        bool // Invariant: true while the partition is in fetcher.dirty
}

func newFetcher(m *Manager, source Source) *fetcher {
	return &fetcher{
		manager: m, source: source, changeQueue: newChangeQueue(), partitions: map[*Partition]*followedPartition{},
		byKey: map[FetchKey]*followedPartition{}, delayed: map[*followedPartition]struct{}{}, fetchers: m.opts.Fetchers(),
	}
}

func (f *fetcher) markDirty(p *followedPartition) {
	if !p.isDirty {
		p.isDirty = true
		f.dirty = append(f.dirty, p)
	}
}

// delay leaves a partition out of fetches until the given time.
func (f *fetcher) delay(p *followedPartition, until time.Time) {
	p.notBefore = until
	f.delayed[p] = struct{}{}
}

// run fetches until ctx ends.
func (f *fetcher) run(ctx context.Context) {
	defer f.disconnect()
	for ctx.Err() == nil {
		request, until := f.nextRequest(f.manager.opts.Now())
		if request == nil {
			f.pause(ctx, until)
			continue
		}
		if f.triesStreamFirst(ctx) {
			continue
		}
		if f.conn == nil {
			// Build the request again after connecting, so that it includes the partitions that are assigned during the login.
			if err := f.connect(ctx); err != nil && ctx.Err() == nil {
				f.pause(ctx, f.disconnectAndBackOff(err))
			}
			continue
		}
		began := f.manager.opts.Now()
		response, err := f.send(ctx, request)
		if err == nil {
			err = f.handleResponse(ctx, response)
		}
		if err != nil && ctx.Err() == nil {
			f.pause(ctx, f.disconnectAndBackOff(err))
		} else if f.paced {
			f.rest(ctx, began)
		}
	}
}

// nextRequest returns the request to send now. If there is none, until is the time at which to call nextRequest again. A zero
// time means to wait for the next change.
//
// The order of the steps matters. The controller's changes are applied first, so that no request is sent for a leader epoch that has
// ended. The logs are synced before the request is built, because the leader takes a fetch offset as proof that this replica has stored
// the records below it.
func (f *fetcher) nextRequest(now time.Time) (r *kmsg.FetchRequest, until time.Time) {
	f.applyQueuedChanges()
	f.awaitSynced()
	r, until = f.buildRequest(now)
	if r == nil && len(f.partitions) == 0 && f.manager.opts.UsesStreams() {
		f.disconnect() // while streams copy all partitions, the connection may be idle for days, and the leader would close it
	}
	return r, until
}

// syncTimeout is how long a fetcher waits for syncs before it continues without the partitions that are not synced yet.
const syncTimeout = 500 * time.Millisecond

// awaitSynced syncs the logs whose records must be on the disk before the next fetch reports them; see durable.go. It waits for
// at most syncTimeout. It requests all syncs before it waits for the first, so that the logs can share one sync.
func (f *fetcher) awaitSynced() {
	left := 0
	var synced chan struct{}
	for _, p := range f.dirty {
		l, err := p.Log()
		if err != nil || l.Err() != nil || !p.mustSyncBeforeFetch(l) {
			continue
		}
		if synced == nil {
			synced = make(chan struct{}, len(f.dirty)) // buffered, so callbacks do not block after the timeout
		}
		left++
		l.WaitDurable(l.LogEndOffset(), func(error) { synced <- struct{}{} })
	}
	if left == 0 {
		return
	}
	timeout := time.NewTimer(syncTimeout)
	defer timeout.Stop()
	for ; left > 0; left-- {
		select {
		case <-synced:
		case <-timeout.C:
			return
		}
	}
}

// disconnectAndBackOff closes the connection after an error and returns the time at which to retry.
func (f *fetcher) disconnectAndBackOff(err error) (until time.Time) {
	f.disconnect()
	f.failures++
	if shouldLogFailure(f.failures) {
		f.manager.opts.Logger.Warn("cannot fetch from a leader", "broker", f.source.Broker, "failures", f.failures, "err", err)
	}
	return f.manager.opts.Now().Add(f.backoff(f.failures))
}

// backoff returns how long to wait after the given number of consecutive failures. It starts at a few milliseconds,
// because most errors only mean that one broker learned of a metadata change before the other.
func (f *fetcher) backoff(failures int) time.Duration {
	return pace.Backoff{First: 10 * time.Millisecond, Max: f.manager.opts.FetchBackoff}.After(failures)
}

// shouldLogFailure reports whether to log a failure, given the number of consecutive failures. It logs the 8th, the 16th, the
// 32nd and so on. A few failures are normal: a leader that stops has handed over its partitions before this broker learns of it.
func shouldLogFailure(failures int) bool { return failures >= 8 && failures&(failures-1) == 0 }

// pause blocks until the given time or until a change arrives. A zero time means no timeout.
func (f *fetcher) pause(ctx context.Context, until time.Time) {
	var timeout <-chan time.Time
	if !until.IsZero() {
		timer := time.NewTimer(until.Sub(f.manager.opts.Now()))
		defer timer.Stop()
		timeout = timer.C
	}
	select {
	case <-ctx.Done():
	case <-f.wake:
	case <-timeout:
	}
}

func (f *fetcher) disconnect() {
	f.byNames = false // the leader may be upgraded before the next connection
	if f.conn != nil {
		_ = f.conn.Close()
		f.conn = nil
	}
	f.beginSession()
}

// beginSession starts a new fetch session: the next request names every partition.
func (f *fetcher) beginSession() {
	usesIDs := !f.byNames
	for p := range f.partitions {
		usesIDs = usesIDs && !p.TopicID.IsZero()
	}
	f.session.Restart(usesIDs)
	clear(f.byKey)
	for _, p := range f.partitions {
		f.byKey[f.session.keyOf(p.Partition)] = p
		f.markDirty(p)
	}
}

// applyQueuedChanges applies the changes that the controller's commands have queued since the last call: which partitions to
// follow, and in which leader epochs.
func (f *fetcher) applyQueuedChanges() {
	for p, leaderEpoch := range f.takeChanges() {
		now := f.partitions[p]
		switch {
		case leaderEpoch == noLeader && now != nil:
			now.fenced = true // it leaves the session with the next request
			delete(f.partitions, p)
		case leaderEpoch == noLeader:
			continue
		case now == nil:
			now = &followedPartition{Partition: p, leaderEpoch: leaderEpoch, compared: p.comparisonStartOffset()}
			f.partitions[p] = now
			if f.session.usesIDs && p.TopicID.IsZero() {
				f.beginSession()
			}
			f.byKey[f.session.keyOf(p)] = now
		case now.leaderEpoch != leaderEpoch:
			*now = followedPartition{Partition: p, leaderEpoch: leaderEpoch, compared: p.comparisonStartOffset(), isDirty: now.isDirty}
		}
		f.markDirty(now)
	}
}

// buildRequest builds the next request. Its results have the same meaning as those of fetcher.nextRequest. Unlike that method, it does
// not apply the controller's changes first.
func (f *fetcher) buildRequest(now time.Time) (r *kmsg.FetchRequest, until time.Time) {
	if f.session.IsNew() {
		f.beginSession()
	}
	for p := range f.delayed {
		if p.notBefore.After(now) {
			if until.IsZero() || p.notBefore.Before(until) {
				until = p.notBefore
			}
			continue
		}
		delete(f.delayed, p)
		f.markDirty(p)
	}
	f.detectLogStartChanges(now)
	f.detectFailedLogs()
	r = f.session.BeginRequest()
	slices.SortStableFunc(f.dirty, func(a, b *followedPartition) int { return strings.Compare(a.Topic, b.Topic) })
	for _, p := range f.dirty {
		p.isDirty = false
		key := f.session.keyOf(p.Partition)
		if f.byKey[key] != p {
			continue // another Partition with the same key has replaced it
		}
		f.session.Set(key, f.stateOf(p, now))
		if _, waits := f.delayed[p]; waits && (until.IsZero() || p.notBefore.Before(until)) {
			until = p.notBefore
		}
		if f.partitions[p.Partition] == nil {
			delete(f.byKey, key)
		}
	}
	clear(f.dirty)
	f.dirty = f.dirty[:0]
	if len(f.session.known) == 0 && f.session.IsNew() {
		return nil, until
	}
	if f.session.IsNew() {
		// A leader without room for a session fills each response in the order of the request. With a fixed order, the last
		// topics might never get records.
		rand.Shuffle(len(r.Topics), func(i, j int) { r.Topics[i], r.Topics[j] = r.Topics[j], r.Topics[i] })
	}
	opts := &f.manager.opts
	r.ReplicaState.ID, r.ReplicaState.Epoch = opts.BrokerID, opts.BrokerEpoch()
	r.MaxBytes, r.MinBytes = opts.FetchMaxBytes, opts.FetchMinBytes
	f.paced, f.stepBytes = f.isPaced(now), 0
	if f.paced {
		r.MaxBytes = f.pace.maxBytes(r.MaxBytes)
	}
	if f.source.CatchUp {
		r.MinBytes = 1 // a step may be smaller than replica.fetch.min.bytes
	}
	wait := opts.FetchMaxWait
	if !until.IsZero() {
		wait = min(wait, until.Sub(now))
	}
	r.MaxWaitMillis = int32(wait / time.Millisecond)
	return r, until
}

// logStartsPeriod is how often a fetcher checks whether retention has advanced the local log start offsets. The next fetch
// reports the new offsets, so that the leader does not redirect consumers to this replica for records that it has deleted.
const logStartsPeriod = 5 * time.Second

func (f *fetcher) detectLogStartChanges(now time.Time) {
	if now.Sub(f.startsSeen) < logStartsPeriod {
		return
	}
	f.startsSeen = now
	for _, p := range f.partitions {
		if l, err := p.Log(); err == nil && l.LocalStartOffset() != p.logStart {
			f.markDirty(p)
		}
	}
}

// throttledPause is how often a throttled partition checks whether its throttle has changed.
const throttledPause = time.Second

// detectFailedLogs finds partitions whose logs have failed, so that the next request removes them from the fetch session.
// Otherwise the leader, which assumes that every replica in the session is healthy, would let a failed replica join the ISR.
func (f *fetcher) detectFailedLogs() {
	failures := f.manager.opts.Logs.Failures()
	if failures == f.logsFailed {
		return
	}
	f.logsFailed = failures
	for _, p := range f.partitions {
		if p.Err() != nil {
			f.markDirty(p)
		}
	}
}

// stateOf returns what the next request must say about a partition. It delays a partition that cannot be fetched now, because its
// log has failed, needs a sync, or is throttled.
func (f *fetcher) stateOf(p *followedPartition, now time.Time) FetchState {
	s := FetchState{Topic: p.Topic, TopicID: p.TopicID}
	l, err := p.Log()
	if err != nil || p.fenced || p.notBefore.After(now) {
		s.IsNotFetched = true
		return s
	}
	// Delay the partition instead of dropping it. Even a failed log may be replaced, by a move to another directory.
	if l.Err() != nil || p.mustSyncBeforeFetch(l) {
		// Usually awaitSynced has started the sync. But it misses a partition that was delayed or whose role has just changed, so start
		// the sync here too.
		p.startSync(l)
		f.delay(p, now.Add(f.manager.opts.FetchBackoff))
		s.IsNotFetched = true
		return s
	}
	if t := f.manager.opts.Throttle; t != nil && p.Lag() > 0 && !p.isJoining(now) {
		if wait := t.Wait(p.TopicPartition, now); wait > 0 {
			f.delay(p, now.Add(min(wait, throttledPause)))
			s.IsNotFetched = true
			return s
		}
	}
	s.LeaderEpoch = p.leaderEpoch
	s.MaxBytes = f.manager.maxAppendBytes(l)
	s.Offset, s.LastEpoch, s.LogStartOffset = l.LogEndOffset(), l.LatestEpoch(), l.LocalStartOffset()
	p.logStart = s.LogStartOffset
	if p.noEpochs {
		s.LastEpoch = -1
	}
	// During a comparison (see compare.go), fetch from the offset that the comparison has reached, and not from the log end
	// offset.
	if p.compared >= 0 {
		if p.compared = max(p.compared, s.LogStartOffset); p.compared < s.Offset {
			s.Offset = p.compared
		} else {
			p.compared = -1
		}
	}
	return s
}

// send sends a fetch request on the open connection, and returns the response.
func (f *fetcher) send(ctx context.Context, r *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	response, err := f.conn.Fetch(ctx, r)
	if err == nil && f.session.usesIDs && r.Version <= fetchVersionByNames {
		f.byNames = true // the connection fell back to a version without topic ids
	}
	return response, err
}

func (f *fetcher) connect(ctx context.Context) error {
	if f.conn != nil {
		return nil
	}
	conn, err := f.manager.opts.Connect(ctx, f.source.Broker)
	if err == nil {
		f.conn = conn
	}
	return err
}
