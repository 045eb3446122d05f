package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxDroppedRows limits a list of dropped records as text. JSON has all.
const maxDroppedRows = 100

// WriteDropped writes a line with the sum of dropped records, such as "TITLE 3 offsets in 1 partition:", and their table.
// It writes nothing if there are none.
func WriteDropped(w io.Writer, title string, dropped []ops.Dropped) error {
	if len(dropped) == 0 {
		return nil
	}
	fmt.Fprintf(w, "%s %s:\n", title, ops.SummarizeDropped(dropped, time.Now()))
	shown := min(len(dropped), maxDroppedRows)
	err := droppedTable(dropped[:shown]).writeTo(w)
	if rest := dropped[shown:]; len(rest) > 0 {
		fmt.Fprintln(w, "and", ops.SummarizeDropped(rest, time.Now()))
	}
	return err
}

func writeRetentionLoss(w io.Writer, loss ops.RetentionLoss) error {
	if err := WriteDropped(w, "the change drops", loss.Dropped); err != nil {
		return err
	}
	return WriteDropped(w, "compaction can then remove records among", loss.Compacted)
}

// confirmRetentionLoss comes before a change of settings. It shows the records that the change drops, and fails if there
// may be any and --execute is missing. If it succeeds with -o json, the caller has to show its result.
func (a *admin) confirmRetentionLoss(ctx context.Context, kind kmsg.ConfigResourceType, names []string,
	changes []ops.ConfigChange) (ops.RetentionLoss, error) {
	var edits []ops.ConfigEdit
	for _, name := range names {
		edits = append(edits, ops.ConfigEdit{Kind: kind, Name: name, Changes: changes})
	}
	e := a.env
	looking, cancel := context.WithTimeout(ctx, e.Timeout*3/4) // the rest is for the change
	defer cancel()
	loss, unknown := a.FindRetentionLoss(looking, edits)
	if unknown == nil && loss.IsEmpty() {
		return loss, nil
	}
	if !e.execute && !e.validateOnly {
		// --execute would not help with a change that the cluster rejects.
		if _, err := a.AlterConfigs(ctx, kind, names, changes, true); err != nil {
			return loss, err
		}
		if unknown != nil {
			return loss, &session.Failure{What: "nothing was changed", Why: "the change may drop records: " + unknown.Error(),
				Advice: "Add --execute to apply it without this check."}
		}
		if err := e.show(loss, func(w io.Writer) error { return writeRetentionLoss(w, loss) }); err != nil {
			return loss, err
		}
		return loss, &session.Failure{What: "nothing was changed", Why: "the change drops records", Advice: "Add --execute to apply."}
	}
	if unknown != nil {
		fmt.Fprintln(e.Stderr, "barnabas: warning: the change may drop records:", session.EscapeControls(unknown.Error()))
	}
	if e.output == "json" {
		return loss, nil
	}
	return loss, writeRetentionLoss(e.Stdout, loss)
}
