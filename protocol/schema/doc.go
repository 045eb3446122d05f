// Package schema knows the wire layout of every Kafka message: there is one [API] for each API key, with one tree of [Field]
// values for the request and one for the response. Each field records the versions in which it exists, may be null, or is
// tagged. The tree comes from Apache's own message definitions (3.9 for the versions that 4.x dropped, 4.3 for the rest);
// tables_gen.go is written by the program in schema/gen, whose doc says how to run it.
//
// [Check] walks the bytes of a request by that tree before any decoder sees them. This is necessary because kmsg's
// decoders trust counts: they loop as often as a tag count says, and allocate as many elements as an array count says.
// Requests that Check accepts are decoded in time and memory proportional to the [Estimate] that it returns.
//
// Everything here is constant and may be used by any number of goroutines.
package schema
