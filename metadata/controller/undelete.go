package controller

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// maxDeletedBytes bounds the deleted topics of a cluster. That is 50,000 partitions.
	maxDeletedBytes = 16 << 20
	// maxPurgedTopics bounds the topics that await the deletion of their objects.
	maxPurgedTopics = 10_000
)

// undeleteWindow returns for how long brokers keep the files of a deleted topic.
func (c *Controller) undeleteWindow(m *metadata.Image) time.Duration {
	if !c.opts.KeepsDeletedTopics {
		return 0
	}
	ms, err := strconv.ParseInt(strings.TrimSpace(m.Config(metadata.BrokerResource, "")[metadata.UndeleteWindowKey]), 10, 64)
	if err != nil {
		return c.opts.UndeleteWindow
	}
	return time.Duration(min(ms, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}

// keepDeleted returns the records that keep topics which are about to be removed, and those that make room for them. The
// first come before the removals, and the others after them.
func (c *Controller) keepDeleted(m *metadata.Image, topics []*metadata.Topic) (keeps, purges []metadata.Record) {
	window := c.undeleteWindow(m)
	if window <= 0 {
		return nil, nil
	}
	nowMs, size := c.opts.Now().UnixMilli(), m.DeletedBytes()
	var added []*metadata.DeletedTopic
	for _, t := range topics {
		if !t.CanBeKept() {
			continue
		}
		d := &metadata.DeletedTopic{Topic: t, Config: m.Config(metadata.TopicResource, t.Name)}
		d.DeletedMs = nowMs
		d.LocalExpiryMs = nowMs + window.Milliseconds()
		d.ExpiryMs = d.LocalExpiryMs
		if d.IsTiered() {
			d.ExpiryMs = max(d.ExpiryMs, nowMs+c.opts.RemoteDeleteDelay.Milliseconds())
		}
		keeps = append(keeps, &metadata.KeepTopicRecord{ID: t.ID, DeletionTimes: d.DeletionTimes})
		added = append(added, d)
		size += d.Bytes()
	}
	limit := int64(maxDeletedBytes)
	if budget := c.opts.Budget.InCluster(m); budget > 0 {
		limit = min(limit, budget.Limit(metadata.TopicsShare)/2)
	}
	if size <= limit {
		return keeps, nil
	}
	rules := c.newTenantChecker(m).Rules()
	ownerOf := func(topic string) string { return strings.Join(rules.Owners(topicResource(topic)), ",") }
	// An eighth more goes, so that the next deletions need no search.
	for _, d := range chooseEvictions(append(m.SortedDeletedTopics(), added...), size-limit+limit/8, ownerOf) {
		purges = append(purges, &metadata.PurgeTopicRecord{ID: d.Topic.ID})
	}
	return keeps, purges
}

// chooseEvictions returns deleted topics with at least so many bytes. Each is the oldest of the owner that has the most, so a
// tenant that deletes many topics displaces only its own. If there is only one owner, its newest topic stays.
func chooseEvictions(oldestFirst []*metadata.DeletedTopic, bytes int64, ownerOf func(topic string) string) (chosen []*metadata.DeletedTopic) {
	type holding struct {
		topics []*metadata.DeletedTopic
		bytes  int64
	}
	var holdings []*holding
	byOwner := map[string]*holding{}
	for _, d := range oldestFirst {
		owner := ownerOf(d.Topic.Name)
		if byOwner[owner] == nil {
			byOwner[owner] = new(holding)
			holdings = append(holdings, byOwner[owner])
		}
		byOwner[owner].bytes += d.Bytes()
		byOwner[owner].topics = append(byOwner[owner].topics, d)
	}
	if len(holdings) == 1 {
		holdings[0].topics = oldestFirst[:len(oldestFirst)-1]
	}
	for bytes > 0 {
		holdings = slices.DeleteFunc(holdings, func(h *holding) bool { return len(h.topics) == 0 })
		if len(holdings) == 0 {
			break
		}
		largest := slices.MaxFunc(holdings, func(a, b *holding) int { return cmp.Compare(a.bytes, b.bytes) })
		d := largest.topics[0]
		largest.topics = largest.topics[1:]
		largest.bytes -= d.Bytes()
		bytes -= d.Bytes()
		chosen = append(chosen, d)
	}
	return chosen
}

// UndeleteTopic decides on a [metadata.UndeleteTopic].
func (c *Controller) UndeleteTopic(m *metadata.Image, cmd metadata.UndeleteTopic) ([]metadata.Record, error) {
	d := m.DeletedTopic(cmd.ID)
	switch {
	case d == nil || d.DeletedMs != cmd.DeletedMs:
		return nil, protocol.Errorf(protocol.ErrUnknownTopicID, "The deleted topic has expired, or another command has undeleted or purged it.")
	case len(cmd.InSync) != len(d.Topic.Partitions), cmd.Name != d.Topic.Name:
		return nil, protocol.ErrInvalidRequest
	case m.IsDropped(cmd.Name):
		return nil, metadata.ErrMirrorTopic
	case d.IsTiered() && m.BucketOwnership().State == metadata.BucketLeft:
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "The topic was tiered, and the cluster has left its object store.")
	case !cmd.Replaces.IsZero():
		return c.replaceByDeleted(m, cmd)
	}
	return c.undelete(m, d, cmd)
}

// undelete returns the records that bring d back under its name, which must be free.
func (c *Controller) undelete(m *metadata.Image, d *metadata.DeletedTopic, cmd metadata.UndeleteTopic) ([]metadata.Record, error) {
	maker := c.newTopicMaker(m, len(d.Topic.Partitions))
	if err := maker.checkName(cmd.Name); err != nil {
		return nil, err
	}
	epoch := d.NextLeaderEpoch()
	partitions := make([]*metadata.Partition, len(d.Topic.Partitions))
	for i, old := range d.Topic.Partitions {
		replicas := undeletedReplicas(m, old, cmd.InSync[i])
		isr := activeBrokersAmong(m, replicas)
		if len(cmd.InSync[i]) > 0 {
			isr = without(isr, without(isr, cmd.InSync[i]))
		}
		if len(isr) == 0 {
			return nil, protocol.Errorf(protocol.ErrInvalidReplicaAssignment, "No broker that can lead partition %d is running.", i)
		}
		partitions[i] = &metadata.Partition{Replicas: replicas, ISR: isr, Leader: firstLeader(m, isr), LeaderEpoch: epoch,
			PartitionEpoch: old.PartitionEpoch + 1, Directories: maker.directories(replicas)}
	}
	if err := maker.checkLimits(cmd.Name, len(partitions), len(partitions[0].Replicas), d.Config); err != nil {
		return nil, err
	}
	err := maker.budget.admitPartitions(cmd.Name, newTopicSize(cmd.Name, len(partitions), d.Config), partitions)
	if err != nil || cmd.ValidateOnly {
		return nil, err
	}

	records := []metadata.Record{&metadata.UndeleteTopicRecord{Name: cmd.Name, ID: cmd.ID, LeaderEpoch: epoch}}
	if m.OperatorKey() != "" && m.WantsEncryption(d.Config) && !d.Topic.IsEncrypted() { // by a new default, or by withProtectionsOf
		records = append(records, &metadata.TopicKeysRecord{TopicID: cmd.ID, Keys: keys.Ring{c.opts.NewKey()}})
	}
	if cmd.MayLackRecords && !d.HasMarker(metadata.AnyProducer) {
		records = append(records, markerRecord(d, metadata.KeepMarker{ProducerID: metadata.AnyProducer}))
	}
	records = append(records, d.ConfigRecords(cmd.Name)...)
	records = append(records, &metadata.PartitionsRecord{TopicID: cmd.ID, Partitions: partitions})
	for _, l := range d.RemoteLogs {
		records = append(records, l.Record())
	}
	return records, nil
}

// replaceByDeleted deletes the topic that has taken the name, and decides on the undelete after that.
func (c *Controller) replaceByDeleted(m *metadata.Image, cmd metadata.UndeleteTopic) ([]metadata.Record, error) {
	switch t := m.Topic(cmd.Name); {
	case t == nil || t.ID != cmd.Replaces:
		return nil, protocol.Errorf(protocol.ErrUnknownTopicID, "The topic that had taken the name has been deleted.")
	case t.Mirror != nil:
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "The topic that has taken the name comes from a mirror.")
	}
	deletion, _ := c.DeleteTopics(m, []metadata.TopicRef{{ID: cmd.Replaces}}) // the image shows the result
	draft := metadata.NewDraft(m)
	for _, r := range deletion {
		if err := draft.Apply(r); err != nil {
			return nil, err
		}
	}
	after, _ := draft.Finish(m.Version())
	if after.DeletedTopic(cmd.Replaces) == nil || after.DeletedTopic(cmd.ID) == nil {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "The cluster cannot keep both topics: %s is 0, or it keeps too many.", metadata.UndeleteWindowKey)
	}
	records, err := c.undelete(after, withProtectionsOf(after.DeletedTopic(cmd.Replaces), *after.DeletedTopic(cmd.ID)), cmd)
	if err != nil || cmd.ValidateOnly {
		return nil, err
	}
	return append(deletion, records...), nil
}

