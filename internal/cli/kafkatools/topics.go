package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/recordio"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// topicsOptions holds the options of kafka-topics.
type topicsOptions struct {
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
	o := topicsOptions{partitions: -1, replicas: -1}
	f := e.newToolFlags()
	f.Bool(&o.create, "create", 0, "create a topic")
	f.Bool(&o.list, "list", 0, "list topics")
	f.Bool(&o.describe, "describe", 0, "describe topics")
	f.Bool(&o.alter, "alter", 0, "add partitions to topics")
	f.Bool(&o.del, "delete", 0, "delete topics")
	f.String(&o.topic, "topic", 0, "NAME", "the topic; a regular expression except with --create")
	f.Int32(&o.partitions, "partitions", 0, "N", "number of partitions")
	f.Int32(&o.replicas, "replication-factor", 0, "N", "replicas of each partition")
	f.String(&o.assignment, "replica-assignment", 0, "0:1,1:2", "brokers of each partition")
	f.Strings(&o.configs, "config", 0, "KEY=VALUE", "a setting of a topic that is created")
	f.Bool(&o.ifExists, "if-exists", 0, "do nothing if the topic does not exist")
	f.Bool(&o.ifNotExists, "if-not-exists", 0, "do nothing if the topic exists")
	f.Bool(&o.excludeInternal, "exclude-internal", 0, "exclude internal topics")
	f.Bool(&o.underReplicated, "under-replicated-partitions", 0, "describe only under-replicated partitions")
	f.Bool(&o.unavailable, "unavailable-partitions", 0, "describe only partitions without a leader")
	f.Bool(&o.underMin, "under-min-isr-partitions", 0, "describe only partitions below min.insync.replicas")
	f.Bool(&o.atMin, "at-min-isr-partitions", 0, "describe only partitions at min.insync.replicas")
	f.Bool(&o.overrides, "topics-with-overrides", 0, "only topics with settings of their own")
	if err := e.parseToolFlags(f, args); err != nil {
		return err
	}
	if cmdline.CountTrue(o.create, o.list, o.describe, o.alter, o.del) != 1 {
		return &cmdline.UsageError{Message: "Command must include exactly one action: --list, --describe, --create, --alter or --delete"}
	}
	if err := cmp.Or(f.checkExclusive("alter", "config", "replication-factor"),
		f.checkExclusive("delete", "config", "partitions", "replication-factor", "replica-assignment", "topics-with-overrides",
			"under-replicated-partitions", "unavailable-partitions", "under-min-isr-partitions", "at-min-isr-partitions")); err != nil {
		return err
	}
	if (o.create || o.alter || o.del) && o.topic == "" {
		return &cmdline.UsageError{Message: "Missing required argument \"[topic]\""}
	}
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		if o.create {
			return e.kafkaCreateTopic(ctx, a, &o)
		}
		matches, err := topicNameMatcher(o.topic)
		if err != nil {
			return err
		}
		m, err := a.TopicMetadata(ctx)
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
				fmt.Fprintln(e.Stdout, name)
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

func (e *env) kafkaCreateTopic(ctx context.Context, a *admin, o *topicsOptions) error {
	configs, err := cmdline.KeyValues(o.configs)
	if err != nil {
		return err
	}
	assignment, err := cmdline.ParseAssignments(o.assignment)
	if err != nil {
		return err
	}
	if strings.ContainsAny(o.topic, "._") {
		fmt.Fprintln(e.Stdout, "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. "+
			"To avoid issues it is best to use either, but not both.")
	}
	created, err := a.CreateTopics(ctx, []string{o.topic}, o.partitions, o.replicas, assignment, configs, false)
	if err != nil {
		return session.WrapFailure(err, "cannot create topic %s", o.topic)
	}
	for _, r := range created {
		switch {
		case r.ErrorCode == kerr.TopicAlreadyExists.Code && o.ifNotExists:
		case r.ErrorCode != 0:
			return topicsError("%s", brokerErrorMessage(r.ErrorCode, r.ErrorMessage))
		default:
			fmt.Fprintf(e.Stdout, "Created topic %s.\n", r.Topic)
		}
	}
	return nil
}

func (e *env) kafkaAlterTopics(ctx context.Context, a *admin, names []string, o *topicsOptions) error {
	assignment, err := cmdline.ParseAssignments(o.assignment)
	if err != nil {
		return err
	}
	grown, err := a.AddPartitions(ctx, names, o.partitions, assignment, false)
	if err != nil {
		return err
	}
	for _, r := range grown {
		if r.ErrorCode != 0 {
			return topicsError("%s", brokerErrorMessage(r.ErrorCode, r.ErrorMessage))
		}
	}
	return nil
}

func (e *env) kafkaDescribeTopics(ctx context.Context, a *admin, names []string, o *topicsOptions) error {
	if len(names) == 0 {
		return nil
	}
	all, err := a.DescribeTopics(ctx, names)
	if err != nil {
		return err
	}
	minISR := map[string]int{}
	if o.underMin || o.atMin {
		if minISR, err = ops.MinISRs(ctx, a.Raw, names); err != nil {
			return err
		}
	}
	eligibleOf := eligibleReplicasOf(ctx, a, all)
	partial := o.underReplicated || o.unavailable || o.underMin || o.atMin
	for _, t := range all {
		if o.overrides && len(t.Configs) == 0 {
			continue
		}
		if !partial {
			var configs []string
			for _, key := range slices.Sorted(maps.Keys(t.Configs)) {
				configs = append(configs, key+"="+t.Configs[key])
			}
			fmt.Fprintf(e.Stdout, "Topic: %s\tTopicId: %s\tPartitionCount: %d\tReplicationFactor: %d\tConfigs: %s\n",
				t.Name, t.ID, len(t.Partitions), t.ReplicationFactor, strings.Join(configs, ","))
		}
		if o.overrides {
			continue
		}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if partial && !((o.underReplicated && len(p.ISR) < len(p.Replicas)) || (o.unavailable && p.Leader < 0) ||
				(o.underMin && len(p.ISR) < minISR[t.Name]) || (o.atMin && len(p.ISR) == minISR[t.Name])) {
				continue
			}
			leader := "none"
			if p.Leader >= 0 {
				leader = fmt.Sprint(p.Leader)
			}
			eligible, lastKnown := eligibleOf(t.Name, p)
			fmt.Fprintf(e.Stdout, "\tTopic: %s\tPartition: %d\tLeader: %s\tReplicas: %s\tIsr: %s\tElr: %s\tLastKnownElr: %s\n",
				t.Name, p.Partition, leader, joinWithCommas(p.Replicas), joinWithCommas(p.ISR), eligible, lastKnown)
		}
	}
	return nil
}

