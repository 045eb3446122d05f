package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// NewTopic is a topic to create.
type NewTopic struct {
	Name       string
	Partitions int32     // -1 for the default of the brokers, and with an Assignment
	Replicas   int16     // likewise
	Assignment [][]int32 // the brokers of each partition, or nil
	Configs    [][2]string

	// The creation sets these, and Partitions and Replicas. Old brokers report none of them.
	ID        [16]byte
	Effective map[string]string // the settings in force
}

// CreateTopics creates topics, or only validates them, and returns the error of each.
func CreateTopics(ctx context.Context, client Client, topics []*NewTopic, validateOnly bool) []error {
	req := &kmsg.CreateTopicsRequest{TimeoutMillis: changeTimeoutMs(client), ValidateOnly: validateOnly}
	byName := map[string]*NewTopic{}
	for _, t := range topics {
		asked := kmsg.CreateTopicsRequestTopic{Topic: t.Name, NumPartitions: t.Partitions, ReplicationFactor: t.Replicas}
		for i, replicas := range t.Assignment {
			asked.ReplicaAssignment = append(asked.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: replicas})
		}
		for _, kv := range t.Configs {
			asked.Configs = append(asked.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: kv[0], Value: &kv[1]})
		}
		req.Topics, byName[t.Name] = append(req.Topics, asked), t
	}
	found := map[string]error{}
	resp, err := request(ctx, client, req)
	for _, r := range resp.Topics {
		found[r.Topic] = ResponseError(r.ErrorCode, r.ErrorMessage, "cannot create topic %s", r.Topic)
		if t := byName[r.Topic]; t != nil {
			t.ID, t.Partitions, t.Replicas, t.Effective = r.TopicID, r.NumPartitions, r.ReplicationFactor, map[string]string{}
			for _, c := range r.Configs {
				t.Effective[c.Name] = orEmpty(c.Value)
			}
		}
	}
	return errorsOf(topics, func(t *NewTopic) string { return t.Name }, found, err, "cannot create topics")
}

// orZero returns an empty response for a request that has failed.
func orZero[T any](resp *T) *T { return cmp.Or(resp, new(T)) }

// PlanTopicCreation plans new topics, with an effect for each. The controller makes all checks.
func PlanTopicCreation(topics []*NewTopic, validateOnly bool) *Plan {
	return NewPlan(mapSlice(topics, func(t *NewTopic) Effect { return Effect{t.Name, "create topic " + t.Name} }),
		func(ctx context.Context, client Client) []error {
			return CreateTopics(ctx, client, topics, validateOnly)
		})
}

// Growth is a higher number of partitions for a topic.
type Growth struct {
	Topic      string
	Count      int32
	Assignment [][]int32 // the brokers of each new partition, or nil
}

func (g Growth) topic() string { return g.Topic }

// AddPartitions adds partitions without any check, and returns the error of each topic; see [PlanPartitions].
func AddPartitions(ctx context.Context, client Client, growths []Growth, validateOnly bool) []error {
	req := &kmsg.CreatePartitionsRequest{TimeoutMillis: changeTimeoutMs(client), ValidateOnly: validateOnly}
	for _, g := range growths {
		t := kmsg.CreatePartitionsRequestTopic{Topic: g.Topic, Count: g.Count}
		for _, replicas := range g.Assignment {
			t.Assignment = append(t.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: replicas})
		}
		req.Topics = append(req.Topics, t)
	}
	found := map[string]error{}
	resp, err := request(ctx, client, req)
	for _, r := range resp.Topics {
		found[r.Topic] = ResponseError(r.ErrorCode, r.ErrorMessage, "cannot add partitions to topic %s", r.Topic)
	}
	return errorsOf(growths, Growth.topic, found, err, "cannot add partitions")
}

