package controller

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

var errDuplicateResource = &protocol.Error{Code: protocol.ErrInvalidRequest, Message: "Each resource must appear at most once."}

// IncrementalAlterConfigs changes individual keys; see metadata.Store.
func (c *Controller) IncrementalAlterConfigs(m *metadata.Image, cmd metadata.IncrementalAlterConfigs) ([]metadata.Record, []metadata.ConfigResult) {
	budget := c.newBudget(m, c.newTenantChecker(m))
	records, results := alterEach(cmd.Alterations, cmd.ValidateOnly, func(a metadata.ConfigAlteration) metadata.ConfigResource { return a.Resource },
		func(a metadata.ConfigAlteration) ([]metadata.Record, error) {
			return c.alterConfig(m, budget, a.Resource, a.Changes)
		})
	return withoutStaleEligible(m, c.withCurrentDefaults(m, c.withTopicKeys(m, records))), results
}

// alterEach executes the alterations of a request. A resource that appears twice in the request is not altered.
func alterEach[A any](alterations []A, validateOnly bool, resourceOf func(A) metadata.ConfigResource,
	alter func(A) ([]metadata.Record, error)) ([]metadata.Record, []metadata.ConfigResult) {
	asked := map[metadata.ConfigResource]int{}
	for _, a := range alterations {
		asked[resourceOf(a)]++
	}
	var records []metadata.Record
	results := make([]metadata.ConfigResult, len(alterations))
	for i, a := range alterations {
		results[i].Resource = resourceOf(a)
		if asked[results[i].Resource] > 1 {
			results[i].Err = errDuplicateResource
			continue
		}
		made, err := alter(a)
		records = append(records, made...)
		results[i].Err = err
	}
	if validateOnly {
		return nil, results
	}
	return records, results
}

func (c *Controller) alterConfig(m *metadata.Image, budget *commandBudget, resource metadata.ConfigResource,
	changes []metadata.ConfigChange) ([]metadata.Record, error) {
	if err := CheckChanges(changes); err != nil {
		return nil, err
	}
	old := m.Config(resource.Type, resource.Name)
	values := maps.Clone(old)
	if values == nil {
		values = map[string]string{}
	}
	var records []metadata.Record
	for _, change := range changes {
		next, err := c.alteredConfigValue(resource.Type, old, change)
		if err != nil {
			return nil, err
		}
		if err := checkConfigLengths(resource, change.Name, next); err != nil {
			return nil, err
		}
		records = appendConfigRecord(records, resource, change.Name, old, next)
		if next == nil {
			delete(values, change.Name)
		} else {
			values[change.Name] = *next
		}
	}
	if len(changes) == 1 && metadata.IsNodeState(changes[0].Name) && resource == (metadata.ConfigResource{Type: metadata.BrokerResource}) {
		// A node is storing its own state, which is not a setting. Skip the validation, because it covers the whole configuration, and an
		// unrelated setting that has become invalid would block this write.
		return records, nil
	}
	if slices.ContainsFunc(changes, func(change metadata.ConfigChange) bool { return change.Name == minISRKey }) {
		values, records = c.applyMinISRChoice(m, budget.tenants, resource, values, records)
	}
	if err := c.validateConfig(m, resource, values, old); err != nil {
		return nil, err
	}
	if err := budget.admitConfig(resource, values); err != nil {
		return nil, err
	}
	return records, nil
}

// CheckChanges returns an error if the changes for one resource contain a key twice, or set a key to null. In Apache Kafka
// the broker makes these checks. The controller does not, and treats a null value as a deletion.
func CheckChanges(changes []metadata.ConfigChange) error {
	var null []string
	seen := make(map[string]bool, len(changes))
	for _, change := range changes {
		if seen[change.Name] {
			return protocol.Errorf(protocol.ErrInvalidRequest, "Error due to duplicate config keys")
		}
		seen[change.Name] = true
		if change.Op != metadata.ConfigDelete && change.Value == nil {
			null = append(null, change.Name)
		}
	}
	if len(null) > 0 {
		return protocol.Errorf(protocol.ErrInvalidRequest, "Null value not supported for : %s", strings.Join(null, ", "))
	}
	return nil
}

// CheckEntries is like CheckChanges, but for a complete replacement of a resource's keys.
func CheckEntries(entries []metadata.ConfigEntry) error {
	changes := make([]metadata.ConfigChange, len(entries))
	for i, e := range entries {
		changes[i] = metadata.ConfigChange{Name: e.Name, Value: e.Value}
	}
	return CheckChanges(changes)
}

