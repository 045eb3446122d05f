package backup

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Error says what failed, why, and what the user can do. Why is empty if Err is the reason.
type Error struct {
	What, Why, Advice string
	Err               error
}

func (e *Error) Error() string {
	switch {
	case e.Why != "":
		return e.What + ": " + e.Why
	case e.Err != nil:
		return e.What + ": " + e.Err.Error()
	}
	return e.What
}

func (e *Error) Unwrap() error { return e.Err }

// wrapError wraps err with what was attempted. It returns nil if err is nil.
func wrapError(err error, format string, args ...any) error {
	return wrapBrokerError(err, "", format, args...)
}

// wrapBrokerError is like wrapError, with the message that a broker has sent with the error.
func wrapBrokerError(err error, message, format string, args ...any) error {
	if err == nil {
		return nil
	}
	e := &Error{What: fmt.Sprintf(format, args...), Err: err}
	if code, ok := errors.AsType[*kerr.Error](err); ok && message != "" {
		e.Why = strings.TrimSuffix(message, ".") + " (" + code.Message + ")"
	}
	return e
}

// Cluster is the source or the target of records.
type Cluster struct {
	// Client sends the requests. Producers are made from its options.
	Client *kgo.Client
	// Timeout limits each step that waits for the cluster.
	Timeout time.Duration
	// WriteTimeout is how long a write of records is retried. The default is two minutes.
	WriteTimeout time.Duration
	// Registry returns the cluster's schema registry, or nil if there is none. It is called only for records that begin with
	// a schema id, and may be called several times.
	Registry func() (*sr.Client, error)
}

func (c *Cluster) admin() *kadm.Client {
	admin := kadm.NewClient(c.Client)
	admin.SetTimeoutMillis(int32(min(c.Timeout.Milliseconds(), 1<<31-1)))
	return admin
}

func (c *Cluster) metadata(ctx context.Context) (kadm.Metadata, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	m, err := c.admin().Metadata(ctx)
	return m, wrapError(err, "cannot list topics")
}

// chooseTopics returns the names that match any of the patterns, in order. Each pattern must match a name.
func chooseTopics(names, patterns []string) ([]string, error) {
	var chosen []string
	for _, pattern := range patterns {
		before := len(chosen)
		for _, name := range names {
			matches, err := path.Match(pattern, name)
			if err != nil {
				return nil, wrapError(err, "%q is not a valid pattern", pattern)
			}
			if matches {
				chosen = append(chosen, name)
			}
		}
		if len(chosen) == before {
			return nil, &Error{What: "cannot choose the topics", Why: "there is no topic " + pattern}
		}
	}
	slices.Sort(chosen)
	return slices.Compact(chosen), nil
}

// nonInternalTopics returns the names of the topics that are not internal, in order. Each cluster manages its own internal ones.
func nonInternalTopics(all kadm.TopicDetails) []string {
	return slices.DeleteFunc(all.Names(), func(name string) bool { return all[name].IsInternal })
}

