package suites

import (
	"bufio"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

var (
	testBegins = regexp.MustCompile(`^=== RUN +(\S+)$`)
	testGoesOn = regexp.MustCompile(`^=== (?:RUN|CONT|NAME) +(\S+)$`)
	testSays   = regexp.MustCompile(`^    \w+_test\.go:\d+: (.+)$`) // not panic.go: what a test says as it cleans up
	testEnds   = regexp.MustCompile(`--- (PASS|FAIL|SKIP): (\S+) \(([0-9.]+s)\)`)
)

// parseGoTest reads what a Go test prints with -test.v.
func parseGoTest(path string) ([]result, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var order []string
	ended := map[string]result{}
	lastLine := map[string]string{} // the last line of each test
	current := ""
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		line := lines.Text()
		if m := testGoesOn.FindStringSubmatch(line); m != nil {
			current = m[1]
		} else if m := testSays.FindStringSubmatch(line); m != nil {
			lastLine[current] = m[1]
		}
		if m := testBegins.FindStringSubmatch(line); m != nil {
			order = append(order, m[1])
			continue
		}
		m := testEnds.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		r := result{Name: m[2], Status: map[string]status{"PASS": passed, "FAIL": failed, "SKIP": skipped}[m[1]]}
		r.Duration, _ = time.ParseDuration(m[3])
		if r.Status == skipped {
			r.Reason = lastLine[r.Name]
		}
		ended[r.Name] = r
	}
	if err := lines.Err(); err != nil {
		return nil, err
	}
	var results []result
	for _, name := range order {
		if strings.Contains(name, "/") {
			continue
		}
		r, ok := ended[name]
		if !ok {
			r = result{Name: name, Status: failed, Reason: "began and did not end"}
		}
		if r.Status == failed {
			r.Failures = innermostFailures(name, order, ended)
		}
		results = append(results, r)
	}
	return results, nil
}

// innermostFailures are the sub-tests of a test that failed, without those that failed
// only in their own sub-tests.
func innermostFailures(test string, order []string, ended map[string]result) []string {
	var names []string
	for _, name := range order {
		if !strings.HasPrefix(name, test+"/") || ended[name].Status == passed || ended[name].Status == skipped {
			continue
		}
		names = slices.DeleteFunc(names, func(outer string) bool { return strings.HasPrefix(name, outer+"/") })
		names = append(names, name)
	}
	return names
}

// parseReport reads what the class Report wrote: one result for each method. A test that did not run to its end has failed, and so has one
// that was skipped, unless skips are allowed: on Barnabas the list has a reason for each.
func parseReport(path string, allowSkips bool) ([]result, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	type state struct {
		result
		open map[string]bool // runs that began and have not ended
		ran  bool
	}
	var order []string
	states := map[string]*state{}
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		fields := strings.SplitN(lines.Text(), "\t", 4)
		if len(fields) < 4 {
			continue // cut off as the JVM was killed
		}
		what, run, reason := fields[0], fields[1], fields[3]
		name, _, _ := strings.Cut(run, "/")
		s := states[name]
		if s == nil {
			s = &state{result: result{Name: name, Status: passed}, open: map[string]bool{}}
			states[name], order = s, append(order, name)
		}
		if what == "planned" {
			continue
		}
		s.ran = true
		if what == "begun" {
			s.open[run] = true
			continue
		}
		delete(s.open, run)
		took, _ := time.ParseDuration(fields[2] + "ms")
		s.Duration += took
		switch {
		case what == "skipped" && allowSkips:
			if s.Status == passed {
				s.Status, s.Reason = skipped, reason
			}
		case what != "passed":
			if what == "skipped" {
				reason = "skipped: " + reason
			}
			if s.Status != failed {
				s.Status, s.Reason = failed, reason
			}
			if run != name {
				s.Failures = append(s.Failures, run)
			}
		}
	}
	var results []result
	for _, name := range order {
		s := states[name]
		class, _, _ := strings.Cut(name, ".")
		if !s.ran && states[class] != nil {
			continue // the whole class was skipped or failed, which has its own line
		}
		if !s.ran {
			s.Status, s.Reason = failed, "did not run"
		} else if len(s.open) > 0 {
			s.Status, s.Reason = failed, "began and did not end"
		}
		results = append(results, s.result)
	}
	return results, lines.Err()
}

var (
	librdkafkaTest = regexp.MustCompile(`_TEST\((\d{4}_\w+),([^)]*)`)
	leftOut        = regexp.MustCompile(`\bTEST_F_(LOCAL|MANUAL|KNOWN_ISSUE)\b`)
	summaryLine    = regexp.MustCompile(`^\|(?:\x1b\[[0-9;]*m)? (\w+) +\| +(\w+) \| +([0-9.]+)s (?:\x1b\[[0-9;]*m)?\|(.*)$`)
	failureLine    = regexp.MustCompile(`^(?:\x1b\[[0-9;]*m)*### Test "(\w+).*" failed at`)
	escape         = regexp.MustCompile(`\x1b\[[0-9;]*m`)
)

// librdkafkaTests reads the names of the tests from the table in test.c: those that need a
// broker, are not interactive and do not hit a known bug of librdkafka.
func librdkafkaTests(path string) ([]string, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, m := range librdkafkaTest.FindAllStringSubmatch(string(data), -1) {
		name, flags := m[1], m[2]
		if !leftOut.MatchString(flags) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("%s: no tests in it", path)
	}
	return names, nil
}

// parseTestRunner reads the summary at the end of a run, and what failed before it: a
// runner that cannot clean up after a failure ends without a summary.
func parseTestRunner(path string) (map[string]result, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	states := map[string]result{}
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 64<<20)
	failing := ""
	for lines.Scan() {
		if failing != "" {
			states[failing] = result{Status: failed, Reason: strings.TrimSpace(escape.ReplaceAllString(lines.Text(), ""))}
			failing = ""
		}
		if m := failureLine.FindStringSubmatch(lines.Text()); m != nil {
			if _, ok := states[m[1]]; !ok {
				failing = m[1]
			}
			continue
		}
		m := summaryLine.FindStringSubmatch(lines.Text())
		if m == nil {
			continue
		}
		r := result{Status: failed, Reason: strings.TrimSpace(escape.ReplaceAllString(m[4], ""))}
		switch m[2] {
		case "PASSED":
			r.Status, r.Reason = passed, ""
		case "SKIPPED":
			r.Status = skipped
			if r.Reason == "" {
				r.Reason = "of another scenario: a broker that creates no topics on demand"
			}
		}
		r.Duration, _ = time.ParseDuration(m[3] + "s")
		states[m[1]] = r
	}
	return states, lines.Err()
}
