package cli_test

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// actsWithoutExecute lists the commands that need no --execute, by their reason. The imitations of Apache Kafka's tools and the steps
// of the chart are hidden, and not checked.
var actsWithoutExecute = map[string][]string{
	"it only reads": {
		"doctor", "health", "version", "completion", "help", "top", "export", "migrate plan", "migrate check", "migrate verify",
		"topic list", "topic describe", "topic offsets", "group list", "group describe", "group offsets", "config list", "config describe",
		"schema list", "schema show", "schema check", "cluster status", "cluster quorum", "cluster can-restart", "cluster latency",
		"cluster info", "cluster brokers", "cluster log-dirs", "cluster api-versions", "cluster producers", "client list",
		"acl list", "acl explain", "acl lint", "acl suggest", "user list", "user describe", "user hash", "quota list", "token list", "cert show", "key status",
		"mirror list", "mirror describe", "remote status", "audit verify", "audit search", "security report", "tenant list",
		"profile list", "profile show", "profile current",
	},
	"it runs nodes, and an import needs its own flag": {"start", "dev-cluster", "test-broker"},
	"it only adds to a cluster": {
		"topic create", "produce", "copy", "schema register", "acl create", "user create", "token create", "migrate offsets",
	},
	"it only writes new files, unless a flag says otherwise": {"backup", "debug bundle", "cluster plan", "cert ca", "cert server", "cert client", "key create"},
	"another command undoes it": {
		"consume", "migrate copy", "migrate cancel", "quota set", "token renew", "mirror pause", "mirror resume",
		"profile create", "profile use", "profile clear", "profile delete",
	},
	"it does only what the next start would do":                     {"cluster apply-journal"},
	"a revocation must not wait, and the password can be set again": {"user password", "user expire-old-password"},

	// These have the flag, and a protected profile requires it.
	"it deletes only what its arguments name": {
		"topic delete", "group delete", "group delete-offsets", "user delete", "quota delete", "token expire", "mirror delete",
	},
	"it needs the flag if the change drops records":     {"topic alter", "config set", "config delete", "config append", "config subtract"},
	"it changes only the rules that its arguments name": {"tenant add"},
}

// A command that destroys data or ends a rollback shows a plan, and acts only with --execute. Each other command states why it need not.
func TestEachCommandRequiresExecuteOrHasAReason(t *testing.T) {
	reasons := map[string]string{}
	for reason, names := range actsWithoutExecute {
		for _, name := range names {
			reasons["barnabas "+name] = reason
		}
	}
	visitCommands(wholeTree(), func(cmd *cobra.Command) {
		flag := cmd.Flag("execute")
		requiresExecute := flag != nil && !strings.Contains(flag.Usage, "protected profile") && !strings.HasPrefix(flag.Usage, "needed ")
		if cmd.HasSubCommands() || requiresExecute {
			return
		}
		if reasons[cmd.CommandPath()] == "" {
			t.Errorf("%s acts without --execute: give it a plan and that flag, or a reason in actsWithoutExecute", cmd.CommandPath())
		}
		delete(reasons, cmd.CommandPath())
	})
	for name := range reasons {
		t.Errorf("%s is in actsWithoutExecute, but requires --execute or does not exist", name)
	}
}
