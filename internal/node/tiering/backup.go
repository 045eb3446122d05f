package tiering

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A compacted partition is not tiered, but the store has a backup of it for a restore. The leader appends new batches
// to the backup, which is never compacted. When the cleaner has made the log much smaller, a full backup replaces it.
//
// Here the log is the truth, unlike for a tiered partition: a backup that differs from it is replaced, and no local
// file is deleted because of a backup. The old backup stays in the remote log until the new one is committed, so a
// crash during an upload leaves it whole.

const (
	// maxBackupGrowth is how many times larger than its log a backup may be. With 3, the full backups of a partition
	// cost at most half as much as its changes.
	maxBackupGrowth = 3
	// maxBackupAge bounds how long a backup keeps records that the cleaner has removed.
	maxBackupAge = 30 * 24 * time.Hour
	// fullBackupRate is the bytes a second that full backups may take on average, if nothing else can be appended.
	fullBackupRate = 1 << 20
	// lostLogGrace is how long after its start a broker keeps the backup of a partition that has lost most of its
	// offsets.
	lostLogGrace = 24 * time.Hour
	// maxCatchUps is how often a backup goes on to newer segments.
	maxCatchUps = 16
)

var (
	errLostLog = errors.New("a compacted partition has lost most of its records, and its old backup is kept " +
		"for a day from the broker's start: bring back its disk, or use `barnabas cluster restore`")
	errOutrun = errors.New("the partition begins new segments faster than they are uploaded: " +
		"raise its segment.bytes and segment.ms")
)

// isBackedUp reports whether a topic that is not tiered is saved to the object store. __transaction_state is not,
// because a restore aborts all transactions.
func isBackedUp(topic string, cfg *log.Config) bool {
	isWanted := cfg.Compact || metadata.IsInternal(topic)
	return isWanted && !cfg.RemoteStorage && !cfg.BackupDisabled && topic != metadata.TransactionStateTopic
}

// BackUpOnce brings the backups of the partitions that this broker leads up to date, once in each BackupInterval. The
// result more is always false.
func (m *Manager) BackUpOnce(ctx context.Context) (more bool, err error) {
	s := m.opts.Settings()
	// All partitions become due at the same tick. One whose backup has failed stays due, and the next pass tries it
	// again.
	if m.hasPassed(s.BackupInterval, m.backupTick) {
		m.backupTick = m.opts.Now()
	}
	led := m.ledPartitions(untieredTopics)
	due := slices.DeleteFunc(slices.Clone(led), func(p ledPartition) bool {
		isEmpty := len(m.image.Load().RemoteLog(p.id).Objects) == 0 && p.log.HighWatermark() == p.log.LocalStartOffset()
		// A held backup is not replaced by a newer one, or a busy partition would never commit any.
		isHandled := p.held != nil || p.backedUpAt.Equal(m.backupTick)
		return isEmpty || isHandled
	})
	if len(due) == 0 && !slices.ContainsFunc(led, func(p ledPartition) bool { return p.held != nil }) {
		return false, nil
	}
	if err := m.checkOwnership(ctx); err != nil {
		return false, unlessIntended(err)
	}
	backupErr := m.forEach(due, s.CopyThreads, func(p ledPartition) error {
		err := m.backUp(ctx, p)
		if err == nil {
			p.backedUpAt = m.backupTick
		}
		return err
	})
	releaseErr := m.releaseHeldBackups(ctx, led)
	return false, cmp.Or(backupErr, releaseErr)
}

// backupStep is a result of decideBackup.
type backupStep int

const (
	backupIsCurrent backupStep = iota
	backupWaits                // it is behind, and nothing is done yet
	backupAppends
	backupIsReplaced
	backupOutlivesLog // the log has lost most of its records
)

