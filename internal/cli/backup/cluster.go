package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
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
	// a schema id, and may be called from several goroutines.
	Registry func() (*sr.Client, error)
	// ShowProgress, if not nil, gets a text about the records that have been read or written so far, from any goroutine.
	ShowProgress func(format string, args ...any)
}

// noteProgress is called for each record, with its number in the topic.
func (c *Cluster) noteProgress(verb, topic string, count int64) {
	if count%100 == 0 && c.ShowProgress != nil {
		c.ShowProgress("%s %d records of %s", verb, count, topic)
	}
}

// admin returns the operations on the cluster. It is not closed, because it has only the cluster's client.
func (c *Cluster) admin() *ops.Admin { return ops.NewAdmin(c.Client, c.Timeout, nil) }

// change runs a function of package ops within the time limit, and joins the errors of its parts.
func (c *Cluster) change(ctx context.Context, send func(context.Context, ops.Client) []error) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	return ops.JoinErrors(send(ctx, c.admin().AsClient()))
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

// hiddenTopics returns a lack for each part of the patterns in which the user may not describe topics.
func (c *Cluster) hiddenTopics(ctx context.Context, patterns []string) (lacks []Lack, _ error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	hidden, err := c.admin().HiddenTopics(ctx, patterns...)
	for _, what := range hidden {
		lacks = append(lacks, Lack{What: what, Why: "the user may not describe such a topic",
			advice: "Allow Read and DescribeConfigs there, or name only the topics and prefixes that the user may read."})
	}
	return lacks, err
}

// describedTopics is the result of describeTopics.
type describedTopics struct {
	topics   []Topic          // by name
	warnings []string         // about single settings that cannot be read
	failed   map[string]error // by name: why a topic is not in topics
}

// err returns the errors of all topics that could not be described.
func (d *describedTopics) err() error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(d.failed)) {
		errs = append(errs, d.failed[name])
	}
	return errors.Join(errs...)
}

// describeTopics returns the named topics with their own settings and their retention.
func (c *Cluster) describeTopics(ctx context.Context, all kadm.TopicDetails, names []string) (result describedTopics, _ error) {
	if len(names) == 0 {
		return result, nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	resp, err := ops.ConfigsRequest(kmsg.ConfigResourceTypeTopic, names).RequestWith(ctx, c.Client) // kadm's method would drop all topics if one is denied
	if err != nil {
		return result, wrapError(err, "cannot read settings")
	}
	result.failed = map[string]error{}
	for _, name := range names {
		result.failed[name] = &Error{What: "cannot read the settings of " + name, Why: "the response lacks the topic"}
	}
	for _, r := range resp.Resources {
		name, detail := r.ResourceName, all[r.ResourceName]
		err := cmp.Or(wrapError(detail.Err, "cannot read topic %s", name),
			wrapBrokerError(kerr.ErrorForCode(r.ErrorCode), *cmp.Or(r.ErrorMessage, new("")), "cannot read the settings of %s", name))
		if err != nil {
			result.failed[name] = err
			continue
		}
		delete(result.failed, name)
		var configs []kadm.Config
		for _, config := range r.Configs {
			configs = append(configs, kadm.Config{Key: config.Name, Value: config.Value, Source: config.Source})
		}
		t := Topic{Name: name, Partitions: int32(len(detail.Partitions))}
		for _, p := range detail.Partitions { // a partition that is being reassigned has extra replicas
			if n := int16(len(p.Replicas)); t.Replicas == 0 || n < t.Replicas {
				t.Replicas = n
			}
		}
		var hidden []string
		t.Settings, hidden = portableSettings(configs, kmsg.ConfigSourceDynamicTopicConfig)
		t.Inherited = inheritedRetention(configs, t.Settings)
		result.warnings = append(result.warnings, hidden...)
		// A topic that the cluster's default encrypts must not arrive in clear in another cluster.
		if slices.ContainsFunc(configs, func(c kadm.Config) bool { return c.Key == metadata.EncryptionKey && metadata.IsTrue(c.MaybeValue()) }) {
			t.Settings[metadata.EncryptionKey] = "true"
		}
		result.topics = append(result.topics, t)
	}
	slices.SortFunc(result.topics, func(a, b Topic) int { return strings.Compare(a.Name, b.Name) })
	return result, nil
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
