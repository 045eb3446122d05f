package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/node/tiering"
	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// siteState is what the disks of a site hold. It is immutable, so it is also a backup.
type siteState struct {
	image      *metadata.Image
	localStart int64
	batches    [][]byte // the local ones, each with one record

	// What the checker knows of this line of history.
	records   []int // the number of the record at each offset
	deletable int64 // a client has deleted the records below it
}

// site is a cluster of one broker with one tiered partition, in the simulation of operators. It has the real manager, log and
// controller.
type site struct {
	ops    *operators
	number int
	ahead  time.Duration // of its clock

	image     *metadata.Image
	decider   *controller.Controller
	logs      *log.Manager
	log       *log.Log
	manager   *tiering.Manager
	records   []int
	deletable int64

	isBusy bool // one of its steps is under way
	// isProtected says that it has owned the store, and that no operator has named another owner since. No cluster may then delete
	// the last copy of one of its records.
	isProtected bool
	// isWhole says that it has been protected from the start of its line of history, and that the store has lost nothing.
	isWhole bool
}

var (
	sitePartition = metadata.PartitionID{TopicID: protocol.UUID{1}}
	siteSettings  = tiering.Settings{TaskInterval: time.Minute, CopyInterval: time.Minute, CheckpointInterval: time.Minute,
		VerifyDelay: time.Minute, CheckInterval: 10 * time.Minute, DeleteDelay: 5 * time.Minute, ReaderThreads: 1, CacheBytes: 1 << 30}
)

// firstState is that of a new cluster with the topic.
func firstState() siteState {
	draft := metadata.NewDraft(metadata.EmptyImage())
	for _, r := range []metadata.Record{
		&metadata.ClusterIDRecord{ClusterID: "c"},
		&metadata.TopicRecord{Name: topicName, ID: sitePartition.TopicID},
		&metadata.PartitionsRecord{TopicID: sitePartition.TopicID, Partitions: []*metadata.Partition{{Replicas: []int32{0}, ISR: []int32{0}}}},
		&metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: metadata.TopicResource, Name: topicName}, Name: metadata.RemoteStorageKey, Value: new("true")},
		&metadata.RemoteLogRecord{PartitionID: sitePartition},
	} {
		if err := draft.Apply(r); err != nil {
			panic(err)
		}
	}
	image, _ := draft.Finish(0)
	return siteState{image: image}
}

// start starts a site from disks.
func (o *operators) start(from siteState) *site {
	o.started++
	s := &site{ops: o, number: o.started, image: from.image, decider: controller.New(controller.Options{}),
		records: slices.Clone(from.records), deletable: from.deletable}
	if o.world.chance(5) {
		s.ahead = o.world.between(-400*24*time.Hour, 400*24*time.Hour)
		o.made["wrong clock"]++
	}
	cfg := log.DefaultConfig()
	cfg.RemoteStorage, cfg.SegmentSize = true, 300
	cfg.RetentionAge, cfg.LocalRetentionAge, cfg.LocalRetentionSize = -1, -1, o.localSize
	logs, err := log.OpenManager(context.Background(), log.ManagerOptions{Dirs: []string{"/data"}, ClusterID: "c", NoBackground: true,
		FS: crashfs.New(crashfs.PerDirectory), Config: cfg, Now: s.clock, Logger: slog.New(slog.DiscardHandler)})
	o.must(err)
	s.logs = logs
	s.manager = tiering.New(tiering.Options{Store: siteStore{s}, Metadata: s, Logs: logs, Logger: slog.New(slog.DiscardHandler), Now: s.clock,
		Compresses: compression{o.world}.ofSegments,
		Settings:   func() tiering.Settings { return siteSettings }, Rand: rand.NewPCG(o.world.rand.Uint64(), 0).Uint64})
	s.log, err = logs.Create(protocol.TopicPartition{Topic: topicName}, sitePartition.TopicID, cfg, "")
	o.must(err)

	// Metadata from a backup may have a lower leader epoch than the disk.
	epoch := s.partition().LeaderEpoch
	if n := len(from.batches); n > 0 {
		last, _ := protocol.ParseBatch(from.batches[n-1])
		epoch = max(epoch, last.LeaderEpoch)
	}
	o.must(s.log.BecomeFollower(epoch))
	o.must(s.log.TruncateFullyAndStartAt(from.localStart, epoch))
	for _, batch := range from.batches {
		_, err := s.log.AppendAsFollower(batch, epoch)
		o.must(err)
	}
	s.apply(&metadata.BrokerRecord{})
	for s.partition().LeaderEpoch <= epoch {
		s.apply(&metadata.PartitionChangeRecord{TopicID: sitePartition.TopicID, Leader: new(int32(0))})
	}
	_, err = s.log.BecomeLeader(s.partition().LeaderEpoch)
	o.must(err)
	s.log.RaiseHighWatermark(s.log.LogEndOffset(), s.log.LeaderEpoch())
	o.sites = append(o.sites, s)
	o.world.logf("site %d starts with the offsets from %d to %d", s.number, s.log.LocalStartOffset(), s.log.LogEndOffset())
	return s
}

