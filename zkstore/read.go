package zkstore

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"golang.org/x/sync/errgroup"
)

// reader reads znodes and returns the records that update an image to match them.
type reader struct {
	session   *session
	image     *metadata.Image
	isDeleted func(topic string) bool // reports whether a topic is being deleted
	// assignTopicID assigns an id to a topic without one, such as a topic created by the tools of Kafka 2.7 and older. The function
	// is nil unless this broker is the controller.
	giveID func(path string, node *topicNode, version int32, known *metadata.Topic) (protocol.UUID, error)
	// prepare creates a topic's "partitions" znode, which must exist before the topic's first leaders are elected. The
	// function is nil unless this broker is the controller.
	prepare func(path string) error
	// unclear is called for each znode of a topic or of this broker's settings that cannot be parsed or prepared.
	// The image keeps what it has of them. If the function is nil, the read fails instead.
	unclear func(error)
	// skip is like unclear, for the znodes without which a broker can start.
	skip func(error)
	// ownConfig is the path below /config of this broker's settings.
	ownConfig string
	// readable decrypts the passwords among the settings of a broker.
	readable func(path string, config map[string]string) map[string]string
}

// maxReads limits the number of concurrent znode reads.
const maxReads = 128

// parallel calls f(0) to f(n-1), with up to maxReads calls running concurrently. It makes all calls, and returns
// the error with the lowest index.
func parallel(n int, f func(i int) error) error {
	errs := make([]error, n)
	var g errgroup.Group
	g.SetLimit(maxReads)
	for i := range n {
		g.Go(func() error {
			errs[i] = f(i)
			return nil
		})
	}
	_ = g.Wait() // the errors are in errs
	return cmp.Or(errs...)
}

// readEach calls f concurrently for the items, and returns the records in the order of the items.
func readEach[T any](items []T, f func(T) ([]metadata.Record, error)) ([]metadata.Record, error) {
	results := make([][]metadata.Record, len(items))
	err := parallel(len(items), func(i int) (err error) {
		results[i], err = f(items[i])
		return err
	})
	if err != nil {
		return nil, err
	}
	return slices.Concat(results...), nil
}

// rereadKnownTopics rereads all topics that are already in the image.
func (r *reader) rereadKnownTopics() ([]metadata.Record, error) {
	var names []string
	for t := range r.image.Topics() {
		names = append(names, t.Name)
	}
	return r.readTopics(names)
}

func (r *reader) readTopics(names []string) ([]metadata.Record, error) {
	return readEach(names, r.readTopic)
}

// tolerate passes the error of an unusable znode to report, and returns nil for it. If report is nil, and for all other
// errors, it returns err.
func tolerate(err error, report func(error)) error {
	if report == nil || !isUnusable(err) {
		return err
	}
	report(err)
	return nil
}

func isUnusable(err error) bool {
	var unusable *unusableZnodeError
	return errors.As(err, &unusable)
}

// readAll reads all znodes that make up the image, except those of the brokers, the controller and the security data.
func (r *reader) readAll() ([]metadata.Record, error) {
	return readSequentially(r.readFeatures, r.readNewTopics, r.readBrokerConfigs, r.readAllGroupConfigs, func() ([]metadata.Record, error) {
		records, err := r.readProducerIDs()
		return records, tolerate(err, r.skip) // each allocation reads the znode again, and fails
	})
}

func readSequentially(reads ...func() ([]metadata.Record, error)) ([]metadata.Record, error) {
	var all []metadata.Record
	for _, read := range reads {
		records, err := read()
		if err != nil {
			return nil, err
		}
		all = append(all, records...)
	}
	return all, nil
}

// readNewTopics reads the topics that are not in the image yet, and removes those that no longer exist in ZooKeeper.
func (r *reader) readNewTopics() ([]metadata.Record, error) {
	names, err := r.session.children(topicsPath)
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, r.isDeleted)
	records, err := readEach(slices.DeleteFunc(slices.Clone(names), func(name string) bool { return r.image.Topic(name) != nil }), r.readTopic)
	if err != nil {
		return nil, err
	}
	return append(records, r.topicRemovalsExcept(names)...), nil
}

