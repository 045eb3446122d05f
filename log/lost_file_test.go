package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// fullReplica is a replica that needs each kind of file: it has deleted records, more leader epochs than a progress note holds, committed,
// aborted and open transactions, and timestamps that do not ascend.
type fullReplica struct {
	*Log
	t    *testing.T
	disk *crashfs.Disk
}

const fullReplicaEpoch, fullReplicaEnd, fullReplicaStart = 20, 60, 2

func startFullReplica(t *testing.T, disk *crashfs.Disk, boot string) *fullReplica {
	cfg := configWith(func(c *Config) { c.SegmentSize, c.IndexInterval, c.RetentionAge = 5*vfs.PageSize, 1000, Forever })
	m := testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.BootID, o.Config = disk, boot, cfg })
	if l := m.Get(testPartition); l != nil && l.MayBeOfAnotherTopic(protocol.UUID{1}) {
		t.Fatal("the log has lost its topic id")
	}
	r := &fullReplica{Log: testLog(t, m, cfg), t: t, disk: disk}
	noError(t, r.BecomeFollower(fullReplicaEpoch))
	return r
}

// newFullReplica returns a replica whose second half is newer than its checkpoints.
func newFullReplica(t *testing.T) *fullReplica {
	r := startFullReplica(t, crashfs.New(crashfs.PerDirectory), "1")
	for offset := range int64(fullReplicaEnd) {
		noError(t, errorOf(r.AppendAsFollower(fullReplicaBatch(t, offset), fullReplicaEpoch)))
		producersOf(r.Log).SetHighWatermark(offset + 1)
		if offset == fullReplicaEnd/2 {
			noError(t, r.Flush(), errorOf(r.DeleteRecordsTo(fullReplicaStart)))
			managerOf(r.Log).RunCheckpoint()
		}
	}
	noError(t, r.Flush())
	return r
}

// fullReplicaBatch returns a batch of one record. Each five offsets are a transaction of a new producer, and the last one stays open.
func fullReplicaBatch(t *testing.T, offset int64) []byte {
	producer, epoch := offset/5, int32(offset/5)
	if offset%5 == 4 && offset < fullReplicaEnd-1 {
		marker := markerAt(offset, producer, producer%2 == 0)
		binary.BigEndian.PutUint32(marker[12:], uint32(epoch))
		return marker
	}
	opts := protocol.BatchOptions{BaseOffset: offset, LeaderEpoch: epoch, Transactional: true,
		Producer: &protocol.Producer{ID: producer, BaseSequence: int32(offset % 5)}}
	b, err := protocol.AppendBatch(nil, opts, protocol.Record{Value: slices.Repeat([]byte{'v'}, 1400), Timestamp: 1000 + offset + 100*(16-offset%17)})
	noError(t, err)
	return b
}

// view returns all that clients and other replicas can learn. If source is not nil, it first repairs the damage that it meets.
func (r *fullReplica) view(source *fullReplica) (view string, repairs int) {
	r.t.Helper()
	producersOf(r.Log).SetHighWatermark(r.LogEndOffset())
	for offset := r.LocalStartOffset(); offset < r.LogEndOffset(); {
		data, err := r.ReadVerified(offset, 1, UpToLogEnd)
		data.Region.Release()
		if damage, ok := errors.AsType[*DamageError](err); ok && source != nil && repairs < 10 {
			err = r.Repair(OffsetRange{From: max(damage.From, offset), To: damage.To}, func(wanted OffsetRange) (Copy, error) { return source.ReadCopy(wanted, 1<<20) })
			repairs++
		} else {
			offset++
		}
		noError(r.t, err)
	}
	var committed, byTime []int64
	for offset := r.LocalStartOffset(); offset < r.LastStableOffset(); {
		served, data, err := fetchBatches(r.Log, offset, 1<<20, UpToLastStable)
		noError(r.t, err)
		for _, b := range committedOnly(served, data.AbortedTransactions) {
			committed = append(committed, b.BaseOffset)
		}
		offset = data.NextOffset
	}
	for timestamp := int64(2590); timestamp < 2660; timestamp += 10 {
		found, err := offsetForTimestamp(r.Log, timestamp, UpToLogEnd)
		noError(r.t, err)
		byTime = append(byTime, found.Offset)
	}
	producers := r.ActiveProducers()
	slices.SortFunc(producers, func(a, b ActiveProducer) int { return int(a.ProducerID - b.ProducerID) })
	return fmt.Sprintf("offsets %d, %d, %d\ncommitted %v\nby time %v\nepochs %v\nproducers %v", r.LocalStartOffset(), r.LastStableOffset(), r.LogEndOffset(),
		committed, byTime, filesOf(r.Log).Epochs.Load().Entries(), producers), repairs
}

