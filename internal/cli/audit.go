package cli

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func auditCommand() *command {
	return &command{name: "audit", summary: "verify and search the audit log", sub: []*command{auditVerifyCommand(), auditSearchCommand()}}
}

// auditVerification is the options of `audit verify`.
type auditVerification struct {
	keyFile, head string
	node          int32
	noHead        bool
}

func auditVerifyCommand() *command {
	v := auditVerification{node: -1}
	return &command{
		name: "verify", args: "FILE", minArgs: 1, maxArgs: 1, summary: "Check that a node's audit log has not been changed",
		detail: `
FILE is the node's barnabas.audit.log.file, or a copy; its rotated files are read too. The command asks the cluster for
the head of the chain, which needs DescribeConfigs on the cluster. It names the entries that were changed, removed or
added, and then exits with 1.`,
		flags: func(f *cmdline.FlagSet) {
			f.String(&v.keyFile, "key-file", 0, "FILE", "the node's barnabas.audit.key.file (required)")
			f.Int32(&v.node, "node", 0, "ID", "the node that wrote the log (required)")
			f.String(&v.head, "head", 0, "HEAD", "do not ask the cluster; use the head that an earlier run has printed")
			f.NotEmpty()
			f.Bool(&v.noHead, "no-head", 0, "do not ask the cluster; entries that were removed from either end are not found")
		},
		run: v.run,
	}
}

func (v *auditVerification) run(e *env, args []string) error {
	if v.keyFile == "" || v.node < 0 {
		return cmdline.Usagef("give --key-file and --node")
	}
	if v.noHead && v.head != "" {
		return cmdline.Usagef("give either --head or --no-head, but not both")
	}
	ring, err := keys.ReadFile(v.keyFile)
	if err != nil {
		return err
	}
	head, err := v.findHead(e)
	if err != nil {
		return err
	}
	for attempt := 1; ; attempt++ {
		report, err := audit.Verify(e.Ctx, args[0], ring, v.node, head)
		if err != nil {
			return err
		}
		if report.FaultCount > 0 && attempt < 3 {
			if newer, err := v.findHead(e); err == nil && newer.First > head.First { // the node has just deleted old files
				head = newer
				continue
			}
		}
		return v.print(e, report, head)
	}
}

func (v *auditVerification) findHead(e *env) (head audit.Head, err error) {
	text := v.head
	if text == "" && !v.noHead {
		err = e.withAdmin(func(ctx context.Context, a *admin) (err error) {
			text, err = a.AuditHead(ctx, v.node)
			return err
		})
	}
	switch {
	case err != nil || v.noHead:
		return head, err
	case text == "":
		return head, &session.Failure{What: fmt.Sprintf("the cluster has no head of an audit log of node %d", v.node),
			Advice: "Check --node, and that the node has barnabas.audit.key.file."}
	}
	return audit.ParseHead(text)
}

func (v *auditVerification) print(e *env, report audit.Report, head audit.Head) error {
	result := struct {
		audit.Report
		Head string `json:"head,omitempty"`
	}{Report: report}
	var lines []string
	for _, f := range report.Faults {
		lines = append(lines, f.String())
	}
	if report.Last == 0 {
		lines = append(lines, fmt.Sprintf("the files have no entry of node %d with this key", v.node))
	} else if report.FaultCount == 0 {
		lines = append(lines, fmt.Sprintf("entries %d to %d of node %d are intact", report.First, report.Last, v.node))
	}
	if report.Incomplete {
		lines = append(lines, "the last line is incomplete, as after a crash or during a write")
	}
	if v.noHead {
		lines = append(lines, "without a head, entries that were removed from either end are not found")
	} else {
		result.Head = head.String()
		lines = append(lines, fmt.Sprintf("the head is at entry %d: %s", head.Last, head))
	}
	if err := e.reportDone(result, lines...); err != nil {
		return err
	}
	if report.FaultCount > 0 || (v.noHead && report.Last == 0) {
		return fmt.Errorf("the audit log is not intact (faults: %d)", max(1, report.FaultCount))
	}
	return nil
}

// auditFilter is the options of `audit search`. An empty field matches every entry.
type auditFilter struct {
	principal, topic, peer, api, operation string
	token, serial                          string
	kind                                   audit.Kind
	outcome                                audit.Outcome
	oldPassword                            bool
	since, until                           time.Time
}

