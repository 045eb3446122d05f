package cli

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func quotaCommand() *command {
	return &command{name: "quota", summary: "list, set and delete the quotas of users, client ids and addresses", sub: []*command{
		quotaListCommand(), quotaSetCommand(), quotaDeleteCommand(),
	}}
}

// quotaEntityFlags are the flags that select an entity. Both arrays are in the order of ops.QuotaEntityTypes.
type quotaEntityFlags struct {
	names    [len(ops.QuotaEntityTypes)]string
	defaults [len(ops.QuotaEntityTypes)]bool
}

func (q *quotaEntityFlags) add(f *cmdline.FlagSet) {
	for i, kind := range ops.QuotaEntityTypes {
		f.String(&q.names[i], kind, 0, "NAME", "the quotas of this "+kind)
		f.NotEmpty()
		f.Bool(&q.defaults[i], "default-"+kind, 0, "the quotas of each "+kind+" that has none of its own")
	}
}

// entity returns the selected entity. It may be empty only if required is false.
func (q *quotaEntityFlags) entity(required bool) (ops.QuotaEntity, error) {
	entity := ops.QuotaEntity{}
	for i, kind := range ops.QuotaEntityTypes {
		switch {
		case q.defaults[i] && q.names[i] != "":
			return nil, cmdline.Usagef("--%s and --default-%s exclude each other", kind, kind)
		case q.defaults[i]:
			entity[kind] = nil
		case q.names[i] != "":
			entity[kind] = &q.names[i]
		}
	}
	if required && len(entity) == 0 {
		return nil, cmdline.Usagef("this command needs --user, --client-id, --ip, or one of their defaults")
	}
	return entity, nil
}

func (a *admin) changeQuotas(ctx context.Context, entity ops.QuotaEntity, changes []ops.QuotaChange) error {
	plan, err := ops.PlanQuotas(ctx, a.AsClient(), ops.QuotaEdit{Entity: entity, Changes: changes})
	if err == nil {
		_, err = a.executePlan(plan)
	}
	return err
}

func quotaListCommand() *command {
	var flags quotaEntityFlags
	return &command{
		name: "list", summary: "List quotas: all, or those that the flags select", flags: flags.add,
		run: func(e *env, _ []string) error {
			entity, err := flags.entity(false)
			if err != nil {
				return err
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				all, err := ops.QuotasOf(ctx, a.AsClient(), entity, false)
				if err != nil {
					return err
				}
				t := newTable("ENTITY", "QUOTA", "VALUE")
				for _, q := range all {
					for _, key := range slices.Sorted(maps.Keys(q.Values)) {
						t.addRow(q.Entity.String(), key, ops.FormatQuotaValue(key, q.Values[key]))
					}
				}
				return e.show(all, t.writeTo)
			})
		},
	}
}

func quotaSetCommand() *command {
	var flags quotaEntityFlags
	return &command{
		name: "set", args: "KEY=VALUE...", minArgs: 1, maxArgs: -1, summary: "Set quotas of a user, a client id, both together, or an address", flags: flags.add,
		detail: `
Each broker applies a quota by itself. Users and client ids have producer_byte_rate and consumer_byte_rate (bytes per
second, such as 10MB), request_percentage and controller_mutation_rate. An address has connection_creation_rate.
  barnabas quota set --user billing producer_byte_rate=10MB`,
		run: func(e *env, args []string) error {
			entity, err := flags.entity(true)
			if err != nil {
				return err
			}
			pairs, err := cmdline.KeyValues(args)
			if err != nil {
				return err
			}
			set := ops.EntityQuotas{Entity: entity, Values: map[string]float64{}}
			var changes []ops.QuotaChange
			for _, kv := range pairs {
				key := kv[0]
				if set.Values[key], err = ops.ParseQuotaValue(key, kv[1]); err != nil {
					return cmdline.Usagef("%v", err)
				}
				changes = append(changes, ops.QuotaChange{Key: key, Value: set.Values[key]})
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				if err := a.changeQuotas(ctx, entity, changes); err != nil {
					return err
				}
				return e.reportDone(set, "set "+strings.Join(slices.Sorted(maps.Keys(set.Values)), ", ")+" of "+session.EscapeControls(entity.String()))
			})
		},
	}
}

func quotaDeleteCommand() *command {
	var flags quotaEntityFlags
	return &command{
		name: "delete", destroys: true, args: "[KEY...]", maxArgs: -1, summary: "Delete the named quotas of an entity, or all of its quotas", flags: flags.add,
		run: func(e *env, keys []string) error {
			entity, err := flags.entity(true)
			if err != nil {
				return err
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				found, err := ops.QuotasOf(ctx, a.AsClient(), entity, true)
				if err != nil {
					return err
				}
				if len(found) == 0 {
					return &session.Failure{What: session.EscapeControls(entity.String()) + " has no quotas", Advice: "`barnabas quota list` shows all quotas."}
				}
				if len(keys) == 0 {
					keys = slices.Sorted(maps.Keys(found[0].Values))
				}
				deleted := ops.EntityQuotas{Entity: entity, Values: map[string]float64{}}
				var changes []ops.QuotaChange
				for _, key := range keys {
					deleted.Values[key] = found[0].Values[key]
					changes = append(changes, ops.QuotaChange{Key: key, Remove: true})
				}
				if err := a.changeQuotas(ctx, entity, changes); err != nil {
					return err
				}
				return e.reportDone(deleted, "deleted "+strings.Join(keys, ", ")+" of "+session.EscapeControls(entity.String()))
			})
		},
	}
}
