// Package mirror copies topics of another Kafka cluster, the source, with their offsets, batches and topic ids.
//
// A [Service] runs a link for each mirror of the metadata. On every broker, the link fetches the partitions that the broker leads, and
// copies the offsets of the groups that it coordinates. On one broker it also creates topics, and copies settings and ACLs. The
// copier decides what becomes of each answer of the source. It has no clock, goroutine or connection, and a simulation steps it.
//
// Package control has the operator's side. docs/decisions/0009-mirror.md has the design.
package mirror
