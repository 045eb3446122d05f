package mirror

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

const (
	fetchMaxWait           = 500 * time.Millisecond
	fetchMaxBytes          = 16 << 20
	fetchPartitionMaxBytes = 1 << 20
	// fetchInterval is the least time between two fetches while answers are smaller than smallAnswerBytes. It lets the source collect
	// batches, which saves most of the processor time on both sides.
	fetchInterval    = 15 * time.Millisecond
	smallAnswerBytes = 256 << 10
	// confirmInterval is how often quiet partitions are visited.
	confirmInterval = time.Second
)

// fetchBackoff is the pause of a connection or a partition after an error.
var fetchBackoff = pace.Backoff{First: 50 * time.Millisecond, Max: 2 * time.Second}

// partition is a mirror partition that this broker leads.
type partition struct {
	protocol.TopicPartition
	ledSinceMs int64
	noted      checkpoint // used only by link.assign

	mu       sync.Mutex
	progress // written by the partition's fetcher, or by link.assign while it has none
}

// progress is how far a partition is copied.
type progress struct {
	copier
	assignment assignment // in which the other fields were written
	err        error      // why it is not being copied
	errSince   time.Time
}

// assignment is all that a fetcher takes as constant for a partition.
type assignment struct {
	leader
	localEpoch int32
}

func (p *partition) load() progress {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.progress
}

func (p *partition) store(c copier, a assignment, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil && err != nil {
		p.errSince = time.Now()
	}
	p.copier, p.assignment, p.err = c, a, err
}

type partitionID struct {
	topic protocol.UUID
	n     int32
}

// fetched is a partition in a fetcher.
type fetched struct {
	*partition
	topic     *metadata.Topic
	state     copier
	assigned  assignment
	failures  int // in a row
	notBefore time.Time
	stopped   bool // it has diverged
	confirmed bool // the source has answered for it in this session, without an error
}

func (p *fetched) sessionKey() replication.FetchKey {
	return replication.FetchKey{TopicID: p.topic.ID, Partition: p.Partition}
}

// fetcher copies a fixed set of partitions from one broker of the source, in an incremental fetch session. link.assign replaces it
// when the set changes.
type fetcher struct {
	link     *link
	address  string
	assigned map[*partition]assignment
	stop     func() // waits for the goroutine

	// Used only by the goroutine.
	partitions  map[partitionID]*fetched
	dirty       map[*fetched]bool // those whose entry in the session may have to change
	session     replication.FetchSession
	confirmedAt time.Time
	failures    int
}

func (l *link) startFetcher(ctx context.Context, image *metadata.Image, address string, assigned map[*partition]assignment) *fetcher {
	f := &fetcher{link: l, address: address, assigned: assigned, partitions: map[partitionID]*fetched{}, dirty: map[*fetched]bool{}}
	for p, a := range assigned {
		t := image.Topic(p.Topic)
		state := p.load().copier
		state.safeMs = max(state.safeMs, t.Mirror.Partitions[p.Partition].CurrentMs)
		f.partitions[partitionID{t.ID, p.Partition}] = &fetched{partition: p, topic: t, state: state, assigned: a}
	}
	f.stop = spawn(ctx, f.run)
	return f
}

func (f *fetcher) run(ctx context.Context) {
	for {
		err := f.fetchOnOneConnection(ctx)
		if ctx.Err() != nil {
			return
		}
		for _, p := range f.partitions {
			if !p.stopped {
				p.store(p.state, p.assigned, err)
			}
		}
		f.failures++
		signal(f.link.stale)
		pace.Sleep(ctx, fetchBackoff.After(f.failures))
	}
}

func (f *fetcher) fetchOnOneConnection(ctx context.Context) error {
	conn, err := f.link.source.connect(ctx, f.address)
	if err != nil {
		return err
	}
	defer conn.Close()
	f.session.Restart(true)
	for _, p := range f.partitions {
		p.state.compared = false // the source may have been restarted
	}
	for ctx.Err() == nil {
		sent, sentMs := time.Now(), f.link.nowMs()
		limited, cancel := context.WithTimeout(ctx, 4*requestTimeout)
		answer, err := conn.RequestReusing(limited, f.nextRequest(sent))
		cancel()
		if err != nil {
			return err
		}
		resp := answer.(*kmsg.FetchResponse)
		size, err := f.handleResponse(ctx, resp, sentMs)
		if err != nil {
			return err
		}
		rest := min(time.Duration(resp.ThrottleMillis)*time.Millisecond, time.Minute)
		if size < smallAnswerBytes {
			rest = max(rest, fetchInterval-time.Since(sent))
		}
		pace.Sleep(ctx, rest)
		f.link.throttle(ctx, size)
	}
	return ctx.Err()
}

