//go:build peers

package large

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/kafkatools"
	"github.com/barnabas-broker/barnabas/internal/cli/nodecmd"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// commandLine is one run of the program, and what it must print.
type commandLine struct {
	line   string   // the beginning of the command line, which names the test
	more   []string // further arguments
	exit   int
	checks []check // of standard output, followed by standard error
}

func command(line string, checks ...check) commandLine {
	return commandLine{line: line, checks: checks}
}

func (l commandLine) with(args ...string) commandLine {
	l.more = args
	return l
}

// hasFindings expects the exit code of a command that has found something.
func (l commandLine) hasFindings() commandLine {
	l.exit = 4
	return l
}

// isRejected expects a plan that this cluster does not allow. The checks must name the reason.
func (l commandLine) isRejected() commandLine {
	l.exit = 1
	return l
}

func (l commandLine) args() []string { return slices.Concat(strings.Fields(l.line), l.more) }

func commandTree() *cobra.Command {
	s := cli.Streams{Stdout: io.Discard, Stderr: io.Discard, Getenv: func(string) string { return "" }}
	return cli.Tree(nil, s, nodecmd.Commands(nil, s, "")...)
}

// findCommand returns the name of the command that args run, such as "topic list", and whether it is one of the tree that
// takes --timeout.
func findCommand(tree *cobra.Command, args []string) (name string, takesTimeout bool) {
	if tool := kafkatools.ToolName(args[0]); tool != "" {
		return tool, false
	}
	cmd, _, _ := tree.Find(args)
	return commandName(cmd), cmd.Flags().Lookup("timeout") != nil
}

func commandName(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), "barnabas ")
}

// commandsBelow returns the names of all commands that have no subcommands, hidden ones too.
func commandsBelow(cmd *cobra.Command) (names []string) {
	if !cmd.HasSubCommands() {
		return []string{commandName(cmd)}
	}
	for _, sub := range cmd.Commands() {
		names = append(names, commandsBelow(sub)...)
	}
	return names
}

// checkCoverage fails unless each of existing is either tested or excused, and no excuse is left over.
func checkCoverage(t *testing.T, existing, tested []string, excused map[string]string) {
	t.Helper()
	for _, name := range existing {
		isTested := slices.Contains(tested, name)
		switch {
		case !isTested && excused[name] == "":
			t.Errorf("%q does not run against the large cluster: add it, or the reason why it needs no such test", name)
		case isTested && excused[name] != "":
			t.Errorf("%q is tested, and also excused because %s", name, excused[name])
		}
	}
	for name := range excused {
		if !slices.Contains(existing, name) {
			t.Errorf("%q is excused, and does not exist", name)
		}
	}
}

// result is what a command has printed and used.
type result struct {
	output  []byte
	exit    int
	cpuTime time.Duration
	// peakBytes is an upper bound: Linux counts the memory of this test until the child has loaded its program.
	peakBytes int64
}

func (c *fixture) run(t *testing.T, args ...string) result {
	t.Helper()
	if _, takesTimeout := findCommand(commandTree(), args); takesTimeout {
		args = append(slices.Clone(args), "--timeout", waitTimeout.String())
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, c.program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir, &stdout, &stderr
	cmd.Env = append(c.environment(), "BARNABAS_REGISTRY="+c.registry, "PATH="+os.Getenv("PATH"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	err := cmd.Run()
	if !errors.As(err, new(*exec.ExitError)) {
		must(t, err)
	}
	state := cmd.ProcessState
	return result{output: append(stdout.Bytes(), stderr.Bytes()...), exit: state.ExitCode(),
		cpuTime: state.UserTime() + state.SystemTime(), peakBytes: state.SysUsage().(*syscall.Rusage).Maxrss << 10}
}

func (l commandLine) judge(got result) error {
	err := checkAll(got.output, l.checks)
	if got.exit != l.exit {
		err = fmt.Errorf("exit code %d, want %d; the output ends with\n%s", got.exit, l.exit,
			excerpt(got.output[max(0, len(got.output)-2000):]))
	}
	if err != nil {
		return fmt.Errorf("%w\nthe output begins with\n%s", err, excerpt(got.output))
	}
	return nil
}

func (c *fixture) mustRun(t *testing.T, args ...string) {
	t.Helper()
	must(t, commandLine{}.judge(c.run(t, args...)))
}

// waitForOutput runs a command until it prints what it must.
func (c *fixture) waitForOutput(t *testing.T, l commandLine) {
	t.Helper()
	testkit.Eventually(t, l.line, c.whileRunning(t, func() error { return l.judge(c.run(t, l.args()...)) }), c.waitOptions()...)
}

// keep saves the output for a person who looks at a held cluster.
func (c *fixture) keep(t *testing.T, output []byte) {
	if *hold {
		must(t, os.MkdirAll(c.path("output"), 0o700))
		_, name, _ := strings.Cut(t.Name(), "/")
		c.write(t, "output/"+strings.ReplaceAll(name, "/", "_"), string(output))
	}
}

// runCommands runs the commands in order, because some read the files of earlier ones.
func (c *fixture) runCommands(t *testing.T, commands []commandLine) {
	for _, l := range commands {
		t.Run(l.line, func(t *testing.T) {
			began, before := time.Now(), c.cpuTime()
			got := c.run(t, l.args()...)
			t.Logf("%d bytes in %.1f s; %d MB; CPU time: %v, brokers %v", len(got.output), time.Since(began).Seconds(),
				got.peakBytes/1e6, got.cpuTime.Round(time.Millisecond), c.cpuTime()-before)
			c.keep(t, got.output)
			if got.peakBytes > maxResidentBytes {
				t.Errorf("the command has had more than %d MB", maxResidentBytes/1_000_000)
			}
			must(t, l.judge(got))
		})
	}
}

func TestEveryCommandIsTestedOrExcused(t *testing.T) {
	tree := commandTree()
	var tested []string
	c := &fixture{size: smallSize}
	for _, l := range slices.Concat(c.readingCommands(), c.nodeCommands(), c.changingCommands(), c.commandsWithBrokerDown()) {
		name, _ := findCommand(tree, l.args())
		tested = append(tested, name)
	}
	checkCoverage(t, slices.Concat(commandsBelow(tree), kafkatools.Names()), tested, excusedCommands())
}
