package config

import (
	"slices"
	"strings"
)

// Each key has a default, and an unknown key is only a warning. So a file that is not understood would start a broker without the
// logins and ACLs that the file asks for. Apache Kafka does not start with such a file, because it has required keys.

// checkFileIsUnderstood rejects a file that has entries, and no key that is known.
func (l *loader) checkFileIsUnderstood(entries []Property) {
	isKnown := func(p Property) bool { return LookupBroker(p.Name) != nil || isPluginKey(p.Name) }
	if len(entries) > 0 && !slices.ContainsFunc(entries, isKnown) {
		l.reject(Setting{File: l.o.File}, "none of the keys in this file is a setting of a broker, so the file would have no effect. "+
			"It needs lines of the form key=value, and UTF-16 needs a byte order mark")
	}
}

// accessKeyPrefixes are the beginnings of the keys that can restrict access.
var accessKeyPrefixes = []string{"allow.everyone.", "authorizer.", "barnabas.", "controller.listener.", "host.name", "inter.broker.listener.",
	"listener", "principal.", "sasl.", "security.", "ssl.", "super.users"}

// disguisedAccessKey returns the key that an unknown name would be without its invisible characters, if that key can restrict access.
// Otherwise it returns "". Such a name looks right in an editor. It comes from a web page with non-breaking spaces, for example, or
// from lines in UTF-16 that were appended to another file.
func disguisedAccessKey(name string) string {
	visible := strings.Map(func(r rune) rune {
		if r <= ' ' || r > '~' {
			return -1
		}
		return r
	}, name)
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(visible, prefix) }
	if LookupBroker(visible) == nil || !slices.ContainsFunc(accessKeyPrefixes, hasPrefix) {
		return ""
	}
	return visible
}
