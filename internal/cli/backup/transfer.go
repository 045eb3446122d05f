package backup

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/metadata"
)

// existingRecordsPolicy says what a transfer does if the topic in the target has records.
type existingRecordsPolicy int

const (
	rejectExisting existingRecordsPolicy = iota
	appendToExisting
	resumeExisting // go on if they are the first records of the source, and fail otherwise
)

// transfer writes one topic to the target: scanSource reads the source, check asks the target, and execute writes.
type transfer struct {
	Topic                   // with its name and replicas in the target
	source     recordSource // nil if only the topic is created
	onExisting existingRecordsPolicy
	advice     string // what to do about an existing topic that cannot be used

	summary   sourceSummary // set by scanSource
	rejection error         // why the target would not create the topic, or has not

	// Set by check.
	exists     bool
	isAppended bool              // the target has other records
	settings   map[string]string // the settings in force in the target, defaults included
	retention  map[string]string // see retentionForNewTopic
	raised     map[string]string // see raiseLimits
	present    map[int32]int64   // by partition: how many of the source's records the target has
}

// sourceSummary is what the checks need to know about the records of a source.
type sourceSummary struct {
	records        int64
	byPartition    map[int32]int64
	bytes          map[int32]int64 // by partition; see storedBytes
	batchBytes     int             // of the largest record; see records.BatchBytes
	oldest, newest int64           // timestamps in milliseconds
	oldestStamped  int64           // like oldest, but without the records that have no timestamp; math.MaxInt64 if that leaves none
	hasNullKey     bool
	ids            schemaIDs
	codecs         codecBytes
}

func newSourceSummary() sourceSummary {
	return sourceSummary{byPartition: map[int32]int64{}, bytes: map[int32]int64{}, oldestStamped: math.MaxInt64}
}

func (s *sourceSummary) add(r *kgo.Record) {
	ms := r.Timestamp.UnixMilli()
	if s.records == 0 {
		s.oldest = ms
	}
	s.records++
	s.byPartition[r.Partition]++
	s.batchBytes = max(s.batchBytes, records.BatchBytes(r))
	s.oldest = min(s.oldest, ms)
	if ms >= 0 {
		s.oldestStamped = min(s.oldestStamped, ms)
	}
	s.bytes[r.Partition] += storedBytes(r)
	s.newest = max(s.newest, ms)
	s.hasNullKey = s.hasNullKey || r.Key == nil
	s.ids.add(r)
	s.codecs.add(r)
}

// scanSource reads all records of the source once. c shows the progress.
func (t *transfer) scanSource(ctx context.Context, c *Cluster) error {
	t.summary = newSourceSummary()
	return t.source(ctx, func(r *kgo.Record) error {
		t.summary.add(r)
		c.noteProgress("checked", t.Name, t.summary.records)
		return nil
	})
}

func (t *transfer) cannotWriteError(why string) error {
	return &Error{What: "cannot write to " + t.Name, Why: why, Advice: t.advice}
}

// checkTargetAccepts returns an error if the target would not take the topic, its records or its offsets. The argument there is the zero
// value if the target lacks the topic. The plan is to set the given defaults for all brokers first.
func (t *transfer) checkTargetAccepts(ctx context.Context, target *Cluster, there kadm.TopicDetail, defaults map[string]string,
	minRetentionMs int64, listGroups func() (kadm.ListedGroups, error)) (err error) {
	t.exists = there.Topic != ""
	switch {
	case !t.exists:
		err = t.planNewTopic(ctx, target, defaults, minRetentionMs)
	case t.source == nil:
		return nil
	case len(there.Partitions) != int(t.Partitions):
		if t.onExisting == rejectExisting { // the usual advice is --append, which needs the same number too
			t.advice = "Delete it there."
		}
		return t.cannotWriteError(fmt.Sprintf("the number of partitions is %d in the source, and %d in the target", t.Partitions, len(there.Partitions)))
	default:
		t.settings, err = target.topicSettings(ctx, t.Name, defaults)
	}
	if err != nil {
		return err
	}
	if t.exists {
		if err := t.checkExistingRecords(ctx, target); err != nil {
			return err
		}
	}
	if t.summary.hasNullKey && t.isCompacted() {
		return &Error{What: "cannot write to " + t.Name, Why: "some records have no key, which a compacted topic rejects",
			Advice: "Create the topic in the target first, with cleanup.policy=delete."}
	}
	if err := t.raiseLimits(defaults); err != nil {
		return err
	}
	return checkGroups(&t.Topic, listGroups)
}

