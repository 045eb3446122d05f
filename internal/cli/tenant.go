package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

func tenantCommand() *command {
	return &command{name: "tenant", summary: "show each tenant's usage and limits, and set limits", sub: []*command{
		tenantListCommand(), tenantAddCommand(),
	}}
}

func tenantListCommand() *command {
	return &command{
		name: "list", summary: "List each tenant's prefix, usage and limits",
		detail: "It needs DescribeConfigs on the cluster, and counts the topics that you may describe.",
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			all, err := a.Tenants(ctx)
			if all == nil {
				return err
			}
			t := newTable("PREFIX", ">TOPICS", ">PARTITIONS", ">GROUPS", ">STORED", "OTHER RULES")
			for _, r := range all {
				use := func(n int64, limit tenant.Limit, format func(int64) string) string {
					most, isLimited := r.Limits[limit]
					return format(n) + textIf(isLimited, " of "+format(most))
				}
				t.addRow(r.Prefix, use(r.Topics, tenant.MaxTopics, session.OrDash), use(r.Partitions, tenant.MaxPartitions, session.OrDash),
					use(r.Groups, tenant.MaxGroups, session.OrDash), use(r.StoredBytes, tenant.MaxStoredBytes, formatSize), rulesForEachTopic(r))
			}
			return errors.Join(a.show(all, t.writeTo), err)
		},
	}
}

// rulesForEachTopic returns the rules that limit no sum.
func rulesForEachTopic(t ops.Tenant) string {
	var rules []string
	for _, limit := range []tenant.Limit{tenant.MinReplicas, tenant.MinInSyncReplicas} {
		if n, ok := t.Limits[limit]; ok {
			rules = append(rules, fmt.Sprintf("%s=%d", limit, n))
		}
	}
	if ms, ok := t.Limits[tenant.MaxRetentionMs]; ok {
		rules = append(rules, string(tenant.MaxRetentionMs)+"="+ops.WithReadableUnit("retention.ms", formatNumber(ms)))
	}
	for _, key := range t.Locked {
		rules = append(rules, "locked="+key)
	}
	for _, key := range slices.Sorted(maps.Keys(t.Required)) {
		rules = append(rules, "required="+key+"="+t.Required[key])
	}
	return session.TextOrDash(strings.Join(rules, " "))
}

func tenantAddCommand() *command {
	return &command{
		name: "add", destroys: true, args: "PREFIX RULE...", minArgs: 2, maxArgs: -1, summary: "Add rules to a prefix",
		detail: `
A rule that the prefix has already is rejected: 'barnabas config set cluster' changes and removes rules.
docs/guides/tenants.md describes the rules.
  barnabas tenant add shop. max.topics=20 max.stored.bytes=500GB`,
		run: func(e *env, args []string) error {
			isNoWord := func(arg string) bool { return len(strings.Fields(arg)) != 1 || strings.Contains(arg, ",") }
			if i := slices.IndexFunc(args, isNoWord); i >= 0 {
				return cmdline.Usagef("%q is not one prefix or one rule", args[i])
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				if err := a.AddTenantRules(ctx, args[0], args[1:]); err != nil {
					return err
				}
				return e.reportDone(map[string]any{"prefix": args[0], "added": args[1:]}, "added "+strings.Join(args, " "))
			})
		},
	}
}
