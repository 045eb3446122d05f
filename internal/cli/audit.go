package cli

import (
	"context"
	"fmt"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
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
FILE is the node's audit log, or a copy; its rotated files are read too. The command asks the cluster for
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
