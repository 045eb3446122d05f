package node

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/zkstore"
)

func TestDamagedCopyOfZooKeeperIsRejected(t *testing.T) {
	dir := t.TempDir()
	c, err := config.Load(config.Options{Overrides: []string{"log.dirs=" + dir}})
	if err != nil {
		t.Fatal(err)
	}
	draft, id := metadata.NewDraft(metadata.EmptyImage()), protocol.NewUUID()
	for _, r := range []metadata.Record{&metadata.ClusterIDRecord{ClusterID: "cluster"}, &metadata.TopicRecord{Name: "orders", ID: id},
		&metadata.PartitionsRecord{TopicID: id,
			Partitions: []*metadata.Partition{{Replicas: []int32{1, 2}, ISR: []int32{2}, Leader: 2, LeaderEpoch: 7, PartitionEpoch: 9}}}} {
		if err := draft.Apply(r); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := draft.Finish(1)
	path, err := WriteZooKeeperSnapshot(c, &zkstore.Metadata{Image: image, ControllerEpoch: 3}, 1000)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("others can read the copy: %+v, %v", info, err)
	}
	copied, err := readZooKeeperSnapshot(env.OS{}, []string{filepath.Join(dir, "none"), dir})
	if err != nil || copied.ClusterID != "cluster" || copied.ControllerEpoch != 3 || copied.TimeMs != 1000 || len(copied.Records) != 2 {
		t.Fatalf("%+v, %v", copied, err)
	}
	if p := copied.Records[1].(*metadata.PartitionsRecord).Partitions[0]; p.Leader != metadata.NoLeader ||
		p.LeaderEpoch != 8 || p.PartitionEpoch != 10 || len(p.ISR) != 1 {
		t.Errorf("the partition begins with %+v", p)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range data {
		damaged := bytes.Clone(data)
		damaged[i] ^= 0x10
		if _, err := parseZooKeeperSnapshot(damaged); err == nil {
			t.Errorf("a copy with damage at byte %d is read", i)
		}
		if _, err := parseZooKeeperSnapshot(data[:i]); err == nil {
			t.Errorf("the first %d bytes are read", i)
		}
	}
	if removed, err := RemoveZooKeeperSnapshot(c); err != nil || removed != path {
		t.Errorf("%q, %v", removed, err)
	}
}
