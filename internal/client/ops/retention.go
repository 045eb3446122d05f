package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The settings of a topic that decide which records it keeps, beside [metadata.RemoteStorageKey].
const (
	cleanupPolicyKey   = "cleanup.policy"
	retentionMsKey     = "retention.ms"
	retentionBytesKey  = "retention.bytes"
	deleteRetentionKey = "delete.retention.ms"   // how long compaction keeps tombstones
	compactionLagKey   = "min.compaction.lag.ms" // how long compaction keeps replaced records
)

var retentionKeys = []string{cleanupPolicyKey, deleteRetentionKey, compactionLagKey, metadata.RemoteStorageKey, retentionBytesKey, retentionMsKey}

// IsRetentionKey reports whether a setting of a topic decides which records the topic keeps.
func IsRetentionKey(key string) bool { return slices.Contains(retentionKeys, key) }

// RetentionKeyOf returns the key of [IsRetentionKey] whose default a dynamic setting of brokers is, or "".
func RetentionKeyOf(brokerKey string) string {
	switch brokerKey {
	case "log.cleanup.policy", "log.retention.bytes", "log.retention.ms":
		return strings.TrimPrefix(brokerKey, "log.")
	case "log.cleaner.delete.retention.ms", "log.cleaner.min.compaction.lag.ms":
		return strings.TrimPrefix(brokerKey, "log.cleaner.")
	}
	return ""
}

// keepsLess reports whether the value next of a setting can keep fewer records than the value present. A limit that is
// no number counts as 0.
func keepsLess(key, next, present string) bool {
	switch key {
	case deleteRetentionKey, compactionLagKey:
		return CanLoseRecords(retentionMsKey, next, present)
	case metadata.RemoteStorageKey: // its end deletes the remote records (KIP-950)
		return metadata.IsTrue(present) && !metadata.IsTrue(next)
	}
	return CanLoseRecords(key, next, present)
}

// SettingCanLoseRecords reports whether a topic can lose records, now or later, when a setting gets the value next.
// effective returns the present value of a key of [IsRetentionKey].
func SettingCanLoseRecords(key, next string, effective func(key string) string) bool {
	isIgnored := (key == deleteRetentionKey || key == compactionLagKey) && !strings.Contains(effective(cleanupPolicyKey), "compact")
	return IsRetentionKey(key) && !isIgnored && keepsLess(key, next, effective(key))
}

// DefaultCanLoseRecords is [SettingCanLoseRecords] for a setting for all brokers. own has the topic's own settings.
func DefaultCanLoseRecords(brokerKey, next string, own map[string]string, effective func(key string) string) bool {
	key := RetentionKeyOf(brokerKey)
	_, overrides := own[key]
	return !overrides && SettingCanLoseRecords(key, next, effective)
}

// retentionChange has the effective values of a topic's retentionKeys before and after a change.
type retentionChange struct {
	topicID       [16]byte
	before, after map[string]string
	replacesFile  []string // the keys that get a dynamic value in the place of one from a broker's file, or of the built-in one
}

// newLimits are the rules by which a change removes records that the topic has kept so far.
type newLimits struct {
	maxAgeMs, maxBytes int64 // -1 if the change does not lower it
	endsTiering        bool
	compacts           bool // compaction begins, or removes records earlier
}

var noNewLimits = newLimits{maxAgeMs: -1, maxBytes: -1}

// limits fails if a limit that would apply is not known.
func (c retentionChange) limits() (limits newLimits, err error) {
	lowers := func(key string) bool { return keepsLess(key, c.after[key], c.before[key]) }
	begins := func(policy string) bool { return !strings.Contains(c.before[cleanupPolicyKey], policy) }
	limits = noNewLimits
	limits.endsTiering = lowers(metadata.RemoteStorageKey)
	if strings.Contains(c.after[cleanupPolicyKey], "compact") {
		limits.compacts = begins("compact") || lowers(deleteRetentionKey) || lowers(compactionLagKey)
	}
	if !strings.Contains(c.after[cleanupPolicyKey], "delete") {
		return limits, nil
	}
	for key, limit := range map[string]*int64{retentionMsKey: &limits.maxAgeMs, retentionBytesKey: &limits.maxBytes} {
		if !begins("delete") && !lowers(key) {
			continue
		}
		value, err := strconv.ParseInt(strings.TrimSpace(c.after[key]), 10, 64)
		if err != nil {
			return limits, fmt.Errorf("its new %s is not known", key)
		}
		*limit = max(-1, value)
	}
	return limits, nil
}

// firstKept returns the first offset of a log that the limits keep. firstYoung is the first offset that is not older than
// cutoffMs, or -1 without a limit of age. Brokers delete whole segments, so some earlier records may stay for a while.
func (n newLimits) firstKept(l LogFacts, firstYoung, cutoffMs int64) (int64, error) {
	first := l.Start
	if l.OldestMs < cutoffMs { // otherwise the offsets below firstYoung have no records, as after a compaction
		first = max(first, firstYoung)
	}
	if n.endsTiering {
		if l.LocalStart < 0 {
			return 0, errors.New("its first local offset is not known")
		}
		first = max(first, l.LocalStart)
	}
	if n.maxBytes < 0 || first >= l.End {
		return first, nil
	}
	rest := l.Describe(metadata.OffsetRange{From: first, To: l.End})
	if rest.Bytes < 0 {
		return 0, errors.New("its size is not known, which needs Describe on the cluster")
	}
	// The oldest offsets go until the rest fits.
	excess := float64(rest.Bytes - n.maxBytes)
	if rest.Remote > 0 && excess > 0 {
		count := min(rest.Remote, int64(math.Ceil(excess/max(1, l.RemoteBytesPerOffset))))
		first += count
		excess -= float64(count) * l.RemoteBytesPerOffset
	}
	if excess > 0 {
		first += int64(math.Ceil(excess / max(1, l.localBytesPerOffset())))
	}
	return min(first, l.End), nil
}

