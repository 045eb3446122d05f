package drift

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	perBroker   = kmsg.ConfigSourceDynamicBrokerConfig
	clusterWide = kmsg.ConfigSourceDynamicDefaultBrokerConfig
)

// Floor is the least that a broker keeps, whatever its own settings say. The largest value of a field means unlimited. The
// zero value adds nothing to the broker's settings.
type Floor struct {
	Age           time.Duration // retention.ms
	Bytes         int64         // retention.bytes
	Tombstones    time.Duration // delete.retention.ms
	CompactionLag time.Duration // min.compaction.lag.ms
	Offsets       time.Duration // offsets.retention.minutes
	NoDelete      bool          // the cleanup.policy of another broker lacks delete
	NoCompact     bool          // the cleanup.policy of another broker lacks compact
}

// KeepAll returns the floor under which nothing is deleted or compacted.
func KeepAll() Floor {
	return Floor{Age: log.Forever, Bytes: math.MaxInt64, Tombstones: log.Forever,
		CompactionLag: log.Forever, Offsets: log.Forever, NoDelete: true, NoCompact: true}
}

// unreachablePeerPlaceholder stands for a broker that has not responded yet. It may keep everything.
func unreachablePeerPlaceholder() Settings {
	forever := Value{Text: "-1"}
	return Settings{keyAge: forever, keyBytes: forever, keyTombstones: forever, keyCompactionLag: forever, keyOffsets: forever, keyPolicy: {}}
}

// raise lifts the floor to the retention of one broker.
func (f *Floor) raise(s Settings) {
	f.Age = max(f.Age, time.Duration(s.scaledLimit(keyAge, int64(time.Millisecond))))
	f.Bytes = max(f.Bytes, s.scaledLimit(keyBytes, 1))
	f.Tombstones = max(f.Tombstones, time.Duration(s.scaledLimit(keyTombstones, int64(time.Millisecond))))
	f.CompactionLag = max(f.CompactionLag, time.Duration(s.scaledLimit(keyCompactionLag, int64(time.Millisecond))))
	f.Offsets = max(f.Offsets, time.Duration(s.scaledLimit(keyOffsets, int64(time.Minute))))
	if policy, ok := s[keyPolicy]; ok {
		f.NoDelete = f.NoDelete || !strings.Contains(policy.Text, "delete")
		f.NoCompact = f.NoCompact || !strings.Contains(policy.Text, "compact")
	}
}

// scaledLimit returns the number of a key times unit: math.MaxInt64 if it is unlimited, and 0 if the broker lacks the key.
func (s Settings) scaledLimit(key string, unit int64) int64 {
	n, _ := strconv.ParseInt(s[key].Text, 10, 64)
	if n < 0 || n > math.MaxInt64/unit {
		return math.MaxInt64
	}
	return n * unit
}

// Apply returns the settings of a topic's logs, raised to the floor; c itself if nothing is raised. overrides are the
// topic's own settings. They are the same on every broker, so they are not raised.
//
// The policy is not changed, because it also decides which records and requests are accepted. Its effect is suspended by
// an unlimited retention or compaction lag instead.
func (f Floor) Apply(c *log.Config, overrides map[string]string) *log.Config {
	inherits := func(key string) bool {
		v, set := overrides[key]
		return !set || config.Lookup(config.ScopeTopic, key).Check(v) != nil
	}
	raised := *c
	if c.Delete && c.RetentionAge >= 0 && inherits("retention.ms") {
		raised.RetentionAge = max(c.RetentionAge, f.Age)
	}
	if c.Delete && c.RetentionSize >= 0 && inherits("retention.bytes") {
		raised.RetentionSize = max(c.RetentionSize, f.Bytes)
	}
	if c.Delete && f.NoDelete && inherits("cleanup.policy") {
		raised.RetentionAge, raised.RetentionSize = -1, -1
	}
	if c.Compact && inherits("delete.retention.ms") {
		raised.DeleteRetention = max(c.DeleteRetention, f.Tombstones)
	}
	if c.Compact && inherits("min.compaction.lag.ms") {
		raised.MinCompactLag = max(c.MinCompactLag, f.CompactionLag)
	}
	if c.Compact && f.NoCompact && inherits("cleanup.policy") {
		raised.MinCompactLag = log.Forever
	}
	// Compaction writes the time at which a tombstone expires into its batch. An unlimited time would stay there for good,
	// so compaction waits instead.
	if raised.DeleteRetention == log.Forever && c.DeleteRetention != log.Forever {
		raised.MinCompactLag = log.Forever
	}
	if raised == *c {
		return c
	}
	return &raised
}
