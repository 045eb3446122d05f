package network

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

func TestLargeRequestIsNotPassedBySmallOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newMemoryPool(mempool.Fixed(100))
		done := make(chan struct{})
		var small sync.WaitGroup
		for i := range 4 {
			small.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond) // so that some of the memory is always held
				for {
					select {
					case <-done:
						return
					default:
					}
					p.acquire(30)
					time.Sleep(3 * time.Millisecond)
					p.Release(30)
				}
			})
		}
		time.Sleep(20 * time.Millisecond)
		began := time.Now()
		p.acquire(90)
		if waited := time.Since(began); waited > 10*time.Millisecond {
			t.Errorf("a request of 90 of 100 has waited for %v", waited)
		}
		p.Release(90)
		close(done)
		small.Wait()
	})
}
