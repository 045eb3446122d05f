package metadata

import (
	"maps"
	"slices"
	"strings"
)

// Keys of the cluster-wide default broker configuration that protect something.
const (
	TenantRulesKey       = "barnabas.tenant.rules"
	PrincipalGroupsKey   = "barnabas.acl.principal.groups"
	PasswordMinLengthKey = "barnabas.password.min.length"
)

// NoCompressionKey is the setting that keeps a topic out of the compression of replica streams and remote segments.
const NoCompressionKey = "barnabas.compression.disable"

// ProtectiveKeys returns the settings of a type of resource that protect something. Such a setting ends only by a change that
// names it: [KeptByReplacement] keeps it if AlterConfigs leaves it out, and a mirror turns it on and never off. Those of topics are
// switches. [ProtectsListener] has those of listeners.
func ProtectiveKeys(t ResourceType) []string {
	switch t {
	case TopicResource:
		return []string{EncryptionKey, AuditAccessKey, NoCompressionKey}
	case BrokerResource:
		return []string{EncryptionKey, TenantRulesKey, PrincipalGroupsKey, PasswordMinLengthKey}
	}
	return nil
}

// IsProtective reports whether a key is one of the [ProtectiveKeys].
func IsProtective(t ResourceType, key string) bool { return slices.Contains(ProtectiveKeys(t), key) }

const clientAuthKey = "ssl.client.auth"

// ProtectsListener reports whether a setting of a broker, with any listener's prefix, asks clients for a certificate or gives tokens
// their groups. ssl.client.auth=none does not count: it overrides the file, so the listener can only gain by its end.
func ProtectsListener(key, value string) bool {
	if key == clientAuthKey || strings.HasSuffix(key, "."+clientAuthKey) {
		return !strings.EqualFold(strings.TrimSpace(value), "none")
	}
	return strings.HasSuffix(key, ".oauthbearer.sasl.jaas.config") && strings.Contains(value, "oauth.groups.claim")
}

// KeptByReplacement returns the present settings of a resource that stay although the entries of AlterConfigs leave them out. A tool
// that does not know a protective setting leaves it out, and does not mean to turn it off.
func KeptByReplacement(t ResourceType, present map[string]string, entries []ConfigEntry) (kept []ConfigEntry) {
	isNamed := map[string]bool{}
	for _, e := range entries {
		isNamed[e.Name] = true
	}
	isOmitted := func(key string) bool { return present[key] != "" && !isNamed[key] }
	keepsProtection := func(key string) bool {
		return isOmitted(key) && (IsProtective(t, key) || (t == BrokerResource && ProtectsListener(key, present[key])))
	}
	// If ssl.client.auth stayed and its trust store went, the listener would accept the certificates of authorities that the
	// operator has replaced. So the trust store stays too, unless the entries have another one.
	keepsTrust := func(key string) bool {
		prefix, _, isOfTrustStore := strings.Cut(key, "ssl.truststore.")
		if !isOfTrustStore || !isOmitted(key) {
			return false
		}
		isReplaced := isNamed[prefix+"ssl.truststore.location"] || isNamed[prefix+"ssl.truststore.certificates"]
		return !isReplaced && (keepsProtection(prefix+clientAuthKey) || keepsProtection(clientAuthKey))
	}
	for _, key := range slices.Sorted(maps.Keys(present)) {
		if keepsProtection(key) || keepsTrust(key) {
			kept = append(kept, ConfigEntry{Name: key, Value: new(present[key])})
		}
	}
	return kept
}

// EndsProtection reports whether a change of a setting turns a protection off, or removes it. An empty value stands for a key
// that is not set. Other changes of rules, groups or the length of passwords do not count, though they may weaken them.
func EndsProtection(t ResourceType, key, before, after string) bool {
	switch {
	case !IsProtective(t, key):
		return false
	case IsProtective(TopicResource, key):
		return IsTrue(before) && !IsTrue(after)
	}
	return before != "" && after == ""
}
