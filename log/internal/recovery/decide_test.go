package recovery

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

var (
	verdictNames = map[verdict]string{harmless: "harmless", torn: "torn", damaged: "damaged", lost: "lost"}
	findingTexts = [findingCount]string{
		completeSegment:     "a segment with all its offsets",
		surplusBytes:        "bad bytes behind all offsets that a segment is known to have had",
		badBatch:            "a bad batch, behind which the log may go on",
		badLastBatch:        "a bad last batch, below the log's known end",
		shortLog:            "a log that ends below its known end",
		allowedGap:          "a gap between segments that compaction or another program may have left",
		forbiddenGap:        "a short or missing segment where the log had batches",
		gapOfTruncation:     "the same, where a truncation may have been at work",
		gapWithAborts:       "a gap in a compacted part, in which the checkpoint has a segment with aborts",
		emptyForeignSegment: "an empty segment above another program's recovery point, in a log that is not compacted",
		missingSegment:      "that a segment has existed whose file is missing",
		segmentInTransit:    "the same, where a roll, retention or compaction may have been at work",
	}
)

func TestEachExitAndFindingHasAVerdict(t *testing.T) {
	for exit := range exitCount {
		for kind := range findingCount {
			maybeSynced, unsynced := decide(exit, finding{kind: kind}), decide(exit, finding{kind: kind, isUnsynced: true})
			var fault string
			switch {
			case verdictNames[maybeSynced] == "" || verdictNames[unsynced] == "" || findingTexts[kind] == "":
				fault = "the table has no verdict, or the manual no text"
			case kind != surplusBytes && maybeSynced == torn:
				fault = "offsets that may have been acknowledged are cut off"
			case kind != surplusBytes && unsynced == torn && !exit.mayLackWrites():
				fault = "offsets are cut off although the page cache was not lost"
			case (maybeSynced == harmless) != (unsynced == harmless):
				fault = "whether records are missing depends on their sync"
			case maybeSynced != decide(PowerCut, finding{kind: kind}) && exit == FailedSync:
				fault = "a failed sync is trusted more or less than a power cut"
			default:
				continue
			}
			t.Errorf("exit %d, %s: %s", exit, findingTexts[kind], fault)
		}
	}
}

func TestEndingOfASegment(t *testing.T) {
	for name, tt := range map[string]struct {
		segmentEnding
		isUnsynced bool
		want       verdict
	}{
		"torn last batch":            {segmentEnding{next: 5, limit: 5, isLast: true, isBad: true}, true, torn},
		"synced last batch":          {segmentEnding{next: 5, limit: 6, isLast: true, isBad: true}, false, damaged},
		"noted end is missing":       {segmentEnding{next: 5, limit: 6, isLast: true}, false, lost},
		"gap of compaction":          {segmentEnding{next: 5, limit: 9, gap: allowedGap}, true, harmless},
		"unsynced segment is short":  {segmentEnding{next: 5, limit: 9, gap: forbiddenGap}, true, torn},
		"unsynced segment is torn":   {segmentEnding{next: 5, limit: 9, isBad: true, gap: allowedGap}, true, torn},
		"synced segment is short":    {segmentEnding{next: 5, limit: 9, gap: forbiddenGap}, false, lost},
		"bytes behind a full extent": {segmentEnding{next: 9, limit: 9, isBad: true}, true, torn},
		"full segment":               {segmentEnding{next: 9, limit: 9, gap: forbiddenGap}, false, harmless},
	} {
		if got := decide(PowerCut, finding{kind: tt.kind(), isUnsynced: tt.isUnsynced}); got != tt.want {
			t.Errorf("%s: %s, want %s", name, verdictNames[got], verdictNames[tt.want])
		}
	}
}

func TestManualHasTheVerdicts(t *testing.T) {
	table := "| the start finds | clean stop | kill | power cut | failed sync |\n|---|---|---|---|---|\n"
	for kind := range findingCount {
		table += "| " + findingTexts[kind] + " |"
		for exit := range exitCount {
			cell := verdictNames[decide(exit, finding{kind: kind})]
			if unsynced := verdictNames[decide(exit, finding{kind: kind, isUnsynced: true})]; unsynced != cell {
				cell += "; " + unsynced
			}
			table += fmt.Sprintf(" %s |", cell)
		}
		table += "\n"
	}
	page, err := os.ReadFile("../../../docs/internals/disk-format.md")
	if err != nil || !strings.Contains(string(page), "\n\n"+table+"\n") {
		t.Errorf("disk-format.md lacks this table (%v):\n%s", err, table)
	}
}
