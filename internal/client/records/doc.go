// Package records holds what the tools share when they read and write records with a Kafka client.
//
// [Read] reads ranges of partitions to their ends, and fails if it cannot prove that it has reached them. [JSON] is a record
// as one line of text. The package prints nothing and keeps no state.
package records
