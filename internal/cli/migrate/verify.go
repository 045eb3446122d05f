package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/client/clientconf"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// verify compares the metadata in ZooKeeper with the metadata that the running brokers report. It renders both as lines of
// text and prints the lines that differ.
func (c *command) verify(ctx context.Context) error {
	m, err := c.readZooKeeper(ctx)
	if err != nil {
		return err
	}
	client, err := c.connect()
	if err != nil {
		return err
	}
	defer client.Close()
	here := metadataLines(m.Image)
	there, err := describeRunningBrokers(ctx, kadm.NewClient(client))
	if err != nil {
		return err
	}
	settings, err := describeClientSettings(ctx, client, m.Image)
	if err != nil {
		return err
	}
	there = append(there, settings...)
	lost, added := difference(here, there), difference(there, here)
	for _, line := range lost {
		fmt.Fprintln(c.stdout, "only in ZooKeeper:     ", line)
	}
	for _, line := range added {
		fmt.Fprintln(c.stdout, "only with the brokers: ", line)
	}
	if len(lost)+len(added) > 0 {
		fmt.Fprintf(c.stdout, "%d entries are the same, %d differ.\n", len(here)-len(lost), len(lost)+len(added))
		return ErrReported
	}
	fmt.Fprintf(c.stdout, "%s\nAll %d entries are the same.\n", summaryLine(m), len(here))
	return nil
}

// connect makes a client of the running cluster.
func (c *command) connect(more ...kgo.Opt) (*kgo.Client, error) {
	properties, err := clientconf.Load(c.commandConfig, nil, clientconf.Options{Getenv: os.Getenv})
	if err != nil {
		return nil, err
	}
	options := append(properties.Kgo(), kgo.DisableClientMetrics(),
		kgo.SeedBrokers(config.BootstrapAddresses(cmp.Or(c.bootstrap, properties.BootstrapServers, "localhost:9092"))...))
	return kgo.NewClient(append(options, more...)...)
}

// difference returns the lines of a that are not in b.
func difference(a, b []string) (only []string) {
	known := make(map[string]bool, len(b))
	for _, line := range b {
		known[line] = true
	}
	for _, line := range a {
		if !known[line] {
			only = append(only, line)
		}
	}
	return only
}

const (
	topicLine     = "cluster %s, topic %s, id %s, partition %d, replicas %d"
	topicKeyLine  = "topic %s, %s=%s"
	brokerKeyLine = "broker %s, %s=%s"
	clientKeyLine = "%s %q, %s=%s"
	aclLine       = "ACL, type %d, pattern %d, name %q, principal %q, host %s, operation %d, permission %d"
	userLine      = "user %q, mechanism %d, %d iterations"
	quotaLine     = "quota of %s, %s=%g"
)

// clientResources names the resources that have settings in ZooKeeper only if the cluster is closed to Apache Kafka.
var clientResources = map[metadata.ResourceType]string{metadata.GroupResource: "group", metadata.ClientMetricsResource: "client metrics"}

// metadataLines renders the metadata that is visible to clients as sorted lines of text. It leaves out passwords.
func metadataLines(m *metadata.Image) (lines []string) {
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	for t := range m.Topics() {
		for i, p := range t.Partitions {
			add(topicLine, m.ClusterID(), t.Name, t.ID, i, p.Replicas)
		}
		for key, value := range m.Config(metadata.TopicResource, t.Name) {
			add(topicKeyLine, t.Name, key, value)
		}
	}
	for _, broker := range m.ConfigNames(metadata.BrokerResource) {
		for key, value := range m.Config(metadata.BrokerResource, broker) {
			if !metadata.IsNodeState(key) {
				add(brokerKeyLine, broker, key, displayValue(key, &value))
			}
		}
	}
	for kind, label := range clientResources {
		for _, name := range m.ConfigNames(kind) {
			for key, value := range m.Config(kind, name) {
				add(clientKeyLine, label, name, key, value)
			}
		}
	}
	for a := range m.ACLs() {
		add(aclLine, a.ResourceType, a.PatternType, a.ResourceName, a.Principal, a.Host, a.Operation, a.Permission)
	}
	for c := range m.ScramCredentials() {
		add(userLine, c.User, c.Mechanism, c.Iterations)
	}
	for e, quotas := range m.AllQuotas() {
		var names []string
		for kind, n := range map[string]metadata.QuotaName{"user": e.User, "client-id": e.ClientID, "ip": e.IP} {
			if n.Set {
				names = append(names, entityText(kind, n.Name))
			}
		}
		slices.Sort(names)
		for key, value := range quotas {
			add(quotaLine, strings.Join(names, " "), key, value)
		}
	}
	slices.Sort(lines)
	return lines
}

func entityText(kind, name string) string {
	if name == "" {
		return kind + " <default>"
	}
	return fmt.Sprintf("%s %q", kind, name)
}

