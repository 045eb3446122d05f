package console

import (
	"cmp"
	"context"
	"errors"
	"html/template"
	"net/http"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// formFunctions are the template functions for warnings, and for links to forms.
var formFunctions = template.FuncMap{
	"sentence": toSentence,
	"aclTable": func(rows []aclGroup, may permitted) aclTable { return aclTable{rows, may.Administer} },
}

// changeForm is a form that changes one thing and shows the equivalent command line. The form's URL identifies the object to
// change.
type changeForm struct {
	Title, Section string
	Back, BackText string // URL and link text of the page that the form belongs to
	Action         string // the URL of the form itself
	Text           string // what will happen
	Fields         []formField
	Button         string

	ShowsSettings bool // show the list of settings below the form
	Settings      []settingRow
	All           bool // also show settings that have their default value
	Hidden        []displayedError
	Loss          *lossPreview // the records that the change drops

	plannedChange
}

// plannedChange is the part of a form that shows and executes a plan of package ops.
type plannedChange struct {
	Command  suggest.Line
	Destroys bool // the change cannot be undone
	Failure  *displayedError
	Warnings []ops.Warning
	// Confirmation is the value of the field "confirm". The field is a checkbox if the plan needs a confirmation. Otherwise it is
	// hidden, and only lets the execution notice that the plan is no longer the one on the page.
	Confirmation      string
	NeedsConfirmation bool
	Outcomes          []string // of each effect, if only some are done

	// plan may return a plan together with a mistake in a field. The page then shows both.
	plan        func(context.Context, ops.Client) (*ops.Plan, error)
	needs       deniedError // the permission that the change needs
	isPreviewed bool        // the plan depends on no field, so the empty form shows it
	input       string      // what the plan is made of beside the fields; it comes back after the first space of "confirm"
	success     string      // the message after the change
	done        string      // the page to redirect to on success
	nothingDone string      // how the message of a missing confirmation begins; empty for "nothing was changed"
}

// formField is an input field of a change form.
type formField struct {
	Name, Label, Value, Help string
	Kind                     string // "text", "lines" or "password"; empty for a choice among Options
	Options                  []string
	Required                 bool
	Rows                     int // the height of a field with lines; 0 for the usual one
}

// serveChange serves a change form. After a success it redirects to Back, unless done is set.
func (v *pageRequest) serveChange(c *changeForm) error {
	c.done = cmp.Or(c.done, c.Back)
	return v.serveForm(&c.plannedChange, "change", c.Title, c.Section, c)
}

// serveForm serves a page whose body has a planned change. A GET shows the form. A POST either returns the equivalent command line
// or makes the change.
func (v *pageRequest) serveForm(c *plannedChange, name, title, section string, body any) error {
	if v.serveCommandIfRequested(c.Command) {
		return nil
	}
	var err error
	if v.isPost() || c.isPreviewed {
		err = v.runPlan(c)
	}
	if err == nil && v.isPost() {
		return v.succeed(c.successMessage(), c.done)
	}
	c.Failure, c.Destroys = v.toDisplayedError(err), c.Destroys || c.NeedsConfirmation
	return v.showPage(name, title, section, body)
}

func (v *pageRequest) isPost() bool { return v.r.Method == http.MethodPost }

// runPlan makes the plan of a form, and executes it if the form was sent.
func (v *pageRequest) runPlan(c *plannedChange) (err error) {
	defer func() { err = v.explainRejection(err, c.needs) }()
	// The checks ask all brokers. If one hangs, they must leave time for the change.
	planning, end := v.withShortTimeout()
	plan, err := c.plan(planning.ctx, planning.newOpsClient())
	end()
	if plan == nil {
		return err
	}
	c.Warnings, c.NeedsConfirmation = plan.Warnings, plan.NeedsConfirmation()
	if c.NeedsConfirmation || c.isPreviewed {
		c.Confirmation = strings.TrimSpace(string(plan.Fingerprint()) + " " + c.input)
	}
	if err != nil || !v.isPost() {
		return err
	}
	fingerprint, _, _ := strings.Cut(v.r.PostFormValue("confirm"), " ")
	results, err := plan.Execute(v.ctx, v.newOpsClient(), ops.Confirmation(fingerprint))
	c.Warnings, c.Outcomes = plan.Warnings, results.Lines()
	nothingDone := cmp.Or(c.nothingDone, "nothing was changed")
	switch {
	case errors.Is(err, ops.ErrUnconfirmed):
		return inputError(nothingDone + ": read the warning, and confirm it")
	case errors.Is(err, ops.ErrOutdated):
		return inputError(nothingDone + ", because the preview is out of date: check it, and send the form again")
	}
	return err
}

// explainRejection is opsError for a plan. A user who may make the change can still lack the permission to read what the plan needs.
func (v *pageRequest) explainRejection(err error, needs deniedError) error {
	for _, op := range []acl.Operation{needs.operation, acl.Describe, acl.DescribeConfigs} {
		if err != nil && !v.who.MayQuietly(op, needs.resource) {
			return opsError(err, op, needs.resource)
		}
	}
	return opsError(err, needs.operation, needs.resource)
}

// successMessage also has the warnings that the user has not confirmed, such as the tokens that stay valid.
func (c *plannedChange) successMessage() string {
	message := c.success
	for _, w := range c.Warnings {
		if !w.NeedsConfirmation {
			message += "\n" + toSentence(w.Text)
		}
	}
	return message
}

// formLines returns the non-empty lines of a form field, with surrounding spaces removed.
func formLines(text string) (all []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" {
			all = append(all, line)
		}
	}
	return all
}
