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

func TestOldCommandLinesNameTheirReplacement(t *testing.T) {
	for _, tt := range []struct{ line, want string }{
		{"kafka-topics.sh --zookeeper zk:2181 --bootstrap-server other:9092 --list", "can't be used with"},
		{"kafka-consumer-groups.sh --zookeeper zk:2181 --list", "use --bootstrap-server with the address of a broker"},
		{"topic list --zookeeper=zk:2181", "use --bootstrap-server with the address of a broker"},
		{"kafka-console-consumer.sh --new-consumer", "use --bootstrap-server alone"},
		{"kafka-console-producer.sh --security-protocol SSL", "use --command-config"},
		{"kafka-acls.sh --authorizer-properties zookeeper.connect=zk:2181", "use --bootstrap-server"},
		{"kafka-run-class.sh kafka.tools.GetOffsetShell", "Use: barnabas kafka-get-offsets.sh"},
		{"kafka-run-class.sh kafka.tools.ConsumerOffsetChecker", "Use: barnabas group describe"},
	} {
		var out strings.Builder
		streams := session.Streams{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }}
		if code := cli.Run(strings.Fields(tt.line), streams); code == session.ExitOK || !strings.Contains(out.String(), tt.want) {
			t.Errorf("%s: exit code %d: %s", tt.line, code, out.String())
		}
	}
}