// displayValue returns the value of a broker's setting, and hides passwords.
func displayValue(key string, value *string) string {
	if k := config.LookupBroker(key); k == nil || k.Sensitive() || value == nil {
		return "[hidden]"
	}
	return *value
}

// describeRunningBrokers queries the running brokers and renders their metadata in the same format as the function metadataLines.
func describeRunningBrokers(ctx context.Context, client *kadm.Client) (lines []string, err error) {
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	all, err := client.Metadata(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range all.Topics {
		if t.Err != nil {
			return nil, fmt.Errorf("topic %s: %w", t.Topic, t.Err)
		}
		for _, p := range t.Partitions {
			add(topicLine, all.Cluster, t.Topic, protocol.UUID(t.ID), p.Partition, p.Replicas)
		}
	}
	if len(all.Topics) > 0 {
		configs, err := client.DescribeTopicConfigs(ctx, all.Topics.Names()...)
		if err != nil {
			return nil, err
		}
		for _, r := range configs {
			if r.Err != nil {
				return nil, fmt.Errorf("settings of topic %s: %w", r.Name, r.Err)
			}
			for _, c := range r.Configs {
				if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
					add(topicKeyLine, r.Name, c.Key, c.MaybeValue())
				}
			}
		}
	}
	defaults, err := client.DescribeBrokerConfigs(ctx)
	if err != nil {
		return nil, err
	}
	each, err := client.DescribeBrokerConfigs(ctx, all.Brokers.NodeIDs()...)
	if err != nil {
		return nil, err
	}
	for _, r := range append(defaults, each...) {
		if r.Err != nil {
			return nil, fmt.Errorf("settings of broker %q: %w", r.Name, r.Err)
		}
		source := kmsg.ConfigSourceDynamicBrokerConfig
		if r.Name == "" {
			source = kmsg.ConfigSourceDynamicDefaultBrokerConfig
		}
		for _, c := range r.Configs {
			if c.Source == source && !metadata.IsNodeState(c.Key) { // the first Barnabas broker adds those keys
				add(brokerKeyLine, r.Name, c.Key, displayValue(c.Key, c.Value))
			}
		}
	}
	security, err := querySecurityLines(ctx, client)
	lines = append(lines, security...)
	slices.Sort(lines)
	return lines, err
}

// describeClientSettings queries the brokers for those of the clientResources that have settings in m.
func describeClientSettings(ctx context.Context, client *kgo.Client, m *metadata.Image) (lines []string, _ error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for kind := range clientResources {
		for _, name := range m.ConfigNames(kind) {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceType(kind), ResourceName: name})
		}
	}
	if len(req.Resources) == 0 {
		return nil, nil
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources {
		for _, c := range r.Configs {
			isOwn := c.Source == kmsg.ConfigSourceGroupConfig || c.Source == kmsg.ConfigSourceClientMetricsConfig
			if isOwn && c.Value != nil {
				lines = append(lines, fmt.Sprintf(clientKeyLine, clientResources[metadata.ResourceType(r.ResourceType)], r.ResourceName, c.Name, *c.Value))
			}
		}
	}
	slices.Sort(lines)
	return lines, ops.ConfigsError(resp.Resources)
}

func querySecurityLines(ctx context.Context, client *kadm.Client) (lines []string, err error) {
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	acls, err := client.DescribeACLs(ctx,
		kadm.NewACLs().AnyResource().Allow().AllowHosts().Deny().DenyHosts().Operations().ResourcePatternType(kadm.ACLPatternAny))
	if err != nil {
		return nil, err
	}
	for _, r := range acls {
		if r.Err != nil && !errors.Is(r.Err, kerr.SecurityDisabled) {
			return nil, fmt.Errorf("ACLs: %w", r.Err)
		}
		for _, a := range r.Described {
			add(aclLine, a.Type, a.Pattern, a.Name, a.Principal, a.Host, a.Operation, a.Permission)
		}
	}
	users, err := client.DescribeUserSCRAMs(ctx)
	if err != nil {
		return nil, err
	}
	for _, u := range users {
		if u.Err != nil {
			return nil, fmt.Errorf("user %s: %w", u.User, u.Err)
		}
		for _, c := range u.CredInfos {
			add(userLine, u.User, c.Mechanism, c.Iterations)
		}
	}
	quotas, err := client.DescribeClientQuotas(ctx, false, nil)
	if err != nil {
		return nil, err
	}
	for _, q := range quotas {
		names := map[string]string{}
		for _, e := range q.Entity {
			name := ""
			if e.Name != nil {
				name = *e.Name
			}
			names[e.Type] = entityText(e.Type, name)
		}
		for _, v := range q.Values {
			add(quotaLine, strings.Join(slices.Sorted(maps.Values(names)), " "), v.Key, v.Value)
		}
	}
	return lines, nil
}
