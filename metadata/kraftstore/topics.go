package kraftstore

import (
	"context"
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// namesInResultOrder returns the distinct names of the items in the order that metadata.Store promises for results: first the names
// that occur once, then the duplicated names.
func namesInResultOrder[T any](items []T, name func(*T) string) []string {
	count := map[string]int{}
	for i := range items {
		count[name(&items[i])]++
	}
	var once, repeated []string
	for i := range items {
		switch n := name(&items[i]); {
		case count[n] == 1:
			once = append(once, n)
		case count[n] > 1:
			repeated = append(repeated, n)
			count[n] = 0
		}
	}
	return append(once, repeated...)
}

// CreateTopics implements metadata.Store. The handler does not authorize a topic that is named twice, so such a topic is
// rejected here and is not sent to the controller.
func (s *Store) CreateTopics(ctx context.Context, in metadata.CreateTopics) ([]metadata.CreateTopicResult, error) {
	named := map[string]int{}
	for i := range in.Topics {
		named[in.Topics[i].Name]++
	}
	names := namesInResultOrder(in.Topics, func(t *metadata.NewTopic) string { return t.Name })
	in.Topics = slices.DeleteFunc(slices.Clone(in.Topics), func(t metadata.NewTopic) bool { return named[t.Name] > 1 })
	results, err := s.createTopics(ctx, in)
	if err != nil {
		return nil, err
	}
	for _, name := range names[len(in.Topics):] {
		results = append(results, metadata.CreateTopicResult{Name: name, Partitions: -1, ReplicationFactor: -1, Err: errDuplicateTopic})
	}
	return results, nil
}

var errDuplicateTopic = protocol.Errorf(protocol.ErrInvalidRequest, "Duplicate topic name.")

// createTopics creates topics whose names differ.
func (s *Store) createTopics(ctx context.Context, in metadata.CreateTopics) ([]metadata.CreateTopicResult, error) {
	if len(in.Topics) == 0 { // all were rejected: a client without permissions must not use up the slots for commands
		return nil, nil
	}
	r := kmsg.NewPtrCreateTopicsRequest()
	r.Version, r.TimeoutMillis, r.ValidateOnly = r.MaxVersion(), commandTimeoutMs(ctx), in.ValidateOnly
	for _, t := range in.Topics {
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = t.Name, t.Partitions, t.ReplicationFactor
		for _, a := range t.Assignments {
			topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: a.Partition, Replicas: a.Brokers})
		}
		for _, c := range t.Configs {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: c.Name, Value: c.Value})
		}
		r.Topics = append(r.Topics, topic)
	}
	before := s.Image()
	resp, mayRepeat, err := s.runCommand(ctx, r)
	if err != nil {
		return nil, err
	}
	made := map[string]*kmsg.CreateTopicsResponseTopic{}
	topics := resp.(*kmsg.CreateTopicsResponse).Topics
	for i := range topics {
		made[topics[i].Topic] = &topics[i]
	}
	var results []metadata.CreateTopicResult
	for _, asked := range in.Topics {
		name := asked.Name
		t := made[name]
		if t == nil {
			results = append(results, metadata.CreateTopicResult{Name: name, Err: protocol.ErrUnknownServerError})
			continue
		}
		out := metadata.CreateTopicResult{Name: name, Err: errorOf(t.ErrorCode, t.ErrorMessage)}
		switch now := s.Image().Topic(name); {
		case out.Err == nil && t.ConfigErrorCode != 0 && now != nil:
			// The controller hides the settings from this client. The caller decides whether to show them, as for DescribeConfigs.
			out = s.createdTopic(now)
		case out.Err == nil:
			out.ID = t.TopicID
			out.Partitions = t.NumPartitions
			out.ReplicationFactor = t.ReplicationFactor
			out.Configs = topicConfigs(t.Configs)
		case mayRepeat && protocol.ErrorCode(t.ErrorCode) == protocol.ErrTopicAlreadyExists && before.Topic(name) == nil && now != nil:
			// An earlier attempt created the topic.
			out = s.createdTopic(now)
		}
		results = append(results, out)
	}
	return results, nil
}

