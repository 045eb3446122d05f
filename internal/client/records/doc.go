// Package records provides the code that the tools share to read and write records with a Kafka client.
//
// [Read] reads ranges of partitions to their ends, and returns an error unless it is certain that it has read them completely. [JSON] is a
// record as one line of text. The package prints nothing and keeps no state.
package records
