package freelist

import "math/bits"

// Buffers are kept for reuse if their capacity is between 1<<minShift (64 KiB) and 1<<maxShift (8 MiB).
const minShift, maxShift = 16, 23

// buffers has one list for each capacity that is a power of two. With a single list, callers that need little would take the
// large buffers, and callers that need much would have to allocate more of them.
var buffers [maxShift - minShift + 1]List[[]byte]

// Capacity returns the capacity of the buffer that [GetBytes] allocates for size bytes.
func Capacity(size int) int {
	if size > 1<<maxShift {
		return size
	}
	return 1 << max(bits.Len(uint(max(size, 1)-1)), minShift)
}

// GetBytes returns an empty buffer with a capacity of at least size bytes. The buffer is not cleared, so it may contain the data
// of an earlier user.
func GetBytes(size int) []byte {
	size = Capacity(size)
	if size <= 1<<maxShift {
		if b := listOf(size).Get(); b != nil {
			return b
		}
	}
	return make([]byte, 0, size)
}

// PutBytes keeps a buffer for [GetBytes], unless it is very small or very large. The caller must not use it afterwards.
func PutBytes(b []byte) {
	if cap(b) >= 1<<minShift && cap(b) <= 1<<maxShift {
		listOf(cap(b)).Put(b[:0])
	}
}

func listOf(capacity int) *List[[]byte] { return &buffers[bits.Len(uint(capacity))-1-minShift] }
