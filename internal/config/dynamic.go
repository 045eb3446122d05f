package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

// isKeyOrTrustStoreKey reports whether a key belongs to a key store or a trust store.
func isKeyOrTrustStoreKey(name string) bool {
	switch name {
	case "ssl.keystore.type", "ssl.keystore.location", "ssl.keystore.password", "ssl.key.password",
		"ssl.keystore.key", "ssl.keystore.certificate.chain",
		"ssl.truststore.type", "ssl.truststore.location", "ssl.truststore.password", "ssl.truststore.certificates":
		return true
	}
	return false
}

// checkDynamic returns an error if a key cannot be set to this value while a broker runs. perBroker says whether the value
// is for one broker or is the cluster-wide default.
func checkDynamic(name, value string, perBroker bool) error {
	k, listener, rest := lookupPrefixed(name)
	if k == nil {
		return nil
	}
	why := ""
	switch {
	case k.Dynamic == ReadOnly && (listener == "" || isOnlyStatic(k)):
		why = "Cannot update these configs dynamically"
	case isKeyOrTrustStoreKey(name):
		why = "These security configs can be dynamically updated only per-listener using the listener prefix"
	case (k.Name == tenant.RulesKey || k.Name == PrincipalGroupsKey || k.Name == PasswordMinLengthKey) && (perBroker || listener != ""):
		why = "This config can be set only at default cluster level"
	case perBroker:
	case listener == "" && k.Dynamic == PerBroker,
		listener != "" && rest != "max.connections" && rest != "max.connection.creation.rate" && rest != "num.network.threads":
		why = "Cannot update these configs at default cluster level, broker id must be specified"
	}
	if why != "" {
		return errors.New(why + ": " + name)
	}
	err := k.Check(value)
	if err == nil && k.Name == PrincipalGroupsKey {
		_, err = acl.ParseGroups(value)
	}
	if err == nil && k.Name == rackConsumersKey {
		_, err = parseRackConsumers(value)
	}
	if err == nil && k.Name == clientRacksKey {
		_, err = parseClientRacks(SplitCSV(value))
	}
	if err != nil {
		return errors.New(invalidValueError(k.Name, value, err))
	}
	return nil
}

// isOnlyStatic reports whether a read-only key has no dynamic value even with a listener's prefix, which Apache Kafka would
// store. These are all keys of Barnabas, and those with which a client could make the broker send it a secret or a file.
func isOnlyStatic(k *Key) bool {
	return k.Release == ReleaseOwned || k.Name == TokenEndpointKey || strings.HasPrefix(k.Name, "sasl.oauthbearer.assertion.")
}

// isReloadedPerListener reports whether a running broker reads a key with a listener's prefix again. A change of any other key
// with that prefix would have no effect.
func isReloadedPerListener(k *Key) bool {
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(k.Name, prefix) }
	switch k.Name {
	case "max.connections", "max.connection.creation.rate", "num.network.threads", "principal.builder.class",
		"sasl.enabled.mechanisms", "sasl.jaas.config", "sasl.server.callback.handler.class":
		return true
	}
	return (hasPrefix("ssl.") && k.Dynamic != ReadOnly) ||
		slices.ContainsFunc([]string{"ssl.allow.", "sasl.kerberos.", "sasl.login.", "sasl.oauthbearer."}, hasPrefix)
}

// WithStored is [Config.WithDynamic] with the values that an image has for a broker. It returns c if there are none.
func (c *Config) WithStored(image *metadata.Image, broker int32) *Config {
	own, shared := image.Config(metadata.BrokerResource, strconv.Itoa(int(broker))), image.Config(metadata.BrokerResource, "")
	if len(own)+len(shared) == 0 {
		return c
	}
	effective, _ := c.WithDynamic(own, shared)
	return effective
}

// WithoutDynamic returns the configuration that the broker would have after a deletion of some of its own dynamic settings.
func (c *Config) WithoutDynamic(keys []string) *Config {
	rest := maps.Clone(c.perBroker)
	maps.DeleteFunc(rest, func(key, _ string) bool { return slices.Contains(keys, key) })
	without, _ := c.WithDynamic(rest, c.clusterDefault)
	return without
}

// DynamicSecurityKeys returns the sorted keys of the dynamic TLS and SASL settings that apply to a listener.
func (c *Config) DynamicSecurityKeys(l Listener) (keys []string) {
	for _, name := range slices.Sorted(maps.Keys(c.perBroker)) {
		if c.IsSecurityKeyOf(l, name) {
			keys = append(keys, name)
		}
	}
	return keys
}

// IsSecurityKeyOf reports whether a key, which may have a listener's prefix, is a TLS or SASL setting that applies to a listener.
func (c *Config) IsSecurityKeyOf(l Listener, name string) bool {
	k, listener, _ := lookupPrefixed(name)
	if k == nil {
		return false
	}
	isOwn := listener == "" || listener == lower(l.Name) || listener == lower(c.KeyStoreListener(l))
	isUsed := (l.Protocol.TLS() && strings.HasPrefix(k.Name, "ssl.")) || (l.Protocol.SASL() && strings.HasPrefix(k.Name, "sasl."))
	return isOwn && isUsed
}

