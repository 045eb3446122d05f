//go:build peers

package javaregexp

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

func TestReplacementIsJavas(t *testing.T) {
	tools.Need(t, "java")
	args := []string{"-Xshare:auto", "-XX:TieredStopAtLevel=1", "-Dfile.encoding=UTF-8",
		"-Dstdout.encoding=UTF-8", "-Dsun.jnu.encoding=UTF-8", "testdata/Replace.java"}
	for _, tt := range cases {
		args = append(args, tt.pattern, tt.replacement, tt.text)
	}
	cmd := exec.Command("java", args...)
	cmd.Env = append(cmd.Environ(), "LC_ALL=C.UTF-8")
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
	for i, tt := range cases {
		if lines[2*i] != tt.all || lines[2*i+1] != tt.first {
			t.Errorf("%s in %q: Java says %q and %q, not %q and %q", tt.pattern, tt.text, lines[2*i], lines[2*i+1], tt.all, tt.first)
		}
	}
}
