// Package schemas tests the schema registry and the REST API of the whole program beside other software: serializers in four
// languages, Confluent's check of Avro schemas, and Karapace. What needs such software runs only by flags; see the targets
// schemas, schemas-outside, schemas-karapace and schemas-bench of make.
package schemas