// withProtectionsOf returns d with the protections of the topic that it replaces, because it gets that topic's records and clients.
func withProtectionsOf(replaced *metadata.DeletedTopic, d metadata.DeletedTopic) *metadata.DeletedTopic {
	d.Config = maps.Collect(maps.All(d.Config))
	for _, key := range metadata.ProtectiveKeys(metadata.TopicResource) {
		if metadata.IsTrue(replaced.Config[key]) {
			d.Config[key] = "true"
		}
	}
	if replaced.Topic.IsEncrypted() && !d.Topic.IsEncrypted() { // also by the cluster's default
		d.Config[metadata.EncryptionKey] = "true"
	}
	return &d
}

// KeepMarker decides on a [metadata.KeepMarker]. If there is no room, one last marker aborts the remaining transactions.
func (c *Controller) KeepMarker(m *metadata.Image, cmd metadata.KeepMarker) ([]metadata.Record, error) {
	d := m.DeletedTopic(cmd.ID)
	switch {
	case !m.KeepsLogsOf(cmd.ID):
		return nil, nil
	case d == nil || d.DeletedMs != cmd.DeletedMs:
		return nil, protocol.Errorf(protocol.ErrUnknownTopicID, "The topic has been undeleted.")
	case d.HasMarker(cmd.ProducerID):
		return nil, nil
	case len(d.Markers()) >= metadata.MaxDeletionMarkers-1 || m.DeletedBytes() > 2*maxDeletedBytes:
		cmd = metadata.KeepMarker{ProducerID: metadata.AnyProducer}
	}
	return []metadata.Record{markerRecord(d, cmd)}, nil
}

