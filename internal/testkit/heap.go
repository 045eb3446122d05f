package testkit

import (
	"runtime"
	"testing"
)

// LiveHeap returns the bytes that the process can still reach. A test that calls it must not be parallel.
func LiveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties each sync.Pool
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// CheckCharge fails the test unless what some state counts in its pool is within a factor of 1.5 of its live heap. A charge that
// is too low can end a node, so it may lack only a tenth.
func CheckCharge(t testing.TB, what string, chargedBytes, heapBytes int64) {
	t.Helper()
	report := t.Logf
	ratio := float64(chargedBytes) / float64(heapBytes)
	if ratio < 0.9 || ratio > 1.5 {
		report = t.Errorf
	}
	report("%s: %d bytes are charged for a heap of %d, which is %.2f times as much", what, chargedBytes, heapBytes, ratio)
}
