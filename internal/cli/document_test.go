package cli_test

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/nodecmd"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// update writes docs/reference/cli.md: go test ./internal/cli -run Document -update
var update = flag.Bool("update", false, "write docs/reference/cli.md")

const document = "../../docs/reference/cli.md"

func TestDocumentListsEveryCommand(t *testing.T) {
	have, err := os.ReadFile(document)
	if err != nil {
		t.Fatal(err)
	}
	prose, _, ok := bytes.Cut(have, []byte(referenceMark))
	if !ok {
		t.Fatalf("docs/reference/cli.md has lost the line %q", referenceMark)
	}
	want := append(append(bytes.Clone(prose), referenceMark...), reference()...)
	if *update {
		if err := os.WriteFile(document, want, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if !bytes.Equal(have, want) {
		t.Error("docs/reference/cli.md is stale: go test ./internal/cli -run Document -update")
	}
}

const referenceMark = "<!-- From here on written by go test ./internal/cli -run Document -update. Do not edit. -->\n"

// reference has the summary, the synopsis and the flags of every command. The longer descriptions are only in the program's help.
func reference() []byte {
	var commands bytes.Buffer
	var common *pflag.FlagSet
	visitCommands(wholeTree(), func(cmd *cobra.Command) {
		if cmd.HasSubCommands() {
			return
		}
		fmt.Fprintf(&commands, "\n### %s\n\n%s.\n", cmd.CommandPath(), strings.ToUpper(cmd.Short[:1])+cmd.Short[1:])
		usage := cmd.Parent().CommandPath() + " " + cmd.Use
		if flags := selectFlags(cmd, true); flags.HasFlags() {
			common = flags
			usage += " [common flags]"
		}
		fmt.Fprintf(&commands, "\n```\n%s\n%s```\n", usage, cli.FlagUsages(selectFlags(cmd, false)))
	})
	return fmt.Appendf(nil, "\n## Reference\n\nThe common flags are:\n\n```\n%s```\n%s", cli.FlagUsages(common), commands.Bytes())
}

// selectFlags returns a command's common flags or its own flags, without --help.
func selectFlags(cmd *cobra.Command, common bool) *pflag.FlagSet {
	selected := pflag.NewFlagSet("", pflag.ContinueOnError)
	selected.SortFlags = false
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if _, isCommon := f.Annotations[cmdline.CommonFlag]; isCommon == common && f.Name != "help" {
			selected.AddFlag(f)
		}
	})
	return selected
}

// wholeTree builds all commands of the program. pflag panics if a command has a flag twice.
func wholeTree() *cobra.Command {
	s := cli.Streams{Getenv: func(string) string { return "" }}
	return cli.Tree(nil, s, nodecmd.Commands(nil, s, "")...)
}

// visitCommands calls visit for cmd and every command below it that is not hidden.
func visitCommands(cmd *cobra.Command, visit func(*cobra.Command)) {
	if cmd.Hidden {
		return
	}
	visit(cmd)
	for _, sub := range cmd.Commands() {
		visitCommands(sub, visit)
	}
}
