package tiering

import (
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// This file decides how a leader keeps a remote log short. It does no I/O.
//
// The timer makes a small remote segment every five minutes. Small ones are merged until they are large. A segment that
// will not be merged again is final, and final ones move into manifests.

const (
	// minMerged is the least number of segments in a merge whose result is still small.
	minMerged = 8
	// minFolded is how many final segments move into a manifest together, while the remote log is short.
	minFolded = 8
	// shortLength is the length up to which a remote log counts as short. 10,000 of them take 5 MB in a snapshot.
	shortLength = 12
	// maxSegmentsAtTop is the number of segments above which all move into manifests, whether they are final or not.
	maxSegmentsAtTop = 64
	// maxRoots is the number of entries up to the last manifest above which they get a common manifest. Only repairs
	// make so many.
	maxRoots = 8
	// maxMerges bounds the merges of one rewrite.
	maxMerges = 16

	// maxMergedAge bounds how long a merge delays the expiry of a segment. It is the default of segment.ms.
	maxMergedAge = 7 * 24 * time.Hour
	// maxMergedBackupSize is small, so that a change of a busy compacted partition is uploaded only once.
	maxMergedBackupSize = 128 << 10
)

// mergeLimits bound a merged segment. A segment of half the size is large.
type mergeLimits struct {
	size, ageMs int64
	unreadable  []metadata.OffsetRange // a segment with one of these offsets is not merged
}

// mergeLimitsOf returns limits under which retention keeps at most an eighth too much, because it deletes only whole
// segments.
func mergeLimitsOf(cfg *log.Config, remote *metadata.RemoteLog) mergeLimits {
	if !cfg.RemoteStorage {
		return mergeLimits{size: maxMergedBackupSize, ageMs: math.MaxInt64}
	}
	limits := mergeLimits{size: maxObjectSize, ageMs: maxMergedAge.Milliseconds(), unreadable: slices.Concat(remote.Lost, remote.Accepted)}
	if cfg.RetentionSize >= 0 {
		limits.size = min(limits.size, cfg.RetentionSize/8)
	}
	if cfg.RetentionAge >= 0 {
		limits.ageMs = min(limits.ageMs, cfg.RetentionAge.Milliseconds()/8)
	}
	return limits
}

// staysAlone reports whether a segment is final as it is: it is large, or has offsets that cannot be read.
func (l mergeLimits) staysAlone(o *metadata.RemoteObject) bool {
	return o.Size >= l.size/2 || overlapsAny(o, l.unreadable)
}

// firstRun returns how many of the first segments fit into one. The run is open if later segments may still join it.
// A run ends before a gap, before a segment that stays alone or would make it span too much time, and with the segment
// that makes it large.
func (l mergeLimits) firstRun(segments []*metadata.RemoteObject) (count int, isOpen bool) {
	size := int64(0)
	for i, o := range segments {
		// Retention drops segments in their order, so a later one with older timestamps delays nothing.
		delaysExpiry := o.NewestMs-segments[0].OldestMs > l.ageMs
		staysAlone := l.staysAlone(o)
		followsGap := i > 0 && o.BaseOffset != segments[i-1].EndOffset
		cannotJoin := staysAlone || followsGap || delaysExpiry
		if i > 0 && cannotJoin {
			return i, false
		}
		size += o.Size
		if staysAlone || size >= l.size/2 {
			return i + 1, false
		}
	}
	return len(segments), true
}

// countToMergeNow returns how many of the newest segments of an open run are merged now. The oldest of them must at least
// double, so a batch is uploaded a logarithmic number of times. Nothing is merged whose run will be closed soon anyway.
func (l mergeLimits) countToMergeNow(run []*metadata.RemoteObject) (count int) {
	var newer int64
	for n := 1; n <= len(run); n++ {
		size := run[len(run)-n].Size
		isWorthMerging := n >= minMerged && size <= newer
		staysSmall := size+newer < l.size/4
		if isWorthMerging && staysSmall {
			count = n
		}
		newer += size
	}
	return count
}

// rewritePlan says what becomes of the entries of a remote log.
// A plan has the same offsets before and after. It changes only how many objects and entries hold them.
type rewritePlan struct {
	roots []*metadata.RemoteObject // up to the last manifest
	// groups has the segments after the roots. Each group becomes one segment.
	groups [][]*metadata.RemoteObject
	folded int // so many of the first groups then move into a manifest
}

// planRewrite plans the next rewrite of the entries of a remote log. The roots and the groups together are those
// entries, in their order. Segments before the last manifest, as a repair leaves them, count as roots and are not
// merged.
func planRewrite(objects []*metadata.RemoteObject, limits mergeLimits) rewritePlan {
	firstSegment := len(objects)
	for firstSegment > 0 && !objects[firstSegment-1].IsManifest() {
		firstSegment--
	}
	plan, rest := rewritePlan{roots: objects[:firstSegment]}, objects[firstSegment:]

	// Each closed run becomes a final segment.
	merges, newest := 0, 0
	for len(rest) > 0 && merges < maxMerges {
		count, isOpen := limits.firstRun(rest)
		if isOpen {
			newest = limits.countToMergeNow(rest)
			break
		}
		if count > 1 {
			merges++
		}
		plan.groups = append(plan.groups, rest[:count])
		rest = rest[count:]
	}
	// The groups so far are final. Each of the remaining segments is a group of its own, but for the newest of an open
	// run.
	final := len(plan.groups)
	plan.groups = slices.AppendSeq(plan.groups, slices.Chunk(rest[:len(rest)-newest], 1))
	if newest > 0 {
		plan.groups = append(plan.groups, rest[len(rest)-newest:])
	}

	switch {
	// The bound on the metadata comes first, although a segment in a manifest is never merged again.
	case len(plan.groups)-final > maxSegmentsAtTop:
		plan.folded = len(plan.groups)
	case final >= minFolded, len(plan.roots)+len(plan.groups) > shortLength:
		plan.folded = final
	}
	return plan
}

// isEmpty reports whether the plan leaves the remote log as it is.
func (p rewritePlan) isEmpty() bool {
	isMerge := func(group []*metadata.RemoteObject) bool { return len(group) > 1 }
	return p.folded == 0 && len(p.roots) <= maxRoots && !slices.ContainsFunc(p.groups, isMerge)
}

// replaceRange returns objects with patch in the place of their offsets. An object that reaches beyond the patch is
// cut, so no manifest has to be written.
// The patch must have no gap in which objects has an entry, because all from its first offset to its last is replaced.
func replaceRange(objects, patch []*metadata.RemoteObject) []*metadata.RemoteObject {
	if len(patch) == 0 {
		return objects
	}
	from, to := patch[0].BaseOffset, patch[len(patch)-1].EndOffset
	return slices.Concat(sliceObjects(objects, 0, from), patch, sliceObjects(objects, to, math.MaxInt64))
}

// sliceObjects returns the parts of objects from one offset to below another.
func sliceObjects(objects []*metadata.RemoteObject, from, to int64) (parts []*metadata.RemoteObject) {
	for _, o := range objects {
		if part := o.Cut(from, to); part != nil {
			parts = append(parts, part)
		}
	}
	return parts
}

// changeTo returns the change that gives a remote log the entries next. It names only the entries that differ, so
// uploads and retention may go on until it is committed.
// Entries are compared as pointers, so next must share those that it keeps with the remote log.
func (p ledPartition) changeTo(remote *metadata.RemoteLog, next []*metadata.RemoteObject) metadata.RemoteLogChange {
	old := remote.Objects
	for len(old) > 0 && len(next) > 0 && old[0] == next[0] {
		old, next = old[1:], next[1:]
	}
	for len(old) > 0 && len(next) > 0 && old[len(old)-1] == next[len(next)-1] {
		old, next = old[:len(old)-1], next[:len(next)-1]
	}
	change := p.newChange(remote, metadata.RemoteLogRecord{Objects: next})
	for _, o := range old {
		change.Replaces = append(change.Replaces, o.ID)
	}
	return change
}
