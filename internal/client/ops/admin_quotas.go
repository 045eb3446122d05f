package ops

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// QuotaEntityTypes are the types of entities that have quotas. The protocol, the flags and the forms use the same names.
var QuotaEntityTypes = [...]string{"user", "client-id", "ip"}

// QuotaEntity maps the types of an entity's components to their names. A nil name means the default.
type QuotaEntity map[string]*string

// String returns the entity as in "user alice, default client-id".
func (q QuotaEntity) String() string {
	var parts []string
	for _, kind := range QuotaEntityTypes {
		if name, has := q[kind]; name != nil {
			parts = append(parts, kind+" "+*name)
		} else if has {
			parts = append(parts, "default "+kind)
		}
	}
	return strings.Join(parts, ", ")
}

// EntityQuotas are the quotas of one entity, by key.
type EntityQuotas struct {
	Entity QuotaEntity        `json:"entity"`
	Values map[string]float64 `json:"values"`
}

// DescribeQuotas returns the quotas of the entities that match all components. If strict is set, it leaves out entities that have
// further components.
func DescribeQuotas(ctx context.Context, client Client, components []kmsg.DescribeClientQuotasRequestComponent,
	strict bool) ([]kmsg.DescribeClientQuotasResponseEntry, error) {
	resp, err := request(ctx, client, &kmsg.DescribeClientQuotasRequest{Components: components, Strict: strict})
	return resp.Entries, requestError(err, resp.ErrorCode, resp.ErrorMessage, "cannot read quotas")
}

// QuotasOf returns the quotas of an entity and, unless strict is set, of those that have further components. They are sorted.
func QuotasOf(ctx context.Context, client Client, entity QuotaEntity, strict bool) ([]EntityQuotas, error) {
	var filter []kmsg.DescribeClientQuotasRequestComponent
	for kind, name := range entity {
		c := kmsg.DescribeClientQuotasRequestComponent{EntityType: kind, MatchType: kmsg.QuotasMatchTypeExact, Match: name}
		if name == nil {
			c.MatchType = kmsg.QuotasMatchTypeDefault
		}
		filter = append(filter, c)
	}
	entries, err := DescribeQuotas(ctx, client, filter, strict)
	all := []EntityQuotas{}
	for _, entry := range entries {
		q := EntityQuotas{QuotaEntity{}, map[string]float64{}}
		for _, part := range entry.Entity {
			q.Entity[part.Type] = part.Name
		}
		for _, v := range entry.Values {
			q.Values[v.Key] = v.Value
		}
		all = append(all, q)
	}
	slices.SortFunc(all, func(a, b EntityQuotas) int { return strings.Compare(a.Entity.String(), b.Entity.String()) })
	return all, err
}

// QuotaEdit is the changes of the quotas of one entity.
type QuotaEdit struct {
	Entity  QuotaEntity
	Changes []QuotaChange
}

// QuotaChange sets or removes one quota.
type QuotaChange struct {
	Key    string
	Value  float64
	Remove bool
}

// AlterQuotas sends edits without any check, and returns the error of each; see [PlanQuotas]. No entity may appear twice.
func AlterQuotas(ctx context.Context, client Client, edits []QuotaEdit, validateOnly bool) []error {
	req := &kmsg.AlterClientQuotasRequest{ValidateOnly: validateOnly}
	for _, e := range edits {
		var entry kmsg.AlterClientQuotasRequestEntry
		for _, kind := range slices.Sorted(maps.Keys(e.Entity)) {
			entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: kind, Name: e.Entity[kind]})
		}
		for _, c := range e.Changes {
			entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: c.Key, Value: c.Value, Remove: c.Remove})
		}
		req.Entries = append(req.Entries, entry)
	}
	found := map[string]error{}
	resp, err := request(ctx, client, req)
	for _, r := range resp.Entries {
		entity := QuotaEntity{}
		for _, part := range r.Entity {
			entity[part.Type] = part.Name
		}
		found[entity.String()] = ResponseError(r.ErrorCode, r.ErrorMessage, "cannot change the quotas of %s", entity)
	}
	return errorsOf(edits, func(e QuotaEdit) string { return e.Entity.String() }, found, err, "cannot change quotas")
}

// PlanQuotas plans an edit of quotas. It rejects the removal of a quota that is not set, and a new entity that no client can be.
func PlanQuotas(ctx context.Context, client Client, edit QuotaEdit) (*Plan, error) {
	op := "cannot change the quotas of " + edit.Entity.String()
	present, err := QuotasOf(ctx, client, edit.Entity, true)
	if mistake := edit.Entity.Mistake(); mistake != "" && len(present) == 0 {
		return nil, reject(op, "%s", mistake)
	}
	if err != nil {
		return nil, err
	}
	for _, c := range edit.Changes {
		if _, isSet := append(present, EntityQuotas{})[0].Values[c.Key]; c.Remove && !isSet {
			return nil, reject("nothing was changed", "%s has no quota %s", edit.Entity, c.Key)
		}
	}
	return NewPlan([]Effect{{edit.Entity.String(), "change the quotas of " + edit.Entity.String()}},
		func(ctx context.Context, client Client) []error {
			return AlterQuotas(ctx, client, []QuotaEdit{edit}, false)
		}), nil
}
