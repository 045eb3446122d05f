// Package protocol turns Kafka's bytes into structs and back: the frames and headers around the messages of franz-go's
// package kmsg, error codes, record batches (magic 2) and legacy message sets (magic 0 and 1). It does no I/O. Everything in
// it may be used by any number of goroutines at once.
//
// Bytes that come in here are untrusted: every parser checks lengths and counts against
// the bytes that are there before it allocates, and rejects with an error, never a panic.
//
// This package depends only on the standard library, kmsg, kerr, internal/base and its own sub-packages. The codecs are in
// protocol/compress, and a [CodecUser] bounds their memory. The request schemas, and the check that runs before kmsg's decoders, are
// in protocol/schema.
package protocol
