package log

import (
	"sync/atomic"
	"testing"
)

func TestTailCopyIsMadeOnlyBelowTheLimit(t *testing.T) {
	var count atomic.Int32
	count.Store(maxTailCopies - 1)
	hasCopy := func(c *tailCopy) bool {
		c.add(0, []byte("a"))
		c.appendRange(nil, 0, 1) // asks for a copy
		c.add(1, []byte("b"))
		_, found := c.appendRange(nil, 1, 1)
		return found
	}
	last, surplus := &tailCopy{count: &count}, &tailCopy{count: &count}
	if !hasCopy(last) || hasCopy(surplus) || count.Load() != maxTailCopies {
		t.Fatalf("the last copy is rejected or one more is made; the count is %d", count.Load())
	}
	last.free()
	if !hasCopy(surplus) {
		t.Error("the place of a freed copy is not used")
	}
}
