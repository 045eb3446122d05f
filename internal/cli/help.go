package cli

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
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
		fmt.Fprintf(w, "\nFlags:\n%s", cmd.Flags().FlagUsages())
		return
	}
	fmt.Fprintln(w)
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			fmt.Fprintf(w, "  %-16s %s\n", sub.Name(), sub.Short)
		}
	}
	fmt.Fprintf(w, "\n%s COMMAND --help tells more.\n", path)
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
		if invalid.GetFlag().Value.Type() == "int" && errors.Is(err, strconv.ErrSyntax) {
			return cmdline.Usagef("--%s: %q is not a whole number", invalid.GetFlag().Name, invalid.GetValue())
		}
		return cmdline.Usagef("--%s: %v", invalid.GetFlag().Name, invalid.Unwrap())
	}
	return cmdline.Usagef("%v", err)
}

// unknownCommand returns the usage error for name, which is no subcommand of parent.
func unknownCommand(parent *cobra.Command, name string) error {
	names := subcommandNames(parent)
	if similar := cmdline.MostSimilar(name, names); similar != "" {
		return cmdline.Usagef("there is no command %q; did you mean %s?", name, similar)
	}
	return cmdline.Usagef("there is no command %q; there are %s", name, strings.Join(names, ", "))
}
