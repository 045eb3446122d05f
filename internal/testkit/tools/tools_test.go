package tools

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A machine without any of the tools, and a package manager and a sudo that write down how
// they are called. The first installation fails, as it does before the first update.
func emptyMachine(t *testing.T) (calls func() string) {
	dir := t.TempDir()
	record := filepath.Join(dir, "calls")
	for name, script := range map[string]string{
		"env":  "shift\nexec \"$@\"",
		"sudo": "exec \"$@\"",
		"apt-get": `echo "$@" >>` + record + `
case "$*" in
*update*) : >` + dir + `/updated ;;
*install*) [ -e ` + dir + `/updated ] || exit 100
	for name in kcat java javac; do echo '#!/bin/sh' >` + dir + `/$name; /bin/chmod +x ` + dir + `/$name; done ;;
esac`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir)
	return func() string {
		b, _ := os.ReadFile(record)
		return string(b)
	}
}

func TestInstallTakesOneStep(t *testing.T) {
	calls := emptyMachine(t)
	var log bytes.Buffer
	for range 2 { // the second finds everything
		if err := Install(&log, "kcat", "java", "javac"); err != nil {
			t.Fatal(err)
		}
	}
	const options = "-q -o DPkg::Lock::Timeout=600 "
	install := options + "install -y --no-install-recommends default-jdk-headless kcat\n"
	if got, want := calls(), install+options+"update\n"+install; got != want {
		t.Errorf("apt-get was called as\n%swant\n%s", got, want)
	}
	if got, want := log.String(), "installing the packages default-jdk-headless kcat\n"; got != want {
		t.Errorf("the log says %q, want %q", got, want)
	}
}

func TestUbuntuIsRecognized(t *testing.T) {
	for release, want := range map[string]bool{
		"NAME=\"Ubuntu\"\nVERSION_ID=\"24.04\"\nID=ubuntu\nID_LIKE=debian\n": true, "NAME=\"Debian GNU/Linux\"\nID=debian\n": false, "": false,
	} {
		if isUbuntu(release) != want {
			t.Errorf("%q", release)
		}
	}
}

func TestInstallReportsMissingTools(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	err := Install(&bytes.Buffer{}, "kcat", "mvn")
	if err == nil || !strings.Contains(err.Error(), "mvn, kcat are not installed") || !strings.Contains(err.Error(), "maven kcat") {
		t.Error(err)
	}
}

// Tests ask Need or Install, so that what they use is in the list.
func TestNoTestLooksForProgramsItself(t *testing.T) {
	err := filepath.WalkDir("../../..", func(path string, d fs.DirEntry, err error) error {
		if path == "../../../deploy/helm" || path == "../../../testbroker" {
			return filepath.SkipDir // those modules do not require this one
		}
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || filepath.Dir(path) == "../../../internal/testkit/tools" {
			return err
		}
		isTest := strings.HasSuffix(path, "_test.go") || strings.HasPrefix(path, "../../../tests/") ||
			strings.Contains(path, "/testkit/") || strings.HasSuffix(filepath.Dir(path), "test")
		source, err := os.ReadFile(path)
		if isTest && bytes.Contains(source, []byte("exec.LookPath")) {
			t.Errorf("%s calls exec.LookPath; use internal/testkit/tools", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// `make test` needs only Go, make, git and a shell.
func TestOnlyTaggedTestsStartOtherPrograms(t *testing.T) {
	command := regexp.MustCompile(`exec\.Command(?:Context\([\w.()]+, |\()"([\w.-]+)"`)
	allowed := []string{"go", "make", "git", "sh", "bash"}
	err := filepath.WalkDir("../../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		if bytes.HasPrefix(source, []byte("//go:build peers")) || bytes.HasPrefix(source, []byte("//go:build long")) {
			return err
		}
		for _, m := range command.FindAllSubmatch(source, -1) {
			if !slices.Contains(allowed, string(m[1])) {
				t.Errorf("%s starts %s, and has neither the build tag peers nor long", path, m[1])
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
