package replication

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// This file opens and closes a follower's replica streams, and moves partitions between the streams and the main fetchers. Each
// main fetcher has at most one stream. A partition moves only to a stream that is already open. So if a leader rejects streams,
// or the connection cannot be opened, replication simply continues by Fetch.

const (
	// streamRetry is how long a partition stays with its fetcher after a stream has given it back.
	streamRetry = time.Second
	// passOnPeriod is how often a busy fetcher looks for partitions that belong in a stream or in another fetcher.
	passOnPeriod = 100 * time.Millisecond
	// steadyStreamAge is the age at which a stream counts as a success. If an older stream ends, the backoff for opening the next
	// stream starts again at its shortest pause.
	steadyStreamAge = 10 * time.Second
)

// streamSlot holds the stream of one main fetcher, and the state of the attempts to open it. Guarded by fetcherSet.mu.
type streamSlot struct {
	receiver *streamReceiver // nil while no stream is open
	isInUse  bool            // a stream is open or being opened
	triedAt  time.Time       // when the last attempt began
	retryAt  time.Time       // no attempt begins before this time
	failures int             // consecutive streams that could not be opened, or ended before steadyStreamAge
}

// mayStream reports whether a stream can serve this follower: the topic has an id, the replica is in the ISR, and its log needs
// no comparison with the leader's (see compare.go).
func (p *Partition) mayStream() bool {
	return !p.TopicID.IsZero() && slices.Contains(p.Role().ISR, p.brokerID) && p.comparisonStartOffset() < 0
}

// passOnPartitions moves the in-sync partitions of a main fetcher to its stream, and starts to open the stream if there is none.
// After a change of num.replica.fetchers, it moves the other partitions to their new main fetchers. It is called after a response
// has been processed.
func (f *fetcher) passOnPartitions() {
	opts := &f.manager.opts
	now := opts.Now()
	if f.source.CatchUp || now.Sub(f.passedOnAt) < passOnPeriod {
		return
	}
	f.passedOnAt = now
	fetchers := opts.Fetchers()
	hasStream := f.source.Index < fetchers && f.manager.fetchers.ensureStream(f.source, now)
	if !hasStream && fetchers == f.fetchers {
		return
	}
	f.fetchers = fetchers
	for _, p := range f.partitions {
		if p.compared >= 0 || p.noEpochs {
			continue // the partition has no leader epochs, and a move would lose this fetcher's state for it
		}
		isHealthy := p.accepted && !p.fenced && p.failures == 0
		f.manager.fetchers.passOn(f, p.Partition, p.leaderEpoch, isHealthy && !p.lacksCommitted, now)
	}
}

// triesStreamFirst saves a login in a large cluster. Normally a new fetcher connects and fetches, and then opens a stream, which needs
// a second login. If all its partitions are empty and in sync, as for a new topic, that fetch is not needed. The fetcher then waits for
// the stream instead of connecting, and passes the partitions directly to the stream.
//
// triesStreamFirst reports whether the fetcher must build its request again.
func (f *fetcher) triesStreamFirst(ctx context.Context) bool {
	if !f.maySkipFetch {
		return false
	}
	for _, p := range f.partitions {
		l, err := p.Log()
		if err != nil || l.LogEndOffset() > 0 || !p.mayStream() {
			f.maySkipFetch = false
			return false
		}
	}
	fs, now := f.manager.fetchers, f.manager.opts.Now()
	fs.ensureStream(f.source, now)
	if fs.isOpeningStream(f.source) {
		f.pause(ctx, time.Time{}) // replaceStream ends the pause
		return true
	}
	f.maySkipFetch = false
	for _, p := range f.partitions {
		fs.passOn(f, p.Partition, p.leaderEpoch, true, now) // without a stream, the partition stays
	}
	return true
}

func (fs *fetcherSet) isOpeningStream(source Source) bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	slot := fs.streams[source]
	return slot != nil && slot.isInUse && slot.receiver == nil && slot.failures == 0
}

// passOn moves a partition from the main fetcher from to the stream, if it has caught up, or to another main fetcher, if
// num.replica.fetchers has changed. It does nothing if a command has changed the partition's copier or leader epoch.
func (fs *fetcherSet) passOn(from *fetcher, p *Partition, leaderEpoch int32, isCaughtUp bool, now time.Time) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	a := fs.following[p]
	if a.copier != from || a.leaderEpoch != leaderEpoch {
		return
	}
	source := fs.mainSource(from.source.Broker, a.place)
	if r := fs.streamLocked(source); r != nil && isCaughtUp && p.mayStream() && !now.Before(a.streamFrom) {
		fs.assignLocked(p, a, r)
	} else if source != from.source {
		fs.assignLocked(p, a, fs.fetcherLocked(source))
	}
}

// giveBack moves a partition from a stream to the main fetcher. It does nothing if a command has moved the partition since.
func (fs *fetcherSet) giveBack(from *streamReceiver, p *Partition, leaderEpoch int32) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if a := fs.following[p]; a.copier == from && a.leaderEpoch == leaderEpoch {
		a.streamFrom = fs.manager.opts.Now().Add(streamRetry)
		fs.giveBackLocked(p, a)
	}
}

