// Package hanging finds hanging transactions (KIP-664). A transaction hangs if it is open in a partition, but no coordinator will ever
// write its commit or abort marker there. Consumers with read_committed then stop at that transaction forever, and so does compaction.
//
// The broker reports such transactions, and a command aborts them. Both use [Find]. It sends only standard Kafka requests, so the
// coordinators may be brokers of Apache Kafka.
package hanging
