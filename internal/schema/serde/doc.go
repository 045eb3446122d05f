// Package serde turns keys and values that have a schema into JSON and back: Avro, JSON Schema and Protobuf, as Confluent's serializers
// write them. Such data is a byte 0, the id of the schema in four bytes, and the rest in the schema's format. Alternatively, a header of
// the record names the schema; see [Part].
//
// A [Codec] converts the data of one schema. [Schemas] gets schemas from a registry and keeps their codecs. Neither is for
// concurrent use. Records and schemas come from clients, so the size of the result and the work for each record are bounded;
// see [MaxBytes] and [ErrTooLarge].
package serde
