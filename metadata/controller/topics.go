package controller

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

// clusterMetadataTopic is the name of the log that KRaft keeps its metadata in.
const clusterMetadataTopic = "__cluster_metadata"

func brokerName(id int32) string { return strconv.Itoa(int(id)) }

// CreateTopics creates topics; see metadata.Store.
func (c *Controller) CreateTopics(m *metadata.Image, cmd metadata.CreateTopics) ([]metadata.Record, []metadata.CreateTopicResult) {
	names := map[string]int{}
	for _, t := range cmd.Topics {
		names[t.Name]++
	}
	maker := c.newTopicMaker(m, c.opts.MaxPartitionsPerCommand)
	maker.isOnDemand = cmd.OnDemand
	results := make([]metadata.CreateTopicResult, 0, len(names))
	var records []metadata.Record
	for _, t := range cmd.Topics {
		if names[t.Name] > 1 {
			continue
		}
		result := metadata.CreateTopicResult{Name: t.Name, Partitions: -1, ReplicationFactor: -1}
		// A producer that still runs must not create a mirror's topic, because its records would be on the wrong site.
		var made []metadata.Record
		err := metadata.ErrMirrorTopic
		if !m.IsDropped(t.Name) {
			made, err = maker.create(&t, &result)
		}
		if err != nil {
			result = metadata.CreateTopicResult{Name: t.Name, Partitions: -1, ReplicationFactor: -1, Err: err}
		}
		records = append(records, made...)
		results = append(results, result)
	}
	for _, t := range cmd.Topics {
		if names[t.Name] > 1 {
			names[t.Name] = 0
			results = append(results, metadata.CreateTopicResult{Name: t.Name, Partitions: -1, ReplicationFactor: -1,
				Err: protocol.Errorf(protocol.ErrInvalidRequest, "Duplicate topic name.")})
		}
	}
	if cmd.ValidateOnly {
		return nil, results
	}
	return records, results
}

// topicMaker builds the records for the topics and partitions that one command creates.
type topicMaker struct {
	c       *Controller
	m       *metadata.Image
	placer  *replicaPlacer
	room    int // number of partitions that the command may still create
	dirs    map[int32]protocol.UUID
	tenants *tenant.Checker
	budget  *commandBudget

	isOnDemand bool // see metadata.CreateTopics
}

func (c *Controller) newTopicMaker(m *metadata.Image, room int) topicMaker {
	tenants := c.newTenantChecker(m)
	return topicMaker{c: c, m: m, room: room, tenants: tenants, budget: c.newBudget(m, tenants)}
}

// needsBudget reports whether a new topic must fit the budget. Brokers can always create the topics for their own state.
func (k *topicMaker) needsBudget(topic string) bool {
	return !k.isOnDemand || !k.tenants.IsExempt(topic)
}

// checkLimits checks a new topic against the rules for tenants, and its size against the budget.
func (k *topicMaker) checkLimits(topic string, partitions, replicas int, configs map[string]string) error {
	if err := k.tenants.CheckTopic(topic, partitions, replicas, configs); err != nil {
		return err
	}
	if partitions > k.room || !k.needsBudget(topic) { // place rejects the first case with the error of Apache Kafka
		return nil
	}
	return k.budget.check(topicResource(topic), newTopicSize(topic, partitions, configs))
}

var errTooLarge = &protocol.Error{Code: protocol.ErrPolicyViolation, Message: "Unable to perform excessively large batch operation."}

func (k *topicMaker) create(t *metadata.NewTopic, result *metadata.CreateTopicResult) ([]metadata.Record, error) {
	if err := k.checkName(t.Name); err != nil {
		return nil, err
	}
	configs, err := k.checkConfigs(t)
	if err != nil {
		return nil, err
	}
	isEncrypted := k.m.WantsEncryption(configs)
	if isEncrypted && k.m.OperatorKey() == "" {
		return nil, metadata.ErrNoKey
	}
	plan, err := k.plan(*t, configs)
	if err != nil {
		return nil, err
	}
	partitions, configs := plan.partitions, plan.configs
	k.room -= len(partitions)
	if k.needsBudget(t.Name) {
		if err := k.budget.admitPartitions(t.Name, newTopicSize(t.Name, len(partitions), configs), partitions); err != nil {
			return nil, err
		}
	}
	k.tenants.Count(t.Name, tenant.Use{Topics: 1, Partitions: int64(len(partitions))})
	for result.ID.IsZero() || k.m.TopicByID(result.ID) != nil { // a mirror brings its id
		result.ID = k.c.opts.NewUUID()
	}
	result.Partitions = int32(len(partitions))
	result.ReplicationFactor = int16(len(partitions[0].Replicas))
	result.Configs, result.HasDefaultMinISR = configs, plan.marks.MinISR > 0
	records := make([]metadata.Record, 0, 2+len(configs))
	records = append(records, &metadata.TopicRecord{Name: t.Name, ID: result.ID})
	if isEncrypted {
		records = append(records, &metadata.TopicKeysRecord{TopicID: result.ID, Keys: keys.Ring{k.c.opts.NewKey()}, SealedOnly: true})
	}
	// Configurations come before partitions, so that code that acts on a new partition finds its settings.
	for _, key := range slices.Sorted(maps.Keys(configs)) {
		records = append(records, &metadata.ConfigRecord{Resource: topicResource(t.Name), Name: key, Value: new(configs[key])})
	}
	if plan.marks != (metadata.TopicMarks{}) {
		records = append(records, plan.marks.Record(result.ID))
	}
	return append(records, &metadata.PartitionsRecord{TopicID: result.ID, Partitions: partitions}), nil
}

