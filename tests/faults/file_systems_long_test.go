//go:build long

package faults

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// needOwnMounts installs a tool, and reports whether the test has run again in a mount namespace of its own. The caller then returns.
func needOwnMounts(t *testing.T, tool string) bool {
	if os.Geteuid() == 0 {
		must(t, tools.Install(t.Output(), tool))
	}
	return cluster.RanInNamespaces(t, cluster.Options{FileSystems: true})
}

func runScript(t *testing.T, dir, script string) {
	t.Helper()
	c := exec.Command("sh", "-ec", script)
	c.Dir = dir
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func startBrokerIn(t *testing.T, dataDir string) *cluster.Cluster {
	return cluster.Start(t, cluster.Options{Brokers: 1, Standalone: true, Config: map[string]string{"log.dirs": dataDir}})
}

// writeToEachPartition writes a record to each partition, and waits for their acknowledgements.
func writeToEachPartition(t *testing.T, c *cluster.Cluster, topic string, partitions int32, size int) {
	client, err := kgo.NewClient(c.ClientOptions("writer", kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	must(t, err)
	defer client.Close()
	var records []*kgo.Record
	for p := range partitions {
		records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: make([]byte, size)})
	}
	must(t, client.ProduceSync(t.Context(), records...).FirstErr())
}

// btrfs takes new space for each overwrite. Files that a copy or an earlier program has created do so until a start has replaced them.
func TestFullBtrfsAllowsADeletionAndAStart(t *testing.T) {
	if needOwnMounts(t, "mkfs.btrfs") {
		return
	}
	for _, isCopied := range []bool{false, true} {
		t.Run(fmt.Sprint("copied=", isCopied), func(t *testing.T) {
			dir := t.TempDir()
			runScript(t, dir, "truncate -s 320M image; mkfs.btrfs -q image; mkdir disk; mount -o loop image disk")
			t.Cleanup(func() { runScript(t, dir, "umount disk") })
			c := startBrokerIn(t, filepath.Join(dir, "disk/data"))
			n := c.Nodes()[0]
			for _, topic := range []string{"first", "second"} {
				must(t, c.CreateTopic(topic, 10, nil))
				writeToEachPartition(t, c, topic, 10, 500_000)
			}
			if isCopied {
				must(t, c.StopNodes(n))
				runScript(t, dir, "mv disk/data old; cp -r old disk/data")
				must(t, n.Start())
			}
			fill := func() {
				runScript(t, dir, "for size in 1M 4k 4k; do sync -f disk; dd if=/dev/zero of=disk/filler bs=$size oflag=append conv=notrunc,fsync || true; done")
			}
			deleteTopic := func(topic string) {
				deleted, err := c.Admin.DeleteTopic(t.Context(), topic)
				must(t, errors.Join(err, deleted.Err))
			}
			fill()
			deleteTopic("first")
			n.Kill()
			fill()
			must(t, n.Start())
			deleteTopic("second")
			testkit.Eventually(t, "the removal of the topics' files", func() bool {
				segments, _ := filepath.Glob(filepath.Join(dir, "disk/data/second-*/*.log"))
				return len(segments) == 0
			}, testkit.Within(cluster.WaitTimeout))
		})
	}
}

// FUSE passes on the sync of a file, but not that of the file system. A clean stop has enough logs here to prefer the latter.
func TestCleanStopOnFUSEReachesTheDisk(t *testing.T) {
	if needOwnMounts(t, "bindfs") {
		return
	}
	const partitions = 40
	dir := t.TempDir()
	disk, err := cluster.MountDisk(filepath.Join(dir, "disk"))
	must(t, err)
	t.Cleanup(disk.Unmount)
	runScript(t, dir, "mkdir share; bindfs disk share")
	t.Cleanup(func() { runScript(t, dir, "umount share") })
	c := startBrokerIn(t, filepath.Join(dir, "share/data"))
	must(t, c.CreateTopic("payments", partitions, nil))
	writeToEachPartition(t, c, "payments", partitions, 1000)
	must(t, c.StopNodes(c.Nodes()...))
	must(t, disk.Cut())
	runScript(t, dir, "umount share")
	testkit.Eventually(t, "bindfs to release the disk", func() bool { return disk.Repair() == nil })
	runScript(t, dir, "bindfs disk share")
	for p := range partitions {
		info, err := os.Stat(filepath.Join(disk.Dir, fmt.Sprintf("payments-%d/%020d.log", p, 0)))
		if err != nil || info.Size() < 1000 {
			t.Errorf("partition %d has lost its record: %v", p, err)
		}
	}
}
