package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

// namedTimes are the words for the timestamps -1, -2 and so on of ListOffsets, each with the first version that knows it.
var namedTimes = []struct {
	name    string
	version int16
}{
	{name: "latest"}, {name: "earliest"}, {name: "max-timestamp", version: 7}, {name: "earliest-local", version: 8},
	{name: "latest-tiered", version: 9}, {name: "earliest-pending-upload", version: 11},
}

// runKafkaGetOffsets prints topic:partition:offset lines.
func runKafkaGetOffsets(e *env, args []string) error {
	var topic, partitions, patterns string
	var excludeInternal bool
	at := "latest"
	f := e.newToolFlags()
	f.alias("broker-list", "bootstrap-server")
	f.String(&topic, "topic", 0, "NAME", "regular expression for the topic names (default: all topics)")
	f.String(&at, "time", 0, "TIME", "milliseconds, or latest (-1, the default), earliest (-2), max-timestamp (-3), earliest-local (-4), "+
		"latest-tiered (-5), earliest-pending-upload (-6)")
	f.String(&partitions, "partitions", 0, "0,1", "only these partitions")
	f.String(&patterns, "topic-partitions", 0, "TOPIC:0,TOPIC:2-5", "topics with a partition or a range, whose end is excluded")
	f.Bool(&excludeInternal, "exclude-internal-topics", 0, "exclude internal topics")
	if err := e.parseAdminFlags(f, args); err != nil {
		return err
	}
	if err := f.checkExclusive("topic-partitions", "topic", "partitions"); err != nil {
		return err
	}
	timestamp, minVersion, err := parseOffsetTime(at)
	if err != nil {
		return err
	}
	isChosen, err := partitionListMatcher(topic, partitions)
	if patterns != "" {
		isChosen, err = partitionPatternMatcher(patterns)
	}
	if err != nil {
		return err
	}
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		m, err := a.TopicMetadata(ctx)
		if err != nil {
			return err
		}
		var chosen []protocol.TopicPartition
		for _, t := range m.Topics.Sorted() {
			for _, p := range t.Partitions.Sorted() {
				if isChosen(t.Topic, p.Partition) && !(excludeInternal && t.IsInternal) {
					chosen = append(chosen, protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition})
				}
			}
		}
		if len(chosen) == 0 {
			return &toolError{text: "Error occurred: Could not match any topic-partitions with the specified filters"}
		}
		var errs []error
		listed := ops.ListOffsets(ctx, a.AsClient(), chosen, timestamp)
		for _, p := range chosen {
			o := listed[p]
			if o.Err == nil && o.Version < minVersion {
				o.Err = kerr.UnsupportedVersion
			}
			if o.Err != nil {
				errs = append(errs, session.WrapFailure(o.Err, "cannot list offsets of %s", p))
			} else if o.Offset >= 0 {
				fmt.Fprintf(e.Stdout, "%s:%d:%d\n", p.Topic, p.Partition, o.Offset)
			}
		}
		return errors.Join(errs...)
	})
}

func parseOffsetTime(text string) (timestamp int64, minVersion int16, err error) {
	for i, t := range namedTimes {
		if text == t.name || text == strconv.Itoa(-1-i) {
			return int64(-1 - i), t.version, nil
		}
	}
	timestamp, err = strconv.ParseInt(text, 10, 64)
	if err != nil || timestamp < 0 {
		return 0, 0, cmdline.Usagef("Malformed time argument %s.", text)
	}
	return timestamp, 1, nil
}

type partitionMatcher func(topic string, partition int32) bool

// partitionListMatcher returns the matcher for --topic and --partitions.
func partitionListMatcher(topics, partitions string) (partitionMatcher, error) {
	list, err := cmdline.PartitionList(partitions)
	if err != nil {
		return nil, err
	}
	matches, err := topicNameMatcher(topics)
	return func(topic string, p int32) bool {
		return matches(topic) && (len(list) == 0 || slices.Contains(list, p))
	}, err
}

// partitionPatternMatcher returns the matcher for --topic-partitions. Topic and bounds of each pattern are optional.
func partitionPatternMatcher(patterns string) (partitionMatcher, error) {
	var matchers []partitionMatcher
	for _, pattern := range cmdline.SplitList(patterns) {
		topics, partitions, _ := strings.Cut(pattern, ":")
		matches, topicErr := topicNameMatcher(topics)
		from, to, isRange := strings.Cut(partitions, "-")
		first, firstErr := strconv.ParseUint(cmp.Or(from, "0"), 10, 31)
		end, endErr := strconv.ParseUint(cmp.Or(to, strconv.Itoa(math.MaxInt32)), 10, 31)
		if topicErr != nil || firstErr != nil || endErr != nil {
			return nil, cmdline.Usagef("--topic-partitions: invalid rule specification: %s", pattern)
		}
		if from != "" && !isRange {
			end = first + 1
		}
		matchers = append(matchers, func(topic string, p int32) bool { return first <= uint64(p) && uint64(p) < end && matches(topic) })
	}
	return func(topic string, p int32) bool {
		return slices.ContainsFunc(matchers, func(matches partitionMatcher) bool { return matches(topic, p) })
	}, nil
}
