package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// commandAliases has spellings that users know from rpk and kafkactl, each with our command. They are replaced in this
// order before the command line is parsed, so the tree has each command once.
var commandAliases = [][2]string{
	{"security acl", "acl"}, {"security user", "user"}, {"context", "profile"},
	{"topic produce", "produce"}, {"topic consume", "consume"},
	{"group seek", "group reset-offsets"},
	{"cluster health", "cluster status"}, {"cluster metadata", "cluster info"}, {"cluster logdirs describe", "cluster log-dirs"},
	{"cluster config get", "config describe cluster"},
	{"config get", "config describe"}, {"profile print", "profile show"},
	{"topic ls", "topic list"}, {"group ls", "group list"}, {"acl ls", "acl list"}, {"user ls", "user list"},
	{"schema ls", "schema list"}, {"mirror ls", "mirror list"}, {"tenant ls", "tenant list"}, {"profile ls", "profile list"},
}

// flagAliases has rpk's names of flags, each with ours. An alias holds for a command that has our flag, and none of its own
// with rpk's name.
var flagAliases = map[string]string{"brokers": "bootstrap-server", "num": "max"}

// expandAliases returns a command line in which the command has our name, also after help and for completion.
func expandAliases(args []string) []string {
	if len(args) > 1 && args[0] == "help" {
		return append([]string{"help"}, expandCommand(args[1:])...)
	}
	if len(args) > 1 && (args[0] == cobra.ShellCompRequestCmd || args[0] == cobra.ShellCompNoDescRequestCmd) {
		last := len(args) - 1 // the word that is being typed
		return slices.Concat(args[:1], expandCommand(args[1:last]), args[last:])
	}
	return expandCommand(args)
}

func expandCommand(args []string) []string {
	for _, alias := range commandAliases {
		if len(args) == 0 || !strings.HasPrefix(alias[0], args[0]) {
			continue // without an allocation, because a broker's start comes here too
		}
		if words := strings.Fields(alias[0]); len(args) >= len(words) && slices.Equal(args[:len(words)], words) {
			args = append(strings.Fields(alias[1]), args[len(words):]...)
		}
	}
	return args
}

// acceptFlagAliases makes a command accept the aliases of its flags.
func acceptFlagAliases(flags *pflag.FlagSet) {
	aliases := map[string]string{}
	for alias, name := range flagAliases {
		if flags.Lookup(alias) == nil && flags.Lookup(name) != nil {
			aliases[alias] = name
		}
	}
	flags.SetNormalizeFunc(func(_ *pflag.FlagSet, typed string) pflag.NormalizedName {
		if name, ok := aliases[typed]; ok {
			return pflag.NormalizedName(name)
		}
		return pflag.NormalizedName(typed)
	})
}
