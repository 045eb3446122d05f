package zkstore

import (
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
)

// transaction collects the operations that update ZooKeeper to match a new image.
type transaction struct {
	store     *Store
	steps     []step
	parents   []string // znodes that commit creates first, if they are missing
	committed bool     // ZooKeeper has taken a part of the change
	err       error
}

func (t *transaction) create(path string, data []byte) {
	t.steps = append(t.steps, step{t.store.creation(path, data)})
}

func (t *transaction) set(path string, data []byte, version int32) {
	t.steps = append(t.steps, step{&zk.SetDataRequest{Path: path, Data: data, Version: version}})
}

func (s *Store) creation(path string, data []byte) *zk.CreateRequest {
	return &zk.CreateRequest{Path: path, Data: data, Acl: s.aclFor(path)}
}

// put returns the operation that writes a znode if it still has the given stat, which is nil for a missing znode.
func (s *Store) put(path string, data []byte, stat *zk.Stat) any {
	if stat == nil {
		return s.creation(path, data)
	}
	return &zk.SetDataRequest{Path: path, Data: data, Version: stat.Version}
}

// staleError means that a znode has changed since the image was built. The error carries the records that bring the image up
// to date.
type staleError struct{ records []metadata.Record }

func (e *staleError) Error() string { return "ZooKeeper was changed concurrently" }

// statIfNotStale returns the stat of a znode that any broker may write, nil if it is missing. It then reads the znode with the
// given function. If the znode differs from the image, the decision was based on stale data, and the error is a staleError so
// that the decision is made again.
func (t *transaction) statIfNotStale(path string, read func() ([]metadata.Record, error)) (*zk.Stat, error) {
	_, stat, err := t.store.session.get(path)
	if err != nil {
		return nil, rejectionOfRead(path, err)
	}
	records, err := read()
	if err != nil {
		return nil, rejectionOfRead(path, err)
	}
	if len(records) > 0 {
		return nil, &staleError{records}
	}
	return stat, nil
}

func parent(path string) string {
	for i := len(path) - 1; i > 0; i-- {
		if path[i] == '/' {
			return path[:i]
		}
	}
	return "/"
}

// write updates ZooKeeper to match delta.After. A change that fits in one ZooKeeper transaction is atomic. A larger one is
// split into several transactions, ordered so that the next controller can complete an interrupted change of
// topics. Security data is written separately; see Store.changeSecurity.
func (s *Store) write(delta *metadata.Delta) error {
	t := &transaction{store: s}
	after := delta.After
	deleted, created := map[string]bool{}, map[string]bool{}
	// Deletions come first, and write only a marker. Once the marker exists, any later controller completes the deletion. The
	// topic's own znodes stay until its replicas are gone; see deletedTopic.
	for _, topic := range delta.TopicsDeleted {
		deleted[topic.Name] = true
		t.create(markerPath(topic.Name), nil)
	}
	if len(deleted) > 0 {
		if err := t.commit(); err != nil {
			return err
		}
		for _, topic := range delta.TopicsDeleted {
			s.beginDeletion(topic)
		}
		s.publishAwaitedBrokers()
	}
	for _, topic := range delta.TopicsCreated {
		created[topic.Name] = true
	}
	t.writeNewTopics(after, delta.TopicsCreated)
	for _, topic := range delta.TopicsCreated {
		t.create(topicsPath+"/"+topic.Name+"/partitions", nil)
	}
	t.writePartitions(delta, created)
	t.writeConfigs(delta, func(topic string) bool { return deleted[topic] || created[topic] })
	if delta.Features {
		t.writeFeatures(after)
	}
	if after.NextProducerID() != delta.Before.NextProducerID() {
		t.writeProducerIDs(delta.Before.NextProducerID(), after.NextProducerID())
	}
	if err := t.commit(); err != nil {
		return err
	}
	return parallel(len(delta.TopicsCreated), func(i int) error {
		// Set watches, because tools add partitions and change settings by writing to these znodes.
		_, _, err := s.session.get(topicsPath + "/" + delta.TopicsCreated[i].Name)
		if err != nil {
			return err
		}
		_, _, err = s.session.get(configPath + "/topics/" + delta.TopicsCreated[i].Name)
		return err
	})
}

// writeNewTopics writes the settings and the assignments of new topics.
func (t *transaction) writeNewTopics(image *metadata.Image, topics []*metadata.Topic) {
	steps := make([]step, len(topics))
	err := parallel(len(topics), func(i int) error {
		topic := topics[i]
		path := configPath + "/topics/" + topic.Name
		_, stat, err := t.store.session.peek(path) // an earlier topic with the same name may have left it behind
		steps[i] = step{t.store.put(path, topicConfigData(image, topic), stat),
			t.store.creation(topicsPath+"/"+topic.Name, encode(topicNodeOf(topic)))}
		return rejectionOfRead(path, err)
	})
	t.steps = append(t.steps, steps...)
	t.err = errors.Join(t.err, err)
}

func configData(config map[string]string) []byte {
	if config == nil {
		config = map[string]string{}
	}
	return encode(&configNode{Version: 1, Config: config})
}

// writeProducerIDs reserves the producer ids from first up to, but not including, end.
func (t *transaction) writeProducerIDs(first, end int64) {
	stat, err := t.statIfNotStale(producerIDsPath, t.store.reader().readProducerIDs)
	t.err = errors.Join(t.err, err)
	node := producerIDsNode{Version: 1, Broker: t.store.opts.NodeID, BlockStart: strconv.FormatInt(first, 10), BlockEnd: strconv.FormatInt(end-1, 10)}
	t.steps = append(t.steps, step{t.store.put(producerIDsPath, encode(&node), stat)})
}

