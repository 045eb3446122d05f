package mirror

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/overlay"
)

// plantedBug replaces a text in a file.
type plantedBug struct {
	name, file, text, replacement string
	test                          string // that must fail; the simulation if it is empty
}

const (
	switchFile   = "../../client/mirrorctl/switch.go"
	failbackFile = "../../client/mirrorctl/failback.go"
)

var plantedBugs = []plantedBug{
	{"copy: the last batch is not compared", "copier.go", "!isSameBatch(&ours, &theirs)", "false", ""},
	{"copy: an empty response counts as a match", "copier.go",
		"if !ok {\n\t\treturn 0, false, err", "if !ok {\nreturn 0, true, err", ""},
	{"copy: a gap hides a lost record", "copier.go", "err = checkLastRecord(l, source)", "", ""},
	{"copy: a hole is not reported", "copier.go", "c.lastHole = hole{from, to}", "", ""},
	{"copy: a hole removes the records before", "copier.go", "l.LatestEpoch() < 0 && start != end", "start > end", ""},
	{"copy: the log start stays", "copier.go", "return l.raiseStart(start)", "return nil", ""},
	{"copy: tombstones are missed", "copier.go", "err = errStaleKeys", "", ""},
	{"copy: any response counts as caught up", "copier.go", "end >= c.sourceEnd", "true", ""},

	{"failover: a group finds its records deleted", "copier.go", "now.offsetsReadMs <= c.nextStartMs", "false", ""},
	{"failover: offsets have not waited for a hole", "copier.go",
		"now.beforeSkip()\n\t\tif err := l.fillHole", "if err := l.fillHole", ""},
	{"failover: offsets have not waited for a gap", "copier.go", "now.beforeSkip()\n\t\t\tisLate", "isLate", ""},
	{"failover: offsets do not wait", "hold.go", "return stable[tp] >= end", "return stable[tp] >= 0",
		"TestOffsetsWaitForTheResults"},
	{"failover: offsets do not wait for markers", "hold.go", "asked, readCommitted)", "asked, readUncommitted)",
		"TestOffsetsPositionsAndLogStartWaitForATransaction"},
	{"failover: skips are not looked at", "hold.go", "if topics[skip.Topic] &&", "if false && topics[skip.Topic] &&",
		"TestOffsetsWaitForTheResultsOfPurgedRecords"},
	{"failover: changelogs do not wait", "selection.go", "return changelogsRank", "return resultsRank",
		"TestChangelogsWaitForResultsAndPositionsForChangelogs"},
	{"failover: a lowered offset keeps its metadata", "groups.go", `min(o.offset, end), ""`, "min(o.offset, end), o.metadata",
		"TestLoweredOffsetLosesItsMetadata"},
	{"failover: offsets are not lowered", "steps.go", "return now.BelongsTo(s.name) &&", "return !now.BelongsTo(s.name) &&",
		"TestInterruptedFailoverAbortsTransactionsAndLowersOffsets"},
	{"promote: a second run does not copy", switchFile, "err != nil || len(names) == 0", "err != nil || len(names) >= 0",
		"TestSecondPromotionCopiesWhatIsNew"},

	{"undo: the markers of the failover stay", "truncation.go", "min(common, theirEnd, ourEnd)", "min(common, theirEnd)", ""},
	{"undo: own epochs are compared", "truncation.go", "l.LatestEpoch() <= sourceEpoch", "true", ""},
	{"undo: deleted records are not copied again", "truncation.go", "common <= start && wasWritable", "false && wasWritable", ""},
	{"undo: writes need no file", "truncation.go", "\tif common < end {", "\tif false {", ""},
	{"undo: the command saves nothing", failbackFile, "!isToSave || w.saved[key]", "isToSave || w.saved[key]",
		"TestRehearsalIsSavedAndUndone"},

	{"failback: the lost tail stays", "truncation.go", "min(common, theirEnd, ourEnd)", "min(common, ourEnd)", ""},
	{"failback: a compacted log is truncated", "truncation.go", "rules.isCompacted && common", "false && common", ""},
	{"failback: both sites become copies", "steps.go", "theirs.SourceCluster == s.image.ClusterID()", "false",
		"TestUndoIsRejectedWhileTheSourceFollows"},
	{"failback: a transaction loses its marker", "steps.go", "p.topic.Mirror.State == metadata.MirrorDraining &&", "false &&",
		"TestInterruptedUndoAbortsNoCommittedTransaction"},
	{"failback: a command outlives its state", "../../client/mirrorctl/client.go", "command.Command = *c.command", "",
		"TestWaitingUndoDoesNotTakeALaterFailoverBack"},
}

// plant returns the file with the bug in it, by its path.
func (b plantedBug) plant(t *testing.T) map[string]string {
	sources := map[string]string{}
	overlay.Patch(t, sources, b.file, b.text, b.replacement)
	return sources
}

// The bugs are planted by text, and only in a long test. This test notices a change of that text at once.
func TestPlantedBugsHaveTheirPlaces(t *testing.T) {
	for _, bug := range plantedBugs {
		t.Run(bug.name, func(t *testing.T) { bug.plant(t) })
	}
}
