package kafkatools_test

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/cli/kafkatools"
)

// For a Kafka tool that is not supported, the error names the command to use instead.
func TestMissingToolsNameACommand(t *testing.T) {
	for tool, instead := range kafkatools.InsteadOfTools {
		var stdout, stderr strings.Builder
		streams := session.Streams{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr, Getenv: func(string) string { return "" }}
		if code := cli.Run([]string{tool + ".sh", "--bootstrap-server", "localhost:9092"}, streams); code != session.ExitError ||
			!strings.HasSuffix(stderr.String(), "Use: "+instead+"\n") {
			t.Errorf("%s: exit code %d: %s", tool, code, stderr.String())
		}
		if command, ours := strings.CutPrefix(instead, "barnabas "); ours {
			if code := cli.Run(append(strings.Fields(command), "--help"), streams); code != session.ExitOK {
				t.Errorf("%s: there is no %s", tool, instead)
			}
		}
	}
}
