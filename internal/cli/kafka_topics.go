package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/ops"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// kafkaTopics holds the options of kafka-topics.
type kafkaTopics struct {
	create, list, describe, alter, del            bool
	topic, assignment                             string
	partitions, replicas                          int32
	configs                                       []string
	ifExists, ifNotExists, excludeInternal        bool
	underReplicated, unavailable, underMin, atMin bool
	overrides                                     bool
}

func topicsError(format string, args ...any) error {
	return &toolError{text: "Error while executing topic command : " + fmt.Sprintf(format, args...), stdout: true}
}

func runKafkaTopics(e *env, args []string) error {
	o := kafkaTopics{partitions: -1, replicas: -1}
	f := e.newToolFlags()
	f.bool(&o.create, "create", 0, "create a topic")
	f.bool(&o.list, "list", 0, "list topics")
	f.bool(&o.describe, "describe", 0, "describe topics")
	f.bool(&o.alter, "alter", 0, "add partitions to topics")
	f.bool(&o.del, "delete", 0, "delete topics")
	f.string(&o.topic, "topic", 0, "NAME", "the topic; a regular expression except with --create")
	f.int32(&o.partitions, "partitions", 0, "N", "number of partitions")
	f.int32(&o.replicas, "replication-factor", 0, "N", "replicas of each partition")
	f.string(&o.assignment, "replica-assignment", 0, "0:1,1:2", "brokers of each partition")
	f.strings(&o.configs, "config", 0, "KEY=VALUE", "a setting of a topic that is created")
	f.bool(&o.ifExists, "if-exists", 0, "do nothing if the topic does not exist")
	f.bool(&o.ifNotExists, "if-not-exists", 0, "do nothing if the topic exists")
	f.bool(&o.excludeInternal, "exclude-internal", 0, "exclude internal topics")
	f.bool(&o.underReplicated, "under-replicated-partitions", 0, "describe only under-replicated partitions")
	f.bool(&o.unavailable, "unavailable-partitions", 0, "describe only partitions without a leader")
	f.bool(&o.underMin, "under-min-isr-partitions", 0, "describe only partitions below min.insync.replicas")
	f.bool(&o.atMin, "at-min-isr-partitions", 0, "describe only partitions at min.insync.replicas")
	f.bool(&o.overrides, "topics-with-overrides", 0, "only topics with settings of their own")
	if err := e.parseTool(f, args); err != nil {
		return err
	}
	if countTrue(o.create, o.list, o.describe, o.alter, o.del) != 1 {
		return &usageError{message: "Command must include exactly one action: --list, --describe, --create, --alter or --delete"}
	}
	if err := cmp.Or(f.checkExclusive("alter", "config", "replication-factor"),
		f.checkExclusive("delete", "config", "partitions", "replication-factor", "replica-assignment", "topics-with-overrides",
			"under-replicated-partitions", "unavailable-partitions", "under-min-isr-partitions", "at-min-isr-partitions")); err != nil {
		return err
	}
	if (o.create || o.alter || o.del) && o.topic == "" {
		return &usageError{message: "Missing required argument \"[topic]\""}
	}
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		if o.create {
			return e.kafkaCreateTopic(ctx, a, &o)
		}
		matches, err := nameFilter(o.topic)
		if err != nil {
			return err
		}
		m, err := a.topics(ctx)
		if err != nil {
			return err
		}
		var names []string
		for _, t := range m.Topics.Sorted() {
			if matches(t.Topic) && !(o.excludeInternal && t.IsInternal) {
				names = append(names, t.Topic)
			}
		}
		if len(names) == 0 && o.topic != "" && !o.list && !o.ifExists {
			return topicsError("Topic '%s' does not exist as expected", o.topic)
		}
		switch {
		case o.list:
			for _, name := range names {
				fmt.Fprintln(e.stdout, name)
			}
			return nil
		case o.describe:
			return e.kafkaDescribeTopics(ctx, a, names, &o)
		case o.alter:
			return e.kafkaAlterTopics(ctx, a, names, &o)
		}
		resp, err := a.DeleteTopics(ctx, names...)
		if err != nil {
			return err
		}
		for _, r := range resp.Sorted() {
			if r.Err != nil && !(o.ifExists && errors.Is(r.Err, kerr.UnknownTopicOrPartition)) {
				return topicsError("%s", r.Err)
			}
		}
		return nil
	})
}

func (e *env) kafkaCreateTopic(ctx context.Context, a *admin, o *kafkaTopics) error {
	configs, err := keyValues(o.configs)
	if err != nil {
		return err
	}
	assignment, err := parseAssignments(o.assignment)
	if err != nil {
		return err
	}
	if strings.ContainsAny(o.topic, "._") {
		fmt.Fprintln(e.stdout, "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. "+
			"To avoid issues it is best to use either, but not both.")
	}
	created, err := a.createTopics(ctx, []string{o.topic}, o.partitions, o.replicas, assignment, configs, false)
	if err != nil {
		return wrapFailure(err, "cannot create topic %s", o.topic)
	}
	for _, r := range created {
		switch {
		case r.ErrorCode == kerr.TopicAlreadyExists.Code && o.ifNotExists:
		case r.ErrorCode != 0:
			return topicsError("%s", brokerMessage(r.ErrorCode, r.ErrorMessage))
		default:
			fmt.Fprintf(e.stdout, "Created topic %s.\n", r.Topic)
		}
	}
	return nil
}

