package kafkatools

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

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// topicsOptions holds the options of kafka-topics.
type topicsOptions struct {
	create, list, describe, alter, del            bool
	topic, topicID, assignment                    string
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
	e.addZooKeeperFlag(f)
	f.Bool(&o.create, "create", 0, "create a topic")
	f.Bool(&o.list, "list", 0, "list topics")
	f.Bool(&o.describe, "describe", 0, "describe topics")
	f.Bool(&o.alter, "alter", 0, "add partitions to topics")
	f.Bool(&o.del, "delete", 0, "delete topics")
	f.String(&o.topic, "topic", 0, "NAME", "the topic; a regular expression except with --create")
	f.NotEmpty()
	f.String(&o.topicID, "topic-id", 0, "ID", "describe the topic with this id")
	f.withoutEffect("partition-size-limit-per-response", "N", "all partitions are described in any case")
	f.reject("delete-config", "use kafka-configs.sh")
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
	f.Bool(&o.overrides, "topics-with-overrides", 0, "only topics with settings that are not defaults")
	if err := e.parseAdminFlags(f, args); err != nil {
		return err
	}
	if err := o.check(f); err != nil {
		return err
	}
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		if o.create {
			return e.kafkaCreateTopic(ctx, a, &o)
		}
		topics, err := o.chooseTopics(ctx, a)
		if err != nil {
			return err
		}
		names := topics.Names()
		switch {
		case o.list:
			fmt.Fprintln(e.Stdout, strings.Join(names, "\n"))
			return nil
		case len(names) == 0:
			return nil
		case o.describe:
			return e.kafkaDescribeTopics(ctx, a, topics, &o)
		case o.alter:
			return e.kafkaAlterTopics(ctx, a, topics, &o)
		}
		var doomed []ops.TopicRef
		for _, name := range names {
			doomed = append(doomed, ops.TopicRef{Name: name})
		}
		for _, err := range ops.DeleteTopics(ctx, a.AsClient(), doomed) {
			if code, isRejected := errors.AsType[*kerr.Error](err); isRejected && !(o.ifExists && errors.Is(code, kerr.UnknownTopicOrPartition)) {
				return topicsError("%s", code)
			} else if !isRejected && err != nil {
				return err
			}
		}
		return nil
	})
}

func (o *topicsOptions) check(f *toolFlags) error {
	const filters = "under-replicated-partitions unavailable-partitions under-min-isr-partitions at-min-isr-partitions"
	if err := f.checkAction(map[string]string{
		"create":   "partitions replication-factor replica-assignment config if-not-exists",
		"alter":    "partitions replica-assignment if-exists",
		"delete":   "if-exists",
		"list":     "exclude-internal",
		"describe": "topic-id if-exists exclude-internal topics-with-overrides " + filters,
	}); err != nil {
		return err
	}
	switch {
	case (o.create || o.alter || o.del) && o.topic == "":
		return cmdline.Usagef(`Missing required argument "[topic]"`)
	case o.alter && !f.isGiven("partitions"):
		return cmdline.Usagef(`Missing required argument "[partitions]"`)
	case f.isGiven("partitions") && o.partitions < 1:
		return topicsError("The partitions must be greater than 0")
	case f.isGiven("replication-factor") && (o.replicas < 1 || o.replicas > math.MaxInt16):
		return topicsError("The replication factor must be between 1 and %d inclusive", math.MaxInt16)
	case o.create:
		return f.checkExclusive("replica-assignment", "partitions", "replication-factor")
	}
	return f.checkExclusive("topics-with-overrides", strings.Fields(filters)...)
}

