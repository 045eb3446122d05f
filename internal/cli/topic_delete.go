package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kerr"
)

func topicDeleteCommand() *command {
	var d topicDeletion
	var regex, purge bool
	return &command{
		name: "delete", args: "TOPIC...", minArgs: 1, maxArgs: -1, summary: "Delete topics and all their records",
		detail: `
Each TOPIC is a name or a pattern such as 'test-*'. The command needs --execute with a pattern, if clients are using a
topic, or if a topic has records that cannot come back. A name that begins with an underscore needs a pattern that begins
with one. Internal topics and _schemas must be named in full. 'barnabas topic undelete' brings a topic back for a while.
--purge ends that: it takes only deleted topics, and needs --execute, and Describe and Alter on the cluster.`,
		complete: []string{"topic"},
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&d.ifExists, "if-exists", 0, "no error if a topic does not exist, or a pattern matches none")
			f.Bool(&regex, "regex", 'r', "each TOPIC is a regular expression for whole names")
			f.Bool(&purge, "purge", 0, "delete the files, objects and keys of deleted topics at once")
			f.Bool(&d.execute, "execute", 'x', "make the change; needed with a pattern, a topic in use, records that cannot come back, --purge or a protected profile")
		},
		run: func(e *env, args []string) error {
			names, patterns, err := parseTopicPatterns(args, regex)
			if err == nil && !d.execute && !purge && len(patterns) == 0 {
				err = e.CheckUnprotected()
			}
			if err != nil {
				return err
			}
			e.execute = d.execute
			if d.ifExists {
				e.allowedError = kerr.UnknownTopicOrPartition
			}
			return e.withQueuingAdmin(func(ctx context.Context, a *admin) error {
				if purge {
					return d.purge(ctx, a, names, patterns)
				}
				return d.run(ctx, a, names, patterns)
			})
		},
	}
}

// topicPattern is an argument that stands for several topics.
type topicPattern struct {
	text    string
	matches func(name string) bool
}

// parseTopicPatterns separates the names among the arguments from the patterns. No name of a topic has a wildcard.
func parseTopicPatterns(args []string, regex bool) (names []string, patterns []topicPattern, err error) {
	for _, arg := range args {
		switch {
		case regex:
			re, err := regexp.Compile(arg)
			if err != nil {
				return nil, nil, cmdline.Usagef("%v", err)
			}
			re.Longest()
			patterns = append(patterns, topicPattern{arg, func(name string) bool { return re.FindString(name) == name }})
		case strings.ContainsAny(arg, "*?["):
			if _, err := path.Match(arg, ""); err != nil {
				return nil, nil, cmdline.Usagef("%q is not a valid pattern", arg)
			}
			patterns = append(patterns, topicPattern{arg, func(name string) bool {
				matches, _ := path.Match(arg, name)
				return matches
			}})
		default:
			names = append(names, arg)
		}
	}
	return names, patterns, nil
}

// matchTopics returns the topics that the patterns select for deletion, and the patterns that select none.
func matchTopics(patterns []topicPattern, topics []string) (matched, unmatched []string) {
	for _, p := range patterns {
		before := len(matched)
		takesUnderscore := strings.HasPrefix(strings.TrimPrefix(p.text, "^"), "_")
		for _, name := range topics {
			needsFullName := metadata.IsInternal(name) || name == metadata.SchemasTopic
			isHidden := strings.HasPrefix(name, "_") && !takesUnderscore
			if !needsFullName && !isHidden && p.matches(name) {
				matched = append(matched, name)
			}
		}
		if len(matched) == before {
			unmatched = append(unmatched, p.text)
		}
	}
	return matched, unmatched
}

// selectTopics returns the names, and the candidates that the patterns match, sorted. It also returns the patterns without a match.
func selectTopics(names []string, patterns []topicPattern, candidates []string) (selected, unmatched []string) {
	matched, unmatched := matchTopics(patterns, candidates)
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(names, matched)))), unmatched
}

// findUsers asks all brokers for the users of topics. It warns of brokers that do not respond.
func findUsers(ctx context.Context, a *admin, names []string) (map[string]ops.TopicUsers, error) {
	m, err := a.BrokerMetadata(ctx)
	if err != nil {
		return nil, session.WrapFailure(err, "cannot list the brokers")
	}
	users, warnings := ops.FindSettledUsers(ctx, a.AsClient(), m.Brokers.NodeIDs(), names)
	a.printPlanWarnings(warnings)
	return users, nil
}