func markerRecord(d *metadata.DeletedTopic, m metadata.KeepMarker) metadata.Record {
	return &metadata.DeletionMarkersRecord{ID: d.Topic.ID, Markers: []metadata.DeletionMarker{{ProducerID: m.ProducerID, ProducerEpoch: m.ProducerEpoch,
		Commit: m.Commit, LeaderEpoch: d.NextLeaderEpoch(), Partitions: int32(len(d.Topic.Partitions))}}}
}

// undeletedReplicas returns the replicas with which a partition comes back. A reassignment is cancelled, but a new replica whose
// log is needed stays. Another broker takes the place of one that has left the cluster.
func undeletedReplicas(m *metadata.Image, old *metadata.Partition, inSync []int32) []int32 {
	wanted := old.Replicas
	if len(without(inSync, old.Adding)) > 0 || len(inSync) == 0 {
		wanted = without(old.Replicas, old.Adding)
	}
	replicas := slices.DeleteFunc(slices.Clone(wanted), func(id int32) bool { return m.Broker(id) == nil })
	if len(replicas) == len(wanted) {
		return replicas
	}
	others := slices.Clone(m.Brokers())
	slices.SortStableFunc(others, func(a, b *metadata.Broker) int { return cmp.Compare(m.ReplicaCount(a.ID), m.ReplicaCount(b.ID)) })
	for _, b := range others {
		if len(replicas) < len(wanted) && isActive(m, b.ID) && !m.IsCordoned(b) && !slices.Contains(replicas, b.ID) {
			replicas = append(replicas, b.ID)
		}
	}
	return replicas
}

