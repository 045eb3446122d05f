//go:build long

package sectors

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/netns"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

// place is where in the files of a kind the bad range lies.
type place int

const (
	newestStart place = iota
	newestEnd
	oldestMiddle
	oldestWhole // about a megabyte of a segment
)

// kind is a kind of file in a data directory.
type kind struct {
	name, pattern string
	place         place
	isOfCrash     bool // a clean stop removes it
	isOfStop      bool // only a clean stop leaves it
	mayStop       bool // it has the broker's identity or its Raft state
	// provoke is called until there is such a file. It is nil if the broker writes one anyway.
	provoke func(*trial) error
}

// The damaged broker leads partition 0, and follows partition 1.
var kinds = []kind{
	{name: "segment", pattern: topic + "-0/*.log", place: oldestMiddle},
	{name: "whole-segment", pattern: topic + "-0/*.log", place: oldestWhole},
	{name: "active-segment", pattern: topic + "-0/*.log", place: newestEnd},
	{name: "followed-segment", pattern: topic + "-1/*.log", place: newestEnd},
	{name: "offsets", pattern: "__consumer_offsets-0/*.log", place: oldestMiddle},
	{name: "transactions", pattern: "__transaction_state-0/*.log", place: oldestMiddle},
	{name: "index", pattern: topic + "-0/*.index", place: oldestMiddle},
	{name: "active-index", pattern: topic + "-0/*.index", place: newestEnd},
	{name: "timeindex", pattern: topic + "-0/*.timeindex", place: oldestMiddle},
	{name: "txnindex", pattern: topic + "-0/*.txnindex", place: oldestMiddle},
	{name: "active-txnindex", pattern: topic + "-0/*.txnindex", place: newestEnd},
	{name: "producers", pattern: topic + "-0/*.snapshot"},
	{name: "epochs", pattern: topic + "-0/leader-epoch-checkpoint"},
	{name: "topic-id", pattern: topic + "-0/partition.metadata"},
	{name: "recovery-points", pattern: "recovery-point-offset-checkpoint"},
	{name: "high-watermarks", pattern: "replication-offset-checkpoint"},
	{name: "log-starts", pattern: "log-start-offset-checkpoint"},
	{name: "cleaner", pattern: "cleaner-offset-checkpoint", provoke: writing("cleaner-offset-checkpoint", "0\n0\n")},
	{name: "unsynced-acks", pattern: ".barnabas-unsynced-acks"},
	{name: "clean-stop", pattern: ".kafka_cleanshutdown", isOfStop: true},
	{name: "journal-header", pattern: "barnabas-journal-unapplied/[0-9]*", isOfCrash: true},
	{name: "journal", pattern: "barnabas-journal-unapplied/[0-9]*", place: oldestWhole, isOfCrash: true},
	{name: "progress", pattern: ".barnabas-progress", place: newestEnd, isOfCrash: true},
	{name: "probe", pattern: ".barnabas-probe", isOfCrash: true},
	{name: "check", pattern: ".barnabas-check", provoke: writing(".barnabas-check", topic+" 0 0\n")},
	{name: "protection", pattern: ".barnabas-protection*", place: oldestMiddle},
	{name: "topic-use", pattern: ".barnabas-topic-use"},
	{name: "access-use", pattern: ".barnabas-access-use"},
	{name: "audit", pattern: "audit.jsonl", place: newestEnd},
	{name: "audit-end", pattern: ".barnabas-audit-end"},
	{name: "audit-names", pattern: ".audit.jsonl.names"},
	{name: "salts", pattern: "__cluster_metadata-1/scram-salts"},
	{name: "identity", pattern: "meta.properties", mayStop: true},
	{name: "raft-state", pattern: "__cluster_metadata-1/meta.[01]", mayStop: true},
	{name: "raft-log", pattern: "__cluster_metadata-1/*.log", mayStop: true},
	{name: "raft-snapshot", pattern: "__cluster_metadata-1/snapshots/*/*", mayStop: true, provoke: (*trial).growMetadataLog},
}

