//go:build long

package log

import (
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/overlay"
)

// TestRandomHistoriesLong is the long run of [TestRandomHistoriesKeepAllPromises].
func TestRandomHistoriesLong(t *testing.T) {
	testkit.DrawSeed(t, "explore.seed")
	explore(t, 80_000)
}

// TestInterleavedHistories runs the explorer with the background goroutines, interleaved at every file operation and lock.
//
// The explorer runs on a fake clock, which advances only while all goroutines are known to wait. A goroutine that waits for a
// sync.Mutex does not count. So the tests are built again, with logtest.InterleavedMutex in its place.
func TestInterleavedHistories(t *testing.T) {
	testkit.DrawSeed(t, "explore.seed")
	program := overlay.BuildTests(t, sourcesWithInterleavedMutexes(t), ".")
	run := overlay.Command(t, program, "-test.run=^TestRandomHistoriesKeepAllPromises$", "-test.v", "-explore.count=20000",
		fmt.Sprint("-explore.seed=", *exploreSeed))
	flag.Visit(func(f *flag.Flag) {
		if strings.HasPrefix(f.Name, "explore.") {
			run.Args = append(run.Args, "-"+f.Name+"="+f.Value.String())
		}
	})
	out, err := run.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
}

// sourcesWithInterleavedMutexes returns the changed files of this package and of those below it, by their paths. Their
// lines keep their numbers.
func sourcesWithInterleavedMutexes(t *testing.T) map[string]string {
	const importLogtest = `; import "github.com/barnabas-broker/barnabas/log/internal/logtest"`
	mutex, packageClause := regexp.MustCompile(`sync\.(RW)?Mutex`), regexp.MustCompile(`(?m)^package \w+`)
	sources := map[string]string{}
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.Name() == "logtest":
			return filepath.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		b, err := os.ReadFile(path)
		if mutex.Match(b) {
			source := mutex.ReplaceAllString(string(b), "logtest.InterleavedMutex")
			source = packageClause.ReplaceAllString(source, "${0}"+importLogtest)
			sources[path] = source + "var _ sync.Once // keeps the import in use\n"
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if sources["internal/segment/set.go"] == "" {
		t.Fatal("the mutex of Log is not replaced, so no history would run the background goroutines")
	}
	return sources
}
