package metadata

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"sort"
	"unsafe"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Image is all metadata at one moment. It is immutable and may be read by any number of
// goroutines. The zero Image is not usable; [EmptyImage] makes one with nothing in it.
type Image struct {
	version         int64
	clusterID       string
	recovery        protocol.UUID
	controllerID    int32
	controllerEpoch int32
	nextProducerID  int64
	partitionCount  int
	size            Size
	replicaCounts   map[int32]int // by broker

	topicsByName    persistentMap[string, Topic]
	topicsByID      persistentMap[protocol.UUID, Topic]
	topicsColliding persistentMap[string, Topic] // topics with a dot or underscore in their name, keyed by collisionName
	topicsSorted    sortedTopics
	brokers         []*Broker // ascending by id
	configs         persistentMap[ConfigResource, configSet]
	quotas          persistentMap[QuotaEntity, quotaSet]
	scram           persistentMap[ScramDeletion, ScramCredential]
	acls            persistentMap[protocol.UUID, ACL]
	tokens          persistentMap[string, DelegationToken]
	features        map[string]int16
	mirrors         []*Mirror // ascending by name
	remoteLogs      persistentMap[PartitionID, RemoteLog]
	bucket          BucketOwnership
	newestLevel     Level // the newest level that this node supports

	// See deleted_topic.go.
	deleted      persistentMap[protocol.UUID, DeletedTopic]
	deletedBytes int64
	expired      persistentMap[protocol.UUID, ExpiredTopic]
	purged       []protocol.UUID

	// See secrets.go.
	operatorKeys *keys.Source // the keys that are configured on this node
	wrappedKey   []byte       // the key for secrets as it is stored; nil if the cluster has none
	secrets      *keys.Cipher // uses the key for secrets; nil if the image is locked, or if there is no such key
	sealed       persistentMap[SecretID, SealedRecord]

	intern *listInterner
}

// configSet holds the configuration of one resource. It is never empty.
type configSet struct {
	resource ConfigResource
	values   map[string]string
}

// quotaSet is the quotas of one entity; it is never empty.
type quotaSet struct {
	entity QuotaEntity
	values map[string]float64
}

// EmptyImage returns an image with nothing in it, of version 0.
func EmptyImage() *Image {
	return &Image{
		controllerID:    NoLeader,
		newestLevel:     NewestLevel,
		topicsByName:    newPersistentMap(func(t *Topic) string { return t.Name }, hashString),
		topicsByID:      newPersistentMap(func(t *Topic) protocol.UUID { return t.ID }, hashUUID),
		topicsColliding: newPersistentMap(func(t *Topic) string { return collisionName(t.Name) }, hashString),
		configs:         newPersistentMap(func(c *configSet) ConfigResource { return c.resource }, hashComparable[ConfigResource]),
		quotas:          newPersistentMap(func(q *quotaSet) QuotaEntity { return q.entity }, hashComparable[QuotaEntity]),
		scram: newPersistentMap(func(c *ScramCredential) ScramDeletion { return ScramDeletion{c.User, c.Mechanism} },
			hashComparable[ScramDeletion]),
		acls:       newPersistentMap(func(a *ACL) protocol.UUID { return a.ID }, hashUUID),
		tokens:     newPersistentMap(func(t *DelegationToken) string { return t.ID }, hashString),
		sealed:     newPersistentMap(func(r *SealedRecord) SecretID { return r.ID }, hashComparable[SecretID]),
		remoteLogs: newPersistentMap(func(l *RemoteLog) PartitionID { return l.PartitionID }, hashComparable[PartitionID]),
		expired:    newPersistentMap(func(t *ExpiredTopic) protocol.UUID { return t.ID }, hashUUID),
		deleted:    newPersistentMap(func(d *DeletedTopic) protocol.UUID { return d.Topic.ID }, hashUUID),
		intern:     newInterner(),
	}
}

// Version is the position of the image in the store's history. It grows with every change and can be compared between
// brokers of one cluster.
func (m *Image) Version() int64 { return m.version }

// ClusterID is the id of the cluster, empty until there is one.
func (m *Image) ClusterID() string { return m.clusterID }

// Recovery returns the id of the last [RecoveryRecord]. It is zero unless the cluster once lost its quorum and its metadata
// was restored from a single node's copy.
func (m *Image) Recovery() protocol.UUID { return m.recovery }

// ControllerID is the id of the controller, -1 if none is known.
func (m *Image) ControllerID() int32 { return m.controllerID }

// ControllerEpoch is the epoch of the controller. It grows with each new one.
func (m *Image) ControllerEpoch() int32 { return m.controllerEpoch }

// NextProducerID is the first id of the next block of producer ids that the controller will allocate to a broker.
func (m *Image) NextProducerID() int64 { return m.nextProducerID }

// Topic returns the topic with the given name, or nil.
func (m *Image) Topic(name string) *Topic { return m.topicsByName.get(name) }

// TopicBytes is like Topic, but takes the name as bytes. It does not allocate and does not retain the slice.
func (m *Image) TopicBytes(name []byte) *Topic {
	return m.topicsByName.get(unsafe.String(unsafe.SliceData(name), len(name)))
}