// losesEncryption reports whether records of an encrypted topic would be stored in clear.
func (t *transfer) losesEncryption() bool {
	return t.source != nil && t.isEncrypted() && !metadata.IsTrue(t.settings[metadata.EncryptionKey])
}

func (t *transfer) isCompacted() bool {
	return strings.Contains(t.settings[cleanupPolicy], "compact")
}

func (t *transfer) checkExistingRecords(ctx context.Context, target *Cluster) error {
	ends, err := target.listPartitionOffsets(ctx, t.Name, target.admin().ListEndOffsets)
	switch {
	case err != nil || slices.Max(ends) == 0:
		return err
	case t.onExisting == resumeExisting:
		return t.findResumePoint(ctx, target, ends)
	case t.Name == metadata.SchemasTopic:
		return &Error{What: "cannot write to " + t.Name, Why: "the target's registry has schemas", Advice: "Name the other topics; they bring their own schemas."}
	case t.onExisting == rejectExisting:
		return t.cannotWriteError("records have been written to it in the target cluster")
	}
	t.isAppended = true
	return nil
}

// initialReport returns the report of a transfer that has written no record yet.
func (t *transfer) initialReport() TopicReport {
	report := TopicReport{Topic: t.Name, Partitions: t.Partitions, Created: !t.exists && t.rejection == nil,
		WithRecords: t.source != nil, Retention: t.retention}
	for _, n := range t.present {
		report.Present += n
	}
	return report
}

// execute writes the records, after Cluster.createLacking. The report has the offsets that its groups are to get. isInterleaved says that
// other producers wrote between the records.
func (t *transfer) execute(ctx context.Context, target *Cluster) (report TopicReport, isInterleaved bool, err error) {
	report = t.initialReport()
	if t.rejection != nil || t.source == nil {
		return report, false, t.rejection
	}
	bases, err := t.baseOffsets(ctx, target)
	if err != nil {
		return report, false, err
	}
	w, err := newWriter(target, t.Name, t.maxBatchBytes(), t.summary.codecs.mostUsed())
	if err != nil {
		return report, false, err
	}
	for p, base := range bases {
		w.contiguousEnd[int32(p)] = base + t.present[int32(p)]
	}
	offsets := newOffsetTranslator(t.Offsets)
	err = t.write(ctx, target, w, offsets)
	w.close()
	report.Records = w.acknowledged
	if err == nil && w.isInterleaved && t.Name == metadata.SchemasTopic {
		err = &Error{What: "schemas were registered while " + t.Name + " was written, so an id may have two schemas",
			Advice: "Begin again with an empty registry and no producers."}
	}
	if err == nil {
		err = t.resetLimits(ctx, target)
	}
	if err != nil {
		return report, w.isInterleaved, err
	}
	// No group has read the records of other producers, so no group may resume behind the first of them.
	positions := offsets.positions()
	var withoutMetadata []Offset
	for i, o := range positions {
		positions[i].Offset = min(bases[o.Partition]+o.Offset, w.contiguousEnd[o.Partition])
		keepsOffsets := bases[o.Partition] == 0 && !w.isInterleaved && offsets.hasNoGaps(o.Partition, o.End)
		if !keepsOffsets && mayNameOffsets(o.Metadata) {
			positions[i].Metadata = ""
			withoutMetadata = append(withoutMetadata, o)
		}
	}
	report.groupsWithoutMetadata = groupsOf(withoutMetadata)
	if len(positions) > 0 && slices.Max(bases) > 0 {
		if report.heldGroups, err = target.holdAtUnreadRecords(ctx, t.Name, bases, positions); err != nil {
			return report, w.isInterleaved, err
		}
	}
	report.positions = positions
	return report, w.isInterleaved, nil
}

// baseOffsets returns, by partition, the offset that the first record of the source is to get. Hours can pass between the
// check and the turn of a topic, so it returns an error if a partition that is to be written has grown since.
func (t *transfer) baseOffsets(ctx context.Context, target *Cluster) ([]int64, error) {
	if !t.exists {
		return make([]int64, t.Partitions), nil
	}
	ends, err := target.listPartitionOffsets(ctx, t.Name, target.admin().ListEndOffsets)
	if err != nil || t.onExisting == appendToExisting {
		return ends, err
	}
	for p, end := range ends {
		if present := t.present[int32(p)]; end != present && present < t.summary.byPartition[int32(p)] {
			return nil, &Error{What: "cannot write to " + t.Name, Why: fmt.Sprintf("partition %d has changed in the target since the check", p),
				Advice: "Stop its producers and any other run of this command, then run it again."}
		}
	}
	return make([]int64, t.Partitions), nil
}

