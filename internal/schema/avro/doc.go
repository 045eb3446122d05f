// Package avro parses Avro schemas and compares them, as a schema registry needs it.
// [Schema.Decode] and [Schema.Encode] turn data into JSON and back.
//
// A [Schema] has one canonical text, whatever white space and order of keys it was written with. [Schema.Reads] reports
// why data of another schema cannot be read, by the rules of Avro's schema resolution. Schemas come from clients, so
// their size, their depth and the work to compare them are limited. A Schema is immutable, and any number of goroutines
// may use it.
package avro
