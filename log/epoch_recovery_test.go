package log

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/protocol"
)

// After a kill a log must know where each leader epoch ends. Otherwise followers would keep records that their leader
// does not have.
func TestLeaderEpochsSurviveAKill(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	for run := range uint64(25) {
		t.Run(fmt.Sprint(seed+run), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed+run, 0))
			dir := t.TempDir()
			cfg := configWith(func(c *Config) { c.IndexInterval, c.SegmentSize = 1+r.Int64N(300), 500+r.Int64N(5000) })
			m := testManager(t, dir, nil)
			l := testLog(t, m, cfg)
			leaderEpoch := int32(-1)
			for range 10 + r.IntN(100) {
				switch r.IntN(10) {
				case 0, 1:
					leaderEpoch++
					if r.IntN(3) > 0 {
						if _, err := l.BecomeLeader(leaderEpoch); err != nil {
							t.Fatal(err)
						}
					} else if err := l.BecomeFollower(leaderEpoch); err != nil {
						t.Fatal(err)
					}
				case 2:
					m.RunProgress()
				case 3:
					if r.IntN(4) == 0 {
						m.RunCheckpoint()
					} else if r.IntN(4) == 0 {
						l.Flush()
					}
				case 4:
					if !l.LeadsIn(l.LeaderEpoch()) && leaderEpoch >= 0 && l.LogEndOffset() > 0 {
						if _, err := l.TruncateTo(max(0, l.LogEndOffset()-r.Int64N(5)), leaderEpoch); err != nil {
							t.Fatal(err)
						}
					}
				default:
					batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Timestamp: 1, Value: make([]byte, r.IntN(200))})
					if err != nil {
						t.Fatal(err)
					}
					if l.LeadsIn(l.LeaderEpoch()) {
						_, err = l.Append(batch, AppendOptions{LeaderEpoch: leaderEpoch, RequestVersion: 9})
					} else if leaderEpoch >= 0 { // a leader's older batches come first
						epoch := max(0, l.EpochForOffset(l.LogEndOffset()-1), leaderEpoch-r.Int32N(3))
						if epoch < l.LatestEpoch() { // which this log has noted as a leader, and no record is of it
							l.TruncateTo(l.LogEndOffset(), leaderEpoch)
						}
						protocol.SetBatchOffset(batch, l.LogEndOffset(), epoch)
						_, err = l.AppendAsFollower(batch, leaderEpoch)
					}
					if err != nil {
						t.Fatal(err)
					}
				}
			}
			before := epochsOf(l)
			kill(m)
			after := epochsOf(testManager(t, dir, nil).Get(testPartition))
			if before != after {
				t.Errorf("before %s\nafter  %s", before, after)
			}
		})
	}
}

// epochsOf returns where the leader epochs of the records begin.
func epochsOf(l *Log) (s string) {
	for offset, last := int64(0), int32(-2); offset < l.LogEndOffset(); offset++ {
		if e := l.EpochForOffset(offset); e != last {
			s, last = s+fmt.Sprintf("%d@%d ", e, offset), e
		}
	}
	return s
}

// Before a sync of the whole file system, the file of leader epochs is replaced. A power cut can leave the new file empty.
// Epochs below the recovery point are in no batch that the start reads, unless the file is missing.
func TestEmptyFileOfLeaderEpochsIsMadeAnew(t *testing.T) {
	fsys := newFaultyFS()
	cfg := configWith(func(c *Config) { c.SegmentSize = 500 })
	open := func(boot string) *Manager {
		return testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.Config, o.BootID = fsys, cfg, boot })
	}
	m := open("boot-1")
	l := testLog(t, m, nil)
	for epoch := range int32(12) {
		for range 3 {
			if _, err := appendAsLeader(l, testBatch(t, 1, 100, 1), AppendOptions{LeaderEpoch: epoch, RequestVersion: 9}); err != nil {
				t.Fatal(err)
			}
		}
		if epoch == 6 {
			if err := l.Flush(); err != nil {
				t.Fatal(err)
			}
			m.RunCheckpoint()
		}
	}
	m.RunProgress()
	before := epochsOf(l)
	kill(m)
	fsys.damage(t, "/d/t-0/"+checkpoint.LeaderEpochsName, func([]byte) []byte { return nil })
	if after := epochsOf(open("boot-2").Get(testPartition)); after != before {
		t.Errorf("before %s\nafter  %s", before, after)
	}
}
