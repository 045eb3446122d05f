package backlog

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// maxSkewMs is how far a timestamp may lie in the future, and still count as the present.
	maxSkewMs = 60_000
	// maxTrailingMarkers is how many offsets at the end of a log may well be transaction markers. If only the object store has
	// them, it is not known whether a record is left.
	maxTrailingMarkers = 16
	// keepSkipMs is how long the skip of a share group is reported. That covers several samples of the coordinator, which then remembers it.
	keepSkipMs = 120_000
)

// findLocal returns the backlog in a partition that this broker leads. After the end of ctx it searches no log. A follower
// returns only the fetches.
func (f *Finder) findLocal(ctx context.Context, o adminapi.LogOffset) adminapi.Backlog {
	p := f.peers.Replicas.Get(o.Topic, o.Partition)
	if p != nil && o.Reader != 0 && p.Role().Leader != f.peers.NodeID {
		var seen adminapi.Backlog
		if plog, err := p.Log(); err == nil {
			seen.Fetches = f.peers.Readings.Find(o, plog.LogStartOffset(), plog.LastStableOffset(), time.Now())
		}
		return seen
	}
	if p == nil || !p.IsCaughtUp() { // the high watermark of a new leader may be too low
		return adminapi.Backlog{}
	}
	plog, role, err := p.Leader(-1)
	if err != nil {
		return adminapi.Backlog{}
	}
	var seen adminapi.Backlog
	start := plog.LogStartOffset()
	switch {
	case o.ShareGroup != "":
		if queue, ok := f.shares.Observe(o.ShareGroup, plog.TopicID(), o.Partition, role.LeaderEpoch); ok {
			seen, o.Offset = queue, min(o.Offset, queue.Offset)
		}
	case o.Reader != 0:
		seen.Fetches = f.peers.Readings.Find(o, start, plog.LastStableOffset(), time.Now())
		if o.Offset < 0 && seen.Fetches.StartedMs == 0 {
			return seen // the reader has got no record, so its first one is not known
		}
		if o.Offset < 0 {
			o.Offset = seen.Fetches.Start
		}
	}
	b := f.search(ctx, plog, role.LeaderEpoch, o)
	b.Fetches, b.Jobs, b.RenewedMs = seen.Fetches, seen.Jobs, seen.RenewedMs
	b.LogStart, b.LogEnd, b.LeaderEpoch = start, plog.LastStableOffset(), role.LeaderEpoch
	b.Expired = adminapi.Expired(plog.LastExpiredRun())
	if time.Now().UnixMilli()-seen.Skip.AtMs < keepSkipMs {
		b.Skip = seen.Skip
	}
	return b
}

// search describes the first record of a log from an offset on.
func (f *Finder) search(ctx context.Context, plog *log.Log, leaderEpoch int32, o adminapi.LogOffset) adminapi.Backlog {
	id, now := metadata.PartitionID{TopicID: plog.TopicID(), Partition: o.Partition}, f.peers.Clock.Now()
	end, stable := plog.HighWatermark(), plog.LastStableOffset()
	next := f.cache.nextRecord(ctx, plog, cacheKey{plog.Partition().Topic, id, leaderEpoch, max(o.Offset, plog.LogStartOffset())}, now)
	if !next.IsFound && next.Offset >= end {
		return adminapi.Backlog{State: adminapi.BacklogEmpty}
	}

	remote := f.peers.Image().RemoteLog(id)
	timeMs, laterBytes, isRemote := estimateRemote(&remote, next.Offset)
	isOnlyRemote := isRemote && next.Offset < plog.LocalStartOffset()
	switch {
	case next.IsFound:
	case isOnlyRemote && end-next.Offset > maxTrailingMarkers:
		next.TimestampMs = timeMs
	default:
		return adminapi.Backlog{}
	}
	arrivalMs := plog.ArrivalMs(next.Offset)
	b := adminapi.Backlog{State: adminapi.BacklogReadable, Offset: next.Offset, AgeSeconds: ageSeconds(max(next.TimestampMs, arrivalMs), now),
		IsLate: arrivalMs > next.TimestampMs}
	if next.Offset >= stable {
		b.State = adminapi.BacklogUnstable
	}
	var err error
	if !isRemote {
		timeMs, laterBytes, err = plog.RetentionFigures(next.Offset)
	}
	if err == nil {
		b.TimePercent, b.SizePercent = retentionUse(plog.Config(), now.UnixMilli()-timeMs, laterBytes)
	}
	return b
}

// estimateRemote returns the time of the record at offset, and the size of the remote records from there on. It assumes that the
// records of one object were written at an even rate.
func estimateRemote(remote *metadata.RemoteLog, offset int64) (timeMs, laterBytes int64, ok bool) {
	objects := remote.ObjectsFrom(offset)
	if remote.Backup != nil || len(objects) == 0 {
		return 0, 0, false
	}
	o := objects[0]
	laterBytes = o.Cut(offset, o.EndOffset).Size
	for _, later := range objects[1:] {
		laterBytes += later.Size
	}
	first, end := o.BaseOffset-o.CutBefore, o.EndOffset+o.CutAfter
	part := float64(max(0, offset-first)) / float64(end-first)
	return o.OldestMs + int64(part*float64(o.NewestMs-o.OldestMs)), laterBytes, true
}

// ageSeconds returns [adminapi.Backlog].AgeSeconds.
func ageSeconds(timestampMs int64, now time.Time) int64 {
	if timestampMs <= 0 || timestampMs > now.UnixMilli()+maxSkewMs {
		return 0
	}
	return max(1, (now.UnixMilli()-timestampMs)/1000)
}

// retentionUse returns the used parts of retention.ms and retention.bytes.
func retentionUse(c *log.Config, ageMs, laterBytes int64) (timePercent, sizePercent int8) {
	percent := func(used, limit int64) int8 {
		if !c.Delete || limit < 0 || used <= 0 {
			return 0
		}
		return int8(min(100, 100*float64(used)/float64(max(1, limit))))
	}
	if c.RetentionAge >= 0 && c.RetentionAge != log.Forever {
		timePercent = percent(ageMs, c.RetentionAge.Milliseconds())
	}
	return timePercent, percent(laterBytes, c.RetentionSize)
}
