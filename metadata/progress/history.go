package progress

import (
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

// Limits are the times that all verdicts use. They follow from one setting; see [LimitsOf].
type Limits struct {
	// Overdue is how long a write or a peer may take before it counts as failing.
	Overdue time.Duration
}

// shortestOverdue keeps a single stall of three seconds harmless, also with a short session.
const shortestOverdue = 4 * time.Second

// LimitsOf returns the limits for a value of broker.session.timeout.ms.
func LimitsOf(session time.Duration) Limits { return Limits{Overdue: max(session/2, shortestOverdue)} }

// Suspect is the wait from which a node no longer counts as the healthy example that a verdict on another one needs.
func (l Limits) Suspect() time.Duration { return l.Overdue / 4 }

// Window is the time over which a node measures its delays.
func (l Limits) Window() time.Duration { return 4 * l.Overdue }

// Node has the observations of one node at one moment.
type Node struct {
	ID int32
	metadata.Progress
	// Silence is the age of the report in Progress.
	Silence time.Duration
	// Steady is how long the node had been serving, and reporting without a gap, at that report. A node that was paused, or
	// has just started, is not responsible for the failures of its peers before that time, nor they for its failures.
	Steady time.Duration
	// Behind is how long a broker has lacked a version of the metadata.
	Behind time.Duration
}

// History is what is remembered of the reports of one node. The zero value has none.
type History struct {
	report      metadata.Progress
	heard       time.Time
	steadySince time.Time
}

// Note adds a report. isServing is false for a node that others need not be able to reach, such as a fenced broker.
func (h *History) Note(l Limits, report metadata.Progress, isServing bool, now time.Time) {
	if !isServing || h.heard.IsZero() || now.Sub(h.heard) >= l.Overdue {
		h.steadySince = now
	}
	h.report, h.heard = report, now
}

// Node returns the observations. It reports false if there is no report, or only one that is too old to say anything.
func (h *History) Node(l Limits, id int32, now time.Time) (Node, bool) {
	if h.heard.IsZero() || now.Sub(h.heard) >= l.Overdue {
		return Node{}, false
	}
	return Node{ID: id, Progress: h.report, Silence: now.Sub(h.heard), Steady: h.heard.Sub(h.steadySince)}, true
}
