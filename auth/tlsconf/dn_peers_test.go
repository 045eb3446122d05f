//go:build peers

package tlsconf

import (
	"encoding/hex"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// newerJava has the names that OpenJDK 17.0.19 decodes by their string type. OpenJDK 17.0.15 reads their bytes as UTF-8.
var newerJava = map[string]string{"16 bits a character": "CN=ab", "two bytes that are no UTF-8": "CN=aüüb"}

// A JDK is asked for the same names.
func TestFormatDNIsJavas(t *testing.T) {
	tools.Need(t, "java")
	args := []string{"-Xshare:auto", "-XX:TieredStopAtLevel=1", "-Dfile.encoding=UTF-8", "-Dstdout.encoding=UTF-8", "testdata/Names.java"}
	cases := dnCases(t)
	for _, tt := range cases {
		args = append(args, hex.EncodeToString(tt.der))
	}
	cmd := exec.Command("java", args...)
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8")
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
	for i, tt := range cases {
		java := strings.NewReplacer("<LF>", "\n", "<CR>", "\r").Replace(lines[i])
		if java == newerJava[tt.name] && java != "" {
			t.Logf("%s: this JDK says %q, and Barnabas follows the earlier ones", tt.name, java)
		} else if got, err := FormatDN(tt.der); err != nil || got != java {
			t.Errorf("%s: %q, %v; Java says %q", tt.name, got, err, java)
		}
	}
}