func (f *fetcher) nextRequest(now time.Time) *kmsg.FetchRequest {
	if f.session.IsNew() {
		f.session.Restart(true)
		for _, p := range f.partitions {
			p.confirmed = false
			f.dirty[p] = true
		}
	}
	req := f.session.BeginRequest()
	req.Version, req.ReplicaID = fetchVersion, -1
	req.MinBytes, req.MaxBytes = 1, fetchMaxBytes
	req.MaxWaitMillis = int32(fetchMaxWait.Milliseconds())
	if rate := f.link.mirror.Load().BytesPerSecond; rate > 0 {
		req.MaxBytes = int32(min(rate/4+1, fetchMaxBytes))
	}
	// The order of a map is random, so no topic always comes last at a source that has no room for a session.
	byTopic := map[protocol.UUID][]*fetched{}
	for p := range f.dirty {
		byTopic[p.topic.ID] = append(byTopic[p.topic.ID], p)
	}
	clear(f.dirty)
	for _, partitions := range byTopic {
		for _, p := range partitions {
			state := f.stateOf(p, now)
			f.session.Set(p.sessionKey(), state)
			if state.IsNotFetched {
				f.dirty[p] = true
				req.MaxWaitMillis = min(req.MaxWaitMillis, int32(fetchBackoff.After(p.failures).Milliseconds()))
			}
		}
	}
	return req
}

// stateOf returns what the next request asks for a partition.
func (f *fetcher) stateOf(p *fetched, now time.Time) replication.FetchState {
	l, err := f.link.leaderLogOf(p.topic, p.Partition)
	if err != nil && !p.stopped {
		f.noteResult(p, err)
	}
	_, isInSession := f.session.Sent(p.sessionKey())
	hasFailedInSession := isInSession && !p.confirmed && p.failures > 0
	if err != nil || p.stopped || now.Before(p.notBefore) || hasFailedInSession {
		return replication.FetchState{TopicID: p.topic.ID, IsNotFetched: true}
	}
	state := replication.FetchState{TopicID: p.topic.ID, LeaderEpoch: p.assigned.epoch, LogStartOffset: -1, MaxBytes: fetchPartitionMaxBytes}
	state.Offset, state.LastEpoch = p.state.position(l)
	return state
}

// handleResponse returns the size of the records.
func (f *fetcher) handleResponse(ctx context.Context, resp *kmsg.FetchResponse, sentMs int64) (size int, err error) {
	wasNew := f.session.IsNew()
	if isServed, err := f.session.HandleResponse(resp); !isServed {
		return 0, err
	}
	if wasNew && resp.ThrottleMillis > 0 && len(resp.Topics) == 0 { // the source has not answered for the partitions
		f.session.Restart(true)
		return 0, nil
	}
	f.failures = 0
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			a := &t.Partitions[i]
			p := f.partitions[partitionID{t.TopicID, a.Partition}]
			sent, isInSession := f.session.Sent(replication.FetchKey{TopicID: t.TopicID, Partition: a.Partition})
			if isInSession && !f.dirty[p] {
				size += len(a.RecordBatches)
				f.dirty[p] = true
				f.noteResult(p, f.step(ctx, p, sent.Offset, a, sentMs))
			}
		}
	}
	if resp.ThrottleMillis > 0 || time.Since(f.confirmedAt) < confirmInterval { // a throttled answer leaves out the news
		return size, nil
	}
	f.confirmedAt = time.Now()
	for _, p := range f.partitions {
		if p.confirmed {
			l, err := f.link.leaderLogOf(p.topic, p.Partition)
			if err == nil {
				err = p.state.confirm(l, sentMs)
			}
			f.noteResult(p, err)
		}
	}
	return size, nil
}

func (f *fetcher) step(ctx context.Context, p *fetched, fetchOffset int64, a *kmsg.FetchResponseTopicPartition, sentMs int64) error {
	l, err := f.link.leaderLogOf(p.topic, p.Partition)
	if err != nil {
		return err
	}
	if offset, _ := p.state.position(l); offset != fetchOffset {
		return errors.New("retention has emptied the log during a fetch")
	}
	if l.LatestEpoch() > p.assigned.epoch { // a deposed leader proves no loss
		return fmt.Errorf("the source's leader has the epoch %d, and the copy has batches of epoch %d", p.assigned.epoch, l.LatestEpoch())
	}
	if err := f.link.FullTenants.Load().Refusal(p.Topic); err != nil {
		return err
	}
	remote := &remoteLog{ctx: ctx, source: f.link.source, tp: p.TopicPartition, leader: p.assigned.leader}
	if err := p.state.step(l, remote, a, f.link.nowMs()); err != nil || a.ErrorCode != 0 {
		return err
	}
	return p.state.confirm(l, sentMs)
}

// noteResult publishes the state of a partition. After an error it leaves the session, so that the source later answers for it again.
func (f *fetcher) noteResult(p *fetched, err error) {
	p.store(p.state, p.assigned, err)
	if p.confirmed = err == nil; err == nil {
		p.failures = 0
		return
	}
	p.failures++
	p.notBefore, f.dirty[p] = time.Now().Add(fetchBackoff.After(p.failures)), true
	if _, p.stopped = errors.AsType[*divergence](err); p.stopped {
		signal(f.link.changed)
	} else {
		signal(f.link.stale)
	}
}
