package kafkatools

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/properties"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaEntity is a type of resource that has settings, with the name that kafka-configs uses for it.
type kafkaEntity struct {
	plural string
	kind   kmsg.ConfigResourceType
}

func kafkaEntities() []kafkaEntity {
	return []kafkaEntity{
		{"topics", kmsg.ConfigResourceTypeTopic}, {"brokers", kmsg.ConfigResourceTypeBroker},
		{"broker-loggers", kmsg.ConfigResourceTypeBrokerLogger}, {"client-metrics", kmsg.ConfigResourceTypeClientMetrics},
		{"groups", kmsg.ConfigResourceTypeGroupConfig},
	}
}

func (k kafkaEntity) singular() string { return k.plural[:len(k.plural)-1] }

func runKafkaConfigs(e *env, args []string) error {
	var alter, describe, all, isDefault bool
	var types, entityNames, del []string
	var add, addFile string
	f := e.newToolFlags()
	e.AddControllerFlag(&f.FlagSet)
	f.Bool(&alter, "alter", 0, "change settings")
	f.Bool(&describe, "describe", 0, "show settings")
	f.Bool(&all, "all", 0, "include settings that have their default value")
	f.Strings(&types, "entity-type", 0,
		"TYPE", "topics, brokers, broker-loggers, client-metrics, groups, users, clients or ips; users and clients can be combined")
	f.Strings(&entityNames, "entity-name", 0, "NAME", "name of the entity, such as a topic name or a broker id")
	f.NotEmpty()
	f.Add("entity-default", 0, "", "select the default entity of the type instead of a named one",
		func(string) error { entityNames = append(entityNames, ""); return nil })
	f.String(&add, "add-config", 0, "K=V,K=[V,V]", "settings to change")
	f.String(&addFile, "add-config-file", 0, "FILE", "a properties file of settings to change")
	f.Strings(&del, "delete-config", 0, "K,K", "settings to reset to their defaults")
	f.withoutEffect("force", "", "the tool asks no questions")
	e.addZooKeeperFlag(f)
	f.reject("zk-tls-config-file", "use --bootstrap-server")
	short := func(flag, kind string) {
		f.Add(flag, 0, "NAME", "short for --entity-type "+kind+" --entity-name NAME",
			func(s string) error { types, entityNames = append(types, kind), append(entityNames, s); return nil })
		f.NotEmpty()
	}
	defaults := func(flag, kind string) {
		f.Add(flag, 0, "", "short for --entity-type "+kind+" --entity-default",
			func(string) error { types, entityNames = append(types, kind), append(entityNames, ""); return nil })
	}
	short("topic", "topics")
	short("broker", "brokers")
	short("broker-logger", "broker-loggers")
	short("client-metrics", "client-metrics")
	short("group", "groups")
	short("user", "users")
	short("client", "clients")
	short("ip", "ips")
	defaults("broker-defaults", "brokers")
	defaults("user-defaults", "users")
	defaults("client-defaults", "clients")
	defaults("ip-defaults", "ips")
	if err := e.parseAdminFlags(f, args); err != nil {
		return err
	}
	if err := f.checkAction(map[string]string{"alter": "add-config add-config-file delete-config", "describe": "all"}); err != nil {
		return err
	}
	if len(types) == 0 {
		return &cmdline.UsageError{Message: "At least one entity type must be specified"}
	}
	if add != "" && addFile != "" {
		return &cmdline.UsageError{Message: "Only one of --add-config or --add-config-file must be specified"}
	}
	entityType, name := types[0], ""
	quotas := quotaTarget{types, entityNames}
	if _, ok := quotaEntities[entityType]; ok {
		if err := quotas.check(); err != nil {
			return err
		}
	} else if len(types) > 1 || len(entityNames) > 1 {
		return &cmdline.UsageError{Message: "Give one entity type and one name; only users and clients can be combined"}
	}
	if len(entityNames) > 0 {
		name, isDefault = entityNames[0], entityNames[0] == ""
	}
	entities := kafkaEntities()
	i := slices.IndexFunc(entities, func(k kafkaEntity) bool { return k.plural == entityType })
	_, isQuota := quotaEntities[entityType]
	if i < 0 && !isQuota {
		return &cmdline.UsageError{Message: fmt.Sprintf("--entity-type is topics, brokers, broker-loggers, "+
			"client-metrics, groups, users, clients or ips here, not %q", entityType)}
	}
	if isDefault && !isQuota && entityType != "brokers" {
		return &cmdline.UsageError{Message: "--entity-default is for brokers, users, clients and ips"}
	}
	if needsBrokers := isQuota || len(entityNames) == 0; needsBrokers && e.Controllers != "" {
		return &cmdline.UsageError{Message: "--bootstrap-controller needs --entity-name or --entity-default, and is not for users, clients and ips"}
	}
	lines := splitBracketed(add)
	if addFile != "" {
		var err error
		if lines, err = readKeyValueSettings(addFile); err != nil {
			return err
		}
	}
	del = cmdline.SplitList(strings.Join(del, ","))
	if e.zooKeeper != "" && quotas.setsOnlyPasswords(lines, del) {
		return e.setPasswordsInZooKeeper(name, lines)
	}
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		switch {
		case isQuota:
			return e.runQuotaConfigs(ctx, a, quotas, alter, lines, del)
		case describe:
			return e.kafkaDescribeConfigs(ctx, a, entities[i], name, isDefault, all)
		}
		return e.kafkaAlterConfigs(ctx, a, entities[i], name, isDefault, lines, del)
	})
}

