package console

import (
	"maps"
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

// tenantRow is a prefix with rules.
type tenantRow struct {
	Prefix    string
	Uses      []tenantUse // topics, partitions, groups and stored bytes
	Rules     []string    // those that limit no total
	Violating int
}

// tenantUse is a total of a tenant, beside its limit.
type tenantUse struct {
	Used, Limit string // Limit is empty if there is none
	IsNear      bool   // nine tenths are used, as for the alert BarnabasTenantNearsLimit
	IsReached   bool
}

func (v *pageRequest) tenantsPage() error {
	for _, op := range []acl.Operation{acl.DescribeConfigs, acl.Describe} {
		if !v.who.May(op, acl.Cluster()) { // the recorder would return an empty list instead of an error
			return &deniedError{op, acl.Cluster()}
		}
	}
	a, err := v.queryLocalStats(statsapi.Question{Tenants: true})
	if err != nil {
		return err
	}
	var rows []tenantRow
	for _, s := range a.Tenants {
		rows = append(rows, tenantRowOf(s))
	}
	return v.showPage("tenants", "Tenants", "tenants", rows)
}

func tenantRowOf(s tenant.Status) tenantRow {
	row, others := tenantRow{Prefix: s.Prefix, Violating: int(s.Violating)}, maps.Clone(s.Limits)
	for _, total := range []struct {
		rule   tenant.Limit
		used   int64
		format func(int64) string
	}{{tenant.MaxTopics, s.Topics, countText}, {tenant.MaxPartitions, s.Partitions, countText},
		{tenant.MaxGroups, s.Groups, countText}, {tenant.MaxStoredBytes, s.StoredBytes, sizeText}} {
		use := tenantUse{Used: total.format(total.used)}
		if limit, ok := s.Limits[total.rule]; ok {
			use.Limit, use.IsNear, use.IsReached = total.format(limit), total.used >= limit-limit/10, total.used >= limit
		}
		row.Uses = append(row.Uses, use)
		delete(others, total.rule)
	}
	for _, rule := range slices.Sorted(maps.Keys(others)) {
		value := strconv.FormatInt(others[rule], 10)
		if rule == tenant.MaxRetentionMs {
			value = ops.WithReadableUnit("retention.ms", value)
		}
		row.Rules = append(row.Rules, string(rule)+"="+value)
	}
	for _, key := range s.Locked {
		row.Rules = append(row.Rules, "locked="+key)
	}
	for _, key := range slices.Sorted(maps.Keys(s.Required)) {
		row.Rules = append(row.Rules, "required="+key+"="+s.Required[key])
	}
	return row
}