// backupFacts is what decides on the backup of a partition.
// Sizes are bytes of batches. All offsets but those in remote are of the leader's log.
type backupFacts struct {
	remote *metadata.RemoteLog

	logStart, highWatermark, logEnd int64
	logSize, lastStable             int64
	cleanable                       int64 // the cleaner can have changed the log below this offset

	// isOutdated says that the backup is lost in part, is in clear although the cluster has a key, or has offsets of
	// groups that a restore has lowered.
	isOutdated  bool
	hasDiverged bool // the log has another batch than the backup at its end, as after an unclean election
	isInGrace   bool // see lostLogGrace

	age, maxAge     time.Duration // of the last full backup
	behind          time.Duration // since the backup last had all committed records
	deleteRetention time.Duration
}

// decideBackup says what the leader does next with a backup. The first case that applies decides. Appending is the
// cheap way, and is right only if the backup with the new batches gives the same value for each key as the log.
func decideBackup(f backupFacts) backupStep {
	end, size := f.remote.EndOffset(), f.remote.Size()
	// The cleaner removes a tombstone or a transaction marker delete.retention.ms after it has first seen it. Without
	// these, an appended backup would bring back deleted keys.
	mayLackTombstones := f.cleanable > end && f.behind >= f.deleteRetention
	// The log must still have the last offset of the backup, or the two cannot be compared.
	canAppend := !f.hasDiverged && f.logStart < end && end <= f.logEnd && !mayLackTombstones

	switch {
	case len(f.remote.Objects) == 0:
		return backupIsReplaced
	// Compaction never lowers the log end offset, so the log has been lost. The backup may be the last copy.
	case f.logEnd < (end+1)/2 && f.isInGrace:
		return backupOutlivesLog
	case f.highWatermark < min(end, f.logEnd):
		return backupWaits // a new leader has yet to learn what is committed
	case f.isOutdated, size > maxBackupGrowth*f.logSize, f.age >= f.maxAge && size > f.logSize:
		return backupIsReplaced
	// A partition that can never append would otherwise be uploaded whole in each interval.
	case !canAppend && f.age < time.Duration(f.logSize/fullBackupRate)*time.Second:
		return backupWaits
	case !canAppend:
		return backupIsReplaced
	// The last two cases may upload nothing, and only move an offset of the remote log.
	case f.highWatermark > end, f.logStart > f.remote.StartOffset, f.lastStable > f.remote.StableOffset:
		return backupAppends
	}
	return backupIsCurrent
}

// cleanableOffset returns the offset from which the cleaner leaves a log alone: it takes neither the active segment nor
// records that are not stable.
func cleanableOffset(l *log.Log) int64 {
	active, _ := l.SegmentAround(math.MaxInt64)
	return min(active, l.LastStableOffset())
}

// readBackupFacts reads the offsets of the log one by one, while the log goes on. Times count by their distance from
// now, so a time in the future does not put a full backup off for ever.
func (m *Manager) readBackupFacts(p ledPartition, image *metadata.Image, remote *metadata.RemoteLog) backupFacts {
	now, cfg := m.opts.Now(), p.log.Config()
	f := backupFacts{
		remote:          remote,
		logStart:        p.log.LocalStartOffset(),
		highWatermark:   p.log.HighWatermark(),
		logEnd:          p.log.LogEndOffset(),
		logSize:         p.log.Size(),
		lastStable:      p.log.LastStableOffset(),
		cleanable:       cleanableOffset(p.log),
		isInGrace:       now.Sub(m.started) < lostLogGrace,
		maxAge:          min(maxBackupAge, max(cfg.MaxCompactLag, 24*time.Hour)),
		behind:          now.Sub(p.caughtUpAt).Abs(),
		deleteRetention: cfg.DeleteRetention,
	}
	if full := remote.Backup; full != nil {
		f.age = now.Sub(time.UnixMilli(full.TimeMs)).Abs()
		isInClear := !full.IsSealed && image.OperatorKey() != ""
		// A restore changes commits in the log and not in the backup, and begins a new generation.
		isInherited := full.Generation != image.BucketOwnership().Generation
		wasLowered := hasPositions(p.log.Partition().Topic) && isInherited
		f.isOutdated = p.needsFullBackup.Load() || isInClear || wasLowered
	}
	// A log that continues the backup does so for as long as it leads.
	if n := len(remote.Epochs); n > 0 && !p.matchesBackup {
		f.hasDiverged = p.log.EpochForOffset(remote.EndOffset()-1) != remote.Epochs[n-1].Epoch
	}
	return f
}

