//go:build peers

package brokertest

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var update = flag.String("update", "", "class path of Apache Kafka's Java client 4.4, to write testdata/error_responses.txt with")

func TestWriteErrorResponses(t *testing.T) {
	classPath := *update
	if classPath == "" {
		t.Skip("needs -update")
	}
	var requests []string
	for _, api := range schema.All() {
		m := kmsg.RequestForKey(api.Key)
		if m == nil || noErrorResponse[api.Key] {
			continue
		}
		for version := api.Min; version <= min(api.Max, m.MaxVersion()); version++ {
			req := sweep.Request(api.Key, version, "n")
			req.SetVersion(version)
			requests = append(requests, fmt.Sprintf("%d %d %x\n", api.Key, version, req.AppendTo(nil)))
		}
	}
	cmd := exec.CommandContext(t.Context(), "java", "-cp", classPath, "testdata/ErrorResponses.java")
	cmd.Stdin = strings.NewReader(strings.Join(requests, ""))
	cmd.Stderr = os.Stderr
	output, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(apacheErrorResponses, output, 0o644); err != nil {
		t.Fatal(err)
	}
}
