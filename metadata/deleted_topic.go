package metadata

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// A topic id goes through these states. docs/decisions/0013-undelete.md has the design.
//
//	live --(KeepTopicRecord, RemoveTopicRecord)--> deleted --(PurgeTopicRecord)--> awaits object deletion --> gone
//	  ^                                               |
//	  +------------(UndeleteTopicRecord)--------------+
//
// A topic that is not kept, or whose time is over, is an [ExpiredTopic] until its objects are gone or it is purged.
//
// Invariant: an id is in at most one of the states.

// UndeleteWindowKey is the setting for how long brokers keep the files of a deleted topic. With 0, nothing is kept.
const UndeleteWindowKey = "barnabas.undelete.window.ms"

// DeletedTopic is a topic that can be undeleted. It is immutable. Kafka's APIs do not show it, and its name is free.
type DeletedTopic struct {
	Topic      *Topic // as it was, with its keys, and without Mirror
	Config     map[string]string
	RemoteLogs []*RemoteLog // of tiered partitions, in ascending order
	DeletionTimes
}

// DeletionTimes are in milliseconds since 1970, by the clock of the controller.
type DeletionTimes struct {
	DeletedMs     int64 `json:"deletedMs"`
	LocalExpiryMs int64 `json:"localExpiryMs"` // brokers keep the files until then, unless a disk runs short
	ExpiryMs      int64 `json:"expiryMs"`      // the topic is forgotten then; later than LocalExpiryMs only for a tiered topic
}

// CanBeKept reports whether a deletion keeps the topic. Brokers create their own topics again, and a mirror copies its topics again.
func (t *Topic) CanBeKept() bool {
	isCopy := t.Mirror != nil && !t.Mirror.IsOpened() // a draining topic has records that its source lacks
	return !IsInternal(t.Name) && !isCopy
}

// IsTiered reports whether the topic was tiered.
func (d *DeletedTopic) IsTiered() bool { return IsTrue(d.Config[RemoteStorageKey]) }

// Bytes returns the size of the topic and its settings, or 0 for nil.
func (d *DeletedTopic) Bytes() int64 {
	if d == nil {
		return 0
	}
	return d.Topic.Bytes() + ConfigBytes(d.Topic.Name, d.Config) + int64(len(d.Topic.DeletionMarkers))*deletionMarkerBytes
}

// UndeleteCommands bring back what was deleted, or end that possibility. They need the capability [Undelete], and are
// commands as described at [Store].
type UndeleteCommands interface {
	// UndeleteTopic brings a deleted topic back. It is checked like the creation of a topic.
	UndeleteTopic(ctx context.Context, c UndeleteTopic) error
	// UndeleteRecords lowers the start offsets of remote logs. It changes all or none, and begins new leader epochs.
	UndeleteRecords(ctx context.Context, extensions []RemoteLogExtension) error
	// KeepMarker adds a [DeletionMarker] to a deleted topic. It fails if the topic has come back, so that the marker goes to its logs.
	KeepMarker(ctx context.Context, c KeepMarker) error
	// PurgeTopics forgets deleted topics and their keys.
	PurgeTopics(ctx context.Context, c PurgeTopics) error
}

// UndeleteTopic is the input of [UndeleteCommands.UndeleteTopic].
type UndeleteTopic struct {
	ID        protocol.UUID
	DeletedMs int64  // must be that of the present deletion
	Name      string // must be that of the deleted topic: a client that knows the id would write to another name
	// InSync has, for each partition, the replicas whose logs it continues. An empty list lets any replica begin a new log.
	InSync       [][]int32
	ValidateOnly bool
	// Replaces is the topic that has taken the name, or zero. It is deleted and kept in the same change, so no client can take the name again.
	Replaces protocol.UUID
	// MayLackRecords aborts the open transactions that have no [DeletionMarker], because their markers may be among the lost records.
	MayLackRecords bool
}

