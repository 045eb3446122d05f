// Package mirror copies topics from another Kafka cluster, the source, so that applications can move to this cluster or fail over to it.
// The copies keep the offsets, batches and topic ids of the source. Package mirrorctl implements the operator's commands, and
// docs/decisions/0009-mirror.md describes the design.
//
// # Who does the work
//
// Each broker has a [Service], which is safe for concurrent use. It runs a [link] for each mirror that the metadata defines. On every
// broker, the link
//
//   - fetches the partitions that the broker leads (assign.go, fetcher.go). A [copier] decides what to do with each response. It has no
//     clock, goroutine or connection, so a simulation can drive it;
//   - copies the committed offsets of the groups that the broker coordinates (groups.go, hold.go);
//   - executes its part of an operator's command (steps.go), which begins with a comparison of the two clusters (compare.go).
//
// On one broker, the link also creates topics, and copies their settings and ACLs (topics.go, acls.go).
//
// # When a topic fails
//
// [metadata.MirrorState] shows the states of a topic. A failed topic is no longer copied, and stays as it is. A topic fails in exactly
// these cases:
//
//   - The source has lost records that were copied, or has other batches at their offsets.
//   - The source has deleted the topic and created it again.
//   - The source may have compacted away the end of a transaction whose beginning was copied.
//   - The topic is tiered here, and the source now starts at an offset at which the records in the object store cannot be continued.
//   - A command takes the topic back to follow the source again, or a log has lost records during a promotion.
//
// The function [diverged] reports the first four. A topic does not fail if the source has deleted records before they were copied, or if
// tombstones may have been missed. Both events are noted in the metadata.
//
// # The order of copying
//
// A job reads input, writes results, and then records its progress. If the progress arrived here before the results, the job would skip
// that input after a failover. So three things are copied in this order, and none overtakes the one before:
//
//  1. Batches, as fast as the network allows.
//  2. Progress: first the changelogs of Kafka Streams, then the topics in which jobs store their positions, then the committed offsets of
//     groups. Each waits until this cluster has the batches that the source had when the progress was read.
//  3. Log start offsets. If the source deletes old records, this cluster keeps them until it has committed offsets that were read after
//     that deletion.
//
// The clocks of the two clusters need not agree. Brokers exchange ages and not times, and these waits use no time from the source.
//
// # Trust
//
// The source is not trusted. The names, settings, ACLs, groups, brokers and batches that it sends all have limits, which are declared
// beside the code that reads them. docs/reference/threat-model.md says what harm a source can still do.
package mirror
