package objectstore

import (
	"errors"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
)

// chunkSize is how much of an object a call of a directory holds in a buffer of its own.
const chunkSize = 1 << 20

var errAbandoned = errors.New("the caller has left")

// lentBuffer is the buffer of a caller, which a call of a directory uses from another goroutine.
//
// If the file system hangs, the caller leaves and reuses its buffer, so no system call may have it. A copy of the whole buffer would
// double the memory of each upload. So the call copies one chunk at a time, and stops when the caller has taken its buffer back.
type lentBuffer struct {
	size int

	mu    sync.Mutex // a leaf; never held over a system call
	bytes []byte     // nil after takeBack
}

func lend(b []byte) *lentBuffer { return &lentBuffer{size: len(b), bytes: b} }

func (l *lentBuffer) takeBack() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes = nil
}

// eachChunk calls use for the consecutive parts of the buffer, with memory of the size of each.
func (l *lentBuffer) eachChunk(use func(pos int, chunk []byte) error) error {
	own := freelist.GetBytes(min(l.size, chunkSize))
	defer freelist.PutBytes(own)
	for pos := 0; pos < l.size; pos += chunkSize {
		if err := use(pos, own[:min(l.size-pos, chunkSize)]); err != nil {
			return err
		}
	}
	return nil
}

// access calls use with the caller's buffer, unless the caller has left. use must not wait.
func (l *lentBuffer) access(use func(b []byte)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bytes == nil {
		return errAbandoned
	}
	use(l.bytes)
	return nil
}