func (e *env) kafkaAlterTopics(ctx context.Context, a *admin, names []string, o *kafkaTopics) error {
	assignment, err := parseAssignments(o.assignment)
	if err != nil {
		return err
	}
	grown, err := a.addPartitions(ctx, names, o.partitions, assignment, false)
	if err != nil {
		return err
	}
	for _, r := range grown {
		if r.ErrorCode != 0 {
			return topicsError("%s", brokerMessage(r.ErrorCode, r.ErrorMessage))
		}
	}
	return nil
}

func (e *env) kafkaDescribeTopics(ctx context.Context, a *admin, names []string, o *kafkaTopics) error {
	if len(names) == 0 {
		return nil
	}
	all, err := a.describeTopics(ctx, names)
	if err != nil {
		return err
	}
	minISR := map[string]int{}
	if o.underMin || o.atMin {
		if minISR, err = ops.MinISRs(ctx, a.raw, names); err != nil {
			return err
		}
	}
	partial := o.underReplicated || o.unavailable || o.underMin || o.atMin
	for _, t := range all {
		if o.overrides && len(t.Configs) == 0 {
			continue
		}
		if !partial {
			var configs []string
			for _, key := range sortedKeys(t.Configs) {
				configs = append(configs, key+"="+t.Configs[key])
			}
			fmt.Fprintf(e.stdout, "Topic: %s\tTopicId: %s\tPartitionCount: %d\tReplicationFactor: %d\tConfigs: %s\n",
				t.Name, t.ID, len(t.Partitions), t.ReplicationFactor, strings.Join(configs, ","))
		}
		if o.overrides {
			continue
		}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if partial && !(o.underReplicated && len(p.ISR) < len(p.Replicas) || o.unavailable && p.Leader < 0 ||
				o.underMin && len(p.ISR) < minISR[t.Name] || o.atMin && len(p.ISR) == minISR[t.Name]) {
				continue
			}
			leader := "none"
			if p.Leader >= 0 {
				leader = formatNumber(p.Leader)
			}
			fmt.Fprintf(e.stdout, "\tTopic: %s\tPartition: %d\tLeader: %s\tReplicas: %s\tIsr: %s\tElr: \tLastKnownElr: \n",
				t.Name, p.Partition, leader, joined(p.Replicas), joined(p.ISR))
		}
	}
	return nil
}

func joined(list []int32) string {
	text := make([]string, len(list))
	for i, n := range list {
		text[i] = strconv.Itoa(int(n))
	}
	return strings.Join(text, ",")
}

// runKafkaGetOffsets prints topic:partition:offset lines.
func runKafkaGetOffsets(e *env, args []string) error {
	topic, at, partitions, pairs := "", "latest", "", ""
	excludeInternal := false
	f := e.newToolFlags()
	f.string(&e.bootstrap, "broker-list", 0, "HOST:PORT,...", "older name of --bootstrap-server")
	f.string(&topic, "topic", 0, "NAME", "regular expression for the topic names (default: all topics)")
	f.string(&at, "time", 0, "TIME", "timestamp in milliseconds, or latest (-1), earliest (-2), max-timestamp (-3) (default: latest)")
	f.string(&partitions, "partitions", 0, "0,1", "only these partitions")
	f.string(&pairs, "topic-partitions", 0, "TOPIC:0,...", "not supported: use --topic and --partitions")
	f.bool(&excludeInternal, "exclude-internal-topics", 0, "exclude internal topics")
	if err := e.parseTool(f, args); err != nil {
		return err
	}
	switch at {
	case "-1":
		at = "latest"
	case "-2":
		at = "earliest"
	case "-3":
		at = "max-timestamp"
	}
	only, err := partitionList(partitions)
	if err != nil {
		return err
	}
	matches, err := nameFilter(topic)
	if err != nil {
		return err
	}
	if pairs != "" {
		return &usageError{message: "--topic-partitions is not supported here: use --topic and --partitions"}
	}
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		m, err := a.topics(ctx)
		if err != nil {
			return err
		}
		var names []string
		for _, t := range m.Topics.Sorted() {
			if matches(t.Topic) && !(excludeInternal && t.IsInternal) {
				names = append(names, t.Topic)
			}
		}
		if len(names) == 0 {
			return &toolError{text: "Error: Could not match any topic-partitions with the specified filters"}
		}
		listed, err := a.offsetsAt(ctx, at, names)
		if err != nil {
			return err
		}
		var errs []error
		listedEach(listed, func(o kadm.ListedOffset) {
			switch {
			case len(only) > 0 && !slices.Contains(only, o.Partition):
			case o.Err != nil:
				errs = append(errs, wrapFailure(o.Err, "cannot list offsets of %s-%d", o.Topic, o.Partition))
			case o.Offset >= 0:
				fmt.Fprintf(e.stdout, "%s:%d:%d\n", o.Topic, o.Partition, o.Offset)
			}
		})
		return errors.Join(errs...)
	})
}

func listedEach(l kadm.ListedOffsets, fn func(kadm.ListedOffset)) {
	for _, o := range sortedOffsets(l) {
		fn(o)
	}
}
