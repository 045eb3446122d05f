package ops

import "testing"

func TestMissingFigureIsNeverZero(t *testing.T) {
	for _, tt := range []struct {
		figures      []int64
		sum, highest string
	}{
		{nil, "-", "-"},
		{[]int64{0, -1}, "-", "-"},
		{[]int64{0, 0}, "0s", "0s"},
		{[]int64{3500, 200}, "1h1m", "58m20s"},
		{[]int64{2, -1, 3}, "at least 5s", "at least 3s"},
	} {
		var sum, highest Total
		for _, n := range tt.figures {
			sum.Add(n)
			highest.Raise(n)
		}
		if sum.Text(FormatLagSeconds) != tt.sum || highest.Text(FormatLagSeconds) != tt.highest {
			t.Errorf("%v: %+v and %+v", tt.figures, sum, highest)
		}
	}
}