// readKeyValueSettings are the settings in a properties file, as key=value.
func readKeyValueSettings(path string) ([]string, error) {
	settings, err := properties.Read(path)
	if err != nil {
		return nil, &session.Failure{What: "cannot read the settings", Cause: err}
	}
	var lines []string
	for _, s := range settings {
		lines = append(lines, s.Name+"="+s.Value)
	}
	return lines, nil
}

// splitBracketed splits k=v,k=[v,v] at the commas outside of brackets and drops the brackets.
func splitBracketed(s string) []string {
	var items []string
	depth, start := 0, 0
	cut := func(end int) {
		item := strings.TrimSpace(s[start:end])
		if key, value, ok := strings.Cut(item, "="); ok {
			value = strings.TrimSpace(value)
			if strings.HasPrefix(value, "[") && strings.HasSuffix(value, "]") {
				value = value[1 : len(value)-1]
			}
			item = strings.TrimSpace(key) + "=" + value
		}
		if item != "" {
			items = append(items, item)
		}
		start = end + 1
	}
	for i, c := range s {
		switch {
		case c == '[':
			depth++
		case c == ']':
			depth--
		case c == ',' && depth <= 0:
			cut(i)
		}
	}
	cut(len(s))
	return items
}

func (e *env) kafkaAlterConfigs(ctx context.Context, a *admin, k kafkaEntity, name string, isDefault bool, add, del []string) error {
	if name == "" && !isDefault {
		return &cmdline.UsageError{Message: "an entity name must be specified with --alter of " + k.plural}
	}
	changes, err := cmdline.ConfigChanges(add, del)
	if err != nil {
		return err
	}
	if len(changes) == 0 {
		return &cmdline.UsageError{Message: "At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter"}
	}
	if err := a.SetConfigs(ctx, k.kind, []string{name}, changes...); err != nil {
		return err
	}
	if name == "" {
		fmt.Fprintf(e.Stdout, "Completed updating default config for %s in the cluster.\n", k.plural)
	} else {
		fmt.Fprintf(e.Stdout, "Completed updating config for %s %s.\n", k.singular(), name)
	}
	return nil
}

// kafkaDescribeConfigs describes one entity or, if none is named, all entities of the type. For brokers, that includes the
// cluster-wide default.
func (e *env) kafkaDescribeConfigs(ctx context.Context, a *admin, k kafkaEntity, name string, isDefault, all bool) error {
	if isDefault || e.Controllers != "" {
		return e.kafkaDescribeEntity(ctx, a, k, name, all)
	}
	names, err := listEntities(ctx, a, k)
	switch {
	case name != "" && err == nil && !slices.Contains(names, name):
		fmt.Fprintf(e.Stdout, "The %s '%s' doesn't exist and doesn't have dynamic config.\n", k.singular(), name)
		return nil
	case name != "": // a user may describe an entity without the permission to list all
		names = []string{name}
	case err != nil:
		return err
	}
	for some := range slices.Chunk(names, topicsPerDescribe) {
		if k.plural == "topics" && len(some) > 1 && e.kafkaDescribeAtOnce(a, k, some, all) {
			continue
		}
		err := e.ForEach(some, func(ctx context.Context, name string) error { return e.kafkaDescribeEntity(ctx, a, k, name, all) })
		if err != nil {
			return err
		}
	}
	return nil
}

// topicsPerDescribe keeps a response, which has all settings with their synonyms, at about a megabyte.
const topicsPerDescribe = 200

