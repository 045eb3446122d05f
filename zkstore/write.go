package zkstore

import (
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
)

// These limits keep each ZooKeeper transaction below 1 MiB, the largest request that a server accepts.
const (
	maxOperations = 500
	maxBatchBytes = 512 << 10
)

// transaction collects the operations that update ZooKeeper to match a new image.
type transaction struct {
	store      *Store
	operations []any
	notify     []any // sent last, because a broker reads the change as soon as it is notified
	err        error
}

func (t *transaction) create(path string, data []byte) {
	t.operations = append(t.operations, &zk.CreateRequest{Path: path, Data: data, Acl: t.store.aclFor(path)})
}

func (t *transaction) set(path string, data []byte, version int32) {
	t.operations = append(t.operations, &zk.SetDataRequest{Path: path, Data: data, Version: version})
}

// staleError means that a znode has changed since the image was built. The error carries the records that bring the image up
// to date.
type staleError struct{ records []metadata.Record }

func (e *staleError) Error() string { return "ZooKeeper was changed concurrently" }

// putIfNotStale writes a znode that any broker may write. It creates the znode and its parents if they are missing; nil data removes
// the znode. Before writing, put rereads the znode by calling the function retryRead. If the znode differs from the image, the
// decision was based on stale data, and the transaction fails with a staleError so that the decision is made again.
func (t *transaction) putIfNotStale(path string, data []byte, read func(*reader) ([]metadata.Record, error)) {
	_, stat, err := t.store.session.get(path)
	if err == nil {
		var records []metadata.Record
		if records, err = read(t.store.reader()); len(records) > 0 {
			err = &staleError{records}
		}
	}
	switch {
	case err != nil:
		t.err = errors.Join(t.err, err)
	case data == nil && stat != nil:
		t.operations = append(t.operations, &zk.DeleteRequest{Path: path, Version: stat.Version})
	case data == nil:
	case stat != nil:
		t.set(path, data, stat.Version)
	default:
		t.err = errors.Join(t.err, t.store.session.ensurePaths(t.store.aclFor, parent(path)))
		t.create(path, data)
	}
}

