package console

import (
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	quotasOnPage = 500
	// defaultEntity stands in forms and tables for the entities of a type that have no quota of their own. Kafka's tools
	// print the same word.
	defaultEntity = "<default>"
)

// quotaEntityTypes are the types of entities that have quotas. The protocol, the flags and the form use the same names.
var quotaEntityTypes = [...]string{"user", "client-id", "ip"}

// quotaRow has the quotas of one entity.
type quotaRow struct {
	Names  [len(quotaEntityTypes)]string // by type; empty if the entity has no such part
	Values []string                      // key=value, sorted
	Link   string                        // the form that changes them; empty if the form cannot name the entity
}

// quotasPage lists quotas.
type quotasPage struct {
	Find string
	Rows []quotaRow
	More int
}

func (v *pageRequest) quotasPage() error {
	all, err := v.quotas()
	if err != nil {
		return err
	}
	p := &quotasPage{Find: v.trimmedFormValue("find")}
	find := strings.ToLower(p.Find)
	all = slices.DeleteFunc(all, func(q quotaRow) bool { return !strings.Contains(strings.ToLower(strings.Join(q.Names[:], " ")), find) })
	p.More = max(0, len(all)-quotasOnPage)
	p.Rows = all[:len(all)-p.More]
	return v.showPage("quotas", "Quotas", "quotas", p)
}

// quotas returns the quotas of the entities that have the components of a filter, sorted by entity.
func (v *pageRequest) quotas(filter ...kmsg.DescribeClientQuotasRequestComponent) (all []quotaRow, err error) {
	req := withLatestVersion(kmsg.NewPtrDescribeClientQuotasRequest())
	req.Components = filter
	resp, err := sendRequest[*kmsg.DescribeClientQuotasResponse](v.cluster, anyBroker, req)
	if err == nil {
		err = responseError(resp.ErrorCode, resp.ErrorMessage, acl.DescribeConfigs, acl.Cluster())
	}
	if err != nil {
		return nil, err
	}
	for i := range resp.Entries {
		all = append(all, quotaRowOf(&resp.Entries[i]))
	}
	slices.SortFunc(all, func(a, b quotaRow) int { return slices.Compare(a.Names[:], b.Names[:]) })
	return all, nil
}

func quotaRowOf(entry *kmsg.DescribeClientQuotasResponseEntry) (row quotaRow) {
	var query []string
	ambiguous := false // the form would take a name for that of another entity
	for _, part := range entry.Entity {
		name := defaultEntity
		if part.Name != nil {
			name = *part.Name
			ambiguous = ambiguous || name == defaultEntity || name == "" || name != strings.TrimSpace(name) || name != escapeUnprintable(name)
		}
		if i := slices.Index(quotaEntityTypes[:], part.Type); i >= 0 {
			row.Names[i] = name
		}
		query = append(query, part.Type, name)
	}
	if !ambiguous {
		row.Link = "/quotas/change?" + queryOf(query...)
	}
	for _, q := range entry.Values {
		row.Values = append(row.Values, q.Key+"="+ops.FormatQuotaValue(q.Key, q.Value))
	}
	slices.Sort(row.Values)
	return row
}

func (v *pageRequest) changeQuotas() error {
	c := &changeForm{Title: "Change quotas", Button: "Change quotas", Section: "quotas", Back: "/quotas", BackText: "Quotas", Action: "/quotas/change",
		Text: "Name a user, a client id, both, or an address. " + defaultEntity + " stands for each one that has no quota of its own."}
	var entity []kmsg.AlterClientQuotasRequestEntryEntity
	var flags []string
	for i, kind := range quotaEntityTypes {
		name := v.trimmedFormValue(kind)
		c.Fields = append(c.Fields, formField{Name: kind, Label: [...]string{"User", "Client id", "Address"}[i], Value: name, Kind: "text"})
		if name == defaultEntity {
			entity = append(entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: kind})
			flags = append(flags, "--default-"+kind)
		} else if name != "" {
			entity = append(entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: kind, Name: &name})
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
	c.run = func() error { return v.alterQuotas(entity, set, remove) }
	return v.serveChange(c)
}

func (v *pageRequest) alterQuotas(entity []kmsg.AlterClientQuotasRequestEntryEntity, set, remove []string) error {
	if len(entity) == 0 || len(set)+len(remove) == 0 {
		return inputError("the form needs a user, a client id or an address, and a quota to set or to remove")
	}
	entry := kmsg.AlterClientQuotasRequestEntry{Entity: entity}
	for _, line := range set {
		key, text, err := parseSettingLine(line)
		if err != nil {
			return err
		}
		value, err := ops.ParseQuotaValue(key, *text)
		if err != nil {
			return inputError("cannot set " + err.Error())
		}
		entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Value: value})
	}
	for _, key := range remove {
		entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Remove: true})
	}
	req := withLatestVersion(kmsg.NewPtrAlterClientQuotasRequest())
	req.Entries = append(req.Entries, entry)
	resp, err := sendRequest[*kmsg.AlterClientQuotasResponse](v.cluster, anyBroker, req)
	if err != nil {
		return err
	}
	return singleResultError(resp.Entries, func(r kmsg.AlterClientQuotasResponseEntry) error {
		return responseError(r.ErrorCode, r.ErrorMessage, acl.AlterConfigs, acl.Cluster())
	})
}