// appendConfigRecord appends the record that sets a key to the value *next, or removes the key if that pointer is nil. It
// appends none if nothing changes, except for brokers: a broker's keys are written again, which makes brokers load them
// again (KAFKA-14136).
func appendConfigRecord(records []metadata.Record, resource metadata.ConfigResource, name string, old map[string]string, next *string) []metadata.Record {
	current, set := old[name]
	if set == (next != nil) && (next == nil || current == *next) && resource.Type != metadata.BrokerResource {
		return records
	}
	return append(records, &metadata.ConfigRecord{Resource: resource, Name: name, Value: next})
}

// alteredConfigValue returns the new value of a key, nil if the key is to be removed.
func (c *Controller) alteredConfigValue(t metadata.ResourceType, old map[string]string, change metadata.ConfigChange) (*string, error) {
	switch change.Op {
	case metadata.ConfigSet:
		return change.Value, nil
	case metadata.ConfigDelete:
		return nil, nil
	case metadata.ConfigAppend, metadata.ConfigSubtract:
	default:
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "Unknown operations type %d", change.Op)
	}
	name := "APPEND"
	if change.Op == metadata.ConfigSubtract {
		name = "SUBTRACT"
	}
	if c.opts.Schema == nil || !c.opts.Schema.IsList(t, change.Name) {
		return nil, protocol.Errorf(protocol.ErrInvalidConfig, "Can't %s to key %s because its type is not LIST.", name, change.Name)
	}
	value, set := old[change.Name]
	if !set {
		value, _ = c.opts.Schema.DefaultValue(t, change.Name)
	}
	if change.Op == metadata.ConfigSubtract && change.Name == tenant.RulesKey {
		next, err := tenant.Subtract(value, *change.Value)
		if err != nil {
			return nil, protocol.Errorf(protocol.ErrInvalidConfig, "Can't SUBTRACT: %v.", err)
		}
		return &next, nil
	}
	parts := slices.DeleteFunc(strings.Split(value, ","), func(part string) bool { return part == "" })
	asked := strings.Split(*change.Value, ",")
	if change.Op == metadata.ConfigAppend {
		parts = appendMissing(parts, asked)
	} else {
		parts = subtractEach(parts, asked)
	}
	next := strings.Join(parts, ",")
	return &next, nil
}

// appendMissing appends to the first slice each element of the second that it does not contain yet.
func appendMissing(list, more []string) []string {
	have := make(map[string]bool, len(list)+len(more))
	for _, part := range list {
		have[part] = true
	}
	for _, part := range more {
		if !have[part] {
			have[part] = true
			list = append(list, part)
		}
	}
	return list
}

// subtractEach removes from the first slice one occurrence of each element of the second.
func subtractEach(list, less []string) []string {
	removals := make(map[string]int, len(less))
	for _, part := range less {
		removals[part]++
	}
	return slices.DeleteFunc(list, func(part string) bool {
		removals[part]--
		return removals[part] >= 0
	})
}

// checkResource returns an error if a resource of this type and name cannot have a configuration.
func checkResource(r metadata.ConfigResource) error {
	switch r.Type {
	case metadata.TopicResource:
		if r.Name == "" {
			return protocol.Errorf(protocol.ErrInvalidRequest, "Default topic resources are not allowed.")
		}
		if reason := metadata.InvalidTopicName(r.Name); reason != "" {
			return protocol.Errorf(protocol.ErrInvalidTopicException, "Topic name is invalid: %s", reason)
		}
	case metadata.BrokerResource:
		if r.Name == "" {
			return nil
		}
		id, err := strconv.ParseInt(r.Name, 10, 32)
		if err != nil {
			return protocol.Errorf(protocol.ErrInvalidRequest, "Unable to parse broker name as a base 10 number.")
		}
		if id < 0 {
			return protocol.Errorf(protocol.ErrInvalidRequest, "Invalid negative broker ID.")
		}
	case metadata.GroupResource:
		if r.Name == "" {
			return protocol.Errorf(protocol.ErrInvalidRequest, "Default group resources are not allowed.")
		}
	case metadata.ClientMetricsResource:
	default:
		return protocol.Errorf(protocol.ErrInvalidRequest, "Unknown resource type %d", r.Type)
	}
	return nil
}

