package tiering

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// objectsPerTurn is how many objects a partition uploads before the others have had their turn.
const objectsPerTurn = 8

// UploadOnce makes one pass over the tiered partitions that this broker leads: retention and new remote segments.
// It reports whether more is due at once.
func (m *Manager) UploadOnce(ctx context.Context) (more bool, err error) {
	// settledEnds needs an image that this broker saw at least VerifyDelay ago. It is called even if the broker leads no partition,
	// because otherwise that delay would only begin when the broker becomes a leader.
	settled := m.settledEnds(&m.settling)
	led := m.ledPartitions(tieredTopics)
	if len(led) == 0 {
		return false, nil
	}
	expireErr := m.expire(ctx, led) // it needs no store
	err = m.checkOwnership(ctx)
	if errors.Is(err, readsOnly) {
		return false, expireErr
	}
	if err != nil {
		return false, err
	}
	more, err = m.uploadRoundRobin(ctx, led, settled)
	return more, cmp.Or(err, expireErr)
}

// maxUploadTime is the time after which a pass starts no more uploads for further partitions. Retention runs, and a failure is reported,
// only once for each pass. Without this limit, a backlog or hanging uploads could delay both for hours.
const maxUploadTime = 2 * time.Minute

// uploadRoundRobin gives each partition a turn. If the time runs out, the next call goes on with those that have had none.
func (m *Manager) uploadRoundRobin(ctx context.Context, led []ledPartition, settled *remoteEnds) (more bool, err error) {
	began := m.opts.Now()
	waiting := slices.DeleteFunc(slices.Clone(led), func(p ledPartition) bool { return p.hasHadTurn })
	var hasMore, isTruncated atomic.Bool
	err = m.forEach(waiting, m.opts.Settings().CopyThreads, func(p ledPartition) error {
		if ctx.Err() != nil || m.hasPassed(maxUploadTime, began) {
			isTruncated.Store(true)
			return ctx.Err()
		}
		p.hasHadTurn = true
		// Each of the three runs even if another has failed: a lost old object must not stop new uploads.
		expireErr := m.expireInManifest(ctx, p)
		readErr := m.readBackSettled(ctx, p, settled)
		more, err := m.uploadDue(ctx, p)
		if more {
			hasMore.Store(true)
		}
		return cmp.Or(err, readErr, expireErr)
	})
	if isTruncated.Load() {
		return true, err
	}
	for _, p := range led {
		p.hasHadTurn = false
	}
	return hasMore.Load() || len(waiting) < len(led), err
}

// uploadDue uploads the records of a partition that should be in the object store by now; see dueOffset. Normally a remote segment ends
// where the local segment ends, so that retention deletes records in steps of the same size as on a disk.
//
// Each segment is committed before the next one begins. A crash between the upload and the commit leaves an object that
// nothing reaches, and the next leader uploads the same offsets under another name.
func (m *Manager) uploadDue(ctx context.Context, p ledPartition) (more bool, err error) {
	due, err := m.dueOffset(p)
	if err != nil {
		return false, err
	}
	if m.hasPassed(m.opts.Settings().CopyInterval, p.smallSince) {
		p.smallUploads, p.smallSince = 0, m.opts.Now()
	}
	for range objectsPerTurn {
		localStart := p.log.LocalStartOffset()
		remote := m.remoteLog(p.id)
		// The local start is higher only if the metadata has forgotten objects, or an operator has accepted their loss.
		// New records are uploaded all the same.
		from := max(remote.EndOffset(), localStart)
		if !remote.Exists {
			return false, nil // the next pass creates it
		}
		if from > remote.NextOffset() {
			p.needsCheck.Store(true) // there is a gap before the log
		}
		if from >= due {
			return false, nil
		}
		_, to := p.log.SegmentAround(from)
		// Retention or DeleteRecords can keep the remote log short, so the uploads are counted too.
		if hasManySmallSegments(&remote) || p.smallUploads >= maxSegmentsAtTop {
			to = due
		}
		u, err := m.newUploader(ctx, p.id)
		if err != nil {
			return false, err
		}
		began, highWatermark := m.opts.Now(), p.log.HighWatermark()
		o, err := u.uploadFromLog(ctx, p.log, logRange{from: from, to: min(due, to), upTo: log.UpToLastStable})
		if o == nil {
			return false, err
		}
		if o.Size < maxObjectSize/4 {
			p.smallUploads++
		}
		r := metadata.RemoteLogRecord{Objects: u.written, Epochs: u.epochs, CompleteMs: p.timer.completeMs(o.EndOffset)}
		// CompleteMs is a time at which all committed records were below the end of the remote log. If the segment reaches the high
		// watermark from the start of the upload, that start is such a time, and it is later than the timer's last tick.
		if o.EndOffset >= highWatermark {
			r.CompleteMs = began.UnixMilli()
		}
		if err := m.commit(ctx, p.newChange(&remote, r)); err != nil {
			return false, err
		}
	}
	return true, nil
}

