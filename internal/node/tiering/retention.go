package tiering

import (
	"context"
	"math"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// retention decides on the objects of a partition, oldest first.
// The caller takes the size of each expired object off size before it asks about the next one.
type retention struct {
	oldestMs int64 // retention.ms keeps the records from this time on
	maxSize  int64 // retention.bytes; negative for no limit
	size     int64 // of the batches that have not expired, remote or only local
}

// newRetention returns the limits of a topic for a partition of size bytes. Without cleanup.policy=delete it has none.
func newRetention(cfg *log.Config, size int64, now time.Time) retention {
	r := retention{oldestMs: math.MinInt64, maxSize: cfg.RetentionSize, size: size}
	if cfg.RetentionAge >= 0 && cfg.RetentionAge != log.Forever {
		r.oldestMs = now.UnixMilli() - cfg.RetentionAge.Milliseconds()
	}
	if !cfg.Delete {
		r.oldestMs, r.maxSize = math.MinInt64, -1
	}
	return r
}

func (r retention) keepsAll() bool { return r.oldestMs == math.MinInt64 && r.maxSize < 0 }

// expires reports whether all of the oldest object may go.
// As in Apache Kafka, retention.bytes deletes only while the rest still has at least that size.
func (r retention) expires(o *metadata.RemoteObject) bool {
	isTooLarge := r.maxSize >= 0 && r.size-o.Size >= r.maxSize
	return o.NewestMs < r.oldestMs || isTooLarge
}

// retentionOf returns the retention of a partition. What cannot be measured is kept.
// Records that are both remote and local count once.
func (m *Manager) retentionOf(l *log.Log, remote *metadata.RemoteLog) (retention, error) {
	onlyLocal, err := l.SizeFrom(max(remote.EndOffset(), l.LocalStartOffset()))
	return newRetention(l.Config(), remote.Size()+onlyLocal, m.opts.Logs.ExpiryTime()), err
}

// expire applies retention.ms and retention.bytes as far as that needs no store: first in the metadata, and then in
// the logs.
//
// Clients see the start offset of the remote log, so a crash between the two steps leaves only local records that they
// cannot read. The next pass removes those. No object is deleted here: an expired one leaves the remote log, and the
// garbage collection finds it.
func (m *Manager) expire(ctx context.Context, led []ledPartition) (err error) {
	var changes []metadata.RemoteLogChange
	for _, p := range led {
		remote := m.remoteLog(p.id)
		// The first change fixes the start offset. From then on, a local start above it does not hide a loss.
		start := max(m.retainedOffset(p.log, &remote), p.log.LogStartOffset())
		if start > remote.StartOffset || !remote.Exists {
			changes = append(changes, p.newChange(&remote, metadata.RemoteLogRecord{StartOffset: start}))
			defer m.logExpiry(p, &remote)
		}
	}
	if len(changes) > 0 {
		_, err = m.opts.Metadata.ChangeRemoteLogs(ctx, changes) // the next pass repeats what is rejected
	}
	// The logs follow the new image and not the changes, of which the controller may have rejected some.
	var starts []log.StartChange
	for _, p := range led {
		start := min(m.remoteLog(p.id).StartOffset, p.log.HighWatermark())
		if start > p.log.LocalStartOffset() {
			starts = append(starts, log.StartChange{Log: p.log, Offset: start})
		}
		// Waiting fetches are woken at the end, when both start offsets have their new values.
		if start > p.log.LocalStartOffset() || len(changes) > 0 {
			defer p.log.WakeReaders()
		}
	}
	log.RaiseLocalStartOffsets(starts)
	return err
}

// logExpiry logs the remote records that a partition has dropped since it had the remote log before.
func (m *Manager) logExpiry(p ledPartition, before *metadata.RemoteLog) {
	end := min(m.remoteLog(p.id).StartOffset, before.EndOffset())
	if end > before.StartOffset {
		cfg := p.log.Config()
		m.opts.Logger.Info("remote records have expired", "partition", p.log.Partition(), "offset", before.StartOffset,
			"end", end, "retention", cfg.RetentionAge, "retentionBytes", cfg.RetentionSize)
	}
}

// retainedOffset returns the first offset that retention keeps, by whole entries of the remote log. Records expire even
// if they could not be uploaded.
func (m *Manager) retainedOffset(l *log.Log, remote *metadata.RemoteLog) int64 {
	r, err := m.retentionOf(l, remote)
	if err != nil || r.keepsAll() {
		return 0
	}
	offset := remote.StartOffset
	for _, o := range remote.Objects {
		if !r.expires(o) {
			break
		}
		r.size -= o.Size
		offset = o.EndOffset
	}
	// Records that only the disk has may expire once all remote ones have, so that no hole opens in the middle.
	if offset == remote.EndOffset() {
		local, _ := l.ExpiredOffset(l.Config().RetentionAge, l.Config().RetentionSize)
		offset = max(offset, local)
	}
	return min(offset, l.HighWatermark())
}

// expireInManifest goes on where expire has stopped at a manifest. It raises the start offset, and replaces the first
// entry by the part of it that is left. The manifest itself stays as it is.
//
// It reads manifests, so it remembers the oldest segment that is kept. Until that expires, a pass needs no request.
func (m *Manager) expireInManifest(ctx context.Context, p ledPartition) error {
	remote := m.remoteLog(p.id)
	if len(remote.Objects) == 0 || !remote.Objects[0].IsManifest() {
		return nil
	}
	r, err := m.retentionOf(p.log, &remote)
	if err != nil {
		return err
	}
	first := remote.Objects[0]
	knowsOldest := p.oldest != nil && p.oldest.EndOffset > remote.StartOffset
	switch {
	case first.BaseOffset < remote.StartOffset:
		// The size still counts deleted records, as after DeleteRecords. This pass only corrects it.
		r = retention{oldestMs: math.MinInt64, maxSize: -1}
	case r.keepsAll(), knowsOldest && !r.expires(p.oldest):
		return nil
	}
	s, err := m.partitionStore(m.image.Load(), p.id)
	if err != nil {
		return err
	}
	start, kept, err := r.findKept(ctx, s, first.Cut(remote.StartOffset, first.EndOffset))
	if err != nil || len(kept) == 0 {
		return err
	}
	p.oldest = kept[0]
	if start == first.BaseOffset || start > p.log.HighWatermark() {
		return nil
	}
	part := first.Cut(start, first.EndOffset)
	summarizeChildren(part, kept) // Cut has only estimated the size, and has kept the times of the whole
	defer p.log.WakeReaders()
	defer m.logExpiry(p, &remote)
	record := metadata.RemoteLogRecord{StartOffset: start, Objects: []*metadata.RemoteObject{part}}
	change := p.newChange(&remote, record)
	change.Replaces = []metadata.ObjectID{first.ID}
	return m.commit(ctx, change)
}

// findKept returns the offset from which retention keeps some entries, and objects that together are that part. The first
// is a remote segment, or a manifest that is lost. A gap may lie before it.
func (r retention) findKept(ctx context.Context, s partitionStore, entries ...*metadata.RemoteObject) (
	start int64, kept []*metadata.RemoteObject, _ error) {
	start = entries[0].BaseOffset
	c := newCursor(&metadata.RemoteLog{Objects: entries}, 0)
	for o := c.next(); o != nil; o = c.next() {
		if r.expires(o) {
			r.size -= o.Size
			start = o.EndOffset
			continue
		}
		if o.IsManifest() {
			err := c.enter(ctx, s, o)
			if err == nil {
				continue
			}
			if !isLoss(err) {
				return 0, nil, err
			}
		}
		return start, append([]*metadata.RemoteObject{o}, c.rest()...), nil
	}
	return start, nil, nil
}
