// Package protobuf reads Protocol Buffers schemas and compares them, as a schema registry needs it.
// [Schema.Decode] and [Schema.Encode] turn messages into JSON and back.
//
// A schema is the text of a .proto file, or a FileDescriptorProto in base64, as Python's clients send it. Both are read into
// one model (file.go), whose names are then resolved (link.go). The model is printed as text, written as a descriptor, or
// compared: [Schema.Reads] reports why data of another schema cannot be read, by the rules of Confluent's registry.
//
// The package has its own parser for two reasons. Confluent's tools write schemas that a compiler rejects. And schemas come
// from clients, so each part is counted against a budget of memory before it is allocated. The Protobuf library sees a
// schema only to convert data, and only the data that is not plain (layout.go).
//
// A Schema is immutable, and any number of goroutines may use it.
package protobuf
