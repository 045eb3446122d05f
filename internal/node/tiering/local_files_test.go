package tiering

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// downloadCounter counts the reads of at least half a block.
type downloadCounter struct {
	*objectMap
	count atomic.Int64
}

func (s *downloadCounter) Read(ctx context.Context, key string, pos int64, dst []byte) error {
	if strings.HasPrefix(key, dataPrefix) && len(dst) >= blockSize/2 {
		s.count.Add(1)
	}
	return s.objectMap.Read(ctx, key, pos, dst)
}

// wantDownloads runs five passes of a task.
func (p *tieredPartition) wantDownloads(pass step, want int64) {
	p.t.Helper()
	store := &downloadCounter{objectMap: p.objects}
	p.opts.Store = store
	for range 5 {
		p.now = p.now.Add(time.Minute)
		pass(p.t.Context())
	}
	if got := store.count.Load(); got != want {
		p.t.Errorf("%d downloads, want %d", got, want)
	}
}

func TestWaitingSegmentIsDownloadedOnceAndHoldsUpNoUpload(t *testing.T) {
	withThreeBlocks(t, func(p *tieredPartition, _ [][]byte, _ func()) {
		p.produce(1, 10)
		p.must(p.passMinutes(5))
		delete(p.objects.all, p.segmentKey(1))
		p.config.LocalRetentionSize = 0
		p.wantDownloads(p.UploadOnce, 0)
		p.wantDownloads(p.TrimLeadersOnce, 1)
		if start := p.log.LocalStartOffset(); start != 0 {
			p.t.Errorf("the log starts at %d", start)
		}
	})
}

func TestOnlyRecordsThatCanGoAreDownloaded(t *testing.T) {
	withThreeBlocks(t, func(p *tieredPartition, _ [][]byte, _ func()) {
		for start := range int64(2) {
			p.follow(start + 1)
			p.wantDownloads(p.FreeDiskOnce, 1)
		}
		_, err := p.restorer().TakeOver(t.Context())
		p.must(err)
		p.follow(3)
		p.wantDownloads(p.FreeDiskOnce, 0)
	})
}

func TestDirectoryStaysIfAnObjectIsLostAfterItsDownload(t *testing.T) {
	p := uploadedSegments(t, 4)
	p.follow(0)
	p.must(p.log.TruncateFullyAndStartAt(5, p.log.LeaderEpoch()))
	p.opts.Store = checkingStore{p.objects, p.segmentKey(2), 0}
	p.passMinute()
	if mark := p.asideMarks[p.opts.Logs.Asides()[0]]; mark.offset != 2 {
		t.Fatalf("the download has reached offset %d", mark.offset)
	}
	p.opts.Store = p.objects
	delete(p.objects.all, p.segmentKey(0))
	p.passMinute()
	if len(p.opts.Logs.SavedTails()) != 1 {
		t.Error("the records are not saved")
	}
}
