package health

import (
	"github.com/barnabas-broker/barnabas/broker/group"
)

// quietProgress is the short form of a [progress] in which no time has counted: the group has just committed, has no record
// left, or has no consumer. Nearly all positions are like that, and this form takes a tenth of the memory. It has all that
// [progress.advance] reads of the last sample.
type quietProgress struct {
	offset, advancedMs           int64
	skips                        skipWatch
	reader                       *group.Reader // shared by the positions of one consumer
	percent, lowestPercent       int8
	isSubscribed, hasFetchedMore bool
	sample                       uint8 // the value of groupProgress.sample when it was stored
}

// isQuiet reports whether the short form loses nothing of p.
func (p *progress) isQuiet() bool {
	idle := wait{holder: p.Reader, loop: loop{since: p.loop.since}} // since matters only after a start
	if p.holder == (group.Reader{}) {
		idle.absent = p.absent // it matters only after a consumer has left
	}
	hasSkip := p.skipFor > 0 || p.passed.count > 0
	return !p.IsShared && p.wait == idle && !hasSkip && p.full+p.risky+p.activeFor == 0
}

func (p *progress) shorten(reader *group.Reader, sample uint8) quietProgress {
	return quietProgress{offset: p.Offset, advancedMs: p.Backlog.Fetches.AdvancedMs, reader: reader, percent: p.risk(), skips: p.skips,
		lowestPercent: p.lowestPercent, isSubscribed: p.IsSubscribed, hasFetchedMore: p.Backlog.Fetches.Next > p.Offset, sample: sample}
}

func (q quietProgress) expand(key group.ReaderKey) progress {
	at := Position{ReaderKey: key, Offset: q.offset, IsSubscribed: q.isSubscribed, Reader: *q.reader}
	at.Backlog.TimePercent, at.Backlog.Fetches.AdvancedMs = q.percent, q.advancedMs
	if q.hasFetchedMore {
		at.Backlog.Fetches.Next = q.offset + 1
	}
	return progress{Position: at, wait: wait{holder: at.Reader}, lowestPercent: q.lowestPercent, skips: q.skips}
}
