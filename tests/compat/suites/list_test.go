package suites

import (
	"bufio"
	"cmp"
	"fmt"
	"os"
	"strings"
)

// readList reads a list of tests that cannot pass: lines of a test's name and, after
// blanks, the reason. A line that ends with a colon is the reason of the tests on the lines
// below it, up to an empty one. A sub-test is named as Go does, Test/sub; only that part of
// its test is excused then. Lines that begin with # are comments.
func readList(path string) (map[string]string, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	list := map[string]string{}
	ofAll := "" // the reason of a group
	lines := bufio.NewScanner(f)
	for n := 1; lines.Scan(); n++ {
		line := strings.TrimSpace(lines.Text())
		if line == "" {
			ofAll = ""
		}
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if reason, ok := strings.CutSuffix(line, ":"); ok {
			ofAll = reason
			continue
		}
		name, reason, _ := strings.Cut(line, " ")
		if reason = cmp.Or(strings.TrimSpace(reason), ofAll); reason == "" {
			return nil, fmt.Errorf("%s:%d: %s has no reason", path, n, name)
		}
		if _, twice := list[name]; twice {
			return nil, fmt.Errorf("%s:%d: %s is listed twice", path, n, name)
		}
		list[name] = reason
	}
	return list, lines.Err()
}
