package cli

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/cli/kafkatools"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Keys of annotations in the command tree.
const (
	// UsageExitCode, on a command, is the exit code for an invalid command line, if that is not 2.
	UsageExitCode = "barnabas.usage-exit-code"
	// SingleDashFlags, on a command, makes it accept -name for --name, as Go's package flag does.
	SingleDashFlags = "barnabas.single-dash-flags"
)

// ExitCode is the error of a command that has already printed why it failed. [Run] returns it and prints nothing.
type ExitCode int

// Error implements error.
func (c ExitCode) Error() string { return "exit code " + strconv.Itoa(int(c)) }

// Exit returns nil for code 0, and otherwise the code as an [ExitCode].
func Exit(code int) error {
	if code == session.ExitOK {
		return nil
	}
	return ExitCode(code)
}

// UsageError returns the error for an invalid command line. [Run] prints it with a pointer to the command's help.
func UsageError(format string, args ...any) error { return cmdline.Usagef(format, args...) }

// Run runs one command line, without the program's name, and returns the exit code. The first argument may be the name of a
// Kafka tool. The commands in added join the tree; they must be new for each call. Run is safe for concurrent use.
func Run(args []string, s Streams, added ...*cobra.Command) int {
	if len(args) > 0 && kafkatools.ToolName(args[0]) != "" && findCommand(added, args) == nil {
		return kafkatools.Run(kafkatools.ToolName(args[0]), args[1:], s)
	}
	args = expandAliases(args)
	cmd, err := execute(Tree(args, s, added...), args)
	var code ExitCode
	switch {
	case err == nil:
		return session.ExitOK
	case errors.As(err, &code):
		return int(code)
	case errors.As(err, new(*cmdline.UsageError)):
		cmdline.PrintUsageError(s.Stderr, cmd.CommandPath(), err)
		if own, err := strconv.Atoi(cmd.Annotations[UsageExitCode]); err == nil {
			return own
		}
		return session.ExitUsage
	}
	fmt.Fprintf(s.Stderr, "%s: %v\n", cmd.CommandPath(), err)
	return session.ExitError
}

// execute runs the command that args name, and returns that command and its error.
func execute(tree *cobra.Command, args []string) (*cobra.Command, error) {
	cmd, _, err := tree.Find(args)
	if err == nil && !cmd.DisableFlagParsing {
		args, err = normalizeFlags(cmd, args)
	}
	if err != nil {
		return cmd, err
	}
	tree.SetArgs(append([]string{}, args...)) // cobra reads os.Args if it gets nil
	return tree.ExecuteC()
}

// findCommand returns the command that args begins with, or nil.
func findCommand(commands []*cobra.Command, args []string) *cobra.Command {
	for _, cmd := range commands {
		if len(args) > 0 && (cmd.Name() == args[0] || cmd.HasAlias(args[0])) {
			return cmd
		}
	}
	return nil
}

// cobraSettings guards the settings that cobra has only as global variables.
var cobraSettings sync.Once

// Tree returns the root of the command tree: the commands in added, then the administration commands. If args names a
// command, the tree has only that one, so a broker's start does not pay for the rest.
func Tree(args []string, s Streams, added ...*cobra.Command) *cobra.Command {
	cobraSettings.Do(func() {
		cobra.EnableCommandSorting = false
		cobra.MousetrapHelpText = "" // a double click on Windows starts a broker
	})
	tree := &cobra.Command{
		Use: "barnabas",
		Long: `
A Kafka-compatible broker, and the tool to administer any Kafka cluster. It also replaces Kafka's scripts:
run 'barnabas kafka-topics.sh ...', or symlink the program under that name.`,
		SilenceErrors:     true,
		SilenceUsage:      true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
	}
	tree.SetIn(s.Stdin)
	tree.SetOut(s.Stdout)
	tree.SetErr(s.Stderr)
	tree.SetFlagErrorFunc(flagError)
	tree.SetHelpFunc(func(cmd *cobra.Command, _ []string) { writeHelp(cmd.OutOrStdout(), cmd) })
	help := helpCommand()
	tree.SetHelpCommand(help)
	top := slices.DeleteFunc(slices.Clone(added), func(cmd *cobra.Command) bool { return cmd.Annotations[ParentCommand] != "" })
	if cmd := findCommand(top, args); cmd != nil {
		tree.AddCommand(cmd)
	} else {
		tree.AddCommand(top...)
		tree.AddCommand(buildMatchingOrAll(rootCommand().sub, s, args)...)
		tree.AddCommand(completionCommand(), help)
		for _, cmd := range added {
			if parent := findCommand(tree.Commands(), []string{cmd.Annotations[ParentCommand]}); parent != nil {
				parent.AddCommand(cmd)
			}
		}
	}
	applyConventions(tree)
	return tree
}

