package raftstore

import (
	"context"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Each node names the newest [metadata.Level] that it can read when it joins, and in its response to each hello. The leader
// admits no node that cannot read the cluster's level, and asks all members before it raises the level. A node that is
// downgraded after it reported its level exits when it applies the level record.

// completeOnLeader implements leaderInput. It asks the nodes for their levels if the update needs them. No node joins
// until the update has ended, because it would be admitted at the old level.
func (u *updateFeatures) completeOnLeader(ctx context.Context, s *Store) (done func()) {
	u.Nodes = nil
	namesLevel := func(update metadata.FeatureUpdate) bool { return update.Name == metadata.LevelFeature }
	if !slices.ContainsFunc(u.Updates, namesLevel) {
		return func() {}
	}
	s.admitting.Lock()
	u.Nodes = s.askForLevels(ctx)
	return s.admitting.Unlock
}

// askForLevels asks all members of the cluster at the same time.
func (s *Store) askForLevels(ctx context.Context) []metadata.NodeLevel {
	servers := s.servers()
	nodes := make([]metadata.NodeLevel, len(servers))
	var asking sync.WaitGroup
	for i, server := range servers {
		nodes[i].Node, _ = parseServerID(server.ID)
		if server.ID == s.serverID() {
			nodes[i].Newest = s.opts.NewestLevel
			continue
		}
		asking.Go(func() {
			resp, err := s.sendHello(ctx, string(server.Address))
			nodes[i].Newest = resp.NewestLevel
			nodes[i].IsSilent = err != nil
		})
	}
	asking.Wait()
	return nodes
}

// checkJoiningLevel returns an error, in words for the joining node's log, if that node cannot read the cluster's level.
func (s *Store) checkJoiningLevel(r joinRequest) error {
	finalized := metadata.Level(s.Image().Feature(metadata.LevelFeature))
	if r.NewestLevel >= finalized {
		return nil
	}
	unreadable := &metadata.UnreadableLevelError{Cluster: finalized, Newest: r.NewestLevel}
	return protocol.Errorf(protocol.ErrUnsupportedVersion, "%v", unreadable)
}

// withLevel returns the imported records of a new cluster, with a level. Metadata from a bucket brings its own. Any other
// gets the first level, because brokers of an earlier release may follow it while they run.
func withLevel(imported []metadata.Record) []metadata.Record {
	if slices.ContainsFunc(imported, metadata.IsLevelRecord) {
		return imported
	}
	return append([]metadata.Record{metadata.LevelRecord(metadata.FirstLevel)}, imported...)
}