func auditSearchCommand() *command {
	var s auditFilter
	moment := func(p *time.Time) func(string) error {
		return func(text string) (err error) {
			*p, err = ops.ParseMoment(text, time.Now())
			return err
		}
	}
	return &command{
		name: "search", args: "FILE...", minArgs: 1, maxArgs: -1, summary: "Print the entries of audit logs that match all flags",
		detail: `
Each FILE is the barnabas.audit.log.file of a node, or a copy; its rotated files are read too. The command needs neither
the key nor the cluster, and does not verify the entries. With -o json it prints one object per line.`,
		flags: func(f *cmdline.FlagSet) {
			f.String(&s.principal, "principal", 0, "PRINCIPAL", "such as User:alice")
			f.String(&s.topic, "topic", 0, "TOPIC", "reads, writes, denials and changes of this topic")
			f.String(&s.peer, "peer", 0, "ADDRESS", "the client's IP address, as the entries have it")
			f.String(&s.token, "token", 0, "ID", "what was done with this delegation token, or to it")
			f.String(&s.serial, "serial", 0, "HEX", "the serial number of the client's certificate")
			f.Bool(&s.oldPassword, "old-password", 0, "logins with a password that --keep-old has kept")
			f.String(&s.api, "api", 0, "API", "such as DeleteTopics")
			f.String(&s.operation, "operation", 0, "OPERATION", "such as Read or Write")
			addChoiceFlag(f, &s.kind, "kind", audit.Authentication, audit.Authorization, audit.Administration, audit.Access)
			addChoiceFlag(f, &s.outcome, "outcome", audit.Begun, audit.Succeeded, audit.Failed, audit.Denied, audit.Allowed)
			f.Add("since", 0, "TIME", "entries from this time on, such as 2026-01-31 or -1h", moment(&s.since))
			f.Add("until", 0, "TIME", "entries before this time", moment(&s.until))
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

func (s *auditFilter) run(e *env, paths []string) error {
	w := bufio.NewWriter(e.Stdout)
	defer w.Flush() //nolint:errcheck // matters only after another error
	for _, path := range paths {
		if _, err := os.Stat(path); err != nil {
			return err
		}
		unreadable, err := audit.Read(e.Ctx, path, func(entry *audit.Entry) (err error) {
			switch {
			case !s.matches(&entry.Event):
			case e.output == "json":
				err = json.NewEncoder(w).Encode(entry)
			default:
				_, err = fmt.Fprintln(w, formatAuditEntry(entry))
			}
			return err
		})
		if err != nil {
			return err
		}
		if unreadable > 0 {
			fmt.Fprintf(e.Stderr, "%s: lines that are not entries were skipped: %d\n", path, unreadable)
		}
	}
	return w.Flush()
}

func (s *auditFilter) matches(e *audit.Event) bool {
	return s.matchesPrincipal(e.Principal) && cmp.Or(s.peer, e.Peer) == e.Peer && s.matchesCredential(e) &&
		cmp.Or(s.kind, e.Kind) == e.Kind && cmp.Or(s.outcome, e.Outcome) == e.Outcome &&
		strings.EqualFold(cmp.Or(s.api, e.API), e.API) && strings.EqualFold(cmp.Or(s.operation, e.Operation), e.Operation) &&
		!e.Time.Before(s.since) && (s.until.IsZero() || e.Time.Before(s.until)) &&
		(s.topic == "" || s.isTopic(e.Resource) ||
			slices.ContainsFunc(e.Changes, func(c audit.Change) bool { return s.isTopic(withoutPartition(e.API, c.Resource)) }))
}

func (s *auditFilter) matchesCredential(e *audit.Event) bool {
	if s.oldPassword && !e.OldPassword {
		return false
	}
	changesToken := func(c audit.Change) bool { return c.Resource == "DelegationToken:"+s.token }
	if s.token != "" && e.Token != s.token && !slices.ContainsFunc(e.Changes, changesToken) {
		return false
	}
	// Tools print a serial number in either case, with or without colons and leading zeros.
	digits := func(serial string) string {
		return strings.TrimLeft(strings.ToUpper(strings.ReplaceAll(serial, ":", "")), "0")
	}
	return s.serial == "" || (e.Serial != "" && digits(e.Serial) == digits(s.serial))
}

// withoutPartition removes the number from the resource of a change, if the API changes single partitions.
func withoutPartition(api, resource string) string {
	switch api {
	case "AlterReplicaLogDirs", "AlterPartitionReassignments", "ElectLeaders", "DeleteRecords", "WriteTxnMarkers":
		return resource[:max(0, strings.LastIndexByte(resource, '-'))]
	}
	return resource
}

func (s *auditFilter) isTopic(resource string) bool {
	kind, name, _ := strings.Cut(resource, ":")
	return strings.EqualFold(kind, "Topic") && strings.TrimPrefix(name, "LITERAL:") == s.topic
}

func formatAuditEntry(e *audit.Entry) string {
	number := "unchained"
	if e.Seq > 0 {
		number = fmt.Sprint(e.Seq)
	}
	words := []string{formatTimestamp(e.Time.UnixMilli()), fmt.Sprintf("%d/%s", e.Node, number), string(e.Kind), string(e.Outcome),
		e.Principal, e.Peer, e.Listener, e.Mechanism, e.API, e.Operation, e.Resource, e.Reason}
	for _, field := range [][2]string{{"token", e.Token}, {"requester", e.Requester}, {"serial", e.Serial}, {"groups-from", e.GroupsFrom}} {
		if field[1] != "" {
			words = append(words, field[0]+"="+field[1])
		}
	}
	if e.OldPassword {
		words = append(words, "password=old")
	}
	for _, c := range e.Changes {
		words = append(words, c.Resource, c.What, c.Error)
	}
	if e.Repeated > 0 {
		words = append(words, fmt.Sprintf("(and %d like it)", e.Repeated))
	}
	return session.EscapeControls(strings.Join(slices.DeleteFunc(words, func(word string) bool { return word == "" }), " "))
}

// matchesPrincipal takes a name without a type for that of a user or an account.
func (s *auditFilter) matchesPrincipal(principal string) bool {
	if strings.Contains(s.principal, ":") {
		return principal == s.principal
	}
	return s.principal == "" || principal == "User:"+s.principal || principal == "Account:"+s.principal
}
