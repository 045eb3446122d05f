package segment

import (
	"math"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Config holds the effective settings of one topic's logs. Topic settings override broker settings, which override the
// defaults. A Config is immutable: to change a setting, pass a new one to [replica.Log.SetConfig]. The logs of all topics without
// overrides share one Config.
//
// Where Kafka allows a duration or size to be unlimited, that is represented by -1 or by the type's largest value.
type Config struct {
	SegmentSize   int64         // segment.bytes
	SegmentAge    time.Duration // segment.ms
	SegmentJitter time.Duration // segment.jitter.ms
	MaxIndexSize  int64         // segment.index.bytes
	IndexInterval int64         // index.interval.bytes: bytes between two index entries

	FlushMessages   int64         // flush.messages: records between two forced flushes
	FlushInterval   time.Duration // flush.ms
	Durable         Durability    // barnabas.durable
	FileDeleteDelay time.Duration // file.delete.delay.ms

	Delete          bool          // cleanup.policy has delete
	Compact         bool          // cleanup.policy has compact
	RetentionAge    time.Duration // retention.ms; -1 keeps for ever
	RetentionSize   int64         // retention.bytes; -1 keeps all
	DeleteRetention time.Duration // delete.retention.ms: life of tombstones in compacted logs
	MinCompactLag   time.Duration // min.compaction.lag.ms
	MaxCompactLag   time.Duration // max.compaction.lag.ms
	MinDirtyRatio   float64       // min.cleanable.dirty.ratio

	MaxMessageSize            int                    // max.message.bytes: the largest batch
	MaxDecompressedRecordSize int                    // max.decompressed.message.bytes: the largest record of a compressed batch; 0 is no limit
	Compression               protocol.Codec         // compression.type, unless ProducerCodec is set
	ProducerCodec             bool                   // compression.type=producer: keep the producer's codec
	CompressionLevel          int                    // compression.<codec>.level of Compression
	TimestampType             protocol.TimestampType // message.timestamp.type
	TimestampBeforeMax        time.Duration          // message.timestamp.before.max.ms
	TimestampAfterMax         time.Duration          // message.timestamp.after.max.ms

	RemoteStorage      bool          // remote.storage.enable, even if this broker has no object store
	RemoteCopyDisabled bool          // remote.log.copy.disable: remote records stay readable, and no more are copied
	BackupDisabled     bool          // barnabas.remote.backup is false: a compacted topic is not backed up to the object store
	LocalRetentionAge  time.Duration // local.retention.ms, or retention.ms if that is -2 or RemoteCopyDisabled is set; -1 is no limit
	LocalRetentionSize int64         // local.retention.bytes, or retention.bytes in the same cases; -1 is no limit
	// These two settings delay uploads to the object store. Records may be uploaded once they are older than RemoteCopyLag, or once
	// RemoteCopyLagSize bytes follow them in the log. One of the two conditions is enough, so 0 in either field means no delay.
	//
	// The value -1 of a setting means "the same as the local retention", and the field then holds LocalRetentionAge or LocalRetentionSize.
	// So a field is -1 only if that retention is unlimited, and its condition is then never met.
	RemoteCopyLag     time.Duration // remote.copy.lag.ms
	RemoteCopyLagSize int64         // remote.copy.lag.bytes

	Cipher     *keys.Cipher // encrypts new batches and decrypts stored ones; nil unless the topic is encrypted
	SealedOnly bool         // the topic has been encrypted since its creation, so an unencrypted batch is a forgery
	LacksKey   bool         // the topic must be encrypted and has no Cipher yet, so a leader appends no records

	Mirror bool // the batches are copied from another cluster, and keep that cluster's leader epochs
}

// Forever is a duration that never passes: Kafka's 9223372036854775807 ms.
const Forever = time.Duration(math.MaxInt64)

// DefaultConfig returns Kafka 3.9's defaults of all topic settings.
func DefaultConfig() *Config {
	return &Config{
		SegmentSize:               1 << 30,
		SegmentAge:                7 * 24 * time.Hour,
		MaxIndexSize:              10 << 20,
		IndexInterval:             4096,
		FlushMessages:             math.MaxInt64,
		FlushInterval:             Forever,
		FileDeleteDelay:           time.Minute,
		Delete:                    true,
		RetentionAge:              7 * 24 * time.Hour,
		RetentionSize:             -1,
		LocalRetentionAge:         7 * 24 * time.Hour,
		LocalRetentionSize:        -1,
		RemoteCopyLagSize:         -1,
		DeleteRetention:           24 * time.Hour,
		MaxCompactLag:             Forever,
		MinDirtyRatio:             0.5,
		MaxMessageSize:            1<<20 + protocol.BatchLogOverhead,
		MaxDecompressedRecordSize: protocol.MaxDecompressedRecordBytes,
		ProducerCodec:             true,
		CompressionLevel:          CompressionLevelDefault,
		TimestampBeforeMax:        Forever,
		TimestampAfterMax:         Forever,
	}
}

// CompressionLevelDefault selects the codec's own default level.
const CompressionLevelDefault = math.MinInt32

// RollAge returns the age at which a segment is rolled. Only segments that are no longer appended to can be compacted,
// so max.compaction.lag.ms bounds the age too.
func (c *Config) RollAge() time.Duration {
	if c.Compact && c.MaxCompactLag > 0 {
		return min(c.SegmentAge, c.MaxCompactLag)
	}
	return c.SegmentAge
}

// Durability is the value of the setting barnabas.durable, which decides whether records must be synced to disk before
// they are acknowledged. Package replication enforces it, because a log knows nothing about other replicas.
type Durability uint8

// The values of barnabas.durable.
const (
	DurableOff  Durability = iota // sync only as flush.messages requires
	DurableAuto                   // sync while no other replica is in the ISR
	DurableOn                     // always sync, on every replica
)
