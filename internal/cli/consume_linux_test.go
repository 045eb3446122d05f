package cli

import (
	"bufio"
	"io"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

func TestConsumeSaysOnlyOnATerminalThatItWaits(t *testing.T) {
	b := brokertest.Start(t)
	b.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1})
	consume := func(stderr io.Writer, flags ...string) {
		args := append([]string{"consume", "orders", "--wait", "1ms", "-b", b.Address()}, flags...)
		Run(args, Streams{Stdout: io.Discard, Stderr: stderr, Getenv: func(string) string { return "" }})
	}
	for flag, says := range map[string]bool{"--keys": true, "--group=g": true, "--from-beginning": false, "--tail=1": false, "--quiet": false} {
		screen, terminal := openTerminal(t)
		consume(terminal, flag)
		terminal.WriteString("end\n")
		line, _ := bufio.NewReader(screen).ReadString('\n')
		if (strings.Contains(line, "waiting for new records") && strings.Contains(line, "--from-beginning")) != says {
			t.Errorf("with %s, the terminal shows %q", flag, line)
		}
	}
	var piped strings.Builder
	consume(&piped)
	if piped.Len() > 0 {
		t.Errorf("a pipe gets %q", &piped)
	}
}
