package protocol

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// codecWork returns each kind of work on a batch, by its name.
func codecWork(t *testing.T, user CodecUser, batch []byte, records int) map[string]func() error {
	h, err := ParseBatch(batch)
	if err != nil {
		t.Fatal(err)
	}
	validate := func(target Codec) func() error {
		return func() error {
			var v Validator
			defer v.Release()
			s := clientSettings()
			s.TargetCodec, s.MaxMessageBytes, s.Codecs = target, 0, user
			if h.Magic < 2 {
				s.RequestVersion = 2
			}
			r, err := v.validated(bytes.Clone(batch), s)
			if err != nil {
				return err
			}
			stored, err := ReadRecords(r.Batches)
			if len(stored) != records || r.RecordCount != int64(records) {
				t.Errorf("%d records are stored and %d are counted, of %d", len(stored), r.RecordCount, records)
			}
			return err
		}
	}
	work := map[string]func() error{"check": validate(CodecProducer), "recompress": validate(CodecSnappy), "decompress": validate(CodecNone),
		"walk": func() error {
			count := 0
			err := user.WalkRecords(batch, &h, 0, func(*Record) error { count++; return nil })
			if count != records {
				t.Errorf("the walk has visited %d of %d records", count, records)
			}
			return err
		},
		"skim": func() error { return user.SkimRecords(batch, &h, func(*Record) error { return nil }) },
	}
	if h.Magic == 2 && h.Codec() != CodecZstd {
		work["convert for an old consumer"] = func() error {
			old, err := user.DownConvert(nil, batch, 1, 0)
			if converted, _ := ReadRecords(old); len(converted) != records {
				t.Errorf("%d of %d records are converted", len(converted), records)
			}
			return err
		}
	}
	return work
}

// A batch of some kilobytes may hold 100 MiB of records, so all work on it waits for the pool, however many clients send or fetch it.
func TestCodecWorkWaitsForItsPool(t *testing.T) {
	memory := mempool.Fixed(4 << 20)
	user := CodecUser{Pool: limit.NewWorkPool(memory)}
	record := Record{Timestamp: captureTime, Value: make([]byte, 2200<<10)}
	batch, err := AppendBatch(nil, BatchOptions{Codec: CodecGzip}, record, record)
	if err != nil {
		t.Fatal(err)
	}
	set, err := DownConvert(nil, batch, 1, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, large := range [][]byte{batch, set} {
		for name, work := range codecWork(t, user, large, 2) {
			full := user.Pool.Acquire(limit.Work{InputBytes: 100 << 20, Bytes: 100 << 20})
			done := make(chan error, 1)
			go func() { done <- work() }()
			for user.Pool.Waiting() == 0 && len(done) == 0 {
				runtime.Gosched()
			}
			for name, work := range codecWork(t, user, testBatch(t, CodecGzip, 2, 10), 2) {
				if err := work(); err != nil {
					t.Errorf("%s, a small batch: %v", name, err)
				}
			}
			if len(done) > 0 {
				t.Errorf("%s: it has not waited", name)
			}
			full.Release()
			if err := <-done; err != nil || memory.Held() != 0 {
				t.Errorf("%s: %v, and %d bytes are still counted", name, err, memory.Held())
			}
		}
	}
}

// These batches are valid, and larger than their framing suggests.
func TestUnderestimatedBatchIsAccepted(t *testing.T) {
	const count = 36
	plain := testBatch(t, CodecNone, 1, 1)
	var builder BatchBuilder
	builder.Reset(plain[:0], BatchOptions{})
	for range count {
		if err := builder.Append(captureTime, nil, make([]byte, 256<<10)); err != nil {
			t.Fatal(err)
		}
	}
	plain, err := builder.Finish()
	if err != nil {
		t.Fatal(err)
	}
	records := plain[BatchOverhead:]
	var largeBlocks, stream bytes.Buffer
	l := lz4.NewWriter(&largeBlocks) // its blocks have 4 MiB
	l.Write(records)
	l.Close()
	z, _ := zstd.NewWriter(&stream, zstd.WithWindowSize(16<<20), zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	z.Write(records)
	z.Close()
	members := compressTo(t, compressTo(t, nil, CodecGzip, string(records[:len(records)-5])), CodecGzip, string(records[len(records)-5:]))

	memory := mempool.Fixed(1 << 20)
	user := CodecUser{Pool: limit.NewWorkPool(memory)}
	for codec, compressed := range map[Codec][]byte{CodecGzip: members, CodecLZ4: largeBlocks.Bytes(), CodecZstd: stream.Bytes()} {
		batch := append(bytes.Clone(plain[:BatchOverhead]), compressed...)
		batch[batchAttrPos+1] = byte(codec)
		batch = resealed(batch)
		h, _ := ParseBatch(batch)
		if sizes := measureRecords(batch, &h); sizes.Likely >= len(records) {
			t.Errorf("%s: the estimate %+v needs no further attempt", codecName(codec), sizes)
		}
		for name, work := range codecWork(t, user, batch, count) {
			if err := work(); err != nil || memory.Held() != 0 {
				t.Errorf("%s, %s: %v, and %d bytes are still counted", codecName(codec), name, err, memory.Held())
			}
		}
	}
}

func TestRewrittenBatchCountsUntilItsRelease(t *testing.T) {
	memory := mempool.Fixed(4 << 20)
	s := clientSettings()
	s.TargetCodec, s.Codecs = CodecNone, CodecUser{Pool: limit.NewWorkPool(memory)}
	var v Validator
	r, err := v.validated(testBatch(t, CodecGzip, 100, 2000), s)
	if err != nil || memory.Held() < int64(len(r.Batches)) {
		t.Errorf("%d of %d bytes are counted, %v", memory.Held(), len(r.Batches), err)
	}
	v.Release()
	if memory.Held() != 0 {
		t.Errorf("%d bytes are still counted", memory.Held())
	}
}

// The framing of these valid batches allows for a content of many megabytes. The buffers must follow the real content.
func TestOverestimatedBatchAllocatesLittle(t *testing.T) {
	const count = 600
	random := rand.New(rand.NewPCG(1, 2))
	var builder BatchBuilder
	builder.Reset(nil, BatchOptions{})
	for range count {
		if err := builder.Append(captureTime, nil, fmt.Appendf(make([]byte, 900), "%x%x%x", random.Uint64(), random.Uint64(), random.Uint64())); err != nil {
			t.Fatal(err)
		}
	}
	plain, err := builder.Finish()
	if err != nil {
		t.Fatal(err)
	}
	records := plain[BatchOverhead:]
	var flushed bytes.Buffer
	l := lz4.NewWriter(&flushed)
	for piece := range slices.Chunk(records, 4096) {
		l.Write(piece)
		l.Flush()
	}
	l.Close()
	members := compressTo(t, compressTo(t, nil, CodecGzip, string(records[:len(records)-5])), CodecGzip, string(records[len(records)-5:]))
	for codec, compressed := range map[Codec][]byte{CodecGzip: members, CodecLZ4: flushed.Bytes()} {
		batch := append(bytes.Clone(plain[:BatchOverhead]), compressed...)
		batch[batchAttrPos+1] = byte(codec)
		for name, work := range codecWork(t, CodecUser{}, resealed(batch), count) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			err := work()
			runtime.ReadMemStats(&after)
			if allocated := after.TotalAlloc - before.TotalAlloc; err != nil || allocated > 12<<20 {
				t.Errorf("%s, %s: %d MiB for %d KiB of records, %v", codecName(codec), name, allocated>>20, len(records)>>10, err)
			}
		}
	}
}
