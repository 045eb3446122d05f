package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/cli/securityreport"
)

func securityCommand() *command {
	return &command{name: "security", summary: "report on the security of a cluster", sub: []*command{securityReportCommand()}}
}

func securityReportCommand() *command {
	limits := securityreport.Limits{PasswordDays: 365, CertificateDays: 30, UnusedDays: 7}
	return &command{
		name: "report", summary: "Show listeners, permissions, passwords, certificates and encryption, and what to fix", html: true,
		detail: `
It prints one page as text, or with -o json or -o html. It needs Describe and DescribeConfigs on the cluster and on all
topics, and names the parts that it could not see. The exit code is 4 if there is such a part, or a finding of
another kind than trusted.
The commands in the report use the cluster and the login of BARNABAS_BOOTSTRAP and BARNABAS_COMMAND_CONFIG.`,
		flags: func(f *cmdline.FlagSet) {
			f.Int32(&limits.PasswordDays, "password-days", 0, "N", "report passwords that are older (default: 365)")
			f.Int32(&limits.CertificateDays, "certificate-days", 0, "N", "report certificates that expire within this time (default: 30)")
			f.Int32(&limits.UnusedDays, "unused-days", 0, "N", "report ACLs and users that have not been used for this long (default: 7)")
		},
		run: func(e *env, _ []string) error {
			if min(limits.PasswordDays, limits.CertificateDays, limits.UnusedDays) < 0 {
				return cmdline.Usagef("a number of days must not be negative")
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				r, err := securityreport.Collect(ctx, a.Admin, limits)
				if err != nil {
					return err
				}
				if e.output == "html" {
					err = r.WriteHTML(e.Stdout, session.EscapeControls)
				} else {
					err = e.show(r, func(w io.Writer) { writeSecurityReport(w, r) })
				}
				if err == nil && r.NeedsAction() {
					return session.ErrFound
				}
				return err
			})
		},
	}
}

func writeSecurityReport(w io.Writer, r *securityreport.Report) {
	fmt.Fprintln(w, session.EscapeControls(r.Headline()))
	if len(r.NotSeen) > 0 {
		fmt.Fprintln(w, "\n== Not seen")
	}
	printEach(w, "", r.NotSeen)
	if len(r.Findings) > 0 {
		fmt.Fprintln(w, "\n== Findings")
	}
	for _, f := range r.Findings {
		fmt.Fprintf(w, "%-12s %s\n%12s %s\n", f.Kind, session.EscapeControls(f.Text), "", session.EscapeControls(f.Advice))
		if f.Command != "" { // its quoting leaves no control character
			fmt.Fprintf(w, "%12s $ %s\n", "", f.Command)
		}
	}
	for _, t := range r.Tables() {
		fmt.Fprintln(w, "\n== "+t.Title)
		if t.Note != "" {
			fmt.Fprintln(w, t.Note)
		}
		(&table{t.Headings, t.Rows}).writeTo(w)
	}
}
