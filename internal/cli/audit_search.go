package cli

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/auditsearch"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// auditSearch is the options of `audit search`.
type auditSearch struct {
	auditsearch.Search
	isSummary bool
}

func auditSearchCommand() *command {
	var s auditSearch
	moment := func(p *time.Time) func(string) error {
		return func(text string) (err error) {
			*p, err = ops.ParseMoment(text, time.Now())
			return err
		}
	}
	return &command{
		name: "search", args: "[FILE]...", maxArgs: -1, summary: "Print the audit entries that match all flags, in the order of time",
		detail: `
Without FILE it searches all nodes, which needs Describe and DescribeConfigs on the cluster, and Read on the literal topic
` + adminapi.AuditTopic + `. A FILE is the audit log of a node, or a copy; its rotated files are read too.
A connection that was in use in the period has an entry from up to an hour before it. If a node, a time or the topic is
not covered, the command says so and exits with 4. It does not verify the entries. With -o json it prints one object per
line.`,
		flags: func(f *cmdline.FlagSet) {
			f.String(&s.Principal, "principal", 0, "PRINCIPAL", "such as User:alice: what it did, its failed logins, and changes to it and its ACLs")
			f.String(&s.Topic, "topic", 0, "TOPIC", "reads, writes, denials and changes of this topic, and of the ACLs that apply to it")
			f.Bool(&s.isSummary, "summary", 0, "show who has read or written --topic, with the first and the last time")
			f.String(&s.Peer, "peer", 0, "ADDRESS", "the client's IP address")
			f.String(&s.Token, "token", 0, "ID", "what was done with this delegation token, or to it")
			f.String(&s.Serial, "serial", 0, "HEX", "the serial number of the client's certificate")
			f.Bool(&s.OldPassword, "old-password", 0, "logins and connections with a password that --keep-old has kept")
			f.String(&s.API, "api", 0, "API", "such as DeleteTopics")
			f.String(&s.Operation, "operation", 0, "OPERATION", "such as Read or Write")
			addChoiceFlag(f, &s.Kind, "kind", audit.Authentication, audit.Authorization, audit.Administration, audit.Access, audit.Coverage)
			addChoiceFlag(f, &s.Outcome, "outcome", audit.Begun, audit.Succeeded, audit.Failed, audit.Denied, audit.Allowed,
				audit.Continued, audit.Ended, audit.Closed)
			f.Add("since", 0, "TIME", "entries from this time on, such as 2026-01-31 or -1h", moment(&s.Since))
			f.Add("until", 0, "TIME", "entries before this time", moment(&s.Until))
		},
		run: s.run,
	}
}

func addChoiceFlag[T ~string](f *cmdline.FlagSet, p *T, name string, choices ...T) {
	usage := "one of " + strings.ReplaceAll(strings.Trim(fmt.Sprint(choices), "[]"), " ", ", ")
	f.Add(name, 0, strings.ToUpper(name), usage, func(text string) error {
		if *p = T(text); !slices.Contains(choices, *p) {
			return fmt.Errorf("must be %s", usage)
		}
		return nil
	})
}

func (s *auditSearch) run(e *env, paths []string) error {
	if err := s.Normalize(); err != nil {
		return cmdline.Usagef("%v", err)
	}
	switch {
	case s.isSummary && (s.Topic == "" || s.Kind != "" || s.Outcome != ""):
		return cmdline.Usagef("--summary needs --topic, and takes neither --kind nor --outcome")
	case !s.Until.IsZero() && !s.Since.Before(s.Until):
		return cmdline.Usagef("--since must be before --until")
	case len(paths) > 0:
		return s.searchFiles(e, paths)
	}
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		err := s.AddCluster(ctx, a.Admin, e.Timeout)
		if auditsearch.IsDenial(err) {
			return &session.Failure{What: "cannot search the audit log", Cause: err,
				Advice: "A search needs Describe and DescribeConfigs on the cluster, and an ACL for Read that names the topic " +
					adminapi.AuditTopic + "; one for * or a prefix is not enough."}
		} else if err != nil {
			return err
		}
		return s.print(e)
	})
}

