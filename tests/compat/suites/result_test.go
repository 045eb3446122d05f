package suites

import (
	"regexp"
	"slices"
	"strings"
	"time"
)

// status is how one test ended.
type status string

const (
	passed  status = "pass"
	failed  status = "FAIL"
	skipped status = "skip" // by the suite itself
	listed  status = "listed"
)

// result is one case of a suite. It is passed between processes as JSON.
type result struct {
	Name     string
	Status   status
	Duration time.Duration
	Reason   string
	Failures []string // of a test with sub-tests: the innermost that failed
}

// outcome is one run of a suite.
type outcome struct {
	list    map[string]string // tests that cannot pass: the reason of each
	results []result
}

// complete gives tests their place on the list: those that were not run for it, and those
// that failed in nothing but what is listed.
func (o *outcome) complete(notRun map[string]bool, wanted *regexp.Regexp) {
	for i := range o.results {
		r := &o.results[i]
		if r.Status != failed {
			continue
		}
		var reasons []string
		for _, name := range append([]string{r.Name}, r.Failures...) {
			if reason, ok := o.list[name]; ok && !slices.Contains(reasons, name+": "+reason) {
				reasons = append(reasons, name+": "+reason)
			}
		}
		unlisted := slices.DeleteFunc(slices.Clone(r.Failures), func(name string) bool { _, ok := o.list[name]; return ok })
		_, whole := o.list[r.Name]
		if whole || (len(unlisted) == 0 && len(r.Failures) > 0) {
			r.Status, r.Reason = listed, strings.Join(reasons, "; ")
		} else if len(r.Failures) > 0 {
			r.Reason = strings.TrimSuffix("failed: "+strings.Join(unlisted, ", ")+": "+r.Reason, ": ")
		}
	}
	for name := range notRun {
		seen := slices.ContainsFunc(o.results, func(r result) bool { return r.Name == name })
		if !seen && wanted.MatchString(name) {
			o.results = append(o.results, result{Name: name, Status: listed, Reason: o.list[name]})
		}
	}
	slices.SortFunc(o.results, func(a, b result) int { return strings.Compare(a.Name, b.Name) })
}