// hasManySmallSegments reports whether the next upload should take several local segments. A producer can begin one
// with each batch, by its timestamps, and each remote segment takes room in the metadata until it is merged.
func hasManySmallSegments(l *metadata.RemoteLog) bool {
	if len(l.Objects) < maxSegmentsAtTop {
		return false
	}
	var size int64
	for _, o := range l.Objects[len(l.Objects)-maxSegmentsAtTop:] {
		size += min(o.Size, maxObjectSize)
	}
	return size/maxSegmentsAtTop < maxObjectSize/4
}

// dueOffset returns the offset below which records should be in the object store. A record is due if its segment is closed, if local
// retention wants to delete it, or if it was already stable at the last tick of the upload timer. The result is never above the last
// stable offset.
//
// If the topic sets remote.copy.lag.*, the timer is not used, and a closed segment is due only when it exceeds that lag.
func (m *Manager) dueOffset(p ledPartition) (int64, error) {
	cfg, lastStable := p.log.Config(), p.log.LastStableOffset()
	if cfg.RemoteCopyDisabled {
		return 0, nil
	}
	expired, err := p.log.LocallyExpiredOffset(cfg.LocalRetentionAge, cfg.LocalRetentionSize)
	if err != nil {
		return 0, err
	}
	closed, _ := p.log.SegmentAround(math.MaxInt64)
	if hasCopyLag(cfg) {
		lagged, err := p.log.LocallyExpiredOffset(cfg.RemoteCopyLag, cfg.RemoteCopyLagSize)
		return min(max(expired, min(lagged, closed)), lastStable), err
	}
	if m.hasPassed(m.opts.Settings().CopyInterval, p.timer.last) {
		p.timer.tick(m.opts.Now(), lastStable, p.log.HighWatermark())
	}
	return min(max(expired, closed, p.timer.offset), lastStable), nil
}

// hasCopyLag reports whether remote.copy.lag.* keeps the newest records of a topic out of the store.
func hasCopyLag(cfg *log.Config) bool { return cfg.RemoteCopyLag != 0 && cfg.RemoteCopyLagSize != 0 }

// uploadTimer makes the records of the active segment due, once in each interval.
type uploadTimer struct {
	last   time.Time // of the last tick
	offset int64     // the last stable offset at that time
	// ticks has the time and the high watermark of the last two timer runs, newest first. Two are kept, because an open
	// transaction can stop uploads below the newest.
	ticks [2]struct{ timeMs, highWatermark int64 }
}

func (t *uploadTimer) tick(now time.Time, lastStable, highWatermark int64) {
	t.last, t.offset = now, lastStable
	t.ticks[1] = t.ticks[0]
	t.ticks[0].timeMs, t.ticks[0].highWatermark = now.UnixMilli(), highWatermark
}

// completeMs returns a time at which all committed records lay below offset, or 0.
func (t *uploadTimer) completeMs(offset int64) int64 {
	for _, at := range t.ticks {
		if at.highWatermark <= offset {
			return at.timeMs
		}
	}
	return 0
}
