package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
)

// command declares an administration command. It has either subcommands or a run function.
type command struct {
	name    string
	args    string // its positional arguments, as help shows them
	summary string
	detail  string // extra text for the command's help; may be empty
	minArgs int
	maxArgs int // -1: any number
	// complete gives the shell completions of each positional argument: "topic" or "group" for names from the cluster,
	// "profile", or a list of words separated by "|". The last entry also applies to all further arguments.
	complete []string
	flags    func(*cmdline.FlagSet)
	run      func(*env, []string) error
	// runConnected takes the place of run in a command that has nothing to check before it connects; see [env.withAdmin].
	runConnected func(context.Context, *admin, []string) error
	html         bool // it also takes -o html
	controllers  bool // it also takes --bootstrap-controller
	validates    bool // it also takes --validate-only
	previews     bool // it only shows what it would do, unless it gets the flag --execute; see [env.showChange]
	// destroys marks a command that can delete what its arguments name, and acts at once. It gets the flag --execute, which a
	// protected profile requires.
	destroys bool
	// needsExecute says when a command that acts at once needs --execute, because its plan needs a confirmation.
	needsExecute string
	// otherOutput, if set, takes the values of -o that are no format.
	otherOutput func(string) error
	sub         []*command
}

// build returns the command as a cobra command. If args begins with the name of a subcommand, the others are left out.
func (c *command) build(s Streams, args []string) *cobra.Command {
	cmd := &cobra.Command{Use: strings.TrimSpace(c.name + " " + c.args), Short: c.summary, Long: c.detail}
	if len(c.sub) > 0 {
		cmd.AddCommand(buildMatchingOrAll(c.sub, s, args)...)
		return cmd
	}
	e := newEnv(s)
	f := &cmdline.FlagSet{}
	if c.flags != nil {
		c.flags(f)
	}
	if c.validates {
		f.Bool(&e.validateOnly, "validate-only", 0, "check only, change nothing")
	}
	if c.previews {
		f.Bool(&e.execute, "execute", 'x', ExecuteUsage)
	} else if c.needsExecute != "" {
		f.Bool(&e.execute, "execute", 'x', "needed "+c.needsExecute+textIf(c.destroys, ", and with a protected profile"))
	} else if c.destroys {
		f.Bool(&e.execute, "execute", 'x', "needed with a protected profile; otherwise the command also acts without it")
	}
	if c.controllers {
		e.AddControllerFlag(f)
	}
	e.addGlobalFlags(f, c.otherOutput)
	for i := range f.Flags {
		d := &f.Flags[i]
		d.AddTo(cmd.Flags())
		if d.Complete != "" {
			_ = cmd.RegisterFlagCompletionFunc(d.Name, e.completer(d.Complete)) // fails only for an unknown or repeated flag
		}
	}
	acceptFlagAliases(cmd.Flags())
	if len(c.complete) > 0 {
		cmd.ValidArgsFunction = e.argumentCompleter(c.complete)
	}
	cmd.Args = ArgCount(c.minArgs, c.maxArgs)
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return e.run(c, cmd.CommandPath(), args) }
	return cmd
}

// buildMatchingOrAll builds the command that args begins with. If there is none, it builds all commands.
func buildMatchingOrAll(commands []*command, s Streams, args []string) (built []*cobra.Command) {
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
