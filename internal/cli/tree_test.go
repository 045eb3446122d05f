package cli_test

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/nodecmd"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// outputOf runs a command line on the whole program, and returns its standard output.
func outputOf(t *testing.T, args ...string) string {
	t.Helper()
	var stdout strings.Builder
	s := cli.Streams{Stdout: &stdout, Stderr: io.Discard, Getenv: func(string) string { return "" }}
	if code := cli.Run(args, s, nodecmd.Commands(args, s, "test")...); code != 0 {
		t.Errorf("%q: exit code %d", args, code)
	}
	return stdout.String()
}

func completions(t *testing.T, words ...string) []string {
	t.Helper()
	return strings.Fields(outputOf(t, append([]string{cobra.ShellCompNoDescRequestCmd}, words...)...))
}

func TestEveryCommandIsInHelpAndCompletion(t *testing.T) {
	visitCommands(wholeTree(), func(cmd *cobra.Command) {
		if !cmd.HasParent() {
			return
		}
		path := strings.Fields(cmd.CommandPath())[1:]
		parent := path[:len(path)-1]
		if cmd.Short == "" || !strings.Contains(outputOf(t, slices.Concat(parent, []string{"--help"})...), "\n  "+cmd.Name()+" ") {
			t.Errorf("help does not list %s", path)
		}
		if !slices.Contains(completions(t, slices.Concat(parent, []string{""})...), cmd.Name()) {
			t.Errorf("completion does not offer %s", path)
		}
		help := outputOf(t, slices.Concat([]string{"help"}, path)...)
		if !strings.HasPrefix(help, "Usage: "+cmd.CommandPath()+" ") || help != outputOf(t, slices.Concat(path, []string{"--help"})...) {
			t.Errorf("help %s prints\n%s", path, help)
		}
		offered := completions(t, slices.Concat(path, []string{"--"})...)
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			if !slices.Contains(offered, "--"+flag.Name) || !strings.Contains(help, "--"+flag.Name) {
				t.Errorf("%s --%s is missing in completion or help", path, flag.Name)
			}
		})
	})
}

func TestCompletionOffersWordsOfPlaceholdersAndCommandsForHelp(t *testing.T) {
	if got := completions(t, "doctor", "-o", "j"); !slices.Contains(got, "json") || slices.Contains(got, "table") {
		t.Errorf("doctor -o j: %q", got)
	}
	if got := completions(t, "help", "topic", "cr"); !slices.Contains(got, "create") {
		t.Errorf("help topic cr: %q", got)
	}
}

func TestStartBuildsNoOtherCommand(t *testing.T) {
	args := []string{"start", "--override", "a=b", "--help"}
	s := cli.Streams{Stdout: io.Discard, Stderr: io.Discard}
	allocations := testing.AllocsPerRun(10, func() { cli.Run(args, s, nodecmd.Commands(args, s, "test")...) })
	whole := testing.AllocsPerRun(1, func() { wholeTree() })
	t.Logf("start: %v allocations; the whole tree: %v", allocations, whole)
	if allocations > 300 {
		t.Errorf("the command line of start takes %v allocations", allocations)
	}
}
