package metadata

import (
	"github.com/barnabas-broker/barnabas/protocol"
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

// loginKeys decide which clients can log in at a listener, and as which principal. sasl.kerberos.service.name is among them because
// a JAAS line may not load without it.
var loginKeys = []string{"principal.builder.class", "sasl.enabled.mechanisms", "sasl.jaas.config", "sasl.kerberos.principal.to.local.rules",
	"sasl.kerberos.service.name", "sasl.server.callback.handler.class"}

const trustStorePrefix = "ssl.truststore."

// ProtectsListener reports whether a dynamic setting of a broker, with any listener's prefix, decides who can log in. An operator sets
// such a key, for example, to remove an authority or a password that the broker's file still has. If the key went, the file would apply
// again. ssl.client.auth=none does not count, because the listener can only gain by its end.
func ProtectsListener(key, value string) bool {
	is := func(name string) bool { return key == name || strings.HasSuffix(key, "."+name) }
	if is("ssl.client.auth") {
		return !strings.EqualFold(strings.TrimSpace(value), "none")
	}
	return strings.Contains(key, trustStorePrefix) || slices.ContainsFunc(loginKeys, is)
}

// KeptByReplacement returns the present settings of a resource that stay although the entries of AlterConfigs leave them out. A tool
// that does not know a protective setting leaves it out, and does not mean to turn it off.
func KeptByReplacement(t ResourceType, present map[string]string, entries []ConfigEntry) (kept []ConfigEntry) {
	for _, key := range omittedKeys(present, entries) {
		if IsProtective(t, key) {
			kept = append(kept, ConfigEntry{Name: key, Value: new(present[key])})
		}
	}
	return kept
}

// CheckKeepsLoginSettings returns an error if the entries of AlterConfigs leave out a setting that decides who can log in.
//
// The broker cannot know what such a request means. The tool may not have been able to read the setting, and a deletion could then
// open a listener. Or the operator may want to revoke a password, and would trust a success although the password still worked.
func CheckKeepsLoginSettings(r ConfigResource, present map[string]string, entries []ConfigEntry) error {
	if r.Type != BrokerResource {
		return nil
	}
	keys := slices.DeleteFunc(omittedKeys(present, entries), func(key string) bool { return !ProtectsListener(key, present[key]) })
	if len(keys) == 0 {
		return nil
	}
	return protocol.Errorf(protocol.ErrInvalidRequest, "Nothing was changed, because AlterConfigs leaves out settings that decide who can log in: %s. "+
		"To keep them, repeat them in the request. To delete them, run `barnabas config delete broker ID KEY...`, or use IncrementalAlterConfigs.",
		strings.Join(keys, ", "))
}

// omittedKeys returns the sorted keys that have a value, and that the entries neither name nor replace.
func omittedKeys(present map[string]string, entries []ConfigEntry) (keys []string) {
	isNamed := map[string]bool{}
	for _, e := range entries {
		isNamed[e.Name] = true
	}
	// If the entries have another trust store, the type and the password of the present one would not fit it.
	isOfReplacedTrustStore := func(key string) bool {
		listener, _, isOfTrustStore := strings.Cut(key, trustStorePrefix)
		return isOfTrustStore && (isNamed[listener+trustStorePrefix+"location"] || isNamed[listener+trustStorePrefix+"certificates"])
	}
	for _, key := range slices.Sorted(maps.Keys(present)) {
		if present[key] != "" && !isNamed[key] && !isOfReplacedTrustStore(key) {
			keys = append(keys, key)
		}
	}
	return keys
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