// createdTopic returns the result for a topic that is in the image.
func (s *Store) createdTopic(t *metadata.Topic) metadata.CreateTopicResult {
	return metadata.CreateTopicResult{Name: t.Name, ID: t.ID, Partitions: int32(len(t.Partitions)),
		ReplicationFactor: int16(len(t.Partitions[0].Replicas)), Configs: s.Image().Config(metadata.TopicResource, t.Name)}
}

// topicConfigs returns the settings that were set for the topic itself.
func topicConfigs(all []kmsg.CreateTopicsResponseTopicConfig) map[string]string {
	const setForTopic = 1
	set := map[string]string{}
	for _, c := range all {
		if c.Source == setForTopic && c.Value != nil {
			set[c.Name] = *c.Value
		}
	}
	return set
}

// DeleteTopics implements metadata.Store.
func (s *Store) DeleteTopics(ctx context.Context, refs []metadata.TopicRef) ([]metadata.DeleteTopicResult, error) {
	if len(refs) == 0 { // as in createTopics
		return nil, nil
	}
	r := kmsg.NewPtrDeleteTopicsRequest()
	r.Version, r.TimeoutMillis = r.MaxVersion(), commandTimeoutMs(ctx)
	before := s.Image()
	for _, ref := range refs {
		topic := kmsg.NewDeleteTopicsRequestTopic()
		topic.TopicID = ref.ID
		if ref.Name != "" {
			topic.Topic = &ref.Name
		}
		r.Topics = append(r.Topics, topic)
	}
	resp, mayRepeat, err := s.runCommand(ctx, r)
	if err != nil {
		return nil, err
	}
	var results []metadata.DeleteTopicResult
	for _, t := range resp.(*kmsg.DeleteTopicsResponse).Topics {
		out := metadata.DeleteTopicResult{ID: t.TopicID, Err: errorOf(t.ErrorCode, t.ErrorMessage)}
		if t.Topic != nil {
			out.Name = *t.Topic
		}
		code := protocol.ErrorCode(t.ErrorCode)
		if mayRepeat && (code == protocol.ErrUnknownTopicOrPartition || code == protocol.ErrUnknownTopicID) {
			known := before.TopicByID(out.ID)
			if out.ID.IsZero() {
				known = before.Topic(out.Name)
			}
			if known != nil { // an earlier attempt deleted it
				out = metadata.DeleteTopicResult{Name: known.Name, ID: known.ID}
			}
		}
		results = append(results, out)
	}
	sortInRequestOrder(results, refs)
	return results, nil
}

// sortInRequestOrder puts results into the order in which their topics were first named. The controller shuffles them.
func sortInRequestOrder(results []metadata.DeleteTopicResult, refs []metadata.TopicRef) {
	first := map[metadata.TopicRef]int{}
	for i, ref := range slices.Backward(refs) {
		first[ref] = i
	}
	position := func(r metadata.DeleteTopicResult) int {
		at := len(refs)
		for _, ref := range []metadata.TopicRef{{Name: r.Name}, {ID: r.ID}, {Name: r.Name, ID: r.ID}} {
			if i, asked := first[ref]; asked && (ref != metadata.TopicRef{} || (r.Name == "" && r.ID.IsZero())) {
				at = min(at, i)
			}
		}
		return at
	}
	slices.SortStableFunc(results, func(a, b metadata.DeleteTopicResult) int { return position(a) - position(b) })
}

