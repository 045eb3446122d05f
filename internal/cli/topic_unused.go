package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

const unusedDetail = `--unused lists a topic only if the brokers know its use for the whole time. The exit code is 1 if a topic cannot be
judged because a broker has not reported. Names that begin with _, such as _schemas, need --internal. A consumer that
waits for records counts as a use.`

// unusedTopics has the topics for which no broker has reported a use since a time.
type unusedTopics struct {
	Unused []ops.TopicUse `json:"unused"`
	// Unknown may have been used: the brokers have not known them for long enough, or one has not reported.
	Unknown []ops.TopicUse `json:"unknown"`

	unreported int       // those of Unknown that lack a report
	knownSince time.Time // for all others of Unknown
}

func findUnusedTopics(uses []ops.TopicUse, since time.Time, withInternal bool) unusedTopics {
	found := unusedTopics{Unused: []ops.TopicUse{}, Unknown: []ops.TopicUse{}}
	for _, use := range uses {
		switch {
		case strings.HasPrefix(use.Name, "_") && !withInternal:
		case !use.LastUsed.Before(since):
		case use.KnownSince.IsZero():
			found.Unknown = append(found.Unknown, use)
			found.unreported++
		case use.KnownSince.After(since):
			found.Unknown = append(found.Unknown, use)
			if use.KnownSince.After(found.knownSince) {
				found.knownSince = use.KnownSince
			}
		default:
			found.Unused = append(found.Unused, use)
		}
	}
	return found
}

func (e *env) listUnusedTopics(duration string, withInternal bool) error {
	now := time.Now()
	since, err := ops.ParseMoment("-"+duration, now)
	if err != nil || !since.Before(now) || since.Unix() <= 0 {
		return cmdline.Usagef("--unused needs a duration such as 30d or 12h, not %q", duration)
	}
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		uses, unreported, err := a.TopicUses(ctx)
		if err != nil {
			return err
		}
		found := findUnusedTopics(uses, since, withInternal)
		if err := e.show(found, found.writeTo); err != nil {
			return err
		}
		if young := len(found.Unknown) - found.unreported; young > 0 && e.output != "json" {
			fmt.Fprintf(e.Stderr, "Not listed: %s without traffic since %s, but not known for all of the last %s.\n",
				ops.FormatCount(young, "topic"), found.knownSince.Format(time.RFC3339), duration)
		}
		if found.unreported == 0 {
			return nil
		}
		reason := "a broker with a replica is offline, or its metadata is behind"
		if err := unreported.Err(); err != nil {
			reason = incident.Reason(err) // a wrapped error would be explained as one of the bootstrap server
		}
		return fmt.Errorf("cannot judge %s: %s", ops.FormatCount(found.unreported, "topic"), reason)
	})
}

func (u unusedTopics) writeTo(w io.Writer) {
	t := newTable("NAME", "LAST USED", "KNOWN SINCE")
	for _, use := range u.Unused {
		last := "-"
		if !use.LastUsed.IsZero() {
			last = use.LastUsed.Format(time.RFC3339)
		}
		t.addRow(use.Name, last, use.KnownSince.Format(time.RFC3339))
	}
	t.writeTo(w)
}
