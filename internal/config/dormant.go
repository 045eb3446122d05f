package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/log"
)

// A setting of a container is dormant if it does not apply: the chosen image ignores its variable, or its file is not read. The
// user may believe that it applies, and an earlier start may have applied it. So it stops the start if it matters for security
// or for stored records. That also holds for a variable that applies only because the image is unclear.

// doubt is such a setting.
type doubt struct {
	keyVariable      // its name is that of the variable, or the path and the key
	isApplied   bool // the image is unclear
	reason      string
}

// securityRequests returns the kinds of security that settings ask for.
func securityRequests(settings []Setting) (kinds []string) {
	add := func(isAsked bool, kind string) {
		if isAsked && !slices.Contains(kinds, kind) {
			kinds = append(kinds, kind)
		}
	}
	var endpoints []endpoint
	protocolMaps := []string{LookupBroker(protocolMapKey).Default}
	for _, s := range settings {
		k, value := LookupBroker(s.Name), javaTrim(s.Value)
		if k == nil || value == "" || strings.EqualFold(value, k.Default) {
			continue
		}
		switch k.Name {
		case "listeners", "advertised.listeners":
			parsed, _ := parseEndpoints(value)
			endpoints = append(endpoints, parsed...)
		case protocolMapKey:
			protocolMaps = append(protocolMaps, value)
		case "authorizer.class.name", "security.profile", "barnabas.cluster.secret", "zookeeper.set.acl", "zookeeper.ssl.client.enable":
			add(true, k.Name)
		}
	}
	for _, text := range protocolMaps {
		protocols, _ := parseProtocolMap(text)
		for _, e := range endpoints {
			add(protocols[e.name].TLS(), "TLS")
			add(protocols[e.name].SASL(), "SASL")
		}
	}
	requiresCertificate := func(s Setting) bool {
		return strings.HasSuffix(s.Name, "ssl.client.auth") && strings.EqualFold(javaTrim(s.Value), "required")
	}
	add(slices.Contains(kinds, "TLS") && slices.ContainsFunc(settings, requiresCertificate), "client certificates")
	return kinds
}

const protocolMapKey = "listener.security.protocol.map"

// missingSecurity returns the kinds of security that settings ask for and the configuration lacks, or "".
func (l *loader) missingSecurity(settings []Setting) string {
	present := securityRequests(l.c.settingsInFileOrder())
	missing := slices.DeleteFunc(securityRequests(settings), func(kind string) bool { return slices.Contains(present, kind) })
	return strings.Join(missing, " and ")
}

func (k *Key) isOfTLSOrSASL() bool { return k.Section == "TLS" || k.Section == "SASL" }

// concernsSecurity reports whether the key can change who has access, in a configuration that has any security.
func (k *Key) concernsSecurity() bool {
	switch k.Name {
	case "listeners", protocolMapKey, "inter.broker.listener.name", "security.inter.broker.protocol", "sasl.mechanism.controller.protocol",
		"super.users", "allow.everyone.if.no.acl.found", "principal.builder.class", "zookeeper.set.acl",
		"config.providers": // without its provider, the text of a reference would be the password
		return true
	}
	return k.isOfTLSOrSASL() || k.Section == "Authorization and secrets" || strings.HasPrefix(k.Name, "zookeeper.ssl.")
}

// retentionKeys decide when records or committed offsets are deleted.
var retentionKeys = []string{"log.retention.ms", "log.retention.minutes", "log.retention.hours", "log.retention.bytes", "log.cleanup.policy",
	"log.cleaner.enable", "log.cleaner.delete.retention.ms", "log.cleaner.min.compaction.lag.ms", "offsets.retention.minutes"}

// isInEffect reports whether a key has the value.
func (l *loader) isInEffect(key, value string) bool {
	present, _ := l.c.staticValue(key)
	return present == javaTrim(value)
}

// checkDoubtfulVariables warns of each dormant variable that would change something, and rejects those that concern security.
func (l *loader) checkDoubtfulVariables() {
	l.doubts = slices.DeleteFunc(l.doubts, func(d doubt) bool { return !d.isApplied && l.isInEffect(d.key, d.value) })
	all := l.c.settingsInFileOrder()
	for _, d := range l.doubts {
		all = append(all, Setting{Name: d.key, Value: d.value})
	}
	if missing := l.missingSecurity(all); missing != "" && l.container.FileOnly {
		l.rejectVariable(l.o.File, "as in Bitnami's image, this file has all settings, but only variables ask for "+missing+
			". Move them into the file, or remove them")
	}
	hasSecurity := len(securityRequests(all)) > 0
	for _, d := range l.doubts {
		hasOtherPrefix := !l.container.FileOnly && d.isBitnami() != l.image.isBitnami
		switch {
		case hasSecurity && hasOtherPrefix && LookupBroker(d.key).concernsSecurity():
			l.rejectVariable(d.name, d.reason+". It concerns security. Remove it, or write all variables with the same prefix")
		case !d.isApplied:
			l.addNote(NoteOther, Setting{Name: d.name, File: FromEnvironment}, "%s", d.reason)
		}
	}
}

// doubtsFile is in the first data directory. It has a line for each doubt about the retention that the directory has had since
// it was empty. Such a doubt changes nothing for the stored records, so a container that has started once starts again.
const doubtsFile = ".barnabas-dormant"

func (d doubt) line() string { return fmt.Sprintf("%s=%q applied=%t\n", d.name, d.value, d.isApplied) }

// checkRetention rejects a start on stored records if a doubt about their retention is new, or a dormant variable would begin to apply.
func (l *loader) checkRetention() {
	dirs := l.c.Broker().LogDirs
	isStored := slices.ContainsFunc(dirs, func(dir string) bool { return l.o.readDataDir(dir).isStored })
	file := filepath.Join(dirs[0], doubtsFile)
	content, err := l.o.ReadFile(file) // without the file, each doubt is new
	// A damaged file shows that the directory has had doubts, but not which. The present ones are most likely the same. If they are
	// not, the node still holds the retention of its last run.
	isDamaged := log.IsUnreadable(err) || (err == nil && len(content) == 0)
	known := slices.Collect(strings.Lines(string(content)))
	advice := "both with KAFKA_ and with KAFKA_CFG_"
	if l.container.FileOnly {
		advice = "in " + l.o.File
	}
	for _, d := range l.doubts {
		switch {
		case !slices.Contains(retentionKeys, d.key):
		case !isStored:
			l.c.newDoubts += d.line()
		case isDamaged:
			l.c.newDoubts += d.line()
			l.addNote(NoteOther, Setting{Name: d.name, File: "environment"}, "%s is damaged, so this setting counts as known. Check the retention", file)
		case !slices.Contains(known, d.line()):
			l.rejectVariable(d.name, d.reason+". It decides when the records in "+dirs[0]+" are deleted. "+
				"Remove it, or set the key "+advice)
		}
	}
	for _, v := range l.applied {
		wasDormant := isStored && slices.Contains(known, doubt{keyVariable: v}.line())
		if wasDormant && !v.hasTwin(l.applied) {
			l.rejectVariable(v.name, "had no effect so far, and would now decide when records are deleted. Remove it, or delete "+file+" to apply it")
		}
	}
}

// SaveDormantSettings notes in a new data directory which settings of the retention are dormant or unclear. Later starts accept these.
func (c *Config) SaveDormantSettings() error {
	if c.newDoubts == "" {
		return nil
	}
	dir := c.Broker().LogDirs[0]
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, doubtsFile), []byte(c.newDoubts), 0o640)
}
