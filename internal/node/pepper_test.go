package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
)

// No login depends on the secret, so its loss must not prevent a start.
func TestUnreadablePepperIsReplaced(t *testing.T) {
	disk := crashfs.New(crashfs.PerDirectory, "/d")
	if _, err := loadOrCreatePepper(disk, "/d", true); err != nil {
		t.Fatal(err)
	}
	if err := disk.MakeUnreadable("/d/"+pepperName, 0, 512); err != nil {
		t.Fatal(err)
	}
	anew, err := loadOrCreatePepper(disk, "/d", true)
	if err != nil || anew.IsEmpty() {
		t.Fatal(err)
	}
	if again, err := loadOrCreatePepper(disk, "/d", true); err != nil || !again.Equal(anew) {
		t.Fatalf("it has changed again: %v", err)
	}
}

// The secret that salts are made from survives restarts, is readable only for its owner, and is
// made anew only if no usable one is left.
func TestPepperStays(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, pepperName)
	if err := os.WriteFile(path+".tmp", []byte("of a start that was killed"), 0o644); err != nil {
		t.Fatal(err)
	}
	first, err := loadOrCreatePepper(env.OS{}, dir, true)
	if err != nil || len(first.Reveal()) < 32 || strings.Trim(first.Reveal(), "\x00") == "" {
		t.Fatalf("%d bytes, %v", len(first.Reveal()), err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("%v, %v", info, err)
	}
	if again, err := loadOrCreatePepper(env.OS{}, dir, true); err != nil || !again.Equal(first) {
		t.Fatalf("it changed: %v", err)
	}
	if other, err := loadOrCreatePepper(env.OS{}, t.TempDir(), true); err != nil || other.Equal(first) {
		t.Fatalf("another directory has the same: %v", err)
	}
	if err := os.Truncate(path, 5); err != nil {
		t.Fatal(err)
	}
	if anew, err := loadOrCreatePepper(env.OS{}, dir, true); err != nil || anew.Equal(first) || len(anew.Reveal()) != len(first.Reveal()) {
		t.Fatalf("after it was cut: %d bytes, %v", len(anew.Reveal()), err)
	}
	if p, err := loadOrCreatePepper(env.OS{}, filepath.Join(dir, "not there"), true); err == nil || !p.IsEmpty() {
		t.Fatal("a pepper without a directory")
	}
}