// notifyChange adds a sequential znode that notifies other brokers of a change.
func (t *transaction) notifyChange(path string, data []byte) {
	t.notify = append(t.notify, &zk.CreateRequest{Path: path, Data: data, Acl: t.store.aclFor(path), Flags: zk.FlagSequence})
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
// split into several transactions, ordered so that the next start can complete an interrupted change.
func (s *Store) write(delta *metadata.Delta) error {
	t := &transaction{store: s}
	after := delta.After
	deleted, created := map[string]bool{}, map[string]bool{}
	// Deletions come first, and write only a marker. Once the marker exists, any later controller completes the deletion. The
	// topic's own znodes stay until its replicas are gone; see deletedTopic.
	for _, topic := range delta.TopicsDeleted {
		deleted[topic.Name] = true
		t.create(deleteTopicsPath+"/"+topic.Name, nil)
	}
	if len(deleted) > 0 {
		if err := t.commit(); err != nil {
			return err
		}
		for _, topic := range delta.TopicsDeleted {
			s.beginDeletion(topic)
		}
	}
	for _, topic := range delta.TopicsCreated {
		created[topic.Name] = true
		t.writeNewTopic(after, topic)
		t.create(topicsPath+"/"+topic.Name+"/partitions", nil)
	}
	t.writePartitions(delta, created)
	t.writeConfigs(delta, func(topic string) bool { return deleted[topic] || created[topic] })
	t.writeACLs(delta)
	t.writeTokens(delta)
	if next := after.NextProducerID(); next != delta.Before.NextProducerID() {
		t.putIfNotStale(producerIDsPath, encode(&producerIDsNode{Version: 1, Broker: s.opts.NodeID,
			BlockStart: strconv.FormatInt(delta.Before.NextProducerID(), 10), BlockEnd: strconv.FormatInt(next-1, 10)}), (*reader).readProducerIDs)
	}
	if err := t.commit(); err != nil {
		return err
	}
	return parallel(len(delta.TopicsCreated), func(i int) error {
		// Set a watch on the topic's znode, because tools add partitions by writing to it.
		_, _, err := s.session.get(topicsPath + "/" + delta.TopicsCreated[i].Name)
		return err
	})
}

// writeNewTopic writes the settings and the assignment of a new topic.
func (t *transaction) writeNewTopic(image *metadata.Image, topic *metadata.Topic) {
	config := image.Config(metadata.TopicResource, topic.Name)
	if config == nil {
		config = map[string]string{}
	}
	path, data := configPath+"/topics/"+topic.Name, encode(&configNode{Version: 1, Config: config})
	switch _, stat, err := t.store.session.get(path); {
	case err != nil:
		t.err = errors.Join(t.err, err)
	case stat != nil: // left behind by an earlier topic with the same name
		t.set(path, data, stat.Version)
	default:
		t.create(path, data)
	}
	t.create(topicsPath+"/"+topic.Name, encode(topicNodeOf(topic)))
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
			t.err = errors.Join(t.err, t.store.session.ensurePaths(t.store.aclFor, path))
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

// writeConfigs writes the maps of settings, quotas and SCRAM credentials that changed.
func (t *transaction) writeConfigs(delta *metadata.Delta, isDone func(topic string) bool) {
	maps := map[string]map[string]string{}
	for _, resource := range delta.Configs {
		if path, ok := configPathOf(resource); ok && !(resource.Type == metadata.TopicResource && isDone(resource.Name)) {
			maps[path] = delta.After.Config(resource.Type, resource.Name)
		}
	}
	entities := slices.Clone(delta.Quotas)
	for _, c := range delta.ScramCredentials {
		entities = append(entities, metadata.QuotaEntity{User: metadata.QuotaName{Set: true, Name: c.User}})
	}
	for _, e := range entities {
		config := map[string]string{}
		for key, value := range delta.After.Quotas(e) {
			config[key] = quotaText(key, value)
		}
		if e.User.Set && e.User.Name != "" && !e.ClientID.Set {
			for key, mechanism := range scramMechanisms {
				if c := delta.After.ScramCredential(e.User.Name, mechanism); c != nil {
					config[key] = scramText(c)
				}
			}
		}
		maps[quotaPath(e)] = config
	}
	for path, config := range maps {
		if config == nil {
			config = map[string]string{}
		}
		config, err := t.store.encryptPasswords(path, config)
		t.err = errors.Join(t.err, err)
		data := encode(&configNode{Version: 1, Config: config})
		if len(config) == 0 && t.mayRemoveEntityZnode(path) {
			data = nil
		}
		t.putIfNotStale(configPath+"/"+path, data, func(r *reader) ([]metadata.Record, error) { return r.readEntity(path) })
		t.notifyChange(configChangesPath+"/config_change_", encode(&changeNode{Version: 2, EntityPath: path}))
	}
}

// mayRemoveEntityZnode reports whether the znode of an entity without quotas and credentials may be removed. A user's znode stays while
// there are quotas for clients of that user. The znodes of topics and brokers always stay.
func (t *transaction) mayRemoveEntityZnode(path string) bool {
	if _, ok := quotaEntityOf(path); !ok {
		return false
	}
	children, err := t.store.session.children(configPath + "/" + path)
	t.err = errors.Join(t.err, err)
	return err == nil && len(children) == 0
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

// writeACLs rewrites the znode of every resource whose ACLs have changed.
func (t *transaction) writeACLs(delta *metadata.Delta) {
	changed := map[aclResource]*aclNode{}
	for _, a := range slices.Concat(delta.ACLsAdded, delta.ACLsRemoved) {
		changed[resourceOf(a)] = &aclNode{Version: 1}
	}
	if len(changed) == 0 {
		return
	}
	for a := range delta.After.ACLs() {
		if n := changed[resourceOf(a)]; n != nil {
			n.ACLs = append(n.ACLs, aclEntry{Principal: a.Principal, Permission: a.Permission.Name(), Host: a.Host, Operation: a.Operation.Name()})
		}
	}
	for resource, n := range changed {
		var data []byte
		if len(n.ACLs) > 0 {
			data = encode(n)
		}
		t.putIfNotStale(resource.path(), data, func(r *reader) ([]metadata.Record, error) { return r.resourceACLs(resource) })
		name := resource.resourceType.String()
		if resource.patternType == acl.Prefixed {
			t.notifyChange(prefixedChangesPath+"/acl_changes_", encode(&aclChangeNode{Version: 1, ResourceType: name, Name: resource.name, PatternType: "PREFIXED"}))
		} else {
			t.notifyChange(aclChangesPath+"/acl_changes_", []byte(name+":"+resource.name))
		}
	}
}

func (t *transaction) writeTokens(delta *metadata.Delta) {
	for _, id := range delta.DelegationTokens {
		var data []byte
		if token := delta.After.DelegationToken(id); token != nil {
			data = encode(tokenNodeOf(token))
		}
		t.putIfNotStale(tokensPath+"/"+id, data, func(r *reader) ([]metadata.Record, error) { return r.readToken(id) })
		t.notifyChange(tokenChangesPath+"/token_change_", []byte(id))
	}
}

// commit carries out the collected operations, split into transactions small enough for the server. If this broker is the
// controller, each transaction checks the controller epoch and fails if another controller has taken over.
func (t *transaction) commit() error {
	if t.err != nil {
		return t.err
	}
	operations := append(t.operations, t.notify...)
	t.operations, t.notify = nil, nil
	for len(operations) > 0 {
		count, size := 0, 0
		for count < len(operations) && count < maxOperations && size < maxBatchBytes {
			size += sizeOf(operations[count])
			count++
		}
		batch := operations[:count]
		leads := t.store.leads.Load()
		if leads {
			batch = append([]any{&zk.CheckVersionRequest{Path: controllerEpochPath, Version: t.store.epochVersion}}, batch...)
		}
		responses, err := t.store.session.multi(batch...)
		if err != nil {
			if leads && len(responses) > 0 && responses[0].Error != nil {
				return errNotController
			}
			return err
		}
		operations = operations[count:]
	}
	return nil
}

func sizeOf(operation any) int {
	switch o := operation.(type) {
	case *zk.CreateRequest:
		return len(o.Path) + len(o.Data) + 50
	case *zk.SetDataRequest:
		return len(o.Path) + len(o.Data) + 20
	}
	return 100
}
