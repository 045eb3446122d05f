package cli

import (
	"fmt"
	"io"
	"time"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"golang.org/x/term"
)

// warnOfSettingsDrift prints a warning for each broker whose settings differ from the cluster's.
func warnOfSettingsDrift(w io.Writer, s *ops.State) {
	for _, p := range incident.Combine(s.Incidents) {
		if p.First.Kind == incident.KindSettings {
			fmt.Fprintln(w, "barnabas: warning:", session.EscapeControls(describeProblem(p)))
		}
	}
}

func describeProblem(p incident.Problem) string { return p.Text() + ". To do: " + p.First.Advice }

// defaultColumns is the width of output that goes to no terminal.
const defaultColumns = 120

// columnsOf returns the width of the terminal to which w writes, or defaultColumns.
func columnsOf(w io.Writer) int {
	if f := session.TerminalOf(w); f != nil {
		if columns, _, err := term.GetSize(int(f.Fd())); err == nil && columns > 0 {
			return columns
		}
	}
	return defaultColumns
}

// widthOf returns how many columns a text takes at most. Some characters outside ASCII take two.
func widthOf(text string) (columns int) {
	for _, r := range text {
		columns += min(utf8.RuneLen(r), 2)
	}
	return columns
}

// fitInto truncates a text that is wider than columns, and marks that with dots.
func fitInto(columns int, text string) string {
	const dots = "..."
	if widthOf(text) <= columns {
		return text
	}
	width := len(dots)
	for at, r := range text {
		width += widthOf(string(r))
		if width > columns {
			return text[:at] + dots
		}
	}
	return text
}

// describeApplication returns the first of an application's two lines: what fails, and when. If that is too wide, the times get a
// short form. Then the subject is truncated, and then the summary.
func describeApplication(a incident.Application, now time.Time, columns int) string {
	subject, summary, times := session.EscapeControls(a.Subject.Text()), " "+session.EscapeControls(a.Summary()), ""
	if !a.Since.IsZero() && !a.LastSeen.IsZero() {
		times = fmt.Sprintf(" (since %s, last seen %s)", a.SinceText(now), a.LastSeenText(now))
		if widthOf(subject+summary+times) > columns {
			times = fmt.Sprintf(" (%s to %s)", a.SinceText(now), a.LastSeenText(now))
		}
	}
	room := columns - len(times)
	subject = fitInto(max(room-widthOf(summary), room*2/5), subject)
	return subject + fitInto(room-widthOf(subject), summary) + times
}

// describeStep returns the second line. It is never truncated: the remedy may be at its end, and a part of a command would do
// something else.
func describeStep(i incident.Incident) string {
	step, isCommand := i.NextStep()
	if isCommand {
		step = "run: " + step
	}
	return session.EscapeControls(step)
}

// writeApplications writes two lines for each application in trouble. The second has the next step.
func writeApplications(w io.Writer, applications []incident.Application, now time.Time, columns int) {
	inTrouble := incident.CountInTrouble(applications)
	for i, a := range applications {
		switch i {
		case inTrouble:
			fmt.Fprintf(w, "\n%s this on purpose\n", incident.Count(len(applications)-i, "application may do", "applications may do"))
		case 0:
			fmt.Fprintf(w, "\n%s in trouble; -o json has the clients and all advice\n", incident.Count(inTrouble, "application is", "applications are"))
		}
		fmt.Fprintf(w, "  %s\n    %s\n", describeApplication(a, now, columns-2), describeStep(a.Notices[0]))
	}
}