// topicsInUse returns the users of the topics that have any.
func topicsInUse(users map[string]ops.TopicUsers) map[string][]string {
	inUse := map[string][]string{}
	for topic, u := range users {
		if names := u.Names(); len(names) > 0 {
			inUse[topic] = names
		}
	}
	return inUse
}

func printUsers(w io.Writer, users []string) {
	printEach(w, "  in use by ", users)
}

// topicDeletion is one run of `topic delete`.
type topicDeletion struct{ ifExists, execute bool }

func (d topicDeletion) run(ctx context.Context, a *admin, names []string, patterns []topicPattern) error {
	if len(patterns) > 0 {
		m, err := a.TopicMetadata(ctx)
		if err != nil {
			return err
		}
		var unmatched []string
		names, unmatched = selectTopics(names, patterns, m.Topics.Names())
		if !d.execute { // the preview lists only topics that exist
			unmatched = append(unmatched, slices.DeleteFunc(slices.Clone(names), m.Topics.Has)...)
			names = slices.DeleteFunc(names, func(name string) bool { return !m.Topics.Has(name) })
		}
		if len(unmatched) > 0 && !d.ifExists {
			return &session.Failure{What: "nothing was deleted", Why: "no topic matches " + strings.Join(unmatched, ", ")}
		}
	}
	if len(names) == 0 {
		return a.reportDone(map[string][]string{"deleted": {}}, "no topic matches")
	}
	plan, err := ops.PlanTopicDeletion(ctx, a.AsClient(), names)
	if err != nil {
		return err
	}
	if d.execute || (len(patterns) == 0 && !plan.NeedsConfirmation()) {
		return d.delete(a, names, plan)
	}
	users, inUse := plan.Users, topicsInUse(plan.Users)
	err = a.show(map[string]any{"deleted": []string{}, "wouldDelete": names, "inUse": inUse}, func(w io.Writer) {
		for _, name := range names {
			printLine(w, "would delete topic %s", name)
			printUsers(w, inUse[name])
			if u, isKnown := users[name]; isKnown {
				printLine(w, "  it %s", u.Prospect())
			}
		}
	})
	if err == nil && len(patterns) == 0 {
		return a.checkConfirmed(plan.Plan, "nothing was deleted")
	}
	a.printPlanWarnings(withoutKinds(plan.Warnings, ops.WarnTopicInUse))
	fmt.Fprintln(a.Stderr, PreviewNote)
	return err
}

// delete deletes topics, and prints the result for each.
func (d topicDeletion) delete(a *admin, names []string, plan *ops.TopicDeletion) error {
	results, err := a.executePlan(plan.Plan, ops.WarnTopicInUse)
	deleted, users := []string{}, plan.Users
	var lines []string
	ctx, cancel := a.stepContext()
	defer cancel()
	kept, listErr := a.DeletedTopics(ctx, names...)
	byID := map[string]adminapi.DeletedTopic{}
	for _, k := range kept {
		byID[k.ID] = k
	}
	for i, t := range plan.Topics {
		name := t.Name
		if d.ifExists && errors.Is(results[i].Err, kerr.UnknownTopicOrPartition) {
			lines = append(lines, "there is no topic "+name)
		}
		if results[i].Outcome != ops.Done {
			continue
		}
		deleted = append(deleted, name)
		lines = append(lines, "deleted topic "+name)
		u, isKnown := users[name]
		for _, user := range u.Names() {
			lines = append(lines, "  it was in use by "+session.EscapeControls(user))
		}
		if listErr == nil && t.ID != [16]byte{} {
			lines = append(lines, "  "+describeKeeping(byID[ops.FormatTopicID(t.ID)]))
		} else if isKnown { // the list needs more permissions
			lines = append(lines, "  it "+u.Prospect())
		}
	}
	return a.showPartial(map[string]any{"deleted": deleted, "kept": kept, "inUse": topicsInUse(users)}, asLines(lines...), len(lines), err)
}