// CreatePartitions implements metadata.Store.
func (s *Store) CreatePartitions(ctx context.Context, in metadata.CreatePartitions) ([]metadata.TopicResult, error) {
	if len(in.Topics) == 0 { // as in createTopics
		return nil, nil
	}
	r := kmsg.NewPtrCreatePartitionsRequest()
	r.Version, r.TimeoutMillis, r.ValidateOnly = r.MaxVersion(), commandTimeoutMs(ctx), in.ValidateOnly
	wanted := map[string]int32{}
	for _, t := range in.Topics {
		topic := kmsg.NewCreatePartitionsRequestTopic()
		topic.Topic, topic.Count = t.Topic, t.Count
		if t.Assignments != nil {
			topic.Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{}
		}
		for _, replicas := range t.Assignments {
			topic.Assignment = append(topic.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: replicas})
		}
		r.Topics = append(r.Topics, topic)
		wanted[t.Topic] = t.Count
	}
	before := s.Image()
	resp, mayRepeat, err := s.runCommand(ctx, r)
	if err != nil {
		return nil, err
	}
	errs := map[string]error{}
	for _, t := range resp.(*kmsg.CreatePartitionsResponse).Topics {
		errs[t.Topic] = errorOf(t.ErrorCode, t.ErrorMessage)
		old, now := before.Topic(t.Topic), s.Image().Topic(t.Topic)
		if mayRepeat && protocol.ErrorCode(t.ErrorCode) == protocol.ErrInvalidPartitions && old != nil && now != nil &&
			int32(len(old.Partitions)) < wanted[t.Topic] && int32(len(now.Partitions)) == wanted[t.Topic] {
			errs[t.Topic] = nil // an earlier attempt created them
		}
	}
	var results []metadata.TopicResult
	for _, name := range namesInResultOrder(in.Topics, func(t *metadata.NewPartitions) string { return t.Topic }) {
		err, found := errs[name]
		if !found {
			err = protocol.ErrUnknownServerError
		}
		results = append(results, metadata.TopicResult{Topic: name, Err: err})
	}
	return results, nil
}

// groupByTopic groups partitions by topic. Topics are in order of first appearance.
func groupByTopic(partitions []protocol.TopicPartition) (topics []string, numbers map[string][]int32) {
	numbers = map[string][]int32{}
	for _, p := range partitions {
		if numbers[p.Topic] == nil {
			topics = append(topics, p.Topic)
		}
		numbers[p.Topic] = append(numbers[p.Topic], p.Partition)
	}
	return topics, numbers
}

// ElectLeaders implements metadata.Store.
func (s *Store) ElectLeaders(ctx context.Context, in metadata.ElectLeaders) ([]metadata.PartitionResult, error) {
	r := kmsg.NewPtrElectLeadersRequest()
	r.Version, r.TimeoutMillis, r.ElectionType = r.MaxVersion(), commandTimeoutMs(ctx), int8(in.Type)
	if !in.All {
		r.Topics = []kmsg.ElectLeadersRequestTopic{}
		topics, numbers := groupByTopic(in.Partitions)
		for _, name := range topics {
			r.Topics = append(r.Topics, kmsg.ElectLeadersRequestTopic{Topic: name, Partitions: numbers[name]})
		}
	}
	resp, mayRepeat, err := s.runCommand(ctx, r)
	if err != nil {
		return nil, err
	}
	elected := resp.(*kmsg.ElectLeadersResponse)
	if elected.ErrorCode != 0 {
		return nil, protocol.ErrorCode(elected.ErrorCode)
	}
	var partitionResults []metadata.PartitionResult
	errs := map[protocol.TopicPartition]error{}
	for _, t := range elected.Topics {
		for _, p := range t.Partitions {
			out := metadata.PartitionResult{TopicPartition: protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}, Err: errorOf(p.ErrorCode, p.ErrorMessage)}
			if mayRepeat && protocol.ErrorCode(p.ErrorCode) == protocol.ErrElectionNotNeeded {
				out.Err = nil // the requested leader is in place, perhaps through an earlier attempt
			}
			partitionResults = append(partitionResults, out)
			errs[out.TopicPartition] = out.Err
		}
	}
	if in.All {
		return partitionResults, nil
	}
	results := make([]metadata.PartitionResult, len(in.Partitions))
	for i, tp := range in.Partitions {
		err, known := errs[tp]
		if !known {
			err = protocol.ErrUnknownServerError
		}
		results[i] = metadata.PartitionResult{TopicPartition: tp, Err: err}
	}
	return results, nil
}