func (k *topicMaker) checkName(name string) error {
	if name == clusterMetadataTopic {
		return protocol.Errorf(protocol.ErrInvalidRequest, "Creation of internal topic %s is prohibited.", name)
	}
	if reason := metadata.InvalidTopicName(name); reason != "" {
		return protocol.Errorf(protocol.ErrInvalidTopicException, "Topic name is invalid: %s", reason)
	}
	if k.m.Topic(name) != nil {
		return protocol.Errorf(protocol.ErrTopicAlreadyExists, "Topic '%s' already exists.", name)
	}
	if other := k.m.CollidingTopic(name); other != nil {
		return protocol.Errorf(protocol.ErrInvalidTopicException, "Topic '%s' collides with existing topic: %s", name, other.Name)
	}
	return nil
}

// checkConfigs validates and returns the topic's configuration. If a key appears twice, its last value is used.
func (k *topicMaker) checkConfigs(t *metadata.NewTopic) (map[string]string, error) {
	if len(t.Configs) == 0 {
		return nil, nil
	}
	configs := make(map[string]string, len(t.Configs))
	var null []string
	for _, entry := range t.Configs {
		if entry.Value == nil {
			null = append(null, entry.Name)
			continue
		}
		resource := metadata.ConfigResource{Type: metadata.TopicResource, Name: t.Name}
		if err := checkConfigLengths(resource, entry.Name, entry.Value); err != nil {
			return nil, err
		}
		configs[entry.Name] = *entry.Value
	}
	if len(null) > 0 {
		return nil, protocol.Errorf(protocol.ErrInvalidConfig, "Null value not supported for topic configs: %s", strings.Join(null, ","))
	}
	if k.c.opts.Schema == nil {
		return configs, nil
	}
	resource := metadata.ConfigResource{Type: metadata.TopicResource, Name: t.Name}
	return configs, toProtocolError(k.c.opts.Schema.Validate(resource, configs, nil), protocol.ErrInvalidConfig)
}

// createAssigned creates partitions on the replicas that the client assigned.
func (k *topicMaker) createAssigned(t *metadata.NewTopic, configs map[string]string) ([]*metadata.Partition, error) {
	if t.ReplicationFactor != -1 {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest,
			"A manual partition assignment was specified, but replication factor was not set to -1.")
	}
	if t.Partitions != -1 {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest,
			"A manual partition assignment was specified, but numPartitions was not set to -1.")
	}
	if len(t.Assignments) > k.room {
		return nil, errTooLarge
	}
	made := map[int32]*metadata.Partition{}
	replicationFactor := -1
	for _, a := range t.Assignments {
		if made[a.Partition] != nil {
			return nil, protocol.Errorf(protocol.ErrInvalidReplicaAssignment,
				"Found multiple manual partition assignments for partition %d", a.Partition)
		}
		if err := checkAssignment(k.m, a.Brokers, nil, replicationFactor); err != nil {
			return nil, err
		}
		replicationFactor = len(a.Brokers)
		p, ok := k.newPartition(a.Brokers)
		if !ok {
			return nil, protocol.Errorf(protocol.ErrInvalidReplicaAssignment,
				"All brokers specified in the manual partition assignment for partition %d are fenced or in controlled shutdown.", a.Partition)
		}
		made[a.Partition] = p
	}
	partitions := make([]*metadata.Partition, len(made))
	for i := range partitions {
		if partitions[i] = made[int32(i)]; partitions[i] == nil {
			return nil, protocol.Errorf(protocol.ErrInvalidReplicaAssignment, "partitions should be a consecutive 0-based integer sequence")
		}
	}
	return partitions, k.checkLimits(t.Name, len(partitions), replicationFactor, configs)
}

