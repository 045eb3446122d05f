package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// testChain is the chain of node 1. It is its own headStore, and saves the head only when a test says so.
type testChain struct {
	t        *testing.T
	path     string
	ring     keys.Ring
	maxBytes int64
	file     *chainedFile
	noted    string
	noteErr  error
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newTestChain(t *testing.T, maxBytes int64) *testChain {
	c := &testChain{t: t, path: filepath.Join(t.TempDir(), "audit.log"), ring: keys.Ring{keys.New()}, maxBytes: maxBytes}
	c.restart()
	t.Cleanup(func() { c.file.File.Close() })
	return c
}

func (c *testChain) load(context.Context) (string, error) { return c.noted, nil }

func (c *testChain) save(_ context.Context, head string) error {
	if c.noteErr == nil {
		c.noted = head
	}
	return c.noteErr
}

// restart opens the chain as after a kill.
func (c *testChain) restart() {
	if c.file != nil {
		c.file.File.Close()
	}
	file, err := openChainedFile(c.t.Context(), &File{path: c.path}, newChainKeys(c.ring, 1), c.maxBytes, c, slog.New(slog.DiscardHandler))
	must(c.t, err)
	c.file = file
}

func (c *testChain) write(count int) {
	for range count {
		must(c.t, c.file.append([]byte(`{"kind":"access","principal":"User:alice"}`)))
	}
}

func (c *testChain) writeAndNote(count int) {
	c.write(count)
	must(c.t, c.file.saveHead(c.t.Context()))
}

func (c *testChain) files() []string {
	rotated, _ := filepath.Glob(c.path + ".0*")
	return append(rotated, c.path)
}

func (c *testChain) lines(path string) [][]byte {
	text, err := os.ReadFile(path)
	must(c.t, err)
	return slices.Collect(bytes.Lines(text))
}

func (c *testChain) replace(path string, lines ...[]byte) {
	os.Remove(path) // ext4 syncs a file that is overwritten
	must(c.t, os.WriteFile(path, bytes.Join(lines, nil), 0o600))
}

func (c *testChain) verify() Report {
	head, err := ParseHead(c.noted)
	must(c.t, err)
	report, err := Verify(c.t.Context(), c.path, c.ring, 1, head)
	must(c.t, err)
	return report
}

// wantFaults takes texts such as "7 removed".
func (c *testChain) wantFaults(want ...string) Report {
	c.t.Helper()
	report := c.verify()
	if !slices.EqualFunc(report.Faults, want, func(f Fault, text string) bool { return fmt.Sprint(f.Entry, " ", f.Kind) == text }) {
		c.t.Fatalf("faults %v, want %q", report.Faults, want)
	}
	return report
}

func TestThousandRandomChangesAreFound(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	c := newTestChain(t, 12<<10)
	c.writeAndNote(70)
	if c.wantFaults().First == 1 {
		t.Fatal("the bound has deleted nothing")
	}
	files := c.files()
	for range 1000 {
		path := files[random.IntN(len(files))]
		original := c.lines(path)
		lines := slices.Clone(original)
		i := random.IntN(len(lines))
		line := bytes.Clone(lines[i])
		at := random.IntN(len(line))
		first, _ := c.file.firstLink(path)
		entry, kind := first.Seq+int64(i), "changed"
		how := random.IntN(10)
		switch how {
		case 0:
			line[at] ^= byte(1 + random.IntN(255))
			lines[i] = line
		case 1:
			lines[i] = slices.Delete(line, at, at+1)
		case 2:
			lines[i] = slices.Insert(line, at, byte(' '+random.IntN(95)))
		case 3:
			lines, kind = slices.Delete(lines, i, i+1), "removed"
		case 4: // a repeated entry
			lines, kind, entry = slices.Insert(lines, i, line), "added", entry+1
		case 5: // a forged entry
			lines, kind = slices.Insert(lines, i, bytes.Replace(line, []byte("alice"), []byte("carol"), 1)), "added"
		case 6: // a cut between entries
			lines, kind = lines[:i], "removed"
		case 7: // a cut in an entry
			lines = append(lines[:i], line[:max(at, 1)])
		case 8: // a deleted file
			lines, kind, entry = nil, "removed", first.Seq
		case 9: // another order
			i = min(i, len(lines)-2)
			lines[i], lines[i+1] = lines[i+1], lines[i]
			kind, entry = "removed", first.Seq+int64(i)
		}
		c.replace(path, lines...)
		if lines == nil {
			must(t, os.Remove(path))
		}
		if faults := c.verify().Faults; len(faults) == 0 || faults[0].Entry != entry || faults[0].Kind != kind {
			t.Fatalf("change %d at byte %d: want entry %d %s, got %v", how, at, entry, kind, faults)
		}
		c.replace(path, original...)
	}
	c.wantFaults()
}

func TestChainContinuesAfterCrashWithTornLine(t *testing.T) {
	c := newTestChain(t, 16<<10)
	c.writeAndNote(3)
	for _, tear := range []func([]byte) []byte{
		func(line []byte) []byte { return line[:3] },
		func(line []byte) []byte { return line[:len(line)-1] },
		func(line []byte) []byte { return append(line[:40], make([]byte, 9000)...) },
	} {
		c.write(11) // more than a file, and not noted
		lines := c.lines(c.path)
		lines[len(lines)-1] = tear(lines[len(lines)-1])
		c.replace(c.path, lines...)
		if !c.wantFaults().Incomplete {
			t.Error("the torn line is not reported")
		}
		c.restart()
	}
	c.writeAndNote(1)
	if report := c.wantFaults(); report.Last != 34 || report.Incomplete {
		t.Errorf("%+v", report)
	}
	c.replace(c.path, append(c.lines(c.path), []byte(`{"seq":35,"kind":"access"}`))...)
	c.wantFaults("35 added")
}

func TestRestartDoesNotHideCutLog(t *testing.T) {
	for _, kept := range []int{0, 4} {
		c := newTestChain(t, -1)
		c.writeAndNote(10)
		lines := c.lines(c.path)
		c.replace(c.path, append(lines[:kept], lines[kept][:20])...)
		for range 2 {
			c.restart()
			c.writeAndNote(20)
			c.wantFaults(fmt.Sprint(kept+1, " removed"))
		}
	}
}

func TestOtherChainWithSameKeyIsFound(t *testing.T) {
	c, other := newTestChain(t, -1), newTestChain(t, -1)
	c.writeAndNote(5)
	if report, err := Verify(t.Context(), c.path, c.ring, 2, Head{}); err != nil || report.FaultCount == 0 {
		t.Errorf("the log passes as that of another node: %v", err)
	}
	other.ring = c.ring
	other.restart()
	must(t, other.file.append([]byte(`{"kind":"other"}`)))
	other.write(7)
	c.replace(c.path, other.lines(other.path)...)
	c.wantFaults("5 changed")
	c.restart()
	c.writeAndNote(10)
	c.wantFaults("9 added", "9 changed")
}

func TestBoundDoesNotHideDeletedFile(t *testing.T) {
	c := newTestChain(t, 16<<10)
	c.writeAndNote(40)
	files := c.files()
	must(t, os.Remove(files[0]))
	lines := c.lines(files[3])
	must(t, os.Truncate(files[3], 1<<20)) // must not make the node give up older files
	c.restart()
	c.writeAndNote(1)
	c.replace(files[3], lines...)
	c.wantFaults("1 removed")
}

func sizeOfDir(t *testing.T, dir string) (size int64) {
	entries, err := os.ReadDir(dir)
	must(t, err)
	for _, e := range entries {
		info, err := e.Info()
		must(t, err)
		size += info.Size()
	}
	return size
}

func TestChainDeletesFilesOnlyAfterNote(t *testing.T) {
	c := newTestChain(t, 16<<10)
	c.writeAndNote(1)
	c.write(100)
	c.noteErr = errors.New("no controller")
	if c.file.saveHead(t.Context()) == nil || c.wantFaults().First != 1 {
		t.Fatal("files were deleted without saving the head")
	}
	c.noteErr = nil
	for range 10 {
		c.writeAndNote(3)
		c.wantFaults()
		if size := sizeOfDir(t, filepath.Dir(c.path)); size > c.maxBytes*7/8 || size < c.maxBytes*3/4 {
			t.Fatalf("the files have %d bytes", size)
		}
	}
}

func TestFileWithoutKeyKeepsItsBound(t *testing.T) {
	dir := t.TempDir()
	c := config.Audit{LogFile: filepath.Join(dir, "audit.log"), MaxBytes: 8000}
	sink, err := Open(t.Context(), c, 1, nil, nil, slog.Default())
	must(t, err)
	defer sink.Close()
	for n := range 200 {
		sink.Write(bytes.Repeat([]byte("x"), 99), func(err error) { must(t, err) })
		if size := sizeOfDir(t, dir); size > 8000 || (n > 80 && size < 6000) {
			t.Fatalf("the files have %d bytes", size)
		}
	}
}

func TestChainBeginsBesideOldFileAndSurvivesNewKey(t *testing.T) {
	c := newTestChain(t, -1)
	c.replace(c.path, []byte(`{"seq":7,"kind":"access"}`+"\n"))
	c.restart()
	c.write(2) // the node is killed before it first saves the head
	c.ring = keys.Ring{keys.New(), c.ring[0]}
	c.restart()
	c.writeAndNote(1)
	c.wantFaults()
	var numbers []int64
	err := visitPages(t, c.path, adminapi.AuditScan{}, func(page adminapi.AuditPage) {
		for line := range bytes.Lines(page.Lines) {
			var l link
			if !page.IsUnchained {
				must(t, json.Unmarshal(line, &l))
			}
			numbers = append(numbers, l.Seq)
		}
	})
	if err != nil || !slices.Equal(numbers, []int64{0, 1, 2, 3}) {
		t.Error(numbers, err)
	}
	c.ring = c.ring[:1]
	c.wantFaults("1 changed")
}

func TestHugeChangeIsSplitIntoReadableLines(t *testing.T) {
	const size = entryMaxBytes / 5
	lines, err := appendEventLines(&Event{Changes: []Change{{What: strings.Repeat("\x01", size)}}}, nil)
	must(t, err)
	found := 0
	for _, line := range lines {
		found += bytes.Count(line, []byte(`\`))
		if len(line) > entryMaxBytes {
			t.Errorf("a line has %d bytes", len(line))
		}
	}
	if found != size {
		t.Errorf("%d of %d bytes are recorded", found, size)
	}
}