func (fs *fetcherSet) giveBackLocked(p *Partition, a assignment) {
	a.returned = false // the partition may need the catch-up fetcher again
	fs.assignLocked(p, a, fs.fetcherLocked(fs.mainSource(a.leader, a.place)))
}

// streamLocked returns the open stream of a main fetcher, or nil.
func (fs *fetcherSet) streamLocked(source Source) *streamReceiver {
	if slot := fs.streams[source]; slot != nil {
		return slot.receiver
	}
	return nil
}

// ensureStream reports whether a main fetcher has an open stream. If it has none, ensureStream starts to open one in the
// background, unless an attempt is in progress or the backoff after a failure has not passed.
func (fs *fetcherSet) ensureStream(source Source, now time.Time) (isOpen bool) {
	opts := &fs.manager.opts
	if !opts.UsesStreams() {
		return false
	}
	fs.mu.Lock()
	slot := fs.streams[source]
	if slot == nil {
		slot = new(streamSlot)
		fs.streams[source] = slot
	}
	isOpen = slot.receiver != nil
	isDue := !slot.isInUse && !now.Before(slot.retryAt)
	if isDue {
		slot.isInUse, slot.triedAt = true, now
	}
	fs.mu.Unlock()

	switch {
	case !isDue:
	case opts.NoBackground:
		r, err := fs.dialStream(fs.ctx, source)
		fs.replaceStream(source, r, err)
		isOpen = r != nil
	default:
		fs.wg.Go(func() { fs.runStream(source) })
	}
	return isOpen
}

// runStream opens the stream of a main fetcher and runs it. If the stream is replaced, runStream runs the replacement. It returns
// when a stream fails or cannot be opened.
func (fs *fetcherSet) runStream(source Source) {
	r, err := fs.dialStream(fs.ctx, source)
	for fs.ctx.Err() == nil {
		fs.replaceStream(source, r, err)
		if r == nil {
			return
		}
		r, err = r.run(fs.ctx)
	}
	if r != nil {
		_ = r.conn.Close()
	}
}

var errFewerFetchers = errors.New("num.replica.fetchers has been lowered")

// dialStream returns a new stream for a main fetcher.
func (fs *fetcherSet) dialStream(ctx context.Context, source Source) (*streamReceiver, error) {
	opts := &fs.manager.opts
	r := &streamReceiver{
		manager: fs.manager, source: source, brokerEpoch: opts.BrokerEpoch(), fetchers: opts.Fetchers(), changeQueue: newChangeQueue(),
		partitions: map[*Partition]*streamedPartition{}, byNumber: map[uint32]*streamedPartition{},
		startsDue: map[*streamedPartition]struct{}{}, startsWake: make(chan struct{}, 1), decoder: streamDecoder{pieces: &fs.manager.pieces},
	}
	if source.Index >= r.fetchers {
		return nil, errFewerFetchers
	}
	if count := fs.manager.historiesFor(source.Broker); count > 0 {
		r.decoder.histories = make([]compress.HistoryReader, count)
		r.put(protocol.FollowerMessage{Kind: protocol.StreamGrant, Histories: uint32(count)}) // sent with the first subscription
	}
	var err error
	if r.conn, err = opts.OpenStream(ctx, source, r.brokerEpoch); err != nil {
		return nil, err
	}
	return r, nil
}

// replaceStream makes next the stream of a main fetcher. If next is nil, reason says why there is no stream. The partitions of
// the previous stream move to next, or else to their main fetchers. The previous stream must have stopped appending.
func (fs *fetcherSet) replaceStream(source Source, next *streamReceiver, reason error) {
	opts := &fs.manager.opts
	now := opts.Now()
	fs.mu.Lock()
	defer fs.mu.Unlock()
	slot := fs.streams[source]
	if before := slot.receiver; before != nil {
		for p, a := range fs.following {
			switch {
			case a.copier != before:
			case next != nil && fs.mainSource(a.leader, a.place) == source:
				fs.assignLocked(p, a, next)
			default:
				fs.giveBackLocked(p, a)
			}
		}
		if now.Sub(slot.triedAt) >= steadyStreamAge {
			slot.failures = 0
		}
	}
	slot.receiver, slot.isInUse = next, next != nil
	if f := fs.bySource[source]; f != nil {
		signal(f.wake) // see triesStreamFirst
	}
	if next != nil {
		return
	}
	slot.failures++
	slot.retryAt = now.Add(pace.Backoff{First: passOnPeriod, Max: time.Minute}.After(slot.failures))
	// Log at the level Info, because replication still works. A stream is tried again only after a successful fetch, so repeated
	// failures mean that the leader is reachable but serves no stream. If the leader is unreachable, the fetcher logs a warning.
	if shouldLogFailure(slot.failures) {
		opts.Logger.Info("replicating by Fetch: the leader serves no replica stream", "broker", source.Broker,
			"failures", slot.failures, "err", reason)
	}
}

// StreamedPartitions returns how many partitions this broker follows by replica streams.
func (m *Manager) StreamedPartitions() (count int) {
	m.fetchers.mu.Lock()
	defer m.fetchers.mu.Unlock()
	for _, a := range m.fetchers.following {
		if _, isStreamed := a.copier.(*streamReceiver); isStreamed {
			count++
		}
	}
	return count
}
