package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
)

func helpCommand() *cobra.Command {
	return &cobra.Command{
		Use: "help [COMMAND...]", Short: "show the help of a command",
		RunE: func(cmd *cobra.Command, args []string) error { return showHelp(cmd.Root(), args) },
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			parent, _, _ := cmd.Root().Find(args)
			return filterByPrefix(subcommandNames(parent), prefix), cobra.ShellCompDirectiveNoFileComp
		},
	}
}

// showHelp prints the help of the command that path names below parent.
func showHelp(parent *cobra.Command, path []string) error {
	cmd, rest, err := parent.Find(path)
	if err != nil {
		return err
	}
	if len(rest) > 0 && cmd.HasSubCommands() {
		return unknownCommand(cmd, rest[0])
	}
	return cmd.Help()
}

// FlagUsages lists flags as the help does. pflag would show each switch of its own type as --name[=true|false], and ours without that.
func FlagUsages(flags *pflag.FlagSet) string {
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	shown.SortFlags = flags.SortFlags
	flags.VisitAll(func(f *pflag.Flag) {
		plain := *f
		if f.Value.Type() == "bool" {
			plain.Value = struct{ pflag.Value }{f.Value} // hides the method by which pflag knows that type
		}
		shown.AddFlag(&plain)
	})
	return shown.FlagUsages()
}

func writeHelp(w io.Writer, cmd *cobra.Command) {
	path := cmd.CommandPath()
	if cmd.HasSubCommands() {
		fmt.Fprintf(w, "Usage: %s COMMAND\n", path)
	} else {
		fmt.Fprintf(w, "Usage: %s\n\n%s.\n", cmd.UseLine(), strings.ToUpper(cmd.Short[:1])+cmd.Short[1:])
	}
	if cmd.Long != "" {
		fmt.Fprintf(w, "\n%s\n", strings.TrimSpace(cmd.Long))
	}
	if !cmd.HasSubCommands() {
		writeExamples(w, path)
		fmt.Fprintf(w, "\nFlags:\n%s", FlagUsages(cmd.Flags()))
		return
	}
	rest := subcommandNames(cmd)
	heading := "\n"
	for _, group := range helpGroups[path] {
		fmt.Fprintf(w, "\n%s:\n", group.heading)
		for name := range strings.FieldsSeq(group.commands) {
			writeSummary(w, cmd, name)
			rest = slices.DeleteFunc(rest, func(other string) bool { return other == name })
		}
		heading = "\nOther:\n"
	}
	if len(rest) > 0 {
		_, _ = io.WriteString(w, heading)
	}
	for _, name := range rest {
		writeSummary(w, cmd, name)
	}
	fmt.Fprintf(w, "\n%s COMMAND --help shows the details.\n", path)
}

// helpGroups has the headings in the help of the commands that have many subcommands. A subcommand that is in no group
// comes last.
var helpGroups = map[string][]struct{ heading, commands string }{
	"barnabas": {
		{"Topics and records", "topic produce consume group schema"},
		{"Clusters", "profile cluster top client config tenant quota apply export"},
		{"Security", "user acl token cert key audit security"},
		{"Copies of data", "mirror backup restore copy remote migrate"},
		{"Nodes", "start doctor health debug dev-cluster test-broker"},
	},
	"barnabas cluster": {
		{"Look", "status latency info brokers quorum log-dirs api-versions producers can-restart"},
		{"Move replicas and leaders", "balance reassign drain remove elect move-logs"},
		{"Set up and upgrade", "plan features close-to-apache"},
		{"Repair", "hanging-transactions apply-journal recover restore"},
	},
}

// writeSummary writes the line of a subcommand, if parent has it.
func writeSummary(w io.Writer, parent *cobra.Command, name string) {
	if sub := findCommand(parent.Commands(), []string{name}); sub != nil {
		fmt.Fprintf(w, "  %-16s %s\n", sub.Name(), sub.Short)
	}
}

func subcommandNames(cmd *cobra.Command) (names []string) {
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			names = append(names, sub.Name())
		}
	}
	return names
}

// ArgCount accepts from least to most positional arguments. If most is -1, there is no upper limit.
func ArgCount(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return cmdline.Usagef("it needs %s", strings.TrimPrefix(cmd.Use, cmd.Name()+" "))
		case most >= 0 && len(args) > most:
			return cmdline.Usagef("%q is one argument too many", args[most])
		}
		return nil
	}
}

// flagError turns an error of pflag into a usage error in this program's words.
func flagError(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	var missing *pflag.ValueRequiredError
	var invalid *pflag.InvalidValueError
	switch {
	case errors.As(err, &unknown):
		var names []string
		cmd.Flags().VisitAll(func(flag *pflag.Flag) { names = append(names, flag.Name) })
		if letters := unknown.GetSpecifiedShortnames(); letters != "" {
			return cmdline.UnknownFlag("-"+letters, names)
		}
		return cmdline.UnknownFlag("--"+unknown.GetSpecifiedName(), names)
	case errors.As(err, &missing):
		placeholder, _ := pflag.UnquoteUsage(missing.GetFlag())
		return cmdline.Usagef("--%s needs a value: %s", missing.GetFlag().Name, placeholder)
	case errors.As(err, &invalid):
		if invalid.GetFlag().Value.Type() == "int" {
			return cmdline.Usagef("--%s: %q is not a whole number", invalid.GetFlag().Name, invalid.GetValue())
		}
		return cmdline.Usagef("--%s: %v", invalid.GetFlag().Name, invalid.Unwrap())
	}
	return cmdline.Usagef("%v", err)
}

// unknownCommand returns the usage error for name, which is no subcommand of parent.
func unknownCommand(parent *cobra.Command, name string) error {
	names := subcommandNames(parent)
	if name == "status" && !parent.HasParent() { // the most similar name is start, which would start a broker
		return cmdline.Usagef("there is no command %q; did you mean cluster status?", name)
	}
	if similar := cmdline.MostSimilar(name, names); similar != "" {
		return cmdline.Usagef("there is no command %q; did you mean %s?", name, similar)
	}
	return cmdline.Usagef("there is no command %q; there are %s", name, strings.Join(names, ", "))
}
