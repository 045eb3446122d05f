package metadata

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/protocol"
)

// ErrRecordDoesNotFit says that a record cannot follow the image it was applied to: it names
// something unknown, or would break an invariant.
var ErrRecordDoesNotFit = errors.New("metadata record does not fit the image")

// Draft builds the next image from a base image and some records. It is used by one goroutine. It never changes the base:
// it copies a part before it first changes it, and shares all other parts. After an error the draft must not be used any
// more.
type Draft struct {
	base  *Image
	next  Image
	token *draftToken

	topics    map[protocol.UUID]*Topic // copies that this draft owns and may modify
	edits     map[string]*Topic        // changed topics by name; nil means that the topic was removed
	removed   []*Topic                 // removed topics, as they were in the base image
	configs   map[ConfigResource]*configSet
	quotas    map[QuotaEntity]*quotaSet
	brokers   map[int32]struct{} // ids of the brokers that this draft has changed
	scram     map[ScramDeletion]struct{}
	acls      map[protocol.UUID]struct{}
	tokens    map[string]struct{}
	mirrors   map[string]struct{}
	ownsLists struct{ brokers, features, replicaCounts bool }
}

// NewDraft begins a draft on top of base.
func NewDraft(base *Image) *Draft {
	return &Draft{base: base, next: *base, token: new(draftToken)}
}

// Finish returns the image with all records applied, and what differs from the base. The
// draft may not be used again.
func (d *Draft) Finish(version int64) (*Image, *Delta) {
	d.next.topicsSorted = d.next.topicsSorted.withEdits(d.sortedEdits())
	d.next.version = version
	d.updateSize()
	image := d.next
	return &image, d.delta(&image)
}

func (d *Draft) sortedEdits() []topicEdit {
	edits := make([]topicEdit, 0, len(d.edits))
	for name, topic := range d.edits {
		edits = append(edits, topicEdit{name, topic})
	}
	slices.SortFunc(edits, func(a, b topicEdit) int { return strings.Compare(a.name, b.name) })
	return edits
}

