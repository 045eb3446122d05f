package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// Records keep their timestamps, so the target's retention judges them as soon as they are written. This file gives a new topic the
// retention that it had in the source, and finds out before the first write whether the target would still delete records.

const (
	cleanupPolicy  = "cleanup.policy"
	retentionMs    = "retention.ms"
	retentionBytes = "retention.bytes"
)

// policyOfKey has the settings that decide which records a topic keeps, with the cleanup policy under which each has an effect.
var policyOfKey = map[string]string{cleanupPolicy: "", retentionMs: "delete", retentionBytes: "delete",
	"delete.retention.ms": "compact", "min.compaction.lag.ms": "compact"}

// Forever is the [RetentionOptions.MinMs] that lifts the limits of both age and size.
const Forever = -1

// RetentionOptions say what a plan does about records that the target would delete at once, or whose timestamps it would replace.
// With the zero value there is no plan then.
type RetentionOptions struct {
	MinMs      int64 // a new topic with records gets at least this retention.ms; 0 for none, or Forever
	AcceptLoss bool  // only warn
}

// inheritedRetention returns the retention settings that a topic has from its brokers. own has the topic's own settings.
func inheritedRetention(configs []kadm.Config, own map[string]string) map[string]string {
	inherited := map[string]string{}
	for _, c := range configs {
		_, isOwn := own[c.Key]
		if _, isRetention := policyOfKey[c.Key]; isRetention && !isOwn && c.Value != nil {
			inherited[c.Key] = *c.Value
		}
	}
	policy := cmp.Or(own[cleanupPolicy], inherited[cleanupPolicy])
	maps.DeleteFunc(inherited, func(key, _ string) bool { return !strings.Contains(policy, policyOfKey[key]) })
	return inherited
}

// retentionForNewTopic returns the settings that a new topic needs beside its own from the source. inTarget has the settings that it
// would have without them. A topic goes on following the target's default where that equals the source's.
func retentionForNewTopic(inherited, inTarget map[string]string, minMs int64) map[string]string {
	added := map[string]string{}
	for key, value := range inherited {
		if inTarget[key] != value {
			added[key] = value
		}
	}
	effective := func(key string) string { return cmp.Or(added[key], inTarget[key]) }
	if minMs == 0 || !strings.Contains(cmp.Or(effective(cleanupPolicy), "delete"), "delete") {
		return added
	}
	if present, err := strconv.ParseInt(effective(retentionMs), 10, 64); err != nil || (present >= 0 && (minMs == Forever || present < minMs)) {
		added[retentionMs] = strconv.FormatInt(minMs, 10)
	}
	if minMs == Forever && effective(retentionBytes) != "-1" {
		added[retentionBytes] = "-1"
	}
	return added
}

// planNewTopic sets t.retention and completes t.settings for a topic that the target lacks, after Cluster.previewTopics. It returns an
// error if the target would not create the topic. The plan is to set the given defaults for all brokers first.
func (t *transfer) planNewTopic(ctx context.Context, target *Cluster, defaults map[string]string, minMs int64) error {
	err := t.rejection
	if rejection, ok := errors.AsType[*ops.Error](err); ok && errors.Is(err, kerr.InvalidReplicationFactor) {
		return &Error{What: rejection.Op, Why: rejection.Reason, Err: rejection.Err,
			Advice: "--replication-factor N gives new topics fewer replicas; `barnabas cluster brokers` shows how many brokers there are."}
	}
	if err != nil {
		return err
	}
	applyDefaults(t.settings, t.Settings, defaults)
	if t.summary.records == 0 {
		minMs = 0
	}
	if t.retention = retentionForNewTopic(t.Inherited, t.settings, minMs); len(t.retention) == 0 {
		return nil
	}
	maps.Copy(t.settings, t.retention)
	return target.createTopics(ctx, true, t.asNewTopic(t.retention))[t.Name] // a tenant's rules, for example, can limit the retention
}

// applyDefaults changes the settings in force for a topic as new defaults for all brokers will. own has the topic's own settings.
func applyDefaults(settings, own, defaults map[string]string) {
	for brokerKey, value := range defaults {
		key := ops.RetentionKeyOf(brokerKey)
		if brokerKey == "log."+timestampType {
			key = timestampType
		}
		if _, isOwn := own[key]; key != "" && !isOwn {
			settings[key] = value
		}
	}
}

// limit returns a numeric setting in the target. A negative number means that there is no limit, or that it is not known.
func (t *transfer) limit(key string) int64 {
	value, err := strconv.ParseInt(t.settings[key], 10, 64)
	if err != nil {
		return -1
	}
	return value
}

// loss is a setting of the target that would not keep the records of a transfer as they are.
type loss struct {
	key    string
	effect string // as in "would delete its records"
	cure   string // a value of the setting that keeps them
}