func TestBadRanges(t *testing.T) {
	if !netns.HasOwnMounts() {
		if os.Geteuid() != 0 {
			t.Skip("file systems need root")
		}
		must(t, tools.Install(t.Output(), "mkfs.xfs", "mkfs.btrfs"))
		program, err := peers.CacheFor(t).Barnabas()
		must(t, err)
		t.Setenv("BARNABAS_PROGRAM", program)
	}
	for _, fileSystem := range []string{"ext4", "xfs", "btrfs"} {
		t.Run(fileSystem, func(t *testing.T) {
			t.Parallel()
			if netns.HasOwnMounts() {
				spoilEachKind(t, fileSystem)
				return
			}
			options := netns.Options{OwnMounts: true}
			if levels := strings.SplitN(flag.Lookup("test.run").Value.String(), "/", 3); len(levels) == 3 {
				options.Subtests = levels[2]
			}
			must(t, netns.RerunTest(t, options))
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// trial is a cluster with an application. Only its first broker gets bad ranges, so the others always have good copies.
type trial struct {
	*cluster.Cluster
	application *application
	broker      *cluster.Node
	disk        *disk
	logStart    int64 // the size of the broker's log before its last start
}

func spoilEachKind(t *testing.T, fileSystem string) {
	must(t, netns.BringUpLoopback())
	c := cluster.NewForTest(t, cluster.Options{Dir: workdir.New(t), Brokers: 3, Config: map[string]string{
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
		"default.replication.factor": "3", "min.insync.replicas": "2", "log.segment.bytes": "1048576",
		"offsets.topic.replication.factor": "3", "offsets.topic.num.partitions": "1",
		"transaction.state.log.replication.factor": "3", "transaction.state.log.min.isr": "2", "transaction.state.log.num.partitions": "1",
	}})
	_, err := keys.CreateFile(c.KeyFile())
	must(t, err)
	c.Configure = func(n *cluster.Node, o *peers.BrokerOptions) error { // a start reads a chained audit log
		o.Config["barnabas.audit.log.file"], o.Config["barnabas.audit.key.file"] = filepath.Join(n.Disks[0].Dir, "audit.jsonl"), c.KeyFile()
		return nil
	}
	r := &trial{Cluster: c, broker: c.Nodes()[0]}
	r.disk = mountDisk(t, fileSystem, r.broker.Disks[0].Dir)
	r.broker.Disks[0].Dir = filepath.Join(r.disk.mountPoint, "data")
	must(t, c.StartAll())
	must(t, c.Connect())
	nodes := c.Nodes()
	must(t, r.broker.CreateTopic(topic, nodes, []*cluster.Node{nodes[1], nodes[2], nodes[0]}))
	var stopApplication func()
	r.application, stopApplication = startApplication(t, c)
	must(t, r.awaitPayments(largePayments, kind{}))

	for _, k := range kinds {
		if !k.isOfStop && !t.Run("running-"+k.name, func(t *testing.T) { r.spoilWhileRunning(t, k) }) {
			return
		}
		if !t.Run("stopped-"+k.name, func(t *testing.T) { r.spoilWhileStopped(t, k) }) {
			return
		}
	}

	// As the leader of all partitions, the broker must serve each payment from its own disk.
	var assignment kadm.AlterPartitionAssignmentsReq
	assignment.Assign(topic, 1, []int32{1, 2, 3})
	_, err = c.Admin.AlterPartitionAssignments(t.Context(), assignment)
	must(t, err)
	must(t, c.WaitFor("the new order of the replicas", func(ctx context.Context) error {
		topics, err := c.Admin.ListTopics(ctx, topic)
		if err == nil && topics[topic].Partitions[1].Replicas[0] != r.broker.ID {
			err = errors.New("they have the old order")
		}
		return err
	}))
	r.verify(t, kind{})
	stopApplication()
	must(t, c.WaitForTransactions())
	must(t, c.Err())
	r.checkKindsAreComplete(t)
	must(t, c.StopNodes(nodes...))
	must(t, c.CompareReplicas(map[string]int{topic: partitions}))
}

// spoilWhileRunning ends with a kill and a start, because a running broker never reads many of its files.
func (r *trial) spoilWhileRunning(t *testing.T, k kind) {
	r.spoil(t, k)
	r.verify(t, k)
	r.broker.Kill()
	must(t, r.start())
	r.verify(t, k)
}

func (r *trial) spoilWhileStopped(t *testing.T, k kind) {
	if !k.isOfStop {
		r.awaitFile(t, k)
	}
	if k.isOfCrash {
		r.broker.Kill()
	} else {
		must(t, r.broker.Stop(cluster.WaitTimeout))
	}
	r.spoil(t, k)
	must(t, r.disk.remount())
	must(t, r.start())
	r.verify(t, k)
}

func (r *trial) start() error {
	info, err := os.Stat(r.broker.LogPath)
	if err != nil {
		return err
	}
	r.logStart = info.Size()
	return r.broker.StartOnly()
}

// awaitFile returns the file of a kind that is to be spoiled. It is not empty.
func (r *trial) awaitFile(t *testing.T, k kind) (path string) {
	must(t, r.WaitFor("a file "+k.pattern, func(context.Context) error {
		paths, _ := filepath.Glob(filepath.Join(r.broker.Disks[0].Dir, k.pattern)) // the pattern is right
		paths = slices.DeleteFunc(paths, func(path string) bool {
			info, err := os.Stat(path)
			return err != nil || info.Size() == 0
		})
		if len(paths) == 0 {
			err := errors.New("there is none")
			if k.provoke != nil {
				err = errors.Join(err, k.provoke(r))
			}
			return err
		}
		path = paths[0]
		if k.place == newestStart || k.place == newestEnd {
			path = paths[len(paths)-1]
		}
		return nil
	}))
	return path
}

// writing stands in for background work that would write a file only in a much longer run.
func writing(name, content string) func(*trial) error {
	return func(r *trial) error {
		return os.WriteFile(filepath.Join(r.broker.Disks[0].Dir, name), []byte(content), 0o600)
	}
}

// growMetadataLog adds about a megabyte, because a node takes a snapshot when its log has grown by some.
func (r *trial) growMetadataLog() error {
	for i := range 40 {
		replicas := strings.Repeat(fmt.Sprintf("%d:9,", 100+i), 5000) + "9:9"
		results, err := r.Admin.AlterTopicConfigs(r.Context(), []kadm.AlterConfig{{Name: "leader.replication.throttled.replicas", Value: &replicas}}, topic)
		if err != nil {
			return err
		}
		if results[0].Err != nil {
			return results[0].Err
		}
	}
	return nil
}

func (r *trial) spoil(t *testing.T, k kind) {
	must(t, r.WaitFor("an unreadable range", func(context.Context) error {
		path := r.awaitFile(t, k)
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil {
			return err
		}
		pos, size := int64(0), int64(1)
		switch k.place {
		case newestStart:
		case newestEnd:
			pos = max(0, info.Size()-1)
		case oldestMiddle:
			pos = info.Size() / 2
		case oldestWhole:
			size = min(info.Size(), 1<<20)
		}
		// A second flip at the same place would undo the first, and would add no fault.
		if _, err := f.ReadAt(make([]byte, 1), pos); err != nil && size == 1 {
			t.Logf("%s is still unreadable at %d", path, pos)
			return nil
		}
		if err := r.disk.makeUnreadable(f, pos, size); err != nil {
			return err
		}
		t.Logf("%s is unreadable at %d", path, pos)
		return nil
	}))
}

// verify waits until the broker is in sync and leads again, and reads all payments from it. The application must go on too.
func (r *trial) verify(t *testing.T, k kind) {
	t.Helper()
	must(t, r.awaitPayments(3, k))
	must(t, r.whileUp(k, "the broker to be in sync and to lead", r.checkLeads))
	must(t, r.application.replay())
	must(t, r.whileUp(k, "a search by time", func(ctx context.Context) error {
		found, err := r.Admin.ListOffsetsAfterMilli(ctx, 1, topic)
		if first, _ := found.Lookup(topic, 0); err == nil && first.Err == nil && first.Offset != 0 {
			return testkit.Permanent(fmt.Errorf("the oldest record has the offset %d", first.Offset))
		}
		return errors.Join(err, found.Error())
	}))
	must(t, r.awaitPayments(3, k))
}

func (r *trial) awaitPayments(count int64, k kind) error {
	want := r.application.committed.Load() + count
	return r.whileUp(k, "new payments", func(context.Context) error {
		if read := r.application.read.Load(); read < want {
			return fmt.Errorf("%d are committed and %d are read, of %d", r.application.committed.Load(), read, want)
		}
		return nil
	})
}

// checkLeads asks the broker itself, because the others may not know yet that it was killed.
func (r *trial) checkLeads(ctx context.Context) error {
	for _, name := range []string{topic, "__consumer_offsets", "__transaction_state"} {
		described, err := r.broker.DescribeTopic(ctx, name)
		if err != nil {
			return err
		}
		for _, p := range described {
			if len(p.ISR) < len(p.Replicas) {
				return fmt.Errorf("%s-%d has the ISR %v", name, p.Partition, p.ISR)
			}
			if p.Leader != p.Replicas[0] {
				_, err := r.Admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, kadm.TopicsSet{name: {p.Partition: {}}})
				return errors.Join(fmt.Errorf("broker %d leads %s-%d", p.Leader, name, p.Partition), err)
			}
		}
	}
	return nil
}

// whileUp is [cluster.Cluster.WaitFor] with a running broker. If the broker has exited, it follows the recovery that its log names.
func (r *trial) whileUp(k kind, what string, reached func(context.Context) error) error {
	recoveries := 0 // the start after a failed write may find the file unreadable, and stop again
	return r.WaitFor(what, func(ctx context.Context) error {
		select {
		case <-r.broker.Done():
		default:
			return reached(ctx)
		}
		if !k.mayStop || recoveries == 2 {
			return testkit.Permanent(fmt.Errorf("the broker has exited: %w", r.broker.Err()))
		}
		recoveries++
		if err := r.followRecovery(); err != nil {
			return testkit.Permanent(err)
		}
		return errors.Join(errors.New("the broker is starting after its recovery"), r.start())
	})
}

func (r *trial) followRecovery() error {
	all, err := os.ReadFile(r.broker.LogPath)
	if err != nil {
		return err
	}
	dir, text := r.broker.Disks[0].Dir, string(all[r.logStart:])
	switch identity := filepath.Join(dir, "meta.properties"); {
	case strings.Contains(text, "barnabas cluster recover") && strings.Contains(text, "--rejoin"):
		r.Logf("the broker has stopped for its Raft state, and rejoins")
		_, err = run(r.Program, "cluster", "recover", dir, "--rejoin", "--execute")
		return err
	case strings.Contains(text, identity) && strings.Contains(text, "remove that file"):
		r.Logf("the broker has stopped for its identity, and loses that file")
		return os.Remove(identity)
	case strings.Contains(text, "the metadata log in") && strings.Contains(text, "cannot be written"):
		r.Logf("the broker has stopped because a write of its Raft state has hit the bad range, and is started again")
		return nil
	}
	return errors.New("the broker has exited, and names no recovery")
}

// checkKindsAreComplete fails if the broker has a file with content that no kind stands for.
func (r *trial) checkKindsAreComplete(t *testing.T) {
	dir := r.broker.Disks[0].Dir
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || strings.Contains(path, "/discarded-") || strings.HasSuffix(path, ".tmp") || strings.HasSuffix(path, ".deleted") {
			return nil // it is being removed or replaced
		}
		name := strings.TrimRight(entry.Name(), ".0123456789") // of a rotated file
		isKnown := slices.ContainsFunc(kinds, func(k kind) bool {
			byPath, _ := filepath.Match(k.pattern, path)
			byName, _ := filepath.Match(filepath.Base(k.pattern), strings.TrimSuffix(name, ".plain"))
			return byPath || (byName && filepath.Base(k.pattern) != "*")
		})
		if info, err := entry.Info(); err == nil && info.Mode().IsRegular() && info.Size() > 0 && !isKnown {
			t.Errorf("no kind stands for %s", path)
		}
		return nil
	}))
}
