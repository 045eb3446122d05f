package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// maxDroppedRows limits a list of dropped records as text. JSON has all.
const maxDroppedRows = 100

// WriteDropped writes a line with the sum of dropped records, such as "TITLE 3 offsets in 1 partition:", and their table.
// It writes nothing if there are none.
func WriteDropped(w io.Writer, title string, dropped []ops.Dropped) {
	if len(dropped) == 0 {
		return
	}
	fmt.Fprintf(w, "%s %s:\n", title, ops.SummarizeDropped(dropped, time.Now()))
	shown := min(len(dropped), maxDroppedRows)
	droppedTable(dropped[:shown]).writeTo(w)
	if rest := dropped[shown:]; len(rest) > 0 {
		fmt.Fprintln(w, "and", ops.SummarizeDropped(rest, time.Now()))
	}
}

func writeRetentionLoss(w io.Writer, loss ops.RetentionLoss) {
	WriteDropped(w, "the change drops", loss.Dropped)
	WriteDropped(w, "compaction can then remove records among", loss.Compacted)
}

// dropsRecords is the needsExecute of a command that changes settings.
const dropsRecords = "if the change drops records"

// executeSettings is executePlan for a plan that drops the records of loss, which it shows first. With -o json it shows them
// only if it stops for a confirmation; otherwise they are part of the caller's result.
func (a *admin) executeSettings(p *ops.Plan, loss ops.RetentionLoss) (ops.Results, error) {
	e := a.env
	if loss.IsEmpty() {
		return a.executePlan(p)
	}
	if e.output != "json" || (!e.execute && !e.validateOnly) {
		if err := e.show(loss, func(w io.Writer) { writeRetentionLoss(w, loss) }); err != nil {
			return nil, err
		}
	}
	return a.executePlan(p, ops.WarnDropsRecords)
}
