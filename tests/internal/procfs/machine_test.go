package procfs

import (
	"errors"
	"testing"
	"time"
)

func TestIdleShareCountsAllCoresAndDiskWaits(t *testing.T) {
	const rest = " 0 9 4 0 0\ncpu0 1\ncpu1 1\nintr 5\n"
	first, firstErr := parseMachine("cpu  10 0 10 1000 50"+rest, time.Unix(100, 0))
	last, lastErr := parseMachine("cpu  210 0 110 1080 70"+rest, time.Unix(102, 0))
	if err := errors.Join(firstErr, lastErr); err != nil {
		t.Fatal(err)
	}
	if got := last.IdleShareSince(first); got != 0.25 {
		t.Errorf("the idle share is %v, want 0.25", got)
	}
}