// applyConventions gives cmd and the commands below it what all commands have in common.
func applyConventions(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.BoolP("help", "h", false, "show this help")
	flags.VisitAll(func(flag *pflag.Flag) {
		if placeholder, _ := pflag.UnquoteUsage(flag); strings.Contains(placeholder, "|") {
			_ = cmd.RegisterFlagCompletionFunc(flag.Name, wordCompleter(placeholder)) // fails if the flag has its own
		}
	})
	if !cmd.HasSubCommands() {
		return
	}
	// A mistyped subcommand must be reported before the flags that follow it, which only that subcommand knows.
	cmd.DisableFlagParsing = true
	cmd.Args = cobra.ArbitraryArgs
	withoutArgs := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 && withoutArgs != nil {
			return withoutArgs(cmd, args)
		}
		return runParent(cmd, args)
	}
	for _, sub := range cmd.Commands() {
		applyConventions(sub)
	}
}

// runParent runs a command that has subcommands, when args names none of them.
func runParent(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) == 0 && cmd.HasParent():
		writeHelp(cmd.ErrOrStderr(), cmd)
		return ExitCode(session.ExitUsage)
	case len(args) == 0 || args[0] == "-h" || args[0] == "--help":
		return cmd.Help()
	case args[0] == "help":
		return showHelp(cmd, args[1:])
	case strings.HasPrefix(args[0], "-"):
		return cmdline.UnknownFlag(args[0], []string{"help"})
	}
	return unknownCommand(cmd, args[0])
}

// normalizeFlags returns args with the spellings replaced that pflag would misread. pflag takes "-k=" for the value "=", and
// drops every argument that begins with "-test." without an error.
func normalizeFlags(cmd *cobra.Command, args []string) ([]string, error) {
	_, singleDash := cmd.Annotations[SingleDashFlags]
	args = slices.Clone(args)
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		word, isFlag := strings.CutPrefix(args[i], "-")
		if !isFlag || word == "" {
			continue
		}
		name, _, hasValue := strings.Cut(word, "=")
		var flag *pflag.Flag // the flag that may take the next argument as its value
		switch {
		case word[0] == '-':
			flag = cmd.Flags().Lookup(name[1:])
		case strings.HasPrefix(word, "test."):
			return nil, cmdline.UnknownFlag(args[i], nil)
		case singleDash && cmd.Flags().Lookup(name) != nil:
			flag = cmd.Flags().Lookup(name)
			args[i] = "-" + args[i]
		default:
			var rest string
			flag, rest = shortFlagWithValue(cmd.Flags(), word)
			hasValue = rest != ""
			if rest == "=" {
				args = slices.Replace(args, i, i+1, strings.TrimSuffix(args[i], "="), "")
			}
		}
		if flag != nil && flag.NoOptDefVal == "" && !hasValue {
			i++
		}
	}
	return args, nil
}

// shortFlagWithValue returns the first flag that takes a value among letters such as "ek:", and the text after its letter.
func shortFlagWithValue(flags *pflag.FlagSet, letters string) (flag *pflag.Flag, rest string) {
	for i := range len(letters) {
		if flag = flags.ShorthandLookup(letters[i : i+1]); flag == nil || flag.NoOptDefVal == "" {
			return flag, letters[i+1:]
		}
	}
	return nil, ""
}

// ParentCommand is the annotation of an added command that belongs below one of this package, whose name is its value.
const ParentCommand = "parent"