// goneTopicRemovals returns the records that remove the topics that are in the image but no longer in ZooKeeper.
func (r *reader) goneTopicRemovals() ([]metadata.Record, error) {
	if err := r.session.barrier(); err != nil {
		return nil, err
	}
	names, err := r.session.children(topicsPath)
	if err != nil {
		return nil, err
	}
	return r.topicRemovalsExcept(names), nil
}

// topicRemovalsExcept returns the records that remove all topics from the image except those named.
func (r *reader) topicRemovalsExcept(names []string) (records []metadata.Record) {
	present := make(map[string]struct{}, len(names))
	for _, name := range names {
		present[name] = struct{}{}
	}
	for t := range r.image.Topics() {
		if _, ok := present[t.Name]; !ok {
			records = append(records, &metadata.RemoveTopicRecord{ID: t.ID})
		}
	}
	return records
}

// readTopic reads a topic with its partitions and settings. A partition that was never online has no leader and the leader
// epoch -1.
func (r *reader) readTopic(name string) ([]metadata.Record, error) {
	records, err := r.readTopicStrict(name)
	if err != nil {
		return nil, tolerate(err, r.unclear)
	}
	return records, nil
}

// wrapAuthorizationError turns a ZooKeeper authorization error into an unusableZnodeError, which affects only this znode. Otherwise one
// write-protected topic would make a decision on several topics fail.
func wrapAuthorizationError(path string, err error) error {
	if errors.Is(err, zk.ErrNoAuth) {
		return &unusableZnodeError{path, err}
	}
	return err
}

func (r *reader) readTopicStrict(name string) ([]metadata.Record, error) {
	path := topicsPath + "/" + name
	data, stat, err := r.session.get(path)
	if err != nil || data == nil || r.isDeleted(name) {
		return nil, wrapAuthorizationError(path, err)
	}
	var node topicNode
	if err := decode(path, data, &node); err != nil {
		return nil, err
	}
	known := r.image.Topic(name)
	var id protocol.UUID
	switch {
	case node.TopicID != "":
		if id, err = protocol.ParseUUID(node.TopicID); err != nil {
			return nil, &unusableZnodeError{path, fmt.Errorf("it has the topic id %q: %w", node.TopicID, err)}
		}
	case r.giveID != nil:
		id, err = r.giveID(path, &node, stat.Version, known)
		if errors.Is(err, zk.ErrBadVersion) || errors.Is(err, errUnknown) {
			return r.readTopicStrict(name)
		}
		if err != nil {
			return nil, wrapAuthorizationError(path, err)
		}
	case known != nil:
		id = known.ID
	default:
		id = metadata.IDOfName(name)
	}
	partitions := make([]*metadata.Partition, len(node.Partitions))
	err = parallel(len(partitions), func(i int) error {
		number := strconv.Itoa(i)
		replicas := node.Partitions[number]
		if len(replicas) == 0 {
			return &unusableZnodeError{path, fmt.Errorf("it has no replicas for partition %d of %d", i, len(partitions))}
		}
		partitions[i] = &metadata.Partition{Replicas: replicas, Adding: node.Adding[number], Removing: node.Removing[number]}
		return r.readPartitionState(path+"/partitions/"+number+"/state", partitions[i])
	})
	if err != nil {
		return nil, err
	}
	if r.prepare != nil && slices.ContainsFunc(partitions, func(p *metadata.Partition) bool { return p.PartitionEpoch < 0 }) {
		if err := r.prepare(path); err != nil {
			return nil, wrapAuthorizationError(path, err)
		}
	}
	var records []metadata.Record
	if known != nil {
		if known.ID == id && slices.EqualFunc(known.Partitions, partitions, samePartition) {
			return r.readConfigChanges(metadata.ConfigResource{Type: metadata.TopicResource, Name: name})
		}
		records = append(records, &metadata.RemoveTopicRecord{ID: known.ID})
	}
	records = append(records, &metadata.TopicRecord{Name: name, ID: id}, &metadata.PartitionsRecord{TopicID: id, Partitions: partitions})
	ifMissing := keepEverything()
	if known != nil && known.ID == id {
		ifMissing = r.image.Config(metadata.TopicResource, name)
	}
	// Removing the topic also removes its settings, so read the settings against an empty image, which yields a record for
	// every one of them.
	r = &reader{session: r.session, image: metadata.EmptyImage(), isDeleted: r.isDeleted, readable: r.readable}
	config, err := r.readTopicConfig(name, ifMissing)
	return append(records, config...), err
}