// validateConfig checks the values that a resource would have, then that it exists.
func (c *Controller) validateConfig(m *metadata.Image, r metadata.ConfigResource, values, old map[string]string) error {
	if err := checkMirrorConfig(m, r, values); err != nil {
		return err
	}
	// Apache Kafka reports errors in this order: the operations, the name, the values, a resource that does not exist.
	if err := checkResource(r); err != nil {
		return err
	}
	if c.opts.Schema != nil {
		if err := toProtocolError(c.opts.Schema.Validate(r, values, old), protocol.ErrInvalidConfig); err != nil {
			return err
		}
	}
	if err := checkEncryption(m, r, values, old); err != nil {
		return err
	}
	switch r.Type {
	case metadata.TopicResource:
		if m.Topic(r.Name) == nil {
			return protocol.Errorf(protocol.ErrUnknownTopicOrPartition, "The topic '%s' does not exist.", r.Name)
		}
	case metadata.BrokerResource:
		if r.Name == "" {
			return nil
		}
		id, _ := strconv.ParseInt(r.Name, 10, 32)
		return c.checkNodeTakesConfig(m, int32(id), values)
	}
	return nil
}

// checkNodeTakesConfig rejects dynamic settings for a node that is not a registered broker. For a node that is only a controller, it
// accepts a change that leaves no settings. Apache Kafka's reassignment tool sends such a change when it removes the throttles of all
// nodes.
func (c *Controller) checkNodeTakesConfig(m *metadata.Image, id int32, values map[string]string) error {
	switch {
	case m.Broker(id) != nil:
		return nil
	case c.opts.Voters == nil || !slices.Contains(c.opts.Voters(), id):
		return protocol.Errorf(protocol.ErrBrokerIDNotRegistered, "No node with id %d found.", id)
	case len(values) > 0:
		return protocol.Errorf(protocol.ErrInvalidRequest, "Node %d is a controller and no registered broker. Change its settings in its file.", id)
	}
	return nil
}

// AlterConfigs replaces all keys; see metadata.Store.
func (c *Controller) AlterConfigs(m *metadata.Image, cmd metadata.AlterConfigs) ([]metadata.Record, []metadata.ConfigResult) {
	budget := c.newBudget(m, c.newTenantChecker(m))
	records, results := alterEach(cmd.Replacements, cmd.ValidateOnly, func(r metadata.ConfigReplacement) metadata.ConfigResource { return r.Resource },
		func(r metadata.ConfigReplacement) ([]metadata.Record, error) {
			return c.replaceConfig(m, budget, r.Resource, r.Entries)
		})
	return withoutStaleEligible(m, c.withCurrentDefaults(m, c.withTopicKeys(m, records))), results
}

func (c *Controller) replaceConfig(m *metadata.Image, budget *commandBudget, resource metadata.ConfigResource,
	entries []metadata.ConfigEntry) ([]metadata.Record, error) {
	if err := CheckEntries(entries); err != nil {
		return nil, err
	}
	values := map[string]string{}
	for _, e := range entries {
		if err := checkConfigLengths(resource, e.Name, e.Value); err != nil {
			return nil, err
		}
		values[e.Name] = *e.Value
	}
	old := m.Config(resource.Type, resource.Name)
	if err := metadata.CheckKeepsLoginSettings(resource, old, entries); err != nil {
		return nil, err
	}
	for _, e := range metadata.KeptByReplacement(resource.Type, old, entries) {
		values[e.Name] = *e.Value
	}
	var records []metadata.Record
	for _, e := range entries {
		records = appendConfigRecord(records, resource, e.Name, old, e.Value)
	}
	for _, name := range slices.Sorted(maps.Keys(old)) {
		if _, stays := values[name]; !stays {
			records = append(records, &metadata.ConfigRecord{Resource: resource, Name: name})
		}
	}
	// Nodes keep some state in this configuration; see metadata.IsNodeState. The client that replaces the configuration may have read an
	// older version of that state, so a replacement must neither change nor delete it.
	records = slices.DeleteFunc(records, func(r metadata.Record) bool { return metadata.IsNodeState(r.(*metadata.ConfigRecord).Name) })
	values, records = c.applyMinISRChoice(m, budget.tenants, resource, values, records)
	if err := c.validateConfig(m, resource, values, old); err != nil {
		return nil, err
	}
	if err := budget.admitConfig(resource, values); err != nil {
		return nil, err
	}
	return records, nil
}
