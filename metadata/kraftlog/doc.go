// Package kraftlog decodes the records of Apache Kafka's metadata log, whether they come from a node's directory (package
// kraftimport) or from a controller (package kraftstore).
//
// A [Reader] decodes records in log order. Where package metadata has an equivalent record type, that type is used. The
// input is not trusted: lengths are checked against the available data before memory is allocated. An unknown record is an
// error and is never skipped, because the state of the cluster would be wrong without it.
package kraftlog
