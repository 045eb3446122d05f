package audit

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

func visitPages(t *testing.T, path string, req adminapi.AuditScan, visit func(adminapi.AuditPage)) error {
	for {
		page, err := Scan(t.Context(), path, req)
		if err != nil {
			return err
		}
		visit(page)
		if page.Next == nil {
			return nil
		}
		req.From = page.Next
	}
}

func TestScanFollowsARotationBetweenPages(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	f := &File{path: path, rotateBytes: 3 * adminapi.PageBytes, infix: plainInfix, onRotated: func() {}}
	defer f.Close()
	var written, read bytes.Buffer
	write := func(count int) {
		for range count {
			line := fmt.Sprintf(`{"n":%d,"reason":"%s"}`, written.Len(), strings.Repeat("x", adminapi.PageBytes/10))
			must(t, f.append([]byte(line)))
			written.WriteString(line + "\n")
		}
	}
	write(25)
	must(t, visitPages(t, path, adminapi.AuditScan{}, func(page adminapi.AuditPage) {
		if read.Len() == 0 {
			write(40)
		}
		if len(page.Lines) > adminapi.PageBytes*12/10 {
			t.Errorf("a page has %d bytes", len(page.Lines))
		}
		read.Write(page.Lines)
	}))
	if !bytes.Equal(read.Bytes(), written.Bytes()) {
		t.Errorf("%d bytes were read, of %d", read.Len(), written.Len())
	}

	err := visitPages(t, path, adminapi.AuditScan{}, func(adminapi.AuditPage) { os.Remove(path + ".plain.0000000001") })
	if !errors.Is(err, ErrRotatedAway) {
		t.Errorf("the deletion of a file in which the scan has paused: %v", err)
	}
}

// Such a file looks like one line that is still being written.
func TestScanRejectsLinesThatEndWithCR(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	if err := os.WriteFile(path, bytes.Repeat([]byte(`{"time":"2027-01-08T17:23:15.412Z","kind":"access"}`+"\r"), 2), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Scan(t.Context(), path, adminapi.AuditScan{}); !errors.Is(err, errCRAlone) {
		t.Errorf("the scan has ended with %v", err)
	}
}

// The texts are short and have few letters, so that they occur at the ends of lines and of blocks.
func TestScanSelectsWhatTheSelectorDoes(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	random, path := rand.New(rand.NewPCG(seed, 0)), filepath.Join(t.TempDir(), "audit.log")
	word := func(length int) (text []byte) {
		for range length {
			text = append(text, "aaabBc\"}\xc3"[random.IntN(9)])
		}
		return text
	}
	var lines [][]byte
	for i := range 4000 {
		line := slices.Concat([]byte(entryStart), word(random.IntN(150)))
		switch {
		case i%1500 == 1000:
			line = slices.Concat(line, bytes.Repeat([]byte("x"), blockBytes), word(20))
		case random.IntN(100) == 0:
			line = word(random.IntN(3))
		case random.IntN(100) == 0:
			line = slices.Concat([]byte("{"+coverageText), word(5))
		}
		lines = append(lines, line)
	}
	lines = append(lines, slices.Concat([]byte(entryStart), word(100), []byte("}"))) // without a line end
	must(t, os.WriteFile(path, bytes.Join(lines, []byte("\n")), 0o600))
	for range 40 {
		var req adminapi.AuditScan
		for range random.IntN(3) {
			req.Texts = append(req.Texts, [][]byte{word(random.IntN(7)), word(1 + random.IntN(80))})
		}
		for range random.IntN(2) {
			req.TextsInAnyCase = append(req.TextsInAnyCase, word(random.IntN(7)))
		}
		var got, want []byte
		for _, line := range lines {
			if NewSelector(&req)(line) {
				want = append(append(want, line...), '\n')
			}
		}
		must(t, visitPages(t, path, req, func(page adminapi.AuditPage) { got = append(got, page.Lines...) }))
		if !bytes.Equal(got, want) {
			t.Fatalf("%q and %q: %d bytes, want %d", req.Texts, req.TextsInAnyCase, len(got), len(want))
		}
	}
}