func samePartition(a, b *metadata.Partition) bool {
	return a.Leader == b.Leader && a.LeaderEpoch == b.LeaderEpoch && a.PartitionEpoch == b.PartitionEpoch && a.Recovery == b.Recovery &&
		slices.Equal(a.ISR, b.ISR) && slices.Equal(a.Replicas, b.Replicas) && slices.Equal(a.Adding, b.Adding) && slices.Equal(a.Removing, b.Removing)
}

func (r *reader) readPartitionState(path string, p *metadata.Partition) error {
	data, stat, err := r.session.peek(path) // no watch is needed, because only the controller writes this znode
	if err != nil {
		return wrapAuthorizationError(path, err)
	}
	if stat == nil {
		p.ISR = p.Replicas
		p.Leader = metadata.NoLeader
		p.LeaderEpoch = -1
		p.PartitionEpoch = -1
		return nil
	}
	var node stateNode
	if err := decode(path, data, &node); err != nil {
		return err
	}
	p.Leader = node.Leader
	p.LeaderEpoch = node.LeaderEpoch
	p.ISR = node.ISR
	p.PartitionEpoch = stat.Version
	p.Recovery = metadata.LeaderRecoveryState(node.Recovery)
	normalizePartitionState(p)
	return nil
}

// readBrokerConfigs reads the settings of all brokers. Topic settings are read together with their topic.
func (r *reader) readBrokerConfigs() ([]metadata.Record, error) {
	return r.readChangedConfigs(map[string]struct{}{configPath + "/brokers": {}})
}

// readChangedConfigs reads the settings of the resources whose znodes are among the changed paths. The path
// /config/brokers stands for all brokers, and /config for all brokers and topics.
func (r *reader) readChangedConfigs(changed map[string]struct{}) ([]metadata.Record, error) {
	resources := map[metadata.ConfigResource]struct{}{}
	add := func(path string) {
		if resource, ok := configResourceOf(path); ok {
			resources[resource] = struct{}{}
		}
	}
	for path := range changed {
		add(path)
	}
	_, everything := changed[configPath]
	if _, brokers := changed[configPath+"/brokers"]; brokers || everything {
		names, err := r.session.children(configPath + "/brokers")
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			add(configPath + "/brokers/" + name)
		}
		for _, name := range r.image.ConfigNames(metadata.BrokerResource) {
			resources[metadata.ConfigResource{Type: metadata.BrokerResource, Name: name}] = struct{}{}
		}
	}
	if everything {
		for t := range r.image.Topics() {
			resources[metadata.ConfigResource{Type: metadata.TopicResource, Name: t.Name}] = struct{}{}
		}
	}
	return readEach(slices.Collect(maps.Keys(resources)), r.rereadConfig)
}

// rereadConfig reads the settings of a resource. It skips a topic that is not in the image.
func (r *reader) rereadConfig(resource metadata.ConfigResource) ([]metadata.Record, error) {
	isTopic := resource.Type == metadata.TopicResource
	if isTopic && r.image.Topic(resource.Name) == nil {
		return nil, nil
	}
	path, _ := configPathOf(resource)
	records, err := r.readConfigChanges(resource)
	appliesHere := isTopic || resource.Name == "" || path == r.ownConfig
	switch {
	case err != nil && appliesHere:
		return nil, tolerate(err, r.unclear)
	case err != nil:
		return nil, tolerate(err, r.skip)
	}
	return records, nil
}

