package privatefile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestReplace(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "secret")
	must(Create(path, []byte("old")))
	if err := Create(path, nil); !errors.Is(err, fs.ErrExist) {
		t.Errorf("a second Create: %v", err)
	}
	must(os.Chmod(path, 0o640))
	old, err := os.Stat(path)
	must(err)
	must(os.WriteFile(path+".tmp", []byte("left by a killed process"), 0o644))
	for _, tt := range []struct {
		name string
		opts Options
		mode fs.FileMode
	}{
		{name: "default", mode: 0o600},
		{name: "like", opts: Options{Like: old}, mode: 0o640},
		{name: "concurrent", opts: Options{Concurrent: true}, mode: 0o600},
		{name: "no sync", opts: Options{NoSync: true}, mode: 0o600},
	} {
		must(Replace(path, []byte(tt.name), tt.opts))
		info, err := os.Stat(path)
		must(err)
		content, _ := os.ReadFile(path)
		files, _ := os.ReadDir(dir)
		if string(content) != tt.name || info.Mode() != tt.mode || len(files) != 1 {
			t.Errorf("%s: content %q, mode %v, files %v", tt.name, content, info.Mode(), files)
		}
	}
}