// RemoteLogExtension puts earlier records in front of a remote log.
type RemoteLogExtension struct {
	PartitionID
	OffsetRange                 // From is the new start offset. To is the start offset that the caller has seen.
	Objects     []*RemoteObject // new ones within the range; consumers pass over the offsets between them
	Accepted    []OffsetRange   // those offsets
	Epochs      []EpochStart
}

// PurgeReason says why a deleted topic is forgotten.
type PurgeReason int8

// The values of [PurgeReason].
const (
	PurgeExpired        PurgeReason = iota // it is skipped unless it has expired by the clock of the controller too
	PurgeRequested                         // by an operator; its objects are deleted next
	PurgeObjectsDeleted                    // the store has no object of a purged or an expired topic
)

// PurgeTopics is the input of [UndeleteCommands.PurgeTopics].
type PurgeTopics struct {
	IDs    []protocol.UUID
	Reason PurgeReason
}

// KeepTopicRecord makes a [DeletedTopic] from a topic. The [RemoveTopicRecord] follows in the same entry.
type KeepTopicRecord struct {
	ID protocol.UUID
	DeletionTimes
}

// UndeleteTopicRecord is a [TopicRecord] for a topic that comes back. The topic takes the keys of the [DeletedTopic].
type UndeleteTopicRecord struct {
	Name        string
	ID          protocol.UUID
	LeaderEpoch int32 // see [Topic.UndeletedEpoch]
}

// PurgeTopicRecord removes a [DeletedTopic] with its keys or an [ExpiredTopic], if there is one.
type PurgeTopicRecord struct {
	ID protocol.UUID
	// AwaitsObjectDeletion adds the id to [Image.PurgedTopics]. Otherwise the id leaves that list.
	AwaitsObjectDeletion bool
}

func (*KeepTopicRecord) recordType() RecordType     { return typeKeepTopic }
func (*UndeleteTopicRecord) recordType() RecordType { return typeUndeleteTopic }
func (*PurgeTopicRecord) recordType() RecordType    { return typePurgeTopic }

func (r *KeepTopicRecord) codeFields(c *codec) {
	c.uuid(&r.ID)
	codeInteger(c, &r.DeletedMs)
	codeInteger(c, &r.LocalExpiryMs)
	codeInteger(c, &r.ExpiryMs)
}

func (r *UndeleteTopicRecord) codeFields(c *codec) {
	c.string(&r.Name)
	c.uuid(&r.ID)
	codeInteger(c, &r.LeaderEpoch)
}

func (r *PurgeTopicRecord) codeFields(c *codec) {
	c.uuid(&r.ID)
	c.bool(&r.AwaitsObjectDeletion)
}

// DeletedTopic returns the deleted topic with an id, or nil.
func (m *Image) DeletedTopic(id protocol.UUID) *DeletedTopic { return m.deleted.get(id) }

// DeletedTopics yields the topics that can be undeleted, in no order.
func (m *Image) DeletedTopics() iter.Seq[*DeletedTopic] { return m.deleted.all() }

// SortedDeletedTopics returns the deleted topics, the oldest deletion first.
func (m *Image) SortedDeletedTopics() []*DeletedTopic {
	return slices.SortedFunc(m.deleted.all(), func(a, b *DeletedTopic) int {
		return cmp.Or(cmp.Compare(a.DeletedMs, b.DeletedMs), slices.Compare(a.Topic.ID[:], b.Topic.ID[:]))
	})
}

// LastDeletedTopic returns the newest of the deleted topics with a name, or nil. It visits all deleted topics.
func (m *Image) LastDeletedTopic(name string) (last *DeletedTopic) {
	for d := range m.deleted.all() {
		if d.Topic.Name == name && (last == nil || d.DeletedMs > last.DeletedMs) {
			last = d
		}
	}
	return last
}

