package cli

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/spf13/cobra"
)

// completionWait bounds how long a shell hangs on a cluster that does not respond.
const completionWait = time.Second

func completionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "completion bash|zsh|fish", Short: "print a shell script for tab completion",
		Long: `
bash:  source <(barnabas completion bash)        in ~/.bashrc
zsh:   source <(barnabas completion zsh)         in ~/.zshrc, after compinit
fish:  barnabas completion fish | source         in ~/.config/fish/config.fish`,
		Args:      ArgCount(1, 1),
		ValidArgs: []string{"bash", "zsh", "fish"},
		RunE: func(cmd *cobra.Command, args []string) error {
			switch args[0] {
			case "bash":
				if err := cmd.Root().GenBashCompletionV2(cmd.OutOrStdout(), true); err != nil {
					return err
				}
				_, err := io.WriteString(cmd.OutOrStdout(), bashFallback)
				return err
			case "zsh":
				return cmd.Root().GenZshCompletion(cmd.OutOrStdout())
			case "fish":
				return cmd.Root().GenFishCompletion(cmd.OutOrStdout(), true)
			}
			return cmdline.Usagef("there is no completion for %q; supported shells: bash, zsh, fish", args[0])
		},
	}
}

// bashFallback replaces the function of cobra's script that needs the package bash-completion, if that is not loaded.
const bashFallback = `
declare -F _get_comp_words_by_ref >/dev/null || __barnabas_init_completion() {
    COMPREPLY=() words=("${COMP_WORDS[@]}") cword=$COMP_CWORD cur=${COMP_WORDS[COMP_CWORD]}
}
`

// argumentCompleter completes the positional arguments of a command; see command.complete.
func (e *env) argumentCompleter(positions []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		return e.completer(positions[min(len(args), len(positions)-1)])(cmd, args, prefix)
	}
}

// completer completes one value. The argument what is "topic" or "group" for names from the cluster, "profile", "" for file
// names, or a list of words separated by "|".
func (e *env) completer(what string) cobra.CompletionFunc {
	switch what {
	case "":
		return cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)
	case "profile":
		return func(_ *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
			names, _ := e.profiles().Names()
			return filterByPrefix(names, prefix), cobra.ShellCompDirectiveNoFileComp
		}
	case "topic", "group":
		return func(_ *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
			return filterByPrefix(e.topicOrGroupNames(what), prefix), cobra.ShellCompDirectiveNoFileComp
		}
	}
	return wordCompleter(what)
}

// wordCompleter completes a list of words separated by "|". The word FILE stands for file names.
func wordCompleter(list string) cobra.CompletionFunc {
	return func(_ *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
		words := strings.Split(list, "|")
		if i := slices.Index(words, "FILE"); i >= 0 {
			return filterByPrefix(slices.Delete(words, i, i+1), prefix), cobra.ShellCompDirectiveDefault
		}
		return filterByPrefix(words, prefix), cobra.ShellCompDirectiveNoFileComp
	}
}

func filterByPrefix(words []string, prefix string) []string {
	return slices.DeleteFunc(words, func(word string) bool { return !strings.HasPrefix(word, prefix) })
}

// topicOrGroupNames returns the names of the cluster's topics, if what is "topic", or of its groups. It returns none after an
// error.
func (e *env) topicOrGroupNames(what string) []string {
	e.Timeout = completionWait
	e.FailFast = true
	e.Stderr = io.Discard
	var names []string
	_ = e.withAdmin(func(ctx context.Context, a *admin) (err error) { // a failure leaves nothing to complete
		if what == "topic" {
			m, err := a.TopicMetadata(ctx)
			for _, t := range m.Topics.Sorted() {
				if !t.IsInternal {
					names = append(names, t.Topic)
				}
			}
			return err
		}
		listed, _ := ops.ListGroups(ctx, a.AsClient(), nil, nil)
		for _, g := range listed {
			names = append(names, g.ID)
		}
		return nil
	})
	return names
}