// TopicByID returns the topic with the given id, or nil.
func (m *Image) TopicByID(id protocol.UUID) *Topic { return m.topicsByID.get(id) }

// Partition returns a partition, or nil if topic or partition is unknown.
func (m *Image) Partition(tp protocol.TopicPartition) *Partition {
	return m.Topic(tp.Topic).Partition(tp.Partition)
}

// CollidingTopic returns a topic whose name equals name if dots and underscores are treated as the same character, or nil. For example,
// "a.b" collides with "a_b", because Kafka's metric names cannot distinguish them. The result may be the topic called name itself. It is
// nil if name has neither character.
func (m *Image) CollidingTopic(name string) *Topic {
	if !HasCollisionCharacters(name) {
		return nil
	}
	return m.topicsColliding.get(collisionName(name))
}

// Topics yields all topics in the order of their names.
func (m *Image) Topics() iter.Seq[*Topic] { return m.topicsSorted.all() }

// TopicsFrom yields topics in name order, starting at the given name (inclusive).
func (m *Image) TopicsFrom(from string) iter.Seq[*Topic] { return m.topicsSorted.from(from) }

// TopicCount is the number of topics.
func (m *Image) TopicCount() int { return m.topicsByName.count }

// PartitionCount is the number of partitions of all topics.
func (m *Image) PartitionCount() int { return m.partitionCount }

// Broker returns a registered broker, or nil.
func (m *Image) Broker(id int32) *Broker {
	at := sort.Search(len(m.brokers), func(i int) bool { return m.brokers[i].ID >= id })
	if at < len(m.brokers) && m.brokers[at].ID == id {
		return m.brokers[at]
	}
	return nil
}

// Brokers returns all registered brokers, fenced ones too, ascending by id.
func (m *Image) Brokers() []*Broker { return m.brokers }

// IsAlive reports whether a broker is registered and not fenced.
func (m *Image) IsAlive(id int32) bool {
	b := m.Broker(id)
	return b != nil && !b.Fenced
}

// Config returns the settings that are set explicitly on a resource, or nil if there are none. The caller must not change the map.
func (m *Image) Config(t ResourceType, name string) map[string]string {
	set := m.configs.get(ConfigResource{t, name})
	if set == nil {
		return nil
	}
	return set.values
}

// ConfigNames returns the sorted names of the resources of a type that have at least one explicit setting.
func (m *Image) ConfigNames(t ResourceType) []string {
	var names []string
	for name := range m.Configs(t) {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// Quotas returns the quotas set for exactly this entity, by key; nil if none is.
func (m *Image) Quotas(e QuotaEntity) map[string]float64 {
	set := m.quotas.get(e)
	if set == nil {
		return nil
	}
	return set.values
}

// AllQuotas yields every entity with its quotas, in no order.
func (m *Image) AllQuotas() iter.Seq2[QuotaEntity, map[string]float64] {
	return func(yield func(QuotaEntity, map[string]float64) bool) {
		for set := range m.quotas.all() {
			if !yield(set.entity, set.values) {
				return
			}
		}
	}
}

// ScramCredential returns a user's credential, or nil.
func (m *Image) ScramCredential(user string, mechanism ScramMechanism) *ScramCredential {
	return m.scram.get(ScramDeletion{user, mechanism})
}

// HasScramUser reports whether a user has a credential for any mechanism.
func (m *Image) HasScramUser(user string) bool {
	return m.ScramCredential(user, ScramSHA256) != nil || m.ScramCredential(user, ScramSHA512) != nil
}

// TokensOfUsers returns the delegation tokens that the users own, sorted by id. A token that one of them has created for another
// owner counts too, because that user has received its secret.
func (m *Image) TokensOfUsers(users ...string) (tokens []*DelegationToken) {
	if len(users) == 0 {
		return nil
	}
	principals := map[string]bool{}
	for _, user := range users {
		principals["User:"+user] = true
	}
	for t := range m.DelegationTokens() {
		if principals[t.Owner] || principals[t.Requester] {
			tokens = append(tokens, t)
		}
	}
	slices.SortFunc(tokens, func(a, b *DelegationToken) int { return cmp.Compare(a.ID, b.ID) })
	return tokens
}

// ScramCredentials yields all credentials in no order.
func (m *Image) ScramCredentials() iter.Seq[*ScramCredential] { return m.scram.all() }

// ACL returns the ACL with the given id, or nil.
func (m *Image) ACL(id protocol.UUID) *ACL { return m.acls.get(id) }

// ACLs yields all ACLs in no order.
func (m *Image) ACLs() iter.Seq[*ACL] { return m.acls.all() }

// DelegationToken returns the token with the given id, or nil.
func (m *Image) DelegationToken(id string) *DelegationToken { return m.tokens.get(id) }

// DelegationTokens yields all tokens in no order.
func (m *Image) DelegationTokens() iter.Seq[*DelegationToken] { return m.tokens.all() }

// Feature returns the finalized level of a feature, 0 if it has none.
func (m *Image) Feature(name string) int16 { return m.features[name] }

// Features returns the names of the finalized features, sorted.
func (m *Image) Features() []string { return slices.Sorted(maps.Keys(m.features)) }
