package config

import (
	"crypto/fips140"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/config/imageenv"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Options of Load. Every field may be left out.
type Options struct {
	File           string   // path of server.properties; empty: none
	Overrides      []string // key=value, from --override; the last one wins, and all override the file
	Environ        []string // name=value of the process; nil: none
	MapEnvironment bool     // do what container images do: keys from KAFKA_* variables override the file; see package imageenv

	// DefaultDataDir is used if no key names a data directory. If empty, it depends on the user, on Environ, and on a container's volumes.
	DefaultDataDir string

	// Defaults replaces the defaults of some broker keys. Unlike an override, such a value does not count as set, so clients do not see it
	// among the settings that differ from the defaults.
	Defaults map[string]string

	// Providers has further config providers, by the names of their Java classes.
	Providers map[string]Provider

	// ForStart also compares the settings of a container with its stored data and its mounts.
	ForStart bool

	// ForClient accepts values that a broker cannot honor, such as Java classes. A broker must not start with the result.
	ForClient bool

	// SecureListeners allows listeners with TLS or SASL. Without it they are rejected: a listener must never be opened
	// with less protection than configured.
	SecureListeners bool
	ReadFile        func(string) ([]byte, error)        // default: the bytes of a file of at most textfile.MaxBytes
	ReadDir         func(string) ([]os.DirEntry, error) // default: os.ReadDir
	Geteuid         func() int                          // default: os.Geteuid
}

func (o Options) withDefaults() Options {
	if o.ReadFile == nil {
		o.ReadFile = func(path string) ([]byte, error) { return textfile.ReadBytes(path, textfile.MaxBytes) }
	}
	if o.ReadDir == nil {
		o.ReadDir = os.ReadDir
	}
	if o.Geteuid == nil {
		o.Geteuid = os.Geteuid
	}
	return o
}

// readText reads a file that the configuration names, in the encoding that its byte order mark selects.
func (o Options) readText(path string) ([]byte, error) {
	data, err := o.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return textfile.Decode(data, textfile.AsIs)
}

func (o Options) getenv(name string) string {
	v, _ := lookupEnv(o.Environ, name)
	return v
}

func lookupEnv(environ []string, name string) (string, bool) {
	for i := len(environ) - 1; i >= 0; i-- {
		if v, ok := strings.CutPrefix(environ[i], name+"="); ok {
			return v, true
		}
	}
	return "", false
}

// Load reads a broker's configuration and checks all of it. The error is of type Problems, with everything that is wrong,
// unless the configuration cannot be read at all. Findings that do not prevent the broker from starting, such as unknown
// keys, are in the Config's Notes.
func Load(o Options) (*Config, error) {
	l, err := load(o)
	if err != nil {
		return nil, err
	}
	return l.c, nil
}

// Reload is [Load] with the options that c was loaded with. It reads all files again, and leaves c as it is.
func (c *Config) Reload() (*Config, error) { return Load(c.source) }

// Check is like Load, but returns the notes even if there is an error. It is for commands that report everything at once.
func Check(o Options) (*Config, []Note, error) {
	l, err := load(o)
	if err != nil {
		return nil, l.notes, err
	}
	return l.c, l.notes, nil
}

func load(o Options) (*loader, error) {
	o = o.withDefaults()
	var table mounts
	var volumes []volume
	if o.usesVolumes() {
		table, volumes = o.readMounts(), o.imageVolumes()
	}
	if o.DefaultDataDir == "" {
		o.DefaultDataDir = o.chooseDataDir(volumes, table)
	}
	source := o
	var container *imageenv.Container
	if o.MapEnvironment {
		container = imageenv.Open(o.Environ, o.File, imageenv.Files{ReadFile: o.readText, ReadDir: o.ReadDir})
		o.Environ, o.File = container.Environ(), container.ServerProperties
	}
	l := &loader{o: o, container: container, mounts: table, volumes: volumes, c: &Config{
		static:        make(map[string]Setting),
		source:        source,
		file:          o.File,
		defaultLogDir: o.DefaultDataDir,
		jvm:           jvmProperties(o.getenv),
		environ:       o.Environ,
	}}
	if err := l.collect(); err != nil {
		return l, err
	}
	if err := l.c.resolveProviders(o); err != nil {
		l.problems = append(l.problems, err...)
	}
	if o.MapEnvironment {
		l.applyStartScripts()
		l.checkDoubtfulVariables()
	}
	for _, s := range l.c.settingsInFileOrder() {
		l.checkSetting(s)
	}
	l.noteUnresolvedReferences()
	l.crossCheckValidSettings()
	l.checkJVMProperties()
	if o.MapEnvironment {
		l.checkContainerTrustStores()
	}
	if o.ForStart && len(l.problems) == 0 {
		if o.isInImage() { // elsewhere the mounts may be those of a whole machine
			l.checkMounts()
		}
		if o.MapEnvironment {
			l.checkRetention()
		}
	}
	if len(l.problems) > 0 {
		return l, l.problems
	}
	l.c.notes = l.notes
	return l, nil
}

// checkedAgainst has, for a key, the other keys that its rules compare it with. If one of these is invalid, the rules see its default
// instead, and would blame a setting that may be right.
var checkedAgainst = map[string][]string{
	"advertised.listeners": {"listeners", "listener.security.protocol.map", "controller.listener.names"},
	"broker.id":            {"reserved.broker.max.id", "broker.id.generation.enable"},
	"connection.failed.authentication.delay.ms": {"connections.max.idle.ms"},
	"controller.listener.names":                 {"listeners", "process.roles"},
	"controller.quorum.voters":                  {"node.id", "process.roles", "controller.quorum.bootstrap.servers", "barnabas.cluster.secret"},
	"early.start.listeners":                     {"listeners"},
	"inter.broker.listener.name":                {"listeners", "advertised.listeners", "listener.security.protocol.map", "security.inter.broker.protocol"},
	"listeners":                                 {"advertised.listeners", "listener.security.protocol.map", "controller.listener.names"},
	"log.cleaner.min.compaction.lag.ms":         {"log.cleaner.max.compaction.lag.ms"},
	"max.connections.per.ip":                    {"max.connections.per.ip.overrides"},
	"node.id":                                   {"broker.id", "process.roles"},
	"queued.max.request.bytes":                  {"socket.request.max.bytes"},
	"sasl.mechanism.inter.broker.protocol":      {"sasl.enabled.mechanisms"},
	"security.inter.broker.protocol":            {"listeners", "advertised.listeners", "listener.security.protocol.map"},
	metadata.CordonedDirsKey:                    {"log.dirs", "log.dir"},
	remoteNewTopicsKey:                          {RemoteURLKey},
	RemoteSystemKey:                             {RemoteURLKey},
}

// crossCheckValidSettings applies the rules that span several keys, ignoring settings that are invalid on their own. It does not
// report problems that are only a consequence of an invalid setting.
func (l *loader) crossCheckValidSettings() {
	wrong := l.problems
	for _, p := range wrong {
		delete(l.c.static, p.Name)
	}
	l.problems = nil
	l.c.mirrorNodeAndBrokerID()
	l.crossCheckAndBuild(len(wrong) == 0)
	for _, p := range l.problems {
		if !slices.ContainsFunc(wrong, func(w *Problem) bool { return w.Name == p.Name || slices.Contains(checkedAgainst[p.Name], w.Name) }) {
			wrong = append(wrong, p)
		}
	}
	l.problems = wrong
}

// loader collects what Load finds.
type loader struct {
	o         Options
	c         *Config
	container *imageenv.Container // nil without Options.MapEnvironment
	problems  Problems
	notes     []Note

	// These are empty outside a container.
	mounts  mounts
	volumes []volume
	image   imageChoice
	applied []keyVariable
	doubts  []doubt
}

// Names of the sources of settings other than files.
const (
	FromCommandLine = "command line"
	FromEnvironment = "environment"
)

func (l *loader) collect() error {
	if l.o.File != "" {
		data, err := l.o.ReadFile(l.o.File)
		if err != nil {
			return fmt.Errorf("read configuration: %w", err)
		}
		props, err := ParseProperties(data)
		if err != nil {
			return fmt.Errorf("%s: %w", l.o.File, err)
		}
		l.checkFileIsUnderstood(props)
		for _, p := range props {
			l.set(Setting{Name: p.Name, Value: p.Value, File: l.o.File, Line: p.Line})
		}
	}
	if l.o.MapEnvironment {
		l.setFromVariables()
	}
	for _, over := range l.o.Overrides {
		name, value, ok := strings.Cut(over, "=")
		if !ok || javaTrim(name) == "" {
			return fmt.Errorf("--override %s: want key=value", over)
		}
		l.set(Setting{Name: javaTrim(name), Value: value, File: FromCommandLine})
	}
	return nil
}

func (l *loader) set(s Setting) {
	s.Value, s.Source = javaTrim(s.Value), kmsg.ConfigSourceStaticBrokerConfig
	if old, ok := l.c.static[s.Name]; ok && old.Line > 0 && s.Line > 0 && old.Value != s.Value {
		l.addNote(NoteDuplicate, s, "line %d sets it too; this later line takes effect", old.Line)
	}
	l.c.static[s.Name] = s
}

// mirrorNodeAndBrokerID copies node.id to broker.id, or the other way round, if only one of them is set.
func (c *Config) mirrorNodeAndBrokerID() {
	node, hasNode := c.static["node.id"]
	broker, hasBroker := c.static["broker.id"]
	switch {
	case hasNode && !hasBroker:
		node.Name = "broker.id"
		c.static["broker.id"] = node
	case hasBroker && !hasNode:
		broker.Name = "node.id"
		c.static["node.id"] = broker
	}
}

// settingsInFileOrder returns the static settings: first those of the file by line, then the others by name.
func (c *Config) settingsInFileOrder() []Setting {
	list := make([]Setting, 0, len(c.static))
	for _, name := range slices.Sorted(maps.Keys(c.static)) {
		list = append(list, c.static[name])
	}
	slices.SortStableFunc(list, func(a, b Setting) int {
		if (a.Line == 0) != (b.Line == 0) {
			return b.Line - a.Line
		}
		return a.Line - b.Line
	})
	return list
}

func (l *loader) addNote(kind NoteKind, s Setting, format string, args ...any) {
	l.notes = append(l.notes, Note{Kind: kind, Setting: s, Message: fmt.Sprintf(format, args...)})
}

func (l *loader) fail(s Setting, allowed, format string, args ...any) {
	l.problems = append(l.problems, &Problem{Setting: s, Reason: fmt.Sprintf(format, args...), Allowed: allowed,
		secret: IsSensitiveKey(s.Name)})
}

// failKey reports a problem with the effective value of a key, together with where the key was set.
func (l *loader) failKey(key, format string, args ...any) {
	s, _ := l.c.lookup(key)
	l.fail(s, "", format, args...)
}

// checkSetting checks one setting against its entry in the table of known keys.
func (l *loader) checkSetting(s Setting) {
	k, listener, _ := lookupPrefixed(s.Name)
	if k == nil {
		l.reportUnknownKey(s)
		return
	}
	if k.NoDefault && s.Value == "" && !k.Sensitive() && k.Type != kmsg.ConfigTypeList && k.Type != kmsg.ConfigTypeString && k.Type != kmsg.ConfigTypeClass {
		l.fail(s, k.Valid.String(), "Not a number of type %s", k.Type)
		return
	}
	if listener != "" && listener != lower(listener) {
		l.addNote(NoteOther, s, "has no effect: the listener name in a prefix is written in lower case, %s%s.", listenerPrefix, lower(listener))
	}
	if k.isUnsetByEmpty(s.Value) {
		// Apache treats an empty string as "not set" for these keys, or fails in odd ways.
		delete(l.c.static, s.Name)
		return
	}
	if k.Name == tenant.RulesKey && s.Value != "" {
		l.fail(s, "", "the rules are part of the cluster's metadata: set them with barnabas config set cluster")
		return
	}
	if _, err := k.parse(s.Value); err != nil {
		shown := s
		l.fail(shown, k.Valid.String(), "%s", err)
		return
	}
	if reason := k.unsupportedReason(s.Value); reason != "" && !l.o.ForClient {
		l.fail(s, strings.Join(k.Known, ", "), "%s", reason)
		return
	}
	l.noteIfIneffective(k, s)
}

// isUnsetByEmpty reports whether an empty value means that the key is not set.
func (k *Key) isUnsetByEmpty(value string) bool {
	return value == "" && k.NoDefault && (k.Type == kmsg.ConfigTypeString || k.Type == kmsg.ConfigTypeClass) && k.Valid.Kind == ValidAny
}

// unsupportedReason returns the reason if a value is valid for Apache Kafka but Barnabas does not support it. Otherwise it returns
// "".
func (k *Key) unsupportedReason(value string) string {
	switch {
	case k.RejectTrue && strings.EqualFold(value, "true"):
		return "Barnabas cannot do this yet, and ignoring the setting would be misleading"
	case k.RejectSet && value != "":
		for _, v := range SplitCSV(value) {
			if !slices.Contains(k.Known, v) {
				if strings.HasSuffix(k.Name, ".policy.class.name") {
					return "Barnabas cannot run the class " + v + "; " + tenant.RulesKey + " takes its place, see docs/guides/tenants.md"
				}
				if strings.HasPrefix(k.Name, "remote.log.") {
					return "Barnabas cannot run the class " + v + ", or read what it has stored; " + RemoteURLKey + " takes its place, see docs/reference/object-stores.md"
				}
				if k.Type == kmsg.ConfigTypeClass || strings.Contains(v, ".") {
					return "Barnabas cannot run the class " + v + ", and starting without it would change what is allowed or enforced" + k.classReplacement()
				}
				return "Barnabas cannot do this yet"
			}
		}
	}
	return ""
}

// noteIfIneffective adds a note if a key does not have the effect that the operator may expect.
func (l *loader) noteIfIneffective(k *Key, s Setting) {
	if !k.NoDefault && s.Value == k.Default {
		return
	}
	switch {
	case k.Release == ReleaseOld && k.Tier == TierHonoured && l.c.IsSet("listeners"):
		l.addNote(NoteRemoved, s, "Kafka 3.0 removed this key; it has no effect because listeners is set")
	case k.Release == ReleaseOld && k.Tier == TierHonoured:
		l.addNote(NoteRemoved, s, "Kafka 3.0 removed this key; it is honoured here because listeners is not set. Write listeners and advertised.listeners instead")
	case k.Name == "metric.reporters" && len(ReportersWithoutEffect(s.Value)) > 0:
		l.addNote(NoteNoEffect, s, "no effect here: %s", strings.Join(ReportersWithoutEffect(s.Value), ", "))
	case k.Tier == TierAbandoned:
		l.addNote(NoteRemoved, s, "Kafka removed this key; it has no effect")
	case k.Tier == TierIgnored:
		l.addNote(NoteOther, s, "ignored. %s", k.Note)
	case k.Tier == TierNoEffect:
		l.addNote(NoteNoEffect, s, "no effect here")
	}
}

// minKeyLineLength keeps secrets out of the log. If a PEM private key is written without line continuations, each of its
// lines is parsed as a configuration key. So an unknown key that has no dot and is at least this long is never printed.
const minKeyLineLength = 32

// reportUnknownKey reports a key that is not in the table, unless it belongs to a plug-in of Apache Kafka or comes from a
// variable, which setFromVariables has reported.
func (l *loader) reportUnknownKey(s Setting) {
	if reason := l.c.pluginKeyRejectionReason(s); reason != "" {
		l.reject(s, reason)
		return
	}
	if isPluginKey(s.Name) || s.Name == "enable.fips" || s.File == FromEnvironment {
		return
	}
	if key := disguisedAccessKey(s.Name); key != "" {
		l.reject(Setting{File: s.File, Line: s.Line}, "the key "+key+" is written with invisible characters, so it would have no effect. Type the line again")
		return
	}
	if len(s.Name) >= minKeyLineLength && !strings.Contains(s.Name, ".") {
		delete(l.c.static, s.Name) // so that nothing prints it
		s.Name = ""
		l.addNote(NoteUnknownKey, s, "unknown key, which may be a part of a secret. In a value of several lines, each line but the last ends with a backslash")
		return
	}
	n := Note{Kind: NoteUnknownKey, Setting: s, Message: "unknown key"}
	if n.Nearest = similarKey(s.Name); n.Nearest != "" {
		n.Message += "; did you mean " + n.Nearest + "?"
	}
	l.notes = append(l.notes, n)
}

// pluginKeyRejectionReason returns why Barnabas rejects a key outside the table that restricts access, or "" for any other key.
func (c *Config) pluginKeyRejectionReason(s Setting) string {
	switch {
	case s.Name == "authorizer.zookeeper.url" && s.Value != c.static["zookeeper.connect"].Value:
		return "Barnabas reads ACLs from the cluster's own metadata, so the ACLs in this ZooKeeper would not apply"
	case strings.HasSuffix(s.Name, saslQOPProperty): // also with the prefix of a listener
		return saslQOPRejectionReason(s.Value)
	case s.Name == "enable.fips" && strings.EqualFold(s.Value, "true") && !fips140.Enabled():
		return "this program does not run in FIPS 140-3 mode, so other algorithms would be accepted; see docs/guides/fips.md"
	}
	return ""
}

// isPluginKey reports whether a key belongs to a family that plug-ins read. The table does not list these keys.
func isPluginKey(name string) bool {
	for _, prefix := range []string{"config.providers.", "authorizer.zookeeper.", "metrics.jmx.", "metrics.context.",
		"kafka.csv.metrics.", "rsm.config.", "rlmm.config.", "cruise.control.metrics.", "prometheus.metrics.reporter.",
		"client.quota.callback.static.", "strimzi.", "opa.authorizer.", "confluent.", "remote.log.metadata."} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

// IsSensitiveKey reports whether the value of a key must not be shown, because it is a password or because the key is
// unknown. An unknown key may be a misspelt password.
func IsSensitiveKey(name string) bool {
	k := LookupBroker(name)
	return k == nil || k.Sensitive()
}

// errNotFound means that a config provider does not have a key. The ${...} variable that refers to the key is then left
// unexpanded; see [Config.CheckSecrets].
var errNotFound = errors.New("not found")