// Apply applies a record to the draft. It does not retain the record. A record above the [Level] that the earlier
// records have set is rejected as by [Image.RequireLevel].
func (d *Draft) Apply(r Record) error { //nolint:funlen // One case for each type of record.
	if err := d.checkLevel(r); err != nil {
		return err
	}
	if d.next.sealed.count > 0 {
		if id, _ := secretOf(r); d.next.sealed.get(id) != nil {
			removeEntry(&d.next.sealed, id, d.token)
		}
	}
	switch r := r.(type) {
	case *SecretsKeyRecord:
		return d.setSecretsKey(r)
	case *SealedRecord:
		return d.applySealed(r)
	case *NoOpRecord:
		return nil
	case *ClusterIDRecord:
		if d.next.clusterID != "" && d.next.clusterID != r.ClusterID {
			return fmt.Errorf("%w: cluster id %q over %q", ErrRecordDoesNotFit, r.ClusterID, d.next.clusterID)
		}
		d.next.clusterID = r.ClusterID
	case *ControllerRecord:
		if r.Epoch < d.next.controllerEpoch {
			return fmt.Errorf("%w: controller epoch %d after %d", ErrRecordDoesNotFit, r.Epoch, d.next.controllerEpoch)
		}
		d.next.controllerID, d.next.controllerEpoch = r.ID, r.Epoch
	case *BrokerRecord:
		broker := r.Broker
		broker.Demotion = nil
		d.putBroker(&broker)
	case *DemotionRecord:
		return d.demoteBroker(r)
	case *BrokerChangeRecord:
		return d.changeBroker(r)
	case *RemoveBrokerRecord:
		return d.removeBroker(r)
	case *TopicRecord:
		return d.addTopic(r)
	case *RemoveTopicRecord:
		return d.removeTopic(r)
	case *KeepTopicRecord:
		return d.keepTopic(r)
	case *UndeleteTopicRecord:
		return d.undeleteTopic(r)
	case *DeletionMarkersRecord:
		return d.addDeletionMarkers(r)
	case *PurgeTopicRecord:
		return d.purgeTopic(r)
	case *PartitionsRecord:
		return d.addPartitions(r)
	case *PartitionChangeRecord:
		return d.changePartition(r)
	case *BucketOwnershipRecord:
		d.setBucket(r.BucketOwnership)
	case *RemoteLogRecord:
		return d.changeRemoteLog(r)
	case *ConfigRecord:
		d.setConfig(r)
	case *QuotaRecord:
		d.setQuota(r)
	case *ScramCredentialRecord:
		credential := r.ScramCredential
		putEntry(&d.next.scram, &credential, d.token)
		addToSet(&d.scram, ScramDeletion{r.User, r.Mechanism})
	case *RemoveScramCredentialRecord:
		removeEntry(&d.next.scram, r.ScramDeletion, d.token)
		addToSet(&d.scram, r.ScramDeletion)
	case *DelegationTokenRecord:
		token := r.DelegationToken
		putEntry(&d.next.tokens, &token, d.token)
		addToSet(&d.tokens, r.ID)
	case *RemoveDelegationTokenRecord:
		removeEntry(&d.next.tokens, r.ID, d.token)
		addToSet(&d.tokens, r.ID)
	case *ACLRecord:
		acl := r.ACL
		putEntry(&d.next.acls, &acl, d.token)
		addToSet(&d.acls, r.ACL.ID)
	case *RemoveACLRecord:
		removeEntry(&d.next.acls, r.ID, d.token)
		addToSet(&d.acls, r.ID)
	case *ProducerIDsRecord:
		if r.Next < d.next.nextProducerID {
			return fmt.Errorf("%w: producer ids from %d after %d", ErrRecordDoesNotFit, r.Next, d.next.nextProducerID)
		}
		d.next.nextProducerID = r.Next
	case *MirrorRecord:
		d.setMirror(r.Name, new(r.Mirror))
	case *RemoveMirrorRecord:
		d.setMirror(r.Name, nil)
	case *TopicMirrorRecord:
		return d.setTopicMirror(r)
	case *LeaderEpochRecord:
		return d.raiseLeaderEpoch(r)
	case *RecoveryRecord:
		d.next.recovery = r.ID
	case *FeatureRecord:
		d.setFeature(r)
	default:
		return fmt.Errorf("%w: %T", ErrRecordVersion, r)
	}
	return nil
}

// addToSet adds k to a set, and allocates the set on first use.
func addToSet[K comparable](set *map[K]struct{}, k K) {
	if *set == nil {
		*set = map[K]struct{}{}
	}
	(*set)[k] = struct{}{}
}

func (d *Draft) putBroker(b *Broker) {
	if !d.ownsLists.brokers {
		d.next.brokers = slices.Clone(d.next.brokers)
		d.ownsLists.brokers = true
	}
	at, found := slices.BinarySearchFunc(d.next.brokers, b.ID, func(b *Broker, id int32) int { return cmp.Compare(b.ID, id) })
	if found {
		d.next.brokers[at] = b
	} else {
		d.next.brokers = slices.Insert(d.next.brokers, at, b)
	}
	addToSet(&d.brokers, b.ID)
}

func (d *Draft) changeBroker(r *BrokerChangeRecord) error {
	old := d.next.Broker(r.ID)
	if old == nil || old.Epoch != r.Epoch {
		return fmt.Errorf("%w: change of broker %d in epoch %d", ErrRecordDoesNotFit, r.ID, r.Epoch)
	}
	broker := *old
	if r.Fenced != nil {
		broker.Fenced = *r.Fenced
	}
	if r.InControlledShutdown != nil {
		broker.InControlledShutdown = *r.InControlledShutdown
	}
	if r.LogDirs != nil {
		broker.LogDirs = *r.LogDirs
	}
	d.putBroker(&broker)
	return nil
}

