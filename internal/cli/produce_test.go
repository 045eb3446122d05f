package cli_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
)

func TestProduceValueOfSeveralLines(t *testing.T) {
	b := brokertest.Start(t, "num.partitions=1")
	run := func(args ...string) string {
		t.Helper()
		var stdout, stderr bytes.Buffer
		args = append(args, "-b", b.Address())
		if code := cli.Run(args, cli.Streams{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr, Getenv: func(string) string { return "" }}); code != 0 {
			t.Fatalf("%q: exit code %d, %s", args, code, stderr.String())
		}
		return stdout.String()
	}
	if got := run("produce", "letters", "two\nlines", ""); got != "wrote 2 records to letters\n" {
		t.Error(got)
	}
	if got := run("consume", "letters", "--from-beginning", "--exit", "--format", `%o <%v>\n`); got != "0 <two\nlines>\n1 <>\n" {
		t.Error(got)
	}
}

// Records of long ago are written even if the first attempt fails: the topic is made by it.
func TestProduceOldRecordsToANewTopic(t *testing.T) {
	b := brokertest.Start(t, "num.partitions=1")
	for i := range 5 {
		var out bytes.Buffer
		streams := cli.Streams{Stdin: strings.NewReader(`{"value":"x","timestamp":1700000000000}`),
			Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }}
		if code := cli.Run([]string{"produce", "restored-" + string(rune('a'+i)), "--json", "-b", b.Address()}, streams); code != 0 {
			t.Fatalf("exit code %d: %s", code, out.String())
		}
	}
}
