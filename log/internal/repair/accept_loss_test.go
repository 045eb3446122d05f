package repair

import (
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

func TestOutcomeOfAnInterruptedTransaction(t *testing.T) {
	lost := segment.OffsetRange{From: 10, To: 20}
	for name, c := range map[string]struct {
		sequel    txnSequel
		abortedAt int64
		doubts    lossDoubts
		want      string
	}{
		"its abort is lost":                       {meetsCommit, 19, lossDoubts{}, Aborted},
		"an index that has it is believed":        {staysOpen, 10, lossDoubts{index: true, producers: true}, Aborted},
		"it is aborted after the loss":            {meetsAbort, 20, lossDoubts{}, ""},
		"it was aborted in an earlier loss":       {endsWithoutSign, 9, lossDoubts{}, ""},
		"a later commit covers it":                {meetsCommit, -1, lossDoubts{producers: true}, ""},
		"a later abort would cover it":            {meetsAbort, -1, lossDoubts{}, Committed},
		"its producer has not come back":          {endsWithoutSign, -1, lossDoubts{producers: true}, Committed},
		"it is still open":                        {staysOpen, -1, lossDoubts{}, ""},
		"a start may have missed its marker":      {staysOpen, -1, lossDoubts{producers: true}, UnknownOutcome},
		"the index may lack it, before a commit":  {meetsCommit, -1, lossDoubts{index: true}, UnknownOutcome},
		"the index may lack it, and it has ended": {endsWithoutSign, -1, lossDoubts{index: true}, UnknownOutcome},
	} {
		if got := outcomeOf(c.sequel, c.abortedAt, lost, c.doubts); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
