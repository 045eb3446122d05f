package config

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/config/imageenv"
	"github.com/barnabas-broker/barnabas/metadata"
)

// This file has the part of Load for Options.MapEnvironment. Package imageenv handles the variables that are no keys.

const jaasFileProperty = "java.security.auth.login.config"

// InitialClusterID returns the cluster id that a container's variables give to a new cluster, or "".
func (c *Config) InitialClusterID() string { return c.initialClusterID }

// InitialTopics returns the topics that a container's variables ask for. The caller must not modify them.
func (c *Config) InitialTopics() []metadata.NewTopic { return c.initialTopics }

// ImageChoice returns a sentence that says whose rules apply to a container's variables, or "" if no variables are read.
func (c *Config) ImageChoice() string { return c.imageChoice }

// GrowsWithBrokers reports whether the internal topic whose replication factor has this key begins with a replica on each broker
// that exists, and gets more as brokers arrive. Many files for containers have one broker and do not set the key.
func (c *Config) GrowsWithBrokers(factorKey string) bool {
	isContainer := c.source.MapEnvironment || (c.source.ForStart && c.source.isInImage())
	return isContainer && !c.IsSet(factorKey)
}

// chooseImage decides for which image the container was set up.
func (l *loader) chooseImage(variables []keyVariable) imageChoice {
	isOfBitnami := func(path string) bool { return isWithin(path, "/bitnami", "/opt/bitnami") }
	return imageSigns{
		variables:       variables,
		hasBitnamiFile:  l.container.FileOnly,
		hasApacheFile:   l.o.File == imageenv.ApacheFile,
		allowsPlaintext: l.o.getenv("ALLOW_PLAINTEXT_LISTENER") != "",
		hasBitnamiMount: slices.ContainsFunc(l.mounts, func(m mount) bool { return isOfBitnami(m.path) }),
		hasOtherVolume:  slices.ContainsFunc(l.volumes, func(v volume) bool { return l.mounts.has(v) && !isOfBitnami(v.dir) }),
	}.choose()
}

// setFromVariables sets the keys of the KAFKA_* variables that the container's image reads.
func (l *loader) setFromVariables() {
	variables := keyVariables(l.o.Environ)
	l.image = l.chooseImage(variables)
	l.c.imageChoice = l.image.String()
	for _, v := range variables {
		isKnown := LookupBroker(v.key) != nil
		if !isKnown && !strings.HasPrefix(v.key, "config.providers.") {
			l.noteUnknownVariable(Setting{Name: v.name, File: FromEnvironment}, v.key)
		}
		dependsOnImage := isKnown && !v.isOwn() && !v.isSameInAllImages(variables)
		var err error
		if !strings.HasPrefix(v.key, "barnabas.") {
			v.value, err = v.propertyValue()
		}
		if reason := l.dormancyReason(v, dependsOnImage); reason != "" {
			if isKnown {
				l.doubts = append(l.doubts, doubt{keyVariable: v, reason: "has no effect: " + reason})
			}
			continue
		}
		if err != nil {
			l.rejectVariable(v.name, err.Error())
		}
		if dependsOnImage && l.image.isUnclear {
			l.doubts = append(l.doubts, doubt{keyVariable: v, isApplied: true, reason: "only some images read it, and " + l.image.String()})
		}
		l.applied = append(l.applied, v)
		l.set(Setting{Name: v.key, Value: v.value, File: FromEnvironment})
	}
}

// dormancyReason returns why the container's image ignores a variable, or "".
func (l *loader) dormancyReason(v keyVariable, dependsOnImage bool) string {
	hasOtherPrefix := dependsOnImage && !l.image.isUnclear && v.isBitnami() != l.image.isBitnami
	if hasOtherPrefix || (l.container.FileOnly && !v.isOwn()) {
		return l.image.String()
	}
	if v.key != "log.dir" {
		return ""
	}
	for _, image := range l.volumes {
		if m := l.mounts.holding(image.dir); image.setsLogDirs && l.mounts.has(image) && !isWithin(v.value, m.path) && !l.o.isForOtherFiles(image) {
			return "the image whose volume is " + m.path + " sets log.dirs"
		}
	}
	return ""
}

