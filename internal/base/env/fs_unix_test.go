//go:build unix

package env

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestOtherUsersGetNoAccessToNewFiles(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0))
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	err := errors.Join(os.Mkdir(path("existing"), 0o755), os.WriteFile(path("existing/file"), nil, 0o644),
		OS{}.MkdirAll(path("existing/parent/child"), 0o755), OS{}.Mkdir(path("directory"), 0o755))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"file", "existing/file"} {
		f, err := OS{}.OpenFile(path(name), os.O_RDWR|os.O_CREATE, 0o644)
		if err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
	lock, err := OS{}.Lock(path("lock"))
	if err != nil {
		t.Fatal(err)
	}
	lock.Close()
	for name, want := range map[string]os.FileMode{"existing": 0o755, "existing/file": 0o644,
		"existing/parent": 0o750, "existing/parent/child": 0o750, "directory": 0o750, "file": 0o640, "lock": 0o640} {
		info, err := os.Stat(path(name))
		if err != nil {
			t.Fatal(err)
		}
		if got := info.Mode().Perm(); got != want {
			t.Errorf("%s has mode %o, want %o", name, got, want)
		}
	}
}