// kafkaDescribeAtOnce describes topics with one request. If that fails, it prints nothing and returns false. The caller then asks for one
// at a time, so that the output ends at the topic with the error, as that of Kafka's tool does.
func (e *env) kafkaDescribeAtOnce(a *admin, k kafkaEntity, names []string, all bool) bool {
	ctx, cancel := context.WithTimeout(e.Ctx, e.Timeout)
	defer cancel()
	resources, err := describeWithSynonyms(ctx, a, k, names...)
	if err != nil {
		return false
	}
	byName := map[string][]kmsg.DescribeConfigsResponseResource{}
	for _, r := range resources {
		byName[r.ResourceName] = append(byName[r.ResourceName], r)
	}
	for _, name := range names {
		e.printEntity(k, name, all, byName[name])
	}
	return true
}

func describeWithSynonyms(ctx context.Context, a *admin, k kafkaEntity, names ...string) ([]kmsg.DescribeConfigsResponseResource, error) {
	req := ops.ConfigsRequest(k.kind, names)
	req.IncludeSynonyms = true
	return a.DescribeConfigs(ctx, req)
}

func listEntities(ctx context.Context, a *admin, k kafkaEntity) (names []string, err error) {
	switch k.plural {
	case "topics":
		m, err := a.TopicMetadata(ctx)
		return m.Topics.Names(), err
	case "brokers", "broker-loggers":
		brokers, err := a.ListBrokers(ctx)
		for _, b := range brokers {
			names = append(names, fmt.Sprint(b.NodeID))
		}
		if k.plural == "brokers" {
			names = append(names, "")
		}
		return names, session.WrapFailure(err, "cannot list brokers")
	case "groups":
		groups, errs := ops.ListGroups(ctx, a.AsClient(), nil, nil)
		if len(errs) > 0 {
			return nil, errs[0]
		}
		for _, g := range groups {
			names = append(names, g.ID)
		}
	}
	listed, err := a.ListConfigResources(ctx, k.kind)
	names = append(names, listed.Names()...)
	slices.Sort(names)
	return slices.Compact(names), session.WrapFailure(err, "cannot list config resources")
}

func (e *env) kafkaDescribeEntity(ctx context.Context, a *admin, k kafkaEntity, name string, all bool) error {
	resources, err := describeWithSynonyms(ctx, a, k, name)
	if err == nil {
		e.printEntity(k, name, all, resources)
	}
	return err
}

func (e *env) printEntity(k kafkaEntity, name string, all bool, resources []kmsg.DescribeConfigsResponseResource) {
	if name == "" {
		fmt.Fprintf(e.Stdout, "Default configs for %s in the cluster are:\n", k.plural)
	} else {
		which := "Dynamic"
		if all {
			which = "All"
		}
		fmt.Fprintf(e.Stdout, "%s configs for %s %s are:\n", which, k.singular(), name)
	}
	dynamic := map[kmsg.ConfigSource]bool{
		kmsg.ConfigSourceDynamicTopicConfig: true, kmsg.ConfigSourceDynamicBrokerLoggerConfig: true,
		kmsg.ConfigSourceClientMetricsConfig: true, kmsg.ConfigSourceGroupConfig: true,
		kmsg.ConfigSourceDynamicDefaultBrokerConfig: name == "", kmsg.ConfigSourceDynamicBrokerConfig: name != "" && k.plural == "brokers",
	}
	for _, r := range resources {
		slices.SortFunc(r.Configs, func(a, b kmsg.DescribeConfigsResponseResourceConfig) int { return strings.Compare(a.Name, b.Name) })
		for _, c := range r.Configs {
			if !all && !dynamic[c.Source] {
				continue
			}
			var synonyms []string
			for _, s := range c.ConfigSynonyms {
				synonyms = append(synonyms, fmt.Sprintf("%s:%s=%s", javaSourceName(s.Source), s.Name, stringOrNull(s.Value)))
			}
			fmt.Fprintf(e.Stdout, "  %s=%s sensitive=%t synonyms={%s}\n", c.Name, stringOrNull(c.Value), c.IsSensitive, strings.Join(synonyms, ", "))
		}
	}
}

func javaSourceName(s kmsg.ConfigSource) string {
	if s == kmsg.ConfigSourceClientMetricsConfig || s == kmsg.ConfigSourceGroupConfig {
		return "DYNAMIC_" + s.String()
	}
	return s.String()
}

// stringOrNull returns *s, or "null" for nil, as Java prints it.
func stringOrNull(s *string) string {
	if s == nil {
		return "null"
	}
	return *s
}
