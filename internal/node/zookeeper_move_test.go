package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/zkstore"
)

func TestOnlyTheCommittedCopyFoundsTheStore(t *testing.T) {
	dir := t.TempDir()
	copied := encodeZooKeeperSnapshot(&zkstore.Metadata{Image: metadata.EmptyImage()}, 5, nil)
	if err := os.WriteFile(filepath.Join(dir, frozenCopyName), copied, 0o600); err != nil {
		t.Fatal(err)
	}
	if checkMoveIsDecided(env.OS{}, dir) == nil {
		t.Error("a voter that does not know the result starts without ZooKeeper")
	}
	for timeMs, founders := range map[int64]int{5: 1, 6: 0} {
		vote := zkstore.Vote{Broker: metadata.Broker{ID: 1}, Copy: &zkstore.SavedCopy{TimeMs: timeMs, DirectoryID: protocol.NewUUID()}}
		if err := writeCommittedMove(dir, &zkstore.Move{Votes: []zkstore.Vote{vote, {Broker: metadata.Broker{ID: 2}}}}); err != nil {
			t.Fatal(err)
		}
		options := raftstore.Options{FS: env.OS{}, NodeID: 1}
		err := addFounders(&options, dir)
		hasIdentity := options.DirectoryID == vote.Copy.DirectoryID
		if err != nil || len(options.Founders) != founders || hasIdentity != (founders > 0) {
			t.Errorf("a vote for the copy %d: founders %v, %v", timeMs, options.Founders, err)
		}
	}
	if err := checkMoveIsDecided(env.OS{}, dir); err != nil {
		t.Error(err)
	}
}
