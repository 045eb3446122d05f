//go:build long

package tlsconf

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// Apache Kafka's own mapper gets the same cases.
func TestMapperIsKafkas(t *testing.T) {
	libs := peers.JarsFor(t, peers.Apache39)
	args := []string{"-Xshare:auto", "-XX:TieredStopAtLevel=1", "-cp", libs + "/*", "testdata/Mapper.java"}
	for _, tt := range mapperCases {
		args = append(args, tt.rules, tt.dn)
	}
	out, err := exec.Command("java", args...).Output()
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
	for i, tt := range mapperCases {
		if lines[i] != tt.want && tt.rules != "" { // no rules at all are the default, which is not Mapper's to know
			t.Errorf("%s: Kafka makes %q of %q, not %q", tt.rules, lines[i], tt.dn, tt.want)
		}
	}
}
