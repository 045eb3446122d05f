package ops

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestPlanIsExecutedOnlyAsItWasConfirmed(t *testing.T) {
	sent := 0
	plan := func(id int, warnings ...Warning) *Plan {
		p := &Plan{Warnings: warnings}
		p.dependOn(id)
		p.addEffect("orders", "delete topic orders", func(context.Context, Client) error {
			sent++
			return nil
		})
		return p
	}
	risk := func(text string) Warning {
		return Warning{Kind: "loss", Subject: "orders", Text: text, NeedsConfirmation: true}
	}
	for name, c := range map[string]struct {
		plan         *Plan
		confirmation Confirmation
		want         error
	}{
		"no risk":        {plan(1, Warning{Kind: "note"}), Unconfirmed, nil},
		"a risk":         {plan(1, risk("5 records")), Unconfirmed, ErrUnconfirmed},
		"--execute":      {plan(1, risk("5 records")), Confirmed, nil},
		"another figure": {plan(1, risk("6 records")), plan(1, risk("5 records")).Fingerprint(), nil},
		"a new risk":     {plan(1, risk("5 records")), plan(1).Fingerprint(), ErrOutdated},
		"another basis":  {plan(2), plan(1).Fingerprint(), ErrOutdated},
	} {
		sent = 0
		if _, err := c.plan.Execute(t.Context(), nil, c.confirmation); !errors.Is(err, c.want) || (sent == 1) != (c.want == nil) {
			t.Errorf("%s: got %v after %d requests, want %v", name, err, sent, c.want)
		}
	}
}

func TestExecutionReportsEachEffect(t *testing.T) {
	p := &Plan{}
	p.addStep([]Effect{{Text: "a"}, {Text: "b"}, {Text: "c"}, {Text: "d"}}, func(context.Context, Client) []error {
		return []error{nil, wrapError(kerr.PolicyViolation, "b"), wrapError(kerr.RequestTimedOut, "c"), wrapError(io.EOF, "d")}
	})
	p.addEffect("", "e", func(context.Context, Client) error {
		t.Error("a step ran after a failure")
		return nil
	})
	results, err := p.Execute(t.Context(), nil, Unconfirmed)
	want := []string{"done: a", "not done: b", "unknown: c", "unknown: d", "not done: e"}
	if got := results.Lines(); !slices.Equal(got, want) || !errors.Is(err, kerr.PolicyViolation) || !errors.Is(err, io.EOF) {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
}
