package cli

import (
	"context"
	"fmt"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/sr"
)

func schemaDeleteCommand() *command {
	var address string
	var permanent bool
	return &command{
		name: "delete", previews: true, args: "SUBJECT[:VERSION]", minArgs: 1, maxArgs: 1, summary: "Delete all versions of a subject, or one",
		detail: `
Records that name a deleted schema can still be decoded. After --permanent they cannot, unless another subject has the
same schema. If the subject is an alias, the versions of its target are deleted.`,
		flags: func(f *cmdline.FlagSet) {
			addRegistryFlag(f, &address)
			f.Bool(&permanent, "permanent", 0, "remove the schemas for good, also those that were deleted before")
		},
		run: func(e *env, args []string) error {
			subject, version := splitSubjectVersion(args[0])
			return e.withRegistry(address, func(ctx context.Context, registry *sr.Client) error {
				plan, err := ops.PlanSchemaDeletion(ctx, registry, subject, version, permanent)
				if err != nil {
					return session.WrapFailure(err, "cannot delete %s", args[0])
				}
				e.printPlanWarnings(plan.Warnings)
				verb := "would delete"
				if e.execute {
					if results, err := plan.Execute(ctx, nil, ops.Confirmed); err != nil {
						e.printOutcomes(results)
						return err
					}
					verb = "deleted"
				}
				var lines []string
				for _, v := range plan.Versions {
					lines = append(lines, fmt.Sprintf("%s version %d of %s%s", verb, v, subject, textIf(permanent, " permanently")))
				}
				result := map[string]any{"subject": subject, "versions": plan.Versions, "permanent": permanent, "executed": e.execute}
				return e.showChange(result, asLines(lines...), true)
			})
		},
	}
}