// threadKeys are the keys for thread pool sizes. One change may at most halve or double a size.
var threadKeys = []string{"background.threads", "log.cleaner.threads", "num.io.threads", "num.network.threads",
	"num.recovery.threads.per.data.dir", "num.replica.fetchers"}

// fixedAtStart lists keys that Apache Kafka can change dynamically but Barnabas reads only at startup. A stored dynamic
// value that differs from the static configuration is ignored. That can happen if the file was edited after the value was
// stored.
var fixedAtStart = []string{"listeners", "listener.security.protocol.map"}

// checkThreadPoolResize checks a change of one thread pool's size.
func checkThreadPoolResize(key string, was, want int64) error {
	bad := func(format string, args ...any) error {
		return protocol.Errorf(protocol.ErrInvalidRequest, format, args...)
	}
	what := fmt.Sprintf("Dynamic thread count update validation failed for %s=%d", key, want)
	cleaner := key == "log.cleaner.threads"
	switch {
	case was == want:
		return nil
	case cleaner && want < 1:
		return bad("Log cleaner threads should be at least 1")
	case cleaner && want < was/2:
		return bad("Log cleaner threads cannot be reduced to less than half the current value %d", was)
	case cleaner && want > was*2:
		return bad("Log cleaner threads cannot be increased to more than double the current value %d", was)
	case want < 1:
		return bad("%s, value should be at least 1", what)
	case want < was/2:
		return bad("%s, value should be at least half the current value %d", what, was)
	case want > was*2:
		return bad("%s, value should not be greater than double the current value %d", what, was)
	}
	return nil
}

// validateTransition checks the rules that compare the configuration in effect with the next one.
func (c *Config) validateTransition(next *Config) error {
	bad := func(format string, args ...any) error {
		return protocol.Errorf(protocol.ErrInvalidRequest, format, args...)
	}
	for _, key := range threadKeys {
		if err := checkThreadPoolResize(key, c.int64Value(key), next.int64Value(key)); err != nil {
			return err
		}
	}
	// A value that Apache Kafka has stored must not block the changes of other keys.
	for _, name := range slices.Sorted(maps.Keys(next.perBroker)) {
		stored, isStored := c.perBroker[name]
		isChanged := !isStored || stored != next.perBroker[name]
		if k, listener, _ := lookupPrefixed(name); isChanged && k != nil && listener != "" && !isReloadedPerListener(k) {
			return bad("Cannot update these configs dynamically: %s", name)
		}
		if err := next.checkDynamicSecret(name); isChanged && err != nil {
			return bad("%s", err)
		}
	}
	for _, values := range []map[string]string{next.perBroker, next.clusterDefault} {
		for _, name := range slices.Sorted(maps.Keys(values)) {
			if k, listener, rest := lookupPrefixed(name); k != nil && listener != "" && rest == "num.network.threads" {
				v, _ := c.ListenerValue(listener, "", rest)
				was, _ := strconv.ParseInt(v, 10, 64)
				want, _ := strconv.ParseInt(values[name], 10, 64)
				if err := checkThreadPoolResize(rest, was, want); err != nil {
					return err
				}
			}
		}
	}
	if roll, ok := next.firstSetSynonymValue(topicSynonyms("segment.ms")); ok && roll < 1 {
		return bad("log.roll.ms must be greater than or equal to 1")
	}
	if jitter, ok := next.firstSetSynonymValue(topicSynonyms("segment.jitter.ms")); ok && jitter < 0 {
		return bad("log.roll.jitter.ms must be greater than or equal to 0")
	}
	if retention, ok := next.firstSetSynonymValue(topicSynonyms("retention.ms")); ok && retention == 0 {
		return bad("log.retention.ms must be unlimited (-1) or, greater than or equal to 1")
	}
	if low, high := next.int64Value("log.cleaner.min.compaction.lag.ms"), next.int64Value("log.cleaner.max.compaction.lag.ms"); low > high {
		return bad("conflict topic config setting log.cleaner.min.compaction.lag.ms (%d) > log.cleaner.max.compaction.lag.ms (%d)", low, high)
	}
	if next.int64Value("max.connections.per.ip") == 0 && next.text("max.connections.per.ip.overrides") == "" {
		return bad("max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides property is set.")
	}
	if next.int64Value("log.cleaner.dedupe.buffer.size")/max(next.int64Value("log.cleaner.threads"), 1) <= 1<<20 {
		return bad("log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.")
	}
	for _, e := range SplitCSV(next.text("max.connections.per.ip.overrides")) {
		if err := checkConnectionOverride(e); err != nil {
			return bad("Error parsing configuration property 'max.connections.per.ip.overrides': %s", err)
		}
	}
	// A conflict that exists already must not block the changes of other keys.
	if problem := next.tieringDefaultsProblem(); problem != "" && problem != c.tieringDefaultsProblem() {
		return bad("%s", problem)
	}
	for _, key := range fixedAtStart {
		static, _ := c.staticValue(key)
		want, _ := next.Value(key)
		// Accept a value that was stored earlier and is being ignored (c.unopened). Every alteration validates all stored
		// values, so rejecting it would block changes to all other keys of this broker.
		if stored, ok := c.unopened[key]; want != static && !(ok && want == stored) {
			return bad("%s cannot be altered while the broker runs: listeners are fixed at start", key)
		}
	}
	return nil
}