// RetentionLoss is what a change of settings does to the records that a cluster has now.
type RetentionLoss struct {
	Dropped []Dropped `json:"dropped,omitempty"`
	// Compacted has the offsets among which compaction can then remove records. Only their keys could say which.
	Compacted []Dropped `json:"compacted,omitempty"`

	topicIDs map[string][16]byte // of the topics that lose records; a confirmation does not hold for a later topic of the same name
}

// IsEmpty reports whether all records stay.
func (r RetentionLoss) IsEmpty() bool { return len(r.Dropped)+len(r.Compacted) == 0 }

// FindRetentionLoss returns the records that the edits would drop together. It sends no request if no edit can drop any.
// It sees only the topics that the user may describe, and needs DescribeConfigs on them. After an error, the edits may
// drop any record.
func FindRetentionLoss(ctx context.Context, client Client, edits []ConfigEdit, now time.Time) (RetentionLoss, error) {
	if !slices.ContainsFunc(edits, ConfigEdit.canLoseRecords) {
		return RetentionLoss{}, nil
	}
	changes, partitions, err := readRetentionChanges(ctx, client, edits)
	if err != nil {
		return RetentionLoss{}, err
	}
	partitions = slices.DeleteFunc(partitions, func(name protocol.TopicPartition) bool {
		limits, err := changes[name.Topic].limits()
		return err == nil && limits == noNewLimits
	})
	slices.SortFunc(partitions, compareTopicPartitions)

	// Empty partitions lose nothing, whatever is not known about them.
	starts, ends := ListOffsets(ctx, client, partitions, EarliestOffset), ListOffsets(ctx, client, partitions, LatestOffset)
	limits := map[protocol.TopicPartition]newLimits{}
	for _, name := range partitions {
		if err := cmp.Or(starts[name].Err, ends[name].Err); err != nil {
			return RetentionLoss{}, wrapError(err, "cannot list offsets of %s", name)
		}
		if starts[name].Offset == ends[name].Offset {
			continue
		}
		if limits[name], err = changes[name.Topic].limits(); err != nil {
			return RetentionLoss{}, wrapError(err, "cannot examine topic %s", name.Topic)
		}
	}
	firstYoung, err := findFirstYoung(ctx, client, limits, ends, now)
	if err != nil {
		return RetentionLoss{}, err
	}
	// Neither does a partition whose records are all young enough, if only their age counts.
	maps.DeleteFunc(limits, func(name protocol.TopicPartition, n newLimits) bool {
		n.maxAgeMs = -1
		return n == noNewLimits && firstYoung[name] <= starts[name].Offset
	})
	loss, err := describeLoss(ctx, client, limits, firstYoung, now)
	loss.topicIDs = map[string][16]byte{}
	for _, d := range slices.Concat(loss.Dropped, loss.Compacted) {
		loss.topicIDs[d.Topic] = changes[d.Topic].topicID
	}
	return loss, err
}

func (n newLimits) cutoffMs(now time.Time) int64 { return now.UnixMilli() - n.maxAgeMs }

// findFirstYoung returns the first offset that the limit of age keeps in each partition, or -1 if there is no such limit.
func findFirstYoung(ctx context.Context, client Client, limits map[protocol.TopicPartition]newLimits, ends ListedOffsets,
	now time.Time) (map[protocol.TopicPartition]int64, error) {
	first, byCutoff := map[protocol.TopicPartition]int64{}, map[int64][]protocol.TopicPartition{}
	for name, n := range limits {
		first[name] = -1
		if cutoffMs := n.cutoffMs(now); n.maxAgeMs >= 0 && cutoffMs > 0 {
			byCutoff[cutoffMs] = append(byCutoff[cutoffMs], name)
		}
	}
	for cutoffMs, partitions := range byCutoff {
		for name, young := range ListOffsets(ctx, client, partitions, cutoffMs) {
			if young.Err != nil {
				return nil, wrapError(young.Err, "cannot list offsets of %s", name)
			}
			first[name] = young.Offset
			if young.Offset < 0 {
				first[name] = ends[name].Offset
			}
		}
	}
	return first, nil
}

func describeLoss(ctx context.Context, client Client, limits map[protocol.TopicPartition]newLimits, firstYoung map[protocol.TopicPartition]int64,
	now time.Time) (loss RetentionLoss, _ error) {
	if len(limits) == 0 {
		return loss, nil
	}
	partitions := SortedPartitions(limits)
	logs, err := ReadLogFacts(ctx, client, partitions)
	if err != nil {
		return loss, err
	}
	for _, name := range partitions {
		l, n := logs[name], limits[name]
		first, err := n.firstKept(l, firstYoung[name], n.cutoffMs(now))
		if err != nil {
			return RetentionLoss{}, wrapError(err, "cannot examine %s", name)
		}
		loss.Dropped = append(loss.Dropped, l.Drop(metadata.OffsetRange{From: first, To: NoEnd})...)
		if n.compacts && first < l.End {
			loss.Compacted = append(loss.Compacted, l.Describe(metadata.OffsetRange{From: first, To: l.End}))
		}
	}
	return loss, nil
}