// chooseTopics returns the topics that --topic-id names, or else those that --topic matches.
func (o *topicsOptions) chooseTopics(ctx context.Context, a *admin) (kadm.TopicDetails, error) {
	matches, err := topicNameMatcher(o.topic)
	if err != nil {
		return nil, err
	}
	m, err := a.TopicMetadata(ctx)
	if err != nil {
		return nil, err
	}
	hasID := o.topicID != "" && o.topicID != protocol.UUID{}.String()
	maps.DeleteFunc(m.Topics, func(name string, t kadm.TopicDetail) bool {
		isChosen := matches(name)
		if hasID {
			isChosen = ops.FormatTopicID(t.ID) == o.topicID
		}
		return !isChosen || (o.excludeInternal && t.IsInternal)
	})
	switch {
	case len(m.Topics) > 0 || o.list || o.ifExists:
	case hasID:
		return nil, topicsError("TopicId '%s' does not exist as expected", o.topicID)
	case o.topic != "":
		return nil, topicsError("Topic '%s' does not exist as expected", o.topic)
	}
	return m.Topics, nil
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
	a.awaitBrokers(ctx, int(o.replicas))
	topic := &ops.NewTopic{Name: o.topic, Partitions: o.partitions, Replicas: int16(o.replicas), Assignment: assignment, Configs: configs}
	switch err := ops.CreateTopics(ctx, a.AsClient(), []*ops.NewTopic{topic}, false)[0]; {
	case err == nil:
		fmt.Fprintf(e.Stdout, "Created topic %s.\n", o.topic)
	case !o.ifNotExists || !errors.Is(err, kerr.TopicAlreadyExists):
		return asTopicsError(err)
	}
	return nil
}

// asTopicsError words a broker's rejection as the tool does. It returns any other error as it is.
func asTopicsError(err error) error {
	failure, isOfRequest := errors.AsType[*ops.Error](err)
	if code, isRejected := errors.AsType[*kerr.Error](err); isOfRequest && isRejected {
		return topicsError("%s", cmp.Or(failure.Message, code.Description))
	}
	return err
}

const (
	brokerPollInterval = 250 * time.Millisecond
	lateBrokerWait     = 5 * time.Second
)

// awaitBrokers waits a short time until the cluster has count brokers. Init scripts wait only for the first broker, and the others
// register while Java's tool starts. The next request reports any error.
func (a *admin) awaitBrokers(ctx context.Context, count int) {
	wait := min(lateBrokerWait, a.env.Timeout/2)
	for began := time.Now(); count > 1 && time.Since(began) < wait; time.Sleep(brokerPollInterval) {
		if brokers, err := ops.BrokerIDs(ctx, a.Raw); err != nil || len(brokers) >= count {
			return
		}
	}
}

// kafkaAlterTopics adds partitions. --replica-assignment lists the existing partitions too, which do not change.
func (e *env) kafkaAlterTopics(ctx context.Context, a *admin, topics kadm.TopicDetails, o *topicsOptions) error {
	assignment, err := cmdline.ParseAssignments(o.assignment)
	if err != nil {
		return err
	}
	if len(assignment) > 0 && len(assignment) != int(o.partitions) {
		return topicsError("--replica-assignment must list all %d partitions", o.partitions)
	}
	var growths []ops.Growth
	for _, t := range topics.Sorted() {
		growths = append(growths, ops.Growth{Topic: t.Topic, Count: o.partitions, Assignment: assignment[min(len(t.Partitions), len(assignment)):]})
	}
	return asTopicsError(cmp.Or(ops.AddPartitions(ctx, a.AsClient(), growths, false)...))
}

