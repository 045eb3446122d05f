package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMarkerIsFoundAfterHolesAndAcrossReads(t *testing.T) {
	for shift := 12; shift <= 23; shift++ {
		for _, padding := range []int{0, 1<<shift - 5} {
			f, err := os.Create(filepath.Join(t.TempDir(), "disk"))
			if err != nil {
				t.Fatal(err)
			}
			f.WriteAt([]byte(strings.Repeat("x", padding)+Marker), 1<<shift)
			f.Close()
			if _, err := searchMarker(f.Name()); err == nil || !strings.Contains(err.Error(), "has the marker") {
				t.Errorf("after a hole of %d bytes and %d others: %v", 1<<shift, padding, err)
			}
		}
	}
}
