package cli_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/cli"
)

// wantRejected fails unless a command line is rejected for its flags. No broker has the address. "" is an empty argument.
func wantRejected(t *testing.T, line, want string) {
	t.Helper()
	args := strings.Fields(line)
	for i := range args {
		args[i] = strings.Trim(args[i], `"`)
	}
	var out bytes.Buffer
	code := cli.Run(args, cli.Streams{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Getenv: func(name string) string {
		return map[string]string{"BARNABAS_BOOTSTRAP": "127.0.0.1:1"}[name]
	}})
	if code == 0 || !strings.Contains(out.String(), want) {
		t.Errorf("%s: exit code %d, want %q in: %s", line, code, want, out.String())
	}
}

// A shell variable that is not set must not widen what a command does.
func TestEmptyValueDoesNotMeanAll(t *testing.T) {
	for _, line := range []string{
		`topic delete-records t --all -p ""`,
		`topic delete-records t --before-time -1h --partitions=,`,
		`cluster reassign t --replicas 1 --brokers "" --execute`,
		`copy t --to 127.0.0.1:1 --since ""`,
		`token create --owner ""`,
		`topic delete t -b ""`,
		`acl delete --principal User:a --resource-pattern-type "" --force`,
		`kafka-configs --alter --entity-type brokers --entity-name "" --add-config log.retention.ms=1`,
		`kafka-configs --alter --broker "" --add-config log.retention.ms=1`,
		`kafka-configs --alter --user "" --add-config producer_byte_rate=1`,
	} {
		wantRejected(t, line, "the value is empty")
	}
}

// An option that seems to narrow a deletion, or to prevent a change, must not be ignored.
func TestKafkaToolsRejectOptionsOfOtherActions(t *testing.T) {
	for _, line := range []string{
		"kafka-topics --delete --topic t --config retention.ms=1",
		"kafka-topics --delete --topic t --partitions 3",
		"kafka-topics --delete --topic t --replication-factor 1",
		"kafka-topics --delete --topic t --replica-assignment 1",
		"kafka-topics --delete --topic .* --unavailable-partitions",
		"kafka-topics --delete --topic .* --under-replicated-partitions",
		"kafka-topics --delete --topic .* --under-min-isr-partitions",
		"kafka-topics --delete --topic .* --at-min-isr-partitions",
		"kafka-topics --delete --topic .* --topics-with-overrides",
		"kafka-topics --alter --topic t --partitions 3 --config retention.ms=-1",
		"kafka-topics --alter --topic t --partitions 3 --replication-factor 3",
		"kafka-consumer-groups --delete --group g --topic t",
		"kafka-consumer-groups --delete --group g --all-groups",
		"kafka-consumer-groups --delete --all-groups --state Dead",
		"kafka-consumer-groups --delete --group g --dry-run",
		"kafka-consumer-groups --delete-offsets --group g --topic t --dry-run",
		"kafka-consumer-groups --reset-offsets --group g --all-groups --all-topics --to-latest --execute",
		"kafka-consumer-groups --reset-offsets --group g --all-topics --to-latest --execute --dry-run",
	} {
		wantRejected(t, line, "can't be used with")
	}
}
