package tiering

import (
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// checkingStore fails each read that covers a damaged byte, as Garage does.
type checkingStore struct {
	*objectMap
	key string
	pos int64
}

func (s checkingStore) Read(ctx context.Context, key string, pos int64, dst []byte) error {
	if key == s.key && pos <= s.pos && s.pos < pos+int64(len(dst)) {
		return io.ErrUnexpectedEOF
	}
	return s.objectMap.Read(ctx, key, pos, dst)
}

// withThreeBlocks runs a test for both kinds of stores, on a partition whose disk and one object have three batches. damage changes
// a byte of the second.
func withThreeBlocks(t *testing.T, test func(p *tieredPartition, batches [][]byte, damage func())) {
	for name, storeChecks := range map[string]bool{"wrong bytes": false, "failing reads": true} {
		t.Run(name, func(t *testing.T) {
			p := newTieredPartition(t, storeChecks)
			p.setCompression(false)
			p.config.LocalRetentionSize, p.settings.CheckInterval = -1, 100*365*day
			var batches [][]byte
			for range 3 {
				p.now = p.now.Add(time.Millisecond)
				p.produce(1, blockSize*6/10)
				batches = append(batches, p.readLastBatch())
			}
			p.must(p.passMinutes(5))
			test(p, batches, func() {
				p.objects.all[p.segmentKey(0)][blockSize] ^= 1
				if storeChecks {
					p.opts.Store = checkingStore{p.objects, p.segmentKey(0), blockSize}
				}
			})
		})
	}
}

func TestDamagedBlockIsRepairedBeforeItsLocalCopyGoes(t *testing.T) {
	withThreeBlocks(t, func(p *tieredPartition, batches [][]byte, damage func()) {
		damage()
		p.config.LocalRetentionSize = 0
		p.offload()
		p.wantRecords(slices.Concat(batches...))
		for range 2 * minMerged { // the parts of the damaged object hold up no merge
			p.produce(1, 10)
			batches = append(batches, p.readLastBatch())
			p.must(p.passMinutes(2))
		}
		p.wantRecords(slices.Concat(batches...))
	})
}

func TestFollowerKeepsTheRecordsOfADamagedBlock(t *testing.T) {
	withThreeBlocks(t, func(p *tieredPartition, _ [][]byte, damage func()) {
		damage()
		r := &spareRange{id: ordersID, to: 3, follower: p.log}
		p.verifySpareRange(t.Context(), r, remoteEndsOf(p.image.Load()))
		if r.seen > 1 || r.err == nil {
			p.t.Errorf("the proof reaches offset %d, %v", r.seen, r.err)
		}
	})
}

func TestAcceptedLossCoversOnlyTheDamagedBlock(t *testing.T) {
	withThreeBlocks(t, func(p *tieredPartition, batches [][]byte, damage func()) {
		p.config.LocalRetentionSize = 0
		p.offload()
		damage()
		p.readAll(blockSize)
		p.passMinutes(5)
		lost := metadata.OffsetRange{From: 1, To: 2}
		if got := p.remote().Lost; len(got) != 1 || got[0] != lost {
			p.t.Fatalf("lost are %v", got)
		}
		p.must(p.AcceptLoss(t.Context(), adminapi.RemoteLoss{Topic: "orders", OffsetRange: lost}))
		p.settings.CheckInterval = time.Minute
		p.must(p.passMinutes(2))
		_, err := p.sweep()
		p.must(err)
		failures := p.Fetches.Errors.Load()
		p.wantRecords(slices.Concat(batches[0], batches[2]))
		found := p.search(p.remote().Objects[0].MaxTimestamp - 1).Offset
		if found != 2 || len(p.remote().Lost) > 0 || p.Fetches.Errors.Load() > failures {
			p.t.Errorf("a search finds offset %d; lost are %v; %d reads have failed", found, p.remote().Lost, p.Fetches.Errors.Load()-failures)
		}
	})
}

func TestReaderReachesTheEndIfTheLastRecordsAreGivenUp(t *testing.T) {
	for _, isEncrypted := range []bool{false, true} {
		p := newTieredPartition(t, isEncrypted)
		p.config.LocalRetentionSize = 0
		p.produce(1, 10)
		p.offload()
		end := p.log.LogEndOffset()
		delete(p.objects.all, p.segmentKey(0))
		p.emptyCaches()
		_, _ = p.readAll(blockSize) // finds the loss
		_ = p.passMinutes(5)
		p.must(p.AcceptLoss(t.Context(), adminapi.RemoteLoss{Topic: "orders", OffsetRange: metadata.OffsetRange{To: end}}))
		data, err := p.log.ReadForClient(0, blockSize, log.UpToHighWatermark, true, "reader")
		p.must(err)
		got, err := data.Region.AppendOpened(nil)
		data.Region.Release()
		p.must(err)
		if h, err := protocol.ParseBatch(got); err != nil || !log.IsLossBatch(&h) || h.NextOffset() != end {
			t.Errorf("a consumer gets %+v, %v, and the end is %d", h, err, end)
		}
	}
}

func TestDamagedMergeReplacesNothing(t *testing.T) {
	p := newTieredPartition(t, false)
	for range minMerged - 1 {
		p.copyAndCheckpoint()
	}
	p.produce(1, 10)
	want, _ := p.readAll(1000)
	p.must(p.passMinute())
	key := ObjectKey(ordersID, p.leaderships[ordersID].pending.written[0])
	p.objects.all[key][0] ^= 1
	p.passMinute()
	if p.segmentKey(0) == key {
		t.Error("the damaged object is committed")
	}
	p.wantRecords(want)
}