func (s *auditSearch) searchFiles(e *env, paths []string) error {
	for _, name := range paths {
		if active := audit.ActiveFileOf(name); active != "" && slices.Contains(paths, active) {
			continue // a pattern of the shell has named both, and it is read with the active file
		}
		info, err := os.Stat(name)
		if err != nil {
			return err
		}
		path := name
		if !info.Mode().IsRegular() { // a search reads twice, which a pipe does not allow
			dir, err := os.MkdirTemp("", "barnabas-audit")
			if err != nil {
				return err
			}
			defer os.RemoveAll(dir) //nolint:errcheck // cleanup of a temporary directory
			if path, err = copyIntoDir(name, dir); err != nil {
				return err
			}
		}
		s.AddFile(name, path)
	}
	return s.print(e)
}

func copyIntoDir(name, dir string) (path string, err error) {
	from, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer from.Close() //nolint:errcheck // read only
	to, err := os.CreateTemp(dir, "")
	if err != nil {
		return "", err
	}
	_, err = io.Copy(to, from)
	return to.Name(), errors.Join(err, to.Close())
}

// searchProgressInterval is the time between two lines about the progress of a search.
const searchProgressInterval = 2 * time.Second

func (s *auditSearch) print(e *env) error {
	shown := time.Now()
	s.Progress = func(bytesLeft int64) {
		if bytesLeft > 0 && time.Since(shown) >= searchProgressInterval {
			shown = time.Now()
			printLine(e.Stderr, "searching: %s left", ops.FormatSize(bytesLeft))
		}
	}
	printResults := s.printEntries
	if s.isSummary {
		printResults = s.printSummary
	}
	result, err := printResults(e)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(result.Unreadable)) {
		printLine(e.Stderr, "%s: lines that are not entries were skipped: %d", name, result.Unreadable[name])
	}
	for _, gap := range result.Gaps {
		printLine(e.Stderr, "not searched: %s", gap.String())
	}
	if len(result.Gaps) > 0 {
		return session.ErrFound
	}
	return nil
}

func (s *auditSearch) printEntries(e *env) (auditsearch.Result, error) {
	w := bufio.NewWriterSize(e.Stdout, 64<<10)
	encoder := json.NewEncoder(w)
	result, err := s.Run(e.Ctx, func(entry *auditsearch.Entry) error {
		if e.output == "json" {
			return encoder.Encode(entry)
		}
		_, err := fmt.Fprintln(w, formatAuditEntry(entry))
		return err
	})
	flushErr := w.Flush()
	return result, cmp.Or(err, flushErr)
}

func (s *auditSearch) printSummary(e *env) (auditsearch.Result, error) {
	uses, result, err := s.Summarize(e.Ctx)
	if err != nil {
		return result, err
	}
	if e.output == "json" {
		for _, u := range uses {
			if err := json.NewEncoder(e.Stdout).Encode(u); err != nil {
				return result, err
			}
		}
		return result, nil
	}
	t := newTable("PRINCIPAL", "OPERATION", "FIRST", "LAST")
	for _, u := range uses {
		last := formatTimestamp(u.Last.UnixMilli())
		if u.MayBeLater {
			last += " or later"
		}
		t.addRow(u.Principal, u.Operation, formatTimestamp(u.First.UnixMilli()), last)
	}
	return result, e.printText(t.writeTo)
}

func formatAuditEntry(e *auditsearch.Entry) string {
	number := "unchained"
	if e.Seq > 0 {
		number = fmt.Sprint(e.Seq)
	}
	words := []string{formatTimestamp(e.Time.UnixMilli()), fmt.Sprintf("%d/%s", e.Node, number), string(e.Kind), string(e.Outcome),
		e.Principal, e.Peer, e.Listener, e.Mechanism, e.API, e.Operation, e.Resource, e.Reason}
	for _, field := range [][2]string{{"tried", e.Tried}, {"token", e.Token}, {"requester", e.Requester}, {"serial", e.Serial}, {"groups-from", e.GroupsFrom}} {
		if field[1] != "" {
			words = append(words, field[0]+"="+field[1])
		}
	}
	if e.OldPassword {
		words = append(words, "password=old")
	}
	if !e.Since.IsZero() {
		words = append(words, "since="+formatTimestamp(e.Since.UnixMilli()))
	}
	if e.Outcome == audit.Ended {
		words = append(words, "last-use="+formatTimestamp(e.Until.UnixMilli()))
	}
	for _, c := range e.Changes {
		words = append(words, c.Resource, c.What, c.Error)
	}
	if e.Repeated > 0 {
		words = append(words, fmt.Sprintf("(and %d like it)", e.Repeated))
	}
	return session.EscapeControls(strings.Join(slices.DeleteFunc(words, func(word string) bool { return word == "" }), " "))
}
