package doctor

import (
	"fmt"
	"io"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// Status is the outcome of a check.
type Status string

// The statuses.
const (
	OK      Status = "ok"
	Warning Status = "warning" // the broker would run, but something is unsafe or unwise
	Problem Status = "problem" // the broker does not start, or clients cannot use it
	Skipped Status = "skipped" // the check was not run
)

// Check is the result of one check.
type Check struct {
	Area   string `json:"area"` // configuration, listener, certificate, sasl, acl, brokers, settings, storage, limits
	Status Status `json:"status"`
	Text   string `json:"text"`
	Do     string `json:"do,omitempty"` // what to do about it
}

// Client is what a client of one listener needs.
type Client struct {
	Listener         string   `json:"listener"`
	Address          string   `json:"address"` // the advertised address
	SecurityProtocol string   `json:"securityProtocol"`
	Mechanisms       []string `json:"mechanisms,omitempty"`
	Certificate      string   `json:"clientCertificate,omitempty"` // none, requested or required
	Properties       string   `json:"properties"`                  // a properties file for Java clients
}

// Report holds the results of all checks, and the settings that clients need.
type Report struct {
	Checks  []Check  `json:"checks"`
	Clients []Client `json:"clients"`
}

func (r *Report) add(area string, status Status, do, format string, args ...any) {
	r.Checks = append(r.Checks, Check{Area: area, Status: status, Text: fmt.Sprintf(format, args...), Do: do})
}

// Count returns the number of checks with status s.
func (r *Report) Count(s Status) (n int) {
	for _, c := range r.Checks {
		if c.Status == s {
			n++
		}
	}
	return n
}

// WriteTo writes the report for a person.
func (r *Report) WriteTo(out io.Writer) (int64, error) {
	var b strings.Builder
	for _, c := range r.Checks {
		fmt.Fprintf(&b, "%-8s %-13s %s\n", c.Status, c.Area, replaceControlChars(c.Text))
		if c.Do != "" && c.Status != OK {
			fmt.Fprintf(&b, "%-22s %s\n", "", replaceControlChars(c.Do))
		}
	}
	for _, c := range r.Clients {
		fmt.Fprintf(&b, "\nclients of listener %s, %s:\n", c.Listener, c.Address)
		for _, line := range strings.Split(strings.TrimSuffix(c.Properties, "\n"), "\n") {
			fmt.Fprintln(&b, "    "+line)
		}
	}
	fmt.Fprintf(&b, "\n%s, %s\n", ops.FormatCount(r.Count(Problem), "problem"), ops.FormatCount(r.Count(Warning), "warning"))
	n, err := io.WriteString(out, b.String())
	return int64(n), err
}

// replaceControlChars replaces control characters, so that a text from elsewhere cannot look like a line of the report.
func replaceControlChars(s string) string {
	return strings.Map(func(c rune) rune {
		if c < ' ' || c == 0x7f {
			return ' '
		}
		return c
	}, s)
}