// Keeps reports whether a topic of TopicsDeleted can come back, or has come back within this delta.
func (d *Delta) Keeps(t *Topic) bool {
	live := d.After.TopicByID(t.ID)
	return d.After.DeletedTopic(t.ID) != nil || (live != nil && live.UndeletedEpoch > t.UndeletedEpoch)
}

// TopicsForgotten returns the deleted topics of the earlier image that can no longer come back. It searches only if the size of the deleted
// topics has changed by more than the deletions explain. So it may miss a topic, and coordinators also look for leftovers.
func (d *Delta) TopicsForgotten() (ids []protocol.UUID) {
	expected := d.Before.deletedBytes
	for _, t := range d.TopicsDeleted {
		expected += d.After.DeletedTopic(t.ID).Bytes()
	}
	if expected == d.After.deletedBytes {
		return nil
	}
	for old := range d.Before.deleted.all() {
		if !d.After.KeepsLogsOf(old.Topic.ID) {
			ids = append(ids, old.Topic.ID)
		}
	}
	return ids
}

// DeletedBytes returns the sum of [DeletedTopic.Bytes]. It is no part of [Image.Size], so it makes no creation fail.
func (m *Image) DeletedBytes() int64 { return m.deletedBytes }

// PurgedTopics returns the ids of the purged topics whose objects have yet to be deleted. The caller must not change it.
func (m *Image) PurgedTopics() []protocol.UUID { return m.purged }

// KeepsLogsOf reports whether the logs of a topic id may be needed although they are not in service: the topic is deleted,
// or has come back.
func (m *Image) KeepsLogsOf(id protocol.UUID) bool {
	live := m.TopicByID(id)
	return m.DeletedTopic(id) != nil || (live != nil && live.UndeletedEpoch > 0)
}

// deletedTopicRecords yields the creation and the deletion of each deleted topic. They come before the live topics, which may
// have the same names. The keys follow with all other secrets.
func (m *Image) deletedTopicRecords(yield func(Record) bool) bool {
	for _, d := range m.SortedDeletedTopics() {
		records := slices.Concat([]Record{d.Topic.creationRecord()}, d.ConfigRecords(d.Topic.Name), d.Topic.partitionRecords())
		for _, l := range d.RemoteLogs {
			records = append(records, l.Record())
		}
		records = append(records, &KeepTopicRecord{ID: d.Topic.ID, DeletionTimes: d.DeletionTimes}, &RemoveTopicRecord{ID: d.Topic.ID})
		for _, r := range records {
			if !yield(r) {
				return false
			}
		}
	}
	for _, id := range m.purged {
		if !yield(&PurgeTopicRecord{ID: id, AwaitsObjectDeletion: true}) {
			return false
		}
	}
	return m.expiredTopicRecords(yield)
}

// ConfigRecords returns the records that give the settings of the deleted topic to the topic with a name.
func (d *DeletedTopic) ConfigRecords(name string) (records []Record) {
	for _, key := range slices.Sorted(maps.Keys(d.Config)) {
		records = append(records, &ConfigRecord{Resource: ConfigResource{Type: TopicResource, Name: name}, Name: key, Value: new(d.Config[key])})
	}
	return records
}

func (d *Draft) keepTopic(r *KeepTopicRecord) error {
	t := d.Topic(r.ID)
	if t == nil {
		return fmt.Errorf("%w: keeping of topic %s", ErrRecordDoesNotFit, r.ID)
	}
	kept := &DeletedTopic{Topic: new(*t), Config: maps.Clone(d.next.Config(TopicResource, t.Name)), DeletionTimes: r.DeletionTimes}
	kept.Topic.Mirror = nil
	for n := range t.Partitions {
		if l := d.next.remoteLogs.get(PartitionID{TopicID: t.ID, Partition: int32(n)}); l != nil && l.Backup == nil {
			kept.RemoteLogs = append(kept.RemoteLogs, l)
		}
	}
	d.setDeleted(r.ID, kept)
	return nil
}