func (d *Draft) demoteBroker(r *DemotionRecord) error {
	old := d.next.Broker(r.ID)
	if old == nil || old.Epoch != r.Epoch {
		return fmt.Errorf("%w: demotion of broker %d in epoch %d", ErrRecordDoesNotFit, r.ID, r.Epoch)
	}
	broker := *old
	broker.Demotion = r.Fault
	d.putBroker(&broker)
	return nil
}

func (d *Draft) removeBroker(r *RemoveBrokerRecord) error {
	old := d.next.Broker(r.ID)
	if old == nil || old.Epoch != r.Epoch {
		return fmt.Errorf("%w: removal of broker %d in epoch %d", ErrRecordDoesNotFit, r.ID, r.Epoch)
	}
	d.next.brokers = slices.DeleteFunc(slices.Clone(d.next.brokers), func(b *Broker) bool { return b.ID == r.ID })
	d.ownsLists.brokers = true
	addToSet(&d.brokers, r.ID)
	return nil
}

func (d *Draft) addTopic(r *TopicRecord) error {
	if d.next.topicsByName.get(r.Name) != nil || d.next.topicsByID.get(r.ID) != nil {
		return fmt.Errorf("%w: topic %q exists", ErrRecordDoesNotFit, r.Name)
	}
	d.forgetDeleted(r.ID) // a mirror can bring the id of a deleted topic
	d.putTopic(&Topic{Name: r.Name, ID: r.ID})
	return nil
}

// putTopic stores t, which must be the draft's own copy, under its name and id.
func (d *Draft) putTopic(t *Topic) {
	if d.topics == nil {
		d.topics, d.edits = map[protocol.UUID]*Topic{}, map[string]*Topic{}
	}
	d.topics[t.ID] = t
	d.edits[t.Name] = t
	putEntry(&d.next.topicsByName, t, d.token)
	putEntry(&d.next.topicsByID, t, d.token)
	if HasCollisionCharacters(t.Name) {
		putEntry(&d.next.topicsColliding, t, d.token)
	}
}

// writableTopic returns a copy of a topic that the draft may change, nil if there is no such topic.
func (d *Draft) writableTopic(id protocol.UUID) *Topic {
	if t := d.topics[id]; t != nil {
		return t
	}
	old := d.next.topicsByID.get(id)
	if old == nil {
		return nil
	}
	t := new(*old)
	t.Partitions = slices.Clone(old.Partitions)
	d.putTopic(t)
	return t
}

// SetTopicID changes the id of an existing topic to the one that the cluster has assigned. The topic keeps its partitions
// and configuration.
func (d *Draft) SetTopicID(name string, id protocol.UUID) error {
	t := d.next.topicsByName.get(name)
	if t == nil || t.ID == id {
		return nil
	}
	if d.next.topicsByID.get(id) != nil {
		return fmt.Errorf("%w: id %s of topic %q is taken", ErrRecordDoesNotFit, id, name)
	}
	delete(d.topics, t.ID)
	removeEntry(&d.next.topicsByID, t.ID, d.token)
	d.putTopic(&Topic{Name: name, ID: id, Partitions: slices.Clone(t.Partitions)})
	return nil
}

func (d *Draft) removeTopic(r *RemoveTopicRecord) error {
	t := d.next.topicsByID.get(r.ID)
	if t == nil {
		return fmt.Errorf("%w: removal of topic %s", ErrRecordDoesNotFit, r.ID)
	}
	if d.edits == nil {
		d.topics, d.edits = map[protocol.UUID]*Topic{}, map[string]*Topic{}
	}
	delete(d.topics, r.ID)
	d.edits[t.Name] = nil
	removeEntry(&d.next.topicsByName, t.Name, d.token)
	removeEntry(&d.next.topicsByID, t.ID, d.token)
	if HasCollisionCharacters(t.Name) {
		if other := d.next.topicsColliding.get(collisionName(t.Name)); other != nil && other.ID == t.ID {
			removeEntry(&d.next.topicsColliding, collisionName(t.Name), d.token)
		}
	}
	d.removeRemoteLogs(t)
	if d.next.deleted.get(t.ID) == nil {
		d.removeKeys(t.ID)
		d.removeMarks(t.ID)
		d.addExpired(t)
	}
	d.next.partitionCount -= len(t.Partitions)
	if old := d.base.topicsByID.get(r.ID); old != nil {
		d.removed = append(d.removed, old)
	}
	resource := ConfigResource{TopicResource, t.Name}
	if d.next.configs.get(resource) != nil {
		removeEntry(&d.next.configs, resource, d.token)
		if d.configs == nil {
			d.configs = map[ConfigResource]*configSet{}
		}
		d.configs[resource] = nil
	}
	return nil
}

