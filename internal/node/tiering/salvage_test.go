package tiering

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// loseCheckpoints deletes all metadata snapshots but the newest.
func (p *tieredPartition) loseCheckpoints() {
	for _, o := range p.objects.list(statePrefix)[1:] {
		delete(p.objects.all, o.Key)
	}
}

// uploadSuperseded uploads a record without a commit. An unclean election then gives its offset to another record.
func (p *tieredPartition) uploadSuperseded() {
	end := p.log.LogEndOffset()
	p.append(protocol.BatchOptions{}, protocol.Record{Timestamp: p.now.UnixMilli(), Value: []byte("superseded")})
	u, err := p.newUploader(p.t.Context(), ordersID)
	p.must(err)
	_, err = u.uploadAgain(p.t.Context(), p.log, end, end+1, 1)
	p.must(err)
	epoch := p.log.LeaderEpoch()
	p.must(p.log.BecomeFollower(epoch))
	p.must(p.log.TruncateFullyAndStartAt(end, epoch))
	p.elect()
}

// Any objects disappear, checkpoints too, or the bucket goes back in time. The oracle is the segments that are left of those that
// the partition had. The store also has uploads of superseded records, and the segments of deleted ones.
func TestRecordsOutliveTheLossOfAnyObjects(t *testing.T) {
	for range 12 {
		seed := rand.Uint64()
		t.Log("seed", seed)
		r := rand.New(rand.NewPCG(seed, 0))
		p := newTieredPartition(t, r.IntN(2) == 0)
		var batches [][]byte
		var earlier map[string][]byte
		for round := range 4 {
			batches = append(batches, p.offloadSegments(3+r.IntN(8))...)
			if round == 2 {
				earlier = maps.Clone(p.objects.all)
			}
			p.uploadSuperseded()
		}
		batches = append(batches, p.offloadSegments(1)...)
		segments, _ := p.keys()
		start := r.IntN(4)
		p.record(&metadata.RemoteLogRecord{PartitionID: ordersID, StartOffset: int64(start)})

		goesBack, share := r.IntN(3) == 0, 2+r.IntN(6)
		newest := p.objects.list(statePrefix)[0].Key
		for _, key := range slices.Sorted(maps.Keys(p.objects.all)) {
			isLost := r.IntN(share) == 0 || (!slices.Contains(segments, key) && r.IntN(2) == 0)
			if goesBack {
				isLost = earlier[key] == nil
			}
			if isLost && key != newest && !strings.HasPrefix(key, ownerPrefix) {
				delete(p.objects.all, key)
			}
		}
		var want []byte
		for i := start; i < len(segments); i++ {
			if p.objects.all[segments[i]] != nil {
				want = append(want, batches[i]...)
			}
		}
		p.checkNow()
		for _, lost := range p.remote().Lost {
			p.must(p.AcceptLoss(t.Context(), adminapi.RemoteLoss{Topic: "orders", OffsetRange: lost}))
		}
		_, err := p.sweep()
		p.must(err)
		p.wantRecords(want)
	}
}

func TestRestoreRebuildsAManifestFromItsSegments(t *testing.T) {
	p := newTieredPartition(t, true)
	p.offloadSegments(12)
	segments, _ := p.keys()
	p.loseCheckpoints()
	maps.DeleteFunc(p.objects.all, func(key string, _ []byte) bool {
		return strings.HasPrefix(key, dataPrefix) && !slices.Contains(segments, key)
	})
	size := p.remote().Size()
	c, err := p.restorer().Inspect(t.Context())
	p.must(err)
	if restored := c.Image.RemoteLog(ordersID); len(c.Lost) > 0 || restored.Size() != size {
		t.Errorf("%v are lost, and %d of %d bytes come back", c.Lost, restored.Size(), size)
	}
}
