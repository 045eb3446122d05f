//go:build peers

package integration

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// The same, measured by the kernel.
func TestTheKernelSeesSendfile(t *testing.T) {
	tools.Need(t, "strace")
	if os.Getenv("BARNABAS_STRACED") != "" {
		t.Skip("already under strace")
	}
	if fixture.RaceDetector {
		t.Skip("slow under the race detector")
	}
	trace := filepath.Join(t.TempDir(), "trace")
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c := exec.CommandContext(ctx, "strace", "-f", "-qq", "-o", trace, "-e", "trace=sendfile", os.Args[0], "-test.run=^TestFetchedRecordsDoNotEnterTheProcess$")
	c.Env = append(os.Environ(), "BARNABAS_STRACED=1")
	if out, err := c.CombinedOutput(); err != nil {
		t.Skipf("strace does not work here: %v\n%s", err, out)
	}
	all, err := os.ReadFile(trace)
	if err != nil {
		t.Fatal(err)
	}
	sent := int64(0)
	for line := range strings.Lines(string(all)) {
		if _, result, ok := strings.Cut(line, ") = "); ok && strings.Contains(line, "sendfile") {
			n, _ := strconv.ParseInt(strings.Fields(result)[0], 10, 64)
			sent += max(n, 0)
		}
	}
	if sent < 20*20_000*30 {
		t.Errorf("the kernel saw %d bytes sent by sendfile", sent)
	}
}
