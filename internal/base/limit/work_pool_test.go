package limit

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

const mib = 1 << 20

func TestWorkStaysWithinItsPool(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(64))
	synctest.Test(t, func(t *testing.T) {
		memory := mempool.Fixed(64 * mib)
		p := NewWorkPool(memory)
		var all sync.WaitGroup
		for i := range 300 {
			all.Go(func() {
				random := rand.New(rand.NewPCG(uint64(i), 0))
				lease := p.Acquire(Work{Principal: string(rune('a' + i%3)), InputBytes: 1 << random.IntN(26), Bytes: random.Int64N(8 * mib)})
				if held := memory.Held(); held > 64*mib {
					t.Errorf("%d bytes are held", held)
				}
				time.Sleep(time.Duration(random.IntN(100)))
				lease.Release()
			})
		}
		all.Wait()
		if memory.Held() != 0 || p.Waiting() != 0 {
			t.Errorf("%d bytes are held at the end, and %d wait", memory.Held(), p.Waiting())
		}
	})
}

// A wait that never ends fails the test as a deadlock.
func TestSmallWorkPassesLargeWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewWorkPool(mempool.Fixed(16 * mib))
		large := Work{InputBytes: 100 * mib, Bytes: 100 * mib}
		first := p.Acquire(large)
		for range 10 {
			go func() { p.Acquire(large).Release() }()
		}
		synctest.Wait()
		for _, w := range []Work{{InputBytes: 1000, Bytes: mib}, {InputBytes: 1000, Bytes: mib}, {InputBytes: mib, Bytes: 4 * mib}} {
			defer p.Acquire(w).Release()
		}
		if p.Waiting() != 10 {
			t.Errorf("%d wait", p.Waiting())
		}
		first.Release()
	})
}

func TestPrincipalsTakeTurnsAtWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewWorkPool(mempool.Fixed(mib))
		first := p.Acquire(Work{Bytes: mib})
		var order []string
		for _, principal := range []string{"bulk", "bulk", "bulk", "alice"} {
			go func() {
				defer p.Acquire(Work{Principal: principal, Bytes: mib}).Release()
				order = append(order, principal)
			}()
			synctest.Wait()
		}
		first.Release()
		synctest.Wait()
		if !slices.Equal(order, []string{"bulk", "alice", "bulk", "bulk"}) {
			t.Error(order)
		}
	})
}

// The results wait for a disk that hangs.
func TestKeptResultsStopOnlyWorkThatKeepsMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewWorkPool(mempool.Fixed(16 * mib))
		p.AddKept(20 * mib)
		go func() { p.Acquire(Work{Bytes: mib, KeepsResult: true}).Release() }()
		synctest.Wait()
		p.Acquire(Work{Bytes: mib}).Release()
		if p.Waiting() != 1 {
			t.Errorf("%d wait", p.Waiting())
		}
		p.AddKept(-20 * mib)
	})
}