// writePartitions writes new and changed partitions. The version of a state znode is the partition epoch.
func (t *transaction) writePartitions(delta *metadata.Delta, created map[string]bool) {
	epoch := delta.After.ControllerEpoch()
	assigned := map[string]*metadata.Topic{}
	assign := func(topic *metadata.Topic) { t.set(topicsPath+"/"+topic.Name, encode(topicNodeOf(topic)), -1) }
	extended := map[string]bool{}
	for _, p := range delta.Partitions {
		path := topicsPath + "/" + p.Topic.Name + "/partitions/" + strconv.Itoa(int(p.Partition))
		state := encode(stateNodeOf(p.After, epoch))
		if p.Before == nil && !created[p.Topic.Name] && !extended[p.Topic.Name] {
			extended[p.Topic.Name] = true
			assign(p.Topic) // write the assignment first: if the rest is interrupted, electInitialLeaders completes it
		}
		switch {
		case p.Before == nil:
			t.create(path, nil)
			t.create(path+"/state", state)
		case p.Before.PartitionEpoch < 0: // assigned by another program, and never online
			t.parents = append(t.parents, path)
			t.create(path+"/state", state)
		default:
			for version := p.Before.PartitionEpoch; version < p.After.PartitionEpoch; version++ {
				t.set(path+"/state", state, version)
			}
		}
		if p.Before != nil && (!slices.Equal(p.Before.Replicas, p.After.Replicas) ||
			!slices.Equal(p.Before.Adding, p.After.Adding) || !slices.Equal(p.Before.Removing, p.After.Removing)) {
			assigned[p.Topic.Name] = p.Topic
		}
	}
	for _, name := range slices.Sorted(maps.Keys(assigned)) {
		assign(assigned[name])
	}
}

// writeConfigs writes the settings that changed. Those of a topic or a broker are in one step with their notification.
func (t *transaction) writeConfigs(delta *metadata.Delta, isDone func(topic string) bool) {
	resources := slices.DeleteFunc(withRemarkedTopics(delta), func(r metadata.ConfigResource) bool {
		_, isStored := configPathOf(r)
		return !isStored || (r.Type == metadata.TopicResource && isDone(r.Name))
	})
	if len(resources) == 0 {
		return
	}
	for _, resource := range resources {
		if dir, ok := groupConfigDirs[resource.Type]; ok {
			t.parents = append(t.parents, dir)
		}
	}
	r := t.store.reader()
	steps := make([]step, len(resources))
	stale := make([][]metadata.Record, len(resources))
	err := parallel(len(resources), func(i int) error {
		resource := resources[i]
		below, _ := configPathOf(resource)
		path := configPath + "/" + below
		config, err := t.store.encryptPasswords(below, delta.After.Config(resource.Type, resource.Name))
		if err != nil {
			return err
		}
		stat, err := t.statIfNotStale(path, func() ([]metadata.Record, error) { return r.readConfigChanges(resource) })
		var differs *staleError
		if errors.As(err, &differs) {
			stale[i] = differs.records
			return nil
		}
		if _, ok := groupConfigDirs[resource.Type]; ok {
			steps[i] = t.store.groupConfigStep(path, config, stat)
			return err
		}
		data := configData(config)
		if topic := delta.After.Topic(resource.Name); resource.Type == metadata.TopicResource && topic != nil {
			data = topicConfigData(delta.After, topic)
		}
		steps[i] = step{t.store.put(path, data, stat), t.store.notification(path)}
		return err
	})
	if records := slices.Concat(stale...); err == nil && len(records) > 0 {
		err = &staleError{records}
	}
	t.steps = append(t.steps, steps...)
	t.err = errors.Join(t.err, err)
}

// quotaText formats a quota as Kafka's tools do: byte rates and connection rates are whole numbers.
func quotaText(key string, value float64) string {
	switch key {
	case "producer_byte_rate", "consumer_byte_rate", "connection_creation_rate":
		if value >= math.MaxInt64 {
			return strconv.Itoa(math.MaxInt64) // the float is rounded up and would overflow an int64
		}
		return strconv.FormatFloat(value, 'f', 0, 64)
	}
	text := strconv.FormatFloat(value, 'f', -1, 64)
	if _, err := strconv.ParseInt(text, 10, 64); err == nil {
		text += ".0"
	}
	return text
}

// commit executes the collected steps, in as many ZooKeeper transactions as the server's limit requires. It writes nothing
// if a step is too large. If this broker is the controller, each transaction checks the controller epoch and fails if another
// controller has taken over.
func (t *transaction) commit() error {
	if t.err != nil {
		return t.err
	}
	session, steps := t.store.session, t.steps
	t.steps = nil
	for _, s := range steps {
		if size := s.size(session.chroot); size > maxStepBytes {
			return &rejectedError{path: s.largestPath(), reason: errTooLarge(s.largestPath(), size, maxStepBytes), isPartial: t.committed}
		}
	}
	if err := session.ensurePaths(t.store.aclFor, t.parents...); err != nil {
		return err
	}
	for len(steps) > 0 {
		count := batchLength(steps, session.chroot)
		var fence *zk.CheckVersionRequest
		if t.store.isController.Load() {
			fence = t.store.fence()
		}
		_, err := session.commit(fence, steps[:count])
		var rejected *rejectedError
		if errors.As(err, &rejected) {
			rejected.isPartial = t.committed
		}
		if err != nil {
			return err
		}
		t.committed = true
		steps = steps[count:]
	}
	return nil
}

// fence returns the operation that fails once another controller has been elected. The caller must hold mu.
func (s *Store) fence() *zk.CheckVersionRequest {
	return &zk.CheckVersionRequest{Path: controllerEpochPath, Version: s.epochVersion}
}
