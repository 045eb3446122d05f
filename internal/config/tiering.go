package config

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The keys that turn tiered storage on.
const (
	RemoteURLKey    = "barnabas.remote.storage.url"
	RemoteSystemKey = "remote.log.storage.system.enable" // follows RemoteURLKey
	RemoteTopicKey  = "remote.storage.enable"
)

const (
	remoteEndpointKey  = "barnabas.remote.storage.endpoint"
	remotePathStyleKey = "barnabas.remote.storage.path.style"
	remoteNewTopicsKey = "barnabas.remote.storage.new.topics"
	sameAsTotal        = -2 // in local.retention.*
	defaultCopyThreads = 10
)

// Tiering has the settings of tiered storage. [Broker] embeds it.
type Tiering struct {
	RemoteStorageURL      string `key:"barnabas.remote.storage.url"` // empty: no tiered storage
	RemoteEndpoint        string `key:"barnabas.remote.storage.endpoint"`
	RemoteRegion          string `key:"barnabas.remote.storage.region"`
	RemoteCAFile          string `key:"barnabas.remote.storage.ca.file"`
	RemoteCredentialsFile string `key:"barnabas.remote.storage.credentials.file"`
	RemoteEncryption      string `key:"barnabas.remote.storage.sse"`
	RemoteKMSKeyID        string `key:"barnabas.remote.storage.sse.kms.key.id"`
	RemoteStorageClass    string `key:"barnabas.remote.storage.class"`
	RemoteNewTopics       bool   `key:"barnabas.remote.storage.new.topics"`
	RemotePathStyle       *bool  // barnabas.remote.storage.path.style; nil: not set

	RemoteCopyInterval       time.Duration `key:"barnabas.remote.storage.copy.interval.ms"`
	RemoteCheckpointInterval time.Duration `key:"barnabas.remote.storage.checkpoint.interval.ms"`
	RemoteSnapshotInterval   time.Duration `key:"barnabas.remote.storage.snapshot.interval.ms"`
	RemoteVerifyDelay        time.Duration `key:"barnabas.remote.storage.verify.delay.ms"`
	RemoteCheckInterval      time.Duration `key:"barnabas.remote.storage.check.interval.ms"`
	RemoteDeleteDelay        time.Duration `key:"barnabas.remote.storage.delete.delay.ms"`
	RemoteDeleteOlder        bool          `key:"barnabas.remote.storage.delete.older.generations"`
	RemoteCacheBytes         int64         `key:"barnabas.remote.storage.cache.bytes"`

	RemoteTaskInterval       time.Duration `key:"remote.log.manager.task.interval.ms"`
	RemoteCopyRate           int64         `key:"remote.log.manager.copy.max.bytes.per.second"`  // dynamic
	RemoteFetchRate          int64         `key:"remote.log.manager.fetch.max.bytes.per.second"` // dynamic
	RemoteCopyThreads        int           `key:"remote.log.manager.copier.thread.pool.size"`    // at least 1
	RemoteReaderThreads      int           `key:"remote.log.reader.threads"`
	RemoteFetchMaxWait       time.Duration `key:"remote.fetch.max.wait.ms"`               // dynamic
	RemoteListOffsetsTimeout time.Duration `key:"remote.list.offsets.request.timeout.ms"` // dynamic
}

// completeTiering sets the fields that a tag cannot.
func (c *Config) completeTiering(t *Tiering) {
	if t.RemoteCopyThreads < 0 {
		t.RemoteCopyThreads = defaultCopyThreads
	}
	if c.IsSet(remotePathStyleKey) {
		t.RemotePathStyle = new(c.boolValue(remotePathStyleKey))
	}
}

