//go:build long

package kerberos

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// Apache Kafka's own namer gets the same cases.
func TestRulesAreKafkas(t *testing.T) {
	libs := peers.JarsFor(t, peers.Apache39)
	args := []string{"-Xshare:auto", "-XX:TieredStopAtLevel=1", "-cp", libs + "/*", "testdata/Namer.java"}
	for _, tt := range ruleCases {
		args = append(args, tt.rules, tt.name)
	}
	out, err := exec.Command("java", args...).Output()
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
	for i, tt := range ruleCases {
		if lines[i] != tt.want {
			t.Errorf("%s: Kafka makes %s of %s, not %s", tt.rules, lines[i], tt.name, tt.want)
		}
	}
}
