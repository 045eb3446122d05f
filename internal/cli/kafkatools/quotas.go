package kafkatools

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// quotaEntities maps the entity types of kafka-configs that have quotas to their names on the wire and in the tool's output.
var quotaEntities = map[string]struct{ wire, shown string }{
	"users": {"user", "user-principal"}, "clients": {"client-id", "client-id"}, "ips": {"ip", "ip"},
}

// quotaTarget is the quota entity that the flags of kafka-configs select. names[i] belongs to types[i], but there may be
// fewer names than types. An empty name means the default entity.
type quotaTarget struct{ types, names []string }

func (t *quotaTarget) check() error {
	for _, kind := range t.types {
		if _, ok := quotaEntities[kind]; !ok {
			return &cmdline.UsageError{Message: "The entity type " + kind + " cannot be combined with another; only users and clients can"}
		}
	}
	if len(slices.Compact(slices.Sorted(slices.Values(t.types)))) != len(t.types) || (len(t.types) > 1 && slices.Contains(t.types, "ips")) {
		return &cmdline.UsageError{Message: "Give each entity type only once, and do not combine ips with another type"}
	}
	if len(t.names) > len(t.types) {
		return &cmdline.UsageError{Message: "More entity names specified than entity types"}
	}
	return nil
}

// runQuotaConfigs is kafka-configs for users, clients and ips.
func (e *env) runQuotaConfigs(ctx context.Context, a *admin, t quotaTarget, alter bool, add, del []string) error {
	if !alter {
		return e.kafkaDescribeQuotas(ctx, a, t)
	}
	if len(t.names) != len(t.types) {
		return &cmdline.UsageError{Message: "An entity name must be specified for every entity type"}
	}
	pairs, err := cmdline.KeyValues(add)
	if err != nil {
		return err
	}
	if len(pairs)+len(del) == 0 {
		return &cmdline.UsageError{Message: "At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter"}
	}
	scram := countPasswords(add) + countPasswords(del)
	switch {
	case scram == 0:
		err = a.kafkaAlterQuotas(ctx, t, pairs, del)
	case scram != len(pairs)+len(del):
		err = &cmdline.UsageError{Message: "Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using --bootstrap-server."}
	case len(t.types) != 1 || t.types[0] != "users":
		err = &cmdline.UsageError{Message: "Only quota configs can be added for 'clients' using --bootstrap-server."}
	case t.names[0] == "":
		err = &cmdline.UsageError{Message: "The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials using --bootstrap-server."}
	default:
		err = e.kafkaAlterScram(ctx, a, t.names[0], pairs, del)
	}
	if err != nil {
		return err
	}
	if t.names[0] == "" {
		fmt.Fprintf(e.Stdout, "Completed updating default config for %s in the cluster.\n", t.types[0])
	} else {
		fmt.Fprintf(e.Stdout, "Completed updating config for %s %s.\n", t.types[0][:len(t.types[0])-1], t.names[0])
	}
	return nil
}

// countPasswords returns how many of some settings, each as KEY or KEY=VALUE, are SCRAM credentials.
func countPasswords(settings []string) (count int) {
	for _, setting := range settings {
		if key, _, _ := strings.Cut(setting, "="); ops.ParseScramMechanism(key) != 0 {
			count++
		}
	}
	return count
}