func (d *Draft) addPartitions(r *PartitionsRecord) error {
	t := d.writableTopic(r.TopicID)
	if t == nil || int(r.First) != len(t.Partitions) {
		return fmt.Errorf("%w: partitions from %d on of topic %s", ErrRecordDoesNotFit, r.First, r.TopicID)
	}
	t.Partitions = slices.Grow(t.Partitions, len(r.Partitions))
	copies := make([]Partition, len(r.Partitions))
	for i, p := range r.Partitions {
		if err := p.checkInvariants(); err != nil {
			return err
		}
		copies[i] = *p
		d.next.intern.internPartitionLists(&copies[i])
		t.Partitions = append(t.Partitions, &copies[i])
	}
	d.next.partitionCount += len(r.Partitions)
	return nil
}

func (d *Draft) changePartition(r *PartitionChangeRecord) error {
	if d.next.topicsByID.get(r.TopicID).Partition(r.Partition) == nil {
		return fmt.Errorf("%w: change of partition %d of topic %s", ErrRecordDoesNotFit, r.Partition, r.TopicID)
	}
	t := d.writableTopic(r.TopicID)
	p := t.Partitions[r.Partition].Merge(r)
	if err := p.checkInvariants(); err != nil {
		return err
	}
	d.next.intern.internPartitionLists(p)
	t.Partitions[r.Partition] = p
	return nil
}

// Topic returns a topic as it is after the records applied so far, or nil. The caller must not keep it.
func (d *Draft) Topic(id protocol.UUID) *Topic { return d.next.topicsByID.get(id) }

// Topics yields all topics as they are after the records applied so far, in no order. The caller must not change the draft
// during the iteration.
func (d *Draft) Topics() iter.Seq[*Topic] { return d.next.topicsByID.all() }

// PutPartition sets the state of a partition to p, whatever state it had. If the partition number equals the topic's
// partition count, the partition is added. It is for stores that receive complete partition states rather than changes.
func (d *Draft) PutPartition(topic protocol.UUID, number int32, p *Partition) error {
	t := d.writableTopic(topic)
	if t == nil || number < 0 || int(number) > len(t.Partitions) {
		return fmt.Errorf("%w: state of partition %d of topic %s", ErrRecordDoesNotFit, number, topic)
	}
	if err := p.checkInvariants(); err != nil {
		return err
	}
	state := *p
	d.next.intern.internPartitionLists(&state)
	if int(number) == len(t.Partitions) {
		t.Partitions = append(t.Partitions, &state)
		d.next.partitionCount++
	} else {
		t.Partitions[number] = &state
	}
	return nil
}

// Merge returns the partition as it is after the change r.
func (p *Partition) Merge(r *PartitionChangeRecord) *Partition {
	next := *p
	next.PartitionEpoch++
	if r.Leader != nil {
		next.Leader = *r.Leader
		next.LeaderEpoch++
	}
	if r.ISR != nil {
		next.ISR = r.ISR
	}
	if r.Replicas != nil {
		next.Replicas = r.Replicas
	}
	if r.Adding != nil {
		next.Adding = *r.Adding
	}
	if r.Removing != nil {
		next.Removing = *r.Removing
	}
	if r.Directories != nil {
		next.Directories = r.Directories
	}
	if r.Recovery != nil {
		next.Recovery = *r.Recovery
	}
	if r.Eligible != nil {
		next.Eligible = nil
	}
	if !r.Eligible.IsEmpty() {
		next.Eligible = new(*r.Eligible)
	}
	return &next
}

