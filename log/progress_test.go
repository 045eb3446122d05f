package log

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

// The progress file only shortens a start. A directory in its place holds no notes that the start would have to void.
func TestDirectoryInPlaceOfProgressFileIsIgnored(t *testing.T) {
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, progressName, "something"), 0o755); err != nil {
		t.Fatal(err)
	}
	m, err := OpenManager(t.Context(), ManagerOptions{Dirs: []string{dir}, Config: compactConfig()})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Discard()
	if _, err := m.Create(protocol.TopicPartition{Topic: "t"}, protocol.NewUUID(), nil, ""); err != nil {
		t.Error(err)
	}
}
