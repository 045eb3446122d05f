// Package compress implements the four codecs of Kafka's record formats (gzip, snappy, lz4, zstd). It follows the formats
// that Kafka's Java clients write: snappy in xerial framing or raw, lz4 frames of independent blocks with either the correct
// header checksum or the wrong one of magic 0, and zstd frames that do not declare their content size.
//
// There are two APIs. [AppendDecompress] and [AppendCompress] work on whole byte slices; a [Reader] decompresses a batch
// piece by piece, in memory that does not depend on the size of the output. Both ways to decompress take a limit on the
// output and fail with [ErrTooLarge] beyond it, so that a small batch cannot cause a large allocation or a long computation.
//
// [Measure] tells a caller beforehand how much memory that takes. The package itself never waits for memory.
//
// Any number of goroutines may use this package at once, but a Reader belongs to one goroutine at a time. The only package
// state is lists of idle encoders and decoders, which never expose one caller's data to a later caller.
package compress
