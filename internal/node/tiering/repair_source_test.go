package tiering

import (
	"errors"
	"fmt"
	"testing"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestCopyForARepairLeavesOutWhatTheStoreHasLost(t *testing.T) {
	for _, hasKey := range []bool{false, true} {
		t.Run(fmt.Sprint("with a key: ", hasKey), func(t *testing.T) {
			p := newTieredPartition(t, hasKey)
			for range 3 {
				p.produce(4, 100)
				p.must(p.passMinute())
			}
			want := func(wanted, has log.OffsetRange, next int64) {
				t.Helper()
				c, err := p.ReadCopy(t.Context(), p.log, wanted)
				if err != nil || c.Has != has || c.Next != next {
					t.Errorf("for %v the store has %v, and sends up to %d: %v", wanted, c.Has, c.Next, err)
				} else if h, _ := protocol.ParseBatch(c.Batches); next > 0 && h.BaseOffset != has.From {
					t.Errorf("for %v the first batch is at %d", wanted, h.BaseOffset)
				}
			}
			want(log.OffsetRange{From: 1, To: 10}, log.OffsetRange{From: 1, To: 10}, 4)
			want(log.OffsetRange{From: 10, To: 20}, log.OffsetRange{From: 10, To: 12}, 12)
			want(log.OffsetRange{From: 12, To: 20}, log.OffsetRange{}, 0)

			first, second := p.segmentKey(0), p.segmentKey(1)
			p.objects.all[first][20] ^= 1
			want(log.OffsetRange{From: 1, To: 10}, log.OffsetRange{From: 4, To: 10}, 8)
			delete(p.objects.all, second)
			want(log.OffsetRange{From: 1, To: 10}, log.OffsetRange{From: 8, To: 10}, 10)
			want(log.OffsetRange{From: 1, To: 8}, log.OffsetRange{}, 0)

			p.objects.err = errors.New("the store is down")
			if c, err := p.ReadCopy(t.Context(), p.log, log.OffsetRange{From: 9, To: 10}); err == nil {
				t.Errorf("a store that is down has %v", c.Has)
			}
		})
	}
}

func TestBackupIsACopyForARepair(t *testing.T) {
	p := newTieredPartition(t, false)
	p.setTiered("false")
	p.config.RemoteStorage, p.config.Compact = false, true
	for _, key := range []string{"a", "b", "c"} {
		p.append(protocol.BatchOptions{}, protocol.Record{Timestamp: p.now.UnixMilli(), Key: []byte(key), Value: []byte("value")})
	}
	p.must(p.passMinutes(2))
	wanted := log.OffsetRange{From: 1, To: 2}
	if c, err := p.ReadCopy(t.Context(), p.log, wanted); err != nil || p.remote().Backup == nil || c.Has != wanted || len(c.Batches) == 0 {
		t.Errorf("the backup %+v has %+v: %v", p.remote().Backup, c, err)
	}
}
