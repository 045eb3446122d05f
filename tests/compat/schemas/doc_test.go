//go:build peers

// Package schemas tests the schema registry and the REST API of the whole program beside other software: serializers in four
// languages, Confluent's check of Avro schemas, and Karapace. What needs such software has the build tag long.
package schemas
