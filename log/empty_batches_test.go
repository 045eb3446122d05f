package log

import (
	"sync/atomic"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

func TestSeparateEmptyBatches(t *testing.T) {
	// A mirror appends these batches with one offset each: R has a record, and e is empty.
	const stored = "ReReeeRee"
	want := []struct {
		next    int64
		isEmpty bool
	}{{4, false}, {2, true}, {4, false}, {6, true}, {6, true}, {6, true}, {8, false}, {9, true}, {9, true}}
	for name, cfg := range map[string]*Config{"plain": DefaultConfig(), "encrypted": encryptedConfig()} {
		t.Run(name, func(t *testing.T) {
			l := testLog(t, testManager(t, t.TempDir(), nil), cfg)
			if err := l.BecomeFollower(1); err != nil {
				t.Fatal(err)
			}
			for offset, kind := range stored {
				batch := testBatch(t, 1, 10, 1)
				if kind == 'e' {
					batch = LossBatch(0)
				}
				protocol.SetBatchOffset(batch, int64(offset), 0)
				if err := l.AppendMirrored(batch, 1); err != nil {
					t.Fatal(err)
				}
			}
			check := func(read func(offset int64) (FetchData, error)) {
				t.Helper()
				for offset, w := range want {
					data, err := read(int64(offset))
					if err != nil {
						t.Fatal(err)
					}
					isEmpty := l.SeparateEmptyBatches(&data)
					batches, err := data.Region.AppendOpened(nil)
					data.Region.Release()
					if err != nil || isEmpty != w.isEmpty || data.NextOffset != w.next || isEmpty != (len(batches) == protocol.BatchOverhead) {
						t.Errorf("at %d: %d bytes up to %d, empty %t, error %v; want %+v", offset, len(batches), data.NextOffset, isEmpty, err, w)
					}
				}
			}
			check(func(offset int64) (FetchData, error) { return l.ReadLocal(offset, 1<<20, UpToLogEnd, true) })
			check(func(offset int64) (FetchData, error) {
				private[atomic.Int64](filesOf(l), "emptyBatchesEnd").Store(0) // as after a restart
				return l.ReadVerified(offset, 1<<20, UpToLogEnd)
			})
		})
	}
}
