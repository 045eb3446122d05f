package cli_test

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
)

// A member of a group reads on when the broker that coordinates the group was gone for a while, with our command and with Kafka's.
func TestConsumeGoesOnAfterItsCoordinatorWasGone(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "orders")
	o.run(0, "produce", "orders", "first")
	type consumer struct {
		args   []string
		began  chan struct{} // closed with the first record
		lost   chan struct{} // closed with the first word on stderr
		code   chan int
		out    strings.Builder
		stderr strings.Builder
	}
	consumers := []*consumer{
		{args: []string{"consume", "orders", "--group", "ours", "--from-beginning", "-n", "3", "--timeout", "300ms"}},
		{args: []string{"kafka-console-consumer.sh", "--bootstrap-server", o.bootstrap,
			"--topic", "orders", "--group", "kafkas", "--from-beginning", "--max-messages", "3",
			"--consumer-property", "default.api.timeout.ms=300"}},
	}
	for _, c := range consumers {
		c.began, c.lost, c.code = make(chan struct{}), make(chan struct{}), make(chan int, 1)
		go func() {
			c.code <- cli.Run(c.args, cli.Streams{Stdin: strings.NewReader(""), Stdout: firstWrite{&c.out, c.began}, Stderr: firstWrite{&c.stderr, c.lost},
				Getenv: func(name string) string { return map[string]string{"BARNABAS_BOOTSTRAP": o.bootstrap}[name] }})
		}()
	}
	for _, c := range consumers {
		<-c.began
	}
	b.Stop()
	for _, c := range consumers {
		<-c.lost
	}
	b.Restart()
	o.run(0, "produce", "orders", "second", "third")
	for _, c := range consumers {
		if code := <-c.code; code != 0 || !strings.Contains(c.out.String(), "second\n") { // the first may come again: it was not committed
			t.Errorf("%s: exit code %d, %q\n%s", c.args[0], code, c.out.String(), c.stderr.String())
		}
	}
}

// firstWrite closes a channel when the first bytes are written.
type firstWrite struct {
	to   *strings.Builder
	came chan struct{}
}

func (w firstWrite) Write(b []byte) (int, error) {
	if w.to.Len() == 0 && len(b) > 0 {
		defer close(w.came)
	}
	return w.to.Write(b)
}