// eligibleReplicasOf returns a function that formats the lists of KIP-966 for a partition. Only under-replicated partitions can
// have them. They are "N/A" if the brokers do not tell them, as with Apache Kafka's tool.
func eligibleReplicasOf(ctx context.Context, a *admin, topics []ops.TopicDescription) func(string, *ops.PartitionDescription) (string, string) {
	isUnderReplicated := func(p ops.PartitionDescription) bool { return len(p.ISR) < len(p.Replicas) || p.Leader < 0 }
	var names []string
	for _, t := range topics {
		if slices.ContainsFunc(t.Partitions, isUnderReplicated) {
			names = append(names, t.Name)
		}
	}
	lists, err := ops.DescribeEligibleReplicas(ctx, a.Raw, names)
	return func(topic string, p *ops.PartitionDescription) (eligible, lastKnown string) {
		if err != nil && isUnderReplicated(*p) {
			return "N/A", "N/A"
		}
		found := lists[protocol.TopicPartition{Topic: topic, Partition: p.Partition}]
		return joinWithCommas(found.Leaders), joinWithCommas(found.LastKnown)
	}
}

func joinWithCommas(list []int32) string {
	text := make([]string, len(list))
	for i, n := range list {
		text[i] = strconv.Itoa(int(n))
	}
	return strings.Join(text, ",")
}

// runKafkaGetOffsets prints topic:partition:offset lines.
func runKafkaGetOffsets(e *env, args []string) error {
	topic := ""
	at := "latest"
	partitions := ""
	pairs := ""
	excludeInternal := false
	f := e.newToolFlags()
	f.String(&e.Bootstrap, "broker-list", 0, "HOST:PORT,...", "older name of --bootstrap-server")
	f.String(&topic, "topic", 0, "NAME", "regular expression for the topic names (default: all topics)")
	f.String(&at, "time", 0, "TIME", "timestamp in milliseconds, or latest (-1), earliest (-2), max-timestamp (-3) (default: latest)")
	f.String(&partitions, "partitions", 0, "0,1", "only these partitions")
	f.String(&pairs, "topic-partitions", 0, "TOPIC:0,...", "not supported: use --topic and --partitions")
	f.Bool(&excludeInternal, "exclude-internal-topics", 0, "exclude internal topics")
	if err := e.parseToolFlags(f, args); err != nil {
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
	only, err := cmdline.PartitionList(partitions)
	if err != nil {
		return err
	}
	matches, err := topicNameMatcher(topic)
	if err != nil {
		return err
	}
	if pairs != "" {
		return &cmdline.UsageError{Message: "--topic-partitions is not supported here: use --topic and --partitions"}
	}
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		m, err := a.TopicMetadata(ctx)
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
		listed, err := recordio.OffsetsAt(ctx, a.Admin, at, names)
		if err != nil {
			return err
		}
		var errs []error
		forEachSortedOffset(listed, func(o kadm.ListedOffset) {
			switch {
			case len(only) > 0 && !slices.Contains(only, o.Partition):
			case o.Err != nil:
				errs = append(errs, session.WrapFailure(o.Err, "cannot list offsets of %s-%d", o.Topic, o.Partition))
			case o.Offset >= 0:
				fmt.Fprintf(e.Stdout, "%s:%d:%d\n", o.Topic, o.Partition, o.Offset)
			}
		})
		return errors.Join(errs...)
	})
}

func forEachSortedOffset(l kadm.ListedOffsets, fn func(kadm.ListedOffset)) {
	for _, o := range ops.SortedOffsets(l) {
		fn(o)
	}
}
