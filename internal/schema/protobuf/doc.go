// Package protobuf reads Protocol Buffers schemas and compares them, as a schema registry needs it.
// [Schema.Decode] and [Schema.Encode] turn messages into JSON and back.
//
// A schema is the text of a .proto file, or a FileDescriptorProto in base64, as Python's clients send it.
// [Schema.Reads] reports why data of another schema cannot be read, by the rules of Confluent's registry. Schemas come
// from clients, so their size, their depth and the length of their names are limited before they are linked. A Schema is
// immutable, and any number of goroutines may use it.
package protobuf
