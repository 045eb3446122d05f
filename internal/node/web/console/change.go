package console

import (
	"net/http"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
)

// changeForm is a form that changes one thing and shows the equivalent command line. The form's URL identifies the object to
// change.
type changeForm struct {
	Title, Section string
	Back, BackText string // URL and link text of the page that the form belongs to
	Action         string // the URL of the form itself
	Text           string // what will happen
	Fields         []formField
	Command        suggest.Line
	Button         string
	Destroys       bool // the change cannot be undone
	Failure        *displayedError

	ShowsSettings bool // show the list of settings below the form
	Settings      []settingRow
	All           bool // also show settings that have their default value
	Hidden        []displayedError
	Loss          *lossPreview // the records that a change of settings drops, if it waits for a confirmation

	run  func() error
	done string // the page to redirect to on success; empty means Back
}

// formField is an input field of a change form.
type formField struct {
	Name, Label, Value, Help string
	Kind                     string // "text", "lines" or "password"; empty for a choice among Options
	Options                  []string
	Required                 bool
	Rows                     int // the height of a field with lines; 0 for the usual one
}

// serveChange serves a change form. A GET shows the form. A POST either returns the equivalent command line or makes the
// change.
func (v *pageRequest) serveChange(c *changeForm) error {
	if v.r.Method == http.MethodPost {
		if v.serveCommandIfRequested(c.Command) {
			return nil
		}
		err := c.run()
		if err == nil && c.done != "" {
			return v.seeOther(c.done)
		}
		if err == nil {
			return v.seeOther(c.Back)
		}
		c.Failure = v.toDisplayedError(err)
	}
	return v.showPage("change", c.Title, c.Section, c)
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