func (e *env) kafkaDescribeTopics(ctx context.Context, a *admin, topics kadm.TopicDetails, o *topicsOptions) error {
	settings, minISR, err := describeTopicSettings(ctx, a, topics.Names())
	if err != nil {
		return err
	}
	moves, _ := a.ListPartitionReassignments(ctx, topics.TopicsSet()) // optional, because it needs a permission on the cluster
	replicationFactor := func(p kadm.PartitionDetail) int {
		return len(ops.Without(p.Replicas, moves[p.Topic][p.Partition].AddingReplicas))
	}
	eligibleOf := eligibleReplicasOf(ctx, a, topics)
	isFiltered := o.underReplicated || o.unavailable || o.underMin || o.atMin
	for _, t := range topics.Sorted() {
		if t.Err != nil {
			return session.WrapFailure(t.Err, "cannot read topic %s", t.Topic)
		}
		if !isFiltered && (!o.overrides || len(settings[t.Topic]) > 0) {
			fmt.Fprintf(e.Stdout, "Topic: %s\tTopicId: %s\tPartitionCount: %d\tReplicationFactor: %d\tConfigs: %s\n",
				t.Topic, ops.FormatTopicID(t.ID), len(t.Partitions), replicationFactor(t.Partitions[0]), strings.Join(settings[t.Topic], ","))
		}
		for _, p := range t.Partitions.Sorted() {
			if o.overrides || (isFiltered && !o.passesFilter(p, replicationFactor(p), minISR[t.Topic])) {
				continue
			}
			leader, moving := "none", ""
			if p.Leader >= 0 {
				leader = fmt.Sprint(p.Leader)
			}
			if move, isMoving := moves[t.Topic][p.Partition]; isMoving {
				moving = "\tAdding Replicas: " + joinWithCommas(move.AddingReplicas) + "\tRemoving Replicas: " + joinWithCommas(move.RemovingReplicas)
			}
			eligible, lastKnown := eligibleOf(p)
			fmt.Fprintf(e.Stdout, "\tTopic: %s\tPartition: %d\tLeader: %s\tReplicas: %s\tIsr: %s%s\tElr: %s\tLastKnownElr: %s\n",
				t.Topic, p.Partition, leader, joinWithCommas(p.Replicas), joinWithCommas(p.ISR), moving, eligible, lastKnown)
		}
	}
	return nil
}

// passesFilter reports whether one of the options such as --unavailable-partitions selects the partition.
func (o *topicsOptions) passesFilter(p kadm.PartitionDetail, replicationFactor, minISR int) bool {
	isOffline := p.Leader < 0
	return (o.underReplicated && len(p.ISR) < replicationFactor) || (o.unavailable && isOffline) ||
		(o.underMin && (isOffline || len(p.ISR) < minISR)) || (o.atMin && len(p.ISR) == minISR)
}

// describeTopicSettings returns for each topic its min.insync.replicas, and as KEY=VALUE the settings that are not defaults.
// These include what the topic inherits from the broker's settings.
func describeTopicSettings(ctx context.Context, a *admin, names []string) (settings map[string][]string, minISR map[string]int, err error) {
	resources, err := a.DescribeConfigs(ctx, ops.ConfigsRequest(kmsg.ConfigResourceTypeTopic, names))
	settings, minISR = map[string][]string{}, map[string]int{}
	for _, r := range resources {
		for _, c := range r.Configs {
			if c.Source != kmsg.ConfigSourceDefaultConfig && !c.IsDefault {
				settings[r.ResourceName] = append(settings[r.ResourceName], c.Name+"="+stringOrNull(c.Value))
			}
			if c.Name == "min.insync.replicas" {
				minISR[r.ResourceName], _ = strconv.Atoi(stringOrNull(c.Value)) // the broker has validated it
			}
		}
		slices.Sort(settings[r.ResourceName])
	}
	return settings, minISR, err
}

// eligibleReplicasOf returns a function that formats the lists of KIP-966 for a partition. Only under-replicated partitions can
// have them. They are "N/A" if the brokers do not report them, as with Apache Kafka's tool.
func eligibleReplicasOf(ctx context.Context, a *admin, topics kadm.TopicDetails) func(kadm.PartitionDetail) (string, string) {
	isUnderReplicated := func(p kadm.PartitionDetail) bool { return len(p.ISR) < len(p.Replicas) || p.Leader < 0 }
	var names []string
	for _, t := range topics.Sorted() {
		if slices.ContainsFunc(t.Partitions.Sorted(), isUnderReplicated) {
			names = append(names, t.Topic)
		}
	}
	lists, err := ops.DescribeEligibleReplicas(ctx, a.Raw, names)
	return func(p kadm.PartitionDetail) (eligible, lastKnown string) {
		if err != nil && isUnderReplicated(p) {
			return "N/A", "N/A"
		}
		found := lists[protocol.TopicPartition{Topic: p.Topic, Partition: p.Partition}]
		return joinWithCommas(found.Leaders), joinWithCommas(found.LastKnown)
	}
}

func joinWithCommas(list []int32) string { return ops.JoinIDs(list, ",") }