// stop ends the replica, and returns the boot id of the next start.
func (r *fullReplica) stop(stop stopKind) (boot string) {
	if stop == cleanStop {
		mustClose(r.t, managerOf(r.Log))
		return "1"
	}
	managerOf(r.Log).RunProgress()
	kill(managerOf(r.Log))
	if stop == killStop {
		return "1"
	}
	return "2"
}

// fileFault is one way in which a disk loses a file, or a part of it.
type fileFault struct {
	file, name string
	inflict    func(*crashfs.Disk) error
}

// fileFaultsOf returns each fault of each file but the directory's identity.
func fileFaultsOf(t *testing.T, disk *crashfs.Disk) (faults []fileFault) {
	for _, dir := range []string{"/d", "/d/t-0"} {
		entries, err := disk.ReadDir(dir)
		noError(t, err)
		for _, e := range entries {
			file := path.Join(dir, e.Name())
			info, err := e.Info()
			noError(t, err)
			if e.IsDir() || e.Name() == "meta.properties" {
				continue
			}
			unreadable := func(pos, size int64) func(*crashfs.Disk) error {
				return func(d *crashfs.Disk) error { return d.MakeUnreadable(file, pos, size) }
			}
			faults = append(faults, fileFault{file, "removed", func(d *crashfs.Disk) error { return d.Remove(file) }},
				fileFault{file, "emptied", func(d *crashfs.Disk) error {
					faultyOn(d).damage(t, file, func([]byte) []byte { return nil })
					return nil
				}},
				fileFault{file, "unreadable", unreadable(0, 1<<20)})
			for pos := int64(0); info.Size() > vfs.PageSize && pos < info.Size(); pos += vfs.PageSize {
				faults = append(faults, fileFault{file, fmt.Sprint("unreadable at ", pos), unreadable(pos, 512)})
			}
		}
	}
	return faults
}

// check compares the replica with an intact one, also after an append, a truncation and a restart.
func (r *fullReplica) check(fault fileFault, intact *fullReplica) {
	t := r.t
	intact.t = t
	want, _ := intact.view(nil)
	compare := func(when string, mayRepair bool) {
		got, repairs := r.view(intact)
		if got != want || (repairs > 0 && !mayRepair) {
			t.Fatalf("%s, and after %d repairs, the replica has\n%s\nwant\n%s", when, repairs, got, want)
		}
	}
	// A follower fetches again after an error.
	next := keyedAt(t, fullReplicaEnd, fullReplicaEpoch, "k", "v")
	if _, err := r.AppendAsFollower(next, fullReplicaEpoch); err != nil {
		noError(t, errorOf(r.AppendAsFollower(next, fullReplicaEpoch)))
	}
	noError(t, errorOf(r.AppendAsFollower(markerAt(fullReplicaEnd+1, fullReplicaEnd/5-1, false), fullReplicaEpoch)), r.Flush())
	managerOf(r.Log).RunProgress()
	noError(t, r.TruncateDiverged(fullReplicaEnd, fullReplicaEpoch))
	compare("at first", strings.HasSuffix(fault.file, segment.LogSuffix))
	for len(managerOf(r.Log).node.DoubtedSegments) > 0 {
		if d := <-managerOf(r.Log).node.DoubtedSegments; !filesOf(r.Log).IsSegmentGone(*private[*segment.Segment](&d, "segment")) { // a repair may have replaced it
			noError(t, d.Rebuild(t.Context()))
		}
	}
	*r = *startFullReplica(t, r.disk, r.stop(cleanStop))
	compare("after a restart", false)
}