// describeTopics returns the named topics with their own settings, and warnings about settings that cannot be read.
func (c *Cluster) describeTopics(ctx context.Context, all kadm.TopicDetails, names []string) (topics []Topic, warnings []string, err error) {
	if len(names) == 0 {
		return nil, nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	described, err := c.admin().DescribeTopicConfigs(ctx, names...)
	if err != nil {
		return nil, nil, wrapError(err, "cannot read settings")
	}
	for _, d := range described {
		detail := all[d.Name]
		if err := errors.Join(wrapError(detail.Err, "cannot read topic %s", d.Name),
			wrapBrokerError(d.Err, d.ErrMessage, "cannot read the settings of %s", d.Name)); err != nil {
			return nil, nil, err
		}
		t := Topic{Name: d.Name, Partitions: int32(len(detail.Partitions))}
		for _, p := range detail.Partitions { // a partition that is being reassigned has extra replicas
			if n := int16(len(p.Replicas)); t.Replicas == 0 || n < t.Replicas {
				t.Replicas = n
			}
		}
		var hidden []string
		t.Settings, hidden = portableSettings(d.Configs, kmsg.ConfigSourceDynamicTopicConfig)
		warnings = append(warnings, hidden...)
		// A topic that the cluster's default encrypts must not arrive in clear in another cluster.
		if slices.ContainsFunc(d.Configs, func(c kadm.Config) bool { return c.Key == metadata.EncryptionKey && metadata.IsTrue(c.MaybeValue()) }) {
			t.Settings[metadata.EncryptionKey] = "true"
		}
		topics = append(topics, t)
	}
	slices.SortFunc(topics, func(a, b Topic) int { return strings.Compare(a.Name, b.Name) })
	return topics, warnings, nil
}

// portableSettings returns the settings of one source that have a meaning in another cluster.
func portableSettings(configs []kadm.Config, source kmsg.ConfigSource) (settings map[string]string, warnings []string) {
	settings = map[string]string{}
	for _, c := range configs {
		switch {
		case c.Source != source:
		case c.Key == metadata.DrainedBrokersKey, metadata.IsNodeState(c.Key), strings.Contains(c.Key, ".replication.throttled."):
		case c.Value == nil:
			warnings = append(warnings, c.Key+" is not saved, because brokers do not show its value")
		default:
			settings[c.Key] = *c.Value
		}
	}
	return settings, warnings
}

// listPartitionOffsets lists one offset for each partition of a topic, with a method of the admin client. The index is the partition.
func (c *Cluster) listPartitionOffsets(ctx context.Context, topic string, list func(context.Context, ...string) (kadm.ListedOffsets, error)) ([]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	listed, err := list(ctx, topic)
	if err != nil {
		return nil, wrapError(err, "cannot list the offsets of %s", topic)
	}
	offsets := make([]int64, max(len(listed[topic]), 1))
	for p := range offsets {
		o, ok := listed.Lookup(topic, int32(p))
		if !ok {
			o.Err = kerr.UnknownTopicOrPartition
		}
		if o.Err != nil {
			return nil, wrapError(o.Err, "cannot read %s-%d", topic, p)
		}
		offsets[p] = o.Offset
	}
	return offsets, nil
}

// stableOffsetRanges returns for each partition of a topic the offsets from a time, or from the start if the time is zero, up
// to the last stable offset. The index is the partition.
func (c *Cluster) stableOffsetRanges(ctx context.Context, topic string, since time.Time) ([]records.Range, error) {
	admin := c.admin()
	first := admin.ListStartOffsets
	if !since.IsZero() {
		first = func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
			return admin.ListOffsetsAfterMilli(ctx, since.UnixMilli(), topics...)
		}
	}
	starts, err := c.listPartitionOffsets(ctx, topic, first)
	if err != nil {
		return nil, err
	}
	ends, err := c.listPartitionOffsets(ctx, topic, admin.ListCommittedOffsets)
	if err != nil {
		return nil, err
	}
	ranges := make([]records.Range, len(ends))
	for p, end := range ends {
		ranges[p] = records.Range{Topic: topic, Partition: int32(p), End: end}
		if p < len(starts) { // otherwise the partition has just been added
			ranges[p].Start = starts[p]
		}
	}
	return ranges, nil
}

// openTransactionWarnings returns a warning for each partition that is read only up to an open transaction. Records of other
// producers after that offset have been acknowledged, but cannot be read yet.
func (c *Cluster) openTransactionWarnings(ctx context.Context, topic, result string) (warnings []string, err error) {
	ends, err := c.listPartitionOffsets(ctx, topic, c.admin().ListEndOffsets)
	if err != nil {
		return nil, err
	}
	stable, err := c.listPartitionOffsets(ctx, topic, c.admin().ListCommittedOffsets)
	for p := range min(len(ends), len(stable)) {
		if stable[p] < ends[p] {
			warnings = append(warnings, fmt.Sprintf("%s-%d has an open transaction at offset %d, so the %s may lack the %d records from there on",
				topic, p, stable[p], result, ends[p]-stable[p]))
		}
	}
	return warnings, err
}

// readRecords passes each record of the ranges to a function; see [records.Read].
func (c *Cluster) readRecords(ctx context.Context, ranges []records.Range, options records.ReadOptions, each func(*kgo.Record) error) error {
	options.Timeout = c.Timeout
	err := records.Read(ctx, c.Client, ranges, options, func(batch []*kgo.Record) error {
		for _, r := range batch {
			if err := each(r); err != nil {
				return err
			}
		}
		return nil
	})
	if unread, ok := errors.AsType[*records.ReadError](err); ok {
		return wrapError(unread.Err, "cannot read %s", unread.Rest())
	}
	return err
}