// checkTiering checks that the keys agree on whether there is a store. Package objectstore checks the store's own settings.
func (l *loader) checkTiering() {
	switch hasStore, isEnabled := l.c.text(RemoteURLKey) != "", l.c.boolValue(RemoteSystemKey); {
	case l.c.boolValue(remoteNewTopicsKey) && !hasStore:
		l.failKey(remoteNewTopicsKey, "needs %s", RemoteURLKey)
	case isEnabled && !hasStore:
		l.failKey(RemoteSystemKey, "needs %s, which takes the place of Apache Kafka's plugins; see docs/reference/object-stores.md", RemoteURLKey)
	case hasStore && !isEnabled:
		l.failKey(RemoteSystemKey, "%s turns tiered storage on: remove one of the two keys", RemoteURLKey)
	}
}

func (c *Config) reportStoreWeaknesses(add func(local bool, key, format string, args ...any)) {
	if u, err := url.Parse(c.broker.RemoteEndpoint); err == nil && u.Scheme == "http" && c.broker.RemoteStorageURL != "" {
		add(isLoopback(u.Hostname()), remoteEndpointKey, "the object store is reached without TLS: its traffic can be read and changed in transit")
	}
}

// tiering fills the settings of tiered storage. RemoteStorage does not depend on this broker's store: a broker that lacks
// the URL must still know that a topic has remote records.
func (t topicView) tiering(cfg *log.Config) {
	cfg.RemoteStorage, cfg.RemoteCopyDisabled = t.boolValue(RemoteTopicKey), t.boolValue("remote.log.copy.disable")
	cfg.BackupDisabled = !t.boolValue("barnabas.remote.backup")
	cfg.Compact = cfg.Compact && !cfg.RemoteStorage // the broker's default can change after the topic was checked
	age := func(ms int64) time.Duration { return max(durationOf(ms, time.Millisecond), -1) }
	cfg.LocalRetentionAge, cfg.LocalRetentionSize = age(t.localRetention("ms")), t.localRetention("bytes")
	cfg.RemoteCopyLag, cfg.RemoteCopyLagSize = age(t.copyLag("ms")), t.copyLag("bytes")
}

// localRetention returns the effective local.retention.<unit>, or -1 for no limit.
func (t topicView) localRetention(unit string) int64 {
	if local := t.int64Value("local.retention." + unit); local != sameAsTotal && !t.boolValue("remote.log.copy.disable") {
		return local
	}
	return max(t.int64Value("retention."+unit), -1)
}

func (t topicView) copyLag(unit string) int64 {
	if lag := t.int64Value("remote.copy.lag." + unit); lag != -1 {
		return lag
	}
	return t.localRetention(unit)
}

// validateTiering checks the settings of a tiered topic, in Apache's order and with its messages.
func (t topicView) validateTiering() error {
	if !t.boolValue(RemoteTopicKey) {
		return nil
	}
	problem := cmp.Or(t.localRetentionProblem("", "bytes"), t.localRetentionProblem("", "ms"),
		t.copyLagProblem("", "bytes"), t.copyLagProblem("", "ms"), t.readOnlyProblem("bytes"), t.readOnlyProblem("ms"))
	switch {
	case t.c.broker.RemoteStorageURL == "":
		problem = "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage."
	case slices.Contains(t.list("cleanup.policy"), "compact"):
		problem = "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list."
	case problem == "":
		return nil
	}
	return protocol.Errorf(protocol.ErrInvalidConfig, "%s", problem)
}

// localRetentionProblem returns "" unless the local retention is above the total. The message names the keys with prefix.
func (t topicView) localRetentionProblem(prefix, unit string) string {
	localKey, totalKey := "local.retention."+unit, "retention."+unit
	switch local, total := t.int64Value(localKey), t.int64Value(totalKey); {
	case total < 0:
	case local == -1:
		return fmt.Sprintf("Invalid value -1 for configuration %s: Value must not be -1 as %s value is set as %d.", prefix+localKey, prefix+totalKey, total)
	case local > total:
		return fmt.Sprintf("Invalid value %d for configuration %s: Value must not be more than %s property value: %d", local, prefix+localKey, prefix+totalKey, total)
	}
	return ""
}

