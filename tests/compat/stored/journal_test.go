package stored

import (
	"io/fs"
	"maps"
	"os"
	"strings"
	"testing"
)

// The command gets neither the settings nor the key, although the journal has records of an encrypted topic.
func TestStoredJournalIsAppliedOffline(t *testing.T) {
	f := unpack(t, "testdata/b6c2d1b1/"+powerCut)
	stopped := unpack(t, "testdata/b6c2d1b1/"+cleanStop)
	dir, stoppedDir := f.path("disk/data"), stopped.path("disk/data")
	before, stoppedBefore := readTree(t, dir), readTree(t, stoppedDir)
	expectRejection := func(want string, dirs ...string) {
		t.Helper()
		_, errs, code := tryToRun(nil, append([]string{"cluster", "apply-journal"}, dirs...)...)
		if code != 1 || !strings.Contains(errs, want) {
			t.Errorf("exit code %d, want 1 and %q:\n%s", code, want, errs)
		}
	}
	expectRejection("it does not exist", dir, f.path("typo"))
	expectRejection("it has no meta.properties", dir, f.path("disk"))
	if !maps.Equal(before, readTree(t, dir)) || f.has("typo") {
		t.Fatal("a rejected command has changed files")
	}

	expect(t, "output", strings.Split(run(t, nil, "cluster", "apply-journal", dir, stoppedDir), "\n"),
		dir+": the journal is applied and removed (logs synced: 12, records restored: 44)", stoppedDir+": there is no journal", "")
	if !maps.Equal(stoppedBefore, readTree(t, stoppedDir)) {
		t.Error("the directory of a clean stop has changed")
	}
	after := readTree(t, dir)
	if !strings.Contains(after["orders-0/00000000000000000000.log"], onlyInJournal) {
		t.Error("the segment lacks the record from the journal")
	}
	expect(t, "the second output", strings.Split(run(t, nil, "cluster", "apply-journal", dir), "\n"), dir+": there is no journal", "")

	checkNode(t, f)
	expectRejection("is in use", dir)
}

// readTree returns the contents of all files below a directory, by their relative paths.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	contents, tree := map[string]string{}, os.DirFS(dir)
	must(t, fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(tree, name)
		contents[name] = string(content)
		return err
	}))
	return contents
}
