package tenant

import (
	"maps"
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// clusterDefault is the resource that has the rules.
var clusterDefault = metadata.ConfigResource{Type: metadata.BrokerResource}

// Checker checks the items of one command, in their order. Each item is checked against the image together with the items
// that were accepted before it, so that two items cannot pass where only one fits. A rejection is a *protocol.Error.
type Checker struct {
	image    *metadata.Image
	settings Settings
	rules    *Rules
	// unreadable is the reason why the stored rules cannot be read. That happens if another program or a later release has
	// stored them. The topics that they were meant for are then not known, so changes of all topics are rejected.
	unreadable error

	use     map[*Tenant]*Use                              // counted when first needed
	configs map[metadata.ConfigResource]map[string]string // those that the command has changed
	// configuredGroups has the number of groups with settings, by prefix. They are counted when first needed.
	configuredGroups map[string]int64
}

// NewChecker returns a Checker for a command that is decided on an image. If settings is nil, the caller does not see all
// changes of the cluster and cannot enforce rules. The Checker then rejects attempts to store rules, and allows everything else.
func NewChecker(image *metadata.Image, settings Settings) *Checker {
	c := &Checker{image: image, settings: settings, rules: &Rules{}}
	if value := Stored(image); value != "" && settings != nil {
		c.rules, c.unreadable = Parse(value, settings)
	}
	return c
}

// Stored returns the value of [RulesKey] in an image.
func Stored(image *metadata.Image) string {
	return image.Config(clusterDefault.Type, clusterDefault.Name)[RulesKey]
}

// tenantsOf is [Rules.Of], but fails if the rules are unreadable. Brokers can always create their internal topics.
func (c *Checker) tenantsOf(topic string) ([]*Tenant, error) {
	if c.unreadable != nil && !isExempt(topic, c.settings.ProtectedTopics()) {
		return nil, protocol.Errorf(protocol.ErrPolicyViolation, "Topics cannot be changed until %s is corrected or deleted: %s.", RulesKey, c.unreadable)
	}
	return c.rules.Of(topic), nil
}

// CheckTopic checks a new topic. If the command then creates it, the caller must call Count.
func (c *Checker) CheckTopic(topic string, partitions, replicas int, configs map[string]string) error {
	tenants, err := c.tenantsOf(topic)
	if err != nil || len(tenants) == 0 {
		return err
	}
	if err := c.checkGrowth(tenants, topic, Use{Topics: 1, Partitions: int64(partitions)}, replicas); err != nil {
		return err
	}
	return c.checkSettings(tenants, topic, nil, configs, true)
}

// CheckPartitions checks partitions that are added to a topic. If the command then adds them, the caller must call Count.
func (c *Checker) CheckPartitions(topic string, added, replicas int) error {
	tenants, err := c.tenantsOf(topic)
	if err != nil {
		return err
	}
	return c.checkGrowth(tenants, topic, Use{Partitions: int64(added)}, replicas)
}

func (c *Checker) checkGrowth(tenants []*Tenant, topic string, added Use, replicas int) error {
	for _, t := range tenants {
		if err := t.checkReplicas(topic, replicas); err != nil {
			return err
		}
		if most, ok := t.Limits[MaxTopics]; ok && added.Topics > 0 {
			if n := c.useOf(t).Topics + added.Topics; n > most {
				return t.reject(MaxTopics, "with topic '%s' there would be %d topics", topic, n)
			}
		}
		if most, ok := t.Limits[MaxPartitions]; ok {
			if n := c.useOf(t).Partitions + added.Partitions; n > most {
				return t.reject(MaxPartitions, "with %d more for topic '%s' there would be %d partitions", added.Partitions, topic, n)
			}
		}
	}
	return nil
}

func (c *Checker) useOf(t *Tenant) *Use {
	if c.use[t] == nil {
		if c.use == nil {
			c.use = map[*Tenant]*Use{}
		}
		c.use[t] = new(c.rules.Use(c.image, t))
	}
	return c.use[t]
}

// Count notes what the command adds for a topic that has passed CheckTopic or CheckPartitions.
func (c *Checker) Count(topic string, added Use) {
	for _, t := range c.rules.Of(topic) {
		if use := c.use[t]; use != nil { // otherwise the check has found no limit to count for
			use.Topics += added.Topics
			use.Partitions += added.Partitions
		}
	}
}

// CheckReassignment checks the number of replicas to which a partition is to be reassigned.
func (c *Checker) CheckReassignment(topic string, p *metadata.Partition, replicas int) error {
	if replicas >= Replicas(p) {
		return nil
	}
	tenants, err := c.tenantsOf(topic)
	if err != nil {
		return err
	}
	for _, t := range tenants {
		if err := t.checkReplicas(topic, replicas); err != nil {
			return err
		}
	}
	return nil
}

// AcceptConfig checks the complete set of valid values that a resource is to have. If it returns nil, the command must store
// them: later items are checked against them.
func (c *Checker) AcceptConfig(r metadata.ConfigResource, values map[string]string) (err error) {
	switch r.Type {
	case metadata.TopicResource:
		var tenants []*Tenant
		if tenants, err = c.tenantsOf(r.Name); len(tenants) > 0 {
			err = c.checkSettings(tenants, r.Name, c.config(r), values, false)
		}
	case metadata.BrokerResource:
		err = c.acceptBrokerConfig(r, values)
	case metadata.GroupResource:
		err = c.acceptGroupConfig(r, values)
	}
	if err != nil {
		return err
	}
	if c.configs == nil {
		c.configs = map[metadata.ConfigResource]map[string]string{}
	}
	c.configs[r] = values
	return nil
}

// AllowsDefault reports whether the controller may change the min.insync.replicas that no one has chosen for a topic. A lock keeps a
// topic at the value of the brokers, so it does not prevent the removal of the topic's own.
func (c *Checker) AllowsDefault(topic string, old, values map[string]string) bool {
	tenants, err := c.tenantsOf(topic)
	if err != nil || len(tenants) == 0 {
		return err == nil
	}
	if _, isStored := values[minInSyncKey]; !isStored {
		tenants = slices.Clone(tenants)
		for i, t := range tenants {
			tenants[i] = new(*t)
			tenants[i].Locked = nil
		}
	}
	return c.checkSettings(tenants, topic, old, values, false) == nil
}

func (c *Checker) config(r metadata.ConfigResource) map[string]string {
	if values, changed := c.configs[r]; changed {
		return values
	}
	return c.image.Config(r.Type, r.Name)
}

// brokerConfigs returns the dynamic configurations of single brokers. The first is nil, for a broker that has none.
func (c *Checker) brokerConfigs() []map[string]string {
	all := []map[string]string{nil}
	for _, b := range c.image.Brokers() {
		if values := c.config(metadata.ConfigResource{Type: metadata.BrokerResource, Name: strconv.Itoa(int(b.ID))}); len(values) > 0 {
			all = append(all, values)
		}
	}
	return all
}

// checkSettings checks a change of a topic's own settings with the defaults of every broker, because any broker may get a
// replica.
func (c *Checker) checkSettings(tenants []*Tenant, topic string, old, values map[string]string, isNew bool) error {
	for _, broker := range c.brokerConfigs() {
		before := Layers{Topic: old, Broker: broker, Cluster: c.config(clusterDefault)}
		after := before
		after.Topic = values
		was, figures := newTopic, figuresOf(c.settings, after)
		if !isNew {
			was = figuresOf(c.settings, before)
		}
		for _, t := range tenants {
			if err := t.checkFigures(topic, was, figures); err != nil {
				return err
			}
			if err := t.checkLocked(c.settings, topic, before, after); err != nil {
				return err
			}
			if err := t.checkRequired(c.settings, topic, before, after, isNew); err != nil {
				return err
			}
			if err := t.checkDeleteDelay(c.settings, topic, before, after); err != nil {
				return err
			}
		}
	}
	return nil
}

// acceptBrokerConfig validates changed rules, and checks changed defaults against the rules that hold after the change.
func (c *Checker) acceptBrokerConfig(r metadata.ConfigResource, values map[string]string) error {
	rules, unreadable := c.rules, c.unreadable
	if value := values[RulesKey]; r == clusterDefault && value != c.config(r)[RulesKey] {
		var err error
		if rules, err = c.parseNew(value); err != nil {
			return err
		}
		unreadable = nil
	}
	before := Layers{Broker: c.config(r), Cluster: c.config(clusterDefault)}
	changes := [][2]Layers{{before, {Broker: values, Cluster: before.Cluster}}}
	if r == clusterDefault {
		changes = nil
		for _, broker := range c.brokerConfigs() {
			changes = append(changes, [2]Layers{{Broker: broker, Cluster: before.Cluster}, {Broker: broker, Cluster: values}})
		}
	}
	for _, change := range changes {
		if err := c.checkDefaults(rules, change[0], change[1]); err != nil {
			return err
		}
	}
	c.rules, c.unreadable = rules, unreadable
	return nil
}

func (c *Checker) parseNew(value string) (*Rules, error) {
	if value == "" {
		return &Rules{}, nil
	}
	if c.settings == nil {
		return nil, protocol.Errorf(protocol.ErrInvalidConfig, "%s needs the controllers of Barnabas. With ZooKeeper or with "+
			"Apache Kafka's controllers, topics can be changed without a check, so the rules would not hold.", RulesKey)
	}
	rules, err := Parse(value, c.settings)
	if err != nil {
		return nil, protocol.Errorf(protocol.ErrInvalidConfig, "Invalid value for configuration %s: %s.", RulesKey, err)
	}
	return rules, nil
}

// checkDefaults checks the topics that take their figures or required values from defaults that change. Locked settings are not checked: a
// lock keeps a topic at the default that the operator chooses.
func (c *Checker) checkDefaults(rules *Rules, before, after Layers) error {
	isChanged := func(key string) bool {
		was, knewIt := c.settings.TopicValue(key, before)
		value, known := c.settings.TopicValue(key, after)
		return value != was || known != knewIt
	}
	keys := []string{minInSyncKey, policyKey, retentionKey}
	for _, t := range rules.Tenants {
		keys = slices.AppendSeq(keys, maps.Keys(t.Required))
	}
	if len(rules.Tenants) == 0 || !slices.ContainsFunc(keys, isChanged) {
		return nil
	}
	for topic := range c.image.Topics() {
		before.Topic = c.config(metadata.ConfigResource{Type: metadata.TopicResource, Name: topic.Name})
		after.Topic = before.Topic
		for _, t := range rules.Of(topic.Name) {
			if err := t.checkFigures(topic.Name, figuresOf(c.settings, before), figuresOf(c.settings, after)); err != nil {
				return err
			}
			if err := t.checkRequired(c.settings, topic.Name, before, after, false); err != nil {
				return err
			}
		}
	}
	return nil
}

// Breaks reports whether an existing topic breaks a limit on replicas or retention, or lacks a required value, with the
// given settings.
func (t *Tenant) Breaks(topic *metadata.Topic, settings Settings, from Layers) bool {
	hasTooFew := func(p *metadata.Partition) bool { return t.checkReplicas(topic.Name, Replicas(p)) != nil }
	return slices.ContainsFunc(topic.Partitions, hasTooFew) || t.checkFigures(topic.Name, newTopic, figuresOf(settings, from)) != nil ||
		t.checkRequired(settings, topic.Name, from, from, true) != nil
}
