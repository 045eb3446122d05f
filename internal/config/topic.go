package config

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// topicValue returns the effective value of a topic key: the topic's own, else that of the first broker synonym that is
// set, else the default. ok is false only for unknown keys.
func (c *Config) topicValue(overrides map[string]string, name string) (value string, ok bool) {
	if v, ok := overrides[name]; ok {
		if k := Lookup(ScopeTopic, name); k != nil && k.Check(v) == nil {
			return javaTrim(v), true
		}
	}
	return c.TopicDefault(name)
}

// TopicDefault returns the value of a topic key if the topic does not set it.
func (c *Config) TopicDefault(name string) (value string, ok bool) {
	k := Lookup(ScopeTopic, name)
	if k == nil {
		return "", false
	}
	for _, s := range topicSynonyms(name) {
		v, ok := c.Value(s.name)
		if !ok {
			continue
		}
		if s.factor == 1 {
			return v, true
		}
		return strconv.FormatInt(s.convert(c.int64Value(s.name)), 10), true
	}
	return k.Default, !k.NoDefault
}

// Topic returns the settings of a topic's logs: the topic's overrides, and otherwise the broker's values. Invalid overrides,
// which another program may have stored, are ignored. All topics without overrides share one result. The caller must call
// Topic again when the settings of the topic or the broker change.
func (c *Config) Topic(overrides map[string]string) *log.Config {
	if len(overrides) == 0 {
		return c.topicDefault
	}
	return c.topicLogConfig(overrides)
}

func (c *Config) topicLogConfig(overrides map[string]string) *log.Config {
	t := topicView{c, overrides}
	policy := t.list("cleanup.policy")
	cfg := &log.Config{
		SegmentSize:               t.int64Value("segment.bytes"),
		SegmentAge:                t.durationValue("segment.ms"),
		SegmentJitter:             t.durationValue("segment.jitter.ms"),
		MaxIndexSize:              t.int64Value("segment.index.bytes"),
		IndexInterval:             t.int64Value("index.interval.bytes"),
		FlushMessages:             t.int64Value("flush.messages"),
		FlushInterval:             t.durationValue("flush.ms"),
		Durable:                   c.TopicDurability(overrides),
		FileDeleteDelay:           t.durationValue("file.delete.delay.ms"),
		Delete:                    slices.Contains(policy, "delete"),
		Compact:                   slices.Contains(policy, "compact"),
		RetentionAge:              t.durationOrUnlimited("retention.ms"),
		RetentionSize:             t.int64Value("retention.bytes"),
		DeleteRetention:           t.durationValue("delete.retention.ms"),
		MinCompactLag:             t.durationValue("min.compaction.lag.ms"),
		MaxCompactLag:             t.durationValue("max.compaction.lag.ms"),
		MinDirtyRatio:             t.floatValue("min.cleanable.dirty.ratio"),
		MaxMessageSize:            int(t.int64Value("max.message.bytes")),
		MaxDecompressedRecordSize: int(t.int64Value("max.decompressed.message.bytes")),
		TimestampType:             protocol.CreateTime,
		TimestampBeforeMax:        t.timestampMax("before"),
		TimestampAfterMax:         t.timestampMax("after"),
		CompressionLevel:          log.CompressionLevelDefault,
	}
	if internal, ok := overrides["internal.segment.bytes"]; ok {
		if n, err := strconv.ParseInt(javaTrim(internal), 10, 32); err == nil && n > 0 {
			cfg.SegmentSize = n
		}
	}
	if cfg.Compact {
		cfg.SegmentSize = min(cfg.SegmentSize, log.MaxCompactedSegmentSize)
	}
	if t.text("message.timestamp.type") == "LogAppendTime" {
		cfg.TimestampType = protocol.LogAppendTime
	}
	t.compression(cfg)
	t.tiering(cfg)
	return cfg
}

// The log does not need the following settings of a topic, so log.Config does not have them.

// TopicMinInsyncReplicas returns min.insync.replicas for a topic with the given overrides.
func (c *Config) TopicMinInsyncReplicas(overrides map[string]string) int {
	return int(topicView{c, overrides}.int64Value("min.insync.replicas"))
}

// StaticMinInsyncReplicas returns min.insync.replicas without the dynamic settings. It is constant while the broker runs.
func (c *Config) StaticMinInsyncReplicas() int {
	value, _ := c.staticValue("min.insync.replicas")
	n, _ := strconv.Atoi(javaTrim(value)) // Load has checked it
	return n
}

// ReplicaDefaults returns what the configuration chooses for new topics, without the dynamic settings.
func (c *Config) ReplicaDefaults() metadata.ReplicaDefaults {
	static := *c
	static.perBroker, static.clusterDefault = nil, nil
	d := metadata.ReplicaDefaults{HasMinISR: static.IsChosen("min.insync.replicas")}
	if static.IsChosen("default.replication.factor") {
		d.Factor = c.broker.Topics.DefaultReplicationFactor
	}
	return d
}

