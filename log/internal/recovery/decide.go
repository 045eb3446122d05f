package recovery

// Exit is how the last process that used a log has ended. It says how much of the log a start trusts without a check.
type Exit int8

// The ways in which a process ends.
const (
	Clean      Exit = iota // everything was synced
	Killed                 // the page cache is intact, so all is there that the log's progress note covers
	PowerCut               // the page cache is lost: any part above the last sync may be missing, also before intact batches and segments
	FailedSync             // the page cache may differ from the disk in the same way, and what lies above the recovery point is written again
	exitCount
)

// mayLackWrites reports whether writes that had succeeded may be gone.
func (e Exit) mayLackWrites() bool { return e >= PowerCut }

// findingKind is what a start has found at one place of a log, mostly where the intact batches of a segment end.
type findingKind int8

const (
	completeSegment findingKind = iota // the segment has all its offsets, and nothing behind them
	surplusBytes                       // bad bytes follow all offsets that the segment is known to have had
	badBatch                           // bad bytes, behind which the log may go on
	badLastBatch                       // bad bytes end the log below the offset that it is known to have reached
	shortLog                           // the log ends below that offset without bad bytes

	// A segment ends below the base offset of the next one; see expected.go.
	allowedGap          // compaction or another program may have left the gap
	forbiddenGap        // the log had batches there
	gapOfTruncation     // it had, but a truncation may have been removing them
	gapWithAborts       // compaction may have left the gap, but the checkpoint has a segment with aborts in it
	emptyForeignSegment // the segment is empty and not compacted, and no checkpoint of ours says which gaps are allowed

	// A segment has no .log file, although its index, the inventory or the leader epochs show that it existed.
	missingSegment   // nothing explains that
	segmentInTransit // a roll, retention or compaction may have been creating or removing it

	findingCount
)

// finding is all that decides about one place of a log, apart from the exit.
type finding struct {
	kind findingKind
	// isUnsynced says that the place is known to lie above the log's last sync. It is false if a file that may have shown a sync is lost, and for
	// offsets that are listed as damaged already.
	isUnsynced bool
}

// verdict is what a finding means.
type verdict int8

const (
	// harmless: no record is affected.
	harmless verdict = iota + 1
	// torn: no acknowledgement relies on the place. The start cuts the log off there, with all later segments, and keeps the bytes in .cut
	// files. Of surplusBytes, only those bytes go.
	torn
	// damaged: the disk has changed batches. They and all that follows stay in place, and their offsets become a hole: readers wait there, and a
	// repair can fill it. If the hole ends the log, a new segment begins behind it, so that no offset is given out twice.
	damaged
	// lost is like damaged, for batches that have left no bytes.
	lost
)

// verdicts has a row for each kind of finding, and a column for each exit. The four columns stand twice: first for a place that may have been
// synced, then for one that was not. To change what a start does, change a cell. docs/internals/disk-format.md is checked against this table.
var verdicts = [findingCount][2][exitCount]verdict{
	//                    may be synced: clean, killed, power cut, failed sync; not synced: the same four
	completeSegment:     {{harmless, harmless, harmless, harmless}, {harmless, harmless, harmless, harmless}},
	surplusBytes:        {{torn, torn, torn, torn}, {torn, torn, torn, torn}},
	badBatch:            {{damaged, damaged, damaged, damaged}, {damaged, damaged, torn, torn}},
	badLastBatch:        {{damaged, damaged, damaged, damaged}, {damaged, damaged, damaged, damaged}},
	shortLog:            {{lost, lost, lost, lost}, {lost, lost, lost, lost}},
	allowedGap:          {{harmless, harmless, harmless, harmless}, {harmless, harmless, harmless, harmless}},
	forbiddenGap:        {{lost, lost, lost, lost}, {lost, lost, torn, torn}},
	gapOfTruncation:     {{lost, harmless, lost, lost}, {lost, harmless, torn, torn}},
	gapWithAborts:       {{lost, harmless, harmless, harmless}, {lost, harmless, harmless, harmless}},
	emptyForeignSegment: {{harmless, harmless, lost, lost}, {harmless, harmless, torn, torn}},
	missingSegment:      {{lost, lost, lost, lost}, {lost, lost, lost, lost}},
	segmentInTransit:    {{lost, harmless, harmless, harmless}, {lost, harmless, harmless, harmless}},
}

// decide says what a finding means after an exit. Nothing else tells a torn write from a loss; the scan only says where the batches end.
func decide(exit Exit, f finding) verdict {
	if f.isUnsynced {
		return verdicts[f.kind][1][exit]
	}
	return verdicts[f.kind][0][exit]
}

// segmentEnding describes the place at which the intact batches of a segment end.
type segmentEnding struct {
	next   int64 // the offset after the last intact batch
	limit  int64 // where the next segment begins; for the last segment, the offset that the log is known to have reached
	isLast bool
	isBad  bool        // bad bytes follow
	gap    findingKind // what the offsets from next to limit are if no bad bytes follow, and this is not the last segment
}

func (e segmentEnding) kind() findingKind {
	switch {
	case e.next >= e.limit && e.isBad:
		return surplusBytes
	case e.next >= e.limit:
		return completeSegment
	case e.isLast && e.isBad:
		return badLastBatch
	case e.isLast:
		return shortLog
	case e.isBad:
		return badBatch
	}
	return e.gap
}
