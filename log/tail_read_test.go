package log

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
)

func TestReadAtTheTailFindsItsBatchesWithoutTheFile(t *testing.T) {
	reads := 0
	fsys := crashfs.WithFaults(crashfs.New(crashfs.PerDirectory), func(op crashfs.Op) error {
		if op.Kind == crashfs.Read {
			reads++
		}
		return nil
	})
	l := testLog(t, testManager(t, "", func(o *ManagerOptions) { o.Dirs, o.FS = []string{"/data"}, fsys }), nil)
	r := rand.New(rand.NewPCG(1, 2))
	var batches [][]byte
	ends := []int64{0}
	for i := range 100 {
		batches = append(batches, testBatch(t, 1+r.IntN(3), 1+r.IntN(150), 1))
		mustAppend(t, l, batches[i]) // it writes the offsets into the batch
		ends = append(ends, l.LogEndOffset())
		if i < 10 {
			continue
		}
		to := i + 1 - r.IntN(2)
		from := to - 1 - r.IntN(5)
		producersOf(l).SetHighWatermark(ends[to])
		reads = 0
		data, err := l.ReadLocal(ends[from], 1<<20, UpToHighWatermark, true)
		if size := l.BytesFrom(ends[from], UpToHighWatermark); err != nil || reads > 0 || size != data.Region.Size() || data.NextOffset != ends[to] {
			t.Fatalf("batches %d to %d: %d reads of files, %d bytes of %d, up to %d: %v", from, to, reads, data.Region.Size(), size, data.NextOffset, err)
		}
		if got, _ := data.Region.AppendStored(nil); !bytes.Equal(got, bytes.Join(batches[from:to], nil)) {
			t.Fatalf("batches %d to %d: other bytes were read", from, to)
		}
		if i > 30 && reads > 0 {
			t.Fatalf("batches %d to %d were read from the file", from, to)
		}
		data.Region.Release()
	}
}
