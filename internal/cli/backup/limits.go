package backup

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
)

const (
	maxMessageBytes = "max.message.bytes"
	timestampType   = "message.timestamp.type"
	createTime      = "CreateTime"
	// noLimit is the raised value of the limits of timestamps. No person would choose it, so it marks a topic that a restore has not finished.
	noLimit = 1 << 62
)

// topicLimit is a setting of a topic that can reject records which the source accepted: they are older now, and they may have
// been compressed then.
type topicLimit struct {
	key        string
	defaultKey string // the setting of brokers that is its default
	needed     int64  // the least value that admits all records
	raised     int64  // a value that admits them, and that is the same in each run
}

func (s *sourceSummary) neededLimits(now time.Time) []topicLimit {
	const runTimeMs = 24 * 60 * 60 * 1000 // a record gets older while the transfer runs
	age := now.UnixMilli() - s.oldest + runTimeMs
	lead := s.newest - now.UnixMilli()
	return []topicLimit{
		{maxMessageBytes, "message.max.bytes", int64(s.batchBytes), int64(max(s.batchBytes, 1<<20) + 1)},
		{"message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms", age, noLimit},
		{"message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms", lead, noLimit},
		{"message.timestamp.difference.max.ms", "log.message.timestamp.difference.max.ms", max(age, lead), noLimit},
	}
}

// raiseLimits sets t.raised to the settings that a new topic has only while its records are written. An existing topic keeps
// its settings, so too low a limit is an error. If it has a raised value, an interrupted restore has left that there.
func (t *transfer) raiseLimits(defaults map[string]string) error {
	t.raised = map[string]string{}
	if t.summary.batchBytes > records.MaxBatchBytes {
		return &Error{What: "cannot write to " + t.Name, Why: fmt.Sprintf("a record has %d bytes, more than a request can have", t.summary.batchBytes)}
	}
	if t.summary.records == 0 {
		return nil
	}
	isCompressed := t.summary.codecs.mostUsed() != kgo.NoCompression()
	if limit, err := strconv.Atoi(t.settings["segment.bytes"]); err == nil && !isCompressed && t.summary.batchBytes > limit {
		return &Error{What: "cannot write to " + t.Name, Why: fmt.Sprintf("it has segment.bytes=%d, and a record needs %d", limit, t.summary.batchBytes),
			Advice: "Give the topic a higher value in the target first, or create it with one."}
	}
	t.settings[maxMessageBytes] = cmp.Or(t.settings[maxMessageBytes], strconv.Itoa(records.DefaultBatchBytes))
	// A new topic with LogAppendTime would replace the timestamps. So it has CreateTime while it is written, and no limits of timestamps.
	// These also tell a later run that CreateTime is not the choice of a user.
	suspendsAppendTime := !t.exists && t.targetReplacesTimestamps()
	if suspendsAppendTime {
		t.raised[timestampType], t.settings[timestampType] = createTime, createTime
	}
	for _, l := range t.summary.neededLimits(time.Now()) {
		value, err := strconv.ParseInt(t.settings[l.key], 10, 64)
		if err != nil || (l.key != maxMessageBytes && t.targetReplacesTimestamps()) {
			continue // the target has no such limit
		}
		if coming, err := strconv.ParseInt(defaults[l.defaultKey], 10, 64); err == nil && t.Settings[l.key] == "" && value != l.raised {
			value = min(value, coming)
			t.settings[l.key] = strconv.FormatInt(value, 10)
		}
		switch {
		case !t.exists && (value < l.needed || (suspendsAppendTime && l.raised == noLimit)):
			t.raised[l.key] = strconv.FormatInt(l.raised, 10)
		case t.exists && t.onExisting == resumeExisting && value == l.raised:
			t.raised[l.key] = strconv.FormatInt(l.raised, 10)
			if value == noLimit {
				t.raised[timestampType] = createTime
			}
		case value < l.needed && t.initialReport().Present < t.summary.records:
			return &Error{What: "cannot write to " + t.Name, Why: fmt.Sprintf("it has %s=%d in the target, and the records need %d", l.key, value, l.needed),
				Advice: "Raise the setting for this time, or delete the topic there."}
		}
	}
	return nil
}

// targetReplacesTimestamps reports whether the topic in the target replaces the timestamps of records.
func (t *transfer) targetReplacesTimestamps() bool {
	return t.settings[timestampType] == "LogAppendTime"
}

// maxBatchBytes returns the size of the largest batch that the topic accepts while it is written.
func (t *transfer) maxBatchBytes() int32 {
	const least = 512 // the client library accepts no less
	size, err := strconv.Atoi(cmp.Or(t.raised[maxMessageBytes], t.settings[maxMessageBytes]))
	if err != nil {
		return records.DefaultBatchBytes
	}
	if segmentBytes, err := strconv.Atoi(t.settings["segment.bytes"]); err == nil {
		size = min(size, max(segmentBytes, t.summary.batchBytes)) // a larger record may fit when it is compressed
	}
	return int32(min(max(size, least), records.MaxBatchBytes))
}

// resetLimits gives the raised settings the values that they have in the source.
func (t *transfer) resetLimits(ctx context.Context, target *Cluster) error {
	edit := ops.ConfigEdit{Kind: kmsg.ConfigResourceTypeTopic, Name: t.Name}
	for key := range t.raised {
		change := ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpDelete, Key: key}
		if value, ok := t.Settings[key]; ok {
			change = ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpSet, Key: key, Value: &value}
		}
		edit.Changes = append(edit.Changes, change)
	}
	return target.alterSettings(ctx, edit, false)
}
