package tiering

import (
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/log"
)

// However many threads upload, as many objects are in memory as fit the pool. Small objects take little of it.
func TestUploadsFitTheirMemory(t *testing.T) {
	for _, tt := range []struct{ batches, want int }{{batches: 1, want: 10}, {batches: 8, want: 2}} {
		synctest.Test(t, func(t *testing.T) {
			p := newTieredPartition(t, false)
			p.opts.Compresses = nil
			memory := mempool.New(256 << 20 / 10 * 9).Open(mempool.Objects)
			p.uploading = newObjectMemory(memory, math.MaxInt64)
			p.produce(tt.batches, 100_000)
			var mu sync.Mutex
			running, most := 0, 0
			count := func(change int) {
				mu.Lock()
				defer mu.Unlock()
				running += change
				most = max(most, running)
			}
			p.objects.afterPut = func() {
				count(1)
				time.Sleep(time.Second)
				count(-1)
			}
			var threads sync.WaitGroup
			for range 10 {
				u, err := p.newUploader(t.Context(), ordersID)
				p.must(err)
				threads.Go(func() {
					o, err := u.uploadFromLog(t.Context(), p.log, logRange{to: int64(tt.batches), upTo: log.UpToLastStable})
					if err != nil || o.EndOffset != int64(tt.batches) {
						t.Errorf("%+v, %v", o, err)
					}
				})
			}
			threads.Wait()
			if most != tt.want || memory.Held() != 0 {
				t.Errorf("%d batches: %d uploads at a time, want %d; %d bytes are still counted", tt.batches, most, tt.want, memory.Held())
			}
		})
	}
}
