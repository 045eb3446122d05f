package metadata

import (
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// maxExpiredTopics bounds the expired topics of a cluster. The objects of a further one wait for the garbage collection.
const maxExpiredTopics = 10_000

// ExpiredTopic is a deleted topic that cannot come back, and may still have objects in the object store. Only its name is
// left, so that a purge can find those objects. It is immutable.
//
// It has no record of its own. In a cluster with an object store, it follows from the record that forgets a topic without a
// purge. A [PurgeTopicRecord] removes it.
type ExpiredTopic struct {
	Name string
	ID   protocol.UUID
}

// ExpiredTopic returns the expired topic with an id, or nil.
func (m *Image) ExpiredTopic(id protocol.UUID) *ExpiredTopic { return m.expired.get(id) }

// ExpiredTopics returns the expired topics, in the order of their ids.
func (m *Image) ExpiredTopics() []*ExpiredTopic {
	return slices.SortedFunc(m.expired.all(), func(a, b *ExpiredTopic) int { return slices.Compare(a.ID[:], b.ID[:]) })
}

// expiredTopicRecords yields the creation and the removal of each expired topic, after the ownership that addExpired needs. They
// come before the live topics, which may have the same names.
func (m *Image) expiredTopicRecords(yield func(Record) bool) bool {
	if m.expired.count > 0 && !yield(&BucketOwnershipRecord{m.bucket}) {
		return false
	}
	for _, t := range m.ExpiredTopics() {
		if !yield(&TopicRecord{Name: t.Name, ID: t.ID}) || !yield(&RemoveTopicRecord{ID: t.ID}) {
			return false
		}
	}
	return true
}

func (d *Draft) addExpired(t *Topic) {
	hasStore := d.next.bucket.State != BucketUnclaimed && d.next.bucket.State != BucketLeft
	if hasStore && d.next.expired.count < maxExpiredTopics {
		putEntry(&d.next.expired, &ExpiredTopic{Name: t.Name, ID: t.ID}, d.token)
	}
}