func TestFileThatIsLostDuringAStopChangesNothing(t *testing.T) {
	intact := newFullReplica(t)
	for _, stop := range []stopKind{cleanStop, killStop, powerCutStop} {
		stopped := newFullReplica(t)
		lastSynced := filesOf(stopped.Log).Segments().Floor(fullReplicaEnd/2) - 1
		syncedFile := filesOf(stopped.Log).Segments()[lastSynced].Path("/d/t-0", segment.LogSuffix)
		boot := stopped.stop(stop)
		for _, fault := range fileFaultsOf(t, stopped.disk) {
			if stop == powerCutStop && strings.HasSuffix(fault.file, segment.LogSuffix) && fault.file > syncedFile {
				continue // no sync of these batches is on record, so their loss looks like a torn write
			}
			t.Run(fmt.Sprint(stop, ", ", path.Base(fault.file), " ", fault.name), func(t *testing.T) {
				disk := stopped.disk.AfterKill()
				noError(t, fault.inflict(disk))
				startFullReplica(t, disk, boot).check(fault, intact)
			})
		}
	}
}

func TestFileThatIsLostUnderARunningLogChangesNothing(t *testing.T) {
	intact := newFullReplica(t)
	managerOf(intact.Log).RunProgress()
	for _, fault := range fileFaultsOf(t, intact.disk) {
		t.Run(path.Base(fault.file)+" "+fault.name, func(t *testing.T) {
			r := newFullReplica(t)
			managerOf(r.Log).RunProgress()
			if strings.HasSuffix(fault.file, segment.LogSuffix) && fault.name == "removed" { // an open file stays readable
				managerOf(r.Log).RunIdleClose()
				managerOf(r.Log).RunIdleClose()
			}
			noError(t, fault.inflict(r.disk))
			r.check(fault, intact)
		})
	}
}

// One fault can cost a megabyte, and a damaged map of a file's blocks much more.
func TestLargeUnreadableRangeIsOnlyDamage(t *testing.T) {
	for _, size := range []int64{1 << 20, 3 * segment.MaxFaultSize} {
		disk, batch := crashfs.New(crashfs.PerDirectory), testBatch(t, 1, 1<<19, 1000)
		l := testLog(t, testManager(t, "/d", func(o *ManagerOptions) { o.FS = disk }), nil)
		for range size>>19 + 4 {
			mustAppend(t, l, slices.Clone(batch))
		}
		noError(t, disk.MakeUnreadable("/d/t-0/"+segment.FileName(0, segment.LogSuffix), int64(len(batch))+vfs.PageSize, size))
		_, err := l.ReadVerified(1, 1, UpToLogEnd)
		if d, ok := errors.AsType[*DamageError](err); !ok || d.From != 1 || d.To < 2+size>>19 || d.To >= l.LogEndOffset() || l.Err() != nil {
			t.Errorf("with %d unreadable bytes, the read gives %v", size, err)
		}
	}
}

func TestFailedReadsOfTheWholeDiskFailTheDirectory(t *testing.T) {
	for _, failing := range [][]crashfs.Kind{{crashfs.Read}, {crashfs.Read, crashfs.Sync}} {
		a := newAgedLog(t, 100)
		managerOf(a.Log).RunIdleClose()
		managerOf(a.Log).RunIdleClose()
		a.fsys.FS = crashfs.WithFaults(a.disk.disk, func(op crashfs.Op) error {
			if slices.Contains(failing, op.Kind) {
				return syscall.EIO
			}
			return nil
		})
		if _, _, err := a.readFrom(0, 1<<20); err == nil || len(managerOf(a.Log).onlineDirs()) > 0 || len(a.Damage()) > 0 {
			t.Errorf("if each %v fails, a read gives %v, and the log has the damage %v", failing, err, a.Damage())
		}
	}
}

func TestUnreadableDirectoryTakesOnlyItsPartitionOffline(t *testing.T) {
	fsys := newFaultyFS()
	m, _ := openPartitions(t, fsys, 2, func(o *ManagerOptions) { o.NodeID = 1 })
	mustClose(t, m)
	m = testManager(t, "/d", func(o *ManagerOptions) {
		o.FS = crashfs.WithFaults(fsys.disk, func(op crashfs.Op) error {
			if op.Kind == crashfs.ReadDir && op.Path == "/d/t-1" {
				return syscall.EIO
			}
			return nil
		})
	})
	if l := m.Get(testPartition); l == nil || l.Err() != nil || len(m.Broken()) != 1 {
		t.Errorf("the broken logs are %v", m.Broken())
	}
}