func (l *loader) noteUnknownVariable(subject Setting, key string) {
	message := "unknown variable; it has no effect"
	if nearest := similarKey(key); nearest != "" {
		message += ". Did you mean the key " + nearest + "?"
	}
	l.addNote(NoteUnknownKey, subject, "%s", message)
}

// rejectVariable reports a problem with a variable, without its value.
func (l *loader) rejectVariable(name, reason string) {
	l.reject(Setting{File: FromEnvironment}, name+": "+reason)
}

// applyStartScripts adds what the start scripts of other images derive. It runs after the config providers, so that it sees
// the real listeners, and before any value is checked.
func (l *loader) applyStartScripts() {
	l.setContainerListeners()
	l.setPresets()
	in := imageenv.Input{Settings: map[string]string{}, Listeners: l.containerListeners(), JAASFile: l.c.JVMProperty(jaasFileProperty)}
	in.IsBitnami, in.IsUnclear = l.image.isBitnami, l.image.isUnclear
	for name, s := range l.c.static {
		in.Settings[name] = s.Value
	}
	out := l.container.Translate(in)
	for name, value := range out.Settings {
		if l.c.static[name].File != FromCommandLine || name == "barnabas.scram.users" || name == "barnabas.apply.files" { // entries are added to those keys
			l.set(Setting{Name: name, Value: value, File: FromEnvironment})
		}
	}
	l.c.jvm[jaasFileProperty] = Setting{Name: jaasFileProperty, Value: out.JAASFile}
	l.c.initialClusterID = l.container.ClusterID()
	for _, t := range out.Topics {
		topic := metadata.NewTopic{Name: t.Name, Partitions: t.Partitions, ReplicationFactor: t.ReplicationFactor}
		if t.CleanupPolicy != "" {
			topic.Configs = []metadata.ConfigEntry{{Name: "cleanup.policy", Value: &t.CleanupPolicy}}
		}
		l.c.initialTopics = append(l.c.initialTopics, topic)
	}
	for _, f := range l.container.Rejections {
		l.rejectVariable(f.Subject, f.Text)
	}
	for _, f := range l.container.Warnings {
		l.addNote(NoteOther, Setting{Name: f.Subject, File: FromEnvironment}, "%s", f.Text)
	}
	for _, name := range l.container.Unused {
		l.addNote(NoteNoEffect, Setting{Name: name, File: FromEnvironment}, "no effect here")
	}
}

// setContainerListeners completes the listeners of a container that sets none.
func (l *loader) setContainerListeners() {
	if slices.ContainsFunc([]string{"listeners", "host.name", "port"}, l.c.IsSet) {
		return
	}
	advertised, isAdvertised := l.c.static["advertised.listeners"]
	switch {
	case l.o.File != "" && advertised.File != FromEnvironment:
		// The broker's defaults apply.
	case l.image.isBitnami && !strings.Contains(l.o.getenv("KAFKA_ADVERTISED_LISTENERS"), ","):
		// Bitnami's image has the same default, which fits only one advertised listener.
	case isAdvertised:
		// The images of Apache and Confluent listen on the advertised names and ports.
		endpoints, err := parseEndpoints(advertised.Value)
		if err != nil || len(endpoints) == 0 {
			return // the checks report it
		}
		var bound []string
		for _, e := range endpoints {
			bound = append(bound, e.name+"://0.0.0.0:"+strconv.Itoa(e.port))
		}
		l.set(Setting{Name: "listeners", Value: strings.Join(bound, ","), File: FromEnvironment})
	case l.c.IsSet("advertised.host.name") || l.c.IsSet("advertised.port"):
	// These keys count only without advertised.listeners.
	case l.c.IsLocalByDefault():
		// The variables are read outside our image, and none of them asks for an open port.
	case l.c.static["zookeeper.connect"].Value == "":
		// Apache's image advertises localhost, where the container's port is published.
		l.set(Setting{Name: "advertised.listeners", Value: "PLAINTEXT://localhost:9092", File: FromEnvironment})
	}
}