// describeKeeping says until when a deleted topic can come back. d is zero if it is not kept.
func describeKeeping(d adminapi.DeletedTopic) string {
	_, remote := ops.KeptUntil(d, formatTimestamp)
	remote = textIf(d.IsTiered, "; its remote records are kept until "+remote)
	switch {
	case d.ID == "" || d.IsLost:
		return "it cannot be undeleted"
	case d.Incomplete > 0:
		return "no running broker has the files of " + ops.FormatCount(d.Incomplete, "partition") +
			", so it can come back in full only if a broker that has them returns in time" + remote
	}
	return "it can be undeleted until " + formatTimestamp(d.LocalExpiryMs) + ", unless a disk runs short" + remote
}

// purge is `topic delete --purge`.
func (d topicDeletion) purge(ctx context.Context, a *admin, names []string, patterns []topicPattern) error {
	byName, err := findDeleted(ctx, a.PurgeableTopics, names, patterns)
	if err != nil {
		return err
	}
	names, unmatched := selectTopics(names, patterns, slices.Collect(maps.Keys(byName)))
	chosen := []adminapi.DeletedTopic{}
	for _, name := range names {
		chosen = append(chosen, byName[name]...)
		if len(byName[name]) == 0 {
			unmatched = append(unmatched, name)
		}
	}
	report := &purgeReport{Purged: []string{}}
	switch {
	case len(unmatched) > 0 && !d.ifExists:
		return &session.Failure{What: "nothing was purged", Why: "no deleted topic matches " + abbreviateNames(unmatched),
			Advice: "A purge takes only deleted topics. `barnabas topic list --deleted` shows them."}
	case len(chosen) == 0:
		return a.reportDone(report, "no deleted topic matches")
	case !d.execute:
		defer fmt.Fprintln(a.Stderr, "nothing was changed: add --execute to purge these deleted topics")
		return showDeletedTopics(a.env, chosen)
	}
	err = report.purge(a, chosen)
	if len(report.Purged) == 0 {
		return err
	}
	err = errors.Join(err, a.reportDone(report, report.lines()...))
	ctx, cancel := a.stepContext()
	defer cancel()
	warnOfLiveTopics(ctx, a, names)
	return err
}

// warnOfLiveTopics warns of each purged name that a topic still has, because "purged" suggests that its records are gone.
func warnOfLiveTopics(ctx context.Context, a *admin, names []string) {
	m, err := a.TopicMetadata(ctx)
	if err != nil {
		return // the purge is done, and does not fail for a warning
	}
	for _, name := range names {
		if m.Topics.Has(name) {
			printLine(a.Stderr, "warning: another topic has the name %s, and keeps its records: a purge takes only deleted topics", name)
		}
	}
}

// purgeReport is what `topic delete --purge` could not reach.
type purgeReport struct {
	Purged []string `json:"purged"` // a name for each id
	adminapi.PurgeResult
}

// purge purges deleted topics. It goes on after a failure.
func (r *purgeReport) purge(a *admin, topics []adminapi.DeletedTopic) error {
	results, errs := ops.PurgeTopics(a.Ctx, ops.Timed(a.AsClient(), ops.QueuedTimeout(a.Timeout)), topics)
	for i, result := range results {
		if errs[i] != nil {
			continue
		}
		t := topics[i]
		r.Purged = append(r.Purged, t.Name)
		r.AbsentBrokers = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.AbsentBrokers, result.AbsentBrokers))))
		r.UsesStore = r.UsesStore || result.UsesStore
		r.AwaitsStore = result.AwaitsStore
	}
	return errors.Join(errs...)
}

func (r *purgeReport) lines() (lines []string) {
	for _, name := range slices.Compact(slices.Clone(r.Purged)) {
		lines = append(lines, "purged topic "+name)
	}
	if r.AwaitsStore {
		lines = append(lines, "the cluster goes on deleting the objects in the background")
	}
	lines = append(lines, "the purge cannot reach these copies:")
	if len(r.AbsentBrokers) > 0 {
		lines = append(lines, "  the files of "+incident.NameBrokers(r.AbsentBrokers)+", from which there is no response")
	}
	if r.UsesStore {
		lines = append(lines, "  the settings and keys in the object store's older checkpoints, until they are deleted",
			"  older versions of the objects, if the bucket has versioning")
	}
	return append(lines, "  mirrors, backups, and directories that end in -stray or -delete")
}
