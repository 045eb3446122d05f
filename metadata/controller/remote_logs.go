package controller

import (
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// ChangeRemoteLogs decides on changes of remote logs, of which each must name another partition. It returns a result for each.
func (c *Controller) ChangeRemoteLogs(m *metadata.Image, changes []metadata.RemoteLogChange) (records []metadata.Record, results []error) {
	seen := map[metadata.PartitionID]bool{}
	for _, change := range changes {
		err := checkRemoteLogChange(m, &change)
		if seen[change.PartitionID] {
			err = protocol.ErrInvalidRequest
		}
		seen[change.PartitionID] = true
		results = append(results, err)
		if err == nil {
			records = append(records, &change.RemoteLogRecord)
		}
	}
	return records, results
}

func checkRemoteLogChange(m *metadata.Image, change *metadata.RemoteLogChange) error {
	t, l := m.TopicByID(change.TopicID), m.RemoteLog(change.PartitionID)
	onlyStart := !change.IsWhole && change.Replaces == 0 && len(change.Segments) == 0 && change.VerifiedOffset == 0
	isOfWhole := change.IsWhole || (l.IsWhole && !onlyStart)
	switch p := t.Partition(change.Partition); {
	case p == nil:
		return protocol.ErrUnknownTopicOrPartition
	case p.LeaderEpoch != change.LeaderEpoch:
		return protocol.ErrNotLeaderOrFollower
	case isOfWhole == m.IsTiered(t.Name), !onlyStart && change.LastID != l.LastID():
		return protocol.ErrInvalidUpdateVersion
	}
	if _, err := l.Merge(&change.RemoteLogRecord); err != nil {
		return protocol.Errorf(protocol.ErrInvalidRequest, "%v", err)
	}
	for _, c := range change.Segments {
		if bucket := m.BucketOwnership(); c.ID.Generation != bucket.Generation || c.ID.Round < bucket.Floor {
			return protocol.Errorf(protocol.ErrRequestTimedOut, "The copy has taken longer than barnabas.remote.storage.delete.delay.ms, so a sweep may have deleted it.")
		}
	}
	return nil
}

// CreateObjectKey gives a topic the key for its objects, unless it has one.
func (c *Controller) CreateObjectKey(m *metadata.Image, topic protocol.UUID) ([]metadata.Record, error) {
	switch t := m.TopicByID(topic); {
	case t == nil:
		return nil, protocol.ErrUnknownTopicOrPartition
	case m.OperatorKey() == "":
		return nil, metadata.ErrNoKey
	case t.ObjectKey != nil:
		return nil, nil
	}
	return []metadata.Record{&metadata.ObjectKeyRecord{TopicID: topic, Key: c.opts.NewKey()}}, nil
}

// ChangeBucketOwnership replaces the [metadata.BucketOwnership], if next was made from the present one.
func (c *Controller) ChangeBucketOwnership(m *metadata.Image, next metadata.BucketOwnership) ([]metadata.Record, error) {
	if next.Revision != m.BucketOwnership().Revision+1 {
		return nil, protocol.ErrInvalidUpdateVersion
	}
	return []metadata.Record{&metadata.BucketOwnershipRecord{BucketOwnership: next}}, nil
}