// createPlaced creates partitions on the replicas that the placer chooses.
func (k *topicMaker) createPlaced(t *metadata.NewTopic, configs map[string]string) ([]*metadata.Partition, error) {
	switch {
	case t.ReplicationFactor < -1 || t.ReplicationFactor == 0:
		return nil, protocol.Errorf(protocol.ErrInvalidReplicationFactor,
			"Replication factor must be larger than 0, or -1 to use the default value.")
	case t.Partitions < -1 || t.Partitions == 0:
		return nil, protocol.Errorf(protocol.ErrInvalidPartitions,
			"Number of partitions was set to an invalid non-positive value.")
	}
	count, replicationFactor := t.Partitions, t.ReplicationFactor
	if count == -1 {
		count = k.c.opts.DefaultPartitions
	}
	// The rules come before the placement, whose work k.room bounds only for topics that are created.
	if err := k.checkLimits(t.Name, int(count), int(replicationFactor), configs); err != nil {
		return nil, err
	}
	return k.place(int(count), int(replicationFactor))
}

func (k *topicMaker) place(count, replicationFactor int) ([]*metadata.Partition, error) {
	k.placer = newPlacer(k.m, k.c.opts.Rand)
	if reason := k.placer.rejectionReason(replicationFactor); reason != "" {
		return nil, protocol.Errorf(protocol.ErrInvalidReplicationFactor, "Unable to replicate the partition %d time(s): %s",
			replicationFactor, reason)
	}
	if count > k.room {
		return nil, errTooLarge
	}
	partitions := make([]*metadata.Partition, count)
	for i := range partitions {
		p, ok := k.newPartition(k.placer.place(replicationFactor))
		if !ok {
			return nil, protocol.Errorf(protocol.ErrInvalidReplicationFactor,
				"Unable to replicate the partition %d time(s): All brokers are currently fenced or in controlled shutdown.", replicationFactor)
		}
		partitions[i] = p
	}
	return partitions, nil
}

// newPartition returns a new partition on replicas, false if none of them is active.
func (k *topicMaker) newPartition(replicas []int32) (*metadata.Partition, bool) {
	isr := activeBrokersAmong(k.m, replicas)
	if len(isr) == 0 {
		return nil, false
	}
	return &metadata.Partition{Replicas: replicas, ISR: isr, Leader: firstLeader(k.m, isr), Directories: k.directories(replicas)}, true
}

// directories returns the log directories of new replicas. A broker with one directory has the replica there. A broker
// with several chooses one itself and reports it later.
func (k *topicMaker) directories(replicas []int32) []protocol.UUID {
	if k.dirs == nil {
		k.dirs = map[int32]protocol.UUID{}
		for _, b := range k.m.Brokers() {
			k.dirs[b.ID] = defaultDirectory(b)
		}
	}
	dirs := make([]protocol.UUID, len(replicas))
	known := false
	for i, id := range replicas {
		dirs[i] = k.dirs[id]
		known = known || !dirs[i].IsZero()
	}
	if !known {
		return nil
	}
	return dirs
}

func defaultDirectory(b *metadata.Broker) protocol.UUID {
	if b != nil && len(b.LogDirs) == 1 {
		return b.LogDirs[0]
	}
	return protocol.UUID{}
}

// checkAssignment validates a list of replicas that a client supplied. A replicationFactor of -1 allows a list of any
// length. A cordoned broker is allowed only if it is among the present replicas. A broker without a registration is allowed
// only if it is in mayBeAbsent.
func checkAssignment(m *metadata.Image, brokers, present []int32, replicationFactor int, mayBeAbsent ...int32) error {
	if len(brokers) == 0 {
		return protocol.Errorf(protocol.ErrInvalidReplicaAssignment, "The manual partition assignment includes an empty replica list.")
	}
	sorted := slices.Sorted(slices.Values(brokers))
	for i, id := range sorted {
		broker := m.Broker(id)
		if broker == nil && (id < 0 || !slices.Contains(mayBeAbsent, id)) {
			return protocol.Errorf(protocol.ErrInvalidReplicaAssignment,
				"The manual partition assignment includes broker %d, but no such broker is registered.", id)
		}
		if broker != nil && m.IsCordoned(broker) && !slices.Contains(present, id) {
			return protocol.Errorf(protocol.ErrInvalidReplicaAssignment,
				"The manual partition assignment includes broker %d, but all its log directories are cordoned.", id)
		}
		if i > 0 && sorted[i-1] == id {
			return protocol.Errorf(protocol.ErrInvalidReplicaAssignment,
				"The manual partition assignment includes the broker %d more than once.", id)
		}
	}
	if replicationFactor >= 0 && len(sorted) != replicationFactor {
		return protocol.Errorf(protocol.ErrInvalidReplicaAssignment, "The manual partition assignment includes a partition with %d "+
			"replica(s), but this is not consistent with previous partitions, which have %d replica(s).", len(sorted), replicationFactor)
	}
	return nil
}

