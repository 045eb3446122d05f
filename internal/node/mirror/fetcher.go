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
	inSession bool
	offset    int64 // the fetch offset that the session has
	confirmed bool  // the source has answered for it in this session, without an error
}

// fetcher copies a fixed set of partitions from one broker of the source, in an incremental fetch session. link.assign replaces it
// when the set changes.
type fetcher struct {
	link     *link
	address  string
	assigned map[*partition]assignment
	stop     func() // waits for the goroutine

	// Used only by the goroutine.
	partitions              map[partitionID]*fetched
	dirty                   map[*fetched]bool // those whose entry in the session may have to change
	sessionID, sessionEpoch int32
	confirmedAt             time.Time
	failures                int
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
	f.sessionEpoch = 0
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
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.MinBytes, req.MaxBytes = fetchVersion, -1, 1, fetchMaxBytes
	req.SessionID, req.SessionEpoch, req.MaxWaitMillis = f.sessionID, f.sessionEpoch, int32(fetchMaxWait.Milliseconds())
	if rate := f.link.mirror.Load().BytesPerSecond; rate > 0 {
		req.MaxBytes = int32(min(rate/4+1, fetchMaxBytes))
	}
	if f.sessionEpoch == 0 {
		for _, p := range f.partitions {
			p.inSession, p.confirmed, f.dirty[p] = false, false, true
		}
	}
	dirty, places := f.dirty, map[protocol.UUID]int{}
	f.dirty = map[*fetched]bool{}
	for p := range dirty {
		l, err := f.link.leaderLogOf(p.topic, p.Partition)
		if err != nil && !p.stopped {
			f.noteResult(p, err)
		}
		if err != nil || p.stopped || now.Before(p.notBefore) || p.inSession && !p.confirmed && p.failures > 0 {
			if p.inSession {
				req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{TopicID: p.topic.ID, Partitions: []int32{p.Partition}})
			}
			p.inSession, f.dirty[p] = false, true
			req.MaxWaitMillis = min(req.MaxWaitMillis, int32(fetchBackoff.After(p.failures).Milliseconds()))
			continue
		}
		asked := kmsg.NewFetchRequestTopicPartition()
		asked.Partition, asked.CurrentLeaderEpoch, asked.PartitionMaxBytes = p.Partition, p.assigned.epoch, fetchPartitionMaxBytes
		asked.FetchOffset, asked.LastFetchedEpoch = p.state.position(l)
		if _, ok := places[p.topic.ID]; !ok {
			places[p.topic.ID] = len(req.Topics)
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{TopicID: p.topic.ID})
		}
		t := &req.Topics[places[p.topic.ID]]
		t.Partitions = append(t.Partitions, asked)
		p.inSession, p.offset = true, asked.FetchOffset
	}
	return req
}

// handleResponse returns the size of the records.
func (f *fetcher) handleResponse(ctx context.Context, resp *kmsg.FetchResponse, sentMs int64) (size int, err error) {
	switch code := protocol.ErrorCode(resp.ErrorCode); {
	case code == protocol.ErrFetchSessionIDNotFound || code == protocol.ErrInvalidFetchSessionEpoch, resp.ThrottleMillis > 0 && len(resp.Topics) == 0 && f.sessionEpoch == 0:
		f.sessionID, f.sessionEpoch = 0, 0
		return 0, nil
	case code != protocol.None:
		return 0, code
	case resp.SessionID == 0: // the source has no room for a session
		f.sessionEpoch = 0
	default:
		f.sessionEpoch = max(1, f.sessionEpoch+1)
	}
	f.sessionID, f.failures = resp.SessionID, 0
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			a := &t.Partitions[i]
			if p := f.partitions[partitionID{t.TopicID, a.Partition}]; p != nil && p.inSession && !f.dirty[p] {
				size += len(a.RecordBatches)
				f.dirty[p] = true
				f.noteResult(p, f.step(ctx, p, a, sentMs))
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

func (f *fetcher) step(ctx context.Context, p *fetched, a *kmsg.FetchResponseTopicPartition, sentMs int64) error {
	l, err := f.link.leaderLogOf(p.topic, p.Partition)
	if err != nil {
		return err
	}
	if offset, _ := p.state.position(l); offset != p.offset {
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