// UndeleteRecords decides on extensions of remote logs. The new leader epoch rejects the changes that a leader has planned before.
func (c *Controller) UndeleteRecords(m *metadata.Image, extensions []metadata.RemoteLogExtension) (records []metadata.Record, _ error) {
	seen := map[metadata.PartitionID]bool{}
	for _, x := range extensions {
		p, present := m.TopicByID(x.TopicID).Partition(x.Partition), m.RemoteLog(x.PartitionID)
		if p == nil || !present.Exists || present.Backup != nil || present.StartOffset != x.To {
			return nil, protocol.Errorf(protocol.ErrInvalidUpdateVersion, "The start of partition %d has changed. Run the command again.", x.Partition)
		}
		if seen[x.PartitionID] || !isValidExtension(m, &x) {
			return nil, protocol.Errorf(protocol.ErrInvalidRequest, "The objects for partition %d cannot be added. Run the command again.", x.Partition)
		}
		seen[x.PartitionID] = true

		next := present.Record()
		next.StartOffset = x.From
		next.Objects = slices.Clone(x.Objects)
		for _, o := range present.Objects {
			next.Objects = append(next.Objects, o.Cut(x.To, o.EndOffset))
		}
		next.Accepted = slices.Concat(x.Accepted, present.Accepted)
		next.Epochs = slices.Concat(x.Epochs, present.Epochs)
		// No record lowers a start offset. So the first one removes the remote log, as an empty backup does.
		records = append(records, &metadata.RemoteLogRecord{PartitionID: x.PartitionID, Backup: new(metadata.Backup)}, next,
			&metadata.PartitionChangeRecord{TopicID: x.TopicID, Partition: x.Partition, Leader: new(p.Leader)})
	}
	return records, nil
}

func isValidExtension(m *metadata.Image, x *metadata.RemoteLogExtension) bool {
	if x.From < 0 || x.From >= x.To || metadata.CheckRemoteObjects(x.Objects) != nil {
		return false
	}
	isOutside := func(r metadata.OffsetRange) bool { return r.From < x.From || r.To > x.To }
	return !slices.ContainsFunc(x.Accepted, isOutside) && !slices.ContainsFunc(x.Objects, func(o *metadata.RemoteObject) bool {
		return isOutside(metadata.OffsetRange{From: o.BaseOffset, To: o.EndOffset}) || mayBeCollected(m.BucketOwnership(), o.ID)
	})
}

// PurgeTopics decides on a [metadata.PurgeTopics]. An operator may purge an id that was not kept, because it can have objects.
func (c *Controller) PurgeTopics(m *metadata.Image, cmd metadata.PurgeTopics) (records []metadata.Record, _ error) {
	state := m.BucketOwnership().State
	hasStore := state == metadata.BucketClaimed || state == metadata.BucketClaiming
	for _, id := range cmd.IDs {
		d := m.DeletedTopic(id)
		switch cmd.Reason {
		case metadata.PurgeExpired:
			if d != nil && c.opts.Now().UnixMilli() >= d.ExpiryMs {
				records = append(records, &metadata.PurgeTopicRecord{ID: id})
			}
		case metadata.PurgeObjectsDeleted:
			if d == nil && m.TopicByID(id) == nil {
				records = append(records, &metadata.PurgeTopicRecord{ID: id})
			}
		case metadata.PurgeRequested:
			if t := m.TopicByID(id); t != nil {
				return nil, protocol.Errorf(protocol.ErrInvalidRequest, "The topic '%s' is not deleted.", t.Name)
			}
			if len(m.PurgedTopics())+len(records) >= maxPurgedTopics {
				return nil, protocol.Errorf(protocol.ErrPolicyViolation, "%d purged topics wait for the deletion of their objects.", maxPurgedTopics)
			}
			records = append(records, &metadata.PurgeTopicRecord{ID: id, AwaitsObjectDeletion: hasStore})
		}
	}
	return records, nil
}