// AlterPartitionReassignments implements metadata.Store.
func (s *Store) AlterPartitionReassignments(ctx context.Context, in metadata.AlterReassignments) ([]metadata.PartitionResult, error) {
	r := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	r.Version, r.TimeoutMillis, r.AllowReplicationFactorChange = r.MaxVersion(), commandTimeoutMs(ctx), !in.KeepReplicationFactor
	at := map[string]int{}
	before := s.Image()
	for _, a := range in.Reassignments {
		i, known := at[a.Topic]
		if !known {
			i = len(r.Topics)
			at[a.Topic] = i
			topic := kmsg.NewAlterPartitionAssignmentsRequestTopic()
			topic.Topic = a.Topic
			r.Topics = append(r.Topics, topic)
		}
		r.Topics[i].Partitions = append(r.Topics[i].Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: a.Partition, Replicas: a.Replicas})
	}
	resp, mayRepeat, err := s.runCommand(ctx, r)
	if err != nil {
		return nil, err
	}
	altered := resp.(*kmsg.AlterPartitionAssignmentsResponse)
	if err := errorOf(altered.ErrorCode, altered.ErrorMessage); err != nil {
		return nil, err
	}
	errs := map[protocol.TopicPartition]error{}
	for _, t := range altered.Topics {
		for _, p := range t.Partitions {
			tp := protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			errs[tp] = errorOf(p.ErrorCode, p.ErrorMessage)
			if old := before.Partition(tp); mayRepeat && protocol.ErrorCode(p.ErrorCode) == protocol.ErrNoReassignmentInProgress && old != nil && old.IsReassigning() {
				errs[tp] = nil // an earlier attempt cancelled it
			}
		}
	}
	results := make([]metadata.PartitionResult, len(in.Reassignments))
	for i, a := range in.Reassignments {
		err, found := errs[a.TopicPartition]
		if !found {
			err = protocol.ErrUnknownServerError
		}
		results[i] = metadata.PartitionResult{TopicPartition: a.TopicPartition, Err: err}
	}
	return results, nil
}

// ListPartitionReassignments implements metadata.Store. Without an active controller, it reads the last image.
func (s *Store) ListPartitionReassignments(ctx context.Context, partitions []protocol.TopicPartition) ([]metadata.ReassignmentState, error) {
	active, cancel := s.quorum.contextWhileActive(ctx)
	defer cancel()
	if err := s.catchUpForClient(active); err != nil && (ctx.Err() != nil || (active.Err() == nil && s.quorum.isActive())) {
		return nil, err
	}
	return controller.ListPartitionReassignments(s.Image(), partitions), nil
}