// DeleteTopics removes topics; see metadata.Store.
func (c *Controller) DeleteTopics(m *metadata.Image, refs []metadata.TopicRef) ([]metadata.Record, []metadata.DeleteTopicResult) {
	var records []metadata.Record
	var deleted []*metadata.Topic
	var results, rejected []metadata.DeleteTopicResult
	fail := func(ref metadata.TopicRef, message string) {
		rejected = append(rejected, metadata.DeleteTopicResult{Name: ref.Name, ID: ref.ID,
			Err: &protocol.Error{Code: protocol.ErrInvalidRequest, Message: message}})
	}
	// The map "asked" counts how often each exact reference occurs. The map "meant" counts the references to each topic,
	// whether by name or by id.
	asked := map[metadata.TopicRef]int{}
	for _, ref := range refs {
		asked[ref]++
	}
	meant := map[protocol.UUID]int{}
	for ref, n := range asked {
		if t := resolveTopic(m, ref); t != nil {
			meant[t.ID] += n
		}
	}
	for _, ref := range refs {
		n := asked[ref]
		asked[ref] = 0
		switch t := resolveTopic(m, ref); {
		case n == 0: // a duplicate; its first occurrence has the result
		case ref.Name == "" && ref.ID.IsZero():
			fail(ref, "Neither topic name nor id were specified.")
		case ref.Name != "" && !ref.ID.IsZero():
			fail(ref, "You may not specify both topic name and topic id.")
		case n > 1 && ref.ID.IsZero():
			fail(ref, "Duplicate topic name.")
		case n > 1:
			fail(ref, "Duplicate topic id.")
		case t == nil && ref.ID.IsZero():
			results = append(results, metadata.DeleteTopicResult{Name: ref.Name, Err: protocol.ErrUnknownTopicOrPartition})
		case t == nil:
			results = append(results, metadata.DeleteTopicResult{ID: ref.ID, Err: protocol.ErrUnknownTopicID})
		case meant[t.ID] > 1:
			if ref.Name != "" {
				fail(metadata.TopicRef{Name: t.Name, ID: t.ID}, "The provided topic name maps to an ID that was already supplied.")
			}
		default:
			deleted = append(deleted, t)
			records = append(records, &metadata.RemoveTopicRecord{ID: t.ID})
			results = append(results, metadata.DeleteTopicResult{Name: t.Name, ID: t.ID})
		}
	}
	keeps, purges := c.keepDeleted(m, deleted)
	return slices.Concat(keeps, c.noteEncryptedNames(m, deleted), withMirrorDeletions(m, records), purges), append(results, rejected...)
}

// resolveTopic returns the topic that ref names, nil if there is none or if ref has both a name and an id.
func resolveTopic(m *metadata.Image, ref metadata.TopicRef) *metadata.Topic {
	switch {
	case ref.Name != "" && !ref.ID.IsZero():
		return nil
	case ref.Name != "":
		return m.Topic(ref.Name)
	}
	return m.TopicByID(ref.ID)
}

// maxAdditionalPartitions is how many partitions one CreatePartitions may add, as in Kafka 4.4.
const maxAdditionalPartitions = 10_000

var errTooManyPartitions = &protocol.Error{Code: protocol.ErrPolicyViolation, Message: "Excessively large number of additional partitions per request."}

