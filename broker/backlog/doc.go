// Package backlog computes a group's lag in seconds. It finds the first record that the group has not processed, the age of that record,
// and how soon retention will delete it. Metrics, incidents, the console and the command line all get this lag from here.
//
// The coordinator of a group often does not lead the partitions that the group reads, so a [Finder] asks their leaders. A leader reads its
// local log and caches the result. If the record is only in the object store, the leader estimates its age from the metadata; this package
// never reads that store. A [WaitBudget] limits how long a broker that hangs can delay the caller.
//
// A Finder is safe for concurrent use.
package backlog