// backUp takes the next step for the backup of a partition.
func (m *Manager) backUp(ctx context.Context, p ledPartition) error {
	image, began := m.image.Load(), m.opts.Now()
	remote := image.RemoteLog(p.id)
	if !isBackedUp(p.log.Partition().Topic, p.log.Config()) {
		// A full backup without objects removes the remote log.
		return m.commit(ctx, p.newChange(&remote, metadata.RemoteLogRecord{Backup: &metadata.Backup{}}))
	}
	step := decideBackup(m.readBackupFacts(p, image, &remote))
	switch step {
	case backupOutlivesLog:
		return errLostLog
	case backupWaits:
		return nil
	case backupIsCurrent:
		p.caughtUpAt, p.matchesBackup = began, true
		return nil
	}
	if !m.hasPassed(p.outrunPause, p.outrunAt) {
		return errOutrun
	}
	r, err := m.uploadBackup(ctx, p, &remote, step == backupIsReplaced)
	if errors.Is(err, errOutrun) { // all that it has uploaded is garbage, so the tries keep to fullBackupRate
		wasted := metadata.RemoteLog{Objects: r.Objects}
		p.outrunAt = began
		p.outrunPause = max(m.opts.Settings().BackupInterval, time.Duration(wasted.Size()/fullBackupRate)*time.Second)
	}
	if err != nil {
		return err
	}
	change := p.newChange(&remote, r)
	if hasPositions(p.log.Partition().Topic) {
		p.held = &heldBackup{change: change, since: began}
		return nil
	}
	return m.commitBackup(ctx, p, change)
}

// commitBackup commits an upload. The leader's notes change only afterwards, so a rejection leaves a full backup due.
func (m *Manager) commitBackup(ctx context.Context, p ledPartition, change metadata.RemoteLogChange) error {
	if err := m.commit(ctx, change); err != nil {
		return err
	}
	p.caughtUpAt, p.matchesBackup = time.UnixMilli(change.CompleteMs), true
	if change.Backup != nil {
		p.needsFullBackup.Store(false)
	}
	return nil
}

// uploadBackup uploads up to the high watermark, so the backup has the marker of each transaction that had ended. The
// cleaner may remove a record before it is uploaded, in favour of a newer one. So the upload goes on until it has all
// that the cleaner can have seen.
func (m *Manager) uploadBackup(ctx context.Context, p ledPartition, remote *metadata.RemoteLog, isFull bool) (
	r metadata.RemoteLogRecord, err error) {
	u, err := m.newUploader(ctx, p.id)
	if err != nil {
		return r, err
	}
	r.StartOffset = p.log.LocalStartOffset()
	from := remote.EndOffset()
	if isFull {
		from = r.StartOffset
		r.Backup = &metadata.Backup{TimeMs: m.opts.Now().UnixMilli(), Generation: u.generation, IsSealed: u.isSealed}
	}
	// The loop ends when the cleanable offset has not moved during a whole upload.
	for seen, catchUps := int64(-1), 0; seen != cleanableOffset(p.log); catchUps++ {
		if catchUps > maxCatchUps {
			return r, errOutrun
		}
		seen = cleanableOffset(p.log)
		r.CompleteMs = m.opts.Now().UnixMilli()
		r.StableOffset = p.log.LastStableOffset() // first, so that the upload has the markers below it
		for to := p.log.HighWatermark(); from < to; {
			o, err := u.uploadFromLog(ctx, p.log, logRange{from: from, to: to, upTo: log.UpToHighWatermark})
			if err != nil {
				return r, err
			}
			if o == nil {
				break
			}
			r.Objects = append(r.Objects, o)
			from = o.EndOffset
		}
	}
	r.Epochs = u.epochs
	// The manifests are made at once, so that a large partition does not put thousands of entries into the metadata.
	if len(r.Objects) > maxSegmentsAtTop {
		r.Objects, err = u.fold(ctx, nil, r.Objects, 1)
	}
	return r, err
}
