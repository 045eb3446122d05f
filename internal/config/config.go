package config

import (
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Setting is one configured value and the place where it was set.
type Setting struct {
	Name   string // as written, with any prefix
	Value  string
	Source kmsg.ConfigSource
	File   string // properties file, "command line" or "environment"; empty if dynamic
	Line   int    // 1-based; 0 if not from a file

	unresolved string // the value as written, if a config provider has changed it
}

// Config is all effective values of one broker. It is immutable.
type Config struct {
	static         map[string]Setting // settings from the file, the environment and the command line
	perBroker      map[string]string  // dynamic, for this broker only; all valid
	clusterDefault map[string]string  // dynamic, for all brokers; all valid
	unopened       map[string]string  // stored per-broker values that are ignored because their keys are in fixedAtStart
	held           map[string]string  // values of the last run that replace defaults; see WithHeldRetention
	defaultLogDir  string             // the default of log.dir, which depends on the user that runs the process
	jvm            map[string]Setting // the -D properties of KAFKA_OPTS and the other jvmVariables
	environ        []string           // the environment of the process, as name=value
	broker         *Broker
	topicParsed    map[string]any // the broker's values for topic keys, parsed
	topicDefault   *log.Config    // the settings of a topic that has no overrides
	groupDefault   GroupSettings  // the settings of a group that has no overrides
	notes          []Note

	source           Options // of Load
	file             string  // the path of server.properties, or ""
	initialClusterID string
	initialTopics    []metadata.NewTopic
	imageChoice      string
	newDoubts        string // the content of doubtsFile, if the data directories are new
}

// Broker returns the effective values as a struct with typed fields. The caller must not modify it.
func (c *Config) Broker() *Broker { return c.broker }

// Notes returns warnings and remarks about the configuration for the operator, in the order of the settings in the file.
func (c *Config) Notes() []Note { return c.notes }

// File returns the path of the server.properties that was read, or "" if there is none.
func (c *Config) File() string { return c.file }

// JVMProperty returns a -D property of KAFKA_OPTS or a similar variable, such as java.security.auth.login.config.
func (c *Config) JVMProperty(name string) string { return c.jvm[name].Value }

// Environment returns an environment variable that is not a configuration key, such as KRB5_CONFIG.
func (c *Config) Environment(name string) string {
	v, _ := lookupEnv(c.environ, name)
	return v
}

// Value returns the effective value of a broker key, by its exact name with any listener prefix. ok is false if the
// value is null, or if the key is unknown and not set. Secrets are returned in clear text.
func (c *Config) Value(name string) (value string, ok bool) {
	s, ok := c.lookup(name)
	return s.Value, ok
}

// Setting is like Value, but also returns where the value was set.
func (c *Config) Setting(name string) (Setting, bool) { return c.lookup(name) }

// IsSet reports whether the key is set explicitly, even if that is to its default value.
func (c *Config) IsSet(name string) bool {
	s, ok := c.lookup(name)
	return ok && s.Source != kmsg.ConfigSourceDefaultConfig
}

// IsChosen reports whether the key is set, or has a value in [Options.Defaults]. For a few keys, Barnabas has a safer rule than
// Apache Kafka's default. Such a rule applies only if this is false.
func (c *Config) IsChosen(name string) bool {
	_, isReplaced := c.source.Defaults[name]
	return isReplaced || c.IsSet(name)
}

func (c *Config) lookup(name string) (Setting, bool) {
	if v, ok := c.perBroker[name]; ok {
		return Setting{Name: name, Value: v, Source: kmsg.ConfigSourceDynamicBrokerConfig}, true
	}
	if v, ok := c.clusterDefault[name]; ok {
		return Setting{Name: name, Value: v, Source: kmsg.ConfigSourceDynamicDefaultBrokerConfig}, true
	}
	if s, ok := c.static[name]; ok {
		return s, true
	}
	if v, ok := c.defaultOf(name); ok {
		return Setting{Name: name, Value: v, Source: kmsg.ConfigSourceDefaultConfig}, true
	}
	return Setting{Name: name, Source: kmsg.ConfigSourceDefaultConfig}, false
}

// staticValue returns the value of a key without dynamic settings.
func (c *Config) staticValue(name string) (string, bool) {
	if s, ok := c.static[name]; ok {
		return s.Value, true
	}
	return c.defaultOf(name)
}

func (c *Config) defaultOf(name string) (string, bool) {
	if v, ok := c.held[name]; ok {
		return v, true
	}
	if v, ok := c.source.Defaults[name]; ok {
		return v, true
	}
	if name == "log.dir" {
		return c.defaultLogDir, true
	}
	if name == "listeners" && c.IsLocalByDefault() {
		return localListeners, true
	}
	if name == RemoteSystemKey {
		return strconv.FormatBool(c.static[RemoteURLKey].Value != ""), true
	}
	k := Lookup(ScopeBroker, name)
	if k == nil || k.NoDefault {
		return "", false
	}
	return k.Default, true
}

// ListenerValue returns the effective value of a key for one listener. It tries the prefix
// listener.name.<listener>.<mechanism>., then the prefix listener.name.<listener>., and then the plain key. If mechanism is
// empty, the first prefix is skipped.
func (c *Config) ListenerValue(listener, mechanism, key string) (value string, ok bool) {
	prefix := listenerPrefix + lower(listener) + "."
	if mechanism != "" {
		if s, ok := c.lookup(prefix + lower(mechanism) + "." + key); ok {
			return s.Value, true
		}
	}
	if s, ok := c.lookup(prefix + key); ok {
		return s.Value, true
	}
	return c.Value(key)
}

// ListenerSwitch is like ListenerValue, for a boolean key that has no per-mechanism form. As in Kafka, the value is
// case-insensitive.
func (c *Config) ListenerSwitch(listener, key string) bool {
	v, _ := c.ListenerValue(listener, "", key)
	return strings.EqualFold(v, "true")
}

// WithDynamic returns a configuration with other dynamic values: those stored for this broker, and those stored as the
// cluster-wide default. Invalid values are ignored and reported in the notes, because a stored value must never stop a
// broker.
func (c *Config) WithDynamic(perBroker, clusterDefault map[string]string) (*Config, []Note) {
	n := *c
	var notes []Note
	n.unopened = nil
	keep := func(values map[string]string, source kmsg.ConfigSource) map[string]string {
		kept := make(map[string]string, len(values))
		for _, name := range slices.Sorted(maps.Keys(values)) {
			if err := checkDynamic(name, values[name], source == kmsg.ConfigSourceDynamicBrokerConfig); err != nil {
				notes = append(notes, Note{Kind: NoteIgnored,
					Setting: Setting{Name: name, Source: source},
					Message: "stored dynamic value is ignored: " + err.Error()})
				continue
			}
			value := javaTrim(values[name])
			if static, _ := c.staticValue(name); slices.Contains(fixedAtStart, name) && value != static {
				if n.unopened == nil {
					n.unopened = map[string]string{}
				}
				n.unopened[name] = value
				notes = append(notes, Note{Kind: NoteIgnored,
					Setting: Setting{Name: name, Source: source},
					Message: "stored dynamic value is ignored: it is not what the broker was started with"})
				continue
			}
			kept[name] = value
		}
		return kept
	}
	n.perBroker = keep(perBroker, kmsg.ConfigSourceDynamicBrokerConfig)
	n.clusterDefault = keep(metadata.WithoutAuditHeads(clusterDefault), kmsg.ConfigSourceDynamicDefaultBrokerConfig)
	n.broker = n.buildTypedSettings(c.broker)
	n.parseDefaults()
	return &n, notes
}

// The typed getters read values that Load or WithDynamic has checked. They panic if a value cannot be parsed, because
// that is a mistake in this package.

func (c *Config) parsedValue(name string) any {
	k := Lookup(ScopeBroker, name)
	if k == nil {
		panic("config: no such key: " + name)
	}
	v, ok := c.Value(name)
	if !ok {
		return nil
	}
	p, err := k.parse(v)
	if err != nil {
		panic("config: unchecked value of " + name + ": " + err.Error())
	}
	return p
}

func (c *Config) boolValue(name string) bool { b, _ := c.parsedValue(name).(bool); return b }

func (c *Config) text(name string) string { s, _ := c.parsedValue(name).(string); return s }

func (c *Config) list(name string) []string { l, _ := c.parsedValue(name).([]string); return l }

func (c *Config) int64Value(name string) int64 { n, _ := c.parsedValue(name).(int64); return n }

func (c *Config) int32(name string) int32 { return int32(c.int64Value(name)) }

// durationOf returns n times unit. Values above the maximum of a Duration (292 years) become that maximum.
func durationOf(n int64, unit time.Duration) time.Duration {
	const longest = time.Duration(1<<63 - 1)
	switch {
	case n > int64(longest/unit):
		return longest
	case n < -int64(longest/unit):
		return -longest
	}
	return time.Duration(n) * unit
}

// firstSetSynonymValue takes several keys for the same setting, such as log.retention.ms, .minutes and .hours. It returns the value of
// the first key that is set, converted to the unit of synonyms[0].
func (c *Config) firstSetSynonymValue(synonyms []synonym) (int64, bool) {
	for _, s := range synonyms {
		if _, ok := c.Value(s.name); ok {
			return s.convert(c.int64Value(s.name)), true
		}
	}
	return 0, false
}

func (c *Config) logDirs() []string {
	var dirs []string
	if v, ok := c.Value("log.dirs"); ok {
		dirs = SplitCSV(v)
	} else {
		dirs = SplitCSV(c.text("log.dir"))
	}
	for i, d := range dirs {
		if abs, err := filepath.Abs(d); err == nil {
			dirs[i] = abs
		}
	}
	return dirs
}

func (c *Config) nodeID() int32 {
	for _, name := range []string{"node.id", "broker.id"} {
		if id := c.int32(name); id >= 0 {
			return id
		}
	}
	return -1
}

func (c *Config) connectionOverrides() map[string]int {
	over := make(map[string]int)
	for _, e := range SplitCSV(c.text("max.connections.per.ip.overrides")) {
		if host, count, ok := cutLast(e, ':'); ok {
			n, _ := strconv.Atoi(javaTrim(count))
			over[javaTrim(host)] = n
		}
	}
	return over
}
