package tenant

import "github.com/barnabas-broker/barnabas/metadata"

// MetadataSizes returns what the topics and the settings of each tenant count in the metadata budget, by prefix. It reads all
// topics and settings.
func (r *Rules) MetadataSizes(image *metadata.Image) map[string]metadata.Size {
	sizes := map[string]metadata.Size{}
	if len(r.Tenants) == 0 {
		return sizes
	}
	add := func(tenants []*Tenant, size metadata.Size) {
		for _, t := range tenants {
			sum := sizes[t.Prefix]
			sum.Add(size)
			sizes[t.Prefix] = sum
		}
	}
	for topic := range image.Topics() {
		settings := metadata.ConfigBytes(topic.Name, image.Config(metadata.TopicResource, topic.Name))
		add(r.Of(topic.Name), metadata.Size{metadata.TopicsShare: topic.Bytes(), metadata.TopicSettingsShare: settings})
	}
	for group, values := range image.Configs(metadata.GroupResource) {
		add(r.OfGroup(group), metadata.Size{metadata.GroupSettingsShare: metadata.ConfigBytes(group, values)})
	}
	return sizes
}

// Owners returns the prefixes for which a resource counts in the metadata budget. It leaves out [AllTopics], which has no
// others to leave room for.
func (r *Rules) Owners(resource metadata.ConfigResource) (prefixes []string) {
	var tenants []*Tenant
	switch resource.Type {
	case metadata.TopicResource:
		tenants = r.Of(resource.Name)
	case metadata.GroupResource:
		tenants = r.OfGroup(resource.Name)
	}
	for _, t := range tenants {
		if t.Prefix != AllTopics {
			prefixes = append(prefixes, t.Prefix)
		}
	}
	return prefixes
}

// Rules returns the rules that hold after the items that were accepted so far.
func (c *Checker) Rules() *Rules { return c.rules }

// IsExempt reports whether brokers keep their own state in a topic.
func (c *Checker) IsExempt(topic string) bool {
	if c.settings == nil {
		return isExempt(topic, nil)
	}
	return isExempt(topic, c.settings.ProtectedTopics())
}

// acceptGroupConfig applies max.groups to the groups that have settings. Such a group need not exist at a coordinator.
func (c *Checker) acceptGroupConfig(r metadata.ConfigResource, values map[string]string) error {
	if len(values) == 0 || len(c.config(r)) > 0 {
		return nil
	}
	tenants := c.rules.OfGroup(r.Name)
	if len(tenants) > 0 && c.configuredGroups == nil {
		c.configuredGroups = map[string]int64{}
		for group := range c.image.Configs(metadata.GroupResource) {
			for _, t := range c.rules.OfGroup(group) {
				c.configuredGroups[t.Prefix]++
			}
		}
	}
	for _, t := range tenants {
		if most, ok := t.Limits[MaxGroups]; ok && c.configuredGroups[t.Prefix] >= most {
			return t.reject(MaxGroups, "%d groups would have settings", c.configuredGroups[t.Prefix]+1)
		}
	}
	for _, t := range tenants {
		c.configuredGroups[t.Prefix]++
	}
	return nil
}
