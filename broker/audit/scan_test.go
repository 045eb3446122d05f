package audit

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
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
