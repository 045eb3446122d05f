package tiering

import (
	"context"
	"fmt"

	"golang.org/x/sync/semaphore"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

// objectMemory bounds the memory for objects on their way to or from the store. Callers are served in the order of their arrival.
// One can always go on, however little memory there is.
//
// An upload above smallSegmentSize takes about 20 MiB, so a container of 256 MiB runs two at a time, and one of 1 GiB ten. A merge takes
// up to 32 MiB more, and verification up to 8 MiB for each thread.
type objectMemory struct {
	account  *mempool.Account
	maxBytes int64
	free     *semaphore.Weighted // has maxBytes
}

// newObjectMemory returns a bound of at most maxBytes.
func newObjectMemory(account *mempool.Account, maxBytes int64) objectMemory {
	maxBytes = min(maxBytes, account.Max())
	return objectMemory{account: account, maxBytes: maxBytes, free: semaphore.NewWeighted(maxBytes)}
}

// acquire waits for memory. The caller must hold none of it.
func (o objectMemory) acquire(ctx context.Context, bytes int64) (release func(), err error) {
	// The pool shrinks while other pools are full, and a semaphore cannot. So the bytes weigh more in that time.
	scale := float64(o.maxBytes) / float64(max(1, min(o.account.Limit(), o.maxBytes)))
	weight := int64(min(float64(bytes)*scale, float64(o.maxBytes)))
	if err := o.free.Acquire(ctx, weight); err != nil {
		return nil, err
	}
	o.account.Add(bytes)
	return func() {
		o.account.Add(-bytes)
		o.free.Release(weight)
	}, nil
}

// smallSegmentSize is the size up to which the upload of a remote segment needs only small buffers. Most partitions upload that
// little at a time. If each reserved the memory of a full object, a small broker would need many round trips for its partitions.
const smallSegmentSize = blockSize / 2

// fullBufferSize is enough for a full object with its frames and its index.
const fullBufferSize = maxObjectSize + 64<<10

// writerBytes returns the memory of a [segmentWriter] for batches of a size in all, of which the largest read has readSize. Beside
// the object, the writer holds a read, a block, and that block compressed and restored.
func writerBytes(size, readSize int64) int64 {
	if size <= smallSegmentSize {
		return 5 * smallSegmentSize
	}
	// Batches that are larger than a block are rare. Their size is rounded up, so that an upload does not begin again for each.
	largest := int64(blockSize)
	for largest < readSize {
		largest *= 2
	}
	return maxObjectSize + 4*largest
}

// needsMemoryError ends an attempt to write a remote segment, which turns out to need more memory than it has reserved.
type needsMemoryError struct{ bytes int64 }

func (e *needsMemoryError) Error() string {
	return fmt.Sprintf("the upload needs %d bytes of memory", e.bytes)
}
