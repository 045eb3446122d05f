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
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/clientconf"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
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
	there, err := describeRunningBrokers(ctx, ops.NewAdmin(client, time.Minute, nil), m.Image)
	if err != nil {
		return err
	}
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
	properties, err := clientconf.Load(c.CommandConfig, nil, clientconf.Options{Getenv: os.Getenv})
	if err != nil {
		return nil, err
	}
	options := append(properties.Kgo(), kgo.DisableClientMetrics(),
		kgo.SeedBrokers(config.BootstrapAddresses(cmp.Or(c.Bootstrap, properties.BootstrapServers, "localhost:9092"))...))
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
		for key, value := range m.ChosenConfig(t.Name) {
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
// It asks only for those of the clientResources that have settings in m.
func describeRunningBrokers(ctx context.Context, a *ops.Admin, m *metadata.Image) (lines []string, err error) {
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	all, err := a.TopicMetadata(ctx)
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

	brokers := []string{""} // for the settings of all brokers
	for _, b := range all.Brokers {
		brokers = append(brokers, fmt.Sprint(b.NodeID))
	}
	req := ops.ConfigsRequest(kmsg.ConfigResourceTypeBroker, brokers)
	req.Resources = append(req.Resources, ops.ConfigsRequest(kmsg.ConfigResourceTypeTopic, all.Topics.Names()).Resources...)
	for kind := range clientResources {
		req.Resources = append(req.Resources, ops.ConfigsRequest(kmsg.ConfigResourceType(kind), m.ConfigNames(kind)).Resources...)
	}
	resources, err := a.DescribeConfigs(ctx, req)
	if err != nil {
		return nil, err
	}
	for _, r := range resources {
		for _, c := range r.Configs {
			// A resource also lists what it inherits. The default of all brokers is the own setting only of the one without a name.
			isOfAllBrokers := c.Source == kmsg.ConfigSourceDynamicDefaultBrokerConfig && r.ResourceName == ""
			isOfBroker := c.Source == kmsg.ConfigSourceDynamicBrokerConfig && r.ResourceType == kmsg.ConfigResourceTypeBroker && r.ResourceName != ""
			value := *cmp.Or(c.Value, new(""))
			switch {
			case (isOfAllBrokers || isOfBroker) && !metadata.IsNodeState(c.Name): // the first Barnabas broker adds those keys
				add(brokerKeyLine, r.ResourceName, c.Name, displayValue(c.Name, c.Value))
			case c.Name == metadata.MinISRKey && r.ResourceType == kmsg.ConfigResourceTypeTopic && m.HasDefaultMinISR(m.Topic(r.ResourceName)):
				// Only a broker that knows marks describes this as a default.
			case c.Source == kmsg.ConfigSourceDynamicTopicConfig:
				add(topicKeyLine, r.ResourceName, c.Name, value)
			case (c.Source == kmsg.ConfigSourceGroupConfig || c.Source == kmsg.ConfigSourceClientMetricsConfig) && c.Value != nil:
				add(clientKeyLine, clientResources[metadata.ResourceType(r.ResourceType)], r.ResourceName, c.Name, value)
			}
		}
	}

	acls, err := a.DescribeACLs(ctx, &acl.Everything)
	if err != nil && !errors.Is(err, kerr.SecurityDisabled) {
		return nil, err
	}
	for _, b := range acls {
		add(aclLine, b.ResourceType, b.PatternType, b.ResourceName, b.Principal, b.Host, b.Operation, b.Permission)
	}
	credentials, err := ops.ScramUsers(ctx, a.AsClient())
	if err != nil {
		return nil, err
	}
	for _, c := range credentials {
		add(userLine, c.User, ops.ParseScramMechanism(c.Mechanism), c.Iterations)
	}
	quotas, err := ops.QuotasOf(ctx, a.AsClient(), nil, false)
	for _, q := range quotas {
		var names []string
		for _, kind := range slices.Sorted(maps.Keys(q.Entity)) {
			names = append(names, entityText(kind, *cmp.Or(q.Entity[kind], new(""))))
		}
		for key, value := range q.Values {
			add(quotaLine, strings.Join(names, " "), key, value)
		}
	}
	slices.Sort(lines)
	return lines, err
}