func (t topicView) copyLagProblem(prefix, unit string) string {
	if lag, local := t.copyLag(unit), t.localRetention(unit); local >= 0 && lag > local {
		return fmt.Sprintf("Invalid value %d for configuration %s: Value must not exceed %s (effective value: %d)",
			lag, prefix+"remote.copy.lag."+unit, prefix+"local.retention."+unit, local)
	}
	return ""
}

func (t topicView) readOnlyProblem(unit string) string {
	if local := t.int64Value("local.retention." + unit); !t.boolValue("remote.log.copy.disable") ||
		local == sameAsTotal || local == t.int64Value("retention."+unit) {
		return ""
	}
	return fmt.Sprintf("When `remote.log.copy.disable` is set to true, the `local.retention.%s` and `retention.%[1]s` must be set to the identical value "+
		"because there will be no more logs copied to the remote storage.", unit)
}

// tieringDefaultsProblem checks the broker's defaults for topics. It returns "" if they agree with each other.
func (c *Config) tieringDefaultsProblem() string {
	parsed := *c
	parsed.parseDefaults()
	t := topicView{c: &parsed}
	return cmp.Or(t.localRetentionProblem("log.", "ms"), t.localRetentionProblem("log.", "bytes"),
		t.copyLagProblem("log.", "ms"), t.copyLagProblem("log.", "bytes"))
}

// validateTieringChange checks the rules that need the name of a topic or its present settings.
func (c *Config) validateTieringChange(topic string, values, old map[string]string) error {
	switch {
	case IsTiered(values) && (metadata.IsInternal(topic) || topic == metadata.SchemasTopic):
		return protocol.Errorf(protocol.ErrInvalidConfig, "The internal topic %s cannot be configured with remote log storage.", topic)
	case IsTiered(old) && !IsTiered(values) && !(topicView{c, values}).boolValue("remote.log.delete.on.disable"):
		return protocol.Errorf(protocol.ErrInvalidConfig, "It is invalid to disable remote storage without deleting remote data. "+
			"If you want to keep the remote data and turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. "+
			"If you want to disable remote storage and delete all remote data, please set `remote.storage.enable=false,remote.log.delete.on.disable=true`.")
	}
	return nil
}

// WithTieringDefault returns the settings of a topic that a client creates, after barnabas.remote.storage.new.topics. The topic gets
// the key as its own, so a later change of the broker's setting deletes nothing.
func (c *Config) WithTieringDefault(t metadata.NewTopic) metadata.NewTopic {
	if !c.broker.RemoteNewTopics || metadata.IsInternal(t.Name) || t.Name == metadata.SchemasTopic {
		return t
	}
	overrides := map[string]string{}
	for _, entry := range t.Configs {
		if entry.Name == RemoteTopicKey {
			return t
		}
		if entry.Value != nil {
			overrides[entry.Name] = *entry.Value
		}
	}
	view := topicView{c, overrides}
	if slices.Contains(view.list("cleanup.policy"), "compact") {
		return t
	}
	t.Configs = append(slices.Clip(t.Configs), metadata.ConfigEntry{Name: RemoteTopicKey, Value: new("true")})
	// A tiered topic is rejected if its retention is below the broker's local retention. This client has asked for no tiering.
	for _, unit := range []string{"ms", "bytes"} {
		key := "local.retention." + unit
		if _, isSet := overrides[key]; !isSet && view.localRetentionProblem("", unit) != "" {
			t.Configs = append(t.Configs, metadata.ConfigEntry{Name: key, Value: new(fmt.Sprint(sameAsTotal))})
		}
	}
	return t
}

// IsTiered reports whether a topic with these overrides has remote.storage.enable. No broker key gives it a default.
func IsTiered(overrides map[string]string) bool {
	return strings.EqualFold(javaTrim(overrides[RemoteTopicKey]), "true")
}