// setPresets sets keys that Bitnami's image and confluent-local have built in, so that compose files for them leave the keys out.
// These presets are plain text, so a container that asks for any security gets none.
func (l *loader) setPresets() {
	settings := l.c.settingsInFileOrder()
	hasSecurityKey := slices.ContainsFunc(settings, func(s Setting) bool {
		k := LookupBroker(s.Name)
		return k != nil && k.isOfTLSOrSASL()
	})
	if l.o.File != "" || hasSecurityKey || len(securityRequests(settings)) > 0 || l.mapsToSecureProtocol() {
		return
	}
	value := func(key string) string { return l.c.static[key].Value }
	preset := func(key, value string) {
		if !l.c.IsSet(key) {
			l.set(Setting{Name: key, Value: value, File: FromEnvironment})
		}
	}
	if strings.Contains(value("process.roles"), "controller") && value("controller.listener.names") == "CONTROLLER" {
		preset("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093")
	}
	hasController := strings.Contains(","+value("listeners"), ",CONTROLLER://")
	if hasController || strings.Contains(value("listeners"), "PLAINTEXT_HOST://") {
		if names := value("controller.listener.names"); names == "" || names == "CONTROLLER" {
			preset("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT")
		}
	}
	voters := value("controller.quorum.voters")
	if !hasController || voters == "" || value("zookeeper.connect") != "" {
		return
	}
	preset("process.roles", "broker,controller")
	preset("controller.listener.names", "CONTROLLER")
	isOnlyVoter := strings.HasPrefix(voters, "1@") && !strings.Contains(voters, ",")
	if isOnlyVoter && !l.c.IsSet("broker.id") {
		preset("node.id", "1")
	}
}

// mapsToSecureProtocol reports whether listener.security.protocol.map is set, and has an entry with TLS or SASL.
func (l *loader) mapsToSecureProtocol() bool {
	protocols, _ := parseProtocolMap(l.c.static[protocolMapKey].Value)
	for _, p := range protocols {
		if p.TLS() || p.SASL() {
			return true
		}
	}
	return false
}

// containerListeners returns the node's listeners and the one of its controllers. It leaves errors to the checks.
func (l *loader) containerListeners() (list []imageenv.Listener) {
	value := func(key string) string {
		v, _ := l.c.staticValue(key)
		return v
	}
	endpoints, _ := parseEndpoints(value("listeners"))
	protocols, _ := parseProtocolMap(value("listener.security.protocol.map"))
	controllers := SplitCSV(value("controller.listener.names"))
	for _, name := range controllers {
		if !slices.ContainsFunc(endpoints, func(e endpoint) bool { return e.name == name }) {
			endpoints = append(endpoints, endpoint{name: name})
		}
	}
	interBroker := strings.ToUpper(cmp.Or(value("inter.broker.listener.name"), value("security.inter.broker.protocol")))
	for _, e := range endpoints {
		p := protocols[e.name]
		list = append(list, imageenv.Listener{Name: e.name, Port: e.port, TLS: p.TLS(), SASL: p.SASL(),
			InterBroker: e.name == interBroker, Controller: slices.Contains(controllers, e.name)})
	}
	return list
}

// checkContainerTrustStores rejects a listener that asks for client certificates and has no trust store. The other images
// look for one at a path of their own, and do not start without it.
func (l *loader) checkContainerTrustStores() {
	if name := l.listenerWithoutTrustStore(); name != "" {
		l.reject(Setting{File: FromEnvironment},
			"listener "+name+" asks for client certificates (ssl.client.auth) and has no trust store, so it would accept those of every CA that "+
				"this machine trusts. Set ssl.truststore.location, KAFKA_SSL_TRUSTSTORE_FILENAME or KAFKA_TLS_TRUSTSTORE_FILE")
	}
}
