package recovery

import (
	"math"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

func TestBaseOfSplit(t *testing.T) {
	const farOffset = 3 << 30
	for _, tt := range []struct {
		h         segment.Header
		end, want int64
	}{
		{segment.Header{Magic: 2, BaseOffset: farOffset, LastOffset: farOffset + 5}, 3, farOffset},
		{segment.Header{Magic: 2, BaseOffset: farOffset, LastOffset: farOffset + 5}, farOffset - 9, farOffset - 9},
		{segment.Header{Magic: 1, BaseOffset: farOffset, LastOffset: farOffset}, 3, farOffset - math.MaxInt32},
		{segment.Header{Magic: 1, BaseOffset: farOffset, LastOffset: farOffset}, farOffset - 9, farOffset - 9},
	} {
		if got := baseOfSplit(&tt.h, tt.end); got != tt.want {
			t.Errorf("%+v after %d: base offset %d, want %d", tt.h, tt.end, got, tt.want)
		}
	}
}