// Only the journal has the last two records. It finds the log by the id in the checkpoint. Without that id too, the log counts as short.
func TestJournalOfALogThatHasLostItsTopicID(t *testing.T) {
	fsys := newFaultyFS()
	m, logs := openPartitions(t, fsys, 2, func(o *ManagerOptions) { o.NodeID = 1 })
	for range 3 { // the first round syncs the segments
		for _, l := range logs {
			appendDurably(t, l)
		}
	}
	kill(m)
	disk, file := fsys.disk.Synced(), "/d/t-0/"+checkpoint.PartitionMetadataName
	noError(t, disk.Remove(file))
	l := testManager(t, "/d", func(o *ManagerOptions) { o.FS = disk }).Get(testPartition)
	if l.LogEndOffset() != 3 || l.MayBeOfAnotherTopic(protocol.UUID{1}) || !l.MayBeOfAnotherTopic(protocol.UUID{2}) {
		t.Errorf("the log ends at %d, and probably has the id %v", l.LogEndOffset(), l.ProbableTopicID())
	}
	disk = fsys.disk.Synced()
	noError(t, disk.MakeUnreadable(file, 0, 1), disk.Remove("/d/"+RecoveryPointCheckpointName))
	if l = testManager(t, "/d", func(o *ManagerOptions) { o.FS = disk }).Get(testPartition); !l.IsShort() {
		t.Errorf("the log ends at %d, and does not count as short", l.LogEndOffset())
	}
}

func TestStartNoticesEmptiedSegmentOfCompactedLog(t *testing.T) {
	for name, alsoLost := range map[string]string{"by the inventory": segment.TimeIndexSuffix, "by the time index": RecoveryPointCheckpointName} {
		t.Run(name, func(t *testing.T) {
			d := newCompactedDir(t, "a", "b", "c", "d", "e", "f")
			d.stop(cleanStop)
			d.fsys.damage(t, "/d/t-0/"+segment.FileName(2, segment.LogSuffix), func([]byte) []byte { return nil })
			d.remove(func(name string) bool { return strings.HasSuffix(name, alsoLost) })
			noError(t, vfs.RemoveIfExists(d.fsys, "/d/"+alsoLost))
			if l := d.restart(); !l.IsShort() || !slices.Equal(holesOf(l), []OffsetRange{{From: 2, To: 3}}) {
				t.Errorf("the holes are %v", holesOf(l))
			}
		})
	}
}

func TestReaderGetsLostIndexesRebuilt(t *testing.T) {
	for _, suffix := range []string{segment.IndexSuffix, segment.TimeIndexSuffix} {
		for _, isUnreadable := range []bool{false, true} {
			fsys := newFaultyFS()
			m := testManager(t, "/d", func(o *ManagerOptions) { o.FS = fsys })
			l := testLog(t, m, nil)
			const count = 3 * segment.MaxPassedIntervals
			for i := range int64(count) {
				mustAppend(t, l, testBatch(t, 1, vfs.PageSize, 1000+i))
			}
			mustClose(t, m)
			file := "/d/t-0/" + segment.FileName(0, suffix)
			want := contentOf(t, fsys, file)
			if isUnreadable {
				noError(t, fsys.disk.MakeUnreadable(file, 0, index.OffsetEntrySize))
			} else {
				fsys.damage(t, file, func([]byte) []byte { return nil })
			}
			m = testManager(t, "/d", func(o *ManagerOptions) { o.FS = fsys })
			l = m.Get(testPartition)
			found, err := offsetForTimestamp(l, 1000+count-1, UpToLogEnd)
			if err != nil || found.Offset != count-1 || len(m.node.DoubtedSegments) != 1 {
				t.Fatalf("without %s, the search finds %d, %v, and asks for %d rebuilds", suffix, found.Offset, err, len(m.node.DoubtedSegments))
			}
			noError(t, (<-m.node.DoubtedSegments).Rebuild(t.Context()))
			if got := contentOf(t, fsys, file); !slices.Equal(got, want) {
				t.Errorf("the new %s has %d bytes, want %d", suffix, len(got), len(want))
			}
		}
	}
}
