package coordinator

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// LoadRetry is the pause after a load that has failed.
const LoadRetry = 5 * time.Second

// epochRetry is the pause after a load that failed because a new leader epoch began. It is short because the retry is
// likely to succeed: if this broker had lost the leadership, [Runtime.Resign] would end the load.
const epochRetry = 100 * time.Millisecond

// damageError is the error of a load that has reached damaged records. Its channel is closed when they may have been repaired.
type damageError interface {
	error
	Changed() <-chan struct{}
}

// load loads the partition, and retries until it succeeds or the partition has resigned.
func (p *Partition[M, W]) load() {
	r, lastLogged := p.runtime, ""
	for {
		keys, err := p.tryLoad()
		r.endLoad(keys, err)
		if err == nil || p.ctx.Err() != nil {
			return
		}
		r.stats.loadsFailed.Add(1)
		pause := LoadRetry
		switch CodeOf(err) {
		case protocol.ErrNotLeaderOrFollower, protocol.ErrFencedLeaderEpoch, protocol.ErrUnknownLeaderEpoch:
			pause = epochRetry
		default:
			if text := err.Error(); text != lastLogged {
				lastLogged = text
				r.opts.Logger.Error("cannot load the state of a coordinator, will try again", "topic", r.opts.Topic, "partition", p.id, "err", err)
			}
		}
		var repaired <-chan struct{}
		if damage, ok := errors.AsType[damageError](err); ok {
			repaired = damage.Changed()
		}
		select {
		case <-time.After(pause):
		case <-repaired:
		case <-p.ctx.Done():
			return
		}
		r.mu.Lock()
		r.beginLoadLocked()
		r.mu.Unlock()
	}
}

// tryLoad reads the partition into a new machine, waits until everything that it read is replicated, and starts serving
// requests. The wait can last as long as other brokers are down, so tryLoad first releases its slot in the semaphore
// Runtime.readers. Other partitions can then be read.
func (p *Partition[M, W]) tryLoad() (keys int, err error) {
	r := p.runtime
	account := r.opts.Budget.Open()
	defer func() {
		if err != nil {
			account.Close()
		}
	}()
	r.mu.RLock() // a call of SetTakenOver comes before this block, or finds the new account
	account.SetTakenOver(r.takenOver[p.id])
	p.mu.Lock()
	p.account = account
	p.mu.Unlock()
	r.mu.RUnlock()
	m, epoch := r.opts.New(p), p.LeaderEpoch()
	r.readers <- struct{}{}
	err = r.opts.Storage.Load(p.ctx, p.id, m.Load)
	<-r.readers
	if err != nil {
		return 0, err
	}
	if counter, ok := any(m).(Counter); ok {
		counter.CountLoaded()
	}
	account.Loaded()
	p.mu.Lock()
	if p.status == loading {
		p.machine, p.hasMachine = m, true // lets Partition.Inspect read the state before it is replicated
	}
	p.mu.Unlock()
	replicated := make(chan error, 1)
	// An empty append waits for replication. The storage rejects it if a new leader epoch has begun since the load
	// started, because another broker may have led the partition in between.
	r.opts.Storage.Append(Append{Partition: p.id, LeaderEpoch: epoch}, func(_ int64, err error) { replicated <- err })
	select {
	case err = <-replicated:
	case <-p.ctx.Done():
		err = p.ctx.Err()
	}
	if err != nil {
		return 0, err
	}
	return p.startServing()
}

// startServing puts a loaded partition into service. Events that arrived during the load are handled before any request, because
// they must be ordered before everything that is written from now on.
func (p *Partition[M, W]) startServing() (keys int, err error) {
	p.mu.Lock()
	if p.status != loading {
		p.mu.Unlock()
		return 0, context.Canceled
	}
	p.status = active
	loaded, a := p.machine.Begin()
	p.queueActionsLocked(a)
	for _, e := range p.deferred {
		p.queueActionsLocked(p.machine.Step(e))
	}
	p.deferred = nil
	p.mu.Unlock()
	p.runtime.stats.loads.Add(1)
	p.runtime.stats.skipped.Add(loaded.Skipped)
	if loaded.Skipped > 0 {
		p.runtime.opts.Logger.Warn("skipped unreadable records of a coordinator", "topic", p.runtime.opts.Topic, "partition", p.id,
			"count", loaded.Skipped, "err", loaded.Failure)
	}
	p.drainQueues()
	return loaded.Keys, nil
}

// beginLoadLocked notes that an attempt to load a partition begins, with r.mu held.
func (r *Runtime[M, W]) beginLoadLocked() {
	if r.loading == 0 {
		r.loaded = make(chan struct{})
	}
	r.loading++
}

// endLoad records the end of an attempt to load a partition. Partitions that load concurrently are reported in a single
// log line.
func (r *Runtime[M, W]) endLoad(keys int, err error) {
	var news loadSummary
	r.mu.Lock()
	if err == nil {
		r.news.partitions++
		r.news.keys += keys
	}
	r.loading--
	if r.loading == 0 {
		close(r.loaded)
		news, r.news = r.news, news
	}
	r.mu.Unlock()
	if news.partitions > 0 {
		r.opts.Logger.Info("loaded the state of a coordinator", "topic", r.opts.Topic, "partitions", news.partitions, r.opts.Keys, news.keys)
	}
}

// loadSummary counts the partitions and keys that were loaded, for one log line.
type loadSummary struct{ partitions, keys int }

// WaitLoaded blocks until every partition that this broker leads has been loaded or has failed to load. If ctx ends first,
// it returns ctx's error.
func (r *Runtime[M, W]) WaitLoaded(ctx context.Context) error {
	for {
		r.mu.RLock()
		n, loaded := r.loading, r.loaded
		r.mu.RUnlock()
		if n == 0 {
			return nil
		}
		select {
		case <-loaded:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Reader iterates over the records of batches and counts those that cannot be read. The zero value is ready to use.
type Reader struct {
	buffer  protocol.RecordsBuffer
	headers []protocol.Header
	Skipped int64
	Failure error // the error of the first skipped record
}

// Batch calls fn for each record of a batch, including control batches. If fn returns an error, the record counts as
// skipped.
func (r *Reader) Batch(batch []byte, fn func(*protocol.RecordBatch, *protocol.Record) error) {
	h, err := protocol.ParseBatch(batch)
	if err == nil {
		err = protocol.WalkRecords(batch, &h, &r.buffer, func(record *protocol.Record) error {
			r.Skip(fn(&h, record))
			return nil
		})
	}
	r.Skip(err)
}

// Skip counts one record as skipped, unless err is nil.
func (r *Reader) Skip(err error) {
	if err == nil {
		return
	}
	r.Skipped++
	if r.Failure == nil {
		r.Failure = err
	}
}