// keepEverything returns the settings of a topic whose own are not known. The defaults could delete records that are to be kept.
func keepEverything() map[string]string {
	return map[string]string{"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
}

// readTopicConfig reads the settings of a topic. Their znode comes and goes with the topic, so a missing one does not mean that
// the topic has no settings. The topic then gets ifMissing, until the znode is created.
func (r *reader) readTopicConfig(name string, ifMissing map[string]string) ([]metadata.Record, error) {
	resource, path := metadata.ConfigResource{Type: metadata.TopicResource, Name: name}, configPath+"/topics/"+name
	data, stat, err := r.session.get(path)
	if err == nil && stat == nil {
		data, stat, err = r.session.getOrWatch(path)
	}
	if err != nil {
		return nil, wrapAuthorizationError(path, err)
	}
	if stat != nil {
		return r.decodeConfigChanges(resource, path, data)
	}
	records := r.configChanges(resource, ifMissing)
	if len(records) > 0 {
		r.session.logger.Warn("a topic has no znode with settings, so the default retention does not apply to it", "znode", path)
	}
	return records, nil
}

// readConfigChanges reads the settings of a resource. A topic must be in the image.
func (r *reader) readConfigChanges(resource metadata.ConfigResource) ([]metadata.Record, error) {
	if resource.Type == metadata.TopicResource {
		return r.readTopicConfig(resource.Name, r.image.Config(resource.Type, resource.Name))
	}
	below, _ := configPathOf(resource)
	path := configPath + "/" + below
	data, _, err := r.session.get(path)
	if err != nil {
		return nil, wrapAuthorizationError(path, err)
	}
	return r.decodeConfigChanges(resource, path, data)
}

// decodeConfigChanges is configChanges for the data of a znode, which may be empty.
func (r *reader) decodeConfigChanges(resource metadata.ConfigResource, path string, data []byte) ([]metadata.Record, error) {
	var node configNode
	if len(data) > 0 {
		if err := decode(path, data, &node); err != nil {
			return nil, err
		}
	}
	records := r.configChanges(resource, node.Config)
	if resource.Type == metadata.TopicResource {
		records = append(records, r.markChanges(resource.Name, node.Marks)...)
	}
	return records, nil
}

// configChanges returns the records that give a resource the settings that its znode has now.
func (r *reader) configChanges(resource metadata.ConfigResource, now map[string]string) []metadata.Record {
	path, _ := configPathOf(resource)
	now = r.readable(path, now)
	before := r.image.Config(resource.Type, resource.Name)
	var records []metadata.Record
	for key, value := range now {
		if old, ok := before[key]; !ok || old != value {
			records = append(records, &metadata.ConfigRecord{Resource: resource, Name: key, Value: &value})
		}
	}
	for key := range before {
		if _, ok := now[key]; !ok {
			records = append(records, &metadata.ConfigRecord{Resource: resource, Name: key})
		}
	}
	return records
}

func (r *reader) readProducerIDs() ([]metadata.Record, error) {
	data, _, err := r.session.get(producerIDsPath)
	if err != nil || len(data) == 0 {
		return nil, err
	}
	end, err := lastReservedProducerID(data)
	if err != nil {
		return nil, err
	}
	if end+1 <= r.image.NextProducerID() {
		return nil, nil
	}
	return []metadata.Record{&metadata.ProducerIDsRecord{Next: end + 1}}, nil
}

// lastReservedProducerID returns the last producer id of the block that was reserved last.
func lastReservedProducerID(data []byte) (int64, error) {
	var node producerIDsNode
	if err := decode(producerIDsPath, data, &node); err != nil {
		return 0, err
	}
	end, err := strconv.ParseInt(node.BlockEnd, 10, 64)
	if err != nil {
		return 0, &unusableZnodeError{producerIDsPath, fmt.Errorf("it has the block end %q", node.BlockEnd)}
	}
	return end, nil
}

// brokerZnode is a broker as described by its znode.
type brokerZnode struct {
	*metadata.Broker
	isOurs  bool  // the broker runs Barnabas
	session int64 // the session that owns the znode
	voters  []int32
}

// readBrokers reads the registered brokers.
func (r *reader) readBrokers() (map[int32]brokerZnode, error) {
	names, err := r.session.children(brokersPath)
	if err != nil {
		return nil, err
	}
	all := map[int32]brokerZnode{}
	for _, name := range names {
		id, err := strconv.ParseInt(name, 10, 32)
		if err != nil {
			continue
		}
		path := brokersPath + "/" + name
		data, stat, err := r.session.get(path)
		if err != nil {
			return nil, err
		}
		if stat == nil || len(data) == 0 {
			continue
		}
		broker, isOurs, err := brokerOf(path, int32(id), data)
		if err != nil {
			if err := tolerate(err, r.skip); err != nil {
				return nil, err
			}
			continue // no request can reach this broker, so it counts as down
		}
		broker.Epoch = stat.Czxid
		var node brokerNode
		_ = decode(path, data, &node) // brokerOf has parsed it
		all[int32(id)] = brokerZnode{Broker: broker, voters: node.Voters, isOurs: isOurs, session: stat.EphemeralOwner}
	}
	return all, nil
}
