package log

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// listedNames returns a pattern for each name in the tables of all files and entries in the manual.
var listedNames = sync.OnceValue(func() (patterns []*regexp.Regexp) {
	page, err := os.ReadFile("../docs/internals/disk-format.md")
	if err != nil {
		panic(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## All files and entries\n")
	section, _, _ = strings.Cut(section, "\n## ")
	syntax := strings.NewReplacer(".", `\.`, "[", "(", "]", ")?", "<base offset>", `\d+`, "<offset>", `\d+`, "<n>", `\d+`, "<size>", `\d+`, "<partition>", `\d+`,
		"<topic>", `[\w.-]+`, "<file>", `.+`, "<id>", `[\w-]+`, "<numbers>", `[\w.-]+`, "/", "$|^")
	for _, row := range regexp.MustCompile("(?m)^\\| `(.*?)` \\|").FindAllStringSubmatch(section, -1) {
		for name := range strings.SplitSeq(row[1], "`, `") {
			patterns = append(patterns, regexp.MustCompile("^"+syntax.Replace(name)+"$"))
		}
	}
	return patterns
})

// isListed reports whether the manual has the name of a file or of a checkpoint entry. The explorer asks that for each file that it sees.
func isListed(name string) bool {
	return slices.ContainsFunc(listedNames(), func(pattern *regexp.Regexp) bool { return pattern.MatchString(name) })
}

// The explorer does not reach the files of other packages, so this test finds them in the sources.
func TestManualListsOurFilesAndEntries(t *testing.T) {
	files, entries := regexp.MustCompile(`"(\.barnabas-[a-z-]*[a-z])"`), regexp.MustCompile(`Entry += "([a-z-]+)"|OwnPrefix \+ "([a-z-]+)"`)
	var found []string
	for _, folder := range []string{"log", "log/internal/*", "broker/*", "internal/config", "internal/node", "internal/node/*"} {
		paths, _ := filepath.Glob("../" + folder + "/*.go")
		for _, path := range slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
			source, err := os.ReadFile(path)
			noError(t, err)
			for _, match := range files.FindAllSubmatch(source, -1) {
				found = append(found, string(match[1]))
			}
			for _, match := range entries.FindAllSubmatch(source, -1) {
				if strings.HasPrefix(folder, "log") {
					found = append(found, "barnabas:"+string(match[1])+string(match[2]))
				}
			}
		}
	}
	if len(found) < 20 || isListed(".barnabas-other") {
		t.Fatalf("the sources have only %q, or each name counts as listed", found)
	}
	for _, name := range found {
		if !isListed(name) && !isListed(name+":t") && !isListed(name+":1:t") {
			t.Errorf("docs/internals/disk-format.md does not list %s", name)
		}
	}
}
