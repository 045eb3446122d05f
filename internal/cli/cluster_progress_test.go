package cli

import (
	"testing"
	"time"
)

func TestProgressShowsTheTimeLeft(t *testing.T) {
	var p progressEstimator
	began := time.Now()
	p.line(began, 3, 300<<20)
	if got, want := p.line(began.Add(10*time.Second), 2, 200<<20), "2 partitions and 200.0 MiB left, 10.0 MiB a second, about 21s to go"; got != want {
		t.Errorf("%q, not %q", got, want)
	}
	if got, want := p.line(began.Add(20*time.Second), 2, 400<<20), "2 partitions and 400.0 MiB left; copying is not catching up with the producers"; got != want {
		t.Errorf("%q, not %q", got, want)
	}
}
