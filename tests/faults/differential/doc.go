// Package differential compares what real applications get during a fault, on Barnabas and on Apache Kafka.
//
// The rule: what Barnabas adds to Kafka may make a client wait. It never gives it a loss, a wrong result or a fatal error that the
// same situation does not give it on Apache Kafka. A situation is a fault in which Barnabas acts otherwise on purpose, and
// docs/reference/differences.md has a row for each. A cell is one application of one client in one situation.
//
// If the fault leaves the leader and coordinator healthy, its applications also have to keep working while the fault lasts.
//
// On ZooKeeper, a situation is a fault of the ensemble or of a session, and Barnabas has to survive all that Apache Kafka 3.9.2 survives.
//
// The tests need root. With -outcomes FOLDER they keep their results, and a later run reuses them.
package differential