// CreatePartitions adds partitions to topics; see metadata.Store. If the command would add too many in total, no topic is
// changed.
func (c *Controller) CreatePartitions(m *metadata.Image, cmd metadata.CreatePartitions) ([]metadata.Record, []metadata.TopicResult) {
	names := map[string]int{}
	for _, t := range cmd.Topics {
		names[t.Topic]++
	}
	maker := c.newTopicMaker(m, c.opts.MaxPartitionsPerCommand)
	additional := 0
	for _, t := range cmd.Topics {
		if topic := m.Topic(t.Topic); topic != nil && names[t.Topic] == 1 {
			additional += max(0, int(t.Count)-len(topic.Partitions))
		}
	}
	var records []metadata.Record
	var results []metadata.TopicResult
	for _, t := range cmd.Topics {
		if names[t.Topic] > 1 {
			continue
		}
		if additional > maxAdditionalPartitions {
			results = append(results, metadata.TopicResult{Topic: t.Topic, Err: errTooManyPartitions})
			continue
		}
		if m.Topic(t.Topic).IsMirror() {
			results = append(results, metadata.TopicResult{Topic: t.Topic, Err: metadata.ErrMirrorTopic})
			continue
		}
		r, err := maker.addPartitions(&t)
		if err == nil {
			records = append(records, r)
			maker.tenants.Count(t.Topic, tenant.Use{Partitions: int64(len(r.Partitions))})
		}
		results = append(results, metadata.TopicResult{Topic: t.Topic, Err: err})
	}
	for _, t := range cmd.Topics {
		if names[t.Topic] > 1 {
			names[t.Topic] = 0
			results = append(results, metadata.TopicResult{Topic: t.Topic,
				Err: protocol.Errorf(protocol.ErrInvalidRequest, "Duplicate topic name.")})
		}
	}
	if cmd.ValidateOnly {
		return nil, results
	}
	return records, results
}

// replicationFactorOfAdded returns how many replicas each partition needs that is added to a topic with this first partition.
//
// During a reassignment, that partition has both its old and its new replicas, and only the new ones count. Apache Kafka counts
// both, and demands that number of a manual assignment. So an assignment with that number is accepted too.
func replicationFactorOfAdded(first *metadata.Partition, assignments [][]int32) int {
	target := len(without(first.Replicas, first.Removing))
	if target == 0 || (len(assignments) > 0 && len(assignments[0]) == len(first.Replicas)) {
		return len(first.Replicas)
	}
	return target
}

func (k *topicMaker) addPartitions(t *metadata.NewPartitions) (*metadata.PartitionsRecord, error) {
	topic := k.m.Topic(t.Topic)
	if topic == nil {
		return nil, protocol.ErrUnknownTopicOrPartition
	}
	have := len(topic.Partitions)
	additional := int(t.Count) - have
	switch {
	case additional == 0:
		return nil, protocol.Errorf(protocol.ErrInvalidPartitions, "Topic already has %d partition(s).", have)
	case additional < 0:
		return nil, protocol.Errorf(protocol.ErrInvalidPartitions,
			"The topic %s currently has %d partition(s); %d would not be an increase.", t.Topic, have, t.Count)
	case t.Assignments != nil && len(t.Assignments) != additional:
		return nil, protocol.Errorf(protocol.ErrInvalidReplicaAssignment,
			"Attempted to add %d additional partition(s), but only %d assignment(s) were specified.", additional, len(t.Assignments))
	case have == 0:
		return nil, protocol.Errorf(protocol.ErrUnknownServerError, "Invalid state: topic %s appears to have no partitions.", t.Topic)
	case additional > k.room:
		return nil, errTooLarge
	}
	replicationFactor := replicationFactorOfAdded(topic.Partitions[0], t.Assignments)
	if err := k.tenants.CheckPartitions(t.Topic, additional, replicationFactor); err != nil {
		return nil, err
	}
	size := metadata.Size{metadata.TopicsShare: int64(additional) * metadata.PartitionBytes}
	if err := k.budget.check(topicResource(t.Topic), size); err != nil {
		return nil, err
	}
	record := &metadata.PartitionsRecord{TopicID: topic.ID, First: int32(have)}
	if t.Assignments == nil {
		k.placer = newPlacer(k.m, k.c.opts.Rand)
		if reason := k.placer.rejectionReason(replicationFactor); reason != "" {
			return nil, &protocol.Error{Code: protocol.ErrInvalidReplicationFactor, Message: reason}
		}
		partitions, err := k.place(additional, replicationFactor)
		if err != nil {
			return nil, err
		}
		record.Partitions = partitions
	}
	for i, brokers := range t.Assignments {
		if err := checkAssignment(k.m, brokers, nil, replicationFactor); err != nil {
			return nil, err
		}
		p, ok := k.newPartition(brokers)
		if !ok {
			return nil, protocol.Errorf(protocol.ErrInvalidReplicaAssignment,
				"All brokers specified in the manual partition assignment for partition %d are fenced or in controlled shutdown.", have+i)
		}
		record.Partitions = append(record.Partitions, p)
	}
	k.room -= additional
	if err := k.budget.admitPartitions(t.Topic, size, record.Partitions); err != nil {
		return nil, err
	}
	return record, nil
}
