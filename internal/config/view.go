package config

import (
	"reflect"
	"slices"
	"strings"
	"time"
)

// buildTypedSettings builds the [Broker] struct, which holds the settings as typed fields. If the settings yield no listeners, it keeps
// those of the previous struct (the argument before), because listeners do not change while a broker runs.
func (c *Config) buildTypedSettings(before *Broker) *Broker {
	b := new(Broker)
	fillTaggedFields(reflect.ValueOf(b).Elem(), c.parsedValue)

	// Fields that depend on more than the value of one key.
	b.NodeID, b.LogDirs = c.nodeID(), c.logDirs()
	b.Listeners = c.listeners(func(string, string, ...any) {})
	if before != nil && b.Listeners == nil {
		b.Listeners = before.Listeners
	}
	b.HTTPListeners = c.httpListeners(func(string, string, ...any) {})
	b.Console = c.httpListener(consoleListenerKey, ConsoleListener, func(string, string, ...any) {})
	b.Metrics = c.httpListener(metricsListenerKey, MetricsListener, func(string, string, ...any) {})
	b.TrustedProxies = c.trustedProxies(func(string, string, ...any) {})
	b.ClientRacks, _ = parseClientRacks(c.list(clientRacksKey)) // the value has been checked
	b.RackConsumers, _ = parseRackConsumers(c.text(rackConsumersKey))
	b.SubjectTopics = c.subjectTopics(func(string, string, ...any) {})
	b.Authorization.ProtectedTopics = ProtectedTopics(func(key string) string { v, _ := c.Value(key); return v })
	if l := b.Listeners.InterBroker(); l != nil {
		b.Authorization.BrokersProveSecret = b.Metadata.RequiresSecret() && l.Protocol == Plaintext
	}
	if b.MetadataLogDir == "" && len(b.LogDirs) > 0 {
		b.MetadataLogDir = b.LogDirs[0]
	}
	b.LogLevel = strings.ToUpper(b.LogLevel)
	b.CruiseControl.Enabled = slices.Contains(c.list("metric.reporters"), CruiseControlReporter)
	b.Network.MaxConnectionsPerIPOverrides = c.connectionOverrides()
	if !c.IsSet("zookeeper.connection.timeout.ms") {
		b.ZooKeeper.ConnectionTimeout = b.ZooKeeper.SessionTimeout
	}
	m := &b.Metadata
	if roles := c.list("process.roles"); len(roles) > 0 {
		m.NoBroker, m.NoController = !slices.Contains(roles, "broker"), !slices.Contains(roles, "controller")
	}
	m.NoController = m.NoController || c.isImplicitNonVoter()
	m.ControllerListener, m.ControllerProtocol = c.controllerListener()
	m.Controllers = c.controllers()
	b.Group.StreamsDescriptions = c.text("group.streams.topology.description.plugin.class") == "org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin"
	b.Group.ConsumerAssignors = c.assignors()
	b.Group.ConsumerMigrationPolicy = lower(b.Group.ConsumerMigrationPolicy)
	c.completeTiering(&b.Tiering)
	b.Audit.HasDefaultFile = !c.IsChosen("barnabas.audit.log.file") && c.takesLogins(b)
	if b.Audit.LogFile == "off" {
		b.Audit.LogFile = ""
	}
	b.Audit.IsBoundByDisk = b.Audit.HasDefaultFile && !c.IsChosen("barnabas.audit.log.max.bytes")
	return b
}

// fillTaggedFields sets each struct field that has a `key` tag to the value of that key, and descends into nested structs. The function
// parsed returns the value of a key, or nil if the key is unset. For a time.Duration field, the unit is taken from the
// suffix of the key's name.
func fillTaggedFields(into reflect.Value, parsed func(key string) any) {
	for i := range into.NumField() {
		field, key := into.Field(i), into.Type().Field(i).Tag.Get("key")
		if key == "" {
			if field.Kind() == reflect.Struct {
				fillTaggedFields(field, parsed)
			}
			continue
		}
		switch v := parsed(key).(type) {
		case nil:
		case int64:
			if field.Type() == reflect.TypeFor[time.Duration]() {
				v = int64(durationOf(v, timeUnitOfKey(key)))
			}
			field.SetInt(v)
		default:
			field.Set(reflect.ValueOf(v))
		}
	}
}

func (c *Config) controllers() []Voter {
	var controllers []Voter
	for _, entry := range c.list("controller.quorum.voters") {
		v, _ := parseVoter(entry) // Load has validated it
		controllers = append(controllers, v)
	}
	if len(controllers) > 0 {
		return controllers
	}
	for _, entry := range c.list("controller.quorum.bootstrap.servers") {
		host, port, _ := splitHostPort(entry)
		controllers = append(controllers, Voter{ID: -1, Host: host, Port: port})
	}
	return controllers
}

// GroupSettings returns the effective settings of a group. The map own holds the group's overrides.
func (c *Config) GroupSettings(own map[string]string) GroupSettings {
	if len(own) == 0 {
		return c.groupDefault
	}
	return c.groupSettings(own)
}

func (c *Config) groupSettings(own map[string]string) (s GroupSettings) {
	text := func(name string) string {
		if v, ok := own[name]; ok {
			return javaTrim(v)
		}
		return javaTrim(c.GroupDefault(name))
	}
	fillTaggedFields(reflect.ValueOf(&s).Elem(), func(name string) any {
		v, _ := (&Key{Type: Lookup(ScopeGroup, name).Type}).parse(text(name))
		return v
	})
	reset, age, _ := strings.Cut(text("share.auto.offset.reset"), ":")
	s.ShareOffsetReset = reset
	s.ShareResetAge, _ = ParseISODuration(age)
	s.ShareReadCommitted = text("share.isolation.level") == "read_committed"
	return s
}

// assignors returns the short names of the consumer group assignors. Kafka 3.9 configures them by class name.
func (c *Config) assignors() []string {
	var short []string
	for _, a := range c.list("group.consumer.assignors") {
		switch a {
		case "org.apache.kafka.coordinator.group.assignor.UniformAssignor":
			a = "uniform"
		case "org.apache.kafka.coordinator.group.assignor.RangeAssignor":
			a = "range"
		}
		short = append(short, a)
	}
	return short
}
