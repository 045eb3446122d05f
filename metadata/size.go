package metadata

import (
	"iter"
	"maps"
	"slices"
)

// Size is the bytes that some metadata counts in each [Share] of the budget.
//
// The figures are estimates of what a node needs in memory and in a snapshot, whichever is more. They depend only on the
// metadata, so all nodes agree on them. They are never stored.
type Size [ShareCount]int64

// Add adds another size.
func (s *Size) Add(other Size) {
	for share, bytes := range other {
		s[share] += bytes
	}
}

// What an entry counts in addition to its text.
const (
	// PartitionBytes does not depend on the state of the partition, so elections and ISR changes need no room. Replicas have
	// their own limit; see [Budget.MaxReplicas].
	PartitionBytes = 224

	entryBytes = 384 // a topic, an ACL or a credential, or the map of a resource or an entity
	itemBytes  = 64  // a key of such a map, or an element of a list
)

// textBytes counts strings twice, because many have a second copy: in an index, in a sealed record, or in the path of a znode.
func textBytes(texts ...string) (size int64) {
	for _, text := range texts {
		size += 2 * int64(len(text))
	}
	return size
}

// NewTopicBytes returns the size of a new topic, without its settings.
func NewTopicBytes(name string, partitions int) int64 {
	return entryBytes + textBytes(name) + int64(partitions)*PartitionBytes
}

// Bytes returns the size of a topic without its settings, or 0 for nil.
func (t *Topic) Bytes() int64 {
	if t == nil {
		return 0
	}
	size := NewTopicBytes(t.Name, len(t.Partitions))
	if t.Mirror != nil {
		size += 3*itemBytes + ConfigBytes("", t.Mirror.Settings)
		for _, e := range t.Mirror.Fence {
			size += itemBytes + textBytes(e.Principal, e.Host)
		}
	}
	return size
}

// ConfigBytes returns the size of the settings of a resource. Its name counts for each key, because each record repeats it.
func ConfigBytes(name string, values map[string]string) int64 {
	if len(values) == 0 {
		return 0
	}
	size := int64(entryBytes)
	for key, value := range values {
		size += itemBytes + textBytes(name, key, value)
	}
	return size
}

// QuotaBytes returns the size of an entity that has the given number of quotas.
func QuotaBytes(e QuotaEntity, quotas int) int64 {
	if quotas == 0 {
		return 0
	}
	return entryBytes + int64(quotas)*(itemBytes+textBytes(e.User.Name, e.ClientID.Name, e.IP.Name))
}

// Bytes returns the size of an ACL, or 0 for nil.
//
// An ACL that shares neither its resource nor its principal with another takes 1.5 times as much heap, and 2.3 times if it names an
// address.
func (a *ACL) Bytes() int64 {
	if a == nil {
		return 0
	}
	return entryBytes + textBytes(a.ResourceName, a.Principal, a.Host)
}

// Bytes returns the size of a credential, or 0 for nil. It always includes an old password, so keeping one needs no room.
func (c *ScramCredential) Bytes() int64 {
	if c == nil {
		return 0
	}
	return entryBytes + 4*itemBytes + textBytes(c.User) + 2*int64(len(c.Salt))
}

// Bytes returns the size of a token, or 0 for nil.
func (t *DelegationToken) Bytes() int64 {
	if t == nil {
		return 0
	}
	return 2*itemBytes + textBytes(t.ID, t.Owner, t.Requester) + textBytes(t.Renewers...) + int64(len(t.Renewers))*itemBytes
}

// Bytes returns the size of a mirror without its topics, or 0 for nil.
func (m *Mirror) Bytes() int64 {
	if m == nil {
		return 0
	}
	size := 5*itemBytes + textBytes(m.Name, m.From, m.SourceCluster) + ConfigBytes("", m.Client) + ConfigBytes("", m.Kept)
	for _, list := range [][]string{m.Topics, m.Groups, m.Positions, m.Ignored, m.Dropped} {
		size += textBytes(list...) + int64(len(list))*itemBytes
	}
	for _, d := range m.Deleted {
		size += textBytes(d.Name) + 2*itemBytes
	}
	return size
}

// Size returns what the image counts in the budget.
func (m *Image) Size() Size { return m.size }

// ReplicaCount returns the number of replicas that are assigned to a broker.
func (m *Image) ReplicaCount(broker int32) int { return m.replicaCounts[broker] }

// ReplicaCounts returns a new map with the number of replicas of each broker that has any.
func (m *Image) ReplicaCounts() map[int32]int {
	counts := make(map[int32]int, len(m.replicaCounts))
	for broker, n := range m.replicaCounts {
		if n > 0 {
			counts[broker] = n
		}
	}
	return counts
}

// Configs yields the name and the settings of each resource of a type that has any, in no order.
func (m *Image) Configs(t ResourceType) iter.Seq2[string, map[string]string] {
	return func(yield func(string, map[string]string) bool) {
		for set := range m.configs.all() {
			if set.resource.Type == t && !yield(set.resource.Name, set.values) {
				return
			}
		}
	}
}

// updateSize counts the changes of a draft. It reads only the entries that the draft has touched.
func (d *Draft) updateSize() {
	base, next := d.base, &d.next
	for name, t := range d.edits {
		old := base.Topic(name)
		next.size[TopicsShare] += t.Bytes() - old.Bytes()
		d.countReplicas(t, old, 1)
		d.countReplicas(old, t, -1)
	}
	for r := range d.configs {
		next.size[r.Type.Share()] += ConfigBytes(r.Name, next.Config(r.Type, r.Name)) - ConfigBytes(r.Name, base.Config(r.Type, r.Name))
	}
	for e := range d.quotas {
		next.size[AccessShare] += QuotaBytes(e, len(next.Quotas(e))) - QuotaBytes(e, len(base.Quotas(e)))
	}
	for key := range d.scram {
		next.size[AccessShare] += next.scram.get(key).Bytes() - base.scram.get(key).Bytes()
	}
	for id := range d.acls {
		next.size[AccessShare] += next.ACL(id).Bytes() - base.ACL(id).Bytes()
	}
	for id := range d.tokens {
		next.size[TokensShare] += next.DelegationToken(id).Bytes() - base.DelegationToken(id).Bytes()
	}
	for name := range d.mirrors {
		next.size[ClusterShare] += next.Mirror(name).Bytes() - base.Mirror(name).Bytes()
	}
}

// countReplicas adds sign to the count of each replica of t, except in partitions that have the same replicas in other. Both
// topics may be nil.
func (d *Draft) countReplicas(t, other *Topic, sign int) {
	if t == nil {
		return
	}
	for i, p := range t.Partitions {
		if o := other.Partition(int32(i)); o == p || (o != nil && slices.Equal(o.Replicas, p.Replicas)) {
			continue
		}
		if !d.ownsLists.replicaCounts {
			d.next.replicaCounts = make(map[int32]int, len(d.base.replicaCounts))
			maps.Copy(d.next.replicaCounts, d.base.replicaCounts)
			d.ownsLists.replicaCounts = true
		}
		for _, broker := range p.Replicas {
			d.next.replicaCounts[broker] += sign
		}
	}
}