func (s *site) clock() time.Time { return epoch.Add(s.ops.world.now + s.ahead) }

func (s *site) partition() *metadata.Partition { return s.image.Topic(topicName).Partitions[0] }

func (s *site) remote() *metadata.RemoteLog { return new(s.image.RemoteLog(sitePartition)) }

func (s *site) apply(records ...metadata.Record) {
	draft := metadata.NewDraft(s.image)
	for _, r := range records {
		s.ops.must(draft.Apply(r))
	}
	s.image, _ = draft.Finish(s.image.Version() + 1)
	s.manager.Apply(nil, s.image)
}

func (s *site) CatchUp(context.Context) error { return nil }

func (s *site) CreateObjectKey(context.Context, protocol.UUID) error { return metadata.ErrNoKey }

func (s *site) ChangeRemoteLogs(_ context.Context, changes []metadata.RemoteLogChange) ([]error, error) {
	records, results := s.decider.ChangeRemoteLogs(s.image, changes)
	s.apply(records...)
	return results, nil
}

func (s *site) ChangeBucketOwnership(_ context.Context, next metadata.BucketOwnership) error {
	records, err := s.decider.ChangeBucketOwnership(s.image, next)
	s.apply(records...)
	return err
}

// save returns a backup of the disks.
func (s *site) save() siteState {
	state := siteState{image: s.image, localStart: s.log.LocalStartOffset(), records: slices.Clone(s.records), deletable: s.deletable}
	for offset := state.localStart; offset < s.log.LogEndOffset(); offset++ {
		data, err := s.log.ReadLocal(offset, 1, log.UpToLogEnd, true)
		s.ops.must(err)
		batch, err := data.Region.AppendStored(nil)
		s.ops.must(err)
		data.Region.Release()
		state.batches = append(state.batches, batch)
	}
	return state
}

// recordMark begins the value of each record. Six digits with its number follow.
const recordMark = "record#"

// recordsIn returns the numbers of the records in some bytes.
func recordsIn(b []byte) (numbers []int) {
	for _, after := range bytes.Split(b, []byte(recordMark))[1:] {
		n, _ := strconv.Atoi(string(after[:6]))
		numbers = append(numbers, n-100_000)
	}
	return numbers
}

// produce appends a record. Its timestamp often ends the merging of the remote segments before it.
func (s *site) produce() {
	o := s.ops
	o.produced++
	if o.world.chance(3) {
		o.timestamp += (8 * 24 * time.Hour).Milliseconds()
	}
	value := []byte(recordMark + strconv.Itoa(100_000+o.produced))
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Timestamp: o.timestamp, Value: value})
	o.must(err)
	_, err = s.log.Append(batch, log.AppendOptions{LeaderEpoch: s.log.LeaderEpoch(), RequestVersion: 9})
	o.must(err)
	s.log.RaiseHighWatermark(s.log.LogEndOffset(), s.log.LeaderEpoch())
	s.records = append(s.records, o.produced)
}

func (s *site) deleteRecords() {
	s.deletable += s.ops.world.rand.Int64N(1 + (int64(len(s.records))-s.deletable)/2)
	s.apply(&metadata.RemoteLogRecord{PartitionID: sitePartition, StartOffset: s.deletable})
}

// changeRole gives the log the role of a follower in a new leader epoch, calls asFollower, and makes it the leader again.
func (s *site) changeRole(asFollower func(leaderEpoch int32)) {
	change := &metadata.PartitionChangeRecord{TopicID: sitePartition.TopicID, Leader: new(int32(0))}
	s.apply(change)
	s.ops.must(s.log.BecomeFollower(s.partition().LeaderEpoch))
	asFollower(s.partition().LeaderEpoch)
	s.apply(change)
	_, err := s.log.BecomeLeader(s.partition().LeaderEpoch)
	s.ops.must(err)
	s.log.RaiseHighWatermark(s.log.LogEndOffset(), s.log.LeaderEpoch())
}

// electShortReplica continues with a replica that lacks uploaded records, and so loses those that were not uploaded. The store may
// lose an object at the same time.
func (s *site) electShortReplica() {
	o, start, next := s.ops, s.log.LocalStartOffset(), s.remote().NextOffset()
	if next <= start+1 {
		return
	}
	if o.world.chance(2) {
		o.loseObject()
	}
	end := start + 1 + o.world.rand.Int64N(next-start-1)
	s.changeRole(func(leaderEpoch int32) {
		_, err := s.log.TruncateTo(end, leaderEpoch)
		o.must(err)
	})
	s.records, s.deletable = s.records[:next], min(s.deletable, next)
	if len(s.logs.Asides()) == 0 {
		s.checkDeleted(start, end)
	}
	o.failIfBroken()
}

