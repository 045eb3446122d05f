package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// recordsUndeletion is the result of `topic undelete` for a topic that exists.
type recordsUndeletion struct {
	Topic string `json:"topic"`
	adminapi.RecordsUndeletePlan
	Executed bool `json:"executed"`

	sinceMs int64
}

func (o *undeleteFlags) planRecords(ctx context.Context, a *admin, names []string, patterns []topicPattern) (all []undeletion, _ error) {
	since, err := ops.ParseMoment(o.since, time.Now())
	if err != nil {
		return nil, err
	}
	var m kadm.Metadata
	if len(patterns) > 0 {
		if m, err = a.TopicMetadata(ctx); err != nil {
			return nil, err
		}
	}
	names, unmatched := selectTopics(names, patterns, m.Topics.Names())
	if len(unmatched) > 0 {
		return nil, &session.Failure{What: "nothing was changed", Why: "no topic matches " + strings.Join(unmatched, ", ")}
	}
	for _, name := range names {
		u := &recordsUndeletion{Topic: name, sinceMs: since.UnixMilli()}
		if err := u.call(a, true); err != nil {
			return nil, err
		}
		all = append(all, u)
	}
	return all, nil
}

func (u *recordsUndeletion) call(a *admin, validateOnly bool) error {
	ctx, cancel := a.stepContext()
	defer cancel()
	plan, err := a.UndeleteRecords(ctx, adminapi.RecordsUndelete{Topic: u.Topic, SinceMs: u.sinceMs, ValidateOnly: validateOnly})
	if err == nil {
		u.RecordsUndeletePlan, u.Executed = plan, !validateOnly
	}
	return err
}

func (u *recordsUndeletion) hasWork() bool          { return len(u.Ranges) > 0 }
func (u *recordsUndeletion) execute(a *admin) error { return u.call(a, false) }

func (u *recordsUndeletion) obstacle(bool) error {
	if len(u.Settings) == 0 {
		return nil
	}
	var settings suggest.Options
	for _, key := range slices.Sorted(maps.Keys(u.Settings)) {
		settings = append(settings, "-c", key+"="+u.Settings[key])
	}
	return &session.Failure{What: "cannot undelete records of topic " + u.Topic, Why: "its retention would drop them again",
		Advice: "Choose a later --since, or raise the retention first, for example with " +
			suggest.Command("barnabas topic alter %s %s", u.Topic, settings).String() + "."}
}

func (u *recordsUndeletion) writeTo(w io.Writer) {
	if len(u.Ranges) == 0 {
		printLine(w, "the object store has no dropped records of %s", u.Topic)
		return
	}
	printLine(w, "topic %s", u.Topic)
	t := newTable(">PARTITION", ">START", ">NEW START", ">OFFSETS", ">MISSING", ">SIZE", "OLDEST")
	for _, r := range u.Ranges {
		t.addRow(formatNumber(r.Partition), formatNumber(r.To), formatNumber(r.From), formatNumber(r.To-r.From-r.Missing), formatNumber(r.Missing),
			formatSize(r.Bytes), formatTimestamp(r.OldestMs))
	}
	t.writeTo(w)
	fmt.Fprintln(w)
	if slices.ContainsFunc(u.Ranges, func(r adminapi.UndeletedRange) bool { return r.Missing > 0 }) {
		fmt.Fprintln(w, "The missing offsets are in no checkpoint, or their objects are gone. Consumers pass over them.")
	}
	fmt.Fprintln(w, "Groups keep their offsets.")
	if u.Executed {
		printLine(w, "undeleted records of topic %s", u.Topic)
	}
}
