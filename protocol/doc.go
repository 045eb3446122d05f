// Package protocol converts between the bytes of Kafka's wire protocol and Go structs. It covers frames and headers, error codes,
// record batches and their validation. Most message bodies are handled by franz-go's package kmsg. Produce and Fetch have their
// own decoders and encoders here, which do not copy records. The package does no I/O. Its functions may be called from any
// goroutine, but a value with state, such as a [Reader] or a [Validator], belongs to one goroutine at a time.
//
// Kafka calls the version of the record format its magic. Magic 2 is today's record batch. Magic 0 and 1 are the legacy message
// sets. A flexible version of a message is one with variable-length (compact) lengths and tagged fields (KIP-482).
//
// All input is untrusted. Every parser checks lengths and counts against the available bytes before it allocates, and rejects bad
// input with an error, never with a panic.
//
// This package depends only on the standard library, kmsg, kerr, internal/base and its own sub-packages. The compression codecs
// are in protocol/compress, and a [CodecUser] limits their memory. The request schemas, and the check that runs before kmsg's
// decoders, are in protocol/schema.
package protocol
