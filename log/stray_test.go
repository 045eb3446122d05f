package log

import (
	"os"
	"path/filepath"
	"testing"
)

// A power cut soon after the creation of a topic leaves a log without records, which the broker sets aside.
func TestStartRemovesStrayDirectoryWithoutRecords(t *testing.T) {
	for name, tt := range map[string]struct {
		files map[string]string
		kept  int
	}{
		"empty":        {},
		"no records":   {files: map[string]string{PartitionMetadataName: "x", LeaderEpochCheckpointName: "x", segmentName(0, logSuffix): ""}},
		"records":      {files: map[string]string{PartitionMetadataName: "x", segmentName(0, logSuffix): "x"}, kept: 1},
		"another file": {files: map[string]string{"notes": "x"}, kept: 1},
	} {
		dir := t.TempDir()
		stray := filepath.Join(dir, suffixedName(testPartition, straySuffix))
		if err := os.Mkdir(stray, 0o755); err != nil {
			t.Fatal(err)
		}
		for file, content := range tt.files {
			if err := os.WriteFile(filepath.Join(stray, file), []byte(content), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		testManager(t, dir, nil)
		if left, err := filepath.Glob(filepath.Join(dir, "*"+straySuffix)); err != nil || len(left) != tt.kept {
			t.Errorf("%s: left are %v, %v", name, left, err)
		}
	}
}
