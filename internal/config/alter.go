package config

import (
	"cmp"
	"errors"
	"fmt"
	"github.com/barnabas-broker/barnabas/acl"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Schema validates alterations of dynamic settings for the controller, by the table of keys, with Apache's error codes
// and messages. It implements metadata.ConfigSchema.
type Schema struct {
	// Current returns the configuration in effect on this broker.
	Current func() *Config
	// Security validates the TLS and SASL settings of the configuration that this broker would have after the change. If
	// Security is nil, they are not checked.
	Security func(next *Config) error
	// Node is the id of this broker.
	Node int32
}

var _ metadata.ConfigSchema = (*Schema)(nil)

func scopeOf(t metadata.ResourceType) (Scope, bool) {
	switch t {
	case metadata.TopicResource:
		return ScopeTopic, true
	case metadata.BrokerResource:
		return ScopeBroker, true
	case metadata.GroupResource:
		return ScopeGroup, true
	case metadata.ClientMetricsResource:
		return ScopeClientMetrics, true
	}
	return 0, false
}

func lookupInScope(s Scope, name string) *Key {
	if s == ScopeBroker {
		return LookupBroker(name)
	}
	return Lookup(s, name)
}

// IsList reports whether the key's type is list.
func (s *Schema) IsList(t metadata.ResourceType, key string) bool {
	scope, ok := scopeOf(t)
	if !ok {
		return false
	}
	k := lookupInScope(scope, key)
	return k != nil && k.Type == kmsg.ConfigTypeList
}

// DefaultValue returns the value of a key for a resource that has not set it.
func (s *Schema) DefaultValue(t metadata.ResourceType, key string) (string, bool) {
	c := s.Current()
	switch t {
	case metadata.TopicResource:
		return c.TopicDefault(key)
	case metadata.BrokerResource:
		if st, ok := c.static[key]; ok {
			return st.Value, true
		}
		return c.defaultOf(key)
	}
	scope, ok := scopeOf(t)
	if !ok {
		return "", false
	}
	k := Lookup(scope, key)
	if k == nil || k.NoDefault {
		return "", false
	}
	return k.Default, true
}

// Validate checks the complete set of values that a resource would have after an alteration. The argument old holds its
// current values. If the alteration is for another broker, this broker's static settings are used, because those of the
// other broker are not known here.
func (s *Schema) Validate(r metadata.ConfigResource, values, old map[string]string) error {
	c := s.Current()
	switch r.Type {
	case metadata.TopicResource:
		if r.Name == "" {
			return protocol.Errorf(protocol.ErrInvalidRequest, "Default topic resources are not allowed.")
		}
		// A node that is only a controller does not know whether the brokers have an audit log.
		if b := c.Broker(); !b.Audit.Enabled() && !b.Metadata.NoBroker && c.TopicAuditsAccess(values) && !c.TopicAuditsAccess(old) {
			return protocol.Errorf(protocol.ErrInvalidConfig, "barnabas.audit.access needs barnabas.audit.log.file or barnabas.audit.topic on the brokers.")
		}
		return cmp.Or(c.ValidateTopic(values), c.validateTieringChange(r.Name, values, old))
	case metadata.BrokerResource:
		if r.Name == "" {
			c, _ = c.WithDynamic(c.perBroker, old)
			return c.ValidateBroker(values, false)
		}
		id, err := strconv.ParseInt(r.Name, 10, 32)
		switch {
		case err != nil:
			return protocol.Errorf(protocol.ErrInvalidRequest, "Unable to parse broker name as a base 10 number.")
		case id < 0:
			return protocol.Errorf(protocol.ErrInvalidRequest, "Invalid negative broker ID.")
		}
		c, _ = c.WithDynamic(old, c.clusterDefault)
		if err := c.ValidateBroker(values, true); err != nil {
			return err
		}
		return s.validateSecurity(c, int32(id), values)
	case metadata.GroupResource:
		if r.Name == "" {
			return protocol.Errorf(protocol.ErrInvalidRequest, "Default group resources are not allowed.")
		}
		return c.ValidateGroup(values)
	case metadata.ClientMetricsResource:
		return ValidateClientMetrics(r.Name, values)
	}
	return protocol.Errorf(protocol.ErrInvalidRequest, "Unknown resource type %s", r.Type)
}

// invalidValueError formats a validation error as Apache Kafka's ConfigException does.
func invalidValueError(name, value string, err error) string {
	var ve *valueError
	if errors.As(err, &ve) {
		value = ve.shown
	}
	return fmt.Sprintf("Invalid value %s for configuration %s: %s", value, name, err)
}

// ValidateTopic checks all settings that are set on a topic. Its errors are INVALID_CONFIG.
func (c *Config) ValidateTopic(values map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if Lookup(ScopeTopic, name) == nil {
			return protocol.Errorf(protocol.ErrInvalidConfig, "Unknown topic config name: %s", name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		k := Lookup(ScopeTopic, name)
		if err := k.Check(values[name]); err != nil {
			return protocol.Errorf(protocol.ErrInvalidConfig, "%s", invalidValueError(name, values[name], err))
		}
	}
	t := topicView{c, values}
	low, high := t.int64Value("min.compaction.lag.ms"), t.int64Value("max.compaction.lag.ms")
	if low > high {
		return protocol.Errorf(protocol.ErrInvalidConfig,
			"conflict topic config setting min.compaction.lag.ms (%d) > max.compaction.lag.ms (%d)", low, high)
	}
	return t.validateTiering()
}

// ValidateBroker checks all dynamic settings of a broker, or of the cluster-wide default.
// Its errors are INVALID_REQUEST.
func (c *Config) ValidateBroker(values map[string]string, perBroker bool) error {
	bad := func(format string, args ...any) error {
		return protocol.Errorf(protocol.ErrInvalidRequest, format, args...)
	}
	names := slices.Sorted(maps.Keys(values))
	for _, name := range names {
		if err := checkDynamic(name, values[name], perBroker); err != nil {
			return bad("%s", err)
		}
	}
	for _, name := range names {
		if k := LookupBroker(name); k != nil {
			if reason := k.unsupportedReason(javaTrim(values[name])); reason != "" {
				return bad("%s", invalidValueError(name, values[name], errors.New(reason)))
			}
		}
	}
	if err := acl.CheckNewMembers(values[PrincipalGroupsKey], acl.MistakenMembers(c.text(PrincipalGroupsKey))); err != nil {
		return bad("%s: %s", PrincipalGroupsKey, err)
	}
	next := *c
	if perBroker {
		next.perBroker = withTrimmedValues(values)
	} else {
		next.clusterDefault = withTrimmedValues(values)
	}
	return c.validateTransition(&next)
}

// validateSecurity checks key stores, JAAS texts and the like before they are stored, if they are for this broker. The
// files of other brokers are not on this machine.
func (s *Schema) validateSecurity(c *Config, id int32, values map[string]string) error {
	if s.Security == nil || id != s.Node {
		return nil
	}
	next := *c
	next.perBroker = withTrimmedValues(values)
	if err := s.Security(&next); err != nil {
		return protocol.Errorf(protocol.ErrInvalidRequest, "Validation of dynamic config update failed: %s", err)
	}
	return nil
}

func withTrimmedValues(values map[string]string) map[string]string {
	m := make(map[string]string, len(values))
	for k, v := range values {
		m[k] = javaTrim(v)
	}
	return m
}

// checkConnectionOverride checks the form of one entry of max.connections.per.ip.overrides.
func checkConnectionOverride(entry string) error {
	host, count, ok := cutLast(entry, ':')
	if n, err := strconv.ParseInt(javaTrim(count), 10, 32); !ok || javaTrim(host) == "" || err != nil || n < 0 {
		return fmt.Errorf("%s is not of the form hostOrAddress:count", entry)
	}
	return nil
}

// ValidateGroup checks all settings that are set on a group. Its errors are INVALID_CONFIG.
func (c *Config) ValidateGroup(values map[string]string) error {
	bad := func(format string, args ...any) error {
		return protocol.Errorf(protocol.ErrInvalidConfig, format, args...)
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		k := Lookup(ScopeGroup, name)
		if k == nil {
			return bad("Unknown group config name: %s", name)
		}
		if err := k.Check(values[name]); err != nil {
			return bad("%s", invalidValueError(name, values[name], err))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		kind, what, _ := strings.Cut(name, ".")
		what = strings.TrimPrefix(what, "num.")
		low, high := "group."+kind+".min."+what, "group."+kind+".max."+what
		n, _ := strconv.ParseInt(javaTrim(values[name]), 10, 64)
		hasLow, hasHigh := Lookup(ScopeBroker, low) != nil, Lookup(ScopeBroker, high) != nil
		switch below, above := hasLow && n < c.int64Value(low), hasHigh && n > c.int64Value(high); {
		case !below && !above:
		case hasLow && hasHigh:
			return bad("%s must be in the range %d to %d inclusive.", name, c.int64Value(low), c.int64Value(high))
		case below:
			return bad("%s must be greater than or equal to %d", name, c.int64Value(low))
		default:
			return bad("%s must be less than or equal to %d", name, c.int64Value(high))
		}
	}
	if strings.HasPrefix(javaTrim(values["errors.deadletterqueue.topic.name"]), "__") {
		return bad("errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'")
	}
	if name, ok := values["streams.assignor.name"]; ok && !slices.Contains(c.list("group.streams.assignors"), javaTrim(name)) {
		return bad("streams.assignor.name '%s' is not a registered task assignor. Registered assignors are: [%s].",
			javaTrim(name), strings.Join(c.list("group.streams.assignors"), ", "))
	}
	const tags = "streams.rack.aware.assignment.tags"
	if reason := assignmentTagsProblem(tags, splitList(javaTrim(values[tags]))); reason != "" {
		return bad("%s", reason)
	}
	for _, kind := range []string{"consumer", "share", "streams"} {
		session, heartbeat := kind+".session.timeout.ms", kind+".heartbeat.interval.ms"
		if c.groupInt64Value(values, session) <= c.groupInt64Value(values, heartbeat) {
			return bad("%s must be greater than %s", session, heartbeat)
		}
	}
	return nil
}

// assignmentTagsProblem returns what is wrong with the names of client tags in a key, or "".
func assignmentTagsProblem(key string, tags []string) string {
	for i, tag := range tags {
		if tag == "" {
			return fmt.Sprintf("Configuration '%s' values must not be empty.", key)
		}
		if slices.Contains(tags[:i], tag) {
			return key + " must not contain duplicate tag keys."
		}
	}
	return ""
}

// groupInt64Value returns a numeric setting of a group. The map own holds the group's overrides, which must be valid.
func (c *Config) groupInt64Value(own map[string]string, name string) int64 {
	v, ok := own[name]
	if !ok {
		v = c.GroupDefault(name)
	}
	n, _ := strconv.ParseInt(javaTrim(v), 10, 64)
	return n
}

// ValidateClientMetrics checks all settings of a client metrics subscription (KIP-714).
func ValidateClientMetrics(name string, values map[string]string) error {
	if name == "" {
		return protocol.Errorf(protocol.ErrInvalidRequest, "Subscription name can't be empty")
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		k := Lookup(ScopeClientMetrics, key)
		if k == nil {
			return protocol.Errorf(protocol.ErrInvalidRequest, "Unknown client metrics configuration: %s", key)
		}
		parsed, err := k.parse(values[key])
		if err != nil {
			return protocol.Errorf(protocol.ErrInvalidConfig, "%s", invalidValueError(key, values[key], err))
		}
		switch key {
		case "interval.ms":
			if n, _ := parsed.(int64); n < 100 || n > 3600000 {
				return protocol.Errorf(protocol.ErrInvalidRequest,
					"Invalid value %d for interval.ms, interval must be between 100 and 3600000 (1 hour)", n)
			}
		case "match":
			list, _ := parsed.([]string)
			if _, err := ParseClientMatch(list); err != nil {
				return err
			}
		}
	}
	return nil
}
