package bundle

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"strings"
	"testing"
)

func TestBundleHasNoPasswordOfURL(t *testing.T) {
	var packed bytes.Buffer
	log := func(context.Context) ([]byte, error) { return []byte("url = https://kafka:canary@issuer/keys\n"), nil }
	if _, err := writeArchive(t.Context(), &packed, []archiveFile{{"log.txt", log}}); err != nil {
		t.Fatal(err)
	}
	z, err := gzip.NewReader(&packed)
	if err != nil {
		t.Fatal(err)
	}
	archive, err := io.ReadAll(z)
	if err != nil || bytes.Contains(archive, []byte("canary")) || !bytes.Contains(archive, []byte("@issuer/keys")) {
		t.Errorf("%v: %s", err, bytes.Trim(archive, "\x00"))
	}
}

func TestEmptyJournalIsReported(t *testing.T) {
	empty := func(context.Context) ([]byte, error) { return nil, nil }
	missing, err := writeArchive(t.Context(), io.Discard, []archiveFile{{"log.txt", requireLogLines(empty)}})
	if err != nil || len(missing) != 1 || !strings.Contains(missing[0], "--log names a log file") {
		t.Errorf("%q, %v", missing, err)
	}
}