// checkInvariants returns an error if an invariant of the partition does not hold.
func (p *Partition) checkInvariants() error {
	switch {
	case len(p.Replicas) == 0:
		return fmt.Errorf("%w: partition without replicas", ErrRecordDoesNotFit)
	case p.Leader != NoLeader && !p.InISR(p.Leader):
		return fmt.Errorf("%w: leader %d outside of the ISR %v", ErrRecordDoesNotFit, p.Leader, p.ISR)
	case len(p.Directories) != 0 && len(p.Directories) != len(p.Replicas):
		return fmt.Errorf("%w: %d directories for %d replicas", ErrRecordDoesNotFit, len(p.Directories), len(p.Replicas))
	}
	for _, id := range p.ISR {
		if !p.HasReplica(id) {
			return fmt.Errorf("%w: in-sync replica %d is not in %v", ErrRecordDoesNotFit, id, p.Replicas)
		}
	}
	return nil
}

// internPartitionLists replaces the slices in p with shared copies. No other goroutine may have access to p yet.
func (n *listInterner) internPartitionLists(p *Partition) {
	sameISR := equalIDs(p.ISR, p.Replicas)
	p.Replicas = n.internBrokerIDs(p.Replicas)
	if sameISR {
		p.ISR = p.Replicas
	} else {
		p.ISR = n.internBrokerIDs(p.ISR)
	}
	p.Adding, p.Removing = n.internBrokerIDs(p.Adding), n.internBrokerIDs(p.Removing)
	p.Directories = n.internDirectoryIDs(p.Directories)
}

func (d *Draft) setConfig(r *ConfigRecord) {
	if r.Name == RemoteStorageKey && r.Resource.Type == TopicResource && d.next.IsTiered(r.Resource.Name) != (r.Value != nil && IsTrue(*r.Value)) {
		d.removeRemoteLogs(d.next.Topic(r.Resource.Name))
	}
	if d.configs == nil {
		d.configs = map[ConfigResource]*configSet{}
	}
	set := d.configs[r.Resource]
	if set == nil {
		set = &configSet{resource: r.Resource, values: map[string]string{}}
		if old := d.next.configs.get(r.Resource); old != nil {
			set.values = maps.Clone(old.values)
		}
		d.configs[r.Resource] = set
	}
	if r.Value != nil {
		set.values[r.Name] = *r.Value
	} else {
		delete(set.values, r.Name)
	}
	if len(set.values) > 0 {
		putEntry(&d.next.configs, set, d.token)
	} else {
		removeEntry(&d.next.configs, r.Resource, d.token)
	}
}

func (d *Draft) setQuota(r *QuotaRecord) {
	if d.quotas == nil {
		d.quotas = map[QuotaEntity]*quotaSet{}
	}
	set := d.quotas[r.Entity]
	if set == nil {
		set = &quotaSet{entity: r.Entity, values: map[string]float64{}}
		if old := d.next.quotas.get(r.Entity); old != nil {
			set.values = maps.Clone(old.values)
		}
		d.quotas[r.Entity] = set
	}
	if !r.Remove {
		set.values[r.Key] = r.Value
	} else {
		delete(set.values, r.Key)
	}
	if len(set.values) > 0 {
		putEntry(&d.next.quotas, set, d.token)
	} else {
		removeEntry(&d.next.quotas, r.Entity, d.token)
	}
}

func (d *Draft) setFeature(r *FeatureRecord) {
	if !d.ownsLists.features {
		d.next.features = maps.Clone(d.next.features)
		if d.next.features == nil {
			d.next.features = map[string]int16{}
		}
		d.ownsLists.features = true
	}
	if r.Level == 0 {
		delete(d.next.features, r.Name)
	} else {
		d.next.features[r.Name] = r.Level
	}
}

// ControllerEpoch is the controller epoch after the records applied so far.
func (d *Draft) ControllerEpoch() int32 { return d.next.controllerEpoch }
