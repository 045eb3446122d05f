package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func topicDeleteCommand() *command {
	var ifExists, regex, purge, execute bool
	return &command{
		name: "delete", args: "TOPIC...", minArgs: 1, maxArgs: -1, summary: "Delete topics and all their records",
		detail: `
Each TOPIC is a name or a pattern such as 'test-*'. With a pattern, the command only lists the topics, unless --execute is
given. A name that begins with an underscore needs a pattern that begins with one. Internal topics and _schemas must be
named in full. 'barnabas topic undelete' brings a topic back for a while, unless --purge is given. That also purges
the deleted topics of the same name, and needs Describe and Alter on the cluster.`,
		complete: []string{"topic"},
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&ifExists, "if-exists", 0, "no error if a topic does not exist, or a pattern matches none")
			f.Bool(&regex, "regex", 'r', "each TOPIC is a regular expression for whole names")
			f.Bool(&purge, "purge", 0, "delete the files, objects and keys at once, also of a topic that is deleted already")
			f.Bool(&execute, "execute", 'x', "make the change; needed with a pattern or a protected profile")
		},
		run: func(e *env, args []string) error {
			names, patterns, err := parseTopicPatterns(args, regex)
			if err == nil && !execute && len(patterns) == 0 {
				err = e.CheckUnprotected()
			}
			if err != nil {
				return err
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				deletion := topicDeletion{ifExists: ifExists, purges: purge}
				if purge { // first, so that a cluster that cannot purge deletes nothing
					if deletion.kept, err = a.DeletedTopics(ctx); err != nil {
						return err
					}
				}
				if len(patterns) == 0 {
					return deletion.run(ctx, a, names)
				}
				m, err := a.TopicMetadata(ctx)
				if err != nil {
					return err
				}
				candidates := m.Topics.Names()
				for _, d := range deletion.kept {
					candidates = append(candidates, d.Name)
				}
				matched, unmatched := matchTopics(patterns, candidates)
				if len(unmatched) > 0 && !ifExists {
					return &session.Failure{What: "nothing was deleted", Why: "no topic matches " + strings.Join(unmatched, ", ")}
				}
				all := slices.Compact(slices.Sorted(slices.Values(append(names, matched...))))
				switch {
				case len(all) == 0:
					return e.reportDone(map[string][]string{"deleted": {}}, "no topic matches")
				case !execute:
					return e.showTopicsToDelete(all)
				}
				return deletion.run(ctx, a, all)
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

func (e *env) showTopicsToDelete(names []string) error {
	defer fmt.Fprintln(e.Stderr, "nothing was changed: add --execute to apply")
	return e.show(map[string][]string{"deleted": {}, "wouldDelete": names}, func(w io.Writer) error {
		for _, name := range names {
			printLine(w, "would delete topic %s", name)
		}
		return nil
	})
}

// topicDeletion is one run of `topic delete`.
type topicDeletion struct {
	ifExists, purges bool
	kept             []adminapi.DeletedTopic // from before the deletion; only for a purge
}

// run deletes topics, and prints the result for each.
func (d topicDeletion) run(ctx context.Context, a *admin, names []string) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = a.TimeoutMs
	req.TopicNames = names
	for _, name := range names {
		t := kmsg.NewDeleteTopicsRequestTopic()
		t.Topic = kmsg.StringPtr(name)
		req.Topics = append(req.Topics, t)
	}
	resp, err := ops.Request[*kmsg.DeleteTopicsResponse](ctx, a.Admin, req)
	if err != nil {
		return session.WrapFailure(err, "cannot delete %s", abbreviateNames(names))
	}
	deleted, errs := []string{}, []error{}
	var lines []string
	var purges []adminapi.TopicPurge
	for _, t := range resp.Topics {
		name := ""
		if t.Topic != nil {
			name = *t.Topic
		}
		earlier := d.keptWithName(name)
		if t.ErrorCode == kerr.UnknownTopicOrPartition.Code && (d.ifExists || len(earlier) > 0) {
			purges = append(purges, earlier...)
			if len(earlier) == 0 {
				lines = append(lines, "there is no topic "+name)
			}
			continue
		}
		if err := ops.ResponseError(t.ErrorCode, t.ErrorMessage, "cannot delete topic %s", name); err != nil {
			errs = append(errs, err)
			continue
		}
		deleted = append(deleted, name)
		lines = append(lines, "deleted topic "+name)
		purges = append(purges, earlier...)
		purges = append(purges, adminapi.TopicPurge{ID: ops.FormatTopicID(t.TopicID), Name: name})
	}
	result := map[string]any{"deleted": deleted}
	if d.purges {
		report := &purgeReport{Purged: []string{}}
		errs = append(errs, report.purge(ctx, a, purges))
		result["purge"] = report
		lines = append(lines, report.lines()...)
	}
	if len(lines) > 0 {
		errs = append(errs, a.env.reportDone(result, lines...))
	}
	return errors.Join(errs...)
}

func (d topicDeletion) keptWithName(name string) (purges []adminapi.TopicPurge) {
	for _, t := range d.kept {
		if t.Name == name {
			purges = append(purges, adminapi.TopicPurge{ID: t.ID, Name: name})
		}
	}
	return purges
}