// followLeader is a follower for some passes. Its leader has deleted all uploaded records from its disk long ago.
func (s *site) followLeader() {
	o := s.ops
	if o.world.chance(2) {
		o.loseObject()
	}
	s.changeRole(func(int32) {
		s.run(func(context.Context) (bool, error) { return s.log.FollowLeaderStart(s.remote().EndOffset()) })
		for range 3 {
			o.world.now += time.Minute
			s.run(s.manager.FreeDiskOnce)
		}
	})
}

// checkDeleted checks that the store has the records between two offsets, which have just left the disk.
func (s *site) checkDeleted(from, to int64) {
	o := s.ops
	for offset := from; offset < to; offset++ {
		o.made["offloaded record"]++
		if s.keeps(offset) && o.copies[s.records[offset]] == 0 {
			o.broken = fmt.Sprintf("site %d deletes offset %d from its disk, and the store lacks it", s.number, offset)
		}
	}
}

// keeps reports whether the site still has to serve the record at an offset.
func (s *site) keeps(offset int64) bool {
	return offset >= s.deletable && s.remote().SkipAccepted(offset) == offset
}

// step runs one pass of any task.
func (s *site) step() {
	m, o := s.manager, s.ops
	passes := []func(context.Context) (bool, error){m.UploadOnce, m.TrimLeadersOnce, m.FreeDiskOnce,
		m.MaintainOnce, m.WriteMetadataSnapshot, m.CollectGarbage}
	s.run(passes[o.world.rand.IntN(len(passes))])
}

// run runs a pass, and checks the local files that it has deleted.
func (s *site) run(pass func(context.Context) (bool, error)) {
	o, start, asides := s.ops, s.log.LocalStartOffset(), s.logs.Asides()
	isOutermost := !slices.ContainsFunc(o.sites, func(other *site) bool { return other.isBusy })
	s.isBusy = true
	_, err := pass(context.WithValue(context.Background(), stepKey{}, true))
	s.isBusy = false
	if err != nil {
		o.world.logf("site %d: %v", s.number, err)
	}
	s.checkDeleted(start, s.log.LocalStartOffset())
	for _, aside := range asides {
		isSaved := slices.Contains(s.logs.SavedTails(), strings.Replace(aside.Path, ".aside", ".saved", 1))
		if isSaved {
			o.made["saved records"]++
		} else if !slices.Contains(s.logs.Asides(), aside) {
			s.checkDeleted(aside.StartOffset, aside.EndOffset)
		}
	}
	if n := len(s.remote().Objects); n > 100 {
		o.broken = fmt.Sprintf("the metadata of site %d has %d objects", s.number, n)
	}
	if isOutermost {
		o.failIfBroken()
	}
}

// consume reads from the first record that no client has deleted. It checks that the consumer gets the right records and skips
// none, and returns the offset at which an error has stopped it, or the end.
func (s *site) consume() int64 {
	offset, end := s.deletable, int64(len(s.records))
	for offset < end {
		data, err := s.log.ReadForClient(offset, 1000, log.UpToHighWatermark, true, "")
		synctest.Wait()
		if _, isPending := errors.AsType[*log.PendingError](err); isPending {
			continue
		}
		if errors.Is(err, log.ErrRemoteUnavailable) {
			s.ops.made["stopped consumer"]++
			return offset
		}
		s.ops.must(err)
		batches, err := data.Region.AppendOpened(nil)
		data.Region.Release()
		s.ops.must(err)
		if len(batches) == 0 && s.remote().SkipAccepted(offset) >= end {
			return end
		}
		for isFirst := true; isFirst || len(batches) > 0; isFirst = false {
			h, err := protocol.ParseBatch(batches)
			s.ops.must(err)
			if want := s.remote().SkipAccepted(offset); h.BaseOffset != offset && (h.BaseOffset > want || h.BaseOffset < offset) {
				s.ops.world.fail("a consumer of site %d goes from offset %d to %d", s.number, offset, h.BaseOffset)
			}
			if got := recordsIn(batches[:h.Size()])[0]; got != s.records[h.BaseOffset] {
				s.ops.world.fail("a consumer of site %d gets record %d at offset %d, not %d", s.number, got, h.BaseOffset, s.records[h.BaseOffset])
			}
			offset, batches = h.NextOffset(), batches[h.Size():]
		}
	}
	return end
}