// PlanPartitions plans more partitions, with an effect for each topic. A compacted topic with records needs a confirmation.
func PlanPartitions(ctx context.Context, client Client, growths []Growth, validateOnly bool) (*Plan, error) {
	p := NewPlan(mapSlice(growths, func(g Growth) Effect {
		return Effect{g.Topic, fmt.Sprintf("give topic %s %d partitions", g.Topic, g.Count)}
	}),
		func(ctx context.Context, client Client) []error {
			return AddPartitions(ctx, client, growths, validateOnly)
		})
	var err error
	if p.Warnings, err = ReviewGrowth(ctx, client, growths); err == nil && p.NeedsConfirmation() && !validateOnly {
		// A confirmation would not help with a change that the cluster rejects.
		if rejection := JoinErrors(AddPartitions(ctx, client, growths, true)); OutcomeOf(rejection) == NotDone {
			err = rejection
		}
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

// TopicRef names a topic. With an ID it does not name a later topic that has the same name.
type TopicRef struct {
	Name string
	ID   [16]byte
}

// DeleteTopics deletes topics without any check, and returns the error of each; see [PlanTopicDeletion].
func DeleteTopics(ctx context.Context, client Client, topics []TopicRef) []error {
	req := &kmsg.DeleteTopicsRequest{TimeoutMillis: changeTimeoutMs(client)}
	names := map[[16]byte]string{}
	for _, t := range topics {
		asked := kmsg.DeleteTopicsRequestTopic{TopicID: t.ID}
		if t.ID == [16]byte{} {
			asked.Topic = &t.Name
		}
		req.Topics, req.TopicNames, names[t.ID] = append(req.Topics, asked), append(req.TopicNames, t.Name), t.Name
	}
	found := map[string]error{}
	resp, err := request(ctx, client, req)
	for _, r := range resp.Topics {
		if r.ErrorCode == kerr.UnknownTopicID.Code { // callers know a topic by its name
			r.ErrorCode, r.ErrorMessage = kerr.UnknownTopicOrPartition.Code, nil
		}
		name := cmp.Or(orEmpty(r.Topic), names[r.TopicID])
		found[name] = ResponseError(r.ErrorCode, r.ErrorMessage, "cannot delete topic %s", name)
	}
	return errorsOf(topics, func(t TopicRef) string { return t.Name }, found, err, "cannot delete topics")
}

// TopicDeletion is a plan that deletes topics.
type TopicDeletion struct {
	*Plan
	Topics []TopicRef            // in the order of the effects
	Users  map[string]TopicUsers // lacks the topics on which no broker has reported
}

// PlanTopicDeletion plans the deletion of topics, with an effect for each. A topic needs a confirmation if it is in use, or has
// records that cannot come back. A confirmation does not hold for another topic that has taken one of the names.
func PlanTopicDeletion(ctx context.Context, client Client, names []string) (*TopicDeletion, error) {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	brokers, described, err := describeForChange(ctx, client, names)
	if err != nil {
		return nil, err
	}
	p := &TopicDeletion{Topics: mapSlice(names, func(name string) TopicRef { return TopicRef{name, described[name].TopicID} })}
	// The request has no ids, because the audit log would then lack the names.
	byName := mapSlice(names, func(name string) TopicRef { return TopicRef{Name: name} })
	p.Plan = NewPlan(mapSlice(names, func(name string) Effect { return Effect{name, "delete topic " + name} }),
		func(ctx context.Context, client Client) []error { return DeleteTopics(ctx, client, byName) })
	p.dependOn(p.Topics)
	p.Users, p.Warnings = FindSettledUsers(ctx, client, brokers, names)
	p.Warnings = append(p.Warnings, reviewDeletion(ctx, client, described, p.Users)...)
	return p, nil
}

// describeForChange returns the live brokers, and those of the topics that exist and that the user may see, with the user's
// permissions. It reports no error for the others, because the change itself gets the error that tells most.
func describeForChange(ctx context.Context, client Client, names []string) ([]int32, map[string]kmsg.MetadataResponseTopic, error) {
	req := metadataRequest(names...)
	req.IncludeTopicAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, nil, wrapError(err, "cannot list topics")
	}
	described := map[string]kmsg.MetadataResponseTopic{}
	for _, t := range resp.Topics {
		if t.ErrorCode == 0 {
			described[orEmpty(t.Topic)] = t
		}
	}
	return brokerIDsOf(resp), described, nil
}

// RecordDeletion is a plan that deletes the oldest records of a topic.
type RecordDeletion struct {
	*Plan
	Starts map[int32]int64 // after the execution, the new log start offset of each partition that is done
}

// PlanRecordDeletion plans to delete the records below an offset in some partitions, with an effect for each. It always needs a
// confirmation. It rejects what a broker would reject, before any partition has lost records.
func PlanRecordDeletion(ctx context.Context, client Client, topic string, before map[int32]int64) (*RecordDeletion, error) {
	op := "cannot delete records of topic " + topic
	_, described, err := describeForChange(ctx, client, []string{topic})
	if err != nil {
		return nil, err
	}
	p := &RecordDeletion{Plan: &Plan{Warnings: []Warning{risk(WarnDropsRecords, topic, "the change drops records")}}, Starts: map[int32]int64{}}
	p.dependOn(described[topic].TopicID)
	var mirrors map[string]mirrorapi.TopicState
	policies, err := readCleanupPolicies(ctx, client, described)
	if err == nil {
		mirrors, err = adminapi.MirrorTopicStates.Call(ctx, client, adminapi.Topics{Names: []string{topic}})
	}
	if err != nil && !errors.Is(err, adminapi.ErrNotSupported) { // a deletion needs no DescribeConfigs
		p.Warnings = append(p.Warnings, notice(WarnUnchecked, topic, "the settings of the topic are not checked: %v", err))
	}
	switch policy := policies[topic]; {
	case metadata.IsInternal(topic):
		return nil, reject(op, "it is an internal topic")
	case mirrors[topic].State != "" && mirrors[topic].State != metadata.MirrorWritable:
		return nil, reject(op, "it is a read-only mirror")
	case strings.Contains(policy, "compact") && !strings.Contains(policy, "delete"):
		return nil, reject(op, "it has cleanup.policy=%s", policy)
	}
	partitions := mapSlice(slices.Sorted(maps.Keys(before)), func(n int32) protocol.TopicPartition { return protocol.TopicPartition{Topic: topic, Partition: n} })
	ends, asked := ListOffsets(ctx, client, partitions, LatestOffset), kmsg.DeleteRecordsRequestTopic{Topic: topic}
	var effects []Effect
	for _, name := range partitions {
		offset, end := before[name.Partition], ends[name]
		if end.Err != nil {
			return nil, wrapError(end.Err, "cannot list offsets of %s", name)
		}
		if offset > end.Offset {
			return nil, reject(op, "offset %d is beyond the end of partition %d, which is %d", offset, name.Partition, end.Offset)
		}
		asked.Partitions = append(asked.Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: name.Partition, Offset: offset})
		effects = append(effects, Effect{name.String(), fmt.Sprintf("delete the records of %s below offset %d", name, offset)})
	}
	p.addStep(effects, func(ctx context.Context, client Client) []error { return p.send(ctx, client, asked) })
	return p, nil
}

func (p *RecordDeletion) send(ctx context.Context, client Client, asked kmsg.DeleteRecordsRequestTopic) []error {
	found := map[int32]error{}
	var err error
	req := &kmsg.DeleteRecordsRequest{TimeoutMillis: changeTimeoutMs(client), Topics: []kmsg.DeleteRecordsRequestTopic{asked}}
	for _, shard := range client.RequestSharded(ctx, req) {
		resp, _ := shard.Resp.(*kmsg.DeleteRecordsResponse)
		err = cmp.Or(err, shard.Err)
		for _, t := range orZero(resp).Topics {
			for _, r := range t.Partitions {
				found[r.Partition] = ResponseError(r.ErrorCode, nil, "cannot delete records of %s-%d", t.Topic, r.Partition)
				if r.ErrorCode == 0 {
					p.Starts[r.Partition] = r.LowWatermark
				}
			}
		}
	}
	partitionOf := func(r kmsg.DeleteRecordsRequestTopicPartition) int32 { return r.Partition }
	return errorsOf(asked.Partitions, partitionOf, found, err, "cannot delete records of topic "+asked.Topic)
}
