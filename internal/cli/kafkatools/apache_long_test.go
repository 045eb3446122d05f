//go:build long

package kafkatools_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"
)

func TestApacheToolsPrintTheTranscript(t *testing.T) {
	path, err := filepath.Abs(transcriptFile)
	if err != nil {
		t.Fatal(err)
	}
	transcript, run := readTranscript(t), startApacheTools(t, "4.4.0")
	if !*update {
		replay(t, transcript, run, t.Errorf)
		return
	}
	transcript.Comment = []byte(replay(t, transcript, run, t.Logf))
	if err := os.WriteFile(path, txtar.Format(transcript), 0o644); err != nil {
		t.Fatal(err)
	}
}
