package log

import (
	"math"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

func TestOpenSegmentLimit(t *testing.T) {
	for _, c := range []struct {
		descriptors  uint64
		containerMiB int64
		want         int
	}{
		{descriptors: 100_000, containerMiB: 1024, want: 8192},
		{descriptors: math.MaxUint64, containerMiB: 1 << 20, want: 8192},
		{descriptors: 100_000, containerMiB: 256, want: 2106},
		{descriptors: 1024, containerMiB: 256, want: 512},
		{descriptors: 1, containerMiB: 256, want: 1},
	} {
		if got := segment.OpenLimit(c.descriptors, c.containerMiB<<20/10*9); got != c.want {
			t.Errorf("%d descriptors and %d MiB allow %d segments, want %d", c.descriptors, c.containerMiB, got, c.want)
		}
	}
}

func TestSmallNodeKeepsFewSegmentsOpen(t *testing.T) {
	m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.Memory = mempool.New(28 << 20) })
	if got := m.MaxOpenSegments(); got > 256 {
		t.Errorf("a node of 28 MiB keeps %d segments open", got)
	}
}
