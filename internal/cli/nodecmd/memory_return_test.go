package nodecmd

import (
	"runtime"
	"testing"
)

func TestMemoryIsReturnedAfterALoad(t *testing.T) {
	var r memoryReturner
	for _, step := range []struct {
		about                   string
		collections, live, held uint64
		want                    bool
	}{
		{"under load", 5, 10 << 20, 90 << 20, false},
		{"still under load", 9, 10 << 20, 90 << 20, false},
		{"calm", 9, 10 << 20, 90 << 20, true},
		{"calm, and all of it live", 9, 80 << 20, 90 << 20, false},
		{"calm, and a small heap", 9, 1 << 20, 9 << 20, false},
	} {
		if got := r.isDue(step.collections, step.live, step.held); got != step.want {
			t.Errorf("%s: %v", step.about, got)
		}
	}
	r.rest = 1
	if r.isDue(9, 10<<20, 90<<20) {
		t.Error("collects again at once")
	}
	if !r.isDue(9, 10<<20, 90<<20) {
		t.Error("does not collect again")
	}
}

func TestReturnedMemoryIsNoLongerHeld(t *testing.T) {
	load := make([]byte, 256<<20)
	load[len(load)/2] = 1
	runtime.GC()
	runtime.KeepAlive(load)
	load = nil
	runtime.GC()
	var r memoryReturner
	_, _, before := heapState()
	r.check()
	r.check() // the first one sees collections
	if _, _, after := heapState(); after+(200<<20) > before {
		t.Errorf("the heap held %d MB and holds %d MB", before>>20, after>>20)
	}
}
