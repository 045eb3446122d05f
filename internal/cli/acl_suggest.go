package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/apply"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func aclSuggestCommand() *command {
	return &command{
		name: "suggest", summary: "Print the ACLs that clients have lacked in a dry run, as a file for apply",
		detail: `
All brokers need barnabas.acl.dry.run=true. Each remembers its denials until it restarts, or an ACL allows them.
Any client can cause a denial, so review the file. These are only comments in it: clients without a login, names that
end in *, permissions on the cluster, on internal topics, on users and on tokens, and what an ACL denies.`,
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			m, err := a.BrokerMetadata(ctx)
			if err != nil {
				return err
			}
			run, err := ops.ReadDryRun(ctx, a.AsClient(), m.Brokers.NodeIDs())
			if err != nil {
				return err
			}
			file, err := apply.Suggest(run)
			if err != nil {
				return err
			}
			err = a.show(map[string]string{"file": string(file)}, func(w io.Writer) { fmt.Fprintf(w, "%s", file) })
			if err != nil || len(run.Incomplete) == 0 {
				return err
			}
			return &session.Failure{What: "the file is incomplete",
				Why:    ops.Plural(len(run.Incomplete), "broker") + " " + ops.FormatIDs(run.Incomplete) + " had too many denials, or some with very long names",
				Advice: "Apply it, or ACLs with prefixes, and run this command to make room. Then let the clients work, and run it again."}
		},
	}
}
