//go:build peers

package bearer

import (
	"os/exec"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// Apache Kafka's client gets the same settings, and sends the same requests.
func TestAssertionsAreKafkas(t *testing.T) {
	cache := peers.CacheFor(t)
	classPath, err := cache.JavaWithBroker(peers.Apache44.Version(), "auth/bearer/testdata/Retrieve.java")
	if err != nil {
		t.Fatal(err)
	}
	w, args := newAssertionWorld(t), slices.Concat(peers.ToolJVM, []string{"-cp", classPath, "Retrieve"})
	for _, tt := range assertionCases {
		lines := ""
		for key, value := range w.settings(tt.settings) {
			lines += key + "=" + value + "\n"
		}
		args = append(args, lines)
	}
	if out, err := exec.CommandContext(t.Context(), "java", args...).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, tt := range assertionCases {
		if got := <-w.requests; got != tt.want {
			t.Errorf("%s:\nKafka %s\n ours %s", tt.settings, got, tt.want)
		}
	}
}
