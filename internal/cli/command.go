package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// command declares an administration command. It has either subcommands or a run function.
type command struct {
	name    string
	args    string // its positional arguments, as help shows them
	summary string
	detail  string // extra text for the command's help; may be empty
	minArgs int
	maxArgs int // -1: any number
	// complete gives the shell completions of each positional argument: "topic" or "group" for names from the cluster, or a
	// list of words separated by "|". The last entry also applies to all further arguments.
	complete []string
	flags    func(*flagSet)
	run      func(*env, []string) error
	sub      []*command
}

var (
	errFound = errors.New("found") // causes exit code 4; the findings have already been printed
	errShown = errors.New("shown") // an error that has been printed
)

// usageError reports an invalid command line.
type usageError struct{ path, message string }

func (e *usageError) Error() string { return e.message }

// badUsage returns a usageError, for invalid or conflicting flags and arguments.
func badUsage(format string, args ...any) error {
	return &usageError{message: fmt.Sprintf(format, args...)}
}

// build returns the command as a cobra command. If args begins with the name of a subcommand, the others are left out.
func (c *command) build(s Streams, args []string) *cobra.Command {
	cmd := &cobra.Command{Use: strings.TrimSpace(c.name + " " + c.args), Short: c.summary, Long: c.detail}
	if len(c.sub) > 0 {
		cmd.AddCommand(buildNeeded(c.sub, s, args)...)
		return cmd
	}
	e := newEnv(s)
	f := &flagSet{}
	if c.flags != nil {
		c.flags(f)
	}
	e.globalFlags(f)
	for i := range f.flags {
		d := &f.flags[i]
		d.addTo(cmd.Flags())
		if d.complete != "" {
			cmd.RegisterFlagCompletionFunc(d.name, e.completer(d.complete))
		}
	}
	if len(c.complete) > 0 {
		cmd.ValidArgsFunction = e.argumentCompleter(c.complete)
	}
	cmd.Args = ArgCount(c.minArgs, c.maxArgs)
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return e.run(c, cmd.CommandPath(), args) }
	return cmd
}

// buildNeeded builds the command that args begins with. If there is none, it builds all commands.
func buildNeeded(commands []*command, s Streams, args []string) (built []*cobra.Command) {
	for _, c := range commands {
		if len(args) > 0 && c.name == args[0] {
			return []*cobra.Command{c.build(s, args[1:])}
		}
	}
	for _, c := range commands {
		built = append(built, c.build(s, nil))
	}
	return built
}