func (t *transfer) write(ctx context.Context, target *Cluster, w *writer, offsets *offsetTranslator) error {
	var count int64
	err := t.source(ctx, func(r *kgo.Record) error {
		count++
		target.noteProgress("sent", t.Name, count)
		if offsets.add(r.Partition, r.Offset) < t.present[r.Partition] {
			return nil
		}
		if t.summary.ids.add(r) {
			return t.cannotWriteError(fmt.Sprintf("the record at offset %d of partition %d has a schema id that was not there at the check", r.Offset, r.Partition))
		}
		return w.write(ctx, r)
	})
	if err != nil {
		return err
	}
	return w.flush(ctx)
}

// settingsWith returns the topic's own settings, with some of them replaced or added.
func (t *Topic) settingsWith(replaced ...map[string]string) map[string]string {
	settings := map[string]string{}
	for _, some := range append([]map[string]string{t.Settings}, replaced...) {
		maps.Copy(settings, some)
	}
	return settings
}

// asNewTopic returns the request for the topic, with some of its own settings replaced or added.
func (t *Topic) asNewTopic(replaced ...map[string]string) *ops.NewTopic {
	topic, settings := &ops.NewTopic{Name: t.Name, Partitions: t.Partitions, Replicas: t.Replicas}, t.settingsWith(replaced...)
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		topic.Configs = append(topic.Configs, [2]string{key, settings[key]})
	}
	return topic
}

// createTopics creates topics, or with validateOnly asks whether that would succeed. It returns the error of each one by its name.
//
// It sends one request. A broker takes those of a connection one after another, and waits for the controller in each.
func (c *Cluster) createTopics(ctx context.Context, validateOnly bool, topics ...*ops.NewTopic) map[string]error {
	if len(topics) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	byName := map[string]error{}
	for i, err := range ops.CreateTopics(ctx, c.admin().AsClient(), topics, validateOnly) {
		byName[topics[i].Name] = err
	}
	return byName
}

// previewTopics asks whether the cluster would create those topics of a set that it lacks, and sets their settings and rejections.
func (c *Cluster) previewTopics(ctx context.Context, set []*transfer, there kadm.TopicDetails) {
	lacking := slices.DeleteFunc(slices.Clone(set), func(t *transfer) bool { return there[t.Name].Topic != "" })
	var topics []*ops.NewTopic
	for _, t := range lacking {
		topics = append(topics, t.asNewTopic())
	}
	rejections := c.createTopics(ctx, true, topics...)
	for i, t := range lacking {
		t.settings, t.rejection = t.settingsWith(topics[i].Effective), rejections[t.Name] // brokers before 2.4 report no defaults
	}
}

// createLacking creates those topics of a set that the cluster has lacked at the check, and sets their rejections.
func (c *Cluster) createLacking(ctx context.Context, set []*transfer) {
	var topics []*ops.NewTopic
	for _, t := range set {
		if !t.exists {
			topics = append(topics, t.asNewTopic(t.retention, t.raised))
		}
	}
	rejections := c.createTopics(ctx, false, topics...)
	for _, t := range set {
		t.rejection = rejections[t.Name]
	}
}

// topicSettings returns the settings that are in force for a topic, once the given defaults for all brokers are set.
func (c *Cluster) topicSettings(ctx context.Context, topic string, defaults map[string]string) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	described, err := c.admin().DescribeTopicConfigs(ctx, topic)
	settings, own := map[string]string{}, map[string]string{}
	for _, d := range described {
		if d.Err != nil {
			return nil, wrapBrokerError(d.Err, d.ErrMessage, "cannot read the settings of %s in the target", topic)
		}
		for _, config := range d.Configs {
			settings[config.Key] = config.MaybeValue()
			if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
				own[config.Key] = config.MaybeValue()
			}
		}
	}
	applyDefaults(settings, own, defaults)
	return settings, wrapError(err, "cannot read the settings of %s in the target", topic)
}
