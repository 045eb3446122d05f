package tiering

import (
	"context"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/internal/node/positions"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// FindLoweredGroups returns the groups that a restore lowers, in order. It downloads the backups of their positions.
func (r Restorer) FindLoweredGroups(ctx context.Context, c *Contents) (groups []string, _ error) {
	for _, remote := range sortedRemoteLogs(c.Image) {
		if !hasPositions(c.Image.TopicByID(remote.TopicID).Name) {
			continue
		}
		s, err := newPartitionStore(r.ObjectStore, c.Image, remote.PartitionID)
		if err != nil {
			return nil, err
		}
		found := loweredGroups{}
		err = s.readBackup(ctx, remote, remote.StartOffset, max(1, r.Threads), func(_ *protocol.RecordBatch, stored []byte) error {
			batch, err := openBatch(s.topic, remote.Partition, stored)
			if err != nil {
				return err
			}
			return found.add(c.Image, s.topic.Name, batch)
		})
		if err != nil {
			return nil, err
		}
		groups = slices.AppendSeq(groups, maps.Values(found))
	}
	slices.Sort(groups)
	return slices.Compact(groups), nil
}

// loweredGroups has the group of each position that is beyond its end, by the key of its records without their version.
type loweredGroups map[string]string

func (g loweredGroups) add(restored *metadata.Image, topic string, batch []byte) error {
	h, err := protocol.ParseBatch(batch)
	if err != nil || h.IsControl() {
		return err
	}
	return protocol.WalkRecords(batch, &h, nil, func(record *protocol.Record) error {
		position := record.Key[min(2, len(record.Key)):]
		mayKeepEarlier := h.IsTransactional() || (topic == metadata.ShareStateTopic && sharestate.IsUpdate(record.Key))
		if group, lowered := positions.LowerRecord(restored, topic, record.Key, record.Value); lowered != nil {
			g[string(position)] = group
		} else if !mayKeepEarlier {
			delete(g, string(position))
		}
		return nil
	})
}
