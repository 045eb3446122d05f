package imageenv

import (
	"cmp"
	"maps"
	"net"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Listener is a listener that the node opens, or the one of its controllers.
type Listener struct {
	Name        string // upper case
	Port        int    // 0 if the node does not open it
	TLS, SASL   bool
	InterBroker bool
	Controller  bool
}

// Input is the configuration that the file, the variables for keys and the command line give.
type Input struct {
	Settings  map[string]string // the keys that are set; their values have not been checked
	Listeners []Listener
	JAASFile  string // the JVM property java.security.auth.login.config
	// IsBitnami is true if the container was set up for Bitnami's image. With IsUnclear, either value is a guess.
	IsBitnami, IsUnclear bool
}

// Output is what the start script of the other image would add to an [Input].
type Output struct {
	Settings map[string]string // they replace those of the Input
	JAASFile string            // it replaces that of the Input; "" for none
	Topics   []Topic
}

// Topic is an entry of KAFKA_CREATE_TOPICS.
type Topic struct {
	Name              string
	Partitions        int32
	ReplicationFactor int16
	CleanupPolicy     string // "" for the broker's default
}

// translation is one call of Translate.
type translation struct {
	*Container
	in  Input
	out Output
	// bitnami is true if the defaults of Bitnami's image apply. With a mounted server.properties that image has none. These defaults
	// only restrict access or complete the quorum, so one variable with its prefix is enough.
	bitnami bool
}

// Translate returns what the variables add to a configuration, and completes the findings of c. Call it once.
func (c *Container) Translate(in Input) Output {
	t := &translation{Container: c, in: in, out: Output{Settings: map[string]string{}, JAASFile: in.JAASFile}}
	t.bitnami = c.hasBitnamiKey() && c.ServerProperties == ""
	t.mapAliases()
	t.mapQuorum()
	t.mapAdvertisedHost()
	t.followCopiedFiles()
	t.mapSecretsDir()
	t.mapBitnamiTLS()
	t.mapUsers()
	t.mapTopics()
	t.mapApplyDir()
	t.checkRestrictions()
	t.reportRest()
	return t.out
}

// setting returns the value of a key, with what the translation has set so far.
func (t *translation) setting(key string) string {
	if value, ok := t.out.Settings[key]; ok {
		return value
	}
	return t.in.Settings[key]
}

// setDefault sets a key that is not set, unless value is empty.
func (t *translation) setDefault(key, value string) {
	if t.setting(key) == "" && value != "" {
		t.out.Settings[key] = value
	}
}

func listenerKey(listener, key string) string {
	return "listener.name." + strings.ToLower(listener) + "." + key
}

// mapAliases maps Bitnami's older names for keys. The other images ignore them, so they need a sign of Bitnami's image:
// a data directory that a forgotten variable selects would look like lost records.
func (t *translation) mapAliases() {
	if t.FileOnly || (!t.in.IsBitnami && !t.in.IsUnclear) {
		return
	}
	for variable, key := range map[string]string{
		"KAFKA_LOGS_DIRS":                    "log.dirs",
		"KAFKA_SEGMENT_BYTES":                "log.segment.bytes",
		"KAFKA_MAX_MESSAGE_BYTES":            "message.max.bytes",
		"KAFKA_ZOOKEEPER_CONNECT_TIMEOUT_MS": "zookeeper.connection.timeout.ms",
	} {
		_, hasOwnName := t.values["KAFKA_"+strings.ToUpper(strings.ReplaceAll(key, ".", "_"))]
		if t.values[variable] != "" && !hasOwnName {
			t.out.Settings[key] = t.use(variable)
		}
	}
}

// mapQuorum names the voters of a controller that has none. Bitnami's image formats such a controller for a dynamic
// quorum (KIP-853): of KAFKA_INITIAL_CONTROLLERS, or of the node alone.
func (t *translation) mapQuorum() {
	const key = "controller.quorum.voters"
	if !t.bitnami || t.setting(key) != "" || !strings.Contains(t.setting("process.roles"), "controller") {
		return
	}
	var voters []string
	for _, entry := range splitList(t.use("KAFKA_INITIAL_CONTROLLERS")) { // id@host:port:directory
		voters = append(voters, entry[:max(0, strings.LastIndexByte(entry, ':'))])
	}
	if i := slices.IndexFunc(t.in.Listeners, func(l Listener) bool { return l.Controller }); voters == nil && i >= 0 && t.isAlone() {
		voters = []string{t.setting("node.id") + "@localhost:" + strconv.Itoa(t.in.Listeners[i].Port)}
	}
	t.setDefault(key, strings.Join(voters, ","))
}

// isAlone reports whether controller.quorum.bootstrap.servers names no other node. A node that knows of others must not
// begin a cluster of its own.
func (t *translation) isAlone() bool {
	servers := t.setting("controller.quorum.bootstrap.servers")
	if strings.Contains(servers, ",") {
		return false
	}
	host, _, _ := strings.Cut(servers, ":")
	return slices.Contains([]string{"", "localhost", "127.0.0.1", t.values["HOSTNAME"]}, host) ||
		strings.Contains(t.setting("advertised.listeners"), "://"+host+":")
}

// mapAdvertisedHost advertises KAFKA_ADVERTISED_HOST_NAME also if KAFKA_LISTENERS is set, as the Apache Kafka 2 of wurstmeister's image does.
func (t *translation) mapAdvertisedHost() {
	host := t.values["KAFKA_ADVERTISED_HOST_NAME"]
	hasOneListener := len(t.in.Listeners) == 1 && strings.HasPrefix(t.values["KAFKA_LISTENERS"], "PLAINTEXT://")
	if host == "" || !hasOneListener || t.FileOnly || t.setting("zookeeper.connect") == "" {
		return
	}
	port := cmp.Or(t.setting("advertised.port"), strconv.Itoa(t.in.Listeners[0].Port))
	t.setDefault("advertised.listeners", "PLAINTEXT://"+net.JoinHostPort(host, port))
}

// followCopiedFiles points paths below Bitnami's configuration to the mounted files that its script would have copied there.
func (t *translation) followCopiedFiles() {
	for _, key := range slices.Sorted(maps.Keys(t.in.Settings)) {
		name, isBelow := strings.CutPrefix(t.in.Settings[key], bitnamiConfigDir+"/")
		if !isBelow || !strings.HasSuffix(key, ".location") {
			continue
		}
		if file := t.find(name, t.bitnamiMounts()...); file != "" {
			t.out.Settings[key] = file
		}
	}
	if name, isBelow := strings.CutPrefix(t.in.JAASFile, bitnamiConfigDir+"/"); isBelow {
		if file := t.findBitnami(name); file != "" || (name == bitnamiJAASFile && t.bitnami) {
			t.out.JAASFile = file // if there is none, older versions of the script write one from the variables for users
		}
	}
	if file := t.findBitnami(bitnamiJAASFile); file != "" {
		t.out.JAASFile = file
	}
}

// mapTopics reads KAFKA_CREATE_TOPICS. As in wurstmeister's image, a wrong entry does not stop the broker.
func (t *translation) mapTopics() {
	const variable = "KAFKA_CREATE_TOPICS"
	separators := t.use(variable + "_SEPARATOR")
	if separators == "" {
		separators = ","
	}
	for _, entry := range strings.FieldsFunc(t.use(variable), func(r rune) bool { return strings.ContainsRune(separators, r) }) {
		fields := append(strings.Split(strings.TrimSpace(entry), ":"), "", "", "")
		partitions, partitionsErr := strconv.ParseInt(fields[1], 10, 32)
		factor, factorErr := strconv.ParseInt(fields[2], 10, 16)
		if partitionsErr != nil || factorErr != nil || partitions < 1 || factor < 1 {
			t.warn(variable, "%q is not created: the form is name:partitions:replicas or name:partitions:replicas:cleanup.policy", entry)
			continue
		}
		t.out.Topics = append(t.out.Topics, Topic{Name: fields[0], Partitions: int32(partitions), ReplicationFactor: int16(factor), CleanupPolicy: fields[3]})
	}
}

// mapApplyDir adds the image's directory for declarations to barnabas.apply.files, if it is mounted.
func (t *translation) mapApplyDir() {
	const key, dir = "barnabas.apply.files", "/etc/barnabas/apply.d"
	if entries, err := t.files.ReadDir(dir); len(entries) > 0 || (err != nil && !isMissing(err)) {
		t.out.Settings[key] = strings.TrimPrefix(t.setting(key)+","+dir, ",")
	}
}

// checkRestrictions rejects what restricts access in another image and has no equivalent here.
func (t *translation) checkRestrictions() {
	hasZooKeeper := t.setting("zookeeper.connect") != ""
	if protocol := t.use("KAFKA_ZOOKEEPER_PROTOCOL"); hasZooKeeper && protocol != "" && protocol != "PLAINTEXT" {
		t.reject("KAFKA_ZOOKEEPER_PROTOCOL",
			"Barnabas does not map this value, so it would connect to ZooKeeper without TLS and login. Set zookeeper.ssl.* or a JAAS file instead")
	}
	allow := strings.ToLower(t.use("ALLOW_PLAINTEXT_LISTENER"))
	if !slices.Contains([]string{"", "yes", "true", "1"}, allow) && !slices.ContainsFunc(t.in.Listeners, func(l Listener) bool { return l.TLS || l.SASL }) {
		t.reject("ALLOW_PLAINTEXT_LISTENER", "it forbids plain text, and no listener has TLS or SASL")
	}
	scripts, err := t.files.ReadDir(bitnamiScriptsDir)
	if err != nil && !isMissing(err) {
		t.reject(bitnamiScriptsDir, "cannot look for scripts: %v", err)
	}
	for _, script := range scripts {
		if strings.HasSuffix(script.Name(), ".sh") {
			t.reject(path.Join(bitnamiScriptsDir, script.Name()), "Barnabas runs no scripts, so their restrictions would not apply. Run it in a container of its own")
		}
	}
	if t.ServerProperties != "" {
		return
	}
	// Some images edit the file at these paths, and others replace it. So it can be neither used nor ignored.
	dirs := []string{bitnamiConfigDir}
	if hasZooKeeper {
		dirs = append(dirs, "/opt/kafka/config") // wurstmeister's image
	}
	if file := t.find("server.properties", dirs...); file != "" {
		t.reject(file, "Barnabas does not read this file, so its restrictions would not apply. Mount it as /etc/barnabas/server.properties")
	}
}

// reportRest gives each variable of another image that has had no effect its rejection or its warning.
func (t *translation) reportRest() {
	// Package config reads these.
	t.ClusterID()
	t.use("KAFKA_OPTS")
	t.use("JAVA_TOOL_OPTIONS")
	for _, name := range t.names() {
		v, isKnown := Lookup(name)
		switch {
		case t.values[name] == "" || t.used[name]:
		case v.Handling == Rejected:
			t.reject(name, "%s", v.Reason)
		case v.Handling == Unused:
			t.Unused = append(t.Unused, name)
		case isKnown:
			t.warn(name, "has no effect in this configuration")
		case strings.HasPrefix(name, "CONFLUENT_") || strings.HasPrefix(name, "LOG4J_") || strings.HasPrefix(name, "BITNAMI_"):
			t.warn(name, "unknown variable; it has no effect")
		}
	}
}

// splitList splits a list as Bitnami's script does: at commas, semicolons and white space.
func splitList(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ';' || r <= ' ' })
}
