// Package schema describes the wire layout of every Kafka message. There is one [API] for each API key, with one tree of [Field]
// values for the request and one for the response. Each field records the versions in which it exists, may be null, or is tagged.
// The trees come from Apache Kafka's own message definitions: 3.9 for the versions that 4.x dropped, and 4.3 for the rest. The
// program in schema/gen writes them to tables_gen.go, and its documentation says how to run it.
//
// The broker decodes most requests with franz-go's package kmsg, whose decoders trust the counts in their input. They loop as
// often as a tag count says, and allocate as many elements as an array count says, so a small request could cost much time or
// memory. Therefore [Check] first walks the bytes of a request along its tree. If Check accepts the request, decoding takes time
// and memory in proportion to the [Estimate] that Check returns.
//
// Everything here is constant and may be used by any number of goroutines.
package schema
