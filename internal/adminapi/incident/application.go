package incident

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Application is the notices that have the same subject, apart from its topic. Tools show it as one row.
type Application struct {
	Subject         Subject
	Notices         []Incident // at least one, in the order of the table
	Since, LastSeen time.Time  // of all its notices; zero if none of them has these times
}

// ByApplication separates the notices of applications from the other incidents, which keep their order. The application whose
// trouble began last comes first, so that lasting notices do not hide a new one. Those whose state may be intended come last.
func ByApplication(open []Incident) (applications []Application, others []Incident) {
	index := map[Subject]int{}
	for _, i := range open {
		if !i.Row().IsOfApplication {
			others = append(others, i)
			continue
		}
		subject := i.Subject.Application()
		if _, isKnown := index[subject]; !isKnown {
			index[subject] = len(applications)
			applications = append(applications, Application{Subject: subject})
		}
		a := &applications[index[subject]]
		a.Notices = append(a.Notices, i)
		a.Since, a.LastSeen = earlier(a.Since, i.Since), later(a.LastSeen, i.LastSeen)
	}
	slices.SortFunc(applications, func(a, b Application) int {
		switch {
		case a.MayBeIntended() == b.MayBeIntended():
		case a.MayBeIntended():
			return 1
		default:
			return -1
		}
		return cmp.Or(b.Since.Truncate(time.Minute).Compare(a.Since.Truncate(time.Minute)), a.Subject.Compare(b.Subject))
	})
	return applications, others
}

// earlier ignores a zero time.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// MayBeIntended reports whether no notice of the application fires an alert.
func (a Application) MayBeIntended() bool {
	return !slices.ContainsFunc(a.Notices, func(i Incident) bool { return i.Row().Severity == Notice })
}

// CountInTrouble returns how many applications of [ByApplication] come before those whose state may be intended.
func CountInTrouble(applications []Application) int {
	if at := slices.IndexFunc(applications, Application.MayBeIntended); at >= 0 {
		return at
	}
	return len(applications)
}

// Summary says what fails: the summary of the first notice, and the number of the others.
func (a Application) Summary() string {
	first := a.Notices[0]
	summary := cmp.Or(first.Summary, "has a notice: "+first.Headline)
	if more := len(a.Notices) - 1; more > 0 {
		summary += ", and has " + Count(more, "more notice", "more notices")
	}
	return summary
}

// SinceText returns the minute at which the trouble began, with the day unless it is today. It returns "" if that is not known.
func (a Application) SinceText(now time.Time) string {
	since := a.Since.UTC()
	switch {
	case since.IsZero():
		return ""
	case since.Format(time.DateOnly) == now.UTC().Format(time.DateOnly):
		return since.Format("15:04 UTC")
	}
	return since.Format("Jan 2 15:04 UTC")
}

// LastSeenText returns how long ago the trouble last occurred. It returns "" if that is not known.
func (a Application) LastSeenText(now time.Time) string {
	ago := now.Sub(a.LastSeen)
	switch {
	case a.LastSeen.IsZero():
		return ""
	case ago < 30*time.Second: // brokers count errors in intervals of 15 seconds
		return "now"
	case ago < time.Minute:
		return "30 s ago"
	case ago < 2*time.Hour:
		return Count(int(ago.Minutes()), "min ago", "min ago")
	}
	return Count(int(ago.Hours()), "h ago", "h ago")
}

// Cause returns the detail without the list of clients, and that list.
func (i Incident) Cause() (cause string, clients []string) {
	if cause, hasList := strings.CutSuffix(i.Detail, " for "+strings.Join(i.Clients, ", ")); hasList {
		return cause, i.Clients
	}
	return i.Detail, nil
}

// NextStep returns Step, or else Advice. If that is only a command, it has no backticks, and isCommand is true. A command is never
// taken out of a sentence, because most only show details, and the remedy is in the words around them.
func (i Incident) NextStep() (step string, isCommand bool) {
	step = cmp.Or(i.Step, i.Advice)
	for _, part := range SplitAtCode(step) {
		if part.IsCode && step == "`"+part.Text+"`" {
			return part.Text, true
		}
	}
	return step, false
}

// TextPart is a piece of a sentence.
type TextPart struct {
	Text   string
	IsCode bool
}

// quotedOrCode finds the names that a sentence quotes, and the commands that it has in backticks. A long sentence may have been
// truncated within a name.
var quotedOrCode = regexp.MustCompile(`"(?:[^"\\]|\\.)*"?|` + "`[^`]+`")

// SplitAtCode splits a sentence of a broker at its commands. A client can choose a quoted name, so backticks in it mark no
// command.
func SplitAtCode(sentence string) (parts []TextPart) {
	end := 0
	for _, at := range quotedOrCode.FindAllStringIndex(sentence, -1) {
		if found := sentence[at[0]:at[1]]; found[0] == '`' {
			parts = append(parts, TextPart{Text: sentence[end:at[0]]}, TextPart{strings.Trim(found, "`"), true})
			end = at[1]
		}
	}
	return append(parts, TextPart{Text: sentence[end:]})
}