var scramText = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(?:iterations=(-?[0-9]*),)?password=(.*)$`)
})

// parsePasswords reads settings in the syntax of kafka-configs: SCRAM-SHA-256=[iterations=8192,password=secret].
func parsePasswords(add [][2]string) ([]ops.ScramUpsertion, error) {
	var set []ops.ScramUpsertion
	for _, kv := range add {
		m := scramText().FindStringSubmatch(kv[1])
		if m == nil {
			return nil, &cmdline.UsageError{Message: "Invalid credential property " + kv[0] + ": expected [password=...] or [iterations=N,password=...]"}
		}
		iterations := ops.ScramDefaultIterations
		if m[1] != "" && m[1] != "-1" {
			var err error
			if iterations, err = strconv.Atoi(m[1]); err != nil || iterations < ops.ScramMinIterations {
				return nil, cmdline.Usagef("Iterations %s is less than the minimum %d required for %s", m[1], ops.ScramMinIterations, kv[0])
			}
		}
		set = append(set, ops.ScramUpsertion{Mechanism: ops.ParseScramMechanism(kv[0]), Iterations: iterations, Password: m[2]})
	}
	return set, nil
}

// kafkaAlterScram sets and deletes SCRAM credentials.
func (e *env) kafkaAlterScram(ctx context.Context, a *admin, user string, add [][2]string, del []string) error {
	set, err := parsePasswords(add)
	if err != nil {
		return err
	}
	var remove []kadm.ScramMechanism
	for _, key := range del {
		remove = append(remove, ops.ParseScramMechanism(key))
	}
	e.WarnOfEavesdroppers()
	return ops.SetScram(ctx, a.AsClient(), user, set, remove)
}

func (a *admin) kafkaAlterQuotas(ctx context.Context, t quotaTarget, add [][2]string, del []string) error {
	if err := a.checkQuotasExist(ctx, t, del); err != nil {
		return err
	}
	edit := ops.QuotaEdit{Entity: ops.QuotaEntity{}}
	for i, kind := range t.types {
		edit.Entity[quotaEntities[kind].wire] = nil
		if t.names[i] != "" {
			edit.Entity[quotaEntities[kind].wire] = &t.names[i]
		}
	}
	for _, kv := range add {
		value, err := strconv.ParseFloat(strings.TrimSpace(kv[1]), 64)
		if err != nil {
			return &cmdline.UsageError{Message: fmt.Sprintf("Cannot parse quota configuration value for %s: %s", kv[0], kv[1])}
		}
		edit.Changes = append(edit.Changes, ops.QuotaChange{Key: kv[0], Value: value})
	}
	for _, key := range del {
		edit.Changes = append(edit.Changes, ops.QuotaChange{Key: key, Remove: true})
	}
	return ops.AlterQuotas(ctx, a.AsClient(), []ops.QuotaEdit{edit}, false)[0]
}

// checkQuotasExist returns an error if the entity lacks one of the quotas.
func (a *admin) checkQuotasExist(ctx context.Context, t quotaTarget, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	entries, err := a.quotasOf(ctx, t)
	if err != nil {
		return err
	}
	missing := slices.Clone(keys)
	for _, entry := range entries {
		for _, v := range entry.Values {
			missing = slices.DeleteFunc(missing, func(key string) bool { return key == v.Key })
		}
	}
	if len(missing) > 0 {
		return &toolError{text: "Invalid config(s): " + strings.Join(missing, ",")}
	}
	return nil
}

func (a *admin) quotasOf(ctx context.Context, t quotaTarget) ([]kmsg.DescribeClientQuotasResponseEntry, error) {
	var components []kmsg.DescribeClientQuotasRequestComponent
	for i, kind := range t.types {
		c := kmsg.NewDescribeClientQuotasRequestComponent()
		c.EntityType, c.MatchType = quotaEntities[kind].wire, kmsg.QuotasMatchTypeAny
		if i < len(t.names) {
			c.MatchType = kmsg.QuotasMatchTypeDefault
			if t.names[i] != "" {
				c.MatchType, c.Match = kmsg.QuotasMatchTypeExact, &t.names[i]
			}
		}
		components = append(components, c)
	}
	return ops.DescribeQuotas(ctx, a.AsClient(), components, true)
}

func (e *env) kafkaDescribeQuotas(ctx context.Context, a *admin, t quotaTarget) error {
	entries, err := a.quotasOf(ctx, t)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		fmt.Fprintln(e.Stdout, quotaLine(&entry))
	}
	if slices.Contains(t.types, "clients") || slices.Contains(t.types, "ips") || slices.Contains(t.names, "") {
		return nil
	}
	list, err := ops.ScramUsers(ctx, a.AsClient(), t.names...)
	if err != nil {
		return err
	}
	for len(list) > 0 {
		n, parts := 0, []string(nil)
		for n < len(list) && list[n].User == list[0].User {
			parts = append(parts, fmt.Sprintf("%s=iterations=%d", list[n].Mechanism, list[n].Iterations))
			n++
		}
		fmt.Fprintf(e.Stdout, "SCRAM credential configs for user-principal '%s' are %s\n", list[0].User, strings.Join(parts, ", "))
		list = list[n:]
	}
	return nil
}

// quotaLine is how the tool shows one entity's quotas.
func quotaLine(entry *kmsg.DescribeClientQuotasResponseEntry) string {
	var who, what []string
	for _, kind := range []string{"users", "clients", "ips"} {
		for _, part := range entry.Entity {
			q := quotaEntities[kind]
			switch {
			case part.Type != q.wire:
			case part.Name == nil:
				who = append(who, "the default "+q.shown)
			default:
				who = append(who, q.shown+" '"+*part.Name+"'")
			}
		}
	}
	for _, v := range entry.Values {
		what = append(what, v.Key+"="+config.JavaDouble(v.Value))
	}
	return "Quota configs for " + strings.Join(who, ", ") + " are " + strings.Join(what, ", ")
}