// AlterPartition implements metadata.Store.
func (s *Store) AlterPartition(ctx context.Context, in metadata.AlterPartition) ([]metadata.AlterPartitionResult, error) {
	r := kmsg.NewPtrAlterPartitionRequest()
	r.Version, r.BrokerID, r.BrokerEpoch = r.MaxVersion(), in.Broker, in.Epoch
	at := map[protocol.UUID]int{}
	for _, change := range in.Partitions {
		i, known := at[change.TopicID]
		if !known {
			i = len(r.Topics)
			at[change.TopicID] = i
			topic := kmsg.NewAlterPartitionRequestTopic()
			topic.TopicID = change.TopicID
			r.Topics = append(r.Topics, topic)
		}
		p := kmsg.NewAlterPartitionRequestTopicPartition()
		p.Partition = change.Partition
		p.LeaderEpoch = change.LeaderEpoch
		p.PartitionEpoch = change.PartitionEpoch
		p.LeaderRecoveryState = int8(change.Recovery)
		for _, m := range change.ISR {
			p.NewISR = append(p.NewISR, m.Broker)
			p.NewEpochISR = append(p.NewEpochISR, kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{BrokerID: m.Broker, BrokerEpoch: m.Epoch})
		}
		r.Topics[i].Partitions = append(r.Topics[i].Partitions, p)
	}
	resp, _, err := s.runBrokerCommand(ctx, r)
	if err != nil {
		return nil, err
	}
	altered := resp.(*kmsg.AlterPartitionResponse)
	if altered.ErrorCode != 0 {
		return nil, protocol.ErrorCode(altered.ErrorCode)
	}
	type key struct {
		topic  protocol.UUID
		number int32
	}
	states := map[key]*kmsg.AlterPartitionResponseTopicPartition{}
	for _, t := range altered.Topics {
		for i := range t.Partitions {
			states[key{t.TopidID, t.Partitions[i].Partition}] = &t.Partitions[i]
		}
	}
	results := make([]metadata.AlterPartitionResult, len(in.Partitions))
	image := s.Image()
	for i, change := range in.Partitions {
		out := &results[i]
		out.TopicID, out.Partition = change.TopicID, change.Partition
		state, known := states[key{change.TopicID, change.Partition}], image.TopicByID(change.TopicID).Partition(change.Partition)
		switch {
		case state == nil:
			out.Err = protocol.ErrUnknownServerError
		case state.ErrorCode != 0:
			out.Err = protocol.ErrorCode(state.ErrorCode)
		case known == nil:
			out.Err = protocol.ErrUnknownTopicID // the topic has since been deleted
		default:
			// The response contains neither replicas nor directories, so take them from the image. The image may already
			// have a newer state than the response.
			next := *known
			if known.PartitionEpoch < state.PartitionEpoch {
				next.Leader, next.LeaderEpoch, next.PartitionEpoch = state.LeaderID, state.LeaderEpoch, state.PartitionEpoch
				next.ISR, next.Recovery = slices.Clone(state.ISR), metadata.LeaderRecoveryState(state.LeaderRecoveryState)
			}
			out.State = &next
		}
	}
	return results, nil
}

// AssignReplicasToDirs implements metadata.Store.
func (s *Store) AssignReplicasToDirs(ctx context.Context, in metadata.AssignReplicasToDirs) ([]metadata.AssignDirResult, error) {
	r := kmsg.NewPtrAssignReplicasToDirsRequest()
	r.BrokerID, r.BrokerEpoch = in.Broker, in.Epoch
	type place struct{ directory, topic protocol.UUID }
	dirs, topics := map[protocol.UUID]int{}, map[place]int{}
	for _, a := range in.Assignments {
		d, known := dirs[a.Directory]
		if !known {
			d = len(r.Directories)
			dirs[a.Directory] = d
			r.Directories = append(r.Directories, kmsg.AssignReplicasToDirsRequestDirectory{ID: a.Directory})
		}
		dir := &r.Directories[d]
		t, known := topics[place{a.Directory, a.TopicID}]
		if !known {
			t = len(dir.Topics)
			topics[place{a.Directory, a.TopicID}] = t
			dir.Topics = append(dir.Topics, kmsg.AssignReplicasToDirsRequestDirectoryTopic{TopicID: a.TopicID})
		}
		dir.Topics[t].Partitions = append(dir.Topics[t].Partitions, kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{Partition: a.Partition})
	}
	resp, _, err := s.runBrokerCommand(ctx, r)
	if err != nil {
		return nil, err
	}
	assigned := resp.(*kmsg.AssignReplicasToDirsResponse)
	if assigned.ErrorCode != 0 {
		return nil, protocol.ErrorCode(assigned.ErrorCode)
	}
	errs := map[metadata.DirAssignment]error{}
	for _, d := range assigned.Directories {
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				errs[metadata.DirAssignment{Directory: d.ID, TopicID: t.TopicID, Partition: p.Partition}] = errorOf(p.ErrorCode, nil)
			}
		}
	}
	results := make([]metadata.AssignDirResult, len(in.Assignments))
	for i, a := range in.Assignments {
		err, found := errs[a]
		if !found {
			err = protocol.ErrUnknownServerError
		}
		results[i] = metadata.AssignDirResult{DirAssignment: a, Err: err}
	}
	return results, nil
}
