// Package hanging finds hanging transactions (KIP-664): those that are open in a partition although no coordinator will
// write their marker there. Readers of committed records stop at such a transaction for good, and so does compaction.
//
// The broker, which reports them, and the command that ends them both decide with [Find]. It sends only Kafka requests, so
// the coordinators may be brokers of Apache Kafka.
package hanging
