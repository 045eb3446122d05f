package simulation

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/node/tiering"
	"github.com/barnabas-broker/barnabas/internal/testkit/memorystore"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// uploadSuperseded leaves in the store what an unclean election can leave: a valid segment of an earlier leader, which has other
// records at the next offsets of the remote log. The cluster has no unclean elections, so a log outside it stands for that leader's.
// No producer has sent its records, so the checker notices if a consumer gets one.
func (s *losses) uploadSuperseded() {
	c, w := s.cluster, s.world
	h, image := c.checker.histories[w.rand.IntN(partitions)], c.quorum.newest()
	p, from := c.checker.partition(h.partition), s.remoteLogOf(h).EndOffset()
	if from == 0 || h.committed[from-1].leaderEpoch() == 0 || p.Leader == metadata.NoLeader {
		return
	}
	now, logger := func() time.Time { return epoch.Add(w.now) }, slog.New(slog.DiscardHandler)
	config := *c.logConfig
	config.LocalRetentionSize, config.SegmentSize = 0, 1<<20
	logs, err := log.OpenManager(s.ctx, log.ManagerOptions{Dirs: []string{"/data"}, ClusterID: "simulated", NoBackground: true,
		FS: newDisk().open(), Now: now, Logger: logger, Config: &config})
	s.must(err)
	l, err := logs.Create(protocol.TopicPartition{Topic: topicName, Partition: h.partition}, c.checker.topic, &config, "")
	s.must(err)
	s.appendSuperseded(l, from, h.committed[from-1].leaderEpoch()-1)
	_, err = l.BecomeLeader(p.LeaderEpoch) // a manager uploads only in the epoch of its image
	s.must(err)

	store := memorystore.New()
	for key, o := range s.store.objects {
		if !strings.HasPrefix(key, "v1/data/") {
			store.Objects[key] = o.body
		}
	}
	m := tiering.New(tiering.Options{NodeID: p.Leader, Store: store, Metadata: deposedLeader{}, OperatorKeys: c.operatorKeys, Logs: logs,
		Logger: logger, Now: now, Settings: func() tiering.Settings { return tieringSettings }, Rand: rand.NewPCG(w.rand.Uint64(), 0).Uint64})
	defer m.Close()
	m.Apply(nil, image)
	m.UploadOnce(s.ctx) // it uploads nothing while the cluster does not own the store
	for _, o := range store.List("v1/data/") {
		w.logf("an earlier leader has uploaded %s", o.Key)
		s.store.objects[o.Key] = storedObject{body: store.Objects[o.Key]}
		c.faults.made["superseded upload"]++
	}
}

// appendSuperseded gives an empty log committed records from an offset on.
func (s *losses) appendSuperseded(l *log.Log, from int64, leaderEpoch int32) {
	s.must(l.TruncateFullyAndStartAt(from, l.LeaderEpoch()))
	_, err := l.BecomeLeader(leaderEpoch)
	s.must(err)
	for range 1 + s.world.rand.IntN(100) {
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Timestamp: epoch.UnixMilli(), Value: []byte("superseded")})
		s.must(err)
		_, err = l.Append(batch, log.AppendOptions{LeaderEpoch: leaderEpoch, RequestVersion: 9})
		s.must(err)
	}
	l.RaiseHighWatermark(l.LogEndOffset(), leaderEpoch)
}

func (s *losses) must(err error) {
	if err != nil {
		s.world.fail("the log of an earlier leader: %v", err)
	}
}

// deposedLeader is the metadata as a leader sees it whose changes come too late.
type deposedLeader struct{}

func (deposedLeader) CatchUp(context.Context) error { return nil }

func (deposedLeader) ChangeRemoteLogs(context.Context, []metadata.RemoteLogChange) ([]error, error) {
	return nil, protocol.ErrNotLeaderOrFollower
}

func (deposedLeader) CreateObjectKey(context.Context, protocol.UUID) error {
	return protocol.ErrRequestTimedOut
}

func (deposedLeader) ChangeBucketOwnership(context.Context, metadata.BucketOwnership) error {
	return protocol.ErrRequestTimedOut
}
