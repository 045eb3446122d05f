// Package compress implements the four compression codecs of Kafka's record formats: gzip, snappy, lz4 and zstd. It follows the
// formats that Kafka's Java clients write:
//
//   - snappy is raw, or in the framing of the Java library xerial.
//   - lz4 frames have independent blocks. In magic 0 messages, their header checksum is computed wrongly (see [LZ4Legacy]).
//   - zstd frames do not declare their content size.
//
// There are two APIs. [AppendDecompress] and [AppendCompress] work on whole byte slices. A [Reader] decompresses a batch piece by
// piece, so that the caller need not keep the whole output in memory. Both ways to decompress take a limit on the output and fail
// with [ErrTooLarge] beyond it, so that a small batch cannot cause a large allocation or a long computation.
//
// [Measure] estimates in advance how much memory a decompression takes, so that the caller can reserve it. The package itself
// never waits for memory.
//
// Any number of goroutines may use this package at once, but a Reader belongs to one goroutine at a time. The only package state
// is lists of idle encoders and decoders, which never expose one caller's data to a later caller.
package compress
