package console

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

const (
	quotasOnPage = 500
	// defaultEntity stands in forms and tables for the entities of a type that have no quota of their own. Kafka's tools
	// print the same word.
	defaultEntity = "<default>"
)

// quotaRow has the quotas of one entity.
type quotaRow struct {
	Names  [len(ops.QuotaEntityTypes)]string // by type; empty if the entity has no such part
	Values []string                          // key=value, sorted
	Link   string                            // the form that changes them; empty if the form cannot name the entity
}

// quotasPage lists quotas.
type quotasPage struct {
	Find string
	Rows []quotaRow
	More int
}

func (v *pageRequest) quotasPage() error {
	all, err := v.quotas(nil)
	if err != nil {
		return err
	}
	p := &quotasPage{Find: v.trimmedFormValue("find")}
	all = keepMatches(all, p.Find, func(q quotaRow) string { return strings.Join(q.Names[:], " ") })
	p.Rows, p.More = firstOf(all, quotasOnPage)
	return v.showPage("quotas", "Quotas", "quotas", p)
}

// quotas returns the quotas of the entities that have the components of a filter, sorted by entity.
func (v *pageRequest) quotas(filter ops.QuotaEntity) (all []quotaRow, _ error) {
	found, err := ops.QuotasOf(v.ctx, v.newOpsClient(), filter, false)
	mayChange := v.who.MayQuietly(acl.AlterConfigs, acl.Cluster())
	for _, q := range found {
		all = append(all, quotaRowOf(q, mayChange))
	}
	slices.SortFunc(all, func(a, b quotaRow) int { return slices.Compare(a.Names[:], b.Names[:]) })
	return all, opsError(err, acl.DescribeConfigs, acl.Cluster())
}

func quotaRowOf(q ops.EntityQuotas, mayChange bool) (row quotaRow) {
	var query []string
	ambiguous := false // the form would take a name for that of another entity
	for i, kind := range ops.QuotaEntityTypes {
		if part, has := q.Entity[kind]; part != nil {
			name := *part
			row.Names[i] = name
			ambiguous = ambiguous || name == defaultEntity || name == "" || name != strings.TrimSpace(name) || name != escapeUnprintable(name)
		} else if has {
			row.Names[i] = defaultEntity
		}
		query = append(query, kind, row.Names[i])
	}
	if mayChange && !ambiguous {
		row.Link = "/quotas/change?" + queryOf(query...)
	}
	for _, key := range slices.Sorted(maps.Keys(q.Values)) {
		row.Values = append(row.Values, key+"="+ops.FormatQuotaValue(key, q.Values[key]))
	}
	return row
}

func (v *pageRequest) changeQuotas() error {
	c := &changeForm{Title: "Change quotas", Button: "Change quotas", Section: "quotas", Back: "/quotas", BackText: "Quotas", Action: "/quotas/change",
		Text: "Name a user, a client id, both, or an address. " + defaultEntity + " stands for each one that has no quota of its own."}
	entity := ops.QuotaEntity{}
	var flags []string
	for i, kind := range ops.QuotaEntityTypes {
		name := v.trimmedFormValue(kind)
		c.Fields = append(c.Fields, formField{Name: kind, Label: [...]string{"User", "Client id", "Address"}[i], Value: name, Kind: "text"})
		if name == defaultEntity {
			entity[kind] = nil
			flags = append(flags, "--default-"+kind)
		} else if name != "" {
			entity[kind] = &name
			flags = append(flags, "--"+kind, name)
		}
	}
	setText, removeText := normalizeLineEnds(v.r.PostFormValue("set")), normalizeLineEnds(v.r.PostFormValue("remove"))
	c.Fields = append(c.Fields,
		formField{Name: "set", Label: "Set", Value: setText, Kind: "lines", Help: "One per line, such as producer_byte_rate=10MB. There are also " +
			"consumer_byte_rate, request_percentage, controller_mutation_rate and, for an address, connection_creation_rate."},
		formField{Name: "remove", Label: "Remove", Value: removeText, Kind: "lines", Help: "Names, one per line."})
	set, remove := settingLines(setText), formLines(removeText)
	var commands []suggest.Line
	if len(set) > 0 {
		commands = append(commands, suggest.Command("barnabas quota set %s %s", set, suggest.Options(flags)))
	}
	if len(remove) > 0 {
		commands = append(commands, suggest.Command("barnabas quota delete %s %s", remove, suggest.Options(flags)))
	}
	c.Command = suggest.Join("&&", commands...)
	if len(commands) == 0 {
		c.Command = suggest.Command("barnabas quota set KEY=VALUE %s", suggest.Options(flags))
	}
	c.needs, c.success = deniedError{acl.AlterConfigs, acl.Cluster()}, "Changed the quotas of "+entity.String()+"."
	c.plan = func(ctx context.Context, client ops.Client) (*ops.Plan, error) {
		return planQuotas(ctx, client, entity, set, remove)
	}
	return v.serveChange(c)
}

func planQuotas(ctx context.Context, client ops.Client, entity ops.QuotaEntity, set, remove []string) (*ops.Plan, error) {
	if len(entity) == 0 || len(set)+len(remove) == 0 {
		return nil, inputError("the form needs a user, a client id or an address, and a quota to set or to remove")
	}
	edit := ops.QuotaEdit{Entity: entity}
	for _, line := range set {
		key, text, err := parseSettingLine(line)
		if err != nil {
			return nil, err
		}
		value, err := ops.ParseQuotaValue(key, *text)
		if err != nil {
			return nil, inputError("cannot set " + err.Error())
		}
		edit.Changes = append(edit.Changes, ops.QuotaChange{Key: key, Value: value})
	}
	for _, key := range remove {
		edit.Changes = append(edit.Changes, ops.QuotaChange{Key: key, Remove: true})
	}
	return ops.PlanQuotas(ctx, client, edit)
}
