//go:build peers

package cluster

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestDiskIsRepairedWhileAnotherNamespaceHasItsMount(t *testing.T) {
	d, err := MountDisk(filepath.Join(t.TempDir(), "disk"))
	if err != nil {
		t.Skipf("it needs root and loop devices: %v", err)
	}
	defer d.Unmount()
	other := exec.Command("unshare", "--mount", "sh", "-c", "echo; sleep 1")
	out, err := other.StdoutPipe()
	if err := errors.Join(err, d.Sync(), other.Start()); err != nil {
		t.Fatal(err)
	}
	defer other.Wait()
	bufio.NewScanner(out).Scan() // the namespace exists
	if err := d.Cut(); err != nil {
		t.Fatal(err)
	}
	if err := d.Repair(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(d.Dir, "file"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
}
