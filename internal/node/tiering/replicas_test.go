package tiering

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// follow makes the log that of a follower, whose leader has the local start offset leaderStart.
func (p *tieredPartition) follow(leaderStart int64) {
	p.record(&metadata.PartitionChangeRecord{TopicID: ordersID.TopicID, Leader: new(int32(0))})
	p.must(p.log.BecomeFollower(p.image.Load().Topic("orders").Partitions[0].LeaderEpoch))
	_, err := p.log.FollowLeaderStart(leaderStart)
	p.must(err)
}

// uploadedSegments returns a leader with count segments of one record, which are on its disk and in the store.
func uploadedSegments(t *testing.T, count int) *tieredPartition {
	p := newTieredPartition(t, false)
	p.config.LocalRetentionSize = -1
	for range count {
		p.produceSegment()
	}
	p.must(p.passMinutes(5))
	return p
}

func TestFollowerKeepsWhatTheStoreHasLost(t *testing.T) {
	p := uploadedSegments(t, 4)
	want, _ := p.readAll(1000)
	delete(p.objects.all, p.segmentKey(2))
	p.follow(4)
	if start := p.log.LocalStartOffset(); start != 0 {
		t.Fatalf("the follower starts at %d on the word of its leader", start)
	}
	if err := p.passMinutes(5); !errors.Is(err, errOnlyCopy) || p.log.LocalStartOffset() != 2 {
		t.Fatalf("the follower starts at %d, and reports %v", p.log.LocalStartOffset(), err)
	}
	p.elect()
	p.config.LocalRetentionSize = 0
	p.offload()
	p.wantRecords(want)
}

func TestFollowerDeletesOnlyWhileTheClusterOwnsTheStore(t *testing.T) {
	p := uploadedSegments(t, 4)
	p.follow(3)
	p.must(p.passMinutes(3))
	if start := p.log.LocalStartOffset(); start != 3 {
		t.Fatalf("the follower starts at %d, and its leader at 3", start)
	}
	_, err := p.restorer().TakeOver(t.Context())
	p.must(err)
	p.follow(4)
	p.passMinutes(5)
	if start := p.log.LocalStartOffset(); start != 3 {
		t.Errorf("after a takeover the follower has gone on to %d", start)
	}
}

func TestFollowerAppliesRetentionWithoutTheStore(t *testing.T) {
	p := uploadedSegments(t, 4)
	p.objects.err = errors.New("the store is offline")
	p.follow(4)
	p.record(&metadata.RemoteLogRecord{PartitionID: ordersID, StartOffset: 3})
	p.passMinute()
	if start := p.log.LocalStartOffset(); start != 3 {
		t.Errorf("the follower starts at %d, and the partition at 3", start)
	}
}

// reopenedLogs returns what a start finds on the disk after a power cut.
func (p *tieredPartition) reopenedLogs() *log.Manager {
	logs, err := log.OpenManager(p.t.Context(), log.ManagerOptions{Dirs: []string{"/data"}, ClusterID: "c", NoBackground: true,
		FS: p.disk.Synced(), Config: p.config})
	p.must(err)
	return logs
}

func TestLogThatBeginsAgainDeletesOnlyOnProof(t *testing.T) {
	beginnings := map[string]func(*tieredPartition){
		"a leader with a short log":   (*tieredPartition).elect,
		"a follower that was offline": func(p *tieredPartition) { p.must(p.log.TruncateFullyAndStartAt(4, p.log.LeaderEpoch())) },
	}
	fates := map[string]struct {
		happen         func(*tieredPartition)
		waiting, saved int
	}{
		"the store is whole":   {func(*tieredPartition) {}, 0, 0},
		"the store is offline": {func(p *tieredPartition) { p.objects.err = errors.New("offline") }, 1, 0},
		"an object is lost":    {func(p *tieredPartition) { delete(p.objects.all, p.segmentKey(1)) }, 0, 1},
		"a later one is lost":  {func(p *tieredPartition) { delete(p.objects.all, p.segmentKey(3)) }, 0, 0},
		"tiering has ended":    {func(p *tieredPartition) { p.setTiered("false") }, 0, 1},
	}
	for beginning, begin := range beginnings {
		for fate, tt := range fates {
			p := uploadedSegments(t, 4)
			p.follow(0)
			_, err := p.log.TruncateTo(3, p.log.LeaderEpoch())
			p.must(err)
			p.must(p.log.Flush())
			begin(p)
			logs := p.opts.Logs
			asides := logs.Asides()
			if len(asides) != 1 || !slices.Equal(p.reopenedLogs().Asides(), asides) {
				t.Fatalf("%s: has set %v aside, and a start finds %v", beginning, asides, p.reopenedLogs().Asides())
			}
			tt.happen(p)
			p.passMinutes(5)
			saved := logs.SavedTails()
			if len(logs.Asides()) != tt.waiting || len(saved) != tt.saved {
				t.Fatalf("%s, %s: %v wait, and %v are saved", beginning, fate, logs.Asides(), saved)
			}
			if _, err := p.disk.Stat(asides[0].Path); errors.Is(err, fs.ErrNotExist) != (tt.waiting == 0) {
				t.Errorf("%s, %s: the directory gives %v", beginning, fate, err)
			}
			for _, dir := range saved {
				info, err := p.disk.Synced().Stat(filepath.Join(dir, "00000000000000000001.log"))
				if err != nil || info.Size() == 0 || !slices.Equal(p.reopenedLogs().SavedTails(), saved) {
					t.Errorf("%s, %s: the saved records do not outlive a power cut: %v", beginning, fate, err)
				}
			}
		}
	}
}