// findLoss returns the first setting of the target that would delete records of the transfer at once or replace their timestamps,
// or nil.
func (t *transfer) findLoss(ctx context.Context, now time.Time) (*loss, error) {
	if t.initialReport().Present >= t.summary.records {
		return nil, nil // nothing is written
	}
	if t.targetReplacesTimestamps() {
		return &loss{key: timestampType, effect: "would replace the timestamps of its records", cure: createTime}, nil
	}
	if inSource := cmp.Or(t.Settings[cleanupPolicy], t.Inherited[cleanupPolicy]); t.exists && t.isCompacted() && !strings.Contains(inSource, "compact") {
		return &loss{key: cleanupPolicy, effect: "would keep only the last of its records for each key", cure: "delete"}, nil
	}
	if !strings.Contains(t.settings[cleanupPolicy], "delete") {
		return nil, nil
	}
	if limit := t.limit(retentionMs); limit >= 0 && now.UnixMilli()-t.summary.oldestStamped > limit {
		before := time.UnixMilli(now.UnixMilli() - limit).UTC().Format(time.RFC3339)
		return &loss{key: retentionMs, effect: "would at once delete its records from before " + before, cure: "-1"}, nil
	}
	exceeds, err := t.exceedsRetentionBytes(ctx)
	if exceeds {
		return &loss{key: retentionBytes, effect: "would at once delete its oldest records", cure: "-1"}, err
	}
	return nil, err
}

// lossError returns the error that rejects a plan because of a loss.
func (t *transfer) lossError(l *loss, now time.Time) *Error {
	e := &Error{What: "cannot write to " + t.Name, Why: fmt.Sprintf("%s=%s in the target %s", l.key, t.settings[l.key], l.effect)}
	switch {
	case t.exists:
		e.Advice = fmt.Sprintf("An existing topic keeps its settings, also with --retention. Change it with %s, or add --accept-loss.",
			suggest.Command("barnabas topic alter %s -c %s=%s", t.Name, l.key, l.cure))
	case l.key == retentionMs:
		const weekDays = 7
		days := now.Sub(time.UnixMilli(t.summary.oldestStamped))/(24*time.Hour) + 1 + weekDays
		e.Advice = fmt.Sprintf("Add --retention %dd to keep all for another week, or --retention forever; or add --accept-loss.", int64(days))
	default:
		e.Advice = "Add --retention forever to keep all; or add --accept-loss."
	}
	return e
}

// exceedsRetentionBytes estimates whether the records of a partition are so large that retention.bytes deletes some.
//
// A broker deletes only whole segments, and only if the rest still has retention.bytes. So the limit must be exceeded by a segment.
// That can be tiny if the timestamps are further apart than segment.ms, or if the first records complete a segment that the topic has.
func (t *transfer) exceedsRetentionBytes(ctx context.Context) (bool, error) {
	limit := t.limit(retentionBytes)
	if limit < 0 {
		return false, nil
	}
	if rollsByTime := t.summary.newest-t.summary.oldestStamped > t.limit("segment.ms"); limit > 0 && !rollsByTime && !t.isAppended {
		limit += max(t.limit("segment.bytes"), 0)
	}
	exceeds := func(sizes map[int32]int64) bool {
		for size := range maps.Values(sizes) {
			if size > limit {
				return true
			}
		}
		return false
	}
	codec := t.summary.codecs.mostUsed()
	if codec == kgo.NoCompression() || !exceeds(t.summary.bytes) {
		return exceeds(t.summary.bytes), nil
	}
	sizes, err := t.compressedSizes(ctx, codec)
	return err == nil && exceeds(sizes), err
}

// compressedSizes estimates the size of each partition in the target. It reads the source again, and compresses it in pieces.
func (t *transfer) compressedSizes(ctx context.Context, codec kgo.CompressionCodec) (map[int32]int64, error) {
	const pieceBytes = 64 << 10
	compressor, err := kgo.DefaultCompressor(codec)
	if err != nil {
		return nil, err
	}
	sizes, pieces := map[int32]int64{}, map[int32][]byte{}
	var scratch bytes.Buffer
	flush := func(partition int32) {
		scratch.Reset()
		compressed, _ := compressor.Compress(&scratch, pieces[partition])
		sizes[partition] += int64(len(compressed))
		delete(pieces, partition)
	}
	err = t.source(ctx, func(r *kgo.Record) error {
		piece := append(append(pieces[r.Partition], r.Key...), r.Value...)
		for _, h := range r.Headers {
			piece = append(append(piece, h.Key...), h.Value...)
		}
		pieces[r.Partition] = piece
		sizes[r.Partition] += recordOverhead / 2 // lengths repeat, and deltas do not
		if len(piece) >= pieceBytes {
			flush(r.Partition)
		}
		return nil
	})
	for partition := range pieces {
		flush(partition)
	}
	return sizes, err
}

// recordOverhead is about the size of the lengths and deltas of a record in a batch.
const recordOverhead = 10

// storedBytes returns about the size of a record in an uncompressed batch.
func storedBytes(r *kgo.Record) int64 {
	size := recordOverhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += 2 + len(h.Key) + len(h.Value)
	}
	return int64(size)
}
