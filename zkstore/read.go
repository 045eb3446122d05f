package zkstore

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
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
	// The function unclear is called for each topic whose znodes cannot be parsed or prepared. The image keeps such a topic
	// unchanged. If the function is nil, reading the topic fails instead.
	unclear func(error)
	// The function readable decrypts the passwords among the settings of a broker.
	readable func(path string, config map[string]string) map[string]string
}

// maxReads limits the number of concurrent znode reads.
const maxReads = 128

// parallel calls f(0) to f(n-1), with up to maxReads calls running concurrently.
func parallel(n int, f func(i int) error) error {
	errs := make([]error, n)
	places := make(chan struct{}, maxReads)
	var wg sync.WaitGroup
	for i := range n {
		places <- struct{}{}
		wg.Go(func() {
			errs[i] = f(i)
			<-places
		})
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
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
	return readEach(names, r.readTopic)
}

// readAll reads all znodes that make up the image, except those of the brokers and the controller.
func (r *reader) readAll() ([]metadata.Record, error) {
	return readSequentially(r.readNewTopics, r.readSettings, r.readProducerIDs)
}

// readSettings reads what any broker may change: settings, quotas, users, ACLs and tokens.
func (r *reader) readSettings() ([]metadata.Record, error) {
	return readSequentially(r.readConfigs, r.readACLs, r.readTokens)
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
	if err := r.session.sync(topicsPath); err != nil {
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
	var unclear *unusableZnodeError
	if r.unclear != nil && errors.As(err, &unclear) {
		r.unclear(err)
		return nil, nil
	}
	return records, err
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
		return nil, err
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
	// Removing the topic also removes its settings, so read the settings against an empty image, which yields a record for
	// every one of them.
	r = &reader{session: r.session, image: metadata.EmptyImage(), isDeleted: r.isDeleted, readable: r.readable}
	config, err := r.readConfigChanges(metadata.ConfigResource{Type: metadata.TopicResource, Name: name})
	return append(records, config...), err
}

func samePartition(a, b *metadata.Partition) bool {
	return a.Leader == b.Leader && a.LeaderEpoch == b.LeaderEpoch && a.PartitionEpoch == b.PartitionEpoch && a.Recovery == b.Recovery &&
		slices.Equal(a.ISR, b.ISR) && slices.Equal(a.Replicas, b.Replicas) && slices.Equal(a.Adding, b.Adding) && slices.Equal(a.Removing, b.Removing)
}

func (r *reader) readPartitionState(path string, p *metadata.Partition) error {
	var data []byte
	var stat *zk.Stat
	err := r.session.retryRead(func() (err error) {
		// No watch is needed, because only the controller writes this znode.
		data, stat, err = r.session.conn.Get(r.session.chroot + path)
		return err
	})
	if err == zk.ErrNoNode {
		p.ISR = p.Replicas
		p.Leader = metadata.NoLeader
		p.LeaderEpoch = -1
		p.PartitionEpoch = -1
		return nil
	}
	if err != nil {
		return err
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

// readConfigs reads broker settings, quotas and credentials. Topic settings are read together with their topic.
func (r *reader) readConfigs() ([]metadata.Record, error) {
	gone := map[metadata.QuotaEntity]struct{}{} // entities that are in the image but have no znode
	for e := range r.image.AllQuotas() {
		gone[e] = struct{}{}
	}
	for c := range r.image.ScramCredentials() {
		gone[metadata.QuotaEntity{User: metadata.QuotaName{Set: true, Name: c.User}}] = struct{}{}
	}
	var paths []string
	for _, kind := range []string{"brokers", "clients", "ips", "users"} {
		names, err := r.session.children(configPath + "/" + kind)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			paths = append(paths, kind+"/"+name)
			if kind != "users" {
				continue
			}
			clients, err := r.session.children(configPath + "/users/" + name + "/clients")
			if err != nil {
				return nil, err
			}
			for _, client := range clients {
				paths = append(paths, "users/"+name+"/clients/"+client)
			}
		}
	}
	for _, path := range paths {
		if e, ok := quotaEntityOf(path); ok {
			delete(gone, e)
		}
	}
	for e := range gone {
		paths = append(paths, quotaPath(e))
	}
	return readEach(paths, r.readEntity)
}

// readEntity reads the config map of an entity, given its path as it appears in notifications.
func (r *reader) readEntity(path string) ([]metadata.Record, error) {
	kind, name, _ := strings.Cut(path, "/")
	switch kind {
	case "topics":
		if r.image.Topic(name) == nil {
			return nil, nil
		}
		return r.readConfigChanges(metadata.ConfigResource{Type: metadata.TopicResource, Name: name})
	case "brokers":
		if name == defaultEntity {
			name = ""
		}
		return r.readConfigChanges(metadata.ConfigResource{Type: metadata.BrokerResource, Name: name})
	}
	entity, ok := quotaEntityOf(path)
	if !ok {
		return nil, fmt.Errorf("the entity %q is unknown", path)
	}
	return r.readQuotas(entity, path)
}

func (r *reader) configMap(path string) (map[string]string, error) {
	data, _, err := r.session.get(configPath + "/" + path)
	if err != nil || len(data) == 0 {
		return nil, err
	}
	var node configNode
	err = decode(configPath+"/"+path, data, &node)
	return node.Config, err
}

func (r *reader) readConfigChanges(resource metadata.ConfigResource) ([]metadata.Record, error) {
	path, _ := configPathOf(resource)
	now, err := r.configMap(path)
	if err != nil {
		return nil, err
	}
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
	return records, nil
}

// readQuotas reads the quotas of an entity and, if it is a user, the SCRAM credentials that are stored in the same map.
func (r *reader) readQuotas(entity metadata.QuotaEntity, path string) ([]metadata.Record, error) {
	now, err := r.configMap(path)
	if err != nil {
		return nil, err
	}
	before := r.image.Quotas(entity)
	isUser := entity.User.Set && entity.User.Name != "" && !entity.ClientID.Set
	var records []metadata.Record
	for key, text := range now {
		if mechanism, ok := scramMechanisms[key]; ok {
			if !isUser {
				continue
			}
			credential, err := parseScram(entity.User.Name, mechanism, text)
			if err != nil {
				return nil, err
			}
			if known := r.image.ScramCredential(entity.User.Name, mechanism); known == nil || scramText(known) != text {
				records = append(records, &metadata.ScramCredentialRecord{ScramCredential: credential})
			}
			continue
		}
		value, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return nil, fmt.Errorf("the quota %s of %s is %q", key, path, text)
		}
		if old, ok := before[key]; !ok || old != value {
			records = append(records, &metadata.QuotaRecord{Entity: entity, Key: key, Value: value})
		}
	}
	for key := range before {
		if _, ok := now[key]; !ok {
			records = append(records, &metadata.QuotaRecord{Entity: entity, Key: key, Remove: true})
		}
	}
	for key, mechanism := range scramMechanisms {
		if _, ok := now[key]; isUser && !ok && r.image.ScramCredential(entity.User.Name, mechanism) != nil {
			records = append(records, &metadata.RemoveScramCredentialRecord{ScramDeletion: metadata.ScramDeletion{User: entity.User.Name, Mechanism: mechanism}})
		}
	}
	return records, nil
}

// readACLs reads all ACLs.
func (r *reader) readACLs() ([]metadata.Record, error) {
	known := map[aclResource][]*metadata.ACL{}
	for a := range r.image.ACLs() {
		// Check this resource too, because its znode may have been deleted.
		known[resourceOf(a)] = append(known[resourceOf(a)], a)
	}
	for root, pattern := range map[string]acl.PatternType{aclPath: acl.Literal, prefixedACLPath: acl.Prefixed} {
		types, err := r.session.children(root)
		if err != nil {
			return nil, err
		}
		for _, name := range types {
			resourceType := acl.ParseResourceType(name)
			if resourceType <= acl.AnyResource {
				return nil, fmt.Errorf("znode %s/%s is of an unknown type of resource", root, name)
			}
			names, err := r.session.children(root + "/" + name)
			if err != nil {
				return nil, err
			}
			for _, name := range names {
				if resource := (aclResource{resourceType, pattern, name}); known[resource] == nil {
					known[resource] = nil // this resource has no ACLs in the image yet
				}
			}
		}
	}
	return readEach(slices.Collect(maps.Keys(known)), func(resource aclResource) ([]metadata.Record, error) {
		return r.changedACLs(resource, known[resource])
	})
}

// resourceACLs reads the ACLs of one resource.
func (r *reader) resourceACLs(resource aclResource) ([]metadata.Record, error) {
	var known []*metadata.ACL
	for a := range r.image.ACLs() {
		if resourceOf(a) == resource {
			known = append(known, a)
		}
	}
	return r.changedACLs(resource, known)
}

// changedACLs reads the ACLs of a resource and compares them with the second argument, which holds the resource's ACLs in
// the image.
func (r *reader) changedACLs(resource aclResource, known []*metadata.ACL) ([]metadata.Record, error) {
	data, _, err := r.session.get(resource.path())
	if err != nil {
		return nil, err
	}
	var now []metadata.ACL
	if len(data) > 0 {
		if now, err = aclsOf(resource, data); err != nil {
			return nil, err
		}
	}
	ids := make(map[protocol.UUID]struct{}, len(now))
	var records []metadata.Record
	for _, a := range now {
		ids[a.ID] = struct{}{}
		if r.image.ACL(a.ID) == nil {
			records = append(records, &metadata.ACLRecord{ACL: a})
		}
	}
	for _, a := range known {
		if _, ok := ids[a.ID]; !ok {
			records = append(records, &metadata.RemoveACLRecord{ID: a.ID})
		}
	}
	return records, nil
}

// readTokens reads all delegation tokens.
func (r *reader) readTokens() ([]metadata.Record, error) {
	ids, err := r.session.children(tokensPath)
	if err != nil {
		return nil, err
	}
	for t := range r.image.DelegationTokens() {
		ids = append(ids, t.ID) // check this token too, because its znode may have been deleted
	}
	slices.Sort(ids)
	return readEach(slices.Compact(ids), r.readToken)
}

func (r *reader) readToken(id string) ([]metadata.Record, error) {
	path := tokensPath + "/" + id
	data, _, err := r.session.get(path)
	switch {
	case err != nil:
		return nil, err
	case data == nil && r.image.DelegationToken(id) != nil:
		return []metadata.Record{&metadata.RemoveDelegationTokenRecord{ID: id}}, nil
	case len(data) == 0:
		return nil, nil
	}
	token, err := tokenOf(path, data)
	if err != nil {
		return nil, err
	}
	if known := r.image.DelegationToken(id); known != nil && bytes.Equal(encode(tokenNodeOf(known)), encode(tokenNodeOf(&token.DelegationToken))) {
		return nil, nil
	}
	return []metadata.Record{token}, nil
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
		return 0, fmt.Errorf("znode %s has the block end %q", producerIDsPath, node.BlockEnd)
	}
	return end, nil
}

// brokerZnode is a broker as described by its znode.
type brokerZnode struct {
	*metadata.Broker
	isOurs  bool  // the broker runs Barnabas
	session int64 // the session that owns the znode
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
			return nil, err
		}
		broker.Epoch = stat.Czxid
		all[int32(id)] = brokerZnode{broker, isOurs, stat.EphemeralOwner}
	}
	return all, nil
}
