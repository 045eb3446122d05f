package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/aclflags"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func aclCommand() *command {
	return &command{name: "acl", summary: "list, create, delete, explain, check and suggest ACLs", sub: []*command{
		aclListCommand(), aclCreateCommand(), aclDeleteCommand(), aclExplainCommand(), aclLintCommand(), aclSuggestCommand(),
	}}
}

func (e *env) showACLs(list []acl.Binding) error {
	rows := ops.NameACLs(list)
	t := newTable("RESOURCE", "NAME", "PATTERN", "PRINCIPAL", "PERMISSION", "OPERATION", "HOST")
	for _, r := range rows {
		t.addRow(r.ResourceType, r.ResourceName, r.PatternType, r.Principal, r.Permission, r.Operation, r.Host)
	}
	return e.show(rows, t.writeTo)
}

func aclListCommand() *command {
	var o aclflags.Options
	return &command{
		name: "list", controllers: true, summary: "List ACLs, optionally only those of given resources or principals",
		detail: `
--resource-pattern-type match finds all ACLs that apply to a name: literal, prefixed and wildcard (*) ones.`,
		flags: func(f *cmdline.FlagSet) {
			o.ResourceFlags(f, aclflags.AnyPatterns)
			f.Strings(&o.Principals, "principal", 0, "PRINCIPAL", "only ACLs that name this principal; may be repeated")
		},
		run: func(e *env, _ []string) error {
			p, err := o.PatternType(false)
			if err != nil {
				return err
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				filters := o.SelectedFilters(p)
				list, err := ops.SelectACLs(ctx, a.AsClient(), filters)
				if err == nil {
					err = e.showACLs(list)
				}
				if err == nil && o.PatternTypeName == "" && e.output != "json" {
					e.hintAtWiderACLs(ctx, a, filters, list)
				}
				return err
			})
		},
	}
}

// hintAtWiderACLs counts the prefixed and * ACLs that apply to the listed names too. Without the hint, the list would seem to answer
// who may use a topic.
func (e *env) hintAtWiderACLs(ctx context.Context, a *admin, filters []acl.Filter, listed []acl.Binding) {
	filters = slices.DeleteFunc(filters, func(f acl.Filter) bool { return f.ResourceName == nil || f.ResourceType == acl.ClusterResource })
	if len(filters) == 0 {
		return
	}
	for i := range filters {
		filters[i].PatternType = acl.MatchPattern
	}
	wider, _ := ops.SelectACLs(ctx, a.AsClient(), filters) // the list itself is complete without the hint
	if wider = slices.DeleteFunc(wider, func(b acl.Binding) bool { return slices.Contains(listed, b) }); len(wider) > 0 {
		printLine(e.Stderr, "not listed: %s for a prefix or * that also %s; add --resource-pattern-type match",
			ops.FormatCount(len(wider), "ACL"), map[bool]string{true: "applies", false: "apply"}[len(wider) == 1])
	}
}

func aclCreateCommand() *command {
	var o aclflags.Options
	return &command{
		name: "create", controllers: true, needsExecute: "if the ACLs lock out the last administrator", summary: "Create ACLs", detail: `
For example:
  barnabas acl create --allow-principal User:alice --producer --topic orders
  barnabas acl create --allow-principal User:bob --consumer --topic orders --group billing
  barnabas acl create --deny-principal User:bob --deny-host 10.0.0.1 --operation Read --topic orders- --resource-pattern-type prefixed`,
		flags: func(f *cmdline.FlagSet) {
			o.PrincipalFlags(f)
			o.ResourceFlags(f, "literal|prefixed")
		},
		run: func(e *env, _ []string) error {
			list, err := o.NewACLs()
			if err != nil {
				return err
			}
			return e.withRevokingAdmin(func(ctx context.Context, a *admin) error {
				plan, err := ops.PlanACLCreation(ctx, a.AsClient(), list)
				if err != nil {
					return err
				}
				if _, err := a.executePlan(plan); err != nil {
					return err
				}
				e.warnOfDeniedNames(ctx, a, list)
				return e.showACLs(list)
			})
		},
	}
}

// warnOfDeniedNames comes after the creation, because a slow directory must not delay a Deny.
func (e *env) warnOfDeniedNames(ctx context.Context, a *admin, list []acl.Binding) {
	var q facts.NameQuestion
	for i := range list {
		q.Add(&list[i])
	}
	found := a.CheckDeniedNames(ctx, q)
	for _, principal := range slices.Sorted(maps.Keys(found)) {
		printLine(e.Stderr, "warning: %s", found[principal].Warning(principal))
	}
}

func aclDeleteCommand() *command {
	var o aclflags.Options
	return &command{
		name: "delete", controllers: true, summary: "Delete ACLs", detail: `
With --allow-principal or --deny-principal, it deletes exactly the ACLs that "acl create" creates with the same flags.
With --principal, it deletes the ACLs that name that principal. Otherwise it deletes all ACLs of the given resources. It
lists the ACLs and asks for confirmation, unless --execute is given.`,
		flags: func(f *cmdline.FlagSet) {
			o.PrincipalFlags(f)
			o.ResourceFlags(f, aclflags.AnyPatterns)
			f.Strings(&o.Principals, "principal", 0, "PRINCIPAL", "delete the ACLs that name this principal; may be repeated")
			f.Bool(&o.Force, "execute", 'x', "make the change without asking")
			f.Alias("force", 0, "kafka-acls.sh")
		},
		run: func(e *env, _ []string) error {
			filters, err := o.DeletionFilters()
			if err != nil {
				return err
			}
			return e.withRevokingAdmin(func(ctx context.Context, a *admin) error {
				plan, err := ops.PlanACLDeletion(ctx, a.AsClient(), filters, !o.Force)
				if err != nil {
					return err
				}
				if len(plan.ACLs) > 0 && !o.Force {
					for i := range plan.ACLs {
						fmt.Fprintln(e.Stderr, ops.FormatACL(&plan.ACLs[i]))
					}
					e.printPlanWarnings(plan.Warnings)
					fmt.Fprintf(e.Stderr, "Delete %d ACLs? (y/n) ", len(plan.ACLs))
					if !strings.EqualFold(e.ReadLine(), "y") {
						return &session.Failure{What: "nothing was deleted", Advice: "--execute deletes without asking."}
					}
					plan.Warnings = nil
				}
				e.execute = true
				if _, err := a.executePlan(plan.Plan); err != nil {
					return err
				}
				return e.showACLs(plan.ACLs)
			})
		},
	}
}