// setDeleted replaces a deleted topic. nil removes it, and leaves its sealed keys.
func (d *Draft) setDeleted(id protocol.UUID, kept *DeletedTopic) {
	old := d.next.deleted.get(id)
	d.next.deletedBytes += kept.Bytes() - old.Bytes()
	switch {
	case kept != nil:
		putEntry(&d.next.deleted, kept, d.token)
	case old != nil:
		removeEntry(&d.next.deleted, id, d.token)
	}
}

func (d *Draft) undeleteTopic(r *UndeleteTopicRecord) error {
	kept := d.next.deleted.get(r.ID) // nil in a snapshot
	d.setDeleted(r.ID, nil)
	if err := d.addTopic(&TopicRecord{Name: r.Name, ID: r.ID}); err != nil {
		return err
	}
	t := d.writableTopic(r.ID)
	t.UndeletedEpoch = r.LeaderEpoch
	if kept != nil {
		t.Cipher, t.SealedOnly, t.ObjectKey = kept.Topic.Cipher, kept.Topic.SealedOnly, kept.Topic.ObjectKey
		t.DeletionMarkers = kept.Topic.DeletionMarkers
	}
	return nil
}

func (d *Draft) purgeTopic(r *PurgeTopicRecord) error {
	if d.Topic(r.ID) != nil {
		return fmt.Errorf("%w: purge of the live topic %s", ErrRecordDoesNotFit, r.ID)
	}
	kept := d.next.deleted.get(r.ID)
	d.forgetDeleted(r.ID)
	if r.AwaitsObjectDeletion {
		d.next.purged = append(slices.Clip(d.next.purged), r.ID)
	} else if kept != nil {
		d.addExpired(kept.Topic)
	}
	return nil
}

// forgetDeleted removes all that is left of an id that no live topic has.
func (d *Draft) forgetDeleted(id protocol.UUID) {
	if d.next.deleted.get(id) != nil {
		d.setDeleted(id, nil)
		d.removeKeys(id)
		d.removeMarks(id)
	}
	if d.next.expired.get(id) != nil {
		removeEntry(&d.next.expired, id, d.token)
	}
	if i := slices.Index(d.next.purged, id); i >= 0 {
		d.next.purged = slices.Concat(d.next.purged[:i], d.next.purged[i+1:])
	}
}

// removeKeys removes the sealed keys of a topic.
func (d *Draft) removeKeys(id protocol.UUID) {
	if d.next.sealed.count > 0 {
		removeEntry(&d.next.sealed, SecretID{Type: typeTopicKeys, Owner: id.String()}, d.token)
		removeEntry(&d.next.sealed, SecretID{Type: typeObjectKey, Owner: id.String()}, d.token)
	}
}

// keyOwner returns the live or deleted topic with an id, or nil. The caller must not change it.
func (d *Draft) keyOwner(id protocol.UUID) *Topic {
	if kept := d.next.deleted.get(id); kept != nil {
		return kept.Topic
	}
	return d.Topic(id)
}

// writableKeyOwner is keyOwner for a caller that changes the keys.
func (d *Draft) writableKeyOwner(id protocol.UUID) *Topic {
	old := d.next.deleted.get(id)
	if old == nil {
		return d.writableTopic(id)
	}
	kept := new(*old)
	kept.Topic = new(*old.Topic)
	d.setDeleted(id, kept)
	return kept.Topic
}

// forgetObjectStore removes what the deleted, expired and purged topics have in an object store that the cluster has left.
func (d *Draft) forgetObjectStore() {
	for _, old := range slices.Collect(d.next.deleted.all()) {
		kept := new(*old)
		kept.RemoteLogs = nil
		d.setDeleted(kept.Topic.ID, kept)
	}
	for _, t := range d.next.ExpiredTopics() {
		d.forgetDeleted(t.ID)
	}
	d.next.purged = nil
}
