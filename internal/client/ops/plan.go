package ops

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Plan is a change of a cluster that has been checked, and not yet made. The functions named Plan… return one. A front end
// shows its effects and warnings, gets a confirmation if the plan needs one, and calls [Plan.Execute].
type Plan struct {
	Warnings []Warning

	steps []step
	basis []string // the facts on which the plan depends, beside its effects and warnings
	// afterwards, if set, brings the warnings up to date when all effects are done.
	afterwards func(context.Context, Client)
}

// Effect is one part of a plan, which can succeed or fail by itself.
type Effect struct {
	Subject string // the name of what it changes, such as a topic
	Text    string // what it does, as in "delete topic orders"
}

// step is the effects that are sent together. send returns an error or nil for each of them, in their order.
type step struct {
	effects []Effect
	send    func(context.Context, Client) []error
}

// WarningKind identifies a risk. Front ends and tests recognize a warning by it, and never by its text.
type WarningKind string

// Warning is something that the user should know before a change. Clients may have chosen parts of its text.
type Warning struct {
	Kind              WarningKind `json:"kind"`
	Subject           string      `json:"subject"`
	Text              string      `json:"text"` // a sentence that names the subject, in lower case and without a full stop
	NeedsConfirmation bool        `json:"needsConfirmation"`
}

// Confirmation is what the user has agreed to: one of the two constants, or the [Plan.Fingerprint] of the plan that was shown.
type Confirmation string

const (
	Unconfirmed Confirmation = ""
	// Confirmed agrees to any plan, as the flag --execute does.
	Confirmed Confirmation = "confirmed"
)

// The reasons for which [Plan.Execute] changes nothing.
var (
	ErrUnconfirmed = errors.New("nothing was changed, because the change needs a confirmation")
	ErrOutdated    = errors.New("nothing was changed, because the preview is out of date")
)

// NewPlan returns a plan with one step. send returns an error or nil for each effect, in their order.
func NewPlan(effects []Effect, send func(context.Context, Client) []error) *Plan {
	p := &Plan{}
	p.addStep(effects, send)
	return p
}

// Append adds the steps and the warnings of another plan.
func (p *Plan) Append(next *Plan) {
	p.Warnings, p.steps, p.basis = append(p.Warnings, next.Warnings...), append(p.steps, next.steps...), append(p.basis, next.basis...)
}

// addStep appends a step. It runs only if all effects of the earlier steps are done.
func (p *Plan) addStep(effects []Effect, send func(context.Context, Client) []error) {
	if len(effects) > 0 {
		p.steps = append(p.steps, step{effects, send})
	}
}

// addEffect appends a step that has one effect.
func (p *Plan) addEffect(subject, text string, send func(context.Context, Client) error) {
	p.addStep([]Effect{{subject, text}}, func(ctx context.Context, client Client) []error { return []error{send(ctx, client)} })
}

// dependOn makes the plan outdated if one of the facts changes, such as the id of a topic.
func (p *Plan) dependOn(facts ...any) { p.basis = append(p.basis, fmt.Sprintln(facts...)) }

// Effects returns what the plan does, in the order of execution.
func (p *Plan) Effects() (all []Effect) {
	for _, s := range p.steps {
		all = append(all, s.effects...)
	}
	return all
}

// NeedsConfirmation reports whether a warning needs one.
func (p *Plan) NeedsConfirmation() bool {
	return slices.ContainsFunc(p.Warnings, func(w Warning) bool { return w.NeedsConfirmation })
}

// Fingerprint identifies what a user agrees to by confirming the plan. A preview and its confirmation may be two requests
// to different nodes, so no plan is kept in between. The second request plans again, and passes the fingerprint of the first
// to Execute. The texts of warnings do not count: they have figures that change with each record of a busy topic, and
// such a plan could never be confirmed.
func (p *Plan) Fingerprint() Confirmation {
	digest := sha256.New()
	fmt.Fprintf(digest, "%q %q", p.Effects(), p.basis)
	for _, w := range p.Warnings {
		if w.NeedsConfirmation {
			fmt.Fprintf(digest, " %q %q", w.Kind, w.Subject)
		}
	}
	return Confirmation(fmt.Sprintf("%x", digest.Sum(nil)[:16]))
}

// Execute makes the change, and returns a result for each effect. The error is [Results.Err]. If it is [ErrUnconfirmed] or
// [ErrOutdated], nothing was sent, and there are no results.
func (p *Plan) Execute(ctx context.Context, client Client, confirmation Confirmation) (Results, error) {
	switch {
	case confirmation == Unconfirmed && p.NeedsConfirmation():
		return nil, ErrUnconfirmed
	case confirmation != Unconfirmed && confirmation != Confirmed && confirmation != p.Fingerprint():
		return nil, ErrOutdated
	}
	var results Results
	hasFailed := false
	for _, s := range p.steps {
		if hasFailed {
			for _, effect := range s.effects {
				results = append(results, Result{Effect: effect, Outcome: NotDone})
			}
			continue
		}
		for i, err := range s.send(ctx, client) {
			results = append(results, Result{Effect: s.effects[i], Outcome: OutcomeOf(err), Err: err})
			hasFailed = hasFailed || err != nil
		}
	}
	if p.afterwards != nil && !hasFailed {
		p.afterwards(ctx, client)
	}
	return results, results.Err()
}

// Outcome says whether an effect has taken place.
type Outcome string

const (
	Done    Outcome = "done"
	NotDone Outcome = "not done"
	Unknown Outcome = "unknown" // it may have taken place, or may still do so
)

// OutcomeOf returns the outcome of a request that has ended with err. Only a rejection proves that nothing has happened.
// After a timeout or a lost connection, the broker may have acted, and a user who repeats the change could make it twice.
func OutcomeOf(err error) Outcome {
	if err == nil {
		return Done
	}
	if code, isResponse := errors.AsType[*kerr.Error](err); isResponse {
		if slices.Contains([]*kerr.Error{kerr.RequestTimedOut, kerr.NotEnoughReplicasAfterAppend, kerr.NetworkException, kerr.UnknownServerError}, code) {
			return Unknown
		}
		return NotDone
	}
	if own, isOwn := errors.AsType[*Error](err); (isOwn && own.Err == nil) || errors.Is(err, ErrOutdated) { // a check has stopped the request
		return NotDone
	}
	return Unknown
}

// Result is what has become of an effect.
type Result struct {
	Effect
	Outcome Outcome
	Err     error // nil if it is done, or was left out because an earlier step has failed
}

// Results has a result for each effect of a plan.
type Results []Result

// Err joins the errors. It is nil if all effects are done.
func (rs Results) Err() error {
	return JoinErrors(mapSlice(rs, func(r Result) error { return r.Err }))
}

// With returns the results that have an outcome.
func (rs Results) With(outcome Outcome) Results {
	return slices.DeleteFunc(slices.Clone(rs), func(r Result) bool { return r.Outcome != outcome })
}

// Lines returns a line for each effect, such as "not done: delete topic orders". It returns none if all effects are done or
// none is, because a success or an error then says everything.
func (rs Results) Lines() (lines []string) {
	if len(rs.With(Done)) == len(rs) || len(rs.With(NotDone)) == len(rs) {
		return nil
	}
	for _, r := range rs {
		lines = append(lines, string(r.Outcome)+": "+r.Text)
	}
	return lines
}
