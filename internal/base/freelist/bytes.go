package freelist

import "math/bits"

// The buffers that are kept have from 64 KiB to 8 MiB.
const minShift, maxShift = 16, 23

// buffers has a list for each power of two. With a single list, small work would take the large buffers, and large work would
// allocate further ones.
var buffers [maxShift - minShift + 1]List[[]byte]

// Capacity returns the capacity of a new buffer of [GetBytes].
func Capacity(size int) int {
	if size > 1<<maxShift {
		return size
	}
	return 1 << max(bits.Len(uint(max(size, 1)-1)), minShift)
}

// GetBytes returns an empty buffer with room for size bytes. That room can have the data of an earlier user.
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