// TopicDurability is barnabas.durable of a topic.
func (c *Config) TopicDurability(overrides map[string]string) log.Durability {
	return durabilities[topicView{c, overrides}.text("barnabas.durable")]
}

// TopicDownConversion is message.downconversion.enable of a topic.
func (c *Config) TopicDownConversion(overrides map[string]string) bool {
	return topicView{c, overrides}.boolValue("message.downconversion.enable")
}

// TopicAuditsAccess is barnabas.audit.access of a topic.
func (c *Config) TopicAuditsAccess(overrides map[string]string) bool {
	const key = metadata.AuditAccessKey
	return overrides[key] != "" && topicView{c, overrides}.boolValue(key)
}

// TopicSchemaValidation is confluent.key.schema.validation and confluent.value.schema.validation of a topic.
func (c *Config) TopicSchemaValidation(overrides map[string]string) (keys, values bool) {
	t := topicView{c, overrides}
	return t.boolValue("confluent.key.schema.validation"), t.boolValue("confluent.value.schema.validation")
}

// durabilities are the values of barnabas.durable.
var durabilities = map[string]log.Durability{"off": log.DurableOff, "auto": log.DurableAuto, "on": log.DurableOn}

type topicView struct {
	c         *Config
	overrides map[string]string
}

func (t topicView) parsedValue(name string) any {
	if v, ok := t.overrides[name]; ok {
		if p, err := Lookup(ScopeTopic, name).parse(v); err == nil {
			return p
		}
	}
	return t.c.topicParsed[name]
}

// parseDefaults parses the values that topics and groups take from this broker, so that they are not parsed again for each
// topic or group.
func (c *Config) parseDefaults() {
	c.groupDefault = c.groupSettings(nil)
	c.topicParsed = make(map[string]any, len(Keys(ScopeTopic)))
	for _, k := range Keys(ScopeTopic) {
		v, ok := c.TopicDefault(k.Name)
		if !ok {
			continue
		}
		p, err := k.parse(v)
		if err != nil {
			// A broker's value may be outside of the topic key's range (log.retention.ms=-5);
			// it is used as it is, as Apache does.
			p, _ = (&Key{Name: k.Name, Type: k.Type}).parse(v)
		}
		c.topicParsed[k.Name] = p
	}
	c.topicDefault = c.topicLogConfig(nil)
}

func (t topicView) int64Value(name string) int64 { n, _ := t.parsedValue(name).(int64); return n }

func (t topicView) boolValue(name string) bool { b, _ := t.parsedValue(name).(bool); return b }

func (t topicView) floatValue(name string) float64 { f, _ := t.parsedValue(name).(float64); return f }

func (t topicView) text(name string) string { s, _ := t.parsedValue(name).(string); return s }

func (t topicView) list(name string) []string { l, _ := t.parsedValue(name).([]string); return l }

func (t topicView) durationValue(name string) time.Duration {
	return durationOf(t.int64Value(name), time.Millisecond)
}

// durationOrUnlimited is like the method durationValue, but returns -1 for any negative number.
func (t topicView) durationOrUnlimited(name string) time.Duration {
	if t.int64Value(name) < 0 {
		return -1
	}
	return t.durationValue(name)
}

// timestampMax returns message.timestamp.<side>.max.ms. The deprecated message.timestamp.difference.max.ms replaces it if
// the deprecated key is set and the newer key still has a default value (that of Barnabas or that of Kafka 3.9).
func (t topicView) timestampMax(side string) time.Duration {
	name := "message.timestamp." + side + ".max.ms"
	n := t.int64Value(name)
	atDefault := n == math.MaxInt64 || strconv.FormatInt(n, 10) == Lookup(ScopeTopic, name).Default
	if difference := t.int64Value("message.timestamp.difference.max.ms"); atDefault && difference != math.MaxInt64 {
		n = difference
	}
	return durationOf(n, time.Millisecond)
}

func (t topicView) compression(cfg *log.Config) {
	level := func(name string) int { return int(t.int64Value("compression." + name + ".level")) }
	switch name := strings.ToLower(t.text("compression.type")); name {
	case "producer":
		cfg.ProducerCodec = true
	case "gzip":
		cfg.Compression = protocol.CodecGzip
		if n := level(name); n != -1 {
			cfg.CompressionLevel = n
		}
	case "snappy":
		cfg.Compression = protocol.CodecSnappy
	case "lz4":
		cfg.Compression, cfg.CompressionLevel = protocol.CodecLZ4, level(name)
	case "zstd":
		cfg.Compression, cfg.CompressionLevel = protocol.CodecZstd, level(name)
	default:
		cfg.Compression = protocol.CodecNone
	}
}
