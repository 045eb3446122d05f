package protocol

import (
	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// CodecUser says for which principal batches are decompressed or compressed, and which pool bounds the memory for that. A few
// kilobytes can decompress to 100 MiB, so each request must have one. The zero value has no bound. It is for tools, and for tasks
// whose number is fixed.
type CodecUser struct {
	Pool      *limit.WorkPool
	Principal string       // its name; empty for the node itself
	Waiter    limit.Waiter // may be nil
}

// codecCost is the memory for the work on one batch, without that of its decompressor.
type codecCost struct {
	bytes       int
	keepsResult bool // see limit.Work
}

// measureRecords returns the sizes of the records of the batch at the start of b.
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

// runBounded calls work, which walks one batch with buf, when the user's pool has the memory for it. cost returns that memory for
// records of a size, and work gets the same size. work must wait for nothing.
//
// The true size of the records is known only afterwards. If work asked for more memory on its way, several could each hold a part
// of the pool and wait for the rest. So the walk is limited to the size that is likely. If the records exceed it, runBounded gives
// all memory back, waits for more, and calls work again. The last attempt has the limit of buf, so no estimate rejects a batch.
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

// runLeased gives the window back with the lease. Otherwise each request that waits for the pool could hold the window of an
// earlier one.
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

// windowCost returns how large the window can get for records of a size. A message set is in it as a whole.
func windowCost(h *RecordBatch, skim bool, size int) int {
	if h.Codec() == CodecNone {
		return 0
	}
	if skim && h.Magic >= 2 {
		return firstWindowSize
	}
	return size + firstWindowSize
}

// WalkRecords is like the function [WalkRecords], within the user's pool. fn must wait for nothing. maxRecordBytes limits each record
// of a compressed batch, and 0 is no limit. A larger record gives ErrDecompressedRecord, in magic 2 before it is decompressed.
func (u CodecUser) WalkRecords(b []byte, h *RecordBatch, maxRecordBytes int, fn func(*Record) error) error {
	return u.walk(b, h, maxRecordBytes, false, fn)
}

// SkimRecords is [CodecUser.WalkRecords] for a caller that needs only offsets and timestamps. Large records cost it no memory.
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
	visited := 0 // a further attempt begins at the first record again, and fn must not get a record twice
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

// Keep waits until the caller may hold a batch that no other pool counts, and counts it until release is called. The caller may wait
// for a disk and walk the batch in that time.
func (u CodecUser) Keep(size int) (release func()) {
	if size <= maxUncountedBytes {
		return func() {}
	}
	lease := u.Pool.Acquire(limit.Work{Principal: u.Principal, Bytes: int64(size), KeepsResult: true, Waiter: u.Waiter})
	defer lease.Release()
	u.Pool.AddKept(int64(size))
	return func() { u.Pool.AddKept(-int64(size)) }
}

// maxUncountedBytes is the size up to which a batch is not counted outside its work. A connection has a buffer of this size too.
const maxUncountedBytes = 64 << 10
