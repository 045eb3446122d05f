package cli

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/backup"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// retentionDetail is the help text about retention, for restore and copy.
const retentionDetail = `Records keep their timestamps, and a new topic gets the retention that it had in the source. If the target would delete
records at once or replace their timestamps, nothing is written; see --retention and --accept-loss.`

// addRetentionFlags adds the flags of restore and copy for records that the target would not keep.
func addRetentionFlags(f *cmdline.FlagSet, o *backup.RetentionOptions) {
	f.Add("retention", 0, "DURATION|forever", "new topics keep records at least this long, such as 90d; forever also lifts retention.bytes",
		func(s string) (err error) {
			o.MinMs, err = parseRetention(s)
			return err
		})
	f.Bool(&o.AcceptLoss, "accept-loss", 0, "also write records that the target deletes at once, or whose timestamps it replaces")
}

// parseRetention takes "forever", and the values of retention.ms apart from 0.
func parseRetention(text string) (int64, error) {
	if text == "forever" {
		return backup.Forever, nil
	}
	number, err := ops.ConvertToSettingUnit("retention.ms", text)
	if err != nil {
		return 0, err
	}
	ms, err := strconv.ParseInt(number, 10, 64)
	if err != nil || (ms <= 0 && ms != backup.Forever) {
		return 0, errors.New("it must be a duration such as 90d, or forever")
	}
	return ms, nil
}

// writeRetention prints a line for each new topic that gets settings which it did not have in the source.
func writeRetention(w io.Writer, topics []backup.TopicReport) {
	for _, t := range topics {
		var settings []string
		for _, key := range slices.Sorted(maps.Keys(t.Retention)) {
			settings = append(settings, key+"="+t.Retention[key])
		}
		if len(settings) > 0 {
			fmt.Fprintln(w, session.EscapeControls("retention of "+t.Topic+": "+strings.Join(settings, ", ")))
		}
	}
}
