package protocol

import (
	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// CodecUser limits the memory for decompressing and compressing batches. It names the pool that provides the memory, and the principal
// for which the work is done. A few kilobytes can decompress to 100 MiB, so all work for a request must use a CodecUser with a pool. The
// zero value has no limit. It is for tools, and for background tasks of which only a fixed number run.
type CodecUser struct {
	Pool      *limit.WorkPool
	Principal string       // the principal's name; empty if the node works for itself
	Waiter    limit.Waiter // may be nil
}

// codecCost is the memory that the work on one batch needs, not counting the decompressor's own memory.
type codecCost struct {
	bytes       int
	keepsResult bool // see limit.Work
}

// measureRecords estimates the decompressed size of the records in the batch at the start of b.
func measureRecords(b []byte, h *RecordBatch) compress.Sizes {
	b = b[:max(0, min(len(b), h.Size()))]
	if h.Magic >= 2 {
		return compress.Measure(int8(h.Codec()), b[min(len(b), BatchOverhead):])
	}
	wrapper, err := parseMessage(b)
	if err != nil || wrapper.codec() == CodecNone {
		return compress.Measure(compress.None, b)
	}
	return compress.Measure(compressCodec(wrapper.magic, wrapper.codec()), wrapper.value)
}

// runBounded waits until u.Pool has enough memory, and then calls the function `work`, which reads the records of one batch with buf and
// must not wait for anything. Its argument is the size that the decompressed records are assumed to have. cost returns how much memory it
// needs for such a size.
//
// The true size of the records is known only after decompression. But `work` must not ask for more memory while it runs: several such calls
// could each hold a part of the pool, and wait forever for the rest. So the first attempt is limited to an estimated size. If the records
// exceed it, runBounded releases all memory, waits for a larger amount, and calls work again. The last attempt is limited only by
// buf.MaxDecompressedBytes, so a wrong estimate never causes a batch to be rejected.
func (buf *RecordsBuffer) runBounded(u CodecUser, sizes compress.Sizes, cost func(size int) codecCost, work func(size int) error) (err error) {
	most := buf.maxDecompressed()
	defer func() { buf.attemptBytes = 0 }()
	for buf.attemptBytes < most {
		allowed := min(sizes.NextLimit(buf.attemptBytes), most)
		buf.attemptBytes, buf.isCut = allowed, false
		size := min(allowed, sizes.Most)
		c := cost(size)
		err = buf.runLeased(u.Pool, limit.Work{Principal: u.Principal, InputBytes: int64(size), Bytes: int64(sizes.ReaderBytes(size) + c.bytes),
			KeepsResult: c.keepsResult, Waiter: u.Waiter}, size, work)
		if !buf.isCut {
			break
		}
	}
	return err
}

// runLeased calls work while it holds the memory for w. Before it releases that memory, it also frees buf.window, the buffer for
// decompressed records. RecordsBuffers are reused, so otherwise each request that waits for the pool could hold a large window from
// earlier work, which the pool does not count.
func (buf *RecordsBuffer) runLeased(pool *limit.WorkPool, w limit.Work, size int, work func(size int) error) error {
	lease := pool.Acquire(w)
	defer lease.Release()
	defer buf.releaseWindow()
	return work(size)
}

func (buf *RecordsBuffer) releaseWindow() {
	freelist.PutBytes(buf.window)
	buf.window = nil
}

// windowCost returns how large RecordsBuffer.window can grow for records that decompress to size bytes. If skim is set, the caller needs no
// keys or values, so large records are skipped and the window does not grow. A legacy message set (magic 0 or 1) is always decompressed
// into the window as a whole.
func windowCost(h *RecordBatch, skim bool, size int) int {
	if h.Codec() == CodecNone {
		return 0
	}
	if skim && h.Magic >= 2 {
		return firstWindowSize
	}
	return size + firstWindowSize
}

// WalkRecords is like the function [WalkRecords], but first waits for memory from u.Pool if the batch is compressed. fn must not wait for
// anything, because it runs while that memory is held.
//
// maxRecordBytes limits the size of each record in a compressed batch, and 0 means no limit. For a larger record, the error is
// ErrDecompressedRecord. With magic 2, that is detected before the record is decompressed.
func (u CodecUser) WalkRecords(b []byte, h *RecordBatch, maxRecordBytes int, fn func(*Record) error) error {
	return u.walk(b, h, maxRecordBytes, false, fn)
}

// SkimRecords is like [CodecUser.WalkRecords], for a caller that needs only offsets and timestamps. With magic 2, its memory does not
// grow with the size of the records.
func (u CodecUser) SkimRecords(b []byte, h *RecordBatch, fn func(*Record) error) error {
	return u.walk(b, h, 0, true, fn)
}

func (u CodecUser) walk(b []byte, h *RecordBatch, maxRecordBytes int, skim bool, fn func(*Record) error) error {
	buf := recordsBuffers.Get().(*RecordsBuffer)
	defer recordsBuffers.Put(buf)
	buf.maxRecordBytes = maxRecordBytes
	if h.Codec() == CodecNone || h.Codec() == CodecSealed {
		return buf.walk(b, h, skim, fn)
	}
	// If runBounded makes another attempt, the walk begins at the first record again. Skip the records that fn has already seen.
	visited := 0
	cost := func(size int) codecCost { return codecCost{bytes: windowCost(h, skim, size)} }
	return buf.runBounded(u, measureRecords(b, h), cost, func(int) error {
		index := 0
		return buf.walk(b, h, skim, func(r *Record) error {
			index++
			if index <= visited {
				return nil
			}
			visited = index
			return fn(r)
		})
	})
}

// Keep reserves size bytes in u.Pool, and waits until the pool has room for them. It is for a batch that the caller is about to hold in
// memory, if no other pool counts that batch. The bytes stay reserved until the caller calls release. During that time the caller may wait
// for a disk, and may call [CodecUser.WalkRecords]. It must not call Keep again; see [limit.WorkPool.AddKept].
func (u CodecUser) Keep(size int) (release func()) {
	if size <= maxUncountedBytes {
		return func() {}
	}
	lease := u.Pool.Acquire(limit.Work{Principal: u.Principal, Bytes: int64(size), KeepsResult: true, Waiter: u.Waiter})
	defer lease.Release()
	u.Pool.AddKept(int64(size))
	return func() { u.Pool.AddKept(-int64(size)) }
}

// maxUncountedBytes is the size up to which a batch may be held without a reservation in the pool. That is acceptable because a
// connection has a buffer of this size anyway.
const maxUncountedBytes = 64 << 10
