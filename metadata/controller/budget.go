package controller

import (
	"maps"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

// commandBudget checks the items of one command against the [metadata.Budget], in their order.
//
// It checks only growth, so a change that frees bytes or keeps their number passes even above the budget. Freed bytes are
// available to the next command and not to later items, because a store can still reject the item that frees them.
//
// The topic settings that a full budget never blocks are bounded only for each topic, so they can exceed their share
// several times. The placement of a topic does not avoid a broker at its limit of replicas.
type commandBudget struct {
	image   *metadata.Image
	budget  metadata.Budget // of the cluster
	own     metadata.Budget // of this node
	tenants *tenant.Checker // nil if the command changes nothing that a tenant owns

	used          metadata.Size            // by the image and the accepted items
	tenantsStored map[string]metadata.Size // in the image, by prefix; nil until it is needed
	tenantsAdded  map[string]metadata.Size // by the accepted items
	replicasAdded map[int32]int            // by the accepted items, for each broker
}

func (c *Controller) newBudget(m *metadata.Image, tenants *tenant.Checker) *commandBudget {
	return &commandBudget{image: m, budget: c.opts.Budget.InCluster(m), own: c.opts.Budget, tenants: tenants, used: m.Size(),
		tenantsAdded: map[string]metadata.Size{}, replicasAdded: map[int32]int{}}
}

// checkShare returns POLICY_VIOLATION if a share has no room for more bytes.
func (b *commandBudget) checkShare(share metadata.Share, more int64) error {
	if b.budget == 0 || more <= 0 || b.used[share]+more <= b.budget.Limit(share) {
		return nil
	}
	return protocol.Errorf(protocol.ErrPolicyViolation, "The metadata budget for %s has %d bytes, %d are in use, and the change needs %d more. "+
		"Delete some, or give the nodes more memory (%s).", share, b.budget.Limit(share), b.used[share], more, metadata.BudgetKey)
}

// admit checks and counts growth that has no tenant.
func (b *commandBudget) admit(share metadata.Share, more int64) error {
	if err := b.checkShare(share, more); err != nil {
		return err
	}
	b.used[share] += max(more, 0)
	return nil
}

// checkOwner returns POLICY_VIOLATION if an owner would have more than three quarters of what all others leave of a share. It
// calls held only if the share is three quarters full, so that function may be slow.
func (b *commandBudget) checkOwner(share metadata.Share, more int64, owner string, held func() int64) error {
	total := b.used[share] + more
	fits := func(own int64) bool { return own <= limit.Share(b.budget.Limit(share), total-own, limit.CannotWait) }
	if b.budget == 0 || more <= 0 || fits(total) {
		return nil
	}
	if size := held() + more; !fits(size) {
		return protocol.Errorf(protocol.ErrPolicyViolation, "'%s' would have %d bytes of the metadata budget for %s. "+
			"That is more than three quarters of what others leave free.", owner, size, share)
	}
	return nil
}

// check checks the growth of a resource for the cluster and for its tenants. If the command then makes the change, the caller
// must call count.
func (b *commandBudget) check(r metadata.ConfigResource, more metadata.Size) error {
	owners := b.tenants.Rules().Owners(r)
	for share := range metadata.ShareCount {
		if err := b.checkShare(share, more[share]); err != nil {
			return err
		}
		for _, prefix := range owners {
			if err := b.checkOwner(share, more[share], prefix, func() int64 { return b.heldBy(prefix, share) }); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *commandBudget) heldBy(prefix string, share metadata.Share) int64 {
	if b.tenantsStored == nil {
		b.tenantsStored = b.tenants.Rules().MetadataSizes(b.image)
	}
	return b.tenantsStored[prefix][share] + b.tenantsAdded[prefix][share]
}

func (b *commandBudget) count(r metadata.ConfigResource, more metadata.Size) {
	b.used.Add(more)
	for _, prefix := range b.tenants.Rules().Owners(r) {
		sum := b.tenantsAdded[prefix]
		sum.Add(more)
		b.tenantsAdded[prefix] = sum
	}
}

// admitConfig checks the complete set of valid values that a resource is to have against the budget and the rules for tenants.
// If it returns nil, the command must store them.
func (b *commandBudget) admitConfig(r metadata.ConfigResource, values map[string]string) error {
	var more metadata.Size
	more[r.Type.Share()] = max(0, b.limitedConfigBytes(r, values)-b.limitedConfigBytes(r, b.image.Config(r.Type, r.Name)))
	if err := b.check(r, more); err != nil {
		return err
	}
	if err := b.tenants.AcceptConfig(r, values); err != nil {
		return err
	}
	b.count(r, more)
	return nil
}

// limitedConfigBytes returns the size of the settings that need room. The few protective settings of the cluster need none: an
// administrator uses them to stop a client. The state of nodes needs none either, nor do the urgent settings of a topic.
func (b *commandBudget) limitedConfigBytes(r metadata.ConfigResource, values map[string]string) int64 {
	if r == (metadata.ConfigResource{Type: metadata.BrokerResource}) {
		values = maps.Clone(values)
		maps.DeleteFunc(values, func(key, _ string) bool { return metadata.IsProtective(r.Type, key) || metadata.IsNodeState(key) })
	}
	if t := b.image.Topic(r.Name); r.Type == metadata.TopicResource && t != nil {
		values = maps.Clone(values)
		maps.DeleteFunc(values, func(key, value string) bool { return isUrgentSetting(t, key, value) })
	}
	return metadata.ConfigBytes(r.Name, values)
}

const (
	maxUrgentValueBytes          = 20 // any int64
	maxThrottleBytesPerPartition = 48 // four replicas with long ids
)

// isUrgentSetting reports whether a setting protects a topic, frees its disks or throttles its reassignment, and is short. The
// share of topics and partitions bounds the sum of such settings.
func isUrgentSetting(t *metadata.Topic, key, value string) bool {
	switch key {
	case "retention.ms", "retention.bytes":
		return len(value) <= maxUrgentValueBytes
	case "leader.replication.throttled.replicas", "follower.replication.throttled.replicas":
		return len(value) <= maxThrottleBytesPerPartition*len(t.Partitions)
	}
	return metadata.IsProtective(metadata.TopicResource, key) && len(value) <= maxUrgentValueBytes
}

// The limits of replicas, in percent of [metadata.Budget.MaxReplicas]. Moves get more, so that full brokers can still take over
// from a failed one. The growth of topics gets less: no one has asked for it, so it must leave room for new topics.
const (
	newReplicasPercent   = 100
	movedReplicasPercent = 150
	grownReplicasPercent = 80
)

// admitReplicas checks and counts more replicas, by broker.
func (b *commandBudget) admitReplicas(more map[int32]int, percent int64) error {
	if b.budget == 0 {
		return nil
	}
	if err := b.checkReplicas(more, percent); err != nil {
		return err
	}
	for broker, count := range more {
		b.replicasAdded[broker] += count
	}
	return nil
}

// hasRoomFor reports whether admitPartitions would accept new partitions. It counts nothing.
func (b *commandBudget) hasRoomFor(partitions []*metadata.Partition) bool {
	return b.budget == 0 || b.checkReplicas(replicasByBroker(partitions), newReplicasPercent) == nil
}

func (b *commandBudget) checkReplicas(more map[int32]int, percent int64) error {
	for _, broker := range b.image.Brokers() {
		if more[broker.ID] == 0 {
			continue
		}
		budget := broker.Budget
		if budget == 0 {
			budget = b.own
		}
		count := int64(b.image.ReplicaCount(broker.ID) + b.replicasAdded[broker.ID] + more[broker.ID])
		if most := budget.MaxReplicas(b.image) * percent / 100; count > most {
			return protocol.Errorf(protocol.ErrPolicyViolation, "Broker %d would have %d replicas, and its metadata budget allows %d. "+
				"Delete topics, add brokers, or give the broker more memory (%s).", broker.ID, count, most, metadata.BudgetKey)
		}
	}
	return nil
}

func replicasByBroker(partitions []*metadata.Partition) map[int32]int {
	replicas := map[int32]int{}
	for _, p := range partitions {
		for _, broker := range p.Replicas {
			replicas[broker]++
		}
	}
	return replicas
}

// admitPartitions checks the replicas of new partitions. It counts them together with a size that has passed check.
func (b *commandBudget) admitPartitions(topic string, size metadata.Size, partitions []*metadata.Partition) error {
	if err := b.admitReplicas(replicasByBroker(partitions), newReplicasPercent); err != nil {
		return err
	}
	b.count(topicResource(topic), size)
	return nil
}

// admitReassignment checks and counts the replicas that a reassignment adds to a partition.
func (b *commandBudget) admitReassignment(p *metadata.Partition, target []int32, isGrowth bool) error {
	replicas := map[int32]int{}
	for _, broker := range without(target, p.Replicas) {
		replicas[broker]++
	}
	if isGrowth {
		return b.admitReplicas(replicas, grownReplicasPercent)
	}
	return b.admitReplicas(replicas, movedReplicasPercent)
}

// maxFreeSaltBytes is several times the size of the salts that Kafka's clients make.
const maxFreeSaltBytes = 256

// admitCredential checks and counts a credential. A new password of an existing user needs no room, unless its salt is very long.
func (b *commandBudget) admitCredential(c *metadata.ScramCredential) error {
	if b.image.HasScramUser(c.User) && len(c.Salt) <= maxFreeSaltBytes {
		return nil
	}
	return b.admit(metadata.AccessShare, c.Bytes()-b.image.ScramCredential(c.User, c.Mechanism).Bytes())
}

// checkToken checks a new token for the cluster and for its requester. A principal needs no ACL to request tokens.
func (b *commandBudget) checkToken(t *metadata.DelegationToken) error {
	if err := b.checkShare(metadata.TokensShare, t.Bytes()); err != nil {
		return err
	}
	return b.checkOwner(metadata.TokensShare, t.Bytes(), t.Requester, func() (size int64) {
		for other := range b.image.DelegationTokens() {
			if other.Requester == t.Requester {
				size += other.Bytes()
			}
		}
		return size
	})
}

func topicResource(name string) metadata.ConfigResource {
	return metadata.ConfigResource{Type: metadata.TopicResource, Name: name}
}

func newTopicSize(name string, partitions int, configs map[string]string) metadata.Size {
	return metadata.Size{metadata.TopicsShare: metadata.NewTopicBytes(name, partitions), metadata.TopicSettingsShare: metadata.ConfigBytes(name, configs)}
}
